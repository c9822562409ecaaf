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

/// The cancellation grace periods of queues and kinds.
pub(crate) type Graces = Rows<GraceRow>;

impl Core {
    /// Returns the cancellation grace period of a queue or kind.
    pub fn cancel_grace(&self, tenant: TenantId, level: LimitLevel, name: &Name) -> Option<Millis> {
        let row = self.graces.get(&(tenant, level, name.clone()))?;
        Some(row.grace)
    }

    /// Returns the cancellation grace periods of all of a tenant's queues and kinds.
    pub fn cancel_graces(&self, tenant: TenantId) -> impl Iterator<Item = &GraceRow> {
        let before = (tenant, LimitLevel::Cluster, "".into());
        self.graces
            .after(Some(before))
            .take_while(move |row| row.tenant == tenant)
    }
}

#[cfg(test)]
mod tests;
