//! How long ended jobs are kept.

use std::time::{Duration, SystemTime};

use muster_proto::v1;
use muster_proto::v1::history_service_client::HistoryServiceClient;
use muster_proto::v1::tenant_service_client::TenantServiceClient;
use serde::Serialize;

use crate::client::Client;
use crate::connection::rpc::rpc;
use crate::duration;
use crate::error::{Error, Result};
use crate::jobs::ListJobs;
use crate::jobs::definition::text;
use crate::jobs::id::{JobId, id_text};
use crate::jobs::origin::Origin;
use crate::jobs::stale_reads::Consistency;
use crate::jobs::states::JobState;
use crate::jobs::views::{JobPage, time};
use crate::tenants::TenantInfo;

/// How long some ended jobs are kept. Of the rules that fit a job the most specific one counts: one that names its kind comes before one that
/// names its queue, and that before one that names its end.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Retention {
    /// Those of this queue; empty: of all.
    pub queue: String,
    /// Those of this kind; empty: of all.
    pub kind: String,
    /// Those that ended so; `None`: however they ended.
    pub state: Option<JobState>,
    /// From their end on, 1 ms to 3,650 days; `None`: for ever.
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

/// The settings of the history, for all tenants.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct HistoryInfo {
    /// How long ended jobs are kept, unless their tenant has rules that fit them. Those that no rule fits are kept for ever.
    pub retention: Vec<Retention>,
    /// Part of the smallest member's file system that the history may take, in percent; 0: not bounded by it.
    pub disk_percent: u32,
    /// Bytes that it may take on each node; 0: not bounded by it.
    pub bytes_max: u64,
    /// Nothing has left since then: the cluster was restored. Jobs leave again once the settings are changed, even to what they are.
    pub stopped_at: Option<SystemTime>,
    /// Bytes that it takes on the node that answered, about.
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

/// Changes of the settings of the history. What is not set stays.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HistoryChange {
    /// All rules.
    pub retention: Option<Vec<Retention>>,
    /// Part of the smallest member's file system, 0 to 90.
    pub disk_percent: Option<u32>,
    /// Bytes on each node.
    pub bytes_max: Option<u64>,
}

/// Which jobs to look for. What is not set matches all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct JobSearch {
    /// Of this queue.
    pub queue: Option<String>,
    /// Of this kind.
    pub kind: Option<String>,
    /// In one of these states; empty: in any.
    pub states: Vec<JobState>,
    /// Ended ones alone: those that ended then or later.
    pub ended_from: Option<SystemTime>,
    /// Ended ones alone: those that ended before.
    pub ended_before: Option<SystemTime>,
    /// With this tag.
    pub tag: Option<String>,
    /// With this correlation id.
    pub correlation_id: Option<String>,
    /// Dead ones of this group alone that none has revived ([`crate::DeadGroup`]).
    pub group: Option<String>,
    /// Without jobs that another one revives.
    pub not_redriven: bool,
    /// Running ones alone that run for far longer than others of their kind.
    pub suspected_stuck: bool,
    /// Of this batch, or of one within it.
    pub batch: Option<JobId>,
    /// Made by this job.
    pub parent: Option<JobId>,
    /// Made so.
    pub origin: Option<Origin>,
    /// Jobs per page, 1–1,000; 0 means 100.
    pub page_size: u32,
    /// [`JobPage::next`] of the page before.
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
        })
    }

    /// What counts where live jobs are meant.
    pub(crate) fn to_filter(&self) -> Result<v1::JobFilter> {
        not_given("ended_from", self.ended_from.is_some())?;
        not_given("ended_before", self.ended_before.is_some())?;
        not_given("group", self.group.is_some())?;
        not_given("not_redriven", self.not_redriven)?;
        not_given("suspected_stuck", self.suspected_stuck)?;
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
        not_given("suspected_stuck", self.suspected_stuck)?;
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
        })
    }
}

/// Refuses a condition that a call cannot send: without it the call would take more jobs than were meant.
fn not_given(field: &'static str, given: bool) -> Result<()> {
    if !given {
        return Ok(());
    }
    Err(Error::Invalid {
        field,
        message: "given, but this call cannot choose jobs by it; search for them, and name their ids".to_owned(),
    })
}

impl Client {
    /// A page of the tenant's jobs, without payloads: live ones first, then ended ones, newest first within each. A page may be empty
    /// although there are more.
    pub async fn search(&self, search: &JobSearch) -> Result<JobPage> {
        Ok(self.read_jobs(search, Consistency::Linearizable).await?.0)
    }

    /// Takes the tenant's ended jobs that match out of the history at once, but for dead ones that hold up their ordering keys. A call that is
    /// repeated takes nothing that ended since the first.
    pub async fn purge_history(&self, jobs: &JobSearch) -> Result<()> {
        let message = v1::PurgeHistoryRequest {
            jobs: Some(jobs.ended()?),
        };
        self.change(rpc!(HistoryServiceClient::purge_history), message)
            .await
            .map(drop)
    }

    /// How many ended jobs match.
    pub async fn count_history(&self, jobs: &JobSearch) -> Result<u64> {
        self.count_ended(jobs, false).await
    }

    /// How many of them [`Client::purge_history`] would take: not dead jobs that hold up their ordering keys.
    pub async fn count_purgeable(&self, jobs: &JobSearch) -> Result<u64> {
        self.count_ended(jobs, true).await
    }

    async fn count_ended(&self, jobs: &JobSearch, purgeable: bool) -> Result<u64> {
        let mut message = v1::CountHistoryRequest {
            jobs: Some(jobs.ended()?),
            page_token: String::new(),
            purgeable,
        };
        let mut count = 0;
        loop {
            let response = self
                .ask(rpc!(HistoryServiceClient::count_history), message.clone())
                .await?;
            count += response.jobs;
            if response.next_page_token.is_empty() {
                return Ok(count);
            }
            message.page_token = response.next_page_token;
        }
    }

    /// How long ended jobs are kept, and how much room they take.
    pub async fn history(&self) -> Result<HistoryInfo> {
        let response = self
            .ask(rpc!(HistoryServiceClient::get_history), v1::GetHistoryRequest {})
            .await?;
        Ok(response.history.unwrap_or_default().into())
    }

    /// Changes how long ended jobs of a tenant are kept: all rules of its own. It counts for jobs that end from then on.
    pub async fn set_tenant_retention(&self, name: &str, rules: &[Retention]) -> Result<TenantInfo> {
        let message = v1::UpdateTenantRequest {
            name: name.to_owned(),
            retention: Some(Retention::all_to_proto(rules)?),
            ..v1::UpdateTenantRequest::default()
        };
        let response = self.change(rpc!(TenantServiceClient::update_tenant), message).await?;
        Ok(response.tenant.unwrap_or_default().into())
    }

    /// Changes how long ended jobs are kept. It counts for jobs that end from then on.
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
