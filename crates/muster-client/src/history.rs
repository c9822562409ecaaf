//! Searching jobs, and managing the retention of finished jobs.

use std::time::{Duration, SystemTime};

use futures_util::{StreamExt, TryStreamExt};
use muster_proto::v1;
use muster_proto::v1::history_service_client::HistoryServiceClient;
use muster_proto::v1::job_service_client::JobServiceClient;
use muster_proto::v1::tenant_service_client::TenantServiceClient;
use serde::Serialize;

use crate::Code;
use crate::client::Client;
use crate::connection::rpc::rpc;
use crate::duration;
use crate::error::{Error, Result, needs_level_6};
use crate::jobs::ListJobs;
use crate::jobs::fields::text;
use crate::jobs::id::{JobId, id_text};
use crate::jobs::origin::Origin;
use crate::jobs::stale_reads::Consistency;
use crate::jobs::states::JobState;
use crate::jobs::views::{JobInfo, JobPage, time};
use crate::tenants::TenantInfo;

/// The maximum number of concurrent `GetJob` calls of [`Client::search_with_data`].
const FETCH_CONCURRENCY: usize = 32;

/// The retention period for a set of finished jobs.
///
/// If several rules match a job, the most specific rule applies: a rule for the job's kind takes precedence over a rule
/// for its queue, which takes precedence over a rule for its terminal state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Retention {
    /// Matches jobs in this queue. If empty, matches all queues.
    pub queue: String,
    /// Matches jobs of this kind. If empty, matches all kinds.
    pub kind: String,
    /// Matches jobs in this terminal state. `None` matches all terminal states.
    pub state: Option<JobState>,
    /// How long to retain a job after it finishes, from 1 millisecond to 3,650 days. `None` retains jobs indefinitely.
    pub time: Option<Duration>,
}

impl Retention {
    pub(crate) fn all_to_proto(rules: &[Self]) -> Result<v1::Retention> {
        let rule = |rule: &Self| {
            Ok(v1::RetentionRule {
                queue: rule.queue.clone(),
                kind: rule.kind.clone(),
                state: rule.state.map_or(0, JobState::to_proto),
                time: duration::optional("retention", rule.time)?,
            })
        };
        Ok(v1::Retention {
            rules: rules.iter().map(rule).collect::<Result<_>>()?,
        })
    }

    pub(crate) fn all_from_proto(retention: Option<v1::Retention>) -> Vec<Self> {
        let rules = retention.unwrap_or_default().rules.into_iter();
        let rule = |rule: v1::RetentionRule| Self {
            state: (rule.state != 0).then(|| JobState::from_proto(rule.state)),
            time: rule.time.and_then(|time| time.try_into().ok()),
            queue: rule.queue,
            kind: rule.kind,
        };
        rules.map(rule).collect()
    }
}

/// The cluster-wide retention settings and the size of the history, which stores finished jobs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct HistoryInfo {
    /// Retention rules for finished jobs that match none of their tenant's own rules. Jobs that match no rule are
    /// retained indefinitely.
    pub retention: Vec<Retention>,
    /// Maximum size of the history as a percentage of the smallest file system among the members. 0 disables this
    /// limit.
    pub disk_percent: u32,
    /// Maximum size of the history on each node, in bytes. 0 disables this limit.
    pub bytes_max: u64,
    /// Time at which the automatic deletion of old finished jobs was suspended because the cluster was restored.
    /// Calling [`Client::set_history`] resumes it, even if no setting changes.
    pub stopped_at: Option<SystemTime>,
    /// Approximate size of the history on the responding node, in bytes.
    pub bytes: u64,
}

impl From<v1::History> for HistoryInfo {
    fn from(history: v1::History) -> Self {
        Self {
            retention: Retention::all_from_proto(history.retention),
            disk_percent: history.disk_percent,
            bytes_max: history.bytes_max,
            stopped_at: time(history.stopped_at),
            bytes: history.bytes,
        }
    }
}

