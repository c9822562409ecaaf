//! Moves cold jobs back into memory when `apply` looks them up by id, by key or by tenant.

use super::key::{self, SortKey};
use super::record::{IndexEntries, Record, RecordId};
use super::store::Direction;
use super::summary::ColdTotals;
use super::{LOAD_BYTES_MAX, required};
use crate::collections::refs::{JobRef, OrderRef, TenantRef};
use crate::core::Core;
use crate::jobs::job::JobSpec;
use crate::jobs::live::{Job, Persistence};
use crate::level::Feature;
use crate::protocol::ids::{JobId, Timestamp};
use crate::protocol::query::Acceptance;

impl Core {
    /// Makes a job resident if it is cold, for queries that need its lane and keys, such as [`Core::explain`].
    ///
    /// # Panics
    ///
    /// Panics if the cold store cannot be read.
    pub fn load_job(&mut self, id: JobId) {
        if self.may_be_cold(id) {
            self.load_by_key(&key::id(id));
        }
    }

    /// Returns whether only the cold store can tell if a job with this id is live.
    pub fn may_be_cold(&self, id: JobId) -> bool {
        !self.cold.is_empty() && self.cold.summary.may_contain(id) && self.known_number(id).is_none()
    }

    /// Returns whether a live or recently finished job has this id, without loading the job.
    pub(crate) fn is_id_taken(&self, id: JobId) -> bool {
        self.known_number(id).is_some()
            || (self.may_be_cold(id) && required(self.cold.store.get(&key::id(id))).is_some())
    }

    /// Loads the jobs that hold the idempotency key and the unique key of a new job, and its ordering key if it is held.
    pub(crate) fn load_key_holders(&mut self, tenant: TenantRef, spec: &JobSpec) {
        if let Some(ordering) = spec.ordering.as_ref().filter(|_| self.cold.held_orders > 0) {
            self.load_held_order(tenant, &spec.queue, &ordering.key);
        }
        if self.cold.has_jobs_of(tenant) {
            for key in self.key_holder_entries(tenant, spec).into_iter().flatten() {
                self.load_by_key(&key);
            }
        }
    }

    /// Returns the keys of the index entries that exist if cold jobs hold the keys of a new job.
    pub(super) fn key_holder_entries(&self, tenant: TenantRef, spec: &JobSpec) -> [Option<Vec<u8>>; 2] {
        // After a restart, a key that a cold job took over in a redrive still points to the finished original.
        let idempotent = spec.idempotency_key.as_ref().filter(|name| {
            let holder = self.keys.get(&(tenant, (*name).clone()));
            holder.is_none_or(|holder| self.resident_number(*holder).is_none())
        });
        let unique = spec.unique().and_then(|unique| match self.key_holder(tenant, spec) {
            // A key that is held for a fixed time stays in memory when its holder is evicted.
            Some(holder) => self.may_be_cold(holder).then(|| key::id(holder)),
            None => Some(key::unique_key(tenant.id(), &spec.kind, &unique.key)),
        });
        [idempotent.map(|name| key::idempotency_key(tenant.id(), name)), unique]
    }

    /// Loads the job that has a pending step for `child`. Jobs that share a child are never evicted.
    pub(crate) fn load_parent_of(&mut self, tenant: TenantRef, child: JobId) {
        if self.cold.has_jobs_of(tenant) && self.steps.parents_of(child).next().is_none() {
            self.load_by_key(&key::parent_of(child));
        }
    }

    /// Loads the job that has this sequence number among the jobs of an ordering key.
    pub(crate) fn load_from_order(&mut self, order: OrderRef, sequence: u64) {
        if self.orders[order].cold.is_some() {
            self.load_by_key(&SortKey::new(0, sequence).within(self.order_prefix(order)));
        }
    }

    /// Returns a tenant's first `max` live jobs that were accepted from `from` up to the time `until`, each with the
    /// result of `inspect`. No job is loaded.
    pub(crate) fn scan_jobs<T>(
        &self,
        tenant: TenantRef,
        (from, until): (Acceptance, Timestamp),
        max: usize,
        inspect: impl Fn(&Job) -> T,
    ) -> impl Iterator<Item = (Acceptance, T)> {
        let store = &self.cold.store;
        let records = self.cold.tenants.get(&tenant).into_iter().flat_map(move |cold| {
            let (first, last) = (from.max(cold.first).into(), SortKey::new(until, u64::MAX));
            store.scan(
                key::between(key::records(tenant.id()), first, last),
                Direction::Ascending,
            )
        });
        let records = records.map(|entry| {
            let record: Record = required(store.decode(&required(entry).1));
            let mut job = record.detached_job();
            job.set_charged(job.size_with(record.rows_memory()));
            job
        });
        let resident = self.tenants[tenant].jobs.range(from..);
        let mut resident = resident
            .take_while(move |(accepted, _)| accepted.at <= until)
            .peekable();
        let mut cold = records.peekable();
        let merged = std::iter::from_fn(move || {
            match cold.next_if(|job| resident.peek().is_none_or(|(next, _)| job.accepted() < **next)) {
                Some(job) => Some((job.accepted(), inspect(&job))),
                None => resident
                    .next()
                    .map(|(accepted, job)| (*accepted, inspect(&self.jobs[*job]))),
            }
        });
        merged.take(max)
    }

