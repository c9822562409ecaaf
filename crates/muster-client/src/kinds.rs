//! Listing and pausing job kinds, and listing the jobs that no connected worker accepts.

use std::collections::BTreeMap;
use std::time::Duration;

use muster_proto::v1;
use muster_proto::v1::job_service_client::JobServiceClient;
use muster_proto::v1::kind_service_client::KindServiceClient;
use serde::Serialize;

use crate::client::Client;
use crate::connection::rpc::rpc;
use crate::error::Result;
use crate::jobs::explain::WorkerMatch;
use crate::queues::defaults::JobDefaults;

/// The number of job kinds to request per call when listing them.
const PAGE: u32 = 1_000;

/// The status and settings of a job kind within a tenant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct KindInfo {
    /// Name of the kind.
    pub name: String,
    /// True if the kind is paused, so that none of its jobs start.
    pub paused: bool,
    /// The reason given when the kind was paused.
    pub note: String,
    /// Number of jobs that are ready to start.
    pub available: u64,
    /// Number of running jobs.
    pub running: u64,
    /// Mean run time of the kind's attempts, as estimated for fair sharing. `None` until an attempt has finished.
    pub mean_run: Option<Duration>,
    /// Number of worker sessions that serve the tenant and handle this kind.
    pub workers: u64,
    /// The kind's default job options.
    pub defaults: JobDefaults,
}

/// A group of available jobs with the same requirements that no connected worker accepts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnroutableJobs {
    /// Name of the jobs' queue.
    pub queue: String,
    /// Kind of the jobs.
    pub kind: String,
    /// Version of the payload's schema.
    pub schema_version: u32,
    /// Labels that a worker must have to run the jobs.
    pub required_labels: BTreeMap<String, String>,
    /// Number of jobs in the group.
    pub jobs: u64,
    /// How long the oldest job in the group has been waiting.
    pub oldest_wait: Duration,
    /// The number of connected workers that meet each of the jobs' requirements in turn, which shows the requirement
    /// that no worker meets.
    pub workers: WorkerMatch,
    /// Number of slots that each job needs.
    pub slots: u32,
}

pub(crate) fn kind(kind: v1::Kind) -> KindInfo {
    KindInfo {
        name: kind.name,
        paused: kind.paused,
        note: kind.note,
        available: kind.available,
        running: kind.running,
        mean_run: kind.mean_run.and_then(|run| run.try_into().ok()),
        workers: kind.workers,
        defaults: JobDefaults::from_proto(kind.defaults),
    }
}

fn unroutable(group: v1::UnroutableJobs) -> (UnroutableJobs, Option<v1::RoutingProblem>) {
    let wait = group.oldest_wait.and_then(|wait| wait.try_into().ok());
    let jobs = UnroutableJobs {
        queue: group.queue,
        kind: group.kind,
        schema_version: group.schema_version,
        required_labels: group.required_labels.into_iter().collect(),
        jobs: group.jobs,
        oldest_wait: wait.unwrap_or_default(),
        workers: WorkerMatch::from_proto(group.workers.unwrap_or_default()),
        slots: group.slots,
    };
    (jobs, group.routing)
}

impl Client {
    /// Lists all of the tenant's kinds that have had jobs or have settings, sorted by name, using as many calls as
    /// needed.
    pub async fn kinds(&self) -> Result<Vec<KindInfo>> {
        let mut all: Vec<KindInfo> = Vec::new();
        loop {
            let message = v1::ListKindsRequest {
                page_size: PAGE,
                after: all.last().map_or_default(|last| last.name.clone()),
                ..v1::ListKindsRequest::default()
            };
            let page = self.query(rpc!(KindServiceClient::list_kinds), message).await?;
            all.extend(page.kinds.into_iter().map(kind));
            if !page.more {
                return Ok(all);
            }
        }
    }

    /// Pauses a kind so that none of its jobs start, in any queue. Running jobs continue.
    ///
    /// `note` records the reason for other operators and is limited to 1 KiB.
    pub async fn pause_kind(&self, kind: &str, note: &str) -> Result<()> {
        let message = v1::PauseKindRequest {
            kind: kind.to_owned(),
            note: note.to_owned(),
        };
        self.change(rpc!(KindServiceClient::pause_kind), message)
            .await
            .map(drop)
    }

    /// Resumes a paused kind.
    pub async fn resume_kind(&self, kind: &str) -> Result<()> {
        let message = v1::ResumeKindRequest { kind: kind.to_owned() };
        self.change(rpc!(KindServiceClient::resume_kind), message)
            .await
            .map(drop)
    }

    /// Lists the tenant's available jobs that no connected worker accepts. Returns up to 1,000 groups, largest first.
    pub async fn unroutable(&self) -> Result<Vec<UnroutableJobs>> {
        let groups = self.unroutable_with_routing().await?;
        Ok(groups.into_iter().map(|(group, _)| group).collect())
    }

    /// Like [`Client::unroutable`], lists the jobs that no connected worker accepts. If workers for a group's kind are
    /// connected but do not receive its jobs, also returns the reason and the remedy. A cluster of release 0.3 reports
    /// no such problems.
    pub async fn unroutable_with_routing(&self) -> Result<Vec<(UnroutableJobs, Option<v1::RoutingProblem>)>> {
        let response = self
            .query(
                rpc!(JobServiceClient::list_unroutable),
                v1::ListUnroutableRequest::default(),
            )
            .await?;
        Ok(response.groups.into_iter().map(unroutable).collect())
    }
}
