//! Workflows, which are dependency graphs of jobs.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use muster_proto::v1;
use muster_proto::v1::workflow_service_client::WorkflowServiceClient;
use serde::Serialize;

use crate::client::Client;
use crate::connection::rpc::rpc;
use crate::duration::optional;
use crate::encryption::codec::Codec;
use crate::error::{Error, Result};
use crate::jobs::definition::{Job, RawJob, decode_output};
use crate::jobs::hooks::level_6_option;
use crate::jobs::id::JobId;
use crate::jobs::options::Enqueue;
use crate::jobs::states::JobState;
use crate::jobs::views::{JobFailure, rfc3339, time};

/// The number of workflows to request per call when listing them.
const PAGE: u32 = 200;

/// The outcome that a workflow job requires of a job that it depends on (its parent). If the parent finishes with a
/// different outcome, the dependent job is cancelled.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Need {
    /// The parent must succeed.
    #[default]
    Succeeded,
    /// The parent must finish, with any outcome.
    Ended,
    /// The parent must become dead or expire. Cancellation does not count as a failure.
    Failed,
}

impl Need {
    fn to_proto(self) -> v1::ParentNeed {
        match self {
            Self::Succeeded => v1::ParentNeed::Succeeded,
            Self::Ended => v1::ParentNeed::Ended,
            Self::Failed => v1::ParentNeed::Failed,
        }
    }

    fn from_proto(need: i32) -> Self {
        match v1::ParentNeed::try_from(need) {
            Ok(v1::ParentNeed::Ended) => Self::Ended,
            Ok(v1::ParentNeed::Failed) => Self::Failed,
            _ => Self::Succeeded,
        }
    }
}

/// A dependency graph of up to 10,000 jobs, which is submitted with [`Client::run_workflow`].
///
/// ```no_run
/// # async fn example(client: muster_client::Client) -> muster_client::Result<()> {
/// use muster_client::{Enqueue, Need, RawJob, Workflow};
///
/// let job = |kind| RawJob::new(kind, "{}");
/// let import = Workflow::new("import")
///     .raw("fetch", job("fetch"), Enqueue::new())?
///     .raw("load", job("load"), Enqueue::new())?
///     .after("fetch", Need::Succeeded)
///     .raw("alarm", job("page"), Enqueue::new())?
///     .after("fetch", Need::Failed);
/// let running = client.run_workflow(import).await?;
/// println!("{}", running.id);
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
#[must_use]
pub struct Workflow {
    id: JobId,
    name: String,
    jobs: Vec<v1::WorkflowJob>,
}

impl Workflow {
    /// Creates an empty workflow. `name` is a human-readable name of up to 128 bytes and does not have to be unique.
    pub fn new(name: impl Into<String>) -> Self {
        Self {
            id: JobId::new(),
            name: name.into(),
            jobs: Vec::new(),
        }
    }

    /// Sets the workflow's ID, so that an application can safely retry the call after a restart.
    pub fn id(mut self, id: JobId) -> Self {
        self.id = id;
        self
    }

    /// Adds a job. `name` must be unique within the workflow.
    pub fn job<J: Job>(self, name: &str, job: &J, options: Enqueue) -> Result<Self> {
        let (_, spec) = options.typed(job)?;
        Ok(self.with(name, spec))
    }

    /// Like [`Self::job`], but for a job without a Rust type.
    pub fn raw(self, name: &str, job: RawJob, options: Enqueue) -> Result<Self> {
        let (_, spec) = options.raw(job)?;
        Ok(self.with(name, spec))
    }

    fn with(mut self, name: &str, mut spec: v1::JobSpec) -> Self {
        // The cluster derives the job's ID from the workflow's ID.
        spec.id.clear();
        self.jobs.push(v1::WorkflowJob {
            name: name.to_owned(),
            job: Some(spec),
            after: Vec::new(),
            when: 0,
        });
        self
    }

