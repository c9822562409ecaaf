//! The stored counts and bounds of the cold jobs. A restart reads them instead of the jobs.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::buffer::{BufferedStore, ColdChanges, encode};
use super::key::{self, Tag};
use super::lists::ColdList;
use super::store::{ColdError, ColdStore};
use super::timers::ColdTimers;
use crate::collections::refs::{LaneRef, OrderRef, TenantRef};
use crate::core::Core;
use crate::dispatch::RouteKey;
use crate::jobs::live::Job;
use crate::memory::BacklogSize;
use crate::protocol::ids::{JobId, LogIndex, TenantId};
use crate::protocol::query::LiveCounts;
use crate::step::{ColdSteps, Step};
use crate::tenants::limit::JobLimits;

/// The memory of the summary of a lane that has cold jobs, in bytes.
pub(crate) const COLD_LANE_MEMORY: u64 = 448;

/// The summary of all cold jobs.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Summary {
    /// The number of the next lane to get cold jobs. Numbers are not reused, so a new lane has no deleted entries.
    pub(super) next_lane: u64,
    /// An upper bound of the time-ordered ids of cold jobs. New jobs usually have greater ids and need no lookup.
    pub(super) newest_id: u128,
    /// The cold timers of each `TimerSet` that belong to no single tenant, as of the last checkpoint.
    pub(super) timers: [ColdList; 5],
    /// A copy of [`crate::MetaRow::fair_timers_from`], so that the cold store can be verified on its own.
    pub(super) fair_timers_from: LogIndex,
}

impl Summary {
    pub(super) fn may_contain(&self, id: JobId) -> bool {
        id.0 <= self.newest_id || id.minted_at().is_none()
    }
}

/// The number and size of a set of cold jobs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ColdTotals {
    pub(crate) jobs: LiveCounts,
    /// The bytes that count towards the tenant's quota.
    pub(crate) quota_bytes: u64,
    pub(crate) size: BacklogSize,
}

impl ColdTotals {
    pub(super) fn of(job: &Job, steps: &[Step], cold: &ColdSteps, size: BacklogSize) -> Self {
        let mut jobs = LiveCounts::default();
        *jobs.of(job.state) = 1;
        let quota_bytes = job.spec.bytes() + cold.bytes() + steps.iter().map(Step::bytes).sum::<usize>() as u64;
        Self {
            jobs,
            quota_bytes,
            size,
        }
    }

    pub(super) fn add(&mut self, other: Self) {
        self.jobs.add(other.jobs);
        self.quota_bytes += other.quota_bytes;
        self.size += other.size;
    }

    pub(super) fn subtract(&mut self, other: Self) {
        for (state, count) in other.jobs.by_state() {
            *self.jobs.of(state) -= count;
        }
        self.quota_bytes -= other.quota_bytes;
        self.size -= other.size;
    }
}

/// The cold jobs of one lane.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct ColdLane {
    /// The number under which the lane's entries are stored.
    pub(super) number: u64,
    pub(crate) totals: ColdTotals,
    /// The available jobs of each priority.
    pub(crate) levels: [ColdList; 5],
    /// One bit for each priority that was present in the lane when one of its jobs was evicted.
    pub(super) priorities: u8,
    /// The memory with which the lane is counted in `Cold::lane_memory`.
    #[serde(skip)]
    pub(super) charged: u64,
}

impl ColdLane {
    /// Returns the memory of this summary, and a reserve for the cold jobs that may become the first of their priority.
    /// Those must be loaded when they become available, and cannot be rejected at that time.
    pub(super) fn memory(&self, live_jobs: u32) -> u64 {
        let (cold, size) = (self.totals.jobs.total(), self.totals.size.total());
        let resident = u64::from(live_jobs).saturating_sub(cold);
        let reserved = u64::from(self.priorities.count_ones()).saturating_sub(resident);
        if reserved >= cold {
            // Loading the last job frees the summary, which is no larger than a job.
            return size;
        }
        COLD_LANE_MEMORY + reserved * size / cold
    }
}

/// The stored form of a lane that has cold jobs.
#[derive(Serialize, Deserialize)]
pub(super) struct LaneSummary {
    tenant: TenantId,
    route: RouteKey,
    limits: JobLimits,
    canary: LogIndex,
    pub(super) cold: ColdLane,
}

impl BufferedStore {
    pub(super) fn summary(&self) -> Result<Summary, ColdError> {
        Ok(self.read(&key::summary())?.unwrap_or_default())
    }

    pub(super) fn lane_summaries(&self) -> impl Iterator<Item = Result<LaneSummary, ColdError>> {
        self.values(Tag::LaneSummary.range())
    }
}

