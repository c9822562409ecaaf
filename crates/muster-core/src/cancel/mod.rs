//! Cancellation. A waiting job finishes immediately. A running job is notified, and loses its lease after an optional
//! grace period. A job can specify another job to enqueue when it is cancelled.

mod apply;
mod command;
mod row;

pub use command::CancelCommand;
pub use row::{CancelOutcome, GraceRow};

use crate::core::Core;
use crate::protocol::ids::{Millis, Name, TenantId};
use crate::storage::rows::Rows;
use crate::tenants::limit::LimitLevel;

/// How long running jobs have after a cancel, by kind and queue.
pub(crate) type Graces = Rows<GraceRow>;

impl Core {
    /// The grace that a queue or kind sets for cancels of its running jobs.
    pub fn cancel_grace(&self, tenant: TenantId, level: LimitLevel, name: &Name) -> Option<Millis> {
        let row = self.graces.get(&(tenant, level, name.clone()))?;
        Some(row.grace)
    }

    /// All graces that queues and kinds of a tenant set.
    pub fn cancel_graces(&self, tenant: TenantId) -> impl Iterator<Item = &GraceRow> {
        let before = (tenant, LimitLevel::Cluster, "".into());
        self.graces
            .after(Some(before))
            .take_while(move |row| row.tenant == tenant)
    }
}

#[cfg(test)]
mod tests;
