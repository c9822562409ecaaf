//! Guaranteed slots.
//!
//! A tenant that uses fewer slots than its guarantee, across all fleets, is served before all other tenants. Unused
//! slots are lent to others and return as attempts end.
//!
//! Tenants below their guarantees share as in `fair.rs`, but with `guarantee_tag` and `guarantee_time`, to which only
//! guaranteed starts are charged. Usage beyond the charge is added in full when the attempt ends, even if the tag was
//! raised in the meantime.
//!
//! The normal tag is also charged, because a guarantee is a minimum share and not an addition. The fleet's virtual time
//! does not advance, because waiting tenants would lose their deficits. The normal tag can therefore lead the fleet, by
//! at most twice the charge for the running attempts plus one more. Once the tenant's share exceeds its guarantee, it
//! receives that share within about the duration of those attempts.
//!
//! Tags are persisted. Whether a tenant is below its guarantee is derived from its settings and running jobs.

use super::class::TenantRank;
use super::fair::share_of;
use super::fleets::FleetId;
use crate::collections::refs::TenantRef;
use crate::core::Core;
use crate::level::Feature;
use crate::protocol::ids::Millis;
use crate::storage::row::ShareRow;
use crate::tenants::tenant::Share;

impl Core {
    /// Returns whether the tenant's running jobs use fewer slots than it is guaranteed.
    pub(super) fn is_below_guarantee(&self, number: TenantRef) -> bool {
        let tenant = &self.tenants[number];
        tenant.running_slots < u64::from(tenant.row.settings.guaranteed_slots)
    }

    /// Returns the sort key that decides when the tenant is served, relative to the other tenants of a fleet of
    /// workers.
    pub(crate) fn tenant_rank(&self, number: TenantRef, fleet: FleetId) -> TenantRank {
        let shares = &self.tenants[number].shares;
        match shares.iter().find(|share| share.row.fleet == fleet) {
            Some(share) => self.rank_of_share(number, &share.row),
            None => tenant_rank(number, self.is_below_guarantee(number), &ShareRow::default()),
        }
    }

    pub(super) fn rank_of_share(&self, number: TenantRef, share: &ShareRow) -> TenantRank {
        tenant_rank(number, self.is_below_guarantee(number), share)
    }

    /// Adjusts the number of slots that the tenant is using when one of its jobs starts or stops running.
    pub(super) fn change_running_slots(&mut self, number: TenantRef, change: i64) {
        let was_below = self.is_below_guarantee(number);
        let slots = &mut self.tenants[number].running_slots;
        *slots = slots.saturating_add_signed(change);
        self.follow_guarantee(number, was_below);
    }

    /// Updates the tenant's position in the serving order of every worker class if its slot usage has crossed its
    /// guaranteed number of slots. `was_below` is true if it was below the guarantee before.
    fn follow_guarantee(&mut self, number: TenantRef, was_below: bool) {
        if self.is_below_guarantee(number) == was_below {
            return;
        }
        let tenant = &self.tenants[number];
        for ready_lanes in &tenant.places {
            let (class, slots, _) = &ready_lanes.place;
            let class = &mut self.dispatch.classes[*class];
            let own = |share: &&Share| share.row.fleet == class.fleet;
            let Some(share) = tenant.shares.iter().find(own) else {
                continue;
            };
            let [before, after] = [was_below, !was_below].map(|below| tenant_rank(number, below, &share.row));
            let runnable = &mut class.width_group_mut(*slots).runnable;
            if runnable.remove(&before) {
                runnable.insert(after);
            }
        }
    }

    /// Updates the tenant's position in the serving order after its slot guarantee may have changed, and resets its
    /// fair-queueing tags for guaranteed starts if it no longer has a guarantee.
    pub(super) fn guarantee_changed(&mut self, number: TenantRef, was_below: bool) {
        self.follow_guarantee(number, was_below);
        let tenant = &mut self.tenants[number];
        if tenant.row.settings.guaranteed_slots == 0 {
            for share in &mut tenant.shares {
                share.row.guarantee_tag = 0;
                share.row.guarantee_owed = 0;
            }
        }
    }

    /// Charges a job that starts under the tenant's slot guarantee to the separate fair-queueing tag for such starts,
    /// and advances the fleet's corresponding virtual time.
    pub(super) fn charge_guarantee(&mut self, number: TenantRef, at: usize, fleet: FleetId, cost: Millis) {
        let weight = self.tenants[number].row.settings.weight;
        let time = self.dispatch.fleets.guarantee_time(fleet);
        let mut start = time;
        self.change_share(number, at, |share| {
            start = share.guarantee_tags().charge(time, share_of(cost, weight));
        });
        if start > time {
            self.dispatch.fleets.set_guarantee_time(fleet, start);
        }
    }

    /// Returns the upper bound for the tenant's normal fair-queueing tag after a start under its slot guarantee that
    /// costs `cost`. The bound limits how far the tag can lead the fleet's virtual time.
    pub(super) fn tag_max(&self, number: TenantRef, at: usize, cost: Millis) -> u64 {
        let tenant = &self.tenants[number];
        let share = &tenant.shares[at];
        // Allow for one more attempt: a single attempt often runs twice as long as its kind's mean, and usage above the
        // bound is never charged.
        let spare = if self.has(Feature::GuaranteeMargin) { cost } else { 0 };
        let charged = share.running.charged().saturating_add(spare);
        let ahead = share_of(charged.saturating_mul(2), tenant.row.settings.weight);
        self.dispatch.fleets.virtual_time(share.row.fleet).saturating_add(ahead)
    }
}

fn tenant_rank(number: TenantRef, below: bool, share: &ShareRow) -> TenantRank {
    let tag = if below { share.guarantee_tag } else { share.tag };
    (!below, tag, number)
}
