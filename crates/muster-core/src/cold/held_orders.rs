//! Evicts and loads the ordering keys that dead jobs hold. Such a key is cold only while all of its jobs are.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use serde::{Deserialize, Serialize};

use super::buffer::{BufferedStore, encode};
use super::key::{self, Tag};
use super::{ColdError, Lookup, required};
use crate::collections::refs::{OrderRef, QueueRef, TenantRef};
use crate::core::Core;
use crate::level::Feature;
use crate::protocol::ids::{JobId, Name, TenantId};
use crate::protocol::query::OrderView;
use crate::protocol::reply::Refusal;
use crate::storage::row::OrderRow;

/// The stored form of a cold ordering key. Its jobs cannot change without loading it.
#[derive(Serialize, Deserialize)]
pub(super) struct HeldOrder {
    pub(super) row: OrderRow,
    first: Option<JobId>,
    first_kind: Option<Name>,
    jobs: u64,
}

impl From<HeldOrder> for OrderView {
    fn from(
        HeldOrder {
            row,
            first,
            first_kind,
            jobs,
        }: HeldOrder,
    ) -> Self {
        Self {
            key: row.key,
            held_by: Some(row.held_by),
            first,
            first_kind,
            jobs,
        }
    }
}

impl BufferedStore {
    /// Returns each queue that has cold ordering keys, and their number.
    pub(super) fn queue_summaries(&self) -> Result<BTreeMap<(TenantId, Name), u64>, ColdError> {
        self.values(Tag::QueueSummary.range()).collect()
    }
}

impl Core {
    /// Evicts a held ordering key without resident jobs. `view` describes it as it was while its first job was resident.
    pub(super) fn evict_held_order(&mut self, number: OrderRef, view: OrderView) {
        let Some(row) = self.order_row(number) else { return };
        let queue = self.orders[number].queue;
        self.orders[number].held = None;
        self.mark_order(number);
        self.drop_order_if_idle(number);
        self.queues[queue].held_orders.remove(&row.key);
        self.queues[queue].released_until.take_if(|until| *until >= row.key);
        self.count_cold_orders(queue, 1);
        let (store, key) = (&mut self.cold.store, key::held_order(row.tenant, &row.queue, &row.key));
        store.write(
            key::order_holder(row.tenant, row.held_by),
            Some(encode(&row.held_by, 24)),
        );
        let OrderView {
            first,
            first_kind,
            jobs,
            ..
        } = view;
        store.write(
            key,
            Some(encode(
                &HeldOrder {
                    row,
                    first,
                    first_kind,
                    jobs,
                },
                128,
            )),
        );
    }

    /// Restores the dead job's hold on an ordering key that has just entered memory, if the key was cold.
    pub(super) fn attach_holder(&mut self, number: OrderRef) {
        let queue = self.orders[number].queue;
        let Some(HeldOrder { row, .. }) = self.cold_order(queue, &self.orders[number].key) else {
            return;
        };
        self.cold
            .store
            .write(key::held_order(row.tenant, &row.queue, &row.key), None);
        self.cold.store.write(key::order_holder(row.tenant, row.held_by), None);
        self.count_cold_orders(queue, -1);
        self.orders[number].held = Some((row.held_by, row.sequence));
        self.queues[queue].held_orders.insert(row.key);
        self.mark_order(number);
    }

    /// Loads an ordering key and its first job, if a dead job holds the key and it is cold.
    pub(crate) fn load_held_order(&mut self, tenant: TenantRef, queue: &Name, key: &Name) {
        if let Some(&queue) = self.tenants[tenant].queues.get(queue)
            && self.cold_order(queue, key).is_some()
        {
            let order = self.order_number(queue, key);
            self.load_order_head(order);
        }
    }

    fn cold_order(&self, queue: QueueRef, key: &Name) -> Option<HeldOrder> {
        let queue = self.queues.get(queue).filter(|queue| queue.cold_orders > 0)?;
        required(
            self.cold
                .store
                .read(&key::held_order(queue.tenant.id(), &queue.name, key)),
        )
    }

    fn count_cold_orders(&mut self, queue: QueueRef, change: i64) {
        let queue = &mut self.queues[queue];
        queue.cold_orders = queue.cold_orders.saturating_add_signed(change);
        self.cold.held_orders = self.cold.held_orders.saturating_add_signed(change);
        let summary =
            (queue.cold_orders > 0).then(|| encode(&((queue.tenant.id(), &queue.name), queue.cold_orders), 32));
        self.cold
            .store
            .write(key::queue_summary(queue.tenant.id(), &queue.name), summary);
    }

    pub(super) fn restore_cold_orders(&mut self, store: &BufferedStore) -> Result<(), ColdError> {
        for ((tenant, queue), count) in store.queue_summaries()? {
            let tenant = self
                .number_of(tenant, "an ordering key")
                .map_err(|error| store.corrupt(error.0))?;
            let queue = self.queue_number(tenant, &queue);
            self.queues[queue].cold_orders = count;
            self.cold.held_orders += count;
            self.change_overhead(tenant, |overhead| overhead.held_orders += count);
        }
        Ok(())
    }