/// Changes to the cluster-wide retention rules and size limits for finished jobs. Fields that are `None` are left
/// unchanged.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HistoryChange {
    /// Replaces all of the cluster-wide retention rules.
    pub retention: Option<Vec<Retention>>,
    /// New size limit for finished jobs as a percentage of the disk, from 0 to 90. See [`HistoryInfo::disk_percent`].
    pub disk_percent: Option<u32>,
    /// New size limit for finished jobs on each node, in bytes. See [`HistoryInfo::bytes_max`].
    pub bytes_max: Option<u64>,
}

/// A query for jobs. An unset filter matches all jobs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct JobSearch {
    /// Selects jobs in this queue.
    pub queue: Option<String>,
    /// Selects jobs of this kind.
    pub kind: Option<String>,
    /// Selects jobs in any of these states. If empty, matches all states.
    pub states: Vec<JobState>,
    /// Selects only jobs that finished at or after this time.
    pub ended_from: Option<SystemTime>,
    /// Selects only jobs that finished before this time.
    pub ended_before: Option<SystemTime>,
    /// Selects jobs that have this tag.
    pub tag: Option<String>,
    /// Selects jobs that have this correlation ID.
    pub correlation_id: Option<String>,
    /// Selects the jobs that have not been redriven in this group of dead jobs with the same kind and error. See
    /// [`crate::DeadGroup`].
    pub group: Option<String>,
    /// Excludes jobs that have been redriven.
    pub not_redriven: bool,
    /// Selects only jobs that have been running for much longer than others of their kind.
    pub suspected_stuck: bool,
    /// Selects only jobs that have finished with unread signals, and have not passed them on to a successor or a redrive.
    /// Requires a cluster of release 0.5 or later.
    pub unread_signals: bool,
    /// Selects jobs in this batch or in its nested batches.
    pub batch: Option<JobId>,
    /// Selects jobs that were created by this job.
    pub parent: Option<JobId>,
    /// Selects jobs by how they were created, for example through the API or by a schedule.
    pub origin: Option<Origin>,
    /// Maximum number of jobs per page, from 1 to 1,000. 0 means 100.
    pub page_size: u32,
    /// The [`JobPage::next`] token from the previous page.
    pub page: Option<String>,
}

impl From<&ListJobs> for JobSearch {
    fn from(filter: &ListJobs) -> Self {
        Self {
            queue: filter.queue.clone(),
            kind: filter.kind.clone(),
            states: filter.states.clone(),
            page_size: filter.page_size,
            page: filter.page.clone(),
            ..Self::default()
        }
    }
}

impl JobSearch {
    pub(crate) fn to_proto(&self, consistency: Consistency) -> Result<v1::ListJobsRequest> {
        Ok(v1::ListJobsRequest {
            queue: text("queue", self.queue.clone())?,
            kind: text("kind", self.kind.clone())?,
            states: self.states.iter().map(|state| state.to_proto()).collect(),
            page_size: self.page_size,
            page_token: text("page", self.page.clone())?,
            consistency: consistency.to_proto(),
            ended_from: self.ended_from.map(Into::into),
            ended_before: self.ended_before.map(Into::into),
            tag: text("tag", self.tag.clone())?,
            correlation_id: text("correlation_id", self.correlation_id.clone())?,
            batch: id_text(self.batch),
            parent: id_text(self.parent),
            origin: self.origin.map_or(0, Origin::to_proto),
            group: text("group", self.group.clone())?,
            not_redriven: self.not_redriven,
            suspected_stuck: self.suspected_stuck,
            include_data: false,
            unread_signals: self.unread_signals,
        })
    }

    /// Fails if `jobs` come from a node of release 0.4, which ignores the filter for unread signals.
    pub(crate) fn check_applied(&self, jobs: &[v1::Job]) -> Result<()> {
        if self.unread_signals && jobs.iter().any(|job| job.unread_signals == 0) {
            return Err(needs_level_6("searches for unread signals"));
        }
        Ok(())
    }

