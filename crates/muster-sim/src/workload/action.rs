//! The actions of a test client, and how they are recorded for the invariant checkers.

use muster_core::{
    Backoff, EventRule, JobId, JobSpec, JobState, LimitRule, LimitSelector, Millis, Name, NewBatch, NewEvent,
    NewSignal, OptionSet, Priority, RolloutCommand, SetDefaults, TenantSettings,
};

use crate::history::{Claims, Id, JobArgs, Operation, OperationKind};

/// The job, workflow or batch that a test client's call applies to.
#[derive(Clone, Debug)]
pub struct Target {
    /// The tenant that the call is made for.
    pub tenant: Name,
    /// The id of the job, workflow or batch.
    pub id: JobId,
}

impl From<(JobId, Name)> for Target {
    fn from((id, tenant): (JobId, Name)) -> Self {
        Self { tenant, id }
    }
}

/// One API call that a test client makes. If the job or worker that a call applies to depends on the cluster's state,
/// `choice` selects among the candidates.
#[derive(Clone, Debug)]
#[allow(
    missing_docs,
    reason = "the variants and fields are named after the calls of the API"
)]
pub enum Action {
    Enqueue(Box<JobSpec>),
    EnqueueMany {
        jobs: Vec<JobSpec>,
        all_or_nothing: bool,
    },
    Get(Target),
    List {
        tenant: Name,
        queue: Option<Name>,
    },
    Stats {
        tenant: Name,
        queue: Name,
    },
    Cancel(Target, Option<Millis>),
    SetPriority {
        tenant: Name,
        jobs: Vec<JobId>,
        priority: Priority,
    },
    RunNow {
        tenant: Name,
        jobs: Vec<JobId>,
    },
    Redrive {
        tenant: Name,
        choice: u64,
        new_id: Option<JobId>,
    },
    RedriveGroup {
        tenant: Name,
        choice: u64,
        limit: u64,
    },
    RunWorkflow(Target, Vec<JobSpec>),
    CancelWorkflow(Target, Option<Millis>),
    RetryWorkflow(Target),
    OpenBatch(NewBatch),
    SealBatch(Target),
    CancelBatch(Target, Option<Millis>),
    RetryBatch(Target),
    Publish(Box<NewEvent>),
    SetEventRule(Box<EventRule>),
    DeleteEventRule {
        tenant: Name,
        name: Name,
    },
    PauseQueue {
        tenant: Name,
        queue: Name,
        paused: bool,
    },
    PauseKind {
        tenant: Name,
        kind: Name,
        paused: bool,
    },
    SuspendTenant(Name),
    ResumeTenant(Name),
    SetQueueWeight {
        tenant: Name,
        queue: Name,
        weight: u32,
    },
    SetTenant(Name, TenantSettings),
    SetDefaults(Box<SetDefaults>),
    SetLimit(LimitRule),
    DeleteLimit(LimitSelector),
    ReleaseOrder {
        tenant: Name,
        queue: Name,
        key: Name,
    },
    Purge {
        tenant: Name,
        queue: Name,
        states: Vec<JobState>,
    },
    DeleteJobs {
        tenant: Name,
        jobs: Vec<JobId>,
    },
    DrainWorker {
        choice: u64,
    },
    SetHistoryQuota {
        tenant: Name,
        bytes_max: u64,
    },
    Rollout(RolloutCommand),
    Replay {
        tenant: Name,
        choice: u64,
    },
    ReplayMany {
        tenant: Name,
        queue: Name,
        limit: u64,
    },
    DebugKind {
        tenant: Name,
        kind: Name,
        duration: Millis,
    },
    Signal(NewSignal),
}

