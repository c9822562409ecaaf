//! Commands for API keys.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::row::{Grant, KeyId, Provisioning};
use crate::protocol::ids::{Name, Timestamp};

/// A command that manages API keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum IdentityCommand {
    /// Creates an API key. Proposed by the API on behalf of an administrator. Rejected if a tenant is unknown or there
    /// are too many keys.
    CreateKey {
        /// The key's id, chosen at random so that it is unique.
        id: KeyId,
        /// The BLAKE3 hash of the key's text.
        hash: [u8; 32],
        /// A display name of at most 128 bytes.
        name: Name,
        /// The key's 1 to 64 role grants, with at most one per tenant. A grant for all tenants must be the only one.
        grants: Arc<[Grant]>,
        /// When the key expires, in replicated time, or 0 for never.
        expires_at: Timestamp,
        /// The tenants that a key with the role [`crate::Role::Provisioner`] may create. Requires
        /// [`crate::Feature::Provisioning`].
        provisioning: Option<Box<Provisioning>>,
    },
    /// Revokes an API key. Proposed by the API on behalf of an administrator. Succeeds even if the key does not exist.
    RevokeKey {
        /// The key to revoke.
        id: KeyId,
    },
    /// Records that API keys were used. Proposed by the nodes that saw the keys, once per key and hour.
    UseKeys {
        /// The keys that were used.
        ids: Vec<KeyId>,
        /// The start of the hour in which the keys were used, in replicated time.
        hour: Timestamp,
    },
}
