//! Leases jobs to sessions with free slots at the end of each log entry.

use std::cmp::Reverse;
use std::sync::Arc;

use bytes::Bytes;

use super::fair::slot_time;
use super::lane::LaneState;
use crate::cold::LOAD_BYTES_MAX;
use crate::collections::refs::{ClassRef, JobRef, LaneRef, SessionRef, TenantRef};
use crate::core::Core;
use crate::jobs::job::JobState;
use crate::jobs::live::Run;
use crate::jobs::prefetch::PREFETCH_GROUP;
use crate::level::Feature;
use crate::protocol::command::WorkerClass;
use crate::protocol::hash::digest;
use crate::protocol::ids::LeaseId;
use crate::protocol::reply::{Assignment, Event};
use crate::tenants::limit::LimitLevel;

/// The maximum number of leases granted in one log entry. If more jobs could start, the leader's next `Tick` command is
/// due immediately.
pub(crate) const GRANTS_MAX: u32 = 10_000;
/// The size above which a job counts towards the bytes that one log entry may lease. The next checkpoint holds several
/// copies of each leased job.
const LARGE_JOB: u64 = 4 << 10;

impl Core {
    /// Leases available jobs to worker sessions, one job at a time. Takes the classes (groups of equivalent sessions)
    /// in round-robin order, until no class has both a job and free slots for it.
    pub(crate) fn assign(&mut self) {
        self.release_deferred_jobs();
        self.mark_for_rollouts();
        self.dispatch.gates.retry_stalled_limiters();
        // Every call serves each class once, even if an earlier fetch in this entry has reached the limit on bytes.
        let mut is_paused = false;
        loop {
            self.end_stale_bookings();
            self.book_for_polls();
            self.recheck_gathers();
            if self.has(Feature::ExactRounds) {
                self.drop_blocked_classes();
            }
            let is_idle = self.dispatch.pending.is_empty() && !self.dispatch.gates.has_due_limiter();
            if is_idle || self.entry.granted >= GRANTS_MAX || is_paused {
                self.postpone_turns();
                return;
            }
            let mut hot = std::mem::take(&mut self.dispatch.pending);
            if hot.len() > 1 {
                self.order_classes(&mut hot);
            }
            let mut waiting = hot.clone();
            while !waiting.is_empty() && self.entry.granted < GRANTS_MAX {
                waiting.retain(|class| self.entry.granted >= GRANTS_MAX || self.take_turn(*class));
            }
            for class in hot {
                self.dispatch.classes[class].pending = false;
                // The class can still have work only if the entry has reached one of its limits.
                self.mark_pending(class);
            }
            // This makes parked lanes ready. During a round, the result would depend on which classes were pending.
            if self.dispatch.gates.has_due_limiter() && self.entry.granted < GRANTS_MAX {
                self.serve_shared_limiter();
            }
            is_paused = self.has_leased_enough_bytes();
        }
    }

    /// Leaves the classes whose jobs are all blocked out of the next round.
    ///
    /// Such a class is pending only on a replica that has not parked its lanes yet. A start can give it work, by ending its
    /// gather or releasing a unique key, and all replicas must then serve it in the same round.
    fn drop_blocked_classes(&mut self) {
        let mut at = 0;
        while let Some(&class) = self.dispatch.pending.get(at) {
            if self.dispatch.gates.may_refuse() {
                self.next_open_lane(class, self.reach(class));
            }
            if self.is_assignable(class) && !self.is_stopped_by_cluster_limit(class) {
                at += 1;
            } else {
                self.dispatch.pending.swap_remove(at);
                self.dispatch.classes[class].pending = false;
            }
        }
    }

    /// Returns the lane of the next job of at most `slots` slots that no closed gate blocks, ignoring the cluster's. Unlike
    /// `next_of`, this changes no stored state.
    pub(super) fn next_open_lane(&mut self, class: ClassRef, slots: u64) -> Option<LaneRef> {
        loop {
            let tenant = self.dispatch.classes[class].next_tenant(slots)?;
            let lane = self.next_lane(class, tenant, slots)?;
            match self.closed_gate(lane) {
                Some(lane_state) => self.park(lane, lane_state),
                None => return Some(lane),
            }
        }
    }

