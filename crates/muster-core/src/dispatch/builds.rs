//! Applies rollouts to lanes: which worker classes serve a lane, and which lane a canary job is in.

use smallvec::SmallVec;

use super::lane::Lane;
use super::route::matches;
use crate::command::WorkerClass;
use crate::core::Core;
use crate::ids::{LogIndex, Name};
use crate::job::JobState;
use crate::limit::LimitLevel;
use crate::rollout::RolloutKey;
use crate::stats::ALL_TENANTS;

impl Core {
    /// The classes that should serve a lane. The result depends only on stored state, so a restored core computes the same.
    pub(super) fn classes_for(&self, lane: &Lane) -> SmallVec<[u32; 4]> {
        let classes = &self.dispatch.classes;
        let (tenant, route) = (
            &self.tenants[lane.tenant as usize].row,
            self.dispatch.routes.get(lane.route),
        );
        let matching = route
            .classes
            .iter()
            .copied()
            .filter(|class| classes[*class].accepts(&tenant.name));
        let Some(rollout) = lane.rollout.as_ref().and_then(|key| self.rollouts.rows.get(key)) else {
            return matching.collect();
        };
        let build = |class: &u32| classes[*class].what.build();
        let is_excluded = |build: &Name| {
            let mut covering = self.rollouts.covering(tenant.id, &route.key.queue, &route.key.kind);
            *build != rollout.build && covering.any(|row| row.excludes(build))
        };
        let (new, mut others): (SmallVec<_>, SmallVec<[u32; 4]>) = matching
            .filter(|class| !build(class).is_some_and(is_excluded))
            .partition(|class| build(class) == Some(&rollout.build));
        let is_awaited = |class: &WorkerClass| class.accepts(&tenant.name) && matches(class, &route.key);
        if rollout.sends_to_new_build(lane.canary) && (!new.is_empty() || rollout.awaited.iter().any(is_awaited)) {
            return new;
        }
        let is_stable = |class: &u32| rollout.stable.is_some() && build(class) == rollout.stable.as_ref();
        if others.iter().any(is_stable) {
            others.retain(|class| is_stable(class));
        }
        others
    }

    /// The rollout that applies to a lane.
    pub(super) fn rollout_for(&self, lane: &Lane) -> Option<Box<RolloutKey>> {
        let route = &self.dispatch.routes.get(lane.route).key;
        let tenant = self.tenants[lane.tenant as usize].row.id;
        self.rollouts.find(tenant, &route.queue, &route.kind).map(Box::new)
    }

    /// Updates the lanes that a rollout covers, after it has changed.
    pub(crate) fn reroute_lanes(&mut self, (tenant, level, name): &RolloutKey) {
        let covered = self.dispatch.lanes.iter().filter(|(_, lane)| {
            let route = &self.dispatch.routes.get(lane.route).key;
            let own = if *level == LimitLevel::Kind {
                &route.kind
            } else {
                &route.queue
            };
            own == name && [ALL_TENANTS, self.tenants[lane.tenant as usize].row.id].contains(tenant)
        });
        let lanes: Vec<u32> = covered.map(|(number, _)| number).collect();
        for number in &lanes {
            self.dispatch.lanes[*number].rollout = self.rollout_for(&self.dispatch.lanes[*number]);
        }
        self.match_classes(&lanes);
    }

    /// Gives each of these lanes the classes that should serve it.
    pub(super) fn match_classes(&mut self, lanes: &[u32]) {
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
        // Classes leave last, so that a tenant's share does not depend on the order of the lanes, which differs after a restore.
        for (class, number) in leaving {
            self.leave_lane(class, number);
            // The lane may have represented the lanes that wait at its limits for this class.
            self.refill_rooms_of(number);
            self.entry.may_stick = true;
        }
    }

    /// Marks the jobs that have become available as canary or stable jobs.
    pub(crate) fn mark_for_rollouts(&mut self) {
        for number in std::mem::take(&mut self.entry.unmarked) {
            let Some(job) = self.jobs.get(number).filter(|job| job.state == JobState::Available) else {
                continue;
            };
            let lane = &self.dispatch.lanes[job.lane];
            let rollout = lane.rollout.as_ref().and_then(|key| self.rollouts.rows.get(key));
            let mark = rollout
                .filter(|rollout| rollout.selects(&job.spec))
                .map_or(0, |rollout| rollout.id);
            if mark != lane.canary {
                self.move_to_marked_lane(number, mark);
            }
        }
        // Moving a job lists it again.
        self.entry.unmarked.clear();
    }

    fn move_to_marked_lane(&mut self, number: u32, mark: LogIndex) {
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
        self.job_gone(spec.id, from, true);
        self.mark_job(number);
    }
}
