//! The jobs that the cluster enqueues when another job is cancelled or fails.

use std::time::Duration;

use muster_proto::v1;
use muster_proto::v1::cluster_service_client::ClusterServiceClient;
use tokio::time::Instant;
use tonic::Code;

use crate::client::Client;
use crate::connection::rpc::rpc;
use crate::duration::{FOREVER, after};
use crate::error::{Error, Result, needs_level_6};
use crate::jobs::definition::{JSON, Job, RawJob, json_of};
use crate::jobs::options::Enqueue;

/// The feature level of release 0.5.
pub(crate) const LEVEL_6: u32 = 6;
/// The prefixes of the versions that ignore `on_failure`.
const OLD_VERSIONS: [&str; 4] = ["0.1.", "0.2.", "0.3.", "0.4."];
/// How long one node's version counts for the cluster. The client may later reach an older node.
const VERSION_CHECK_VALIDITY: Duration = Duration::from_secs(10);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Hook {
    job: RawJob,
    options: Enqueue,
    /// True if the hook receives the payload of the job that it belongs to.
    shares_payload: bool,
}

impl Hook {
    pub(super) fn raw(job: RawJob, options: Enqueue) -> Box<Self> {
        Box::new(Self {
            job,
            options,
            shares_payload: false,
        })
    }

    /// Creates a hook of the type `J`. Without a `payload`, it shares that of its job.
    fn of<J: Job>(payload: Option<bytes::Bytes>, options: Enqueue) -> Box<Self> {
        Box::new(Self {
            shares_payload: payload.is_none(),
            job: RawJob {
                kind: J::KIND.to_owned(),
                schema_version: J::VERSION,
                payload: payload.unwrap_or_default(),
                content_type: JSON.to_owned(),
            },
            options: options.with_defaults_of::<J>(),
        })
    }

    pub(super) fn typed<J: Job>(job: &J, options: Enqueue) -> Result<Box<Self>> {
        Ok(Self::of::<J>(Some(json_of(job)?), options))
    }

    pub(super) fn sharing_payload<J: Job>() -> Box<Self> {
        Self::of::<J>(None, Enqueue::new())
    }

    pub(super) fn shares_payload(&self) -> bool {
        self.shares_payload
    }

    /// Builds the hook's specification, which has no ID because the cluster assigns one. `payload` is that of its job.
    pub(super) fn into_spec(self, id_field: &'static str, payload: &v1::Payload) -> Result<Box<v1::JobSpec>> {
        if self.options.has_id() {
            return Err(Error::Invalid {
                field: id_field,
                message: "must not be set, because the cluster assigns the ID".to_owned(),
            });
        }
        let (_, mut spec) = self.options.raw(self.job)?;
        spec.id.clear();
        if self.shares_payload {
            spec.payload = Some(payload.clone());
        }
        Ok(Box::new(spec))
    }
}

/// Returns the error for an `on_failure` job in a cluster that would ignore it.
pub(crate) fn failure_hooks_unsupported() -> Error {
    let mut error = needs_level_6("`on_failure` jobs");
    if let Error::NotDone(reason) = &mut error {
        reason.field = Some("on_failure".to_owned());
    }
    error
}

/// Returns true if one of the jobs has an `on_failure` job.
pub(crate) fn has_failure_hook<'a>(jobs: impl IntoIterator<Item = &'a v1::JobSpec>) -> bool {
    jobs.into_iter().any(|job| job.on_failure.is_some())
}

impl Client {
    /// Fails if a request has an `on_failure` job that a node of release 0.4 could silently ignore.
    pub(crate) async fn check_failure_hooks(&self, has_hook: bool) -> Result<()> {
        let is_checked = || {
            self.hooks_checked_until()
                .lock()
                .is_some_and(|until| Instant::now() < until)
        };
        if !has_hook || self.interceptor().is_some() || is_checked() {
            return Ok(());
        }
        // Boxed, so that the futures of other calls stay small.
        let valid_for = Box::pin(self.check_cluster_for_hooks()).await?;
        *self.hooks_checked_until().lock() = Some(after(Instant::now(), valid_for));
        Ok(())
    }

    /// Fails if the cluster could ignore an `on_failure` job. Returns how long the check remains valid.
    async fn check_cluster_for_hooks(&self) -> Result<Duration> {
        let (is_supported, valid_for) = match self.upgrade_info().await {
            Ok(upgrade) => (upgrade.level >= LEVEL_6, FOREVER),
            // The caller may not read the level, but a newer node rejects the option itself if the level is too low.
            Err(error) if matches!(error.code(), Some(Code::PermissionDenied | Code::Unimplemented)) => {
                let request = v1::GetStatusRequest::default();
                let status = self.query(rpc!(ClusterServiceClient::get_status), request).await?;
                let is_old = OLD_VERSIONS.iter().any(|old| status.version.starts_with(old));
                (!is_old, VERSION_CHECK_VALIDITY)
            }
            Err(error) => return Err(error),
        };
        is_supported.then_some(valid_for).ok_or_else(failure_hooks_unsupported)
    }
}
