//! Applies tenant settings.

use super::quota::converted;
use crate::collections::refs::TenantRef;
use crate::core::Core;
use crate::protocol::command::{TenantChanges, TenantSettings};
use crate::protocol::hash::{Effect, digest, text};
use crate::protocol::ids::Name;
use crate::protocol::reply::{Refusal, Reply};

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
