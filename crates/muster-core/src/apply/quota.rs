//! Enforces tenant quotas.

use std::collections::HashMap;

use crate::collections::refs::{JobRef, TenantRef};
use crate::core::Core;
use crate::jobs::job::JobSpec;
use crate::memory::Demand;
use crate::protocol::hash::FixedState;
use crate::protocol::ids::Timestamp;
use crate::protocol::reply::Refusal;
use crate::tenants::gcra;
use crate::tenants::quota::{Quota, QuotaUse};

/// What the earlier items of an all-or-nothing call would use, by tenant: all in all, and of their own.
#[derive(Default)]
pub(super) struct Planned {
    quotas: HashMap<TenantRef, (QuotaUse, (u64, u64)), FixedState>,
    demand: Demand,
    /// The memory of a job that finishes before the items are accepted.
    freed: u64,
}

impl Core {
    /// Rejects a job that exceeds its tenant's share of memory or its quota. Changes nothing. `instead_of`: a live job that it replaces.
    pub(super) fn check_quota(
        &self,
        tenant: TenantRef,
        spec: &JobSpec,
        instead_of: Option<JobRef>,
    ) -> Result<(), Refusal> {
        let owner = &self.tenants[tenant];
        let freed = instead_of.map_or(0, |number| self.jobs[number].spec.memory());
        self.check_memory(owner.row.id, self.demand_of(owner.row.id, spec).less(freed))?;
        let quota = &owner.row.settings.quota;
        if quota.is_unbounded() {
            return Ok(());
        }
        let mut used = owner.quota_use();
        if let Some(number) = instead_of {
            used.jobs -= 1;
            used.bytes -= self.jobs[number].spec.bytes();
        }
        let admitted = quota.admit(&mut used, (0, 0), self.bytes_of_new(tenant, spec), self.meta.now);
        admitted.map_err(|excess| Refusal::QuotaExceeded {
            tenant: owner.row.name.clone(),
            excess,
        })
    }

    /// The same for an item of a call of which all or none are accepted. `takes_place`: of a live job, whose bytes go on counting here.
    pub(super) fn plan_quota(
        &self,
        tenant: TenantRef,
        spec: &JobSpec,
        takes_place: bool,
        planned: &mut Planned,
    ) -> Result<(), Refusal> {
        let owner = &self.tenants[tenant];
        planned.demand = planned.demand + self.demand_of(owner.row.id, spec);
        self.check_memory(owner.row.id, planned.demand.less(planned.freed))?;
        let quota = &owner.row.settings.quota;
        if quota.is_unbounded() {
            return Ok(());
        }
        let (used, own) = planned
            .quotas
            .entry(tenant)
            .or_insert_with(|| (owner.quota_use(), (0, 0)));
        used.jobs -= u64::from(takes_place);
        let bytes = self.bytes_of_new(tenant, spec);
        let admitted = quota.admit(used, *own, bytes, self.meta.now);
        *own = (own.0 + 1, own.1.saturating_add(bytes));
        admitted.map_err(|excess| Refusal::QuotaExceeded {
            tenant: owner.row.name.clone(),
            excess,
        })
    }

    /// What a job counts for once it is accepted: it may get an event at once.
    fn bytes_of_new(&self, tenant: TenantRef, spec: &JobSpec) -> u64 {
        let event = self.waits.kept_for(self.tenants[tenant].row.id, spec, self.meta.now);
        spec.bytes() + event.map_or(0, |event| event.bytes() as u64)
    }

    /// A plan that begins when this live job has ended.
    pub(super) fn planned_without(&self, number: JobRef) -> Planned {
        let job = &self.jobs[number];
        let tenant = self.dispatch.lanes()[job.lane].tenant;
        let mut used = self.tenants[tenant].quota_use();
        used.jobs -= 1;
        used.bytes -= job.spec.bytes();
        Planned {
            quotas: HashMap::from_iter([(tenant, (used, (0, 0)))]),
            demand: Demand::default(),
            freed: job.spec.memory_as_child(),
        }
    }

    /// Counts an accepted job for the enqueue rate. Jobs and bytes follow from the jobs that are there.
    pub(crate) fn take_enqueue_token(&mut self, tenant: TenantRef) {
        let now = self.meta.now;
        let row = &mut self.tenants[tenant].row;
        if let Some(rate) = &row.settings.quota.enqueue_rate {
            row.enqueue_arrival = gcra::take(rate, row.enqueue_arrival, now, 1);
        }
    }
}

/// The state of the enqueue rate under a new quota.
pub(super) fn converted(old: &Quota, new: &Quota, arrival: u128, now: Timestamp) -> u128 {
    gcra::convert(old.enqueue_rate.as_ref(), new.enqueue_rate.as_ref(), arrival, now)
}