    /// Sorts classes by the jobs that they accept, because their table positions can differ after a restore.
    ///
    /// The limit of a tenant or the cluster often admits only one start per log entry. Each entry then has its own
    /// pseudorandom order, because the first class would otherwise get every start.
    fn order_classes(&self, classes: &mut [ClassRef]) {
        let is_shuffled = self.dispatch.rule_set.limits_tenants() && self.has(Feature::RotatingClasses);
        let mask = is_shuffled.then(|| digest(&self.entry.index));
        classes.sort_by_key(|class| {
            let class = &self.dispatch.classes[*class];
            (mask.map(|mask| class.digest ^ mask), &class.what)
        });
    }

    fn has_leased_enough_bytes(&self) -> bool {
        self.entry.large_leased_bytes > LOAD_BYTES_MAX
    }

    /// Starts one job on a class of workers, and returns whether the class gets another turn in this entry. The limit
    /// on bytes stops a class only after a large job of its own, so that no class can use up the turns of the others.
    fn take_turn(&mut self, class: ClassRef) -> bool {
        let before = self.entry.large_leased_bytes;
        self.grant_one(class) && (self.entry.large_leased_bytes == before || !self.has_leased_enough_bytes())
    }

    /// Starts one job on a class of workers: leases a job of the tenant whose turn it is to the session with the most
    /// free slots. Returns false if no job was started.
    fn grant_one(&mut self, class: ClassRef) -> bool {
        if self.entry.granted >= self.entry.prefetched {
            self.prefetch_starts(class);
            self.entry.prefetched = self.entry.granted + PREFETCH_GROUP as u32;
        }
        loop {
            self.recheck_gather(class);
            if !self.is_assignable(class) || self.is_stopped_by_cluster_limit(class) {
                return false;
            }
            let gathers = self.dispatch.classes[class].gather;
            // Slots that a session has reserved for a multi-slot job go to the tenant for which they were reserved.
            if let Some((session, tenant)) = self.advance_gather(class) {
                let free = self.sessions[session].free();
                let Some(lane) = self.next_lane(class, tenant, free) else {
                    return false;
                };
                if self.park_if_blocked(lane, Some(class)) {
                    continue;
                }
                let Some(job) = self.first_of(tenant, lane) else {
                    return false;
                };
                self.end_gather(class);
                self.start(job, session, class);
                return true;
            }
            let Some((tenant, lane)) = self.next_of(class, self.reach(class)) else {
                if self.dispatch.classes[class].gather == gathers {
                    return false;
                }
                continue;
            };
            // The tenants in the queues of shared limiters have had their turn already.
            if self.dispatch.gates.has_due_limiter() {
                return false;
            }
            let needed = self.dispatch.lanes[lane].slots;
            if u64::from(needed) > self.dispatch.classes[class].most_free() {
                if !self.begin_gather(class, tenant, needed) {
                    return false;
                }
                continue;
            }
            let Some(chosen) = self.preferred_class(class, tenant, lane) else {
                continue;
            };
            return self.start_first(chosen, tenant, lane);
        }
    }

    /// Leases a lane's first job to the session of a class that has the most free slots. Returns whether it did.
    #[inline]
    pub(super) fn start_first(&mut self, class: ClassRef, tenant: TenantRef, lane: LaneRef) -> bool {
        let Some(job) = self.first_of(tenant, lane) else {
            return false;
        };
        let Some((_, _, _, session)) = self.dispatch.classes[class].ready.first().copied() else {
            return false;
        };
        self.start(job, session, class);
        true
    }

