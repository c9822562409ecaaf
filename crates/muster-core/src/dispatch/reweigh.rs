//! Rescales fair-queueing tags when the weight of a tenant or queue changes.
//!
//! A lead over the virtual time represents the tenant's own usage, so it is converted to the same run time at the new
//! weight. A deficit represents the usage of others and is unchanged. The remaining charge of running attempts is
//! recomputed at the new weight, because it is refunded at that weight. Otherwise a tenant would keep paying at the old
//! weight, or be refunded more than it was charged.
//!
//! The tags of queues (lines) and of slot guarantees do not track individual attempts, so their whole lead is
//! converted. Lowering a queue's weight and then cancelling its long jobs can therefore let about as many jobs start
//! ahead of their turn.

use super::fair::share_of;
use crate::collections::refs::{QueueRef, TenantRef};
use crate::core::Core;
use crate::protocol::ids::Millis;

/// The old and the new fair-share weight of a tenant or queue.
type Weights = (u32, u32);

/// Converts a span of fair-queueing virtual time so that it represents the same run time at the new weight.
fn converted(time: u64, (old, new): Weights) -> u64 {
    let time = u128::from(time) * u128::from(old) / u128::from(new.max(1));
    time.try_into().unwrap_or(u64::MAX)
}

/// Converts a fair-queueing tag to the new weight. `now` is the current virtual time, and `coming` is the run time that
/// running attempts have been charged for but have not used yet.
fn converted_tag(tag: u64, now: u64, coming: Millis, weights: Weights) -> u64 {
    let settled = tag.saturating_sub(share_of(coming, weights.0));
    let settled = match settled.checked_sub(now) {
        Some(ahead) => now.saturating_add(converted(ahead, weights)),
        None => settled,
    };
    settled.saturating_add(share_of(coming, weights.1))
}

impl Core {
    /// Rescales a tenant's fair-queueing tags. Must be called before its weight changes to `new`.
    pub(super) fn reweigh_tenant(&mut self, number: TenantRef, new: u32) {
        let weights = (self.tenants[number].row.settings.weight, new);
        if weights.0 == new {
            return;
        }
        for at in 0..self.tenants[number].shares.len() {
            let share = &self.tenants[number].shares[at];
            let (fleet, coming) = (share.row.fleet, share.running.unused_charge(self.meta.now));
            let (now, guarantee_now) = (
                self.dispatch.fleets.virtual_time(fleet),
                self.dispatch.fleets.guarantee_time(fleet),
            );
            self.change_share(number, at, |share| {
                share.tag = converted_tag(share.tag, now, coming, weights);
                share.paid = converted(share.paid, weights);
                share.guarantee_tag = converted_tag(share.guarantee_tag, guarantee_now, 0, weights);
            });
        }
    }

    /// Rescales the fair-queueing tags of a weighted queue. Must be called before the queue's weight changes to `new`.
    pub(super) fn reweigh_line(&mut self, queue: QueueRef, new: u32) {
        let (tenant, weights) = (self.queues[queue].tenant, (self.queues[queue].weight, new));
        if weights.0 == 0 || new == 0 || weights.0 == new {
            return;
        }
        let name = &self.queues[queue].name;
        for share in &mut self.tenants[tenant].shares {
            let row = &mut share.row;
            if let Some(line) = row.lines.iter_mut().find(|line| line.queue == *name) {
                line.tag = converted_tag(line.tag, row.line_time, 0, weights);
            }
        }
        self.mark_tenant(tenant);
    }
}
