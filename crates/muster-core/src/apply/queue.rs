//! Applies queue pauses and weights.

use super::out_of_range;
use crate::collections::refs::Position;
use crate::core::Core;
use crate::protocol::hash::{Effect, text};
use crate::protocol::ids::Name;
use crate::protocol::reply::{Refusal, Reply};
use crate::ranges::check_queue_weight;
use crate::storage::stored_text::worded;
use crate::tenants::pauses::PauseTarget;
use crate::tenants::tenant::{PAUSED_QUEUES_MAX, WEIGHTED_QUEUES_MAX};

impl Core {
    pub(crate) fn pause_queue(
        &mut self,
        tenant: Name,
        queue: Name,
        paused: bool,
        note: Name,
    ) -> Result<Reply, Refusal> {
        let tenant = self.tenant_number(&tenant)?;
        let owner = &self.tenants[tenant];
        let is_paused = owner.queues.get(&queue).is_some_and(|known| self.queues[*known].paused);
        if paused && !is_paused && owner.paused_queues >= PAUSED_QUEUES_MAX {
            return Err(out_of_range(
                "queue",
                queue,
                &worded!(
                    self,
                    "at most {PAUSED_QUEUES_MAX} paused queues of a tenant; resume one first",
                    "at most {PAUSED_QUEUES_MAX} paused queues per tenant; resume one first"
                ),
            ));
        }
        let number = self.queue_number(tenant, &queue);
        let note = if paused { note } else { "".into() };
        let digest = text(&note) ^ u64::from(paused);
        self.effects
            .note(Effect::QueueSet, u64::from(tenant.raw()) ^ text(&queue), digest);
        self.set_queue_paused(number, paused, note);
        self.note_pause(self.tenants[tenant].row.id, PauseTarget::Queue, &queue, paused);
        let kept = self.queues[number].has_row();
        self.dirty.queues.mark((tenant, queue), kept);
        self.release_queue(number);
        Ok(Reply::Done)
    }

    pub(crate) fn set_queue_weight(&mut self, tenant: Name, queue: Name, weight: u32) -> Result<Reply, Refusal> {
        let tenant = self.tenant_number(&tenant)?;
        check_queue_weight(weight)?;
        let weighted = &self.tenants[tenant].weighted;
        if weight != 0 && !weighted.contains_key(&queue) && weighted.len() >= WEIGHTED_QUEUES_MAX {
            return Err(out_of_range(
                "queue",
                queue,
                &worded!(
                    self,
                    "at most {WEIGHTED_QUEUES_MAX} queues of a tenant with weights; take one away first",
                    "at most {WEIGHTED_QUEUES_MAX} weighted queues per tenant; remove a weight first"
                ),
            ));
        }
        let number = self.queue_number(tenant, &queue);
        self.effects.note(
            Effect::QueueWeighed,
            u64::from(tenant.raw()) ^ text(&queue),
            u64::from(weight),
        );
        self.apply_queue_weight(number, weight);
        let kept = self.queues[number].has_row();
        self.dirty.queues.mark((tenant, queue), kept);
        self.release_queue(number);
        Ok(Reply::Done)
    }
}
