//! Resolves the tenant of each job in a call, which can contain jobs for several tenants.

use std::collections::BTreeMap;

use futures::future::join_all;
use muster_core::{Name, Right, TenantId};
use muster_proto::v1;
use tokio::time::Instant;

use crate::admission::quota::count_overload_rejections;
use crate::api::Api;
use crate::caller::access::Access;
use crate::errors::Reason;
use crate::errors::{Error, Violation};
use crate::permits::Permit;
use crate::validate;

/// A tenant that owns some of the jobs in a call.
pub(crate) struct Owner {
    pub(crate) id: TenantId,
    pub(crate) name: Name,
    /// The tenant's maximum payload size.
    pub(crate) payload_bytes_max: u32,
    /// Accounts for the size of the tenant's jobs while the call is in flight.
    _permit: Permit,
}

/// The tenants that own the jobs of one call, by name. If a tenant is rejected, its error applies to all of its jobs.
pub(crate) struct Owners {
    caller: Name,
    by_name: BTreeMap<String, Result<Owner, Error>>,
}

impl Owners {
    /// Returns the tenant that owns one of the call's jobs, or the error with which that tenant was rejected.
    pub(crate) fn of(&self, job: &v1::JobSpec) -> Result<&Owner, Error> {
        match self.by_name.get(owner(job, &self.caller)) {
            Some(Ok(owner)) => Ok(owner),
            Some(Err(error)) => Err(error.clone()),
            None => Err(Error::Internal("the job has no tenant".to_owned())),
        }
    }

    pub(crate) fn is_single_tenant(&self) -> bool {
        self.by_name.len() == 1
    }
}

impl Api {
    /// Resolves the tenants of all jobs in a call, and acquires permits for the size of their jobs. Fails if all jobs
    /// belong to the caller's own tenant and that tenant is rejected.
    pub(crate) async fn owners(
        &self,
        access: &Access,
        jobs: &[v1::JobSpec],
        deadline: Instant,
    ) -> Result<Owners, Error> {
        let caller = access.tenant.clone();
        let mut totals: BTreeMap<&str, (usize, usize)> = BTreeMap::new();
        for job in jobs {
            let (count, bytes) = totals.entry(owner(job, &caller)).or_default();
            (*count, *bytes) = (*count + 1, *bytes + weight(job));
        }
        let owners = totals.into_iter().map(|(name, (count, bytes))| async move {
            let owner = self.owner(access, name, bytes, deadline).await;
            if let Err(Error::TenantOverloads { .. } | Error::Overloaded { .. }) = &owner {
                count_overload_rejections("arriving", count);
            }
            (name.to_owned(), owner)
        });
        let owners = join_all(owners).await;
        if let [(name, Err(error))] = &owners[..]
            && **name == *caller
        {
            return Err(error.clone());
        }
        Ok(Owners {
            caller,
            by_name: owners.into_iter().collect(),
        })
    }

    async fn owner(&self, access: &Access, name: &str, bytes: usize, deadline: Instant) -> Result<Owner, Error> {
        let name = validate::name("tenant", name)?;
        if name != access.tenant {
            access.check(Right::Enqueue, &name)?;
        }
        let permit = self.job_bytes().enter_with_jobs(&name, bytes)?;
        let view = self.tenant(&name, deadline).await?;
        // A stream can outlive its tenant, and a new tenant may have taken the name.
        if !access.has_role(view.id) {
            return Err(Error::TenantNotFound(name));
        }
        Ok(Owner {
            id: view.id,
            name,
            payload_bytes_max: view.settings.payload_bytes_max,
            _permit: permit,
        })
    }
}

fn owner<'a>(job: &'a v1::JobSpec, caller: &'a str) -> &'a str {
    if job.tenant.is_empty() { caller } else { &job.tenant }
}

/// Estimates the memory of a job in flight: its payload and metadata plus a fixed overhead.
fn weight(job: &v1::JobSpec) -> usize {
    const BASE: usize = 512;
    let payload = job.payload.as_ref().map_or(0, |payload| payload.data.len());
    let metadata = job.metadata.iter().map(|(key, value)| key.len() + value.len());
    BASE + payload + metadata.sum::<usize>()
}

/// Checks that all jobs belong to one tenant. An enqueue can be atomic only within a tenant, because each tenant has
/// its own quotas.
pub(crate) fn check_one_owner(jobs: &[v1::JobSpec], caller: &str) -> Result<(), Violation> {
    let first = jobs.first().map(|job| owner(job, caller));
    match jobs.iter().position(|job| Some(owner(job, caller)) != first) {
        Some(at) => Err(Violation::new(
            Reason::FieldsExclusive,
            format!("jobs[{at}].tenant"),
            validate::shown(owner(&jobs[at], caller)),
            "the tenant of the first job, because an atomic enqueue is limited to one tenant",
        )),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn atomic_enqueue_is_limited_to_one_tenant() {
        let check = |owners: &[&str], expected: Option<&str>| {
            let job = |tenant: &&str| v1::JobSpec {
                tenant: (*tenant).to_owned(),
                ..Default::default()
            };
            let jobs: Vec<_> = owners.iter().map(job).collect();
            let field = check_one_owner(&jobs, "caller").err().map(|violation| violation.field);
            assert_eq!(field.as_deref(), expected, "{owners:?}");
        };
        check(&["", "caller", ""], None);
        check(&["b", "b"], None);
        check(&["", "", "b"], Some("jobs[2].tenant"));
        check(&["b", ""], Some("jobs[1].tenant"));
    }
}
