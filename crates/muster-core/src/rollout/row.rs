//! The stored form of a rollout of a new worker build, and the rules by which it routes jobs.

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::Departure;
use crate::apply::node_lost;
use crate::attempt::AttemptEnd;
use crate::jobs::job::JobSpec;
use crate::jobs::live::Job;
use crate::protocol::command::WorkerClass;
use crate::protocol::hash::text;
use crate::protocol::ids::{LogIndex, Millis, Name, TenantId, Timestamp};
use crate::stats::Histogram;
use crate::tenants::limit::LimitLevel;

/// The worker label that holds the worker's build id.
pub const BUILD_LABEL: &str = "muster.build";

/// The maximum number of other worker builds whose attempts a rollout counts for comparison with its new build.
const COMPARED_BUILDS_MAX: usize = 8;

/// The bit that is set in the canary mark of a job that has failed on the new build, so that its retry is routed to the
/// stable build. No log index has this bit.
const RETRY_MARK: LogIndex = 1 << 63;
/// The bit that is set in the mark of a canary job that waits until its rollout is promoted or rolled back.
const HOLD_MARK: LogIndex = 1 << 62;

/// Identifies a rollout by its tenant (or [`crate::ALL_TENANTS`]) and its queue or kind.
pub type RolloutKey = (TenantId, LimitLevel, Name);

impl WorkerClass {
    /// Returns the build id that these workers report.
    pub fn build(&self) -> Option<&Name> {
        let label = self.labels.iter().find(|(key, _)| &**key == BUILD_LABEL);
        label.map(|(_, build)| build)
    }
}

/// The phase of a rollout of a new worker build.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum RolloutState {
    /// The jobs selected as canaries run on the new build, and all other jobs on the other (stable) builds.
    #[default]
    Active,
    /// The new worker build was promoted, so all jobs run on it.
    Promoted,
    /// The new worker build was rolled back, so no job runs on it.
    RolledBack,
}

/// The group of workers to which a rollout routes a job: those of the new build or those of the stable builds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Side {
    /// The workers of the new build.
    New,
    /// The workers of all builds other than the one being rolled out.
    Stable,
}

/// The outcomes of the attempts that one worker build has completed since a rollout started.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BuildResults {
    /// The build id; empty for workers without one.
    pub build: Name,
    /// The number of attempts that succeeded.
    pub succeeded: u64,
    /// The number of attempts that failed, timed out or lost their worker.
    pub failed: u64,
    /// The distribution of the run times of this build's attempts.
    pub run: Histogram,
}

/// A rollout of a worker build to the jobs of a queue or kind.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RolloutRow {
    /// The tenant whose jobs the rollout covers, or [`crate::ALL_TENANTS`].
    pub tenant: TenantId,
    /// Whether `name` is a queue ([`LimitLevel::Queue`]) or a job kind ([`LimitLevel::Kind`]).
    pub level: LimitLevel,
    /// The name of the queue or job kind that the rollout covers.
    pub name: Name,
    /// The log index at which the rollout started. Its canary jobs are marked with this number.
    pub id: LogIndex,
    /// The id of the worker build that is being rolled out.
    pub build: Name,
    /// Whether the rollout is active, promoted or rolled back.
    pub state: RolloutState,
    /// The percentage of jobs that are routed to the new build as canary jobs. A job is selected when it becomes
    /// available.
    pub percent: u32,
    /// The tenants whose jobs are all routed to the new build as canary jobs, in ascending order.
    pub tenants: Vec<Name>,
    /// How long jobs wait after the last worker of the build they are routed to (new or stable) has left, before they
    /// may run on the other build.
    pub fallback_after: Millis,
    /// The percentage of failed attempts above which the new build is rolled back automatically, or 0 for never.
    pub max_failure_percent: u32,
    /// The number of attempts that the new build must complete before its failure rate is checked.
    pub min_attempts: u32,
    /// When the rollout started.
    pub started_at: Timestamp,
    /// When the build was promoted or rolled back, or 0 while the rollout is active.
    pub ended_at: Timestamp,
    /// Whether the build was rolled back because of its failure rate.
    pub automatic: bool,
    /// When jobs next stop waiting for departed workers and may fall back to the other build; 0 if no wait is in
    /// progress.
    pub hold_until: Timestamp,
    /// The classes of the new build's workers that have disconnected, under the rules of release 0.3. The jobs that
    /// they would accept wait until `hold_until` before they fall back to the stable build.
    pub awaited: Vec<WorkerClass>,
    /// The worker build that an earlier rollout promoted most recently. While it has workers, only they run the jobs
    /// that are not canaries.
    pub stable: Option<Name>,
    /// The builds of earlier rollouts that were rolled back. They receive no jobs.
    pub rejected: Vec<Name>,
    /// The attempt outcomes and run times of each worker build since the rollout started, beginning with the new build.
    pub results: Vec<BuildResults>,
    /// Whether jobs routed to the stable build may run on the new build when no stable worker has been available for
    /// `fallback_after`.
    pub stable_fallback: bool,
    /// Whether canary jobs that fail on the new build are retried on other builds, provided that `tenants` is empty.
    /// False if release 0.3 started the rollout.
    pub retries_on_stable: bool,
    /// The classes of workers that have left within `fallback_after`, and that jobs still wait for before they fall
    /// back to another build, oldest first. This field supersedes `awaited`.
    pub departures: Vec<Departure>,
    /// The log index of the latest rollback for this queue or kind; 0 if there was none, or if release 0.3 applied it.
    pub rollback_index: LogIndex,
}