    /// Converts the query to a filter for live jobs, rejecting conditions that such a filter cannot express.
    pub(crate) fn to_filter(&self) -> Result<v1::JobFilter> {
        reject_if_set("ended_from", self.ended_from.is_some())?;
        reject_if_set("ended_before", self.ended_before.is_some())?;
        reject_if_set("group", self.group.is_some())?;
        reject_if_set("not_redriven", self.not_redriven)?;
        reject_if_set("suspected_stuck", self.suspected_stuck)?;
        reject_if_set("unread_signals", self.unread_signals)?;
        Ok(v1::JobFilter {
            queue: text("queue", self.queue.clone())?,
            kind: text("kind", self.kind.clone())?,
            states: self.states.iter().map(|state| state.to_proto()).collect(),
            tag: text("tag", self.tag.clone())?,
            correlation_id: text("correlation_id", self.correlation_id.clone())?,
            batch: id_text(self.batch),
            parent: id_text(self.parent),
            origin: self.origin.map_or(0, Origin::to_proto),
        })
    }

    pub(crate) fn ended(&self) -> Result<v1::EndedJobs> {
        reject_if_set("suspected_stuck", self.suspected_stuck)?;
        reject_if_set("unread_signals", self.unread_signals)?;
        Ok(v1::EndedJobs {
            queue: text("queue", self.queue.clone())?,
            kind: text("kind", self.kind.clone())?,
            states: self.states.iter().map(|state| state.to_proto()).collect(),
            ended_from: self.ended_from.map(Into::into),
            ended_before: self.ended_before.map(Into::into),
            tag: text("tag", self.tag.clone())?,
            correlation_id: text("correlation_id", self.correlation_id.clone())?,
            batch: id_text(self.batch),
            parent: id_text(self.parent),
            origin: self.origin.map_or(0, Origin::to_proto),
            group: text("group", self.group.clone())?,
            not_redriven: self.not_redriven,
            as_of: 0,
        })
    }
}

/// Returns an error if the caller set a search filter that the RPC does not support. Ignoring the filter would select
/// more jobs than the caller intended.
fn reject_if_set(field: &'static str, is_set: bool) -> Result<()> {
    if !is_set {
        return Ok(());
    }
    Err(Error::Invalid {
        field,
        message: "this call does not support the filter; search for the jobs and pass their IDs instead".to_owned(),
    })
}

impl Client {
    /// Returns a page of the tenant's matching jobs, without payloads.
    ///
    /// Live jobs come before finished jobs, and each group is sorted newest first. A page may be empty even if more
    /// results follow.
    pub async fn search(&self, search: &JobSearch) -> Result<JobPage> {
        Ok(self.read_jobs(search, Consistency::Linearizable).await?.0)
    }

    /// Like [`Client::search`], but returns each job as [`Client::get`] does, with its payload and result.
    pub async fn search_with_data(&self, search: &JobSearch) -> Result<JobPage> {
        let consistency = Consistency::Linearizable;
        let request = v1::ListJobsRequest {
            include_data: true,
            ..search.to_proto(consistency)?
        };
        let response: v1::ListJobsResponse = self
            .read(consistency, rpc!(JobServiceClient::list_jobs), request)
            .await?;
        search.check_applied(&response.jobs)?;
        // A node of release 0.4 ignores `include_data` and leaves `data_included` empty.
        let included = response.data_included.into_iter().chain(std::iter::repeat(false));
        let jobs: Vec<Option<JobInfo>> = futures_util::stream::iter(response.jobs.into_iter().zip(included))
            .map(|(job, included)| self.with_data(job, included))
            .buffered(FETCH_CONCURRENCY)
            .try_collect()
            .await?;
        Ok(JobPage {
            jobs: jobs.into_iter().flatten().collect(),
            next: (!response.next_page_token.is_empty()).then_some(response.next_page_token),
        })
    }

    /// Fetches a listed job again unless its data is `included`. Returns `None` if the job has been removed from the
    /// history since it was listed.
    async fn with_data(&self, job: v1::Job, included: bool) -> Result<Option<JobInfo>> {
        let Some(id) = job.id.parse::<JobId>().ok().filter(|_| !included) else {
            return Ok(Some(self.job_info(job)));
        };
        match self.get(id).await {
            Err(error) if error.reason().is_some_and(|reason| reason.code == Code::NotFound) => Ok(None),
            found => found.map(Some),
        }
    }

