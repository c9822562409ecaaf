//! Shares each fleet (the workers that serve the same tenants, queues and kinds) among tenants with start-time fair
//! queueing.
//!
//! A tenant's tag in a fleet is its run time multiplied by slots and divided by its weight. The tenant with the
//! smallest tag is served next. A start is charged the kind's mean run time, which is corrected when the attempt ends.
//!
//! The fleet's virtual time is the tag of the latest start. A tenant with a smaller tag was idle or limited and resumes
//! from the virtual time, so it accumulates no credit apart from refunded overcharges. If a tag is raised while
//! attempts exceed their charge, the increase pays for that usage, and it is not charged again. Tenants below their
//! guarantees take precedence (`guarantee.rs`).
//!
//! All decisions depend on persisted fields and available jobs, never on which lanes are parked, so a restored core
//! behaves like the original.

use super::fleets::FleetId;
use super::tags;
use crate::collections::refs::{ClassRef, KindRef, LaneRef, LineRef, TenantRef};
use crate::core::Core;
use crate::jobs::live::Run;
use crate::protocol::ids::{Millis, Timestamp};
use crate::storage::row::ShareRow;
use crate::tenants::kind::MEAN_UNITS_PER_MS;
use crate::tenants::tenant::Share;

/// The fair-queueing virtual time that one millisecond of run time costs a tenant of weight 1.
const SCALE: u64 = 10_000;

pub(crate) fn share_of(cost: Millis, weight: u32) -> u64 {
    cost.saturating_mul(SCALE) / u64::from(weight.max(1))
}

/// Returns the slot time of an attempt: its run time multiplied by its slots.
pub(crate) fn slot_time(run: Millis, slots: u32) -> Millis {
    run.saturating_mul(u64::from(slots))
}

impl Core {
    /// Returns the expected run time of an attempt of this kind, which is at least 1 ms.
    pub(crate) fn estimate(&self, tenant: TenantRef, kind: KindRef) -> Millis {
        self.tenants[tenant].kinds.mean_run(kind).unwrap_or(1)
    }

    /// Charges the estimated cost of an attempt to the tenant's fair share when the attempt starts. Returns whether the
    /// tenant was below its guaranteed number of slots.
    pub(crate) fn charge(
        &mut self,
        tenant: TenantRef,
        line: LineRef,
        fleet: FleetId,
        slots: u32,
        cost: Millis,
    ) -> bool {
        self.charge_line(tenant, line, fleet, cost);
        let below = self.is_below_guarantee(tenant);
        let now = self.dispatch.fleets.virtual_time(fleet);
        let at = self.share_at(tenant, fleet);
        let share = &self.tenants[tenant].shares[at].row;
        let start = tags::start(share.tag, share.owed, now);
        let paid = self.paid_at(tenant, at, start);
        let owner = &mut self.tenants[tenant];
        owner.shares[at].running.add(slots, self.meta.now, cost);
        let charge = share_of(cost, owner.row.settings.weight);
        let mut tag_max = u64::MAX;
        if below {
            tag_max = self.tag_max(tenant, at, cost);
            self.charge_guarantee(tenant, at, fleet, cost);
        }
        self.change_share(tenant, at, |share| {
            share.tags().charge(now, charge);
            share.tag = share.tag.min(tag_max);
            share.paid = paid;
        });
        // A start under a slot guarantee may be out of turn, so it must not advance the virtual time. The tenants whose
        // turn it was would lose their deficits.
        if start > now && !below {
            self.dispatch.fleets.set_virtual_time(fleet, start);
            self.credit_gathering_tenants(tenant, fleet, start - now);
        }
        below
    }

