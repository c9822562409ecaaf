//! The stored form of a rollout, and its routing rules.

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::Departure;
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

/// The maximum number of builds whose attempts a rollout counts, in addition to its own build.
const COMPARED_BUILDS_MAX: usize = 8;

/// Set in the mark of a canary job that has failed on the new build. No log index has this bit.
const RETRY_MARK: LogIndex = 1 << 63;

/// Identifies a rollout by its tenant (or [`crate::ALL_TENANTS`]) and its queue or kind.
pub type RolloutKey = (TenantId, LimitLevel, Name);

impl WorkerClass {
    /// Returns the build id that these workers report.
    pub fn build(&self) -> Option<&Name> {
        let label = self.labels.iter().find(|(key, _)| &**key == BUILD_LABEL);
        label.map(|(_, build)| build)
    }
}

/// The phase of a rollout.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum RolloutState {
    /// Canary jobs run on the new build, and stable jobs on other builds.
    #[default]
    Active,
    /// All jobs run on the new build.
    Promoted,
    /// No job runs on the new build.
    RolledBack,
}

/// The workers to which a rollout sends a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Side {
    /// The workers of the new build.
    New,
    /// The workers of all other builds.
    Stable,
}

/// The attempts that one build has completed since a rollout started.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BuildResults {
    /// The build id; empty for workers without one.
    pub build: Name,
    /// The number of attempts that succeeded.
    pub succeeded: u64,
    /// The number of attempts that failed, timed out or lost their worker.
    pub failed: u64,
    /// The run times of the attempts.
    pub run: Histogram,
}

/// A rollout of a worker build to the jobs of a queue or kind.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RolloutRow {
    /// The tenant, or [`crate::ALL_TENANTS`].
    pub tenant: TenantId,
    /// [`LimitLevel::Queue`] or [`LimitLevel::Kind`].
    pub level: LimitLevel,
    /// The queue or kind.
    pub name: Name,
    /// The log index at which the rollout started. Its canary jobs are marked with this number.
    pub id: LogIndex,
    /// The new build.
    pub build: Name,
    /// The phase.
    pub state: RolloutState,
    /// The percentage of jobs that are marked as canary jobs when they become available.
    pub percent: u32,
    /// The tenants whose jobs are all canary jobs, in ascending order.
    pub tenants: Vec<Name>,
    /// How long jobs wait after the last worker of their side has left, before they fall back to the other side.
    pub fallback_after: Millis,
    /// The failure rate above which the build is rolled back automatically, or 0 for never.
    pub max_failure_percent: u32,
    /// The number of attempts that the new build must complete before its failure rate is checked.
    pub min_attempts: u32,
    /// When the rollout started.
    pub started_at: Timestamp,
    /// When the build was promoted or rolled back, or 0 while the rollout is active.
    pub ended_at: Timestamp,
    /// Whether the build was rolled back because of its failure rate.
    pub automatic: bool,
    /// The end of the earliest wait for workers that have left; 0 if there is none.
    pub hold_until: Timestamp,
    /// The disconnected workers of the new build, under the rules of release 0.3. The jobs that they would accept wait until
    /// `hold_until`.
    pub awaited: Vec<WorkerClass>,
    /// The most recently promoted earlier build. While it has workers, only they run the stable jobs.
    pub stable: Option<Name>,
    /// The builds of earlier rollouts that were rolled back. They receive no jobs.
    pub rejected: Vec<Name>,
    /// The results of each build, starting with the new one.
    pub results: Vec<BuildResults>,
    /// Whether stable jobs may fall back to the new build.
    pub stable_fallback: bool,
    /// Whether canary jobs that fail are retried on other builds, provided that `tenants` is empty. False if release
    /// 0.3 started the rollout.
    pub retries_on_stable: bool,
    /// The workers that have left within `fallback_after`, oldest first. This field supersedes `awaited`.
    pub departures: Vec<Departure>,
    /// The log index of the latest rollback for this queue or kind; 0 if there was none, or if release 0.3 applied it.
    pub rollback_index: LogIndex,
}

impl RolloutRow {
    /// Returns the mark for a job that becomes available now, which is 0 for a stable job.
    pub(crate) fn mark(&self, job: &Job) -> LogIndex {
        if !self.selects(&job.spec) {
            return 0;
        }
        let mut attempts = job.rare.iter().flat_map(|rare| &rare.past.kept);
        let retries_on_stable = self.retries_on_stable
            && self.tenants.is_empty()
            && attempts.any(|attempt| attempt.end.is_failure() && attempt.build.as_ref() == Some(&self.build));
        if retries_on_stable {
            self.id | RETRY_MARK
        } else {
            self.id
        }
    }

    /// Returns whether a job that becomes available now is a canary job. Jobs with the same ordering key get the same
    /// result.
    fn selects(&self, spec: &JobSpec) -> bool {
        let seed = text(&self.build);
        let hash = match &spec.ordering {
            Some(ordering) => xxh3_64_with_seed(ordering.key.as_bytes(), seed),
            None => xxh3_64_with_seed(&spec.id.0.to_le_bytes(), seed),
        };
        self.state == RolloutState::Active
            && (hash % 100 < self.percent.into() || self.tenants.binary_search(&spec.tenant).is_ok())
    }

    /// Returns whether this rollout or an earlier one rolled back `build`.
    pub(crate) fn excludes(&self, build: &Name) -> bool {
        self.rejected.contains(build) || (self.state == RolloutState::RolledBack && self.build == *build)
    }

    /// Returns the side to which jobs with this mark belong.
    pub(crate) fn side_of_mark(&self, mark: LogIndex) -> Side {
        match self.state {
            RolloutState::Active if mark == self.id => Side::New,
            RolloutState::Promoted => Side::New,
            RolloutState::Active | RolloutState::RolledBack => Side::Stable,
        }
    }

    /// Returns the side to which these workers belong.
    pub(crate) fn side_of_class(&self, class: &WorkerClass) -> Side {
        if class.build() == Some(&self.build) {
            Side::New
        } else {
            Side::Stable
        }
    }

    /// Returns whether jobs with this mark may run on the other side when their own side has no workers.
    pub(crate) fn permits_fallback(&self, mark: LogIndex) -> bool {
        match self.state {
            RolloutState::Active => self.stable_fallback || mark & !RETRY_MARK == self.id,
            RolloutState::Promoted => true,
            RolloutState::RolledBack => false,
        }
    }

    /// Counts a completed attempt, and returns whether the new build now exceeds its failure threshold.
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
        let attempts = results.succeeded + results.failed;
        *build == self.build
            && self.max_failure_percent != 0
            && attempts >= self.min_attempts.into()
            && results.failed * 100 > attempts * u64::from(self.max_failure_percent)
    }
}
