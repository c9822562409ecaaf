//! The replicated state of API keys and their roles.

mod apply;
mod command;
mod role;
mod row;

use std::collections::BTreeMap;

pub use command::IdentityCommand;
pub use role::{Right, Role};
pub use row::{Grant, KeyId, KeyRow, Provisioning};

use crate::core::Core;
use crate::protocol::hash::{Effect, digest};
use crate::protocol::ids::{Name, TenantId};
use crate::storage::rows::Rows;

/// All API keys.
#[derive(Debug, Default)]
pub(crate) struct Identity {
    pub(crate) keys: Rows<KeyRow>,
    /// The number of API keys that have a role for each tenant.
    of_tenant: BTreeMap<TenantId, usize>,
    /// The XOR of all API key ids. It serves as a revision, because it changes whenever a key is added or removed.
    ids: u64,
}

/// Returns the individual tenants for which an API key has a role. A grant for all tenants is not included.
fn tenants(row: &KeyRow) -> impl Iterator<Item = TenantId> {
    row.grants.iter().filter_map(|grant| grant.tenant)
}

impl Identity {
    pub(crate) fn restore(&mut self, row: KeyRow) -> Result<(), String> {
        self.count(&row);
        self.keys.restore(row)
    }

    fn count(&mut self, row: &KeyRow) {
        self.ids ^= row.id;
        for tenant in tenants(row) {
            *self.of_tenant.entry(tenant).or_default() += 1;
        }
    }
}

impl Core {
    fn add_key(&mut self, row: KeyRow) {
        self.effects.note(Effect::KeySet, row.id, digest(&row));
        self.identity.count(&row);
        self.identity.keys.insert(row);
    }

    fn remove_key(&mut self, id: KeyId) {
        let Some(row) = self.identity.keys.remove(&id) else {
            return;
        };
        self.effects.note(Effect::KeyGone, id, 0);
        self.identity.ids ^= id;
        for tenant in tenants(&row) {
            if let Some(count) = self.identity.of_tenant.get_mut(&tenant) {
                *count -= 1;
                if *count == 0 {
                    self.identity.of_tenant.remove(&tenant);
                }
            }
        }
    }

    /// Returns the API key with this id. It may have expired.
    pub fn key(&self, id: KeyId) -> Option<&KeyRow> {
        self.identity.keys.get(&id)
    }

    /// Returns all API keys, ordered by id. Some may have expired.
    pub fn keys(&self) -> impl Iterator<Item = &KeyRow> {
        self.identity.keys.iter()
    }

    /// Returns the API keys whose id is greater than `id`.
    pub fn keys_after(&self, id: Option<KeyId>) -> impl Iterator<Item = &KeyRow> {
        self.identity.keys.after(id)
    }

    /// Returns a value that changes whenever an API key is added or removed.
    pub fn keys_revision(&self) -> u64 {
        self.identity.ids
    }

    /// Returns the name of a tenant.
    pub fn tenant_name(&self, id: TenantId) -> Option<&Name> {
        self.tenant_by_id(id).map(|tenant| &tenant.row.name)
    }

    pub(crate) fn check_identity(&self) -> Result<(), String> {
        let mut rebuilt = Identity::default();
        for row in self.keys() {
            rebuilt.count(row);
            if let Some(tenant) = tenants(row).find(|tenant| self.tenant_name(*tenant).is_none()) {
                return Err(format!(
                    "key {} belongs to tenant {}, which does not exist",
                    row.id, tenant.0
                ));
            }
        }
        if (rebuilt.ids, &rebuilt.of_tenant) != (self.identity.ids, &self.identity.of_tenant) {
            return Err(format!("keys of tenants: {:?}", self.identity.of_tenant));
        }
        Ok(())
    }
}
