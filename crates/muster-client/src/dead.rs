//! Lists dead jobs grouped by error, and runs many of them again as new jobs (a bulk redrive).

use std::time::SystemTime;

use bytes::Bytes;
use muster_proto::v1;
use muster_proto::v1::dead_job_service_client::DeadJobServiceClient;

use crate::client::Client;
use crate::connection::rpc::rpc;
use crate::error::{Error, Result};
use crate::history::JobSearch;
use crate::jobs::fields::text;
use crate::jobs::redrive::RedriveWarning;
use crate::jobs::stale_reads::Consistency;
use crate::jobs::views::{JobFailure, time};
use crate::limits::RateLimit;

/// Dead jobs of one kind that failed with the same error and have not been redriven.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeadGroup {
    /// ID of the group, for use with [`crate::JobSearch::group`]. Once a tenant has had 1,000 new groups in one day,
    /// jobs that would form further groups are placed in the group `other`.
    pub id: String,
    /// Number of jobs in the group.
    pub jobs: u64,
    /// Time at which the first job in the group became dead.
    pub first_at: Option<SystemTime>,
    /// Time at which the most recent job in the group became dead.
    pub last_at: Option<SystemTime>,
    /// Kind of the jobs.
    pub kind: String,
    /// The error of the most recent job, with its message truncated to 500 bytes.
    pub failure: JobFailure,
    /// ID of the most recent job.
    pub last_job: String,
    /// The error message with the parts that vary between jobs removed.
    pub common_message: String,
    /// True if the jobs are children whose failures were passed to their parents. Bulk redrives skip them.
    pub children: bool,
    /// From [`Client::dead_groups_by_pattern`]: up to 20 tenants with their numbers of jobs, largest first.
    pub tenants: Vec<(String, u64)>,
    /// From [`Client::dead_groups_by_pattern`]: the number of tenants with jobs in the group.
    pub tenant_count: u64,
    /// The tenant of `last_job`.
    pub last_job_tenant: String,
}

/// A tenant's dead jobs, grouped by kind and error.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeadGroups {
    /// Up to 1,000 groups, largest first.
    pub groups: Vec<DeadGroup>,
    /// Number of further groups that were not returned.
    pub more_groups: u64,
    /// Number of jobs in the groups that were not returned.
    pub more_jobs: u64,
    /// True if there were too many groups to examine, so some are missing.
    pub incomplete: bool,
}

impl Client {
    /// Lists the tenant's dead jobs grouped by error, largest group first.
    pub async fn dead_groups(&self) -> Result<DeadGroups> {
        self.list_dead_groups(None).await
    }

    /// Like [`Self::dead_groups`], but combines the groups of all tenants that match a pattern: a name, or a prefix
    /// followed by `*`. Requires a cluster of release 0.5 or later.
    pub async fn dead_groups_by_pattern(&self, tenants: &str) -> Result<DeadGroups> {
        self.require_level_6("tenant patterns").await?;
        self.list_dead_groups(Some(tenants.to_owned())).await
    }

    async fn list_dead_groups(&self, tenants: Option<String>) -> Result<DeadGroups> {
        let message = v1::ListDeadGroupsRequest {
            tenants,
            consistency: Consistency::Linearizable.to_proto(),
        };
        let response = self
            .query(rpc!(DeadJobServiceClient::list_dead_groups), message)
            .await?;
        Ok(DeadGroups {
            groups: response
                .groups
                .into_iter()
                .map(|group| self.dead_group(group))
                .collect(),
            more_groups: response.more_groups,
            more_jobs: response.more_jobs,
            incomplete: response.incomplete,
        })
    }

