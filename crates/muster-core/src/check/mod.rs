//! Verifies every incrementally maintained value by recomputing it from its source.

mod orders;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

use crate::collections::refs::{QueueRef, TenantRef};
use crate::core::Core;
use crate::jobs::correlation::Correlations;
use crate::jobs::job::JobState;
use crate::jobs::live::Persistence;
use crate::jobs::order::NO_ORDER;
use crate::jobs::timer::Timers;
use crate::protocol::query::LiveCounts;
use crate::stats::ALL_TENANTS;

pub(crate) fn same<T: PartialEq + Debug>(what: &str, stored: T, counted: T) -> Result<(), String> {
    if stored == counted {
        Ok(())
    } else {
        Err(format!("{what}: stored {stored:?}, but counted {counted:?}"))
    }
}

pub(crate) fn holds(condition: bool, what: impl FnOnce() -> String) -> Result<(), String> {
    if condition { Ok(()) } else { Err(what()) }
}

impl Core {
    /// Recomputes all incrementally maintained state and compares it with the stored values. Intended for tests: the
    /// cost is linear in the size of the state.
    pub fn check_invariants(&self) -> Result<(), String> {
        self.check_jobs()?;
        self.check_names()?;
        self.check_orders()?;
        self.check_tenants()?;
        self.check_timers()?;
        self.check_dispatch()?;
        self.check_cluster()?;
        self.check_identity()?;
        self.check_unique_keys()?;
        self.check_schedules()?;
        self.requests.check()?;
        self.check_notes()?;
        self.check_dead()?;
        self.check_audit()?;
        self.check_workflows()?;
        self.check_batches(self.check_cold()?)?;
        self.check_backlog()?;
        self.check_accounts()?;
        self.check_waits()?;
        self.check_steps()?;
        self.event_rules.check()?;
        self.check_charts()?;
        self.check_purged()?;
        self.check_long()?;
        self.check_sqs()?;
        self.check_marks()
    }

    fn check_jobs(&self) -> Result<(), String> {
        let mut correlations = Correlations::default();
        for (number, job) in self.jobs.iter() {
            let id = job.spec.id;
            same(&format!("number of job {id}"), self.resident_number(id), Some(number))?;
            let lane = self
                .dispatch
                .lanes()
                .get(job.lane)
                .ok_or_else(|| format!("job {id} has no lane"))?;
            correlations.insert(lane.tenant, job, number);
            let tenant = &self.tenants[lane.tenant];
            same(
                &format!("job {id} in its tenant's list"),
                tenant.jobs.get(&job.accepted()),
                Some(&number),
            )?;
            holds(!job.state.is_terminal(), || format!("job {id} is {:?}", job.state))?;
            same(
                &format!("ordering of job {id}"),
                job.order != NO_ORDER,
                job.spec.ordering.is_some() && !job.spec.extras.as_ref().is_some_and(|extras| extras.outside_order),
            )?;
            let running = job.state == JobState::Running;
            same(&format!("lease of job {id}"), job.run.is_some(), running)?;
            let options = &job.spec.options;
            holds(job.failures < options.max_attempts, || {
                format!("live job {id} failed {} times", job.failures)
            })?;
            holds(job.crashes < options.max_crashes, || {
                format!("live job {id} crashed {} times", job.crashes)
            })?;
            let counted = job.failures + job.crashes + u32::from(running || job.has_stored_success());
            same(&format!("attempts of job {id}"), job.attempts, counted)?;
            if job.state == JobState::Available {
                holds(job.available_at <= self.meta.now, || {
                    format!("job {id} is available before its scheduled time")
                })?;
            }
            if let Some(rare) = &job.rare {
                rare.past.check().map_err(|fault| format!("job {id}: {fault}"))?;
            }
            holds(job.cancel_until().is_none() || (running && job.cancel_asked), || {
                format!("job {id} has a grace period but no cancel request")
            })?;
            let last = job.rare.as_ref().and_then(|rare| rare.past.last());
            holds(
                job.run
                    .as_ref()
                    .is_none_or(|run| last.is_none_or(|last| last.lease < run.lease)),
                || format!("the current attempt of job {id} has already finished"),
            )?;
            let route = &self.dispatch.routes().get(lane.route).key;
            let spec = &job.spec;
            let has_requirements = route.labels == spec.options.required_labels
                && route.preferred == spec.options.preferred_labels
                && lane.limits == spec.options.limits;
            let alike = route.queue == spec.queue
                && route.kind == spec.kind
                && route.version == spec.schema_version
                && (has_requirements || lane.shortage().is_some())
                && route.slots == spec.options.slots
                && lane.slots == spec.options.slots
                && lane.line == self.line_of(lane.queue)
                && tenant.row.name == spec.tenant;
            holds(alike, || format!("job {id} is in the wrong lane"))?;
        }
        same("jobs by correlation id", &self.correlations, &correlations)?;
        let listed: usize = self.tenants.values().map(|tenant| tenant.jobs.len()).sum();
        same("jobs in the tenants' lists", listed, self.jobs.len())
    }