    /// Returns the tenant and the lane (list of similar jobs) from which a class of workers takes its next job,
    /// considering only jobs that take at most `slots` slots.
    ///
    /// The loop terminates because every lane that it examines either can start a job or is parked, which removes it
    /// from selection. A lane is parked once each time its gate (limiter) closes.
    pub(super) fn next_of(&mut self, class: ClassRef, slots: u64) -> Option<(TenantRef, LaneRef)> {
        loop {
            if self.is_stopped_by_cluster_limit(class) {
                return None;
            }
            let tenant = self.dispatch.classes[class].next_tenant(slots)?;
            let lane = self.next_lane(class, tenant, slots)?;
            if !self.park_if_blocked(lane, Some(class)) {
                return Some((tenant, lane));
            }
        }
    }

    /// Returns whether a limit prevents the lane's next job from starting now. If so, parks the lane at that limit's
    /// gate or closes the gate, so that no worker class selects the lane again. `class` has selected the lane, unless a
    /// limiter has.
    pub(super) fn park_if_blocked(&mut self, lane: LaneRef, class: Option<ClassRef>) -> bool {
        while !self.park_if_refused(lane, class) {
            if !(self.dispatch.gates.may_refuse() && self.book_for_overtaken_job(lane)) {
                return false;
            }
        }
        true
    }

    /// Like `park_if_blocked`, but books no start for another job.
    #[inline]
    fn park_if_refused(&mut self, lane: LaneRef, class: Option<ClassRef>) -> bool {
        if let Some(lane_state) = self.closed_gate(lane) {
            self.park(lane, lane_state);
            return true;
        }
        if self.delay_start(lane) {
            return true;
        }
        let Some((gate, at)) = self.refusing_rate(lane) else {
            return !self.dispatch.lanes[lane].shared.is_empty() && self.join_queue_if_scarce(lane, class);
        };
        let Some(job) = self.first_of(self.dispatch.lanes[lane].tenant, lane) else {
            return false;
        };
        self.shut(gate, at, Some(self.jobs[job].spec.id));
        // Cluster and tenant limits need no parking: a closed tenant gate removes the tenant from all classes, and a
        // closed cluster gate stops assignment to every class that could select this lane.
        if !matches!(
            self.dispatch.gates[gate].key.level,
            LimitLevel::Cluster | LimitLevel::Tenant
        ) {
            self.park(lane, LaneState::Parked(gate));
        }
        true
    }

    /// Returns the available job that starts next among the jobs of `lane`, taking the tenant's priority aging into
    /// account.
    pub(crate) fn first_of(&mut self, tenant: TenantRef, lane: LaneRef) -> Option<JobRef> {
        let aging = self.tenants[tenant].row.settings.aging;
        self.load_next_job(lane, aging)
    }

    /// Returns the class of workers that should start the lane's next job: the class with the most of the job's
    /// preferred labels, or `class` itself if no other has more.
    ///
    /// Another class qualifies only if it is in the same fleet, has free slots, and would serve the same tenant and
    /// lane next, so a preference never changes the order of jobs. Returns `None` if a limit was reached while the
    /// classes were examined and the lane is no longer next.
    fn preferred_class(&mut self, class: ClassRef, tenant: TenantRef, lane_number: LaneRef) -> Option<ClassRef> {
        let lane = &self.dispatch.lanes[lane_number];
        let preferred = &self.dispatch.routes.get(lane.route).key.preferred;
        if preferred.is_empty() {
            return Some(class);
        }
        let carried = |what: &WorkerClass| preferred.iter().filter(|label| what.labels.contains(label)).count();
        let least = carried(&self.dispatch.classes[class].what);
        // Break ties by the jobs that each class accepts, because the table positions of classes can differ after a
        // restore.
        let mut others: Vec<_> = lane
            .classes
            .iter()
            .copied()
            .filter(|other| self.dispatch.classes[*other].fleet == self.dispatch.classes[class].fleet)
            .map(|other| {
                (
                    Reverse(carried(&self.dispatch.classes[other].what)),
                    Arc::clone(&self.dispatch.classes[other].what),
                    other,
                )
            })
            .filter(|(Reverse(count), ..)| *count > least)
            .collect();
        if others.is_empty() {
            return Some(class);
        }
        others.sort_unstable();
        // Use `next_of`, which parks blocked lanes before it reports a class's next lane. Otherwise a node that was
        // just restored, and has not parked anything yet, could choose a different class.
        let next = Some((tenant, lane_number));
        let best = others
            .into_iter()
            .find(|(_, _, other)| self.next_of(*other, self.dispatch.classes[*other].most_free()) == next)
            .map_or(class, |(_, _, other)| other);
        (self.next_of(class, self.reach(class)) == next).then_some(best)
    }

