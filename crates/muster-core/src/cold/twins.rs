//! Replicas that evict jobs, with which the tests and the simulator verify that residency is invisible.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::held_orders::HeldOrder;
use super::key::Tag;
use super::policy::Eviction;
use super::record::Record;
use super::required;
use super::store::MemoryColdStore;
use crate::collections::refs::{JobRef, OrderRef};
use crate::core::Core;
use crate::level::Feature;
use crate::protocol::ids::TenantId;
use crate::protocol::query::JobFilter;
use crate::protocol::reply::Applied;
use crate::step::StepRow;
use crate::storage::row::{Changes, Row, RowKey};

/// Two replicas of a core that never evicts. One evicts every job that it can before each log entry. The other evicts
/// at random, and restarts from its checkpoints.
pub struct EvictingTwins {
    eager: Twin,
    random: Twin,
    seed: u64,
}

/// A core and its simulated disk.
pub struct Twin {
    /// The state machine.
    pub core: Core,
    rows: BTreeMap<RowKey, Row>,
    pub(super) cold: Arc<MemoryColdStore>,
    /// A checkpoint that has been taken but not written.
    unwritten: Changes,
}

fn by_key(rows: impl IntoIterator<Item = Row>) -> BTreeMap<RowKey, Row> {
    rows.into_iter().map(|row| (row.key(), row)).collect()
}

fn equal<T: PartialEq + Debug>(what: &str, expected: T, actual: T) -> Result<(), String> {
    crate::check::holds(expected == actual, || {
        format!("eviction changed {what} from {expected:?} to {actual:?}")
    })
}

impl Twin {
    /// Creates a replica of `reference`, which must have no cold jobs.
    pub fn of(reference: &Core) -> Result<Self, String> {
        let rows = reference.rows();
        let mut core = Core::restore(rows.clone()).map_err(|error| error.0)?;
        core.jitter_seed = reference.jitter_seed;
        Ok(Self {
            core,
            rows: by_key(rows),
            cold: Arc::default(),
            unwritten: Changes::default(),
        })
    }

    pub(super) fn evict_all(&mut self) {
        let mut eviction = Eviction::new(0);
        while self.core.evict_some(&mut eviction, 100) {}
        // The policy stops at an estimate of the jobs that must stay.
        self.evict_if(|| true);
    }

    fn evict_if(&mut self, mut is_chosen: impl FnMut() -> bool) {
        let jobs: Vec<JobRef> = self.core.jobs.iter().map(|(job, _)| job).collect();
        for job in jobs.into_iter().rev() {
            if self.core.has(Feature::ColdJobs) && is_chosen() {
                self.core.try_evict(job);
            }
        }
        let orders: Vec<OrderRef> = self.core.orders.iter().map(|(order, _)| order).collect();
        for order in orders.into_iter().filter(|_| is_chosen()) {
            self.core.try_evict_order(order);
        }
    }

    /// Writes the previous checkpoint and takes the next one.
    pub fn advance_checkpoint(&mut self) {
        let changes = std::mem::take(&mut self.unwritten);
        for key in changes.deleted() {
            self.rows.remove(&key);
        }
        // Release the core's reference, so that the store is not copied.
        self.core.cold.store.disk = Arc::new(MemoryColdStore::default());
        Arc::make_mut(&mut self.cold).write(&changes.cold);
        self.core.cold.store.disk = self.cold.clone();
        self.rows.extend(by_key(changes.put));
        self.core.checkpoint_written();
        self.unwritten = self.core.take_changes();
    }

    /// Writes all changes, and restores the core from the disk.
    pub fn restart(&mut self) -> Result<(), String> {
        self.advance_checkpoint();
        self.advance_checkpoint();
        let (jobs, others): (Vec<_>, Vec<_>) = self.rows.values().cloned().partition(|row| matches!(row, Row::Job(_)));
        let restored = Core::restore_streamed(others.into_iter().chain(jobs), self.cold.clone());
        let jitter_seed = self.core.jitter_seed;
        self.core = Core {
            jitter_seed,
            ..restored.map_err(|error| error.0)?
        };
        Ok(())
    }

    /// Returns the rows that the core would have if all its jobs were resident.
    fn all_rows(&self) -> BTreeMap<RowKey, Row> {
        let (mut rows, store) = (self.core.rows(), &self.core.cold.store);
        for record in store.values(Tag::Record.range()) {
            let Record { row, notes, steps, .. } = required(store.with_steps(required(record)));
            let (job, tenant) = (row.spec.id, row.tenant);
            rows.extend(steps.into_iter().map(|step| Row::Step(StepRow { job, tenant, step })));
            rows.extend(notes.progress.map(Row::Said));
            rows.extend(notes.checkpoint.map(Row::JobCheckpoint));
            rows.extend(notes.logs.into_iter().map(Row::JobLog));
            rows.push(Row::Job(Arc::new(row)));
        }
        rows.extend(
            store
                .values::<HeldOrder>(Tag::HeldOrder.range())
                .map(|order| Row::Order(required(order).row)),
        );
        for (number, job) in self.core.jobs.iter() {
            let (job, tenant) = (job.spec.id, self.core.tenant_of_job(number).id());
            let cold = required(store.steps(job, self.core.steps.cold.get(&job).map_or(0, |cold| cold.parts)));
            rows.extend(
                cold.steps
                    .into_iter()
                    .map(|step| Row::Step(StepRow { job, tenant, step })),
            );
            rows.extend(cold.checkpoint.map(Row::JobCheckpoint));
        }
        by_key(rows)
    }

