//! Verifies the limits, counts, timers and wait lists of all limiters (gates).

use std::collections::{BTreeMap, BTreeSet};

use super::gate::{CLUSTER, Gate, GateKey, NO_OWNER, Scope};
use crate::check::{holds, same};
use crate::collections::refs::{GateRef, KindRef, LaneRef, TenantRef};
use crate::core::Core;
use crate::dispatch::class::ReadyKey;
use crate::dispatch::lane::{Lane, LaneState};
use crate::jobs::job::JobState;
use crate::protocol::ids::Name;
use crate::tenants::limit::LimitLevel;

fn describe(gate: &Gate) -> String {
    format!("{} {:?}", gate.key.level.as_str(), gate.key.name)
}

/// Returns the gates that count a lane's jobs themselves.
fn counting_gates(lane: &Lane) -> impl Iterator<Item = &GateRef> {
    let shared = lane.shared.iter().flat_map(|limit| [&limit.member, &limit.limiter]);
    lane.key_gates.iter().chain(shared)
}

impl Core {
    pub(in crate::dispatch) fn check_gates(&self) -> Result<(), String> {
        let (mut running, mut waiting, mut lanes) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        let mut kinds: BTreeMap<(TenantRef, KindRef), (u64, u64)> = BTreeMap::new();
        let add = |map: &mut BTreeMap<GateRef, u64>, gate| *map.entry(gate).or_default() += 1;
        for (_, job) in self.jobs.iter() {
            let lane = &self.dispatch.lanes[job.lane];
            let kind = kinds.entry((lane.tenant, lane.kind)).or_default();
            match job.state {
                JobState::Running => kind.0 += 1,
                JobState::Available => kind.1 += 1,
                _ => {}
            }
            for gate in counting_gates(lane) {
                match job.state {
                    JobState::Running => add(&mut running, *gate),
                    JobState::Available => add(&mut waiting, *gate),
                    _ => {}
                }
            }
        }
        for (_, lane, cold) in self.dispatch.cold_lanes() {
            kinds.entry((lane.tenant, lane.kind)).or_default().1 += cold.totals.jobs.available;
            for gate in counting_gates(lane) {
                *waiting.entry(*gate).or_default() += cold.totals.jobs.available;
            }
        }
        for (_, lane) in self.dispatch.lanes.iter() {
            lane.key_gates.iter().for_each(|gate| add(&mut lanes, *gate));
            lane.shared.iter().for_each(|limit| add(&mut lanes, limit.member));
        }
        for (_, member) in self.dispatch.gates.slab.iter().filter(|(_, gate)| gate.is_member()) {
            add(&mut lanes, member.sharing().limiter);
        }
        for (_, queue) in self.queues.iter() {
            self.check_own_gate(LimitLevel::Queue, queue.tenant, &queue.name, queue.gate)?;
            holds(queue.gate.is_some() || !queue.paused, || {
                format!("paused queue {} has no limiter", queue.name)
            })?;
            queue.gate.into_iter().for_each(|gate| add(&mut lanes, gate));
        }
        for (number, tenant) in self.tenants.iter() {
            self.check_own_gate(LimitLevel::Tenant, number, &"".into(), tenant.gate)?;
            tenant.gate.into_iter().for_each(|gate| add(&mut lanes, gate));
            for (at, kind) in tenant.kinds.iter().filter(|(_, kind)| kind.lanes > 0) {
                let counted = kinds.remove(&(number, at)).unwrap_or_default();
                same(
                    &format!("running and available jobs of kind {}", kind.name),
                    (kind.running, kind.available),
                    counted,
                )?;
                self.check_own_gate(LimitLevel::Kind, number, &kind.name, kind.gate)?;
                kind.gate.into_iter().for_each(|gate| add(&mut lanes, gate));
            }
        }
        add(&mut lanes, CLUSTER);
        same(
            "limiters by name",
            self.dispatch.gates.by_key.len(),
            self.dispatch.gates.len(),
        )?;
        let mut timers = BTreeSet::new();
        let mut paused: BTreeMap<TenantRef, BTreeSet<_>> = BTreeMap::new();
        let mut limited = self.queues.iter().filter(|(_, queue)| queue.paused).count();
        for (number, gate) in self.dispatch.gates.slab.iter() {
            let name = describe(gate);
            same(
                "a limiter by name",
                self.dispatch.gates.by_key.get(&gate.key),
                Some(&number),
            )?;
            same(&format!("limit of {name}"), gate.limit, self.limit_of(&gate.key))?;
            let count = |map: &BTreeMap<GateRef, u64>| map.get(&number).copied().unwrap_or(0);
            same(
                &format!("running jobs of limiter {name}"),
                u64::from(gate.running),
                count(&running),
            )?;
            same(
                &format!("waiting jobs of limiter {name}"),
                gate.waiting,
                count(&waiting),
            )?;
            same(
                &format!("lanes that use limiter {name}"),
                u64::from(gate.lanes),
                count(&lanes),
            )?;
            holds(gate.lanes > 0 || gate.kept(), || format!("no lane uses limiter {name}"))?;
            holds(
                gate.limit.rate.is_some() || (gate.arrival == 0 && gate.shut_until == 0),
                || format!("{name} has rate usage but no rate limit"),
            )?;
            same(&format!("timer of {name}"), gate.timer, gate.due())?;
            if gate.timer != 0 {
                timers.insert((gate.timer, gate.key.clone()));
            }
            let is_shut_for_job = match gate.key.scope {
                Scope::Own => gate.shut_until != 0,
                Scope::Shared(_) => false,
                Scope::Member(_) => gate.shut_for.is_some(),
            };
            let shut = (is_shut_for_job, self.dispatch.gates.shut.contains(&number));
            same(
                &format!("the job for which {name} is closed"),
                (gate.shut_for.is_some(), gate.shut_for.is_some()),
                shut,
            )?;
            holds(
                gate.shut_for.is_none() || self.is_shut_for_startable_job(number),
                || {
                    format!(
                        "{name} is closed for a job that is not waiting for it: {:?}",
                        gate.shut_for
                    )
                },
            )?;
            limited += usize::from(gate.may_refuse());
            if gate.paused.is_some() && gate.key.level != LimitLevel::Tenant {
                let kind = gate.key.level == LimitLevel::Kind;
                holds(kind, || format!("{name} is paused but is not a kind"))?;
                paused.entry(gate.key.tenant).or_default().insert(gate.key.name.clone());
            }
            let owner = match gate.key.level {
                LimitLevel::Queue | LimitLevel::Kind => self.in_use(&gate.key).unwrap_or(NO_OWNER),
                _ => gate.key.tenant.into(),
            };
            same(&format!("owner of {name}"), gate.owner, owner)?;
        }
        for (number, tenant) in self.tenants.iter() {
            let counted = paused.remove(&number).unwrap_or_default();
            same("paused kinds", &tenant.paused_kinds, &counted)?;
            let queues = tenant.queues.values().filter(|queue| self.queues[**queue].paused);
            same("paused queues", tenant.paused_queues as usize, queues.count())?;
        }
        let of_tenants = self.tenants.values().filter(|tenant| tenant.gate.is_some()).count();
        same(
            "limiters of tenants",
            self.dispatch.gates.tenant_count as usize,
            of_tenants,
        )?;
        same("timers of limiters", &self.dispatch.gates.timers, &timers)?;
        same(
            "limiters that can block jobs",
            self.dispatch.gates.limited as usize,
            limited,
        )?;
        let dirty = self.dispatch.gates.slab.iter().filter(|(_, gate)| gate.dirty).count();
        same("changed limiters", self.dispatch.gates.marked_count, dirty)
    }

