//! Applies tenant settings.

use super::out_of_range;
use super::quota::converted;
use crate::collections::refs::TenantRef;
use crate::core::Core;
use crate::level::Feature;
use crate::protocol::command::{TenantChanges, TenantSettings};
use crate::protocol::hash::{Effect, digest, text};
use crate::protocol::ids::{Name, TenantId};
use crate::protocol::reply::{Refusal, Reply};

/// The number of tenants from which a provisioning key cannot create more, so that it cannot exhaust the memory.
const PROVISIONED_MAX: usize = 100_000;

impl Core {
    pub(super) fn set_tenant(
        &mut self,
        name: Name,
        settings: TenantSettings,
        create_only: bool,
    ) -> Result<Reply, Refusal> {
        settings.check()?;
        let number = match self.tenant_of.get(&name).copied() {
            Some(_) if create_only => return Err(Refusal::TenantExists(name)),
            Some(number) => {
                self.replace_settings(number, &settings);
                number
            }
            None => self.add_tenant(name.clone(), settings.clone()),
        };
        let id = self.tenants[number].row.id;
        self.effects
            .note(Effect::TenantSet, id.0 ^ text(&name), digest(&settings));
        Ok(Reply::Tenant(id))
    }

    pub(crate) fn provision_tenant(&mut self, name: Name, template: TenantId) -> Result<Reply, Refusal> {
        self.needs(Feature::Provisioning)?;
        if self.tenant_of.get(&name).is_some() {
            return Err(Refusal::TenantExists(name));
        }
        let Some(model) = self.tenant_by_id(template).filter(|model| model.row.purged_at == 0) else {
            return Err(out_of_range(
                "template",
                "a purged tenant",
                "a key whose template tenant exists",
            ));
        };
        if self.tenants.len() >= PROVISIONED_MAX {
            let allowed = format!("at most {PROVISIONED_MAX} tenants in the cluster for a provisioning key");
            return Err(out_of_range("tenants", self.tenants.len() + 1, &allowed));
        }
        let reply = self.set_tenant(name.clone(), model.row.settings.clone(), true)?;
        let history_bytes = self.history_quotas.get(&template).map_or(0, |quota| quota.bytes_max);
        self.set_history_quota(&name, history_bytes)?;
        Ok(reply)
    }

    pub(super) fn change_tenant(&mut self, name: Name, changes: &TenantChanges) -> Result<Reply, Refusal> {
        let number = self.tenant_number(&name)?;
        let settings = changes.on(&self.tenants[number].row.settings);
        self.set_tenant(name, settings.clone(), false)?;
        Ok(Reply::TenantChanged(settings.into()))
    }

    fn replace_settings(&mut self, number: TenantRef, settings: &TenantSettings) {
        let row = &mut self.tenants[number].row;
        // Tokens consumed under the old rate carry over to the new one.
        let old = &row.settings.quota;
        row.enqueue_arrival = converted(old, &settings.quota, row.enqueue_arrival, self.meta.now);
        self.set_tenant_settings(number, settings.clone());
    }
}
