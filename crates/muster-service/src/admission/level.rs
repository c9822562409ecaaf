//! Rejects requests that need a feature that the cluster has not activated yet.

use std::time::Duration;

use muster_core::{Core, Feature, Name, RequiredLevel, SECOND_RELEASE};
use muster_proto::v1;
use tokio::time::Instant;

use crate::api::Api;
use crate::caller::access::Access;
use crate::errors::Reason;
use crate::errors::{Error, Violation};

/// The maximum wait for a new cluster to reach its feature level, and the polling interval during that wait.
const LEVEL_WAIT: Duration = Duration::from_secs(3);
const LEVEL_POLL_INTERVAL: Duration = Duration::from_millis(50);

impl Api {
    /// Rejects the use of the request field `field` unless the cluster has activated the feature, because an older node
    /// could not read the command.
    pub(crate) async fn require_feature(
        &self,
        feature: Feature,
        field: &'static str,
        deadline: Instant,
    ) -> Result<(), Error> {
        self.check_level(Some(RequiredLevel::for_field(feature, field)), deadline)
            .await
    }

    /// Rejects a request that needs a feature that the cluster has not activated. `propose` calls this for every
    /// command, so a handler calls it only if it has an effect or a response before it proposes.
    pub(crate) async fn check_level(&self, required: Option<RequiredLevel>, deadline: Instant) -> Result<(), Error> {
        match required {
            // Boxed, because this case is rare and would enlarge the future of every call.
            Some(required) if !self.has(required.feature) => Box::pin(self.recheck_level(required, deadline)).await,
            _ => Ok(()),
        }
    }

    async fn recheck_level(&self, required: RequiredLevel, deadline: Instant) -> Result<(), Error> {
        // A new cluster goes straight to its highest level.
        self.await_second_release(deadline).await;
        let Some(field) = required.field else { return Ok(()) };
        if !self.has(required.feature) {
            self.linearize(deadline).await?;
        }
        if !self.has(required.feature) {
            let allowed = "no value until `muster cluster upgrade` has been run";
            return Err(Violation::new(Reason::OutOfRange, field, "given", allowed).into());
        }
        Ok(())
    }

    /// Whether the feature is active on this node, which may not have applied a recent upgrade yet.
    pub(crate) fn has(&self, feature: Feature) -> bool {
        self.raft().read(|core| core.has(feature))
    }

    /// Waits briefly for the feature level of the second release.
    ///
    /// A new cluster reaches this level as soon as its nodes have contacted each other. An upgraded cluster reaches it
    /// only when an operator activates it, and rejects requests that need it until then.
    pub(crate) async fn await_second_release(&self, deadline: Instant) {
        let end = deadline.min(Instant::now() + LEVEL_WAIT);
        while self.raft().read(Core::level) < SECOND_RELEASE && Instant::now() < end {
            tokio::time::sleep(LEVEL_POLL_INTERVAL).await;
        }
    }

    /// Returns the caller's name to record in the jobs that it enqueues, or `None` until the cluster has been upgraded,
    /// because release 0.2 could not read it.
    pub(crate) fn enqueuer(&self, access: &Access) -> Option<Name> {
        access.name().filter(|_| self.has(Feature::EnqueuedBy)).cloned()
    }
}

/// Returns the feature that a job in an enqueue request requires, if it uses an option that is available only after a
/// cluster upgrade.
pub(crate) fn new_enqueue_option(job: &v1::JobSpec) -> Option<RequiredLevel> {
    let max_wait = job.unique.as_ref().and_then(|unique| unique.max_wait);
    let policy = job.backoff.as_ref().and_then(|backoff| backoff.policy.as_ref());
    let list = matches!(policy, Some(v1::backoff::Policy::List(_)))
        .then_some(RequiredLevel::for_field(Feature::BackoffList, "backoff.list"));
    let on_cancel = || job.on_cancel.as_deref().and_then(new_enqueue_option);
    let on_failure = job.on_failure.as_ref();
    on_failure
        .map(|_| RequiredLevel::for_field(Feature::FailureHooks, "on_failure"))
        .or((job.fail_on_timeout == Some(true))
            .then_some(RequiredLevel::for_field(Feature::FailOnTimeout, "fail_on_timeout")))
        .or(max_wait.map(|_| RequiredLevel::for_field(Feature::UniqueMaxWait, "unique.max_wait")))
        .or(list)
        .or_else(on_cancel)
}
