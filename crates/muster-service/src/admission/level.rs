//! Rejects requests that need a higher feature level.

use muster_core::{Backoff, Core, Feature, JobSpec, Name, THIRD_RELEASE, WorkflowJob};
use muster_proto::v1;
use tokio::time::Instant;

use crate::api::Api;
use crate::caller::access::Access;
use crate::errors::Reason;
use crate::errors::{Error, Violation};

impl Api {
    /// Rejects the use of `field` unless the cluster has been upgraded, because release 0.2 could not read the command.
    pub(crate) async fn require_upgrade(&self, field: &str, deadline: Instant) -> Result<(), Error> {
        self.require_level(THIRD_RELEASE, field, deadline).await
    }

    /// Rejects the use of `field` unless the feature is active, because an older node could not read the command.
    pub(crate) async fn require_feature(&self, feature: Feature, field: &str, deadline: Instant) -> Result<(), Error> {
        self.require_level(feature.level(), field, deadline).await
    }

    async fn require_level(&self, level: u32, field: &str, deadline: Instant) -> Result<(), Error> {
        // A new cluster goes straight to its highest level.
        self.await_second_release(deadline).await;
        if self.raft().read(Core::level) < level {
            self.linearize(deadline).await?;
        }
        if self.raft().read(Core::level) < level {
            let allowed = "no value until `muster cluster upgrade` has been run";
            return Err(Violation::new(Reason::OutOfRange, field, "given", allowed).into());
        }
        Ok(())
    }

    /// The name that a caller's jobs record. Release 0.2 could not read it.
    pub(crate) fn enqueuer(&self, access: &Access) -> Option<Name> {
        access
            .name()
            .filter(|_| self.raft().read(Core::level) >= THIRD_RELEASE)
            .cloned()
    }

    /// Rejects jobs with options that need the upgrade.
    pub(crate) async fn require_upgrade_for(&self, jobs: &[JobSpec], deadline: Instant) -> Result<(), Error> {
        match jobs.iter().find_map(new_option) {
            Some(field) => self.require_upgrade(field, deadline).await,
            None => Ok(()),
        }
    }
}

fn new_option(spec: &JobSpec) -> Option<&'static str> {
    let max_wait = spec.unique().filter(|unique| unique.max_wait != 0);
    let condition = spec.member().and_then(WorkflowJob::condition);
    let on_cancel = || spec.extras.as_ref()?.on_cancel.as_deref().and_then(new_option);
    let list = matches!(spec.options.backoff, Backoff::List { .. }).then_some("backoff.list");
    max_wait
        .map(|_| "unique.max_wait")
        .or(condition.map(|_| "when"))
        .or(list)
        .or_else(on_cancel)
}

/// Returns an option of a job in an enqueue request that needs the upgrade.
pub(crate) fn new_enqueue_option(job: &v1::JobSpec) -> Option<&'static str> {
    let max_wait = job.unique.as_ref().and_then(|unique| unique.max_wait);
    let policy = job.backoff.as_ref().and_then(|backoff| backoff.policy.as_ref());
    let list = matches!(policy, Some(v1::backoff::Policy::List(_))).then_some("backoff.list");
    let on_cancel = || job.on_cancel.as_deref().and_then(new_enqueue_option);
    max_wait.map(|_| "unique.max_wait").or(list).or_else(on_cancel)
}