    /// Returns the number of bytes that a node may have to read from its disk if the job changes, because the job is cold
    /// or its payload is paged. It is the same on all replicas.
    pub(crate) fn load_size(&self, job: &Job) -> u64 {
        if self.has(Feature::ColdJobs) {
            job.charged().total()
        } else {
            0
        }
    }

    /// Loads and returns a tenant's first live jobs, in order of acceptance: `max` jobs, or fewer if they are large.
    pub(crate) fn load_oldest_jobs(&mut self, tenant: TenantRef, max: usize) -> Vec<JobRef> {
        let (mut oldest, mut bytes) = (Vec::new(), 0);
        let all_time = (Acceptance::default(), Timestamp::MAX);
        for (accepted, size) in self.scan_jobs(tenant, all_time, max, |job| self.load_size(job)) {
            oldest.push(accepted);
            bytes += size;
            if bytes > LOAD_BYTES_MAX {
                break;
            }
        }
        if let (Some(cold), Some(last)) = (self.cold.tenants.get_mut(&tenant), oldest.last()) {
            cold.first = cold.first.max(*last);
        }
        let load = |accepted| self.load_accepted(tenant, accepted);
        oldest.into_iter().map(load).collect()
    }

    fn load_by_key(&mut self, key: &[u8]) {
        if let Some(record) = required(self.cold.store.find(key)) {
            self.load(record);
        }
    }

    /// Returns the table position of a job that is known to be live, and loads the job if it is cold.
    pub(crate) fn load_accepted(&mut self, tenant: TenantRef, accepted: Acceptance) -> JobRef {
        match self.tenants[tenant].jobs.get(&accepted) {
            Some(number) => *number,
            None => self.load(required(self.cold.store.record(RecordId {
                tenant: tenant.id(),
                accepted,
            }))),
        }
    }

    pub(super) fn load(&mut self, record: Record) -> JobRef {
        let rows_memory = record.rows_memory();
        let Record {
            lane: lane_number,
            row,
            notes,
            steps,
            cold_steps,
        } = record;
        let (id, tenant) = (row.spec.id, TenantRef::of(row.tenant));
        let record_id = RecordId {
            tenant: row.tenant,
            accepted: row.accepted(),
        };
        let missing = || self.cold.store.corrupt(format!("the lane of job {id} has no summary"));
        let lane = *required(self.cold.lanes.get(&lane_number).ok_or_else(missing));
        let mut job = self.job_from_row(tenant, lane, row);
        let size = job.size_with(rows_memory);
        job.set_charged(size);

        let entries = IndexEntries::of(tenant.id(), lane_number, &job, &steps, self.meta.fair_timers_from);
        let totals = ColdTotals::of(&job, &steps, &cold_steps, size);
        self.cold.totals.subtract(totals);
        self.cold.changed_lanes.insert(lane_number);
        self.cold.loads += 1;
        if let Some(cold) = self.dispatch.cold_lane_mut(lane) {
            cold.totals.subtract(totals);
            cold.levels[job.spec.priority as usize].len -= u64::from(entries.lane.is_some());
        }
        self.recharge_cold_lane(lane);
        let cold_lane = self.dispatch.cold_lane_mut(lane);
        if cold_lane.take_if(|cold| cold.totals.jobs.total() == 0).is_some() {
            self.cold.lanes.remove(&lane_number);
        }
        match self.cold.tenants.get_mut(&tenant) {
            Some(owner) if owner.jobs > 1 => owner.jobs -= 1,
            _ => drop(self.cold.tenants.remove(&tenant)),
        }
        for (id, _) in entries.timers {
            self.cold.timers.change(id, |list| {
                (list.entries.len, list.is_exact) = (list.entries.len - 1, false);
            });
        }
        let buffered = self.cold.store.pending_bytes();
        for key in entries.keys.into_iter().chain([record_id.key()]) {
            self.cold.store.write(key, None);
        }
        self.dirty.loaded += size.total() - cold_steps.memory() + (self.cold.store.pending_bytes() - buffered) as u64;

        self.notes.put_all(notes);
        self.put_cold_steps(id, cold_steps);
        self.steps.put_all(tenant.id(), id, steps);
        self.unique.load_holder(tenant, &job);
        if !self.dirty.jobs.deleted.remove(&id) {
            job.kept = Persistence::Nothing;
        }
        let order = job.order;
        // Callers may still hold the positions of the jobs that have finished, or are finishing, in this log entry.
        let number = self.jobs.insert_sparing(job, self.entry.ended + 1);
        self.dirty.jobs.mark(number, id, &mut self.jobs[number].dirty);
        self.make_resident(tenant, number);
        self.add_timer(number);
        self.enter_lane_queue(number);
        if entries.order.is_some() {
            self.change_order_summary(order, |list| list.len -= 1);
            self.load_order_head(order);
        }
        number
    }
}