impl Action {
    /// Returns the form in which a test history records this call. For a redrive, the caller must record an
    /// [`Operation::Redrive`] instead once it has chosen the job.
    pub fn operation(&self) -> Operation {
        use OperationKind as Kind;
        fn other(kind: Kind, what: &impl ToString) -> Operation {
            let what = what.to_string().into();
            Operation::Other { kind, what }
        }
        match self.clone() {
            Self::Enqueue(spec) => Operation::Enqueue(args(&spec)),
            Self::EnqueueMany { jobs, all_or_nothing } => {
                let jobs = jobs.iter().map(args).collect();
                Operation::EnqueueMany { jobs, all_or_nothing }
            }
            Self::Get(Target { tenant, id }) => Operation::Get { tenant, job: id.into() },
            Self::List { tenant, queue } => Operation::List { tenant, queue },
            Self::Stats { tenant, queue } => Operation::Stats {
                tenant,
                queue: Some(queue),
            },
            Self::Cancel(Target { tenant, id }, _) => Operation::Cancel { tenant, job: id.into() },
            Self::SetPriority { tenant, jobs, priority } => {
                let jobs = jobs.into_iter().map(Id::from).collect();
                Operation::SetPriority { tenant, jobs, priority }
            }
            Self::RunNow { tenant, .. } => other(Kind::RunNow, &tenant),
            Self::Redrive { tenant, .. } => other(Kind::Redrive, &tenant),
            Self::RedriveGroup { tenant, .. } => other(Kind::RedriveGroup, &tenant),
            Self::RunWorkflow(_, jobs) => Operation::RunWorkflow(jobs.iter().map(args).collect()),
            Self::CancelWorkflow(workflow, _) => other(Kind::CancelWorkflow, &workflow.id),
            Self::RetryWorkflow(workflow) => other(Kind::RetryWorkflow, &workflow.id),
            Self::OpenBatch(batch) => other(Kind::OpenBatch, &batch.id),
            Self::SealBatch(batch) => other(Kind::SealBatch, &batch.id),
            Self::CancelBatch(batch, _) => other(Kind::CancelBatch, &batch.id),
            Self::RetryBatch(batch) => other(Kind::RetryBatch, &batch.id),
            Self::Publish(event) => other(Kind::Publish, &event.id),
            Self::SetEventRule(rule) => other(Kind::SetEventRule, &rule.name),
            Self::DeleteEventRule { name, .. } => other(Kind::SetEventRule, &name),
            Self::PauseQueue { tenant, queue, paused } => Operation::SetPaused { tenant, queue, paused },
            Self::PauseKind { tenant, kind, paused } => Operation::SetKindPaused { tenant, kind, paused },
            Self::SuspendTenant(tenant) | Self::ResumeTenant(tenant) => other(Kind::SetSuspended, &tenant),
            Self::SetQueueWeight { tenant, queue, weight } => Operation::SetQueueWeight { tenant, queue, weight },
            Self::SetTenant(tenant, TenantSettings { weight, .. }) => Operation::SetTenant { tenant, weight },
            Self::SetDefaults(defaults) => other(Kind::SetDefaults, &defaults.name),
            Self::SetLimit(rule) => Operation::SetLimit(rule),
            Self::DeleteLimit(selector) => Operation::DeleteLimit(selector),
            Self::ReleaseOrder { tenant, queue, key } => Operation::ReleaseOrder { tenant, queue, key },
            Self::Purge { tenant, .. } => other(Kind::Purge, &tenant),
            Self::DeleteJobs { tenant, jobs } => {
                let jobs = jobs.into_iter().map(Id::from).collect();
                Operation::DeleteJobs { tenant, jobs }
            }
            Self::DrainWorker { choice } => other(Kind::DrainWorker, &choice),
            Self::SetHistoryQuota { tenant, .. } => other(Kind::SetHistoryQuota, &tenant),
            Self::Rollout(command) => other(Kind::Rollout, &command.name),
            Self::Replay { tenant, .. } | Self::ReplayMany { tenant, .. } => other(Kind::Replay, &tenant),
            Self::DebugKind { kind, .. } => other(Kind::Debug, &kind),
            Self::Signal(signal) => other(Kind::Signal, &signal.id),
        }
    }
}

/// Converts a job to the form in which a test history records its enqueue request.
pub fn args(spec: &JobSpec) -> JobArgs {
    JobArgs {
        job: spec.id.into(),
        tenant: spec.tenant.clone(),
        queue: spec.queue.clone(),
        kind: spec.kind.clone(),
        key: spec.idempotency_key.clone(),
        available_at: spec.available_at,
        max_attempts: spec.options.max_attempts,
        max_crashes: spec.options.max_crashes,
        // The client does not know the default that the job will receive.
        backoff: if spec.unspecified_options().has(OptionSet::BACKOFF) {
            Backoff::Fixed { delay: 0 }
        } else {
            spec.options.backoff.clone()
        },
        attempt_timeout: spec.options.attempt_timeout,
        expires_in: spec.options.expires_in,
        claims: Claims::of(spec),
    }
}
