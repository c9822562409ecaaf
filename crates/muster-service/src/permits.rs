//! Limits the work in flight, so that a flood of calls is rejected before it exhausts memory. The tenant that causes
//! the flood is rejected first.

use std::sync::Arc;
use std::time::Duration;

use muster_core::Name;
use muster_raft::{Shareholder, Shares, beyond_share};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::errors::Error;

/// Limits the calls or bytes in flight for one category of API calls, and each tenant's share of that limit. Cheap to
/// clone.
#[derive(Clone)]
pub struct Permits(Arc<Inner>);

struct Inner {
    what: &'static str,
    limit: usize,
    retry_after: Duration,
    permits: Arc<Semaphore>,
    shares: Shares<1>,
}

/// A permit that a call holds while it is in flight.
pub struct Permit {
    _permit: OwnedSemaphorePermit,
    _usage: TenantUsage,
}

/// One permit's contribution to its tenant's usage of the pool. Released on drop.
struct TenantUsage {
    pool: Permits,
    holder: Shareholder,
    weight: usize,
}

impl Drop for TenantUsage {
    fn drop(&mut self) {
        self.pool.0.shares.subtract(self.holder, [self.weight]);
    }
}

impl Permits {
    /// Creates `limit` permits. `what` names the limited resource in errors.
    pub fn new(what: &'static str, limit: usize, retry_after: Duration) -> Self {
        Self(Arc::new(Inner {
            what,
            limit,
            retry_after,
            permits: Arc::new(Semaphore::new(limit)),
            shares: Shares::default(),
        }))
    }

    /// Acquires a permit for a call that carries no new jobs. Fails if the node's limit or the tenant's share of it has
    /// been reached.
    pub(crate) fn enter(&self, tenant: &Name) -> Result<Permit, Error> {
        self.enter_as(("others", tenant), tenant, 1)
    }

    /// Acquires a permit of the given weight for a call that carries jobs.
    ///
    /// These calls are counted separately, so that a flood of jobs does not lock out the same tenant's workers and
    /// cancellations. A call that exceeds the whole limit is admitted only while no other call is in flight.
    pub fn enter_with_jobs(&self, tenant: &Name, weight: usize) -> Result<Permit, Error> {
        self.enter_as(("jobs", tenant), tenant, weight)
    }

    /// Acquires a permit for `holder`, which may hold at most [`muster_raft::SHARE`] times the remaining capacity. As
    /// with the memory of live jobs, a holder that floods the node leaves a fifth to the others.
    fn enter_as(&self, holder: (&str, &Name), tenant: &Name, weight: usize) -> Result<Permit, Error> {
        let pool = &*self.0;
        let weight = weight.min(pool.limit);
        let holder = pool.shares.holder(holder);
        let [held] = pool.shares.add(holder, [weight]);
        let usage = TenantUsage {
            pool: self.clone(),
            holder,
            weight,
        };
        let free = pool.permits.available_permits();
        if weight <= free
            && let Some(allowed) = beyond_share(held, weight, free)
        {
            return Err(Error::TenantOverloads {
                tenant: tenant.clone(),
                what: pool.what,
                value: held,
                limit: allowed.min(pool.limit),
                retry_after: pool.retry_after,
            });
        }
        let permit = pool
            .permits
            .clone()
            .try_acquire_many_owned(u32::try_from(weight).unwrap_or(u32::MAX));
        let permit = permit.map_err(|_| Error::Overloaded {
            what: pool.what,
            value: pool.limit.saturating_sub(free),
            limit: pool.limit,
            retry_after: pool.retry_after,
        })?;
        Ok(Permit {
            _permit: permit,
            _usage: usage,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::errors::Reason;

    const SOON: Duration = Duration::from_millis(100);

    #[test]
    fn call_over_limit_is_rejected_with_retry_delay() {
        let pool = Permits::new("calls", 1, SOON);
        let tenant = Name::from("acme");
        let first = pool.enter(&tenant).expect("room for one");
        let error = pool.enter(&tenant).err().expect("full");
        assert_eq!(error.reason(), Reason::Overloaded);
        assert_eq!(error.retry_after(), Some(SOON));
        drop(first);
        assert!(pool.enter(&tenant).is_ok());
    }

    #[test]
    fn weights_add_up() {
        let pool = Permits::new("bytes of jobs", 100, SOON);
        let tenant = Name::from("acme");
        let first = pool.enter_with_jobs(&tenant, 60).expect("room");
        let error = pool.enter_with_jobs(&tenant, 41).err().expect("101");
        assert_eq!(
            error.to_string(),
            "this node has 60 bytes of jobs in flight, and its limit is 100"
        );
        assert!(pool.enter_with_jobs(&tenant, 40).is_ok());
        drop(first);
        assert!(pool.enter_with_jobs(&tenant, 1_000).is_ok(), "alone");
    }

    #[test]
    fn flooding_tenant_leaves_capacity_for_others() {
        let pool = Permits::new("calls", 1_000, SOON);
        let (greedy, quiet) = (Name::from("greedy"), Name::from("quiet"));
        let enqueue = |tenant| pool.enter_with_jobs(tenant, 1);
        let mut held: Vec<_> = (0..1_000).map_while(|_| enqueue(&greedy).ok()).collect();
        assert!((795..=805).contains(&held.len()), "{}", held.len());
        let error = enqueue(&greedy).err().expect("it has its part");
        assert_eq!((error.reason(), error.retry_after()), (Reason::Overloaded, Some(SOON)));
        let message = error.to_string();
        assert!(message.contains("tenant greedy has 800 calls in flight"), "{message}");
        let others: Vec<_> = (0..40).map_while(|_| enqueue(&quiet).ok()).collect();
        assert_eq!(others.len(), 40);
        let cancels: Vec<_> = (0..40).map_while(|_| pool.enter(&greedy).ok()).collect();
        assert_eq!(cancels.len(), 40, "they end what floods");
        held.truncate(100);
        assert!(enqueue(&greedy).is_ok(), "there is room again");
    }
}
