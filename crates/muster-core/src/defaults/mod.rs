//! Default job options. In order of precedence, an option comes from the job, its kind, its queue, or the built-in
//! value. For a kind or queue, the tenant's own defaults take precedence over those of a tenant pattern.
//!
//! Defaults are resolved here when the job is accepted, not in the API, so that all nodes agree and jobs created by
//! schedules and cancellations receive them too. Duplicate detection ignores options, so a retry is recognised even if
//! the defaults have changed.

mod apply;
mod command;
mod row;
#[cfg(test)]
mod tests;

pub use command::SetDefaults;
pub use row::{DefaultsRow, JobDefaults, OptionSet};

use std::borrow::Cow;

use crate::collections::refs::TenantRef;
use crate::core::Core;
use crate::jobs::job::JobSpec;
use crate::protocol::ids::{Name, TenantId};
use crate::storage::rows::Rows;
use crate::tenants::limit::LimitLevel;

/// The default job options of all queues and kinds.
pub(crate) type Defaults = Rows<DefaultsRow>;

impl Core {
    /// Returns the default job options of a queue or kind, if it has any.
    pub fn defaults(&self, tenant: TenantId, level: LimitLevel, name: &Name) -> Option<&JobDefaults> {
        let row = self.defaults.get(&(tenant, level, name.clone()))?;
        Some(&row.defaults)
    }

    /// Returns the sorted names of a tenant's queues or kinds that have defaults, starting after `after`.
    pub(crate) fn names_with_defaults(
        &self,
        tenant: TenantId,
        level: LimitLevel,
        after: &str,
    ) -> impl Iterator<Item = &Name> {
        let rows = self.defaults.after(Some((tenant, level, after.into())));
        rows.take_while(move |row| (row.tenant, row.level) == (tenant, level))
            .map(|row| &row.name)
    }

    /// Returns the defaults of a tenant's queue or kind, combined with those of the patterns that the tenant matches.
    fn combined_defaults(&self, tenant: TenantId, level: LimitLevel, name: &Name) -> Option<Cow<'_, JobDefaults>> {
        let own = self.defaults(tenant, level, name);
        if self.patterns.len() == 0 {
            return own.map(Cow::Borrowed);
        }
        let mut rows = self.patterns_of(level, TenantRef::of(tenant), name).peekable();
        if rows.peek().is_none() {
            return own.map(Cow::Borrowed);
        }
        let weakest_first = rows.map(|row| &row.defaults).chain(own).cloned();
        weakest_first
            .reduce(|weaker, stronger| stronger.or(weaker))
            .map(Cow::Owned)
    }

    /// Returns whether a job retains the results of its steps when it succeeds.
    pub(crate) fn retains_steps(&self, tenant: TenantId, spec: &JobSpec) -> bool {
        let of = |level, name| self.combined_defaults(tenant, level, name)?.retain_steps;
        of(LimitLevel::Kind, &spec.kind).or(of(LimitLevel::Queue, &spec.queue)) == Some(true)
    }

    /// Fills in the options that a job leaves unspecified from the defaults of its kind and queue. Idempotent.
    pub(crate) fn apply_defaults(&self, spec: &mut JobSpec) {
        if self.defaults.len() + self.patterns.len() == 0 {
            return;
        }
        let Some(tenant) = self.tenant_id(&spec.tenant) else {
            return;
        };
        let of_kind = self.combined_defaults(tenant, LimitLevel::Kind, &spec.kind);
        let of_queue = self.combined_defaults(tenant, LimitLevel::Queue, &spec.queue);
        match (of_kind, of_queue) {
            (None, None) => {}
            (Some(own), None) | (None, Some(own)) => own.apply_to(spec),
            (Some(kind), Some(queue)) => kind.into_owned().or(queue.into_owned()).apply_to(spec),
        }
    }
}
