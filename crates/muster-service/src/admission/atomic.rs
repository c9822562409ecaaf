//! Admission checks for a tenant's jobs that are accepted atomically with a workflow, report, batch or event.

use muster_core::{Feature, JobSpec, TenantView};
use muster_object_storage::Payloads;
use tokio::time::Instant;

use crate::api::Api;
use crate::caller::access::Access;
use crate::errors::Error;
use crate::validate::Context;

impl Api {
    /// Returns the context for validating new jobs of the tenant `owner`: the current time, its payload limit and the
    /// caller's name.
    pub(crate) fn validation_context(&self, owner: &TenantView, access: &Access) -> Context {
        let mut context = Context::new(self.raft().clock(), 0);
        context.use_tenant(&owner.name, owner.settings.payload_bytes_max);
        context.enqueued_by = self.enqueuer(access);
        context
    }

    /// Checks that the jobs fit into the tenant's share of the memory for live jobs.
    pub(crate) fn check_memory_budget(&self, owner: &TenantView, jobs: &[JobSpec]) -> Result<(), Error> {
        self.check_budget(owner, jobs, self.raft().memory().backlog_limit)
    }

    /// Checks jobs that may continue accepted work. Only `apply` knows by how much they may exceed their tenant's share.
    pub(crate) fn check_continuation(&self, owner: &TenantView, jobs: &[JobSpec]) -> Result<(), Error> {
        if self.has(Feature::Pacing) {
            Ok(())
        } else {
            self.check_budget(owner, jobs, 0)
        }
    }

    fn check_budget(&self, owner: &TenantView, jobs: &[JobSpec], backlog_limit: u64) -> Result<(), Error> {
        self.require_writable()?;
        let limit = self.raft().memory().limit;
        let admitted = self.raft().read(|core| {
            let wanted = jobs.iter().map(|spec| core.memory_needed(owner.id, spec)).sum();
            core.memory_budget(limit, backlog_limit)
                .map_or(Ok(()), |budget| core.admit_memory(budget, owner.id, wanted))
        });
        Ok(admitted?)
    }

    /// Prepares jobs that are to be accepted atomically: checks the cluster's feature level and the tenant's memory
    /// budget, and then uploads their large payloads.
    pub(crate) async fn prepare(
        &self,
        owner: &TenantView,
        jobs: &mut [JobSpec],
        deadline: Instant,
    ) -> Result<(), Error> {
        self.prepare_with(Self::check_memory_budget, owner, jobs, deadline)
            .await
    }

    /// Like [`Api::prepare`], with another check of the memory budget.
    pub(crate) async fn prepare_with(
        &self,
        check: fn(&Self, &TenantView, &[JobSpec]) -> Result<(), Error>,
        owner: &TenantView,
        jobs: &mut [JobSpec],
        deadline: Instant,
    ) -> Result<(), Error> {
        self.check_level(jobs.iter().find_map(JobSpec::required_level), deadline)
            .await?;
        self.plan_uploads(owner, jobs);
        check(self, owner, jobs)?;
        self.store_all(jobs, deadline).await
    }

    /// Assigns a location in the object store to each payload that is too large for the log.
    pub(crate) fn plan_uploads(&self, owner: &TenantView, jobs: &mut [JobSpec]) {
        for spec in jobs {
            if spec.payload.data.len() > owner.settings.payload_bytes_max as usize {
                Payloads::plan(spec, self.raft().status().cluster, owner.id, self.raft().clock());
            }
        }
    }
}
