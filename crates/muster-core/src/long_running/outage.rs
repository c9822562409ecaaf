//! After an outage, workers get time to send the heartbeats and reports that the cluster could not receive.

use crate::collections::refs::JobRef;
use crate::core::Core;
use crate::protocol::hash::Effect;
use crate::protocol::ids::Millis;

/// The minimum time that a running attempt has left before it times out after a cluster outage, unless its own timeout
/// is shorter.
pub const OUTAGE_GRACE: Millis = 10_000;

impl Core {
    /// Restarts every heartbeat timeout, and postpones the attempt timeouts, visibility timeouts and cancellation
    /// grace periods that ran out during the outage.
    pub(super) fn extend_after_outage(&mut self) {
        let mut running: Vec<JobRef> = self.running_jobs().collect();
        // The table positions of jobs differ between replicas, and effects are hashed in order.
        running.sort_by_cached_key(|number| self.jobs[*number].spec.id);
        for number in running {
            self.extend_lease(number);
            let earliest = self.meta.now + OUTAGE_GRACE;
            let row = self.long.leases.get(&self.jobs[number].spec.id);
            if row.is_some_and(|row| row.silence == 0 && (1..earliest).contains(&row.until)) {
                self.arm_lease(number, 0, earliest);
            }
            let timeout = self.jobs[number].spec.options.attempt_timeout;
            self.postpone_timeout(number, timeout.min(OUTAGE_GRACE));
            self.postpone_cancel(number, earliest);
        }
    }

    /// Gives a running attempt at least `time_left` before it times out.
    pub(crate) fn postpone_timeout(&mut self, number: JobRef, time_left: Millis) {
        let job = &mut self.jobs[number];
        let earliest = self.meta.now.saturating_add(time_left);
        let timer = job.timer(number);
        let Some(run) = job.run.as_mut().filter(|run| (1..earliest).contains(&run.deadline)) else {
            return;
        };
        run.deadline = earliest;
        self.effects.note(Effect::LeaseHeld, run.lease.fence(), earliest);
        if let (Some(before), Some(after)) = (timer, job.timer(number)) {
            let owner = self.timer_owner(number);
            self.timers.remove(owner, &before);
            self.timers.insert(owner, after);
        }
        self.mark_job(number);
    }

    /// Returns the table positions of all running jobs, in an order that differs between replicas.
    pub(crate) fn running_jobs(&self) -> impl Iterator<Item = JobRef> {
        self.sessions
            .iter()
            .flat_map(|(_, session)| session.leases.iter().copied())
    }
}
