//! Moves one job from memory to the cold store.

use super::buffer::encode;
use super::record::{IndexEntries, Record, RecordId};
use super::summary::{ColdLane, ColdTotals};
use crate::collections::refs::{JobRef, LaneRef, OrderRef};
use crate::core::Core;
use crate::jobs::order::NO_ORDER;
use crate::level::Feature;

impl Core {
    /// Returns whether the invariants permit the eviction of a job.
    fn may_evict(&self, number: JobRef) -> bool {
        let job = &self.jobs[number];
        if job.is_pinned || job.run.is_some() {
            return false;
        }
        let (spec, lane) = (&job.spec, &self.dispatch.lanes()[job.lane]);
        if !self.has(Feature::FullEviction) && self.stays_resident_in_release_0_4(number) {
            return false;
        }
        if job.order != NO_ORDER {
            // The first job leaves last, together with its ordering key.
            let order = &self.orders[job.order];
            let is_first = order.line.first().is_some_and(|(.., first)| first == number);
            if is_first && order.line.len() > 1 {
                return false;
            }
        }
        !self.has_key_successor(lane.tenant, spec) && (job.rare.is_none() || !self.steps.shares_child(spec.id))
    }

    /// Evicts a job, or else its completed steps. Returns false if neither is possible.
    pub(super) fn try_evict(&mut self, number: JobRef) -> bool {
        if !self.may_evict(number) {
            return self.try_evict_steps(number);
        }
        self.evict(number);
        true
    }

    /// Evicts an ordering key if it is held and has no jobs, and returns whether it did.
    pub(super) fn try_evict_order(&mut self, number: OrderRef) -> bool {
        let is_evictable = self.has(Feature::FullEviction) && self.orders[number].line.len() == 0;
        if is_evictable {
            self.evict_held_order(number, self.order_view(&self.orders[number]));
        }
        is_evictable
    }

    fn evict(&mut self, number: JobRef) {
        if self.separate_saved_work(&self.jobs[number]) > 0 {
            self.try_evict_steps(number);
        }
        let cold_steps = self.take_cold_steps(self.jobs[number].spec.id);
        let held = self
            .orders
            .get(self.jobs[number].order)
            .filter(|order| order.held.is_some() && order.line.len() == 1);
        let held = held.map(|order| self.order_view(order));
        let Some(job) = self.unload_job(number) else { return };
        let (id, tenant) = (job.spec.id, self.dispatch.lanes()[job.lane].tenant);
        self.known.remove(id, number.into());
        if let Some(key) = &job.spec.idempotency_key {
            self.keys.remove(&(tenant, key.clone()));
        }
        self.unique.evict_holder(tenant, &job);
        self.set_shut_lane(id, job.lane);
        let (notes, steps) = match job.rare {
            Some(_) => (self.notes.take_all(id), self.steps.take_all(id)),
            None => Default::default(),
        };

        let lane = self.cold_lane_number(job.lane);
        let entries = IndexEntries::of(tenant.id(), lane, &job, &steps, self.meta.fair_timers_from);
        let totals = ColdTotals::of(&job, &steps, &cold_steps, job.charged());
        self.count_cold(tenant, totals);
        self.cold.changed_lanes.insert(lane);
        self.cold.evictions += 1;
        let priorities = self.dispatch.lanes()[job.lane].priorities() | (1 << job.spec.priority as u8);
        if let Some(cold) = self.dispatch.cold_lane_mut(job.lane) {
            cold.totals.add(totals);
            cold.priorities |= priorities;
            if let Some(at) = entries.lane {
                cold.levels[job.spec.priority as usize].insert(at);
            }
        }
        self.recharge_cold_lane(job.lane);
        if let Some(at) = entries.order {
            self.change_order_summary(job.order, |list| list.insert(at));
            match held {
                Some(view) => self.evict_held_order(job.order, view),
                None => self.drop_order_if_idle(job.order),
            }
        }
        for (id, at) in entries.timers {
            self.cold.timers.change(id, |list| list.entries.insert(at));
        }
        if !self.cold.summary.may_contain(id) {
            self.cold.summary.newest_id = id.0;
        }
        if let Some(owner) = self.cold.tenants.get_mut(&tenant) {
            owner.first = owner.first.min(job.accepted());
        }

        let record_id = RecordId {
            tenant: tenant.id(),
            accepted: job.accepted(),
        };
        let pointer = encode(&record_id, 32);
        for key in entries.keys {
            self.cold.store.write(key, Some(pointer.clone()));
        }
        let record = Record {
            lane,
            row: job.row(tenant.id()),
            notes,
            steps,
            cold_steps,
        };
        self.cold.store.write(
            record_id.key(),
            Some(encode(&record, (totals.size.total() - cold_steps.memory()) as usize)),
        );
    }

    /// Returns the number under which a lane's entries are stored, and assigns one if the lane has no cold jobs yet.
    fn cold_lane_number(&mut self, lane: LaneRef) -> u64 {
        let cold = self.dispatch.cold_lane_mut(lane).get_or_insert_with(|| {
            let number = self.cold.summary.next_lane;
            self.cold.summary.next_lane += 1;
            self.cold.lanes.insert(number, lane);
            Box::new(ColdLane {
                number,
                ..ColdLane::default()
            })
        });
        cold.number
    }
}
