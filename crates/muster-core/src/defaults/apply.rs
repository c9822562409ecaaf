//! Applies the command that sets the default job options of a queue or kind.

use super::{DefaultsRow, JobDefaults, SetDefaults};
use crate::apply::out_of_range;
use crate::core::Core;
use crate::level::Feature;
use crate::protocol::hash::{Effect, digest};
use crate::protocol::reply::{Refusal, Reply};
use crate::ranges::DEFAULTS_MAX;
use crate::storage::stored_text::worded;
use crate::tenants::limit::LimitLevel;

impl Core {
    pub(crate) fn set_defaults(&mut self, command: SetDefaults) -> Result<Reply, Refusal> {
        self.needs(Feature::JobDefaults)?;
        let owner = self.tenant_number(&command.tenant)?;
        let tenant = self.tenants[owner].row.id;
        let SetDefaults {
            level,
            name,
            clear,
            set,
            ..
        } = command;
        if !matches!(level, LimitLevel::Queue | LimitLevel::Kind) {
            return Err(out_of_range("level", level.as_str(), "queue or kind"));
        }
        set.check()?;
        let before = self.defaults(tenant, level, &name);
        let after = before.cloned().unwrap_or_default().changed(clear, &set);
        let is_one_more = before.is_none() && after != JobDefaults::default();
        if is_one_more && self.names_with_defaults(tenant, level, "").count() >= DEFAULTS_MAX {
            let allowed = worded!(
                self,
                "at most {DEFAULTS_MAX} of a tenant with defaults; take those of another one away first",
                "at most {DEFAULTS_MAX} with defaults per tenant; remove other defaults first"
            );
            return Err(out_of_range(level.as_str(), name, &allowed));
        }
        let what = digest(&(tenant, level, &name));
        self.effects.note(Effect::DefaultsSet, what, digest(&after));
        if after == JobDefaults::default() {
            self.defaults.remove(&(tenant, level, name));
        } else {
            self.defaults.insert(DefaultsRow {
                tenant,
                level,
                name,
                defaults: after.clone(),
            });
        }
        Ok(Reply::DefaultsSet(Box::new(after)))
    }
}
