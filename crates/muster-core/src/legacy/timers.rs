//! The order of timers below [`crate::Feature::FairTimers`].

use crate::apply::TIMERS_MAX;
use crate::cold::LOAD_BYTES_MAX;
use crate::core::Core;
use crate::stats::ALL_TENANTS;

impl Core {
    pub(crate) fn fire_timers_in_one_order(&mut self) {
        let now = self.meta.now;
        for _ in 0..TIMERS_MAX {
            if self.entry.due_bytes > LOAD_BYTES_MAX {
                break;
            }
            self.load_due_timers(ALL_TENANTS);
            let has_fired = self.free_due_key()
                || self.end_overdue(ALL_TENANTS)
                || self.expire_poller(now)
                || self.end_due_hold()
                || self.complete_due_step(ALL_TENANTS)
                || self.fire_job_timer(
                    ALL_TENANTS,
                    self.dispatch.first_timer().map_or(now, |gate| gate.min(now)),
                )
                || self.open_due_gate();
            if !has_fired {
                break;
            }
        }
    }
}
