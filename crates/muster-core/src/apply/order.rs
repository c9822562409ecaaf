//! Releases an ordering key that is held by a dead job.

use crate::core::Core;
use crate::protocol::hash::{Effect, text};
use crate::protocol::ids::Name;
use crate::protocol::reply::{Refusal, Reply};

impl Core {
    pub(crate) fn release_order(&mut self, tenant: Name, queue: Name, key: Name) -> Result<Reply, Refusal> {
        let tenant = self.tenant_number(&tenant)?;
        self.load_held_order(tenant, &queue, &key);
        let queue = self.tenants[tenant].queues.get(&queue).copied();
        let order = queue.and_then(|queue| self.order_of.get(&(queue, key)).copied());
        let (Some(queue), Some(order)) = (queue, order) else {
            return Ok(Reply::Done);
        };
        if let Some(sequence) = self.free_order(order, false) {
            let digest = text(&self.orders[order].key);
            self.effects.note(Effect::OrderReleased, digest, sequence);
            self.promote(order);
            self.drop_order_if_idle(order);
            self.release_queue(queue);
        }
        Ok(Reply::Done)
    }
}