    fn check_names(&self) -> Result<(), String> {
        same("known ids", self.known.len(), self.jobs.len() + self.ended.len())?;
        let mut keys = BTreeSet::new();
        for (number, ended) in self.ended.numbered() {
            let id = ended.job;
            same(
                &format!("number of finished job {id}"),
                self.known_number(id),
                Some(number.into()),
            )?;
            keys.extend(
                ended
                    .idempotency_key
                    .as_ref()
                    .map(|key| (TenantRef::of(ended.tenant), key.clone())),
            );
        }
        for (_, job) in self.jobs.iter() {
            if let Some(key) = &job.spec.idempotency_key {
                let key = (self.dispatch.lanes()[job.lane].tenant, key.clone());
                same("holder of a live job's key", self.keys.get(&key), Some(&job.spec.id))?;
                keys.insert(key);
            }
        }
        // Only one direction can be checked. If a redriven job took over a key, the key can be freed while an earlier
        // finished job still refers to it.
        holds(self.keys.keys().all(|key| keys.contains(key)), || {
            "a key has no holder".to_owned()
        })
    }

    fn check_tenants(&self) -> Result<(), String> {
        let mut all = LiveCounts::default();
        let mut tenants = self.tenants.map(|_| LiveCounts::default());
        let mut bytes = self.tenants.map(|_| 0);
        let mut running = self.tenants.map(|_| 0);
        let mut queues: BTreeMap<QueueRef, LiveCounts> = BTreeMap::new();
        for (_, job) in self.jobs.iter() {
            let lane = &self.dispatch.lanes()[job.lane];
            *all.of(job.state) += 1;
            *tenants[lane.tenant].of(job.state) += 1;
            bytes[lane.tenant] += job.spec.bytes() + self.steps.bytes_of(job.spec.id);
            if job.run.is_some() {
                running[lane.tenant] += u64::from(lane.slots);
            }
            *queues.entry(lane.queue).or_default().of(job.state) += 1;
        }
        for (_, lane, cold) in self.dispatch.cold_lanes() {
            for counts in [
                &mut all,
                &mut tenants[lane.tenant],
                queues.entry(lane.queue).or_default(),
            ] {
                counts.add(cold.totals.jobs);
            }
            bytes[lane.tenant] += cold.totals.quota_bytes;
        }
        same("live jobs", self.live, all)?;
        let all_bytes: u64 = self.jobs.iter().map(|(_, job)| job.memory()).sum();
        same("bytes of live jobs", self.job_bytes, all_bytes)?;
        let paged = self.jobs.iter().filter(|(_, job)| job.kept == Persistence::Paged);
        let paged: u64 = paged.map(|(_, job)| job.spec.payload.data.len() as u64).sum();
        same("bytes of payloads in files", self.paged, paged)?;
        let mut named = 0;
        for (number, tenant) in self.tenants.iter() {
            let name = &tenant.row.name;
            same(&format!("live jobs of {name:?}"), tenant.live, tenants[number])?;
            same(&format!("bytes of {name:?}"), tenant.bytes, bytes[number])?;
            same(&format!("slots of {name:?}"), tenant.running_slots, running[number])?;
            same(&format!("id of {name:?}"), tenant.row.id.0, number.id().0)?;
            let totals = &tenant.row.totals;
            let ended = totals.succeeded + totals.dead + totals.cancelled + totals.expired;
            same(
                &format!("jobs of {name:?}: accepted minus finished"),
                totals.enqueued - ended,
                tenant.live.total(),
            )?;
            named += tenant.queues.len();
            let queues = tenant
                .queues
                .iter()
                .filter(|(_, queue)| self.queues[**queue].weight != 0);
            let weighted: BTreeMap<_, _> = queues.map(|(name, queue)| (name.clone(), *queue)).collect();
            same(&format!("queues of {name:?} with weights"), &tenant.weighted, &weighted)?;
        }
        same("queues", self.queues.len(), named)?;
        for (number, queue) in self.queues.iter() {
            let name = &queue.name;
            let stored = self.tenants[queue.tenant].queues.get(name);
            same(&format!("queue {name:?}"), stored, Some(&number))?;
            same(
                &format!("live jobs of queue {name:?}"),
                queue.live,
                queues.remove(&number).unwrap_or_default(),
            )?;
            holds(queue.kept() || !queue.lanes.is_empty(), || {
                format!("queue {name:?} is empty but still stored")
            })?;
        }
        Ok(())
    }

    fn check_timers(&self) -> Result<(), String> {
        let mut expected = Timers::default();
        for timer in self.jobs.iter().filter_map(|(number, job)| job.timer(number)) {
            expected.insert(self.timer_owner(timer.target), timer);
        }
        for timer in self.dispatch.fleets().timers() {
            expected.insert(ALL_TENANTS, timer);
        }
        same("timers", &self.timers, &expected)
    }

    fn check_marks(&self) -> Result<(), String> {
        let jobs = self.jobs.iter().filter(|(_, job)| job.dirty).count();
        same("changed jobs", self.dirty.jobs.count, jobs)?;
        let sessions = self.sessions.iter().filter(|(_, session)| session.dirty).count();
        same("changed sessions", self.dirty.sessions.count, sessions)
    }
}
