//! The stored form of API keys.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::role::Role;
use crate::protocol::ids::{Name, TenantId, Timestamp};

/// Identity of a key; stands in its text.
pub type KeyId = u64;

/// A role, and where.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Grant {
    /// `None`: in all tenants.
    pub tenant: Option<TenantId>,
    /// What its holder is there.
    pub role: Role,
}

/// An API key. The secret is not kept, only its hash.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyRow {
    /// Identity.
    pub id: KeyId,
    /// BLAKE3 of the key's text.
    pub hash: [u8; 32],
    /// For people.
    pub name: Name,
    /// What its holder may do; a tenant stands in it once.
    pub grants: Arc<[Grant]>,
    /// When it was made, in replicated time.
    pub created_at: Timestamp,
    /// When it becomes useless, in replicated time; 0: never.
    pub expires_at: Timestamp,
    /// The hour in which it was last used, by its beginning in replicated time; 0: it was not.
    pub used_at: Timestamp,
}