    /// Deletes the tenant's matching finished jobs from the history immediately.
    ///
    /// Dead jobs that are blocking an ordering key are not deleted. An automatic retry of the call does not delete jobs
    /// that finished after the first try.
    pub async fn purge_history(&self, jobs: &JobSearch) -> Result<()> {
        let message = v1::PurgeHistoryRequest {
            jobs: Some(jobs.ended()?),
        };
        self.change(rpc!(HistoryServiceClient::purge_history), message)
            .await
            .map(drop)
    }

    /// Counts the finished jobs that match a query.
    pub async fn count_history(&self, jobs: &JobSearch) -> Result<u64> {
        Ok(self.count_finished(jobs, false).await?.0)
    }

    /// Counts the jobs that [`Client::purge_history`] would delete, which excludes dead jobs that are blocking an
    /// ordering key.
    pub async fn count_purgeable(&self, jobs: &JobSearch) -> Result<u64> {
        Ok(self.count_finished(jobs, true).await?.0)
    }

    /// Like [`Client::purge_history`], but counts the jobs first, deletes only those, and returns their number. Until the cluster is upgraded
    /// to release 0.3, jobs that finish during the count are deleted too.
    pub async fn count_and_purge(&self, jobs: &JobSearch) -> Result<u64> {
        let (count, as_of) = self.count_finished(jobs, true).await?;
        let jobs = Some(v1::EndedJobs { as_of, ..jobs.ended()? });
        let message = v1::PurgeHistoryRequest { jobs };
        self.change(rpc!(HistoryServiceClient::purge_history), message).await?;
        Ok(count)
    }

    /// Returns the number of matching finished jobs, and the log position as of which they were counted.
    pub(crate) async fn count_finished(&self, jobs: &JobSearch, purgeable: bool) -> Result<(u64, u64)> {
        let mut message = v1::CountHistoryRequest {
            jobs: Some(jobs.ended()?),
            page_token: String::new(),
            purgeable,
        };
        let mut count = 0;
        loop {
            let response = self
                .query(rpc!(HistoryServiceClient::count_history), message.clone())
                .await?;
            count += response.jobs;
            if response.next_page_token.is_empty() {
                return Ok((count, response.as_of));
            }
            message.jobs.get_or_insert_default().as_of = response.as_of;
            message.page_token = response.next_page_token;
        }
    }

    /// Returns the retention settings and the disk usage of the history.
    pub async fn history(&self) -> Result<HistoryInfo> {
        let response = self
            .query(rpc!(HistoryServiceClient::get_history), v1::GetHistoryRequest {})
            .await?;
        Ok(response.history.unwrap_or_default().into())
    }

    /// Replaces all of a tenant's retention rules. The new rules apply only to jobs that finish afterwards.
    pub async fn set_tenant_retention(&self, name: &str, rules: &[Retention]) -> Result<TenantInfo> {
        let message = v1::UpdateTenantRequest {
            name: name.to_owned(),
            retention: Some(Retention::all_to_proto(rules)?),
            ..v1::UpdateTenantRequest::default()
        };
        let response = self.change(rpc!(TenantServiceClient::update_tenant), message).await?;
        Ok(response.tenant.unwrap_or_default().into())
    }

    /// Changes the cluster-wide history settings. New retention periods apply only to jobs that finish afterwards.
    pub async fn set_history(&self, change: HistoryChange) -> Result<HistoryInfo> {
        let retention = change.retention.as_deref().map(Retention::all_to_proto);
        let message = v1::SetHistoryRequest {
            retention: retention.transpose()?,
            disk_percent: change.disk_percent,
            bytes_max: change.bytes_max,
        };
        let response = self.change(rpc!(HistoryServiceClient::set_history), message).await?;
        Ok(response.history.unwrap_or_default().into())
    }
}