    /// Makes the most recently added job depend on the job named `parent`, which can be added before or after this
    /// call.
    pub fn after(mut self, parent: impl Into<String>, need: Need) -> Self {
        if let Some(job) = self.jobs.last_mut() {
            job.after.push(v1::WorkflowParent {
                name: parent.into(),
                need: need.to_proto().into(),
            });
        }
        self
    }

    /// Makes the most recently added job wait for the rest of the workflow instead of for specific parents, and run
    /// only if `condition` holds. The job cannot also use [`Self::after`], and no other job can depend on it.
    pub fn when(mut self, condition: WorkflowCondition) -> Self {
        if let Some(job) = self.jobs.last_mut() {
            job.set_when(match condition {
                WorkflowCondition::AnyFailed => v1::WorkflowCondition::AnyFailed,
                WorkflowCondition::Finally => v1::WorkflowCondition::Finally,
            });
        }
        self
    }
}

/// The condition under which a job that depends on its whole workflow runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum WorkflowCondition {
    /// The job runs after all of the workflow's jobs without a condition have finished, if any of them is dead or
    /// expired.
    AnyFailed,
    /// The job runs after all of the workflow's other jobs have finished, in any state, and even if the workflow is
    /// cancelled.
    Finally,
}

/// The result of submitting a workflow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WorkflowRun {
    /// ID of the workflow.
    pub id: JobId,
    /// True if the workflow existed before this call.
    pub existed: bool,
}

/// The lifecycle state of a workflow.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum WorkflowState {
    /// Some of the workflow's jobs have not finished.
    #[default]
    Running,
    /// Every job succeeded, or was skipped because a job that it depends on did not have the required outcome.
    Succeeded,
    /// At least one job is dead or expired.
    Failed,
    /// At least one job was explicitly cancelled, and no job is dead or expired.
    Cancelled,
}

impl WorkflowState {
    /// Returns the name of the state in lowercase.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Succeeded => "succeeded",
            Self::Failed => "failed",
            Self::Cancelled => "cancelled",
        }
    }
}

/// The current state of a workflow.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct WorkflowInfo {
    /// ID of the workflow.
    pub id: String,
    /// Human-readable name of the workflow.
    pub name: String,
    /// Lifecycle state of the workflow.
    pub state: WorkflowState,
    /// Time at which the workflow was submitted.
    #[serde(serialize_with = "rfc3339")]
    pub created_at: Option<SystemTime>,
    /// Time at which the workflow's last job finished. `None` while the workflow is running.
    #[serde(serialize_with = "rfc3339")]
    pub ended_at: Option<SystemTime>,
    /// Total number of jobs.
    pub jobs: u32,
    /// Number of jobs that succeeded.
    pub succeeded: u32,
    /// Number of dead jobs.
    pub dead: u32,
    /// Number of jobs that were explicitly cancelled.
    pub cancelled: u32,
    /// Number of expired jobs.
    pub expired: u32,
    /// Number of jobs that were cancelled because a parent did not finish with the required outcome.
    pub skipped: u32,
    /// Number of times that the workflow has been retried.
    pub retries: u32,
    /// The workflow's jobs, with parents before their children. Empty if the workflow was returned by a list call.
    pub members: Vec<MemberJob>,
}

/// The current state of one job in a workflow.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct MemberJob {
    /// Name of the job within the workflow. Empty if the job is no longer retained in the history.
    pub name: String,
    /// State of the job. `None` if the job has finished and is no longer retained in the history.
    pub state: Option<JobState>,
    /// ID of the job.
    pub job: String,
    /// Kind of the job.
    pub kind: String,
    /// The jobs that this job depends on, and the outcome that it requires of each.
    pub after: Vec<ParentJob>,
    /// The job's error. For a skipped job, it identifies the parent that did not finish with the required outcome.
    pub failure: Option<JobFailure>,
    /// Start time of the job's most recent attempt.
    #[serde(serialize_with = "rfc3339")]
    pub started_at: Option<SystemTime>,
    /// Time at which the job finished.
    #[serde(serialize_with = "rfc3339")]
    pub ended_at: Option<SystemTime>,
    #[serde(skip_serializing_if = "Option::is_none")]
    when: Option<WorkflowCondition>,
}