    /// Returns the new value of a fair share's `paid` when its fair-queueing tag is raised to `tag`. `paid` is the part
    /// of the running attempts' usage beyond their estimated charge that such raises have already covered.
    ///
    /// Raising the tag treats the tenant as idle, although it had these attempts running. The increase therefore counts
    /// towards their usage so far, which is not charged again when they end.
    fn paid_at(&self, tenant: TenantRef, at: usize, tag: u64) -> u64 {
        let owner = &self.tenants[tenant];
        let share = &owner.shares[at];
        let beyond = share_of(share.running.beyond_charge(self.meta.now), owner.row.settings.weight);
        let unpaid = beyond.saturating_sub(share.row.paid);
        share.row.paid + tag.saturating_sub(share.row.tag).min(unpaid)
    }

    /// Gives fair-share credit to the tenants that are waiting for a session to reserve slots for a multi-slot job,
    /// after the fleet's virtual time has advanced by `by`. It was their turn, so they may catch up later.
    fn credit_gathering_tenants(&mut self, served: TenantRef, fleet: FleetId, by: u64) {
        for tenant in self.gathering_tenants(fleet) {
            let shares = &mut self.tenants[tenant].shares;
            let share = shares.iter_mut().find(|share| share.row.fleet == fleet);
            // A tenant whose jobs are gone no longer competes, although its slot reservation lasts until the end of the
            // log entry.
            if let Some(share) = share.filter(|share| tenant != served && share.active > 0) {
                share.row.owed = share.row.owed.saturating_add(by);
                self.mark_tenant(tenant);
            }
        }
    }

    /// When an attempt ends, replaces the estimated cost charged to the tenant's fair share with the actual usage. If
    /// `learn` is true, also updates the kind's mean run time.
    pub(super) fn settle(&mut self, fleet: FleetId, lane: LaneRef, run: &Run, started_at: Timestamp, learn: bool) {
        let charged = run.charged;
        let used = self.meta.now.saturating_sub(started_at);
        let lane = &self.dispatch.lanes[lane];
        let (tenant, kind, slots, line) = (lane.tenant, lane.kind, lane.slots, lane.line);
        self.settle_line((tenant, line), fleet, charged, slot_time(used.max(1), slots));
        let at = self.share_at(tenant, fleet);
        let owner = &mut self.tenants[tenant];
        let running = &mut owner.shares[at].running;
        running.remove(slots, started_at, charged);
        let (last, beyond) = (running.slots == 0, running.beyond_charge(self.meta.now));
        let row = &mut owner.row;
        row.totals.run_ms = row.totals.run_ms.saturating_add(used.saturating_mul(u64::from(slots)));
        let weight = row.settings.weight;
        // Charge at least 1 ms, so that jobs that finish instantly are not free.
        let used = used.max(1);
        let (charge, usage) = (share_of(charged, weight), share_of(slot_time(used, slots), weight));
        let owner = &self.tenants[tenant];
        let competes = owner.shares[at].active > 0;
        let guaranteed = run.guaranteed && owner.row.settings.guaranteed_slots > 0;
        // Reserve the part of `paid` that covers the excess usage of the attempts that are still running.
        let reserved = share_of(beyond, weight);
        self.change_share(tenant, at, |share| {
            let paid = usage.saturating_sub(charge).min(share.paid.saturating_sub(reserved));
            share.paid = if last { 0 } else { share.paid - paid };
            share.tags().settle(charge, usage - paid, competes);
            if guaranteed {
                share.guarantee_tags().settle(charge, usage, competes);
            }
        });
        self.prune_shares(tenant);
        if learn {
            self.update_mean_run_time(tenant, kind, used);
        }
    }

    /// Updates the kind's mean run time, an exponential moving average in which a new sample has a weight of 1/8.
    fn update_mean_run_time(&mut self, tenant: TenantRef, number: KindRef, used: Millis) {
        let kinds = &mut self.tenants[tenant].kinds;
        let before = kinds[number].mean;
        let sample = used.saturating_mul(MEAN_UNITS_PER_MS);
        let mean = if before == 0 {
            sample
        } else {
            before - before / 8 + sample / 8
        };
        if kinds.learn(number, mean) && !std::mem::replace(&mut kinds[number].dirty, true) {
            self.dirty.costs.push((tenant, number));
        }
    }