    fn compare_tenant(&self, reference: &Core, tenant: TenantId) -> Result<(), String> {
        let usage = |core: &Core| (core.tenant(tenant), core.memory_of(tenant), core.queues(tenant));
        equal("a tenant", usage(reference), usage(&self.core))?;
        let holders = |core: &Core| core.order_holders(tenant, None).resolve();
        equal("the holders of ordering keys", holders(reference), holders(&self.core))?;
        for queue in reference.queues(tenant) {
            let held = |core: &Core| core.held_orders(tenant, &queue.name, "", usize::MAX).resolve();
            equal("the held ordering keys", held(reference), held(&self.core))?;
        }
        let (rows, _) = reference.resident_jobs(tenant, &JobFilter::default(), None, usize::MAX, usize::MAX);
        for row in &rows {
            let job = |core: &Core| {
                (
                    core.job(row.spec.id).resolve(),
                    core.checkpoint_of(row.spec.id).resolve(),
                )
            };
            equal("a job", job(reference), job(&self.core))?;
        }
        let correlation = rows.iter().find_map(|row| row.spec.correlation()).map(Into::into);
        let kind = rows.first().map(|row| row.spec.kind.clone());
        for filter in [
            JobFilter {
                correlation,
                ..JobFilter::default()
            },
            JobFilter {
                kind,
                ..JobFilter::default()
            },
        ] {
            let mut before = None;
            loop {
                let page = reference.resident_jobs(tenant, &filter, before, 3, 5);
                equal(
                    "a page of jobs",
                    &page,
                    &required(self.core.jobs(tenant, &filter, before, 3, 5).resolve()),
                )?;
                before = page.1;
                if before.is_none() {
                    break;
                }
            }
        }
        Ok(())
    }
}

impl EvictingTwins {
    /// Creates replicas of `reference`, which must have no cold jobs.
    pub fn of(reference: &Core) -> Result<Self, String> {
        let mut twins = Self {
            eager: Twin::of(reference)?,
            random: Twin::of(reference)?,
            seed: reference.meta.hash,
        };
        twins.evict()?;
        Ok(twins)
    }

    /// Calls `apply` for each replica, and compares the outcome with that of `reference`, which has already applied the
    /// same log entry and returned `expected`.
    pub fn follow(
        &mut self,
        reference: &Core,
        expected: &Applied,
        apply: impl Fn(&mut Core) -> Applied,
    ) -> Result<(), String> {
        for Twin { core, .. } in [&mut self.eager, &mut self.random] {
            let applied = apply(core);
            equal("the replies", &expected.replies, &applied.replies)?;
            equal("the events", &expected.events, &applied.events)?;
            equal("the counters", reference.meta(), core.meta())?;
            let usage = |core: &Core| (core.live, core.replicated_memory(), core.backlog);
            equal("the usage", usage(reference), usage(core))?;
            let is_in_time = reference
                .next_due()
                .is_none_or(|due| core.next_due().is_some_and(|own| own <= due.max(core.meta.now)));
            equal("whether the next tick is in time", true, is_in_time)?;
        }
        self.seed ^= reference.meta.hash;
        self.evict()
    }

    /// Checks the replicas' invariants, and compares their rows and query results with those of `reference`.
    pub fn compare(&self, reference: &Core) -> Result<(), String> {
        let expected = by_key(reference.rows());
        for twin in [&self.eager, &self.random] {
            twin.core.check_invariants()?;
            let rows = twin.all_rows();
            equal("the number of rows", expected.len(), rows.len())?;
            expected
                .values()
                .zip(rows.values())
                .try_for_each(|(expected, row)| equal("a row", expected, row))?;
            for tenant in reference.tenants.values().filter(|tenant| !tenant.queues.is_empty()) {
                twin.compare_tenant(reference, tenant.row.id)?;
            }
        }
        Ok(())
    }

    fn evict(&mut self) -> Result<(), String> {
        self.eager.evict_all();
        self.eager.advance_checkpoint();
        let mut one_in = |odds| {
            self.seed = xxh3_64_with_seed(&[0], self.seed);
            self.seed.is_multiple_of(odds)
        };
        self.random.evict_if(|| one_in(3));
        if one_in(3) {
            self.random.advance_checkpoint();
        }
        // A restart takes time in proportion to the state, so a large state restarts less often.
        if one_in(4 + self.random.rows.len() as u64 / 8) {
            self.random.restart()?;
        }
        Ok(())
    }
}
