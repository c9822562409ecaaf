//! Finds the reason why jobs have no worker although workers for their kind are connected.

use std::collections::{BTreeMap, BTreeSet};

use crate::collections::refs::LaneRef;
use crate::core::Core;
use crate::dispatch::{Fit, Lane, fit};
use crate::protocol::command::{ANY_KIND, WorkerClass};
use crate::protocol::explain::{RolloutRule, RoutingCause, RoutingProblem, UnservedJob};
use crate::protocol::ids::Name;
use crate::rollout::{RolloutKey, RolloutRow, RolloutState, Side};
use crate::stats::ALL_TENANTS;
use crate::storage::rows::Stored;
use crate::tenants::limit::LimitLevel;

/// The maximum number of queues that are named when explaining that the workers for a kind serve only other queues.
const QUEUES_MAX: usize = 5;
/// The maximum number of job kinds that are reported as being left without a worker by one rollout.
const PROBLEMS_MAX: usize = 10;

fn excluded_by(row: &RolloutRow, build: &Name, rule: RolloutRule) -> RoutingCause {
    RoutingCause::Rollout {
        key: row.key(),
        build: build.clone(),
        rule,
    }
}

impl Core {
    pub(in crate::view) fn routing_problem(&self, lane: LaneRef) -> Option<RoutingProblem> {
        let lane = &self.dispatch.lanes()[lane];
        if !lane.classes.is_empty() {
            return None;
        }
        Some(RoutingProblem {
            cause: self.rollout_cause(lane).or_else(|| self.queue_cause(lane))?,
            kind: self.dispatch.routes().get(lane.route).key.kind.clone(),
        })
    }

    /// For a lane of jobs that no worker receives, returns the reason why a rollout excludes the workers that would
    /// otherwise accept them, if it does.
    fn rollout_cause(&self, lane: &Lane) -> Option<RoutingCause> {
        let rollout = self.rollout_of(lane)?;
        if rollout.holds(lane.canary) {
            return Some(excluded_by(rollout, &rollout.build, RolloutRule::AwaitsDecision));
        }
        let candidates = || {
            self.rollout_candidates(lane)
                .map(|class| &*self.dispatch.classes()[class].what)
        };
        if candidates().all(|class| self.rolled_back_by(lane, rollout, class).is_some()) {
            let class = candidates().max()?;
            let row = self.rolled_back_by(lane, rollout, class)?;
            return Some(excluded_by(row, class.build()?, RolloutRule::RolledBack));
        }
        let fallback = self
            .fallback_time(lane, rollout)
            .filter(|_| rollout.permits_fallback(lane.canary));
        let rule = match (fallback, rollout.side_of_mark(lane.canary)) {
            (Some(at), Side::New) => RolloutRule::AwaitsNewBuild(at),
            (Some(at), Side::Stable) => RolloutRule::AwaitsStableBuild(at),
            (None, _) => RolloutRule::NoStableWorker,
        };
        Some(excluded_by(rollout, &rollout.build, rule))
    }

    /// For a lane of jobs that no worker receives, returns the queues that the workers for their kind serve, if none of
    /// those workers serves the jobs' queue.
    fn queue_cause(&self, lane: &Lane) -> Option<RoutingCause> {
        let route = &self.dispatch.routes().get(lane.route).key;
        let tenant = &self.tenants[lane.tenant].row.name;
        let classes = self.dispatch.classes().iter().map(|(_, class)| &*class.what);
        let mut served = BTreeSet::new();
        for class in classes
            .filter(|class| class.accepts(tenant) && class.kinds.iter().any(|kind| kind.matches_kind(&route.kind)))
        {
            if fit(class, route) != Fit::No {
                return None;
            }
            served.extend(&class.queues);
        }
        (!served.is_empty()).then(|| RoutingCause::OtherQueues {
            queue: route.queue.clone(),
            served: served.into_iter().take(QUEUES_MAX).cloned().collect(),
        })
    }