    fn dead_group(&self, group: v1::DeadGroup) -> DeadGroup {
        // Wrap the error in a job, so that the codec decrypts it like any job's error.
        let mut job = v1::Job {
            tenant: Some(group.last_job_tenant)
                .filter(|name| !name.is_empty())
                .unwrap_or_else(|| self.tenant().to_owned()),
            kind: group.kind,
            error: group.error,
            ..v1::Job::default()
        };
        self.codec().open_job(&mut job);
        DeadGroup {
            id: group.id,
            jobs: group.jobs,
            first_at: time(group.first_at),
            last_at: time(group.last_at),
            kind: job.kind,
            failure: JobFailure::from(job.error.unwrap_or_default()),
            last_job: group.last_job_id,
            common_message: group.common_message,
            children: group.children,
            tenants: group.tenants.into_iter().map(|own| (own.tenant, own.jobs)).collect(),
            tenant_count: group.tenant_count,
            last_job_tenant: job.tenant,
        }
    }
}

/// Describes a bulk redrive, which runs many unsuccessful jobs again as new jobs. Pass it to [`Client::start_redrive`].
#[derive(Clone, Debug, Default, PartialEq)]
pub struct NewRedrive {
    /// Selects the finished jobs to redrive. If no states are given, dead jobs are selected. The pagination fields are
    /// ignored.
    pub jobs: JobSearch,
    /// Maximum rate at which to redrive jobs. `None` means unlimited.
    pub rate: Option<RateLimit>,
    /// The maximum number of jobs to redrive; 0 means all. Jobs without an ordering key are taken first, starting with the most recently
    /// finished. The others follow in the order of their original enqueue.
    pub limit: u64,
    /// A replacement payload and its media type. If the client has a keyring, the payload is encrypted, and `jobs` must
    /// specify a kind.
    pub payload: Option<(Bytes, String)>,
    /// A JSON merge patch (RFC 7396) to apply to each job's payload. Jobs whose payload is encrypted or is not JSON are
    /// skipped.
    pub merge_json: Option<String>,
}

/// The status of a bulk redrive, which runs many finished jobs again as new jobs.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RedriveInfo {
    /// ID of the redrive.
    pub id: String,
    /// Number of jobs redriven so far.
    pub revived: u64,
    /// Number of jobs that could not be redriven.
    pub not_revived: u64,
    /// The condition that is currently blocking the redrive, such as a quota. Empty if it is not blocked.
    pub waits: String,
    /// Time at which the redrive started.
    pub begun_at: Option<SystemTime>,
    /// Time at which the redrive finished. `None` while it is in progress.
    pub ended_at: Option<SystemTime>,
    /// True if the redrive was stopped before it was complete.
    pub stopped: bool,
    /// ID of the dead-job group that is being redriven, if one was specified.
    pub group: Option<String>,
    /// Maximum rate of the redrive, if it is limited.
    pub rate: Option<RateLimit>,
    /// True if this is a bulk replay, which can also run jobs again that succeeded. See [`Client::start_replay`].
    pub replay: bool,
    /// The tenant pattern, if the redrive has one.
    pub tenants: Option<String>,
    /// Up to 100 of the tenants that a redrive with a pattern has not finished.
    pub remaining_tenants: Vec<String>,
    /// Number of tenants that a redrive with a pattern has not finished.
    pub remaining_tenant_count: u64,
    /// The state that the redrive could not restore. Empty until the cluster is upgraded to release 0.5.
    pub warnings: Vec<RedriveWarning>,
    skipped: Vec<SkippedJobs>,
}

impl RedriveInfo {
    /// Returns the reasons why the jobs counted in [`Self::not_revived`] were skipped. Empty until the cluster is
    /// upgraded to release 0.3.
    pub fn skipped(&self) -> &[SkippedJobs] {
        &self.skipped
    }
}

/// Jobs that a bulk redrive skipped for the same reason.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
#[non_exhaustive]
pub struct SkippedJobs {
    /// The error reason, such as `UNIQUE_CONFLICT`.
    pub reason: String,
    /// The number of jobs that were skipped for this reason.
    pub jobs: u64,
    /// ID of the first job that was skipped for this reason.
    pub job_id: String,
    /// The error message for the first job that was skipped for this reason.
    pub message: String,
}

