//! Verifies lanes, sessions, worker classes and tenant shares by recomputing them.

use std::collections::{BTreeMap, BTreeSet};

use super::class::{Gather, TenantRank};
use super::lane::LaneState;
use super::route::matches;
use crate::check::{holds, same};
use crate::collections::refs::{LaneRef, LineRef, RouteRef, SessionRef, TenantRef};
use crate::core::Core;
use crate::jobs::job::JobState;
use crate::protocol::ids::Name;
use crate::storage::row::LineRow;
use crate::tenants::tenant::Running;

impl Core {
    /// Recomputes the incrementally maintained dispatch state and compares it with the stored values.
    pub(crate) fn check_dispatch(&self) -> Result<(), String> {
        self.check_lanes()?;
        self.check_gates()?;
        self.check_shared_limits()?;
        self.check_overtaking()?;
        self.check_wait_lists()?;
        self.check_sessions()?;
        self.check_classes()?;
        self.dispatch
            .fleets
            .check(self.meta.next_fleet, &self.dispatch.classes)?;
        self.check_shares()
    }

    fn check_lanes(&self) -> Result<(), String> {
        let mut jobs: BTreeMap<LaneRef, u32> = BTreeMap::new();
        let mut available = BTreeSet::new();
        let mut running: BTreeMap<LaneRef, u32> = BTreeMap::new();
        for (number, job) in self.jobs.iter() {
            *jobs.entry(job.lane).or_default() += 1;
            *running.entry(job.lane).or_default() += u32::from(job.state == JobState::Running);
            let canary = job.rare.as_ref().map_or(0, |rare| rare.canary);
            same("a job's canary mark", canary, self.dispatch.lanes[job.lane].canary)?;
            if job.state == JobState::Available {
                available.insert((job.lane, job.spec.priority, job.place(number)));
            }
        }
        for (number, _, cold) in self.dispatch.cold_lanes() {
            *jobs.entry(number).or_default() += cold.totals.jobs.total() as u32;
        }
        same(
            "lanes",
            self.dispatch.lanes.iter().map(|(lane, _)| lane).collect::<Vec<_>>(),
            jobs.keys().copied().collect(),
        )?;
        let mut waiting = BTreeSet::new();
        let mut lanes_of_routes: BTreeMap<RouteRef, u32> = BTreeMap::new();
        let mut lanes_of_kinds: BTreeMap<(TenantRef, Name), u32> = BTreeMap::new();
        for (number, lane) in self.dispatch.lanes.iter() {
            same("jobs of a lane", Some(&lane.jobs), jobs.get(&number))?;
            same("lane index entry", self.lane_like(number), Some(number))?;
            same("a lane's rollout", &lane.rollout, &self.rollout_for(lane))?;
            same(
                "running jobs of a lane",
                lane.running,
                running.get(&number).copied().unwrap_or(0),
            )?;
            same(
                "a lane's position",
                self.queues[lane.queue].lanes.get(lane.held as usize),
                Some(&number),
            )?;
            same("a lane's head", lane.head, self.next_head(number))?;
            *lanes_of_routes.entry(lane.route).or_default() += 1;
            let kind = self.dispatch.routes.get(lane.route).key.kind.clone();
            *lanes_of_kinds.entry((lane.tenant, kind)).or_default() += 1;
            let before = waiting.len();
            waiting.extend(lane.iter().map(|(priority, place)| (number, priority, place)));
            same(
                "a lane's length",
                lane.available(),
                waiting.len() - before + lane.cold_available(),
            )?;
        }
        for (number, route) in self.dispatch.routes.iter() {
            same(
                "lanes of a route",
                route.lanes,
                lanes_of_routes.remove(&number).unwrap_or(0),
            )?;
        }
        for (number, tenant) in self.tenants.iter() {
            for (name, kind) in tenant.kinds.numbers().iter() {
                let kind = &tenant.kinds[*kind];
                let lanes = lanes_of_kinds.remove(&(number, name.clone())).unwrap_or(0);
                same("lanes of a kind", (&kind.name, kind.lanes), (name, lanes))?;
                holds(lanes > 0 || kind.mean > 0, || {
                    format!("kind {name} has neither lanes nor a run time")
                })?;
            }
        }
        same("unknown kinds", lanes_of_kinds.len(), 0)?;
        same("jobs waiting in lanes", waiting, available)
    }