    /// Returns the job kinds that a rollout leaves without a worker until an operator acts. They are derived from the
    /// kinds of the connected workers, so no job has to be waiting yet. If `with_backlog` is true, the waiting jobs are
    /// also examined, which covers versions, labels and tenants.
    pub fn rollout_problems(&self, row: &RolloutRow, with_backlog: bool) -> Vec<RoutingProblem> {
        let key = row.key();
        let mut problems = self.uncovered_kinds(row, &key);
        let lanes = with_backlog.then(|| self.dispatch.lanes().iter()).into_iter().flatten();
        for (_, lane) in lanes.filter(|(_, lane)| lane.classes.is_empty() && lane.available() > 0) {
            if let Some(cause) = self.rollout_cause(lane)
                && matches!(&cause, RoutingCause::Rollout { key: own, rule: RolloutRule::NoStableWorker | RolloutRule::RolledBack, .. } if *own == key)
            {
                problems
                    .entry(&self.dispatch.routes().get(lane.route).key.kind)
                    .or_insert(cause);
            }
        }
        let problems = problems.into_iter().take(PROBLEMS_MAX);
        problems
            .map(|(kind, cause)| RoutingProblem {
                kind: kind.clone(),
                cause,
            })
            .collect()
    }

    /// Returns the kinds that are handled only by workers that the rollout excludes.
    fn uncovered_kinds<'a>(&'a self, row: &'a RolloutRow, key: &RolloutKey) -> BTreeMap<&'a Name, RoutingCause> {
        let strands_stable_jobs = row.state == RolloutState::Active && row.percent < 100 && !row.stable_fallback;
        // The queues in which another rollout can take precedence. The empty name stands for those without a rollout.
        let other_queues = Name::default();
        let queues: Vec<&Name> = match row.level {
            LimitLevel::Kind => {
                let rows = self.rollouts(row.tenant).chain(self.rollouts(ALL_TENANTS));
                let of_queues = rows.filter(|other| other.level == LimitLevel::Queue);
                of_queues.map(|other| &other.name).chain([&other_queues]).collect()
            }
            _ => vec![&row.name],
        };
        let cause = |class: &WorkerClass, kind: &Name| {
            let build = class.build()?;
            let applying = |queue: &Name| self.rollouts.find(row.tenant, queue, kind);
            let is_readmitted = || {
                let keys = queues.iter().copied().filter_map(applying);
                keys.filter(|other| self.serves(class, other))
                    .filter_map(|other| self.rollouts.rows.get(&other))
                    .any(|other| other.overrides(row, build))
            };
            if row.excludes(build) && !is_readmitted() {
                Some(excluded_by(row, build, RolloutRule::RolledBack))
            } else if *build == row.build
                && strands_stable_jobs
                && (row.level == LimitLevel::Kind || applying(&row.name)? == *key)
            {
                Some(excluded_by(row, build, RolloutRule::NoStableWorker))
            } else {
                None
            }
        };
        let (mut covered, mut excluded) = (BTreeSet::new(), BTreeMap::new());
        let classes = self.dispatch.classes().iter().map(|(_, class)| class);
        for class in classes.filter(|class| !class.is_draining() && self.serves(&class.what, key)) {
            let kinds: Vec<&Name> = match row.level {
                LimitLevel::Kind => vec![&row.name],
                _ => class.what.kinds.iter().map(|kind| &kind.kind).collect(),
            };
            for kind in kinds {
                if let Some(cause) = cause(&class.what, kind) {
                    excluded.insert(kind, cause);
                } else {
                    covered.insert(&**kind);
                }
            }
        }
        excluded.retain(|kind, _| !covered.contains(ANY_KIND) && !covered.contains(&***kind));
        excluded
    }

    /// Finds jobs that are covered by a rollout and that no worker can receive, except workers that are draining.
    /// Returns the next job of each such lane (group of similar jobs), ordered by id.
    pub fn unserved_jobs_in_rollouts(&self) -> Vec<UnservedJob> {
        let unserved = |number: LaneRef| {
            let lane = &self.dispatch.lanes()[number];
            let rollout = self.rollout_of(lane).filter(|rollout| !rollout.holds(lane.canary))?;
            let is_served = lane
                .classes
                .iter()
                .any(|class| !self.dispatch.classes()[*class].is_draining());
            let (_, job) = lane.first(0).filter(|_| !is_served)?;
            // The invariant that reads this result checks `permits_fallback`, so it is not used here.
            let is_stable_only =
                rollout.state == RolloutState::Active && !rollout.stable_fallback && !rollout.is_canary(lane.canary);
            Some(UnservedJob {
                job: self.jobs[job].spec.id,
                fallback_after: rollout.fallback_after,
                canary_only: is_stable_only.then(|| rollout.build.clone()),
            })
        };
        let mut jobs: Vec<_> = self.lanes_in_rollouts().into_iter().filter_map(unserved).collect();
        jobs.sort_unstable_by_key(|unserved| unserved.job);
        jobs
    }
}