    fn named_queue(&self, tenant: TenantId, queue: &str) -> Option<QueueRef> {
        self.tenant_by_id(tenant)?.queues.get(queue).copied()
    }

    /// Returns whether a dead job holds an ordering key.
    pub fn is_order_held(&self, tenant: TenantId, queue: &Name, key: &Name) -> Lookup<bool> {
        if let Some(order) = self.order(tenant, queue, key) {
            return Lookup::Ready(order.held_by.is_some());
        }
        let key = key::held_order(tenant, queue, key);
        self.defer(move |store| Ok(store.get(&key)?.is_some()))
    }

    /// Returns up to `limit` of a queue's ordering keys that are held by a dead job, in order of key, starting after
    /// `after`.
    pub fn held_orders(&self, tenant: TenantId, queue: &str, after: &str, limit: usize) -> Lookup<Vec<OrderView>> {
        let Some(number) = self.named_queue(tenant, queue) else {
            return Lookup::Ready(Vec::new());
        };
        let queue = &self.queues[number];
        let keys = queue
            .held_orders
            .range::<str, _>((Bound::Excluded(after), Bound::Unbounded));
        let orders = keys.filter_map(|key| self.order_of.get(&(number, key.clone())));
        let mut views: Vec<_> = orders
            .map(|order| self.order_view(&self.orders[*order]))
            .take(limit)
            .collect();
        if queue.cold_orders == 0 {
            return Lookup::Ready(views);
        }
        let after = after.max(queue.released_until.as_deref().unwrap_or_default());
        let (range, count) = (
            key::held_orders(tenant, &queue.name, &after.into()),
            queue.cold_orders as usize,
        );
        self.defer(move |store| {
            for order in store.values::<HeldOrder>(range).take(limit.min(count)) {
                views.push(order?.into());
            }
            views.sort_by(|a, b| a.key.cmp(&b.key));
            views.truncate(limit);
            Ok(views)
        })
    }

    /// Releases up to `max` of a tenant's held ordering keys, in order of queue and key.
    pub(crate) fn release_orders_of(&mut self, tenant: TenantRef, mut max: usize) -> Result<(), Refusal> {
        let queues = self.tenants[tenant].queues.values().copied();
        let holding: Vec<_> = queues
            .filter(|queue| self.queues[*queue].has_held_orders())
            .take(max)
            .collect();
        for queue in holding {
            let name = self.queues[queue].name.clone();
            for order in required(self.held_orders(tenant.id(), &name, "", max).resolve()) {
                self.queues[queue].released_until = Some(order.key.clone());
                self.release_order(self.tenants[tenant].row.name.clone(), name.clone(), order.key)?;
                max -= 1;
            }
        }
        Ok(())
    }

    /// Returns a tenant's dead jobs that hold their ordering keys, in order of id: all of them, or those `among` some jobs.
    pub fn order_holders(&self, tenant: TenantId, among: Option<&[JobId]>) -> Lookup<Vec<JobId>> {
        let among: Option<BTreeSet<JobId>> = among.map(|jobs| jobs.iter().copied().collect());
        let mut holders = self.resident_order_holders(tenant);
        let is_complete = self
            .tenant_by_id(tenant)
            .is_none_or(|own| own.overhead.held_orders == holders.len() as u64);
        holders.retain(|job| among.as_ref().is_none_or(|jobs| jobs.contains(job)));
        holders.sort_unstable();
        if is_complete {
            return Lookup::Ready(holders);
        }
        self.defer(move |store| {
            let read = |job| store.read(&key::order_holder(tenant, job)).transpose();
            let cold: Result<Vec<JobId>, _> = match among {
                Some(jobs) => jobs.into_iter().filter_map(read).collect(),
                None => store.values(key::order_holders(tenant)).collect(),
            };
            holders.extend(cold?);
            holders.sort();
            Ok(holders)
        })
    }

    /// Returns the dead jobs that a deletion from the history must spare, because they hold ordering keys.
    pub(crate) fn spared_holders(&self, tenant: TenantRef, among: Option<&[JobId]>) -> Vec<JobId> {
        if !self.has(Feature::FullEviction) {
            return self.resident_order_holders(tenant.id());
        }
        required(self.order_holders(tenant.id(), among).resolve())
    }

    fn resident_order_holders(&self, tenant: TenantId) -> Vec<JobId> {
        let queues = self
            .tenant_by_id(tenant)
            .into_iter()
            .flat_map(|tenant| tenant.queues.values());
        let keys = queues.flat_map(|queue| self.queues[*queue].held_orders.iter().map(|key| (*queue, key.clone())));
        let holder = |key: (QueueRef, Name)| Some(self.orders.get(*self.order_of.get(&key)?)?.held?.0);
        keys.filter_map(holder).collect()
    }
}
