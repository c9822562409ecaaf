//! Dead jobs, grouped by what they died of.

use std::time::SystemTime;

use bytes::Bytes;
use muster_proto::v1;
use muster_proto::v1::dead_job_service_client::DeadJobServiceClient;

use crate::client::Client;
use crate::connection::rpc::rpc;
use crate::error::{Error, Result};
use crate::history::JobSearch;
use crate::jobs::definition::text;
use crate::jobs::stale_reads::Consistency;
use crate::jobs::views::{JobFailure, time};
use crate::limits::RateLimit;

/// Dead jobs of one kind that died of the same and that none has revived.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeadGroup {
    /// By which its jobs are found ([`crate::JobSearch::group`]). `other` has the jobs of all further groups once a tenant has got 1,000 new ones
    /// in a day.
    pub id: String,
    /// How many.
    pub jobs: u64,
    /// When the first of them died.
    pub first_at: Option<SystemTime>,
    /// When the last of them died.
    pub last_at: Option<SystemTime>,
    /// The kind.
    pub kind: String,
    /// What the last one died of; at most 500 bytes of its message.
    pub failure: JobFailure,
    /// Id of the last one.
    pub last_job: String,
    /// The message without what differs from job to job.
    pub common_message: String,
}

/// The groups of a tenant's dead jobs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeadGroups {
    /// At most 1,000, the largest first.
    pub groups: Vec<DeadGroup>,
    /// There are so many more.
    pub more_groups: u64,
    /// They have so many jobs.
    pub more_jobs: u64,
    /// There were too many to look at, and some are missing.
    pub incomplete: bool,
}

impl Client {
    /// What the tenant's dead jobs died of, the largest groups first.
    pub async fn dead_groups(&self) -> Result<DeadGroups> {
        let message = v1::ListDeadGroupsRequest {
            consistency: Consistency::Linearizable.to_proto(),
        };
        let response = self.ask(rpc!(DeadJobServiceClient::list_dead_groups), message).await?;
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
        // Decrypted as the error of a job is.
        let mut job = v1::Job {
            tenant: self.tenant().to_owned(),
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
        }
    }
}

/// Which jobs to revive, and how.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct NewRedrive {
    /// Which of those that have ended; without states: dead ones. Its pages do not count.
    pub jobs: JobSearch,
    /// How fast; `None`: as fast as it goes.
    pub rate: Option<RateLimit>,
    /// At most so many, those first that ended last; 0: all.
    pub limit: u64,
    /// What they get instead of their payloads: bytes and media type. With a keyring it is encrypted, which needs the kind of `jobs`.
    pub payload: Option<(Bytes, String)>,
    /// JSON with which their payloads are merged (RFC 7396). Jobs whose payload is no JSON, or encrypted, are not revived.
    pub merge_json: Option<String>,
}

/// A redrive of many jobs.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RedriveInfo {
    /// Its id.
    pub id: String,
    /// New jobs so far.
    pub revived: u64,
    /// Jobs that could not be revived.
    pub not_revived: u64,
    /// What is in the way now, such as a quota; empty: nothing.
    pub waits: String,
    /// When it was begun.
    pub begun_at: Option<SystemTime>,
    /// When it ended; `None`: it is under way.
    pub ended_at: Option<SystemTime>,
    /// Somebody ended it before it was through.
    pub stopped: bool,
    /// The group that it is for.
    pub group: Option<String>,
    /// How fast it goes, if that is bounded.
    pub rate: Option<RateLimit>,
}

impl Client {
    /// Begins to revive many jobs, and returns the id of that. The cluster goes on with it, also without this client.
    pub async fn start_redrive(&self, redrive: &NewRedrive) -> Result<String> {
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
                message: "a payload is encrypted for one kind of jobs".to_owned(),
            });
        }
        self.codec().seal_job(self.tenant(), &mut job)?;
        let message = v1::StartRedriveRequest {
            jobs: Some(redrive.jobs.ended()?),
            rate: redrive.rate.map(RateLimit::to_proto).transpose()?,
            limit: redrive.limit,
            payload: job.payload,
            merge_json: text("merge_json", redrive.merge_json.clone())?,
        };
        let response = self.change(rpc!(DeadJobServiceClient::start_redrive), message).await?;
        Ok(response.id)
    }

    /// The tenant's redrives of many jobs, under way or ended lately, the newest last.
    pub async fn redrives(&self) -> Result<Vec<RedriveInfo>> {
        let response = self
            .ask(rpc!(DeadJobServiceClient::list_redrives), v1::ListRedrivesRequest {})
            .await?;
        let shown = |redrive: v1::Redrive| RedriveInfo {
            id: redrive.id,
            revived: redrive.revived,
            not_revived: redrive.not_revived,
            waits: redrive.waits,
            begun_at: time(redrive.begun_at),
            ended_at: time(redrive.ended_at),
            stopped: redrive.stopped,
            group: redrive.jobs.map(|jobs| jobs.group).filter(|group| !group.is_empty()),
            rate: redrive.rate.as_ref().map(RateLimit::from_proto),
        };
        Ok(response.redrives.into_iter().map(shown).collect())
    }

    /// Ends a redrive of many jobs before it is through. What it has revived goes on.
    pub async fn stop_redrive(&self, id: &str) -> Result<()> {
        let message = v1::StopRedriveRequest { id: id.to_owned() };
        self.change(rpc!(DeadJobServiceClient::stop_redrive), message)
            .await
            .map(drop)
    }
}