impl MemberJob {
    /// Returns the condition under which the job runs, if it waits for the rest of the workflow instead of for specific
    /// parents.
    pub fn when(&self) -> Option<WorkflowCondition> {
        self.when
    }
}

/// A dependency on another job in the workflow.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct ParentJob {
    /// Name of the parent job within the workflow.
    pub name: String,
    /// The outcome that is required of the parent.
    pub need: Need,
}

/// The outcome of a parent job, as delivered to the handler of its child.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ParentResult {
    /// Name of the parent job within the workflow.
    pub name: String,
    /// ID of the parent job.
    pub job: String,
    /// Terminal state of the parent job.
    pub state: JobState,
    /// The result that the parent's handler returned.
    pub result: Bytes,
    /// True if `result` was omitted because of a size or memory limit. Use [`Client::get`] to retrieve it.
    pub left_out: bool,
    /// The parent's error. `None` if the parent succeeded.
    pub failure: Option<JobFailure>,
}

impl ParentResult {
    /// Deserialises the result as the output of a job of type `J`.
    pub fn output<J: Job>(&self) -> Result<J::Output> {
        if self.left_out {
            return Err(Error::Invalid {
                field: "result",
                message: format!("omitted because of its size; fetch job {} to read it", self.job),
            });
        }
        decode_output::<J>(&self.result)
    }

    #[cfg(feature = "worker")]
    pub(crate) fn decrypt_from_proto(parent: v1::ParentResult, tenant: &str, codec: &Codec) -> Self {
        let mut job = v1::Job {
            tenant: tenant.to_owned(),
            kind: parent.kind,
            result: parent.result,
            error: parent.error,
            ..v1::Job::default()
        };
        codec.open_job(&mut job);
        Self {
            name: parent.name,
            job: parent.job_id,
            state: JobState::from_proto(parent.state),
            result: job.result,
            left_out: parent.left_out,
            failure: job.error.map(JobFailure::from),
        }
    }
}

impl Client {
    /// Enqueues all jobs in a workflow atomically. A retry with the same ID returns the original workflow.
    pub async fn run_workflow(&self, workflow: Workflow) -> Result<WorkflowRun> {
        let Workflow { id, name, mut jobs } = workflow;
        let option = level_6_option(jobs.iter().filter_map(|job| job.job.as_ref()));
        self.check_option(option).await?;
        for job in &mut jobs {
            if let Some(spec) = &mut job.job {
                // Encryption needs an identifier that is unique to the job and stable across retries, so set a
                // temporary ID.
                spec.id = format!("{id}/{}", job.name);
                self.codec().seal_job(self.tenant(), spec)?;
                spec.id.clear();
            }
        }
        let sending = crate::spans::send(jobs.iter_mut().filter_map(|job| job.job.as_mut()));
        let message = v1::RunWorkflowRequest {
            id: id.to_string(),
            name,
            jobs,
        };
        let response = self.change(rpc!(WorkflowServiceClient::run_workflow), message).await;
        sending.record(&response);
        let existed = response?.existed;
        Ok(WorkflowRun { id, existed })
    }

    /// Returns a workflow and its jobs. The cluster retains all running workflows and the tenant's 1,000 most recently
    /// finished workflows.
    pub async fn workflow(&self, id: JobId) -> Result<WorkflowInfo> {
        let message = v1::GetWorkflowRequest { id: id.to_string() };
        let response = self.query(rpc!(WorkflowServiceClient::get_workflow), message).await?;
        let mut workflow = response.workflow.unwrap_or_default();
        for member in &mut workflow.members {
            let mut job = v1::Job {
                tenant: self.tenant().to_owned(),
                kind: member.kind.clone(),
                error: member.error.take(),
                ..v1::Job::default()
            };
            self.codec().open_job(&mut job);
            member.error = job.error;
        }
        Ok(workflow.into())
    }

