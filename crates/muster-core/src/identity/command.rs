//! Commands for API keys.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::row::{Grant, KeyId};
use crate::protocol::ids::{Name, Timestamp};

/// A command about callers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum IdentityCommand {
    /// Makes a key. By the API, for an administrator. Refused for an unknown tenant, and when there are too many keys.
    CreateKey {
        /// Random, so that no other has it.
        id: KeyId,
        /// BLAKE3 of the key's text.
        hash: [u8; 32],
        /// For people, at most 128 bytes.
        name: Name,
        /// 1 to 64, each tenant once; one for all tenants stands alone.
        grants: Arc<[Grant]>,
        /// In replicated time; 0: never.
        expires_at: Timestamp,
    },
    /// Makes a key useless. By the API, for an administrator. A success also when it is not there.
    RevokeKey {
        /// The key.
        id: KeyId,
    },
    /// Keys were used. By the nodes that saw them, once an hour for each.
    UseKeys {
        /// The keys.
        ids: Vec<KeyId>,
        /// Beginning of the hour, in replicated time.
        hour: Timestamp,
    },
}
