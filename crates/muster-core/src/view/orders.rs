//! Queries about ordering keys.

use crate::core::Core;
use crate::jobs::order::Order;
use crate::protocol::ids::{Name, TenantId};
use crate::protocol::query::OrderView;

impl Core {
    /// Returns an ordering key of a queue, if the key has live jobs or is held by a dead job.
    /// Returns `None` if the key is not in memory.
    pub fn order(&self, tenant: TenantId, queue: &str, key: &Name) -> Option<OrderView> {
        let queue = *self.tenant_by_id(tenant)?.queues.get(queue)?;
        let number = self.order_of.get(&(queue, key.clone()))?;
        Some(self.order_view(&self.orders[*number]))
    }

    pub(crate) fn order_view(&self, order: &Order) -> OrderView {
        let first = order.line.first().map(|(_, _, job)| &self.jobs[job].spec);
        OrderView {
            key: order.key.clone(),
            held_by: order.held.map(|(job, _)| job),
            first: first.map(|spec| spec.id),
            first_kind: first
                .filter(|spec| !spec.is_notification())
                .map(|spec| spec.kind.clone()),
            jobs: order.line.len() as u64 + order.cold.as_ref().map_or(0, |cold| cold.len),
        }
    }
}
