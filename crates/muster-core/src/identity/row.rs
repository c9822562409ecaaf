//! The stored form of API keys.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::role::Role;
use crate::protocol::ids::{Name, TenantId, Timestamp};

/// Id of an API key. It is part of the key's text.
pub type KeyId = u64;

/// A role that is granted for one tenant or for all tenants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Grant {
    /// The tenant for which the role is granted, or `None` for all tenants.
    pub tenant: Option<TenantId>,
    /// The granted role.
    pub role: Role,
}

/// An API key. Only the hash of the secret is stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyRow {
    /// The key's id.
    pub id: KeyId,
    /// The BLAKE3 hash of the key's text.
    pub hash: [u8; 32],
    /// The key's display name.
    pub name: Name,
    /// The roles that the API key has, with at most one per tenant.
    pub grants: Arc<[Grant]>,
    /// When the key was created, in replicated time.
    pub created_at: Timestamp,
    /// When the key expires, in replicated time, or 0 for never.
    pub expires_at: Timestamp,
    /// The start of the hour in which the key was last used, in replicated time, or 0 if it has never been used.
    pub used_at: Timestamp,
    /// The tenants that a key with the role [`Role::Provisioner`] may create.
    pub provisioning: Option<Box<Provisioning>>,
}

/// The restrictions on the tenants that a key creates.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Provisioning {
    /// The text with which each name must start.
    pub prefix: Name,
    /// The tenant whose settings and quotas each new tenant receives.
    pub template: TenantId,
}
