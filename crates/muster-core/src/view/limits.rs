//! Queries about limit rules, their limiters and the jobs that wait for them.

use std::collections::{BTreeMap, BTreeSet};

use crate::collections::refs::{GateRef, JobRef, LaneRef, Position, TenantRef};
use crate::core::Core;
use crate::dispatch::{Gate, GateKey, Lane, LaneState, Scope, Turn, fits};
use crate::protocol::ids::{JobId, Name, SessionId, TenantId, Timestamp};
use crate::protocol::query::{LimitUse, LimitUses, LimiterView};
use crate::tenants::gcra;
use crate::tenants::limit::{LimitLevel, LimitRule, LimitSelector};

/// The maximum number of lanes (groups of similar jobs) that a query examines to list the jobs waiting for a limiter.
const LANES_MAX: usize = 100;
/// The maximum number of lanes (groups of similar jobs) that a query scans for jobs waiting for a limiter, including
/// lanes without waiting jobs. The state is locked during the scan.
const SCANNED_MAX: usize = 2_000;
/// The maximum number of running jobs that are examined to estimate when the first job under a full concurrency limit
/// finishes.
const LEASES_MAX: usize = 2_000;

impl Core {
    /// Returns whether a limit rule with this selector applies to the whole cluster or to this tenant.
    pub fn limit_concerns(selector: &LimitSelector, tenant: &str) -> bool {
        selector.level == LimitLevel::Cluster || fits(&selector.tenants, tenant)
    }

    /// Returns all limit rules, ordered by selector.
    pub fn limits(&self) -> Vec<LimitRule> {
        let mut rules: Vec<_> = self.dispatch.rule_set().rules().cloned().collect();
        rules.sort_unstable_by(|a, b| a.selector.cmp(&b.selector));
        rules
    }

    /// Returns the limit rule with exactly this selector.
    pub fn limit(&self, selector: &LimitSelector) -> Option<&LimitRule> {
        self.dispatch.rule_set().get(selector)
    }

    /// Returns the current usage of each limit rule, for one tenant or for all. Examines up to `budget` limiters,
    /// starting at the position `from`.
    pub fn limit_uses(&self, tenant: Option<TenantId>, from: u32, budget: usize) -> LimitUses {
        let mut uses: BTreeMap<&LimitSelector, LimitUse> = BTreeMap::new();
        for (examined, (number, gate)) in self.dispatch.gates().iter_from(GateRef::from_raw(from)).enumerate() {
            if examined >= budget {
                let uses = uses
                    .into_iter()
                    .map(|(selector, sum)| (selector.clone(), sum))
                    .collect();
                return LimitUses {
                    uses,
                    next: Some(number.raw()),
                };
            }
            let is_own = tenant.is_none_or(|tenant| gate.key.tenant.id() == tenant);
            // One tenant's usage of a shared limit is that of its member.
            let limiter = match gate.key.scope {
                Scope::Own if is_own || gate.key.level == LimitLevel::Cluster => number,
                Scope::Shared(_) if tenant.is_none() => number,
                Scope::Member(_) if tenant.is_some() && is_own => gate.sharing().limiter,
                _ => continue,
            };
            let Some(rule) = self.rules_of(&self.dispatch.gates()[limiter].key).next() else {
                continue;
            };
            let sum = uses.entry(&rule.selector).or_default();
            sum.names += 1;
            sum.running += self.running_at(gate);
            sum.waiting += self.waiting_at(gate);
            sum.closed += u64::from(self.is_closed(limiter));
        }
        LimitUses {
            uses: uses
                .into_iter()
                .map(|(selector, sum)| (selector.clone(), sum))
                .collect(),
            next: None,
        }
    }

    fn gate_of_name(&self, level: LimitLevel, tenant: TenantId, name: &Name) -> Option<GateKey> {
        let tenant = if level == LimitLevel::Cluster {
            TenantRef::FIRST
        } else {
            self.tenant_by_id(tenant)?;
            TenantRef::of(tenant)
        };
        let name = match level {
            LimitLevel::Cluster | LimitLevel::Tenant => Name::from(""),
            _ => name.clone(),
        };
        Some(GateKey::own(level, tenant, name))
    }

    /// Returns the state of the limiter for the cluster or for one tenant, queue, kind or limit key, with up to `limit`
    /// of the jobs that are waiting for it. Returns `None` if the tenant does not exist. `name` is ignored for the
    /// cluster and tenant levels.
    pub fn limiter(&self, level: LimitLevel, tenant: TenantId, name: &Name, limit: usize) -> Option<LimiterView> {
        Some(self.limiter_view(self.gate_of_name(level, tenant, name)?, limit))
    }

