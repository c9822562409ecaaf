//! Routes jobs to worker builds during a rollout: decides which worker classes serve each lane, and moves canary jobs
//! into their own lanes.

use std::sync::Arc;

use smallvec::SmallVec;

use super::lane::Lane;
use super::route::matches;
use crate::collections::refs::{ClassRef, JobRef, LaneRef};
use crate::core::Core;
use crate::jobs::job::JobState;
use crate::level::Feature;
use crate::protocol::command::WorkerClass;
use crate::protocol::ids::{LogIndex, Name, Timestamp};
use crate::rollout::{RolloutKey, RolloutRow, Side};
use crate::stats::ALL_TENANTS;
use crate::tenants::limit::LimitLevel;

type Classes = SmallVec<ClassRef, 4>;

impl Core {
    /// Returns the worker classes that should receive a lane's jobs, taking any rollout into account. The result
    /// depends only on stored state, so a restored core computes the same classes.
    pub(super) fn classes_for(&self, lane: &Lane) -> Classes {
        let Some(rollout) = self.rollout_of(lane) else {
            return self.matching_classes(lane).collect();
        };
        if rollout.holds(lane.canary) {
            return Classes::new();
        }
        let classes = &self.dispatch.classes;
        let candidates: Classes = self.rollout_candidates(lane).collect();
        if candidates.is_empty() {
            // Any matching workers are draining, so the lane waits as it would without a rollout.
            return self.matching_classes(lane).collect();
        }
        let (new, mut stable): (Classes, Classes) = candidates
            .into_iter()
            .filter(|class| self.rolled_back_by(lane, rollout, &classes[*class].what).is_none())
            .partition(|class| rollout.side_of_class(&classes[*class].what) == Side::New);
        if let Some(promoted) = self.promoted_build(lane, rollout, &stable) {
            stable.retain(|class| classes[*class].what.build() == Some(promoted));
        }
        let (own, other) = match rollout.side_of_mark(lane.canary) {
            Side::New => (new, stable),
            Side::Stable => (stable, new),
        };
        let falls_back =
            own.is_empty() && rollout.permits_fallback(lane.canary) && self.fallback_time(lane, rollout).is_none();
        if falls_back { other } else { own }
    }

    /// Returns the promoted build that runs a lane's stable jobs, if one has workers among the `stable` classes. The build
    /// that was promoted for the target of `rollout` takes precedence, followed by that of the most recently started
    /// rollout that also covers the lane.
    fn promoted_build<'a>(&'a self, lane: &Lane, rollout: &'a RolloutRow, stable: &[ClassRef]) -> Option<&'a Name> {
        let has_workers = |build: &Name| {
            stable
                .iter()
                .any(|class| self.dispatch.classes[*class].what.build() == Some(build))
        };
        let own = rollout.stable.as_ref().filter(|build| has_workers(build));
        if own.is_some() || !self.has(Feature::SafeRollouts) {
            return own;
        }
        let route = &self.dispatch.routes.get(lane.route).key;
        let tenant = self.tenants[lane.tenant].row.id;
        let covering = self.rollouts.covering(tenant, &route.queue, &route.kind);
        covering
            .filter_map(|row| Some((row.id, row.last_promoted()?)))
            .filter(|(_, build)| has_workers(build))
            .max()
            .map(|(_, build)| build)
    }

    /// Returns the worker classes that accept a lane's jobs, regardless of which build they run.
    fn matching_classes(&self, lane: &Lane) -> impl Iterator<Item = ClassRef> {
        let tenant = &self.tenants[lane.tenant].row.name;
        let of_route = self.dispatch.routes.get(lane.route).classes.iter().copied();
        let is_hidden = self.is_purged(lane);
        of_route.filter(move |class| !is_hidden && self.dispatch.classes[*class].accepts(tenant))
    }

    /// Returns the worker classes among which a rollout chooses for a lane's jobs: the classes that accept the jobs,
    /// excluding draining classes once `SafeRollouts` is enabled.
    pub(crate) fn rollout_candidates(&self, lane: &Lane) -> impl Iterator<Item = ClassRef> {
        let counts_draining = !self.has(Feature::SafeRollouts);
        self.matching_classes(lane)
            .filter(move |class| counts_draining || !self.dispatch.classes[*class].is_draining())
    }

    pub(crate) fn rollout_of(&self, lane: &Lane) -> Option<&RolloutRow> {
        self.rollouts.rows.get(lane.rollout.as_ref()?)
    }

    /// Returns the rollout, if any, whose rollback bars the build of `class` from running the lane's jobs. `rollout` is
    /// the rollout that currently applies to the lane. Starting a rollout overrides the earlier rollbacks of its build,
    /// but not the later ones.
    pub(crate) fn rolled_back_by(&self, lane: &Lane, rollout: &RolloutRow, class: &WorkerClass) -> Option<&RolloutRow> {
        let (build, route) = (class.build()?, &self.dispatch.routes.get(lane.route).key);
        let tenant = self.tenants[lane.tenant].row.id;
        let mut covering = self.rollouts.covering(tenant, &route.queue, &route.kind);
        covering.find(|row| row.excludes(build) && !rollout.overrides(row, build))
    }

