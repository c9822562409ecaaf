//! Paces the jobs whose success enqueues follow-up jobs.
//!
//! A follow-up job that waits for an event should exist soon after its parent has run, so the parent does not start unless
//! there is room. A handler's output is unknown until its report, so the recent reports of its kind serve as the estimate.

use super::Claim;
use super::pacing::RECHECK_AFTER;
use crate::collections::refs::{JobRef, LaneRef, TenantRef};
use crate::core::Core;
use crate::jobs::job::{JobSpec, Origin};
use crate::level::Feature;
use crate::protocol::hash::digest;
use crate::protocol::ids::Name;
use crate::tenants::kind::Kind;
use crate::tenants::tenant::Tenant;

/// The number of a tenant's kinds that can be stopped for exhausting the backlog.
const OVERGROWN_MAX: usize = 1_024;
/// The number of a tenant's kinds that can have a reservation.
const RESERVATIONS_MAX: usize = 32;
/// A reservation shrinks by `1 / DECAY` with each success that needs less.
const DECAY: u64 = 64;
/// The same for each recheck of an idle kind whose reservation is too large, although its tenant is not short of memory.
const IDLE_DECAY: u64 = 1_024;

impl Tenant {
    /// Returns the kinds with live jobs and a reservation, each with the bytes per running job.
    pub(super) fn reserving_kinds(&self) -> impl Iterator<Item = (&Kind, u64)> {
        let reservations = self.row.reservations.iter();
        let kinds =
            reservations.filter_map(|(name, bytes)| Some((&self.kinds[*self.kinds.numbers().get(name)?], *bytes)));
        kinds.filter(|(kind, _)| kind.lanes > 0)
    }
}

impl Core {
    /// Returns whether a job that is being admitted is part of its parent's success. Such a job is accepted whenever
    /// it can wait on disk.
    pub(crate) fn is_follow_up(&self, spec: &JobSpec) -> bool {
        self.entry.claim == Claim::Progress && spec.origin == Origin::Parent && spec.parent_step().is_none()
    }

    /// Updates the reservation of a job's kind from the `children` of its success report.
    #[inline]
    pub(crate) fn update_reservation(&mut self, parent: JobRef, children: &[JobSpec]) {
        let tenant = self.tenant_of_job(parent);
        if (children.is_empty() && self.tenants[tenant].row.reservations.is_empty()) || !self.has(Feature::Pacing) {
            return;
        }
        let needed = self.memory_for_follow_ups(tenant, parent, children);
        let kind = &self.tenants[tenant].kinds[self.dispatch.lanes()[self.jobs[parent].lane].kind];
        let (name, gate) = (kind.name.clone(), kind.gate);
        self.shrink_reservation(tenant, name, DECAY, needed);
        self.resume_starts(gate);
    }

    /// Shrinks a kind's reservation by `1 / decay`, but makes it at least `needed`.
    fn shrink_reservation(&mut self, tenant: TenantRef, kind: Name, decay: u64, needed: u64) {
        let reservations = &mut self.tenants[tenant].row.reservations;
        let position = reservations.iter().position(|(other, _)| *other == kind);
        let before = position.map_or(0, |position| reservations.remove(position).1);
        let bytes = needed.max(before - before.div_ceil(decay));
        if bytes > 0 {
            reservations.insert(0, (kind, bytes));
            reservations.truncate(RESERVATIONS_MAX);
        }
        self.mark_tenant(tenant);
    }

    /// Returns the memory that a success needs for children that cannot wait on disk, beyond that of its own job.
    fn memory_for_follow_ups(&mut self, tenant: TenantRef, parent: JobRef, children: &[JobSpec]) -> u64 {
        let needed = self.with_claim(Claim::Progress, |core| {
            let mut needed = 0;
            for child in children {
                core.load_key_holders(tenant, child);
                let holder = core.key_holder(tenant, child);
                if holder.is_none() || holder == child.parent() {
                    needed += core.demand_of(tenant.id(), child).memory;
                }
            }
            needed
        });
        needed.saturating_sub(self.jobs[parent].pinned_size())
    }

    /// Pauses the lane's kind and returns true, unless there is memory for the follow-up jobs of its next job and of the
    /// tenant's running jobs.
    #[inline]
    pub(super) fn pause_for_follow_ups(&mut self, lane: LaneRef) -> bool {
        let lane = &self.dispatch.lanes()[lane];
        let (tenant, owner) = (lane.tenant, &self.tenants[lane.tenant]);
        let Some((name, own)) = owner
            .row
            .reservations
            .iter()
            .find(|(name, _)| *name == owner.kinds[lane.kind].name)
        else {
            return false;
        };
        let reserved: u64 = owner.reserving_kinds().map(|(kind, bytes)| kind.running * bytes).sum();
        if self.check_claim(tenant, Claim::Wait, reserved + own).is_ok() {
            return false;
        }
        let name = name.clone();
        self.pause_starts(tenant, Some(&name), RECHECK_AFTER);
        // One exceptionally large report must not stop its kind permanently.
        if reserved == 0 && self.has_room(tenant, Claim::Derived) {
            self.shrink_reservation(tenant, name, IDLE_DECAY, 0);
        }
        true
    }

    /// Stops the kind of a finished job if its follow-up jobs have exhausted the backlog. Other kinds continue and make room.
    pub(crate) fn stop_if_overgrown(&mut self, tenant: TenantRef, parent: &JobSpec) {
        let is_exhausted = self.has(Feature::Pacing) && self.check_growth(tenant, Claim::Wait, 1).is_err();
        let (kind, overgrown) = (digest(&parent.kind), &mut self.tenants[tenant].row.overgrown);
        if is_exhausted != overgrown.contains(&kind) {
            overgrown.retain(|other| *other != kind);
            overgrown.truncate(OVERGROWN_MAX);
            overgrown.extend(is_exhausted.then_some(kind));
            self.mark_tenant(tenant);
        }
    }
}
