//! Admission checks for a tenant's jobs that are accepted atomically with a workflow, report, batch or event.

use muster_core::{JobSpec, TenantView};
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

    /// Like [`Api::check_memory_budget`], with the given backlog limit; 0 leaves that check to `apply`.
    pub(crate) fn check_budget(&self, owner: &TenantView, jobs: &[JobSpec], backlog_limit: u64) -> Result<(), Error> {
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
        self.prepare_within(self.raft().memory().backlog_limit, owner, jobs, deadline)
            .await
    }

    /// Like [`Api::prepare`], with the given backlog limit; 0 leaves that check to `apply`.
    pub(crate) async fn prepare_within(
        &self,
        backlog_limit: u64,
        owner: &TenantView,
        jobs: &mut [JobSpec],
        deadline: Instant,
    ) -> Result<(), Error> {
        self.check_level(jobs.iter().find_map(JobSpec::required_level), deadline)
            .await?;
        self.plan_uploads(owner, jobs);
        self.check_budget(owner, jobs, backlog_limit)?;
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
