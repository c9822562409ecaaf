//! The jobs that the cluster enqueues when another job is cancelled or fails.

use std::sync::atomic::Ordering;

use muster_proto::v1;
use muster_proto::v1::cluster_service_client::ClusterServiceClient;
use tonic::Code;

use crate::client::Client;
use crate::connection::rpc::rpc;
use crate::error::{Error, Result, needs_level_6};
use crate::jobs::definition::{JSON, Job, RawJob, json_of};
use crate::jobs::options::Enqueue;

/// The feature level of release 0.5.
pub(crate) const LEVEL_6: u32 = 6;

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

/// Returns the error for a job option that the cluster would ignore.
pub(crate) fn unsupported_option(field: &str) -> Error {
    let mut error = needs_level_6(&format!("`{field}` jobs"));
    if let Error::NotDone(reason) = &mut error {
        reason.field = Some(field.to_owned());
    }
    error
}

/// Returns the first option of these jobs that needs feature level 6.
pub(crate) fn level_6_option<'a>(jobs: impl IntoIterator<Item = &'a v1::JobSpec>) -> Option<&'static str> {
    jobs.into_iter().find_map(|job| {
        let mut parts = std::iter::once(job).chain(job.on_cancel.as_deref());
        let fails = parts.any(v1::JobSpec::fail_on_timeout).then_some("fail_on_timeout");
        job.on_failure.as_ref().map(|_| "on_failure").or(fails)
    })
}

impl Client {
    /// Fails if a request has an option that a node of release 0.4 could silently ignore.
    pub(crate) async fn check_option(&self, option: Option<&'static str>) -> Result<()> {
        match option {
            // Boxed, so that the futures of other calls stay small.
            Some(field) if !Box::pin(self.has_level_6()).await? => Err(unsupported_option(field)),
            _ => Ok(()),
        }
    }

    /// Fails if a node of release 0.4 could silently ignore the fields of a request that select `features`.
    pub(crate) async fn require_level_6(&self, features: &str) -> Result<()> {
        (self.has_level_6().await?.then_some(())).ok_or_else(|| needs_level_6(features))
    }

    async fn has_level_6(&self) -> Result<bool> {
        if self.interceptor().is_some() || self.is_at_level_6().load(Ordering::Relaxed) {
            return Ok(true);
        }
        let has_level = self.feature_level().await? >= LEVEL_6;
        self.is_at_level_6().fetch_or(has_level, Ordering::Relaxed);
        Ok(has_level)
    }

    pub(super) async fn feature_level(&self) -> Result<u32> {
        match self.upgrade_info().await {
            // Every caller may read the status, but it can lag behind an upgrade.
            Err(error) if matches!(error.code(), Some(Code::PermissionDenied | Code::Unimplemented)) => {
                let status = self.query(rpc!(ClusterServiceClient::get_status), v1::GetStatusRequest {});
                Ok(status.await?.feature_level)
            }
            upgrade => Ok(upgrade?.level),
        }
    }
}
