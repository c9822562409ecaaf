//! Workflows: jobs that wait for the ends of others.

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
use crate::jobs::definition::{Enqueue, Job, RawJob, decode_output};
use crate::jobs::id::JobId;
use crate::jobs::states::JobState;
use crate::jobs::views::{JobFailure, rfc3339, time};

/// Workflows of one page.
const PAGE: u32 = 200;

/// What a job demands of the end of a parent. If that ends otherwise, the job is cancelled.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Need {
    /// It succeeds.
    #[default]
    Succeeded,
    /// It ends, however it does.
    Ended,
    /// It dies or expires. A cancelled one has not failed.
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

/// A graph of up to 10,000 jobs that is run in one call.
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
    /// One without jobs. People see `name`, up to 128 bytes; it need not be unique.
    pub fn new(name: impl Into<String>) -> Self {
        Self {
            id: JobId::new(),
            name: name.into(),
            jobs: Vec::new(),
        }
    }

    /// Its id, so that a program that starts again can repeat the call.
    pub fn id(mut self, id: JobId) -> Self {
        self.id = id;
        self
    }

    /// Adds a job under a name that no other one of this workflow has.
    pub fn job<J: Job>(self, name: &str, job: &J, options: Enqueue) -> Result<Self> {
        let (_, spec) = options.typed(job)?;
        Ok(self.with(name, spec))
    }

    /// The same for a job without a Rust type.
    pub fn raw(self, name: &str, job: RawJob, options: Enqueue) -> Result<Self> {
        let (_, spec) = options.raw(job)?;
        Ok(self.with(name, spec))
    }

    fn with(mut self, name: &str, mut spec: v1::JobSpec) -> Self {
        // Its id follows from that of the workflow.
        spec.id.clear();
        self.jobs.push(v1::WorkflowJob {
            name: name.to_owned(),
            job: Some(spec),
            after: Vec::new(),
        });
        self
    }

    /// The job that was added last waits for this one, which may also be added later.
    pub fn after(mut self, parent: impl Into<String>, need: Need) -> Self {
        if let Some(job) = self.jobs.last_mut() {
            job.after.push(v1::WorkflowParent {
                name: parent.into(),
                need: need.to_proto().into(),
            });
        }
        self
    }
}

/// An accepted workflow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WorkflowRun {
    /// Its id.
    pub id: JobId,
    /// It had been accepted before this call.
    pub existed: bool,
}

/// Where a workflow stands.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum WorkflowState {
    /// Jobs of it have not ended.
    #[default]
    Running,
    /// Each job succeeded, or was skipped.
    Succeeded,
    /// Jobs died or expired.
    Failed,
    /// Somebody cancelled jobs of it, and none died or expired.
    Cancelled,
}

impl WorkflowState {
    /// As people write it.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Succeeded => "succeeded",
            Self::Failed => "failed",
            Self::Cancelled => "cancelled",
        }
    }
}

/// A workflow as it stands.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct WorkflowInfo {
    /// Its id.
    pub id: String,
    /// What people call it.
    pub name: String,
    /// Where it stands.
    pub state: WorkflowState,
    /// When it was accepted.
    #[serde(serialize_with = "rfc3339")]
    pub created_at: Option<SystemTime>,
    /// When its last job ended; `None`: it goes on.
    #[serde(serialize_with = "rfc3339")]
    pub ended_at: Option<SystemTime>,
    /// How many jobs it has.
    pub jobs: u32,
    /// Jobs that succeeded.
    pub succeeded: u32,
    /// Jobs that died.
    pub dead: u32,
    /// Jobs that somebody cancelled.
    pub cancelled: u32,
    /// Jobs that expired.
    pub expired: u32,
    /// Jobs that were cancelled since a parent ended otherwise than they demand.
    pub skipped: u32,
    /// How often it was retried.
    pub retries: u32,
    /// Its jobs, parents before their children; empty in lists.
    pub members: Vec<MemberJob>,
}

