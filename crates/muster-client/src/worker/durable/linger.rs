//! Decides how long a handler that may be busy keeps its slot, and when its suspended job is checked again.

use std::time::Duration;

use muster_proto::v1;
use tokio::time::Instant;

/// The shortest linger time, which lets a branch that has only yielded to the runtime continue.
pub(super) const LINGER_MIN: Duration = Duration::from_millis(5);
/// The linger time after a step function has failed, because the handler may sleep briefly and try again.
const LINGER_AFTER_FAILURE: Duration = Duration::from_secs(2);
/// The cluster's limit on the linger time, which also limits the delay before a recheck.
const DELAY_MAX: Duration = Duration::from_hours(31 * 24);

/// The report of a run that waits for steps.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::worker) struct Suspension {
    pub steps: Vec<v1::StepId>,
    /// The number of `steps` that must complete.
    pub count: u32,
    pub linger: Option<Duration>,
    /// `None` if the suspension is final.
    pub recheck_after: Option<Duration>,
    pub busy: &'static str,
}

impl Suspension {
    pub(in crate::worker) fn into_proto(self) -> v1::Suspended {
        let convert = |time: Option<Duration>| time?.min(DELAY_MAX).try_into().ok();
        v1::Suspended {
            steps: self.steps,
            count: self.count,
            linger: convert(self.linger),
            recheck_after: convert(self.recheck_after),
            busy: self.busy.to_owned(),
        }
    }
}

#[derive(Debug, Default)]
pub(in crate::worker) struct Linger {
    /// The linger time that the cluster stores for the job.
    of_job: Option<Duration>,
    /// The number of consecutive rechecks, including this run, in which no step has changed.
    rechecks: u32,
    has_failure: bool,
    /// The time since which the run has only been waiting for pending steps.
    pub(super) quiet_since: Option<Instant>,
}

impl Linger {
    pub(in crate::worker) fn new(job: &v1::LeasedJob) -> Self {
        Self {
            of_job: job.linger.and_then(|linger| linger.try_into().ok()),
            rechecks: job.rechecks,
            ..Self::default()
        }
    }

    /// Records a step call. After a quiet period, it proves that a branch was busy for that long.
    pub(super) fn note_call(&mut self) {
        let needed = self.quiet_since.take().map(|since| 2 * since.elapsed());
        self.of_job = self.of_job.max(needed);
    }

    pub(super) fn note_changed_step(&mut self) {
        self.rechecks = 0;
    }

    pub(super) fn note_failure(&mut self) {
        self.has_failure = true;
    }

    pub(super) fn is_recheck(&self) -> bool {
        self.rechecks > 0
    }

    pub(super) fn of_job(&self) -> Option<Duration> {
        self.of_job
    }

    /// Returns how long this run keeps its slot without step activity.
    pub(super) fn time(&self) -> Duration {
        let for_recheck = self.rechecks.checked_sub(1).map(|earlier| seconds(2, earlier));
        let for_failure = self.has_failure.then_some(LINGER_AFTER_FAILURE);
        let longest = self.of_job.max(for_recheck).max(for_failure);
        longest.unwrap_or_default().clamp(LINGER_MIN, DELAY_MAX)
    }

    /// Returns the delay before the next recheck. It stays short if the busy branch may have to request the awaited
    /// signal or event, because nothing else would resume the job.
    pub(super) fn recheck_after(&self, may_owe_request: bool) -> Duration {
        seconds(4, if may_owe_request { 0 } else { self.rechecks })
    }
}

fn seconds(base: u64, exponent: u32) -> Duration {
    Duration::from_secs(base.saturating_pow(exponent))
}