    /// Records that a lane of the tenant has an available job for the workers of `class`, so the tenant competes for a
    /// fair share of that class's fleet.
    ///
    /// If `join` is true, a tenant that was not competing has its fair-queueing tag raised to the virtual time. `join`
    /// is false during a restore, which must leave tags unchanged.
    pub(crate) fn compete(&mut self, tenant: TenantRef, class: ClassRef, join: bool) {
        let fleet = self.dispatch.classes[class].fleet;
        let at = self.share_at(tenant, fleet);
        let share = &mut self.tenants[tenant].shares[at];
        share.active += 1;
        if share.active == 1 && join {
            let now = self.dispatch.fleets.virtual_time(fleet);
            let paid = self.paid_at(tenant, at, now);
            self.change_share(tenant, at, |share| {
                share.paid = paid;
                share.tag = share.tag.max(now);
            });
        }
    }

    /// Records that one lane of the tenant no longer competes for the workers of `class`, because it has no more
    /// available jobs or the class no longer serves it. Reverses `compete`.
    pub(super) fn stop_competing(&mut self, tenant: TenantRef, class: ClassRef) {
        let fleet = self.dispatch.classes[class].fleet;
        let at = self.share_at(tenant, fleet);
        let share = &mut self.tenants[tenant].shares[at];
        share.active -= 1;
        if share.active == 0 {
            share.row.owed = 0;
            share.row.guarantee_owed = 0;
            share.row.line_time = 0;
            share.row.lines.clear();
            self.prune_shares(tenant);
            self.mark_tenant(tenant);
        }
    }

    /// Returns the index, in the tenant's `shares`, of its fair-share record for a fleet of workers, creating the
    /// record if necessary.
    pub(super) fn share_at(&mut self, tenant: TenantRef, fleet: FleetId) -> usize {
        let now = self.dispatch.fleets.virtual_time(fleet);
        let shares = &mut self.tenants[tenant].shares;
        // Shares are sorted by fleet, so that the stored row does not depend on the table positions of classes on this
        // node.
        match shares.binary_search_by_key(&fleet, |share| share.row.fleet) {
            Ok(at) => at,
            Err(at) => {
                let row = ShareRow {
                    fleet,
                    tag: now,
                    ..ShareRow::default()
                };
                shares.insert(at, Share::new(row));
                self.mark_tenant(tenant);
                at
            }
        }
    }

    /// Removes the tenant's fair-share records that carry no information: those of fleets that no longer exist, and
    /// those in which the tenant has no available or running jobs and is not ahead of the fleet's virtual time.
    fn prune_shares(&mut self, tenant: TenantRef) {
        let fleets = &self.dispatch.fleets;
        let is_needed = |share: &Share| {
            let fleet = fleets.get(share.row.fleet);
            fleet.is_some_and(|fleet| {
                share.active > 0
                    || share.running.slots > 0
                    || share.row.tag > fleet.virtual_time
                    || share.row.guarantee_tag > fleet.guarantee_time
            })
        };
        self.tenants[tenant].shares.retain(|share| is_needed(share));
    }

    /// Modifies one of a tenant's fair-share records, and updates the tenant's position in the serving order of that
    /// fleet's worker classes.
    pub(super) fn change_share(&mut self, number: TenantRef, at: usize, change: impl FnOnce(&mut ShareRow)) {
        let before = self.rank_of_share(number, &self.tenants[number].shares[at].row);
        let share = &mut self.tenants[number].shares[at].row;
        change(share);
        let fleet = share.fleet;
        let after = self.rank_of_share(number, &self.tenants[number].shares[at].row);
        if before != after {
            for ready_lanes in &self.tenants[number].places {
                let (class, slots, _) = &ready_lanes.place;
                let class = &mut self.dispatch.classes[*class];
                if class.fleet == fleet {
                    let runnable = &mut class.width_group_mut(*slots).runnable;
                    if runnable.remove(&before) {
                        runnable.insert(after);
                    }
                }
            }
        }
        self.mark_tenant(number);
    }
}
