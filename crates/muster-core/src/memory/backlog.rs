//! The limit on the backlog, which is the size of all live jobs, whether they are resident or cold.
//!
//! Tenants share `backlog_limit` for the jobs that they enqueue. Accepted jobs grow, by errors, steps and children, into
//! a separate pool that the tenants share in the same way.

use serde::{Deserialize, Serialize};

use super::budget::Claim;
use crate::collections::refs::TenantRef;
use crate::core::Core;
use crate::protocol::ids::{Name, TenantId};
use crate::protocol::reply::Refusal;

/// The least space beyond the pool for the output of running jobs. It holds the copies of the largest event.
const RESULTS_MIN: u64 = 96 << 20;

/// The reason why a tenant's backlog may not grow. All numbers are in bytes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error(
    "the backlog of tenant {tenant:?} is full: its live jobs use {held} bytes and the request needs {wanted} more, but its \
     share of backlog_limit ({limit} bytes) is {allowed}; run or cancel jobs, or raise the limit"
)]
pub struct BacklogShortage {
    /// The tenant whose request was rejected.
    pub tenant: Name,
    /// The size of the tenant's backlog.
    pub held: u64,
    /// The additional size that the request needs.
    pub wanted: u64,
    /// The size that the tenant's backlog may have.
    pub allowed: u64,
    /// The limit for the backlog of all tenants.
    pub limit: u64,
}

impl Core {
    /// Checks whether the tenant's backlog may grow by `wanted` bytes. A `limit` of 0 means unlimited.
    pub(crate) fn admit_to_backlog(
        &self,
        limit: u64,
        tenant: TenantId,
        claim: Claim,
        wanted: u64,
    ) -> Result<(), Refusal> {
        let Some(owner) = self.tenant_by_id(tenant).filter(|_| limit != 0 && wanted != 0) else {
            return Ok(());
        };
        let (held, mut others) = (owner.backlog.size.total(), self.backlog.size);
        others -= owner.backlog.size;
        let room = limit
            .saturating_sub(others.enqueued)
            .min(self.legacy_backlog_room(limit, others));
        let growth = if claim == Claim::New {
            0
        } else {
            owner.backlog.size.growth
        };
        let allowed = claim.allowance(room, limit) + growth;
        if held + wanted <= allowed {
            return Ok(());
        }
        let tenant = owner.row.name.clone();
        Err(Refusal::BacklogFull(Box::new(BacklogShortage {
            tenant,
            held,
            wanted,
            allowed,
            limit,
        })))
    }

    /// Checks that a tenant's accepted jobs may grow by `wanted` bytes.
    pub(crate) fn check_growth(&self, tenant: TenantRef, claim: Claim, wanted: u64) -> Result<(), Refusal> {
        let (limit, all) = (self.entry.memory.map_or(0, |budget| budget.backlog), self.backlog.size);
        if limit == 0 || wanted == 0 || all.growth + wanted <= limit {
            return Ok(());
        }
        let own = self.tenants[tenant].backlog.size;
        // Enqueued jobs beyond a lowered limit do not shrink the pool, because they need it in order to finish.
        let pool = (limit / 2).saturating_mul(5).saturating_sub(all.enqueued.min(limit));
        // Starts stop within the pool, but the attempts that are running by then must not lose their work.
        let results = if matches!(claim, Claim::Wait | Claim::Progress) {
            (limit / 2).max(RESULTS_MIN)
        } else {
            0
        };
        // The running jobs of other tenants can overshoot the pool, so admission reserves a part that they cannot take.
        let reserved = own.enqueued.min(limit) + limit / 64 + results / 32;
        let room = pool
            .saturating_add(results)
            .saturating_sub(all.growth - own.growth)
            .max(reserved);
        let allowed = claim.part_of(room);
        if own.growth + wanted <= allowed {
            return Ok(());
        }
        Err(Refusal::BacklogFull(Box::new(BacklogShortage {
            tenant: self.tenants[tenant].row.name.clone(),
            held: own.total(),
            wanted,
            allowed: own.enqueued + allowed,
            limit,
        })))
    }

    /// Returns whether a tenant's jobs could grow by as much again as they have so far.
    #[inline]
    pub(super) fn may_double_growth(&self, tenant: TenantRef) -> bool {
        let growth = self.tenants[tenant].backlog.size.growth;
        growth == 0 || self.check_growth(tenant, Claim::Derived, growth).is_ok()
    }

    /// Checks that a tenant may add data that no job needs in order to finish, such as stack traces.
    pub(crate) fn check_optional_growth(&self, tenant: TenantRef, wanted: u64) -> Result<(), Refusal> {
        let limit = self.entry.memory.map_or(0, |budget| budget.backlog);
        if self.backlog_bytes() < limit {
            return Ok(());
        }
        self.admit_to_backlog(limit, tenant.id(), Claim::New, wanted)
    }
}