    /// Checks that a tenant, queue or kind in use refers to its limiter, and has a limiter if a limit rule matches it.
    fn check_own_gate(
        &self,
        level: LimitLevel,
        tenant: TenantRef,
        name: &Name,
        gate: Option<GateRef>,
    ) -> Result<(), String> {
        let key = GateKey::own(level, tenant, name.clone());
        let what = || format!("limiter of {} {name}", level.as_str());
        same(&what(), self.dispatch.gates.by_key.get(&key), gate.as_ref())?;
        let pause = gate.and_then(|gate| self.dispatch.gates[gate].pattern_pause.clone());
        same(&what(), pause, self.pattern_pause(level, tenant, name))?;
        holds(gate.is_some() || self.rules_of(&key).next().is_none(), || {
            format!("the {} is missing", what())
        })
    }

    /// Verifies the wait lists of limiters. Every blocked (parked) lane of jobs must be in the wait list of one of its
    /// limiters, and either that limiter rejects the lane, or an earlier ready lane represents it.
    pub(in crate::dispatch) fn check_wait_lists(&self) -> Result<(), String> {
        let mut wait_lists: BTreeMap<(GateRef, ReadyKey), BTreeSet<_>> = BTreeMap::new();
        let mut never: BTreeMap<GateRef, BTreeSet<LaneRef>> = BTreeMap::new();
        for (number, lane) in self.dispatch.lanes.iter() {
            match lane.state {
                LaneState::Ready => {}
                LaneState::Parked(gate) => {
                    let own = self.gates_of(lane).any(|(own, _)| own == gate);
                    holds(own, || "a lane is parked at a limiter that it does not use".to_owned())?;
                    let turn = lane.head.ok_or("a lane without an available job is parked")?;
                    holds(!lane.classes.is_empty(), || {
                        "a lane that no worker serves is parked".to_owned()
                    })?;
                    for class in &lane.classes {
                        wait_lists
                            .entry((gate, (*class, lane.slots, lane.line)))
                            .or_default()
                            .insert((turn, number));
                    }
                }
                LaneState::ExceedsBurst(gate) => {
                    let cost = self.gates_of(lane).find(|(own, _)| *own == gate).map(|(_, cost)| cost);
                    let refused = cost.is_some_and(|cost| self.dispatch.gates[gate].exceeds_burst(cost));
                    holds(refused && lane.head.is_some(), || {
                        "a lane is waiting for the wrong rule".to_owned()
                    })?;
                    never.entry(gate).or_default().insert(number);
                }
            }
        }
        let parked = self
            .dispatch
            .lanes
            .iter()
            .filter(|(_, lane)| lane.state != LaneState::Ready)
            .count();
        same("parked lanes", self.dispatch.parked as usize, parked)?;
        for (number, gate) in self.dispatch.gates.slab.iter() {
            let counted = never.remove(&number).unwrap_or_default();
            same(
                &format!("jobs that exceed the burst of {}", describe(gate)),
                &gate.wait_list.over_burst,
                &counted,
            )?;
            for place in gate.wait_list.group_keys() {
                let waiting: BTreeSet<_> = gate.wait_list.lanes(place).collect();
                let counted = wait_lists.remove(&(number, place)).unwrap_or_default();
                same(&format!("waiting at {}", describe(gate)), &waiting, &counted)?;
                if self.is_closed(number) {
                    continue;
                }
                let first = waiting.first().map(|(turn, _)| *turn);
                let is_represented = self.dispatch.lanes.iter().any(|(_, lane)| {
                    lane.state == LaneState::Ready
                        && lane.head.is_some()
                        && lane.head <= first
                        && lane.classes.contains(&place.0)
                        && (lane.slots, lane.line) == (place.1, place.2)
                        && self.gates_of(lane).any(|(own, _)| own == number)
                });
                holds(is_represented, || {
                    format!("{} is open but no lane represents its wait list", describe(gate))
                })?;
            }
        }
        holds(wait_lists.is_empty() && never.is_empty(), || {
            "a wait list is missing".to_owned()
        })
    }
}