    /// Returns the state of the shared limiters of a queue, kind or limit key. With a tenant, returns only the limiters that
    /// apply to it, counts only its jobs, and lists up to `limit` of them.
    pub fn shared_limiters(
        &self,
        level: LimitLevel,
        tenant: Option<TenantId>,
        name: &Name,
        limit: usize,
    ) -> Vec<LimiterView> {
        let rules = self.dispatch.rule_set().all_shared_of(level, name);
        let view = |rule: &LimitRule| {
            let tenants = &rule.selector.tenants;
            let all = self.limiter_view(GateKey::shared(level, tenants.clone(), name.clone()), 0);
            let Some(tenant) = tenant else { return Some(all) };
            let key = self.gate_of_name(level, tenant, name)?;
            if !self.is_in_pattern(key.tenant, tenants) {
                return None;
            }
            let own = self.limiter_view(key.within(Scope::Member(tenants.clone())), limit);
            Some(LimiterView {
                running: own.running,
                waiting: own.waiting,
                waiters: own.waiters,
                ..all
            })
        };
        rules.filter_map(view).collect()
    }

    fn limiter_view(&self, key: GateKey, limit: usize) -> LimiterView {
        let rules: Vec<LimitRule> = self.rules_of(&key).cloned().collect();
        let number = self.dispatch.gates().number(&key);
        let temporary;
        let gate = if let Some(number) = number {
            &self.dispatch.gates()[number]
        } else {
            temporary = self.temporary_gate(key);
            &temporary
        };
        let now = self.meta.now;
        let over_burst = gate.wait_list.over_burst.iter().take(LANES_MAX).copied();
        let full = self.is_fully_booked(gate);
        let next = gate.admits_at(1);
        LimiterView {
            rules,
            tokens: gate.limit.rate.map(|rate| gcra::level(&rate, gate.arrival, now)),
            running: self.running_at(gate),
            waiting: self.waiting_at(gate),
            full,
            ends_about: full.then(|| self.first_end(&gate.key)).flatten().unwrap_or(0),
            paused: self.is_paused(gate),
            shut_until: if next > now {
                gate.shut_until.max(next)
            } else {
                gate.shut_until
            },
            throttled_until: gate.reported_throttle(),
            waiters: self.first_jobs(self.lanes_blocked_by(gate).into_iter(), limit),
            too_costly: self.first_jobs(over_burst, limit),
        }
    }

    /// Builds a limiter in its initial state, so that a query can describe a tenant, queue, kind or limit key that
    /// currently has none.
    fn temporary_gate(&self, key: GateKey) -> Gate {
        let (limit, owner) = (self.limit_of(&key), self.in_use(&key));
        let pause = self.pattern_pause(key.level, key.tenant, &key.name);
        let mut gate = Gate::new(key, limit);
        gate.pattern_pause = pause.filter(|_| gate.key.scope == Scope::Own);
        gate.owner = owner.unwrap_or(gate.owner);
        gate
    }

    /// Returns whether the limiter identified by `key` applies to the jobs of `lane`.
    fn gate_covers(&self, lane: &Lane, key: &GateKey) -> bool {
        if let Scope::Shared(_) = key.scope {
            return (lane.shared.iter()).any(|limit| self.dispatch.gates()[limit.limiter].key == *key);
        }
        let tenant = &self.tenants[lane.tenant];
        let named = match key.level {
            LimitLevel::Cluster => return !self.is_exempt(lane.tenant),
            LimitLevel::Tenant => true,
            LimitLevel::Queue => self.queues[lane.queue].name == key.name,
            LimitLevel::Kind => tenant.kinds[lane.kind].name == key.name,
            LimitLevel::Key => lane.limits.keys.iter().any(|own| own.key == key.name),
        };
        named && lane.tenant == key.tenant
    }