impl Core {
    /// Takes the buffered writes and the changed summaries for a checkpoint.
    pub(crate) fn take_cold_changes(&mut self) -> ColdChanges {
        if !self.cold.changed_lanes.is_empty() {
            self.cold.summary.fair_timers_from = self.meta.fair_timers_from;
            self.cold.timers.write(&mut self.cold.store, &mut self.cold.summary);
            self.cold
                .store
                .write(key::summary(), Some(encode(&self.cold.summary, 256)));
        }
        for number in std::mem::take(&mut self.cold.changed_lanes) {
            let summary = self.cold.lanes.get(&number).and_then(|lane| self.lane_summary(*lane));
            self.cold
                .store
                .write(key::lane_summary(number), summary.map(|summary| encode(&summary, 256)));
        }
        self.cold.store.take()
    }

    fn lane_summary(&self, lane: LaneRef) -> Option<LaneSummary> {
        let lane = &self.dispatch.lanes()[lane];
        Some(LaneSummary {
            tenant: lane.tenant.id(),
            route: self.dispatch.routes().get(lane.route).key.clone(),
            limits: lane.limits.clone(),
            canary: lane.canary,
            cold: lane.cold.as_deref()?.clone(),
        })
    }

    /// Binds the core to its cold store and counts the cold jobs. The resident jobs must have been restored.
    pub(crate) fn restore_cold(&mut self, disk: Arc<dyn ColdStore>) -> Result<(), ColdError> {
        let store = BufferedStore::new(disk);
        self.cold.summary = store.summary()?;
        self.cold.timers = ColdTimers::read(&store, &self.cold.summary)?;
        for summary in store.lane_summaries() {
            let LaneSummary {
                tenant,
                route,
                limits,
                canary,
                cold,
            } = summary?;
            let tenant = self
                .number_of(tenant, "a lane")
                .map_err(|error| store.corrupt(error.0))?;
            let lane = self.lane_of_route(tenant, route, &limits, canary);
            self.tenants[tenant].bytes += cold.totals.quota_bytes;
            self.add_to_backlog(tenant, cold.totals.size);
            self.count_cold(tenant, cold.totals);
            self.cold.lanes.insert(cold.number, lane);
            self.restore_cold_lane(lane, cold);
            self.recharge_cold_lane(lane);
        }
        for job in self.jobs_of_shut_gates() {
            if let Some(lane) = store
                .find(&key::id(job))?
                .and_then(|record| self.cold.lanes.get(&record.lane))
            {
                self.set_shut_lane(job, *lane);
            }
        }
        self.restore_cold_orders(&store)?;
        self.cold.store = store;
        let orders: Vec<OrderRef> = self.orders.iter().map(|(order, _)| order).collect();
        orders.into_iter().try_for_each(|order| self.read_order_summary(order))
    }

    /// Updates the memory of a lane with cold jobs after its number of resident or cold jobs has changed.
    pub(crate) fn recharge_cold_lane(&mut self, lane: LaneRef) {
        let live_jobs = self.dispatch.lanes()[lane].jobs;
        if let Some(cold) = self.dispatch.cold_lane_mut(lane) {
            self.cold.lane_memory -= cold.charged;
            cold.charged = cold.memory(live_jobs);
            self.cold.lane_memory += cold.charged;
        }
    }

    pub(super) fn count_cold(&mut self, tenant: TenantRef, totals: ColdTotals) {
        self.cold.totals.add(totals);
        self.cold.tenants.entry(tenant).or_default().jobs += totals.jobs.total();
    }

    /// Returns the prefix of an ordering key's entries, which is also the key of their summary.
    pub(super) fn order_prefix(&self, order: OrderRef) -> Vec<u8> {
        let order = &self.orders[order];
        let queue = &self.queues[order.queue];
        key::order(queue.tenant.id(), &queue.name, &order.key)
    }

    /// Finds the cold jobs and the holder of an ordering key that has just entered memory.
    pub(crate) fn attach_cold_jobs(&mut self, order: OrderRef) {
        super::required(self.read_order_summary(order));
        self.attach_holder(order);
    }

    fn read_order_summary(&mut self, order: OrderRef) -> Result<(), ColdError> {
        if self.cold.has_jobs_of(self.queues[self.orders[order].queue].tenant) {
            self.orders[order].cold = self.cold.store.read(&self.order_prefix(order))?;
        }
        Ok(())
    }

    /// Modifies the summary of an ordering key's cold jobs. It is written at once, because the key can leave memory.
    pub(super) fn change_order_summary(&mut self, order: OrderRef, change: impl FnOnce(&mut ColdList)) {
        let key = self.order_prefix(order);
        let list = &mut self.orders[order].cold;
        change(list.get_or_insert_default());
        list.take_if(|list| list.len == 0);
        self.cold.store.write(key, list.as_ref().map(|list| encode(list, 32)));
    }
}