/// Further options of a bulk redrive, for [`Client::start_redrive_with`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RedriveOptions {
    /// Also redrives the jobs with steps whose `on_failure` job has been enqueued. See
    /// [`Client::redrive_keeping_steps`].
    pub keep_steps: bool,
    /// Skips the jobs that a newer job with the same unique key replaces, and the hooks of jobs that are redriven.
    /// Requires a cluster of release 0.5 or later.
    pub skip_superseded: bool,
    /// Redrives the jobs of all tenants that match this pattern: a name, or a prefix followed by `*`. The rate and the
    /// limit apply to all of them together. Requires a cluster of release 0.5 or later.
    pub tenants: Option<String>,
}

impl Client {
    /// Starts a bulk redrive and returns its ID. The redrive runs in the cluster and continues if this client
    /// disconnects.
    pub async fn start_redrive(&self, redrive: &NewRedrive) -> Result<String> {
        self.start_redrive_with(redrive, &RedriveOptions::default()).await
    }

    /// Like [`Self::start_redrive`], with further options.
    pub async fn start_redrive_with(&self, redrive: &NewRedrive, options: &RedriveOptions) -> Result<String> {
        if options.tenants.is_some() {
            self.require_level_6("tenant patterns").await?;
        } else if options.skip_superseded {
            self.require_level_6("skip_superseded").await?;
        }
        let payload = redrive.payload.clone().map(|(data, content_type)| v1::Payload {
            data,
            content_type,
            ..v1::Payload::default()
        });
        let mut job = v1::JobSpec {
            kind: redrive.jobs.kind.clone().unwrap_or_default(),
            payload,
            ..v1::JobSpec::default()
        };
        if job.payload.is_some() && self.codec().encrypts() && job.kind.is_empty() {
            return Err(Error::Invalid {
                field: "jobs.kind",
                message: "must be set to encrypt the replacement payload".to_owned(),
            });
        }
        self.codec().seal_job(self.tenant(), &mut job)?;
        let message = v1::StartRedriveRequest {
            jobs: Some(redrive.jobs.ended()?),
            rate: redrive.rate.map(RateLimit::to_proto).transpose()?,
            limit: redrive.limit,
            payload: job.payload,
            merge_json: text("merge_json", redrive.merge_json.clone())?,
            keep_steps: options.keep_steps,
            tenants: options.tenants.clone(),
            skip_superseded: options.skip_superseded,
        };
        let response = self.change(rpc!(DeadJobServiceClient::start_redrive), message).await?;
        Ok(response.id)
    }

    /// Lists the tenant's active and recently finished bulk redrives, oldest first.
    pub async fn redrives(&self) -> Result<Vec<RedriveInfo>> {
        let response = self
            .query(rpc!(DeadJobServiceClient::list_redrives), v1::ListRedrivesRequest {})
            .await?;
        let skipped = |skipped: v1::SkippedJobs| SkippedJobs {
            reason: skipped.reason,
            jobs: skipped.jobs,
            job_id: skipped.job_id,
            message: skipped.message,
        };
        let to_info = |redrive: v1::Redrive| RedriveInfo {
            id: redrive.id,
            revived: redrive.revived,
            not_revived: redrive.not_revived,
            waits: redrive.waits,
            begun_at: time(redrive.begun_at),
            ended_at: time(redrive.ended_at),
            stopped: redrive.stopped,
            replay: redrive.replay,
            tenants: Some(redrive.tenants).filter(|pattern| !pattern.is_empty()),
            remaining_tenants: redrive.remaining_tenants,
            remaining_tenant_count: redrive.remaining_tenant_count,
            warnings: RedriveWarning::from_protos(redrive.warnings),
            skipped: redrive.skipped.into_iter().map(skipped).collect(),
            group: redrive.jobs.map(|jobs| jobs.group).filter(|group| !group.is_empty()),
            rate: redrive.rate.as_ref().map(RateLimit::from_proto),
        };
        Ok(response.redrives.into_iter().map(to_info).collect())
    }

    /// Stops a bulk redrive before it is complete. Jobs that have already been redriven are not affected.
    pub async fn stop_redrive(&self, id: &str) -> Result<()> {
        let message = v1::StopRedriveRequest { id: id.to_owned() };
        self.change(rpc!(DeadJobServiceClient::stop_redrive), message)
            .await
            .map(drop)
    }
}
