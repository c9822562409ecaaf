//! Protects jobs from a blocked runtime, and from handlers that do not stop.

use std::time::Duration;

use muster_proto::v1;

use super::{Attempt, Pool};
use crate::worker::context::StopReason;
use crate::worker::failure::JobError;

/// How long before an attempt's timeout the worker reports it as crashed if the handlers' runtime is blocked. The
/// margin covers the interval between two checks and the delivery of the report.
const REPORT_MARGIN: Duration = Duration::from_millis(750);
/// Maximum number of abandoned attempts that the worker reports to its node.
const ABANDONED_MAX: usize = 100;

impl Pool {
    pub(in crate::worker) fn is_blocked(&self) -> bool {
        self.blocked
    }

    /// Records whether the handlers' runtime is blocked. While it is, unstarted jobs are handed back, and the running ones
    /// are reported as crashed once one of them is about to time out.
    pub(in crate::worker) fn set_blocked(&mut self, blocked: bool) {
        self.blocked = blocked;
        self.take_finished();
        if !blocked {
            return;
        }
        self.hand_back_unstarted();
        let is_expiring = |attempt: &Attempt| {
            attempt.state.is_launched() && attempt.context.time_left().is_some_and(|left| left <= REPORT_MARGIN)
        };
        if self.attempts.values().any(is_expiring) {
            self.report_blocked();
        }
    }

    /// Reports the running attempts as crashed because the handlers' runtime is blocked. The worker cannot tell which
    /// of them blocks it.
    pub(in crate::worker) fn report_blocked(&mut self) {
        for fence in self.fences(|attempt| attempt.state.is_launched()) {
            let is_in_handler = self
                .attempts
                .get(&fence)
                .is_some_and(|attempt| !self.awaits_group(&attempt.context));
            let outcome = is_in_handler.then(|| JobError::blocked().into_outcome(&[]));
            self.give_up(fence, StopReason::LeaseLost, outcome);
        }
    }

    /// Queues the list of abandoned attempts for the node if it has changed.
    pub(in crate::worker) fn update_abandoned(&mut self) {
        let describe = |attempt: &Attempt| v1::AbandonedAttempt {
            job_id: attempt.context.job_id().to_string(),
            fence: attempt.context.fence(),
            tenant: attempt.context.tenant().to_owned(),
            kind: attempt.context.kind().to_owned(),
            slots: attempt.slots,
            holder: None,
        };
        let abandoned = self.attempts.values().filter(|attempt| attempt.state.is_abandoned());
        let abandoned: Vec<_> = abandoned.take(ABANDONED_MAX).map(describe).collect();
        if abandoned != self.abandoned {
            self.abandoned = abandoned;
            self.abandoned_unsent = true;
        }
    }

    fn overdue(&self, grace: Duration) -> impl Iterator<Item = &Attempt> {
        let is_overdue = move |attempt: &&Attempt| attempt.state.is_abandoned() && attempt.since.elapsed() >= grace;
        self.attempts.values().filter(is_overdue)
    }

    /// Describes the handlers that have outlived their leases by `grace`, if there are any.
    pub(in crate::worker) fn describe_overdue(&self, grace: Duration) -> Option<String> {
        let first = &self.overdue(grace).next()?.context;
        Some(format!(
            "{} handler(s) did not stop within {grace:?} of losing their lease, including job {} of kind {}",
            self.overdue(grace).count(),
            first.job_id(),
            first.kind()
        ))
    }

    /// Returns true if handlers that have outlived their leases by `grace` hold at least half of the slots, or keep the
    /// worker from taking jobs.
    pub(in crate::worker) fn is_stuck(&self, grace: Duration) -> bool {
        let held: u32 = self.overdue(grace).map(|attempt| attempt.slots).sum();
        held > 0 && (self.is_paused() || 2 * held >= self.slots)
    }
}