    fn check_sessions(&self) -> Result<(), String> {
        same("sessions by id", self.session_of.len(), self.sessions.len())?;
        let mut leases = 0;
        for (number, session) in self.sessions.iter() {
            let id = session.row.spec.session;
            same("a session by id", self.session_of.get(&id), Some(&number))?;
            let row = &session.row;
            holds(row.granted_total <= row.credit_total, || {
                format!("session {:032x} is over capacity", id.0)
            })?;
            for (held, job) in session.leases.iter().enumerate() {
                let run = self.jobs.get(*job).and_then(|job| job.run.as_ref());
                let place = run.map(|run| (run.session, run.held, run.holder));
                same("a lease in its session", place, Some((number, held as u32, id)))?;
            }
            let slots = session
                .leases
                .iter()
                .map(|job| u64::from(self.jobs[*job].spec.options.slots));
            same("slots used by a session's jobs", session.held, slots.sum())?;
            // Leases that were moved from another session use no credits.
            holds(row.resumable || session.held <= row.granted_total, || {
                format!("session {:032x} runs more than it was granted", id.0)
            })?;
            leases += session.leases.len() as u64;
        }
        same("leases", leases, self.live.running)?;
        let distinct: BTreeSet<_> = self
            .jobs
            .iter()
            .filter_map(|(_, job)| job.run.as_ref().map(|run| run.lease))
            .collect();
        same("distinct leases", distinct.len() as u64, leases)
    }

    fn check_classes(&self) -> Result<(), String> {
        same(
            "classes by description",
            self.dispatch.class_of.len(),
            self.dispatch.classes.len(),
        )?;
        for (number, class) in self.dispatch.classes.iter() {
            same(
                "a class by description",
                self.dispatch.class_of.get(&class.what),
                Some(&number),
            )?;
            let sessions = || self.sessions.iter().filter(|(_, session)| session.class == number);
            same("sessions of a class", class.sessions as usize, sessions().count())?;
            let granted = sessions().map(|(_, session)| session.row.granted_total);
            same("slots granted to a class", class.granted, granted.sum())?;
            let draining = sessions().filter(|(_, session)| session.is_draining());
            same(
                "draining sessions of a class",
                class.draining as usize,
                draining.count(),
            )?;
            let ready: BTreeSet<_> = sessions().filter_map(|(at, session)| session.ready(at)).collect();
            same("ready sessions", &class.ready, &ready)?;
            let mut heads: BTreeMap<u32, BTreeMap<(TenantRef, LineRef), BTreeSet<_>>> = BTreeMap::new();
            for (at, lane) in self.dispatch.lanes.iter() {
                let route = &self.dispatch.routes.get(lane.route).key;
                let serves = matches(&class.what, route) && class.accepts(&self.tenants[lane.tenant].row.name);
                let serves = serves && !self.is_purged(lane);
                let serves = serves && (lane.rollout.is_none() || self.classes_for(lane).contains(&number));
                same("a lane's class", lane.classes.contains(&number), serves)?;
                if let (Some(turn), true, LaneState::Ready) = (lane.head, serves, lane.state) {
                    let group = heads.entry(lane.slots).or_default();
                    group.entry((lane.tenant, lane.line)).or_default().insert((turn, at));
                }
            }
            for group in &class.width_groups {
                let heads = heads.remove(&group.slots).unwrap_or_default();
                holds(group.slots == 1 || !heads.is_empty(), || {
                    "a bucket is empty but still stored".to_owned()
                })?;
                let runnable: BTreeSet<TenantRank> = heads
                    .keys()
                    .map(|(tenant, _)| tenant)
                    .filter(|tenant| self.tenant_is_open(**tenant))
                    .map(|tenant| self.tenant_rank(*tenant, class.fleet))
                    .collect();
                same("runnable tenants", &group.runnable, &runnable)?;
                same("positions in a bucket", group.places as usize, heads.len())?;
                for ((tenant, line), lanes) in heads {
                    let place = (number, group.slots, line);
                    let places = &self.tenants[tenant].places;
                    let ready_lanes = places.iter().find(|ready_lanes| ready_lanes.place == place);
                    let stored = ready_lanes.map(|ready_lanes| ready_lanes.lanes.keys().copied().collect());
                    same("lanes listed at a position", stored, Some(lanes))?;
                }
            }
            holds(heads.is_empty(), || "a bucket is missing".to_owned())?;
            let gathers = |(at, session): (SessionRef, &crate::session::Session)| {
                let row = session.row.gathers?;
                Some(Gather {
                    session: at,
                    tenant: TenantRef::of(row.tenant),
                    slots: row.slots,
                })
            };
            let gather: Vec<_> = sessions().filter_map(gathers).collect();
            let stored: Vec<_> = class.gather.into_iter().collect();
            same("the session that reserves slots", stored, gather)?;
            same(
                "classes that reserve slots",
                self.dispatch.gathering.contains(&number),
                class.gather.is_some(),
            )?;
            let hot = self.dispatch.pending.contains(&number);
            same("a class's mark", class.pending, hot)?;
            holds(
                !self.is_assignable(number) || hot || self.is_stopped_by_cluster_limit(number),
                || "a class with work and capacity is not listed".to_owned(),
            )?;
        }
        let known: usize = self.tenants.values().map(|tenant| tenant.places.len()).sum();
        same(
            "positions of tenants",
            known,
            self.dispatch
                .classes
                .iter()
                .flat_map(|(_, class)| &class.width_groups)
                .map(|group| group.places as usize)
                .sum(),
        )
    }