    /// Returns up to `most` lanes (per group, for a wait list) whose jobs wait for this limiter and for no other, in
    /// the order in which their jobs would start.
    ///
    /// For the limiter of a queue, kind or limit key, these are the lanes in its wait list. The tenant and cluster
    /// limiters usually block lanes without moving them to a wait list, so the ready lanes are included.
    pub(super) fn lanes_at(&self, gate: &Gate, most: usize) -> Vec<LaneRef> {
        let with_turns = |lanes: &mut dyn Iterator<Item = LaneRef>| -> BTreeSet<(Turn, LaneRef)> {
            let lanes = lanes.take(SCANNED_MAX);
            lanes
                .filter(|lane| match self.dispatch.lanes()[*lane].state {
                    LaneState::Parked(at) => self.dispatch.gates()[at].key == gate.key,
                    state => state == LaneState::Ready,
                })
                .filter_map(|lane| Some((self.dispatch.lanes()[lane].head?, lane)))
                .take(most)
                .collect()
        };
        let lanes = match gate.key.level {
            LimitLevel::Cluster => {
                let covered = self
                    .dispatch
                    .lanes()
                    .iter()
                    .filter(|(_, lane)| !self.is_exempt(lane.tenant));
                with_turns(&mut covered.map(|(lane, _)| lane))
            }
            LimitLevel::Tenant => {
                let queues = self.tenants[gate.key.tenant].queues.values();
                with_turns(&mut queues.flat_map(|queue| self.queues[*queue].lanes.iter().copied()))
            }
            LimitLevel::Queue | LimitLevel::Kind | LimitLevel::Key => {
                let places = gate.wait_list.group_keys();
                places
                    .flat_map(|place| gate.wait_list.lanes(place).take(most))
                    .collect()
            }
        };
        lanes.into_iter().map(|(_, lane)| lane).collect()
    }

    /// Returns the lanes whose jobs a limiter is currently blocking. The lanes of the tenant and cluster
    /// limiters are filtered to exclude jobs that are only waiting for a worker.
    fn lanes_blocked_by(&self, gate: &Gate) -> Vec<LaneRef> {
        let mut lanes = self.lanes_at(gate, LANES_MAX);
        if let LimitLevel::Cluster | LimitLevel::Tenant = gate.key.level {
            lanes.retain(|number| {
                let lane = &self.dispatch.lanes()[*number];
                !lane.classes.is_empty() && self.limit_wait(gate, lane, lane.limits.cost, false).is_some()
            });
        }
        lanes
    }

    /// Estimates when the first running job that a limiter covers will finish, based on the mean run time of each kind.
    /// Returns `None` if a kind has no mean yet, or if too many jobs are running to examine them all.
    pub(super) fn first_end(&self, key: &GateKey) -> Option<Timestamp> {
        let leases = self.sessions.iter().flat_map(|(_, session)| &session.leases);
        let mut first: Option<Timestamp> = None;
        for (examined, job) in leases.enumerate() {
            if examined >= LEASES_MAX {
                return None;
            }
            let job = &self.jobs[*job];
            let lane = &self.dispatch.lanes()[job.lane];
            if self.gate_covers(lane, key) {
                let mean = self.tenants[lane.tenant].kinds.mean_run(lane.kind)?;
                let end = job.started_at.saturating_add(mean).max(self.meta.now);
                first = Some(first.map_or(end, |first| first.min(end)));
            }
        }
        first
    }

    /// Returns the first `limit` available jobs of these lanes, in the order in which they would start.
    fn first_jobs(&self, lanes: impl Iterator<Item = LaneRef>, limit: usize) -> Vec<JobId> {
        let turns = |lane: &Lane| -> Vec<(Turn, JobRef)> {
            let aging = self.tenants[lane.tenant].row.settings.aging;
            lane.first_few(aging, limit)
        };
        let mut jobs: Vec<(Turn, JobRef)> = lanes
            .take(LANES_MAX)
            .flat_map(|lane| turns(&self.dispatch.lanes()[lane]))
            .collect();
        jobs.sort_unstable();
        jobs.truncate(limit);
        jobs.into_iter().map(|(_, job)| self.jobs[job].spec.id).collect()
    }

    /// Finds the running jobs that count towards a limiter, by scanning the worker sessions after `after` and examining
    /// about `budget` leases. Returns up to `limit` jobs and, if the scan is incomplete, the session after which to
    /// continue.
    pub fn holders(
        &self,
        level: LimitLevel,
        tenant: TenantId,
        name: &Name,
        after: Option<SessionId>,
        limit: usize,
        budget: usize,
    ) -> (Vec<JobId>, Option<SessionId>) {
        let Some(key) = self.gate_of_name(level, tenant, name) else {
            return (Vec::new(), None);
        };
        let from = after.map_or(std::ops::Bound::Unbounded, std::ops::Bound::Excluded);
        let (mut found, mut examined, mut last) = (Vec::new(), 0, after);
        for (id, number) in self.session_of.range((from, std::ops::Bound::Unbounded)) {
            if examined >= budget || found.len() >= limit {
                return (found, last);
            }
            last = Some(*id);
            for job in &self.sessions[*number].leases {
                examined += 1;
                let job = &self.jobs[*job];
                if found.len() < limit && self.gate_covers(&self.dispatch.lanes()[job.lane], &key) {
                    found.push(job.spec.id);
                }
            }
        }
        (found, None)
    }
}