    /// Returns the time until which a lane's jobs wait for departed workers of their own side of the rollout (new or
    /// stable build) before they may fall back to the other side. Returns `None` if they are not waiting for any.
    pub(crate) fn fallback_time(&self, lane: &Lane, rollout: &RolloutRow) -> Option<Timestamp> {
        let tenant = &self.tenants[lane.tenant].row.name;
        let route = &self.dispatch.routes.get(lane.route).key;
        rollout.awaits(rollout.side_of_mark(lane.canary), |class| {
            class.accepts(tenant) && matches(class, route) && self.rolled_back_by(lane, rollout, class).is_none()
        })
    }

    /// Returns the lanes whose jobs are routed by a rollout of a new worker build.
    pub(crate) fn lanes_in_rollouts(&self) -> Vec<LaneRef> {
        if self.rollouts.is_empty() {
            return Vec::new();
        }
        let lanes = self.dispatch.lanes.iter().filter(|(_, lane)| lane.rollout.is_some());
        lanes.map(|(number, _)| number).collect()
    }

    /// Reroutes the jobs covered by rollouts after a worker class has lost its last worker that is not draining, or has
    /// gained one again.
    pub(super) fn follow_draining(&mut self, number: ClassRef, was_draining: bool) {
        let class = &self.dispatch.classes[number];
        if class.is_draining() == was_draining || self.rollouts.is_empty() || !self.has(Feature::SafeRollouts) {
            return;
        }
        if !was_draining {
            self.record_departure(&Arc::clone(&class.what));
        }
        self.match_classes(&self.lanes_in_rollouts());
    }

    /// Returns the key of the rollout, if any, that covers the tenant, queue and kind of a lane's jobs.
    pub(super) fn rollout_for(&self, lane: &Lane) -> Option<Box<RolloutKey>> {
        let route = &self.dispatch.routes.get(lane.route).key;
        let tenant = self.tenants[lane.tenant].row.id;
        self.rollouts
            .find(tenant, &route.queue, &route.kind)
            .filter(|_| lane.shortage().is_none())
            .map(Box::new)
    }

    /// After a rollout has changed, recomputes which worker classes receive the jobs of the queue or kind that it
    /// covers.
    pub(crate) fn reroute_lanes(&mut self, (tenant, level, name): &RolloutKey) {
        let covered = self.dispatch.lanes.iter().filter(|(_, lane)| {
            let route = &self.dispatch.routes.get(lane.route).key;
            let own = if *level == LimitLevel::Kind {
                &route.kind
            } else {
                &route.queue
            };
            own == name && [ALL_TENANTS, self.tenants[lane.tenant].row.id].contains(tenant)
        });
        let lanes: Vec<LaneRef> = covered.map(|(number, _)| number).collect();
        for number in &lanes {
            self.dispatch.lanes[*number].rollout = self.rollout_for(&self.dispatch.lanes[*number]);
        }
        self.match_classes(&lanes);
    }

    /// Recomputes which worker classes receive the jobs of each of these lanes.
    pub(crate) fn match_classes(&mut self, lanes: &[LaneRef]) {
        let mut leaving = Vec::new();
        for number in lanes {
            let current = self.dispatch.lanes[*number].classes.clone();
            let wanted = self.classes_for(&self.dispatch.lanes[*number]);
            for class in wanted.iter().filter(|class| !current.contains(class)) {
                self.serve_lane(*class, *number);
            }
            leaving.extend(
                current
                    .into_iter()
                    .filter(|class| !wanted.contains(class))
                    .map(|class| (class, *number)),
            );
        }
        // Remove classes last, so that a tenant's share does not depend on the order of the lanes, which differs after
        // a restore.
        for (class, number) in leaving {
            self.leave_lane(class, number);
            // This lane may have been the representative, for this class, of other lanes that wait for the same limits,
            // so wake those wait lists.
            self.wake_wait_lists_of(number);
            self.entry.recheck_shut_gates = true;
        }
    }

    /// Assigns each newly available job to the canary or the stable side of its rollout, and moves it to the lane for
    /// that side.
    pub(crate) fn mark_for_rollouts(&mut self) {
        for number in std::mem::take(&mut self.entry.unmarked) {
            let Some(job) = self.jobs.get(number).filter(|job| job.state == JobState::Available) else {
                continue;
            };
            let lane = &self.dispatch.lanes[job.lane];
            let has_steps = job.rare.is_some() && self.steps.has_steps(job.spec.id);
            let mark = match self.rollout_of(lane) {
                Some(rollout) if has_steps && self.has(Feature::StepsKeepRolloutSide) => rollout.mark_with_steps(job),
                Some(rollout) => rollout.mark(job),
                None => 0,
            };
            if mark != lane.canary && lane.shortage().is_none() {
                self.move_to_marked_lane(number, mark);
            }
        }
        // Moving a job adds it to the list again.
        self.entry.unmarked.clear();
    }

    /// Moves a waiting job to the lane with another mark.
    pub(crate) fn move_to_marked_lane(&mut self, number: JobRef, mark: LogIndex) {
        let (from, spec) = (self.jobs[number].lane, self.jobs[number].spec.clone());
        let gates = self.before_change(from);
        self.leave_state(number);
        let to = self.lane_number(self.dispatch.lanes[from].tenant, &spec, mark);
        self.jobs[number].lane = to;
        self.jobs[number].rare().canary = mark;
        self.hold_lane(to);
        self.enter_state(number);
        self.refresh_lane(to);
        self.after_change(from, gates);
        self.job_gone(spec.id, from, self.jobs[number].state == JobState::Available);
        self.mark_job(number);
    }
}