    /// Lists up to `limit` of the tenant's workflows, newest first, without their jobs.
    pub async fn workflows(&self, limit: usize) -> Result<Vec<WorkflowInfo>> {
        let mut workflows: Vec<WorkflowInfo> = Vec::new();
        loop {
            let left = limit.saturating_sub(workflows.len());
            if left == 0 {
                return Ok(workflows);
            }
            let message = v1::ListWorkflowsRequest {
                page_size: PAGE.min(u32::try_from(left).unwrap_or(PAGE)),
                after: workflows.last().map_or_default(|last| last.id.clone()),
            };
            let response = self.query(rpc!(WorkflowServiceClient::list_workflows), message).await?;
            workflows.extend(response.workflows.into_iter().map(WorkflowInfo::from));
            if !response.more {
                return Ok(workflows);
            }
        }
    }

    /// Cancels all unfinished jobs in a workflow. Running jobs lose their leases after `grace`.
    ///
    /// Returns the number of waiting jobs that were cancelled, and the number of running jobs that are being asked to
    /// stop.
    pub async fn cancel_workflow(&self, id: JobId, grace: Option<Duration>) -> Result<(u32, u32)> {
        let message = v1::CancelWorkflowRequest {
            id: id.to_string(),
            grace: optional("grace", grace)?,
        };
        let response = self
            .change(rpc!(WorkflowServiceClient::cancel_workflow), message)
            .await?;
        Ok((response.cancelled, response.running))
    }

    /// Reruns a finished workflow from the point of failure, and returns the number of jobs that will run again.
    pub async fn retry_workflow(&self, id: JobId) -> Result<u32> {
        let message = v1::RetryWorkflowRequest { id: id.to_string() };
        let response = self
            .change(rpc!(WorkflowServiceClient::retry_workflow), message)
            .await?;
        Ok(response.jobs)
    }
}

impl From<v1::Workflow> for WorkflowInfo {
    fn from(workflow: v1::Workflow) -> Self {
        let state = match workflow.state() {
            v1::WorkflowState::Succeeded => WorkflowState::Succeeded,
            v1::WorkflowState::Failed => WorkflowState::Failed,
            v1::WorkflowState::Cancelled => WorkflowState::Cancelled,
            v1::WorkflowState::Unspecified | v1::WorkflowState::Running => WorkflowState::Running,
        };
        Self {
            id: workflow.id,
            name: workflow.name,
            state,
            created_at: time(workflow.created_at),
            ended_at: time(workflow.ended_at),
            jobs: workflow.jobs,
            succeeded: workflow.succeeded,
            dead: workflow.dead,
            cancelled: workflow.cancelled,
            expired: workflow.expired,
            skipped: workflow.skipped,
            retries: workflow.retries,
            members: workflow.members.into_iter().map(MemberJob::from).collect(),
        }
    }
}

impl From<v1::WorkflowMember> for MemberJob {
    fn from(member: v1::WorkflowMember) -> Self {
        let when = match member.when() {
            v1::WorkflowCondition::Unspecified => None,
            v1::WorkflowCondition::AnyFailed => Some(WorkflowCondition::AnyFailed),
            v1::WorkflowCondition::Finally => Some(WorkflowCondition::Finally),
        };
        let after = member.after.into_iter().map(|parent| ParentJob {
            name: parent.name,
            need: Need::from_proto(parent.need),
        });
        Self {
            name: member.name,
            state: (member.state != 0).then(|| JobState::from_proto(member.state)),
            job: member.job_id,
            kind: member.kind,
            after: after.collect(),
            failure: member.error.map(JobFailure::from),
            started_at: time(member.started_at),
            ended_at: time(member.ended_at),
            when,
        }
    }
}