    fn check_shares(&self) -> Result<(), String> {
        let mut active: BTreeMap<(TenantRef, u64), u32> = BTreeMap::new();
        for (_, lane) in self.dispatch.lanes.iter().filter(|(_, lane)| lane.head.is_some()) {
            for class in &lane.classes {
                *active
                    .entry((lane.tenant, self.dispatch.classes[*class].fleet))
                    .or_default() += 1;
            }
        }
        let mut running: BTreeMap<(TenantRef, u64), Running> = BTreeMap::new();
        for (_, job) in self.jobs.iter() {
            if let Some(run) = &job.run {
                let lane = &self.dispatch.lanes[job.lane];
                let fleet = self.dispatch.classes[self.sessions[run.session].class].fleet;
                let sums = running.entry((lane.tenant, fleet)).or_default();
                sums.add(lane.slots, job.started_at, run.charged);
            }
        }
        for (number, tenant) in self.tenants.iter() {
            let mut fleets = BTreeSet::new();
            for share in &tenant.shares {
                let name = &tenant.row.name;
                holds(
                    fleets.last() < Some(&share.row.fleet) && fleets.insert(share.row.fleet),
                    || format!("the shares of {name:?} are out of order"),
                )?;
                let counted = active.remove(&(number, share.row.fleet)).unwrap_or(0);
                same(
                    &format!("lanes of {name:?} that compete in a fleet"),
                    share.active,
                    counted,
                )?;
                let summed = running.remove(&(number, share.row.fleet)).unwrap_or_default();
                same(&format!("running jobs of {name:?} in a fleet"), share.running, summed)?;
                holds(share.running.slots > 0 || share.row.paid == 0, || {
                    format!("{name:?} was charged for attempts in a fleet where none is running")
                })?;
                holds(share.active > 0 || share.row.owed == 0, || {
                    format!("{name:?} has credit in a fleet where it does not compete")
                })?;
                let guaranteed = tenant.row.settings.guaranteed_slots > 0;
                let tags = (share.row.guarantee_tag, share.row.guarantee_owed);
                holds(share.active > 0 || tags.1 == 0, || {
                    format!("{name:?} has guarantee credit in a fleet where it does not compete")
                })?;
                holds(guaranteed || tags == (0, 0), || {
                    format!("{name:?} has a guarantee tag but no guarantee")
                })?;
                let known = |line: &LineRow| line.queue.is_empty() || tenant.weighted.contains_key(&line.queue);
                let lines = share.row.lines.is_sorted_by(|a, b| a.queue < b.queue)
                    && share.row.lines.iter().all(known)
                    && (share.active > 0 && !tenant.weighted.is_empty() || share.row.lines.is_empty());
                holds(lines, || format!("the lines of {name:?} are {:?}", share.row))?;
            }
        }
        holds(active.is_empty() && running.is_empty(), || {
            format!("tenants without shares: {active:?}, {running:?}")
        })
    }
}