/// A job of a workflow.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct MemberJob {
    /// Its name in the workflow; empty if the history has forgotten the job.
    pub name: String,
    /// Where it stands; `None`: it has ended, and the history has forgotten how.
    pub state: Option<JobState>,
    /// The job.
    pub job: String,
    /// Its kind.
    pub kind: String,
    /// The jobs that it waits for, or waited for.
    pub after: Vec<ParentJob>,
    /// What went wrong, or which parent ended otherwise.
    pub failure: Option<JobFailure>,
    /// When its last attempt began.
    #[serde(serialize_with = "rfc3339")]
    pub started_at: Option<SystemTime>,
    /// When it ended.
    #[serde(serialize_with = "rfc3339")]
    pub ended_at: Option<SystemTime>,
}

/// A job that another one waits for.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct ParentJob {
    /// Its name in the workflow.
    pub name: String,
    /// What is demanded of it.
    pub need: Need,
}

/// How a parent ended, as the handler of its child learns it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ParentResult {
    /// Its name in the workflow.
    pub name: String,
    /// The job.
    pub job: String,
    /// How it ended.
    pub state: JobState,
    /// What its handler returned.
    pub result: Bytes,
    /// `result` is left out, since an attempt gets 1 MiB of them; [`Client::get`] has it.
    pub left_out: bool,
    /// What went wrong, unless it succeeded.
    pub failure: Option<JobFailure>,
}

impl ParentResult {
    /// What the handler of a job of this type returned.
    pub fn output<J: Job>(&self) -> Result<J::Output> {
        if self.left_out {
            return Err(Error::Invalid {
                field: "result",
                message: format!("left out; ask for job {}", self.job),
            });
        }
        decode_output::<J>(&self.result)
    }

    #[cfg(feature = "worker")]
    pub(crate) fn opened(parent: v1::ParentResult, tenant: &str, codec: &Codec) -> Self {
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
    /// Enqueues all jobs of a workflow, or none. A repeat under the same id finds the first one.
    pub async fn run_workflow(&self, workflow: Workflow) -> Result<WorkflowRun> {
        let Workflow { id, name, mut jobs } = workflow;
        for job in &mut jobs {
            if let Some(spec) = &mut job.job {
                // What a repeat has in common with the first call.
                spec.id = format!("{id}/{}", job.name);
                self.codec().seal_job(self.tenant(), spec)?;
                spec.id.clear();
            }
        }
        let message = v1::RunWorkflowRequest {
            id: id.to_string(),
            name,
            jobs,
        };
        let response = self.change(rpc!(WorkflowServiceClient::run_workflow), message).await?;
        let existed = response.existed;
        Ok(WorkflowRun { id, existed })
    }

    /// A workflow with its jobs. The cluster knows those that go on, and the last 1,000 of the tenant that ended.
    pub async fn workflow(&self, id: JobId) -> Result<WorkflowInfo> {
        let message = v1::GetWorkflowRequest { id: id.to_string() };
        let response = self.ask(rpc!(WorkflowServiceClient::get_workflow), message).await?;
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

    /// Workflows of the tenant without their jobs, the last ones first, at most `limit`.
    pub async fn workflows(&self, limit: usize) -> Result<Vec<WorkflowInfo>> {
        let mut workflows: Vec<WorkflowInfo> = Vec::new();
        loop {
            let left = limit.saturating_sub(workflows.len());
            if left == 0 {
                return Ok(workflows);
            }
            let message = v1::ListWorkflowsRequest {
                page_size: PAGE.min(u32::try_from(left).unwrap_or(PAGE)),
                after: workflows.last().map(|last| last.id.clone()).unwrap_or_default(),
            };
            let response = self.ask(rpc!(WorkflowServiceClient::list_workflows), message).await?;
            workflows.extend(response.workflows.into_iter().map(WorkflowInfo::from));
            if !response.more {
                return Ok(workflows);
            }
        }
    }

    /// Cancels all jobs of a workflow that have not ended. `grace`: after so long running ones lose their leases. Returns how many waited and
    /// are cancelled, and how many run and are told.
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

    /// Runs an ended workflow again from where it failed. Returns how many jobs run again.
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
        }
    }
}
