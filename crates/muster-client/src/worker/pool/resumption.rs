//! Moves leases from one session to the next.

use muster_proto::v1;
use muster_proto::v1::attempt_report::Outcome;
use tokio::time::Instant;

use super::{Attempt, Pool};
use crate::worker::context::StopReason;

impl Pool {
    pub(in crate::worker) fn held_leases(&self) -> Vec<v1::HeldLease> {
        let describe = |attempt: &Attempt| v1::HeldLease {
            job_id: attempt.context.job_id().to_string(),
            fence: attempt.context.fence(),
        };
        self.leases().map(describe).collect()
    }

    /// Assigns the attempts of an earlier session to the current one.
    pub(in crate::worker) fn move_leases(&mut self, from: u64) {
        for attempt in self.attempts.values_mut().filter(|attempt| attempt.session == from) {
            attempt.session = self.session;
        }
    }

    /// Hands back the leases that a hello `listed` and that the worker has given up since. These reports are not
    /// retained, because the next hello releases the leases by omitting them.
    pub(in crate::worker) fn release_given_up(&mut self, listed: Vec<v1::HeldLease>) {
        for v1::HeldLease { job_id, fence } in listed {
            let is_held = self
                .attempts
                .get(&fence)
                .is_some_and(|attempt| attempt.state.holds_lease());
            if !is_held {
                let outcome = Some(Outcome::Preempted(v1::Preempted {}));
                self.reports.push(v1::AttemptReport { job_id, fence, outcome });
            }
        }
    }

    /// Hands back jobs that have just arrived, without starting them.
    pub(in crate::worker) fn decline(&mut self, session: u64, jobs: Vec<v1::LeasedJob>) {
        for job in jobs {
            let fence = job.fence;
            self.arrive(session, job, Instant::now());
            self.stop(fence, StopReason::Shutdown);
        }
    }
}