    fn start(&mut self, number: JobRef, session: SessionRef, class: ClassRef) {
        let now = self.meta.now;
        let lane_number = self.jobs[number].lane;
        let lane = &self.dispatch.lanes[lane_number];
        let (tenant, kind, slots, line) = (lane.tenant, lane.kind, lane.slots, lane.line);
        let lease = LeaseId {
            index: self.entry.index,
            position: self.entry.granted,
        };
        self.entry.granted += 1;
        let size = self.load_size(&self.jobs[number]);
        self.entry.large_leased_bytes += if size > LARGE_JOB { size } else { 0 };
        let charged = slot_time(self.estimate(tenant, kind), slots);
        let guaranteed = self.charge(tenant, line, self.dispatch.classes[class].fleet, slots, charged);
        self.tenants[tenant].row.totals.started += 1;
        let waited = now.saturating_sub(self.jobs[number].available_at);
        self.chart(tenant, |counts| counts.start(waited));
        self.count_started(lane_number, waited);
        self.debug_if_selected(tenant, number);
        self.take_tokens(lane_number, self.jobs[number].spec.id);
        let (holder, held) = self.use_credit(session, number, slots);
        self.move_job(number, JobState::Running, |job| {
            let timeout = job.spec.options.attempt_timeout;
            let deadline = if timeout == 0 { 0 } else { now.saturating_add(timeout) };
            job.attempts = job.attempts.saturating_add(1);
            job.started_at = now;
            job.run = Some(Box::new(Run {
                lease,
                deadline,
                charged,
                guaranteed,
                holder,
                session,
                held,
                until: 0,
            }));
        });
        if !self.dispatch.lanes[lane_number].shared.is_empty() {
            self.charge_shared_limits(lane_number);
        }
        self.begin_lease(number);
        if self.jobs[number].spec.unique().is_some() {
            self.release_key_on_start(tenant, number);
            self.mark_for_rollouts();
        }
        let job = &self.jobs[number];
        if job.rare.is_some() {
            let (id, resumes) = (job.spec.id, job.suspensions() > 0 && self.has(Feature::Rechecks));
            self.load_steps(number);
            self.notes.begin_attempt(id, resumes);
            self.recharge(number);
        }
        let assignment = self.assignment(number).map(Box::new);
        self.entry.events.extend(assignment.map(Event::Assigned));
    }

    /// Returns the assignment that is sent to the worker of a running job.
    pub(crate) fn assignment(&self, number: JobRef) -> Option<Assignment> {
        let job = &self.jobs[number];
        let (run, rare) = (job.run.as_ref()?, job.rare.as_ref());
        Some(Assignment {
            session: run.holder,
            node: self.sessions[run.session].row.spec.node,
            lease: run.lease,
            deadline: run.deadline,
            attempt: job.attempts,
            available_at: job.available_at,
            sequence: job.sequence,
            spec: job.spec.clone(),
            clock_offset: self.meta.clock_offset,
            checkpoint: rare.map_or_else(Bytes::new, |_| self.notes.checkpoint(job.spec.id)),
            steps: rare.map_or_else(Vec::new, |_| self.steps_of(job.spec.id)),
            suspensions: job.suspensions(),
            parents: self.parents_of(&job.spec),
            precaution: job.precaution(),
            function: rare.and_then(|rare| rare.function.clone()),
            level: self.level(),
            holds_shared_limit: self.has_shared_concurrency(job.lane),
        })
    }
}