impl RolloutRow {
    /// Returns the mark that routes a job that becomes available now: 0 for the stable build, or the rollout's id for a
    /// canary job. `RETRY_MARK` is added for a canary job that is retried on the stable build.
    pub(crate) fn mark(&self, job: &Job) -> LogIndex {
        if !self.selects(&job.spec) {
            return 0;
        }
        let mut attempts = job.rare.iter().flat_map(|rare| rare.past.iter());
        let retries_on_stable = self.retries_on_stable
            && self.tenants.is_empty()
            && attempts.any(|(attempt, error)| {
                attempt.end.is_failure()
                    && attempt.build.as_ref() == Some(&self.build)
                    && *error != node_lost(attempt.node)
            });
        if retries_on_stable {
            self.id | RETRY_MARK
        } else {
            self.id
        }
    }

    /// Like `mark`, for a job that has stored steps. Another build may name them differently and so repeat them, so the job
    /// stays with the build that stored the latest one. A broken new build must not use up the job's last attempt.
    pub(crate) fn mark_with_steps(&self, job: &Job) -> LogIndex {
        let is_canary = job.function().is_some_and(|function| function.canary_of == self.id);
        if !is_canary || self.state != RolloutState::Active {
            return if self.selects(&job.spec) {
                self.id | RETRY_MARK
            } else {
                0
            };
        }
        let is_last = |used: u32, max: u32| used > 0 && used + 1 >= max;
        let options = &job.spec.options;
        if is_last(job.failures, options.max_attempts) || is_last(job.crashes, options.max_crashes) {
            self.id | HOLD_MARK
        } else {
            self.id
        }
    }

    /// Returns whether the jobs with this mark wait until the rollout is promoted or rolled back.
    pub(crate) fn holds(&self, mark: LogIndex) -> bool {
        self.state == RolloutState::Active && mark == self.id | HOLD_MARK
    }

    /// Returns whether a job that becomes available now is selected as a canary for the new build. Jobs with the same
    /// ordering key get the same result.
    fn selects(&self, spec: &JobSpec) -> bool {
        let seed = text(&self.build);
        let hash = match &spec.ordering {
            Some(ordering) => xxh3_64_with_seed(ordering.key.as_bytes(), seed),
            None => xxh3_64_with_seed(&spec.id.0.to_le_bytes(), seed),
        };
        self.state == RolloutState::Active
            && (hash % 100 < self.percent.into() || self.tenants.binary_search(&spec.tenant).is_ok())
    }

    /// Returns the build that this rollout or an earlier one promoted most recently.
    pub(crate) fn last_promoted(&self) -> Option<&Name> {
        match self.state {
            RolloutState::Promoted => Some(&self.build),
            RolloutState::Active | RolloutState::RolledBack => self.stable.as_ref(),
        }
    }

    /// Returns whether this rollout or an earlier one rolled back `build`.
    pub(crate) fn excludes(&self, build: &Name) -> bool {
        self.rejected.contains(build) || (self.state == RolloutState::RolledBack && self.build == *build)
    }

    /// Returns whether this rollout permits `build` although `other` excludes it, because it was started for that build
    /// after the rollback.
    pub(crate) fn overrides(&self, other: &Self, build: &Name) -> bool {
        *build == self.build && other.rollback_index < self.id && !self.excludes(build)
    }

    /// Returns whether jobs with this canary mark are currently routed to the new build or to the stable build.
    pub(crate) fn side_of_mark(&self, mark: LogIndex) -> Side {
        match self.state {
            RolloutState::Active if mark == self.id => Side::New,
            RolloutState::Promoted => Side::New,
            RolloutState::Active | RolloutState::RolledBack => Side::Stable,
        }
    }

    /// Returns whether these workers run the rollout's new build or count as stable.
    pub(crate) fn side_of_class(&self, class: &WorkerClass) -> Side {
        if class.build() == Some(&self.build) {
            Side::New
        } else {
            Side::Stable
        }
    }

    /// Returns whether this rollout selected the jobs with this mark as canaries, including those that are now retried
    /// on the stable build.
    pub(crate) fn is_canary(&self, mark: LogIndex) -> bool {
        mark & !(RETRY_MARK | HOLD_MARK) == self.id
    }

    /// Returns whether jobs with this canary mark may run on the other build (new or stable) when the build they are
    /// routed to has no workers.
    pub(crate) fn permits_fallback(&self, mark: LogIndex) -> bool {
        match self.state {
            RolloutState::Active => self.stable_fallback || self.is_canary(mark),
            RolloutState::Promoted => true,
            RolloutState::RolledBack => false,
        }
    }

    /// Counts a completed attempt in the results of `build`, and returns whether the new build now exceeds the failure
    /// rate for an automatic rollback.
    pub(super) fn count(&mut self, build: &Name, end: AttemptEnd, run: Millis) -> bool {
        let known = self.results.iter().position(|results| results.build == *build);
        let at = known.unwrap_or(self.results.len());
        if known.is_none() && at <= COMPARED_BUILDS_MAX {
            self.results.push(BuildResults {
                build: build.clone(),
                ..BuildResults::default()
            });
        }
        let Some(results) = self.results.get_mut(at) else {
            return false;
        };
        results.succeeded += u64::from(!end.is_failure());
        results.failed += u64::from(end.is_failure());
        if end.has_run_time() {
            results.run.record(run);
        }
        *build == self.build && self.exceeds_failure_threshold()
    }

    /// Returns whether the new build's results exceed the failure rate for an automatic rollback.
    pub(super) fn exceeds_failure_threshold(&self) -> bool {
        let Some(results) = self.results.first() else {
            return false;
        };
        let attempts = results.succeeded + results.failed;
        self.max_failure_percent != 0
            && attempts >= self.min_attempts.into()
            && results.failed * 100 > attempts * u64::from(self.max_failure_percent)
    }
}
