//! Finds the workers that could run a job, and the standing of the job's tenant among the tenants that compete for
//! those workers.

use std::collections::BTreeSet;

use super::EXAMINED_MAX;
use crate::collections::refs::{LaneRef, LineRef, Position, TenantRef};
use crate::core::Core;
use crate::dispatch::{COMMON, Fit, Lane, TenantRank, fit};
use crate::protocol::explain::{ShareView, WorkerMatch};

impl Core {
    pub(in crate::view) fn worker_match(&self, lane: LaneRef) -> WorkerMatch {
        let lane = &self.dispatch.lanes()[lane];
        let route = &self.dispatch.routes().get(lane.route).key;
        let tenant = &self.tenants[lane.tenant].row.name;
        let mut found = WorkerMatch::default();
        for (_, class) in self.dispatch.classes().iter() {
            let sessions = class.workers();
            found.open += sessions;
            if !class.accepts(tenant) {
                continue;
            }
            found.tenant += sessions;
            let fit = fit(&class.what, route);
            for (needed, count) in [
                (Fit::Queue, &mut found.queue),
                (Fit::Kind, &mut found.kind),
                (Fit::Version, &mut found.version),
                (Fit::Labels, &mut found.labels),
                (Fit::Slots, &mut found.accept),
            ] {
                if fit >= needed {
                    *count += sessions;
                }
            }
        }
        if lane.rollout.is_some() {
            let serving: u64 = lane
                .classes
                .iter()
                .map(|class| self.dispatch.classes()[*class].workers())
                .sum();
            (found.other_build, found.accept) = (found.accept - serving, serving);
        }
        if lane.classes.is_empty() {
            return found;
        }
        for (_, session) in self.sessions.iter() {
            if lane.classes.contains(&session.class) {
                found.quiet += u64::from(session.is_draining());
                found.running += session.leases.len() as u64;
                let free = session.free();
                found.free += free;
                // These free slots do not count if the session is reserving them for a multi-slot job.
                if session.row.gathers.is_none() {
                    found.most_free = found.most_free.max(free);
                }
            }
        }
        found
    }

    /// Returns the fair-share weight of the queue of the lane's jobs, and the total weight of that queue and the
    /// tenant's other queues with available jobs. All unweighted queues together count as one queue.
    fn line_share(&self, lane: &Lane) -> (u32, u64) {
        let queues = self.tenants[lane.tenant].weighted.values().copied();
        let waiting = queues
            .map(LineRef::from)
            .chain([COMMON])
            .filter(|line| *line == lane.line || self.waiting_in(lane.tenant, *line) > 0);
        let weights = waiting.map(|line| u64::from(self.line_weight(line))).sum();
        (self.line_weight(lane.line), weights)
    }

    pub(super) fn share_view(&self, lane: LaneRef) -> Option<ShareView> {
        let lane = &self.dispatch.lanes()[lane];
        let classes = lane.classes.iter().map(|class| &self.dispatch.classes()[*class]);
        // Break ties by the jobs that each class accepts, because the table positions of classes differ between nodes.
        let class = classes.max_by(|a, b| (a.sessions, &a.what).cmp(&(b.sessions, &b.what)))?;
        let tenant = &self.tenants[lane.tenant];
        let weight = tenant.row.settings.weight;
        let own = self.tenant_rank(lane.tenant, class.fleet);
        let mut groups = class.width_groups.iter();
        let first = groups.next()?;
        // Most jobs take one slot, so start with that group and add the tenants that have only wider jobs.
        let wider: BTreeSet<TenantRank> = groups
            .flat_map(|group| &group.runnable)
            .filter(|other| !first.runnable.contains(other))
            .copied()
            .collect();
        let runnable = || first.runnable.iter().chain(&wider);
        let competes = first.runnable.contains(&own) || wider.contains(&own);
        let few = first.runnable.len() + wider.len() <= EXAMINED_MAX;
        let others = runnable().filter(|other| **other != own);
        let weights = others.map(|(.., other)| u64::from(self.tenants[*other].row.settings.weight));
        let count =
            |runnable: &BTreeSet<TenantRank>, end: TenantRank| runnable.range(..end).take(EXAMINED_MAX + 1).count();
        let up_to = |end: TenantRank| {
            Some(count(&first.runnable, end) + count(&wider, end)).filter(|before| *before <= EXAMINED_MAX)
        };
        let before = up_to(own);
        // `(true, 0, 0)` is the lowest possible rank of a tenant whose guarantee is met.
        let by_guarantee = if own.0 {
            up_to((true, 0, TenantRef::FIRST))
        } else {
            Some(0)
        };
        let guaranteed = tenant.row.settings.guaranteed_slots;
        Some(ShareView {
            weight,
            tenants: (first.runnable.len() + wider.len()) as u64 + u64::from(!competes),
            weights: few.then(|| weights.sum::<u64>() + u64::from(weight)),
            before: before.map(|before| before as u64),
            before_by_guarantee: by_guarantee.map(|before| before as u64),
            guarantee: (guaranteed > 0).then_some((guaranteed, tenant.running_slots)),
            line: (!tenant.weighted.is_empty()).then(|| self.line_share(lane)),
        })
    }
}
