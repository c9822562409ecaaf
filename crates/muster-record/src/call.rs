//! Records of client calls.

use muster_core::{Backoff, JobState, LimitRule, LimitSelector, Name, Priority, Unique};
use serde::{Deserialize, Serialize};

use crate::{Id, Micros};

/// The start of a client call, as recorded in a test history. A retry with the same ids after an unknown outcome is a
/// separate call.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Invoke {
    /// The start time, taken before the request is sent.
    pub at: Micros,
    /// The id of the test client that made the call. A client makes one call at a time.
    pub process: u32,
    /// The call's sequence number within the client.
    pub call: u32,
    /// The requested operation.
    pub operation: Operation,
}

/// An operation that a client requests.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Operation {
    /// Enqueues one job.
    Enqueue(JobArgs),
    /// Enqueues several jobs for one tenant.
    EnqueueMany {
        /// The jobs in order.
        jobs: Vec<JobArgs>,
        /// True if the jobs must be accepted or rejected together.
        all_or_nothing: bool,
    },
    /// Reads one job.
    Get {
        /// The tenant that owns the job.
        tenant: Name,
        /// The id of the job to read.
        job: Id,
    },
    /// Lists jobs.
    List {
        /// The tenant that owns the jobs.
        tenant: Name,
        /// Restricts the list to this queue.
        queue: Option<Name>,
    },
    /// Reads the job counts of a queue or of the whole tenant.
    Stats {
        /// The tenant that owns the jobs.
        tenant: Name,
        /// Restricts the counts to this queue.
        queue: Option<Name>,
    },
    /// Cancels a job.
    Cancel {
        /// The tenant that owns the job.
        tenant: Name,
        /// The id of the job to cancel.
        job: Id,
    },
    /// Redrives a dead job as a new job.
    Redrive {
        /// The tenant that owns the job.
        tenant: Name,
        /// The dead job.
        from: Id,
        /// The new job's id.
        job: Id,
    },
    /// Pauses or resumes a queue.
    SetPaused {
        /// The tenant that owns the queue.
        tenant: Name,
        /// The name of the queue to pause or resume.
        queue: Name,
        /// True to pause, false to resume.
        paused: bool,
    },
    /// Pauses or resumes the jobs of one kind.
    SetKindPaused {
        /// The tenant that owns the kind.
        tenant: Name,
        /// The job kind to pause or resume.
        kind: Name,
        /// True to pause, false to resume.
        paused: bool,
    },
    /// Changes the priority of live jobs.
    SetPriority {
        /// The tenant that owns the jobs.
        tenant: Name,
        /// The ids of the jobs whose priority changes.
        jobs: Vec<Id>,
        /// The new priority.
        priority: Priority,
    },
    /// Creates a tenant or changes its settings.
    SetTenant {
        /// The tenant's name.
        tenant: Name,
        /// The tenant's fair-share weight.
        weight: u32,
    },
    /// Creates or replaces a limit rule.
    SetLimit(LimitRule),
    /// Deletes a limit rule.
    DeleteLimit(LimitSelector),
    /// Releases the jobs of an ordering key that are blocked by a dead job.
    ReleaseOrder {
        /// The tenant that owns the queue.
        tenant: Name,
        /// The name of the queue that contains the blocked jobs.
        queue: Name,
        /// The ordering key whose blocked jobs are released.
        key: Name,
    },
    /// Watches one job, or all jobs of a tenant. The call delivers [`Watched`] records until it completes.
    Watch {
        /// The tenant that owns the jobs.
        tenant: Name,
        /// Restricts the watch to this job.
        job: Option<Id>,
        /// The watch delivers the changes after this log index.
        after: u64,
        /// If true, changes in quick succession may be coalesced, but the last is always delivered. Otherwise, every
        /// change is delivered.
        #[serde(default)]
        latest: bool,
    },
    /// Waits for a job to finish. The response is the same as for `Get`.
    Wait {
        /// The tenant that owns the job.
        tenant: Name,
        /// The id of the job to wait for.
        job: Id,
    },
    /// Sets or removes a queue's weight, which determines its share of the tenant's worker time.
    SetQueueWeight {
        /// The tenant that owns the queue.
        tenant: Name,
        /// The name of the queue whose weight is set.
        queue: Name,
        /// The queue's weight, or 0 for none.
        weight: u32,
    },
    /// Enqueues the jobs of a workflow atomically. The response is [`Answer::Done`].
    RunWorkflow(Vec<JobArgs>),
    /// Deletes finished jobs from the job history.
    DeleteJobs {
        /// The tenant that owns the jobs.
        tenant: Name,
        /// The ids of the jobs to delete.
        jobs: Vec<Id>,
    },
    /// Any operation without its own variant. The test checkers take its arguments from the recorded log entries.
    Other {
        /// The kind of operation.
        kind: OperationKind,
        /// The name or id of the operation's target.
        what: Name,
    },
}

/// Kinds of [`Operation`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OperationKind {
    /// Enqueues one job.
    Enqueue,
    /// Enqueues several jobs.
    EnqueueMany,
    /// Reads one job.
    Get,
    /// Lists jobs.
    List,
    /// Reads job counts.
    Stats,
    /// Cancels a job.
    Cancel,
    /// Redrives a dead job.
    Redrive,
    /// Pauses or resumes a queue.
    SetPaused,
    /// Pauses or resumes the jobs of one kind.
    SetKindPaused,
    /// Changes the priority of jobs.
    SetPriority,
    /// Creates a tenant or changes its settings.
    SetTenant,
    /// Suspends or resumes a tenant.
    SetSuspended,
    /// Sets a limit rule.
    SetLimit,
    /// Deletes a limit rule.
    DeleteLimit,
    /// Releases the jobs of an ordering key that are blocked by a dead job.
    ReleaseOrder,
    /// Watches jobs for changes.
    Watch,
    /// Waits for a job to finish.
    Wait,
    /// Sets a queue's weight.
    SetQueueWeight,
    /// Runs a workflow.
    RunWorkflow,
    /// Cancels a workflow.
    CancelWorkflow,
    /// Purges finished jobs from the job history.
    Purge,
    /// Sets or removes a tenant's history quota.
    SetHistoryQuota,
    /// Opens a batch.
    OpenBatch,
    /// Seals a batch, marking it as fully submitted. The call's target is the batch id.
    SealBatch,
    /// Cancels a batch.
    CancelBatch,
    /// Sets or deletes a rule that creates jobs from published events.
    SetEventRule,
    /// Publishes an event. The call's target is the event id.
    Publish,
    /// Makes waiting jobs available immediately.
    RunNow,
    /// Redrives a group of dead jobs.
    RedriveGroup,
    /// Retries a workflow.
    RetryWorkflow,
    /// Retries a batch.
    RetryBatch,
    /// Changes the default job options of a queue or job kind.
    SetDefaults,
    /// Drains a worker.
    DrainWorker,
    /// Changes the rollout of a new worker build.
    Rollout,
    /// Replays jobs, by id or in bulk.
    Replay,
    /// Changes the debug mode of a job kind.
    Debug,
    /// Sends a signal to a job. The call's target is the signal id.
    Signal,
}

impl Operation {
    /// Returns the kind of this operation.
    pub fn kind(&self) -> OperationKind {
        match self {
            Self::Enqueue(_) => OperationKind::Enqueue,
            Self::EnqueueMany { .. } => OperationKind::EnqueueMany,
            Self::Get { .. } => OperationKind::Get,
            Self::List { .. } => OperationKind::List,
            Self::Stats { .. } => OperationKind::Stats,
            Self::Cancel { .. } => OperationKind::Cancel,
            Self::Redrive { .. } => OperationKind::Redrive,
            Self::SetPaused { .. } => OperationKind::SetPaused,
            Self::SetKindPaused { .. } => OperationKind::SetKindPaused,
            Self::SetPriority { .. } => OperationKind::SetPriority,
            Self::SetTenant { .. } => OperationKind::SetTenant,
            Self::SetLimit(_) => OperationKind::SetLimit,
            Self::DeleteLimit(_) => OperationKind::DeleteLimit,
            Self::ReleaseOrder { .. } => OperationKind::ReleaseOrder,
            Self::Watch { .. } => OperationKind::Watch,
            Self::Wait { .. } => OperationKind::Wait,
            Self::SetQueueWeight { .. } => OperationKind::SetQueueWeight,
            Self::RunWorkflow(_) => OperationKind::RunWorkflow,
            Self::DeleteJobs { .. } => OperationKind::Purge,
            Self::Other { kind, .. } => *kind,
        }
    }
}

/// The arguments with which a client enqueues a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobArgs {
    /// The job's id. The client chooses it, so that a retry is recognised as a duplicate.
    pub job: Id,
    /// The tenant that owns the job.
    pub tenant: Name,
    /// The job's queue.
    pub queue: Name,
    /// The job's kind.
    pub kind: Name,
    /// Idempotency key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<Name>,
    /// The earliest start time in milliseconds since the Unix epoch, or 0 to start immediately. A delay is recorded as
    /// an absolute time.
    #[serde(default)]
    pub available_at: u64,
    /// The maximum number of failed attempts.
    pub max_attempts: u32,
    /// The maximum number of attempts that may end with a lost worker.
    pub max_crashes: u32,
    /// The delay between attempts.
    pub backoff: Backoff,
    /// The time limit of an attempt in milliseconds, or 0 if there is no limit or it was not recorded.
    #[serde(default)]
    pub attempt_timeout: u64,
    /// The job expires if it has not started this many milliseconds after becoming available. 0 means never.
    #[serde(default)]
    pub expires_in: u64,
    /// The job's rate limit costs, limit keys, ordering key and unique key.
    #[serde(default, skip_serializing_if = "Claims::is_plain")]
    pub claims: Claims,
}

/// The options that constrain when a job may be accepted or started: its rate limit costs, limit keys, ordering key and
/// unique key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claims {
    /// The tokens that each start takes from the rate limits of the cluster, tenant, queue and kind.
    pub cost: u32,
    /// The job's limit keys, with the tokens that each start takes from each key.
    #[serde(default)]
    pub limit_keys: Vec<(Name, u32)>,
    /// The job's ordering key. Jobs in a queue with the same key run one at a time, in order.
    #[serde(default)]
    pub ordering_key: Option<Name>,
    /// True if the job blocks the later jobs of its ordering key when it is dead.
    #[serde(default)]
    pub strict: bool,
    /// The job's unique key and its uniqueness rules.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unique: Option<Unique>,
}

impl Default for Claims {
    fn default() -> Self {
        Self {
            cost: 1,
            limit_keys: Vec::new(),
            ordering_key: None,
            strict: false,
            unique: None,
        }
    }
}

impl Claims {
    fn is_plain(&self) -> bool {
        *self == Self::default()
    }

    /// Extracts the rate limit costs, limit keys, ordering key and unique key from a job's specification.
    pub fn of(spec: &muster_core::JobSpec) -> Self {
        let limits = &spec.options.limits;
        let ordering = spec.ordering.as_ref();
        Self {
            cost: limits.cost,
            limit_keys: limits.keys.iter().map(|key| (key.key.clone(), key.cost)).collect(),
            ordering_key: ordering.map(|ordering| ordering.key.clone()),
            strict: ordering.is_some_and(|ordering| ordering.policy == muster_core::OrderingPolicy::Strict),
            unique: spec.unique().cloned(),
        }
    }
}

/// The completion of a client call.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Complete {
    /// The completion time.
    pub at: Micros,
    /// The id of the test client that made the call.
    pub process: u32,
    /// The call's sequence number within the client.
    pub call: u32,
    /// The call's outcome.
    pub outcome: Outcome,
    /// The log index at which a write took effect or a read was served. `None` if the response did not include it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub index: Option<u64>,
}

/// The outcome of a client call in a test history: success, definite failure or unknown.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// The call succeeded.
    Ok(Answer),
    /// The call had no effect and never will.
    Fail(String),
    /// The outcome is unknown: the call may have taken effect, or may still do so.
    Info(String),
}

/// The response to a successful call.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Answer {
    /// The response to a call that returns no data.
    Done,
    /// The response to `Enqueue` and `Redrive`.
    Enqueued(Enqueued),
    /// The response to `EnqueueMany`, with one element per job. `None` marks a rejected job.
    EnqueuedMany(Vec<Option<Enqueued>>),
    /// The response to `Get` and `Wait`. `None` if the job does not exist.
    Job(Option<JobSeen>),
    /// The response to `List`.
    Jobs(Vec<JobSeen>),
    /// The response to `Stats`.
    Stats(Counts),
    /// The response to `Cancel`: the job's state after the call.
    Cancelled(JobState),
}

/// A job that was accepted, by this call or an earlier one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Enqueued {
    /// The job's id. For a duplicate, this is the id of the original job.
    pub job: Id,
    /// True if the job had already been accepted.
    pub existed: bool,
    /// The job's state at that time, if the response included it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state: Option<JobState>,
}

/// A job's state as returned to a test client by a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobSeen {
    /// The job's id.
    pub job: Id,
    /// The job's state.
    pub state: JobState,
    /// The number of attempts started.
    pub attempts: u32,
    /// The log index of the job's last change, or 0 if it is unknown.
    #[serde(default)]
    pub version: u64,
    /// The units of work that the last attempt has reported as done, or 0 if it reported no progress. `None` if this
    /// was not recorded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub done: Option<u64>,
}

/// The number of live jobs in each state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counts {
    /// Jobs that are waiting for their start time.
    pub scheduled: u64,
    /// Jobs that are ready to start.
    pub available: u64,
    /// Jobs that are leased to a worker.
    pub running: u64,
    /// Jobs that are waiting for their backoff to elapse.
    pub retrying: u64,
    /// Jobs that are waiting for a dependency, such as an earlier job of their ordering key.
    #[serde(default)]
    pub blocked: u64,
}

/// A job change that a watch delivered.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Watched {
    /// The time at which the change arrived.
    pub at: Micros,
    /// The id of the test client that is watching.
    pub process: u32,
    /// The sequence number, within the client, of the `Watch` call that delivered the change.
    pub call: u32,
    /// The id of the job that changed.
    pub job: Id,
    /// The state that the job entered.
    pub state: JobState,
    /// Log index of the change.
    pub index: u64,
}

/// A watch's confirmation that all changes up to a log index have been delivered.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// The time at which the confirmation arrived.
    pub at: Micros,
    /// The id of the test client that is watching.
    pub process: u32,
    /// The sequence number, within the client, of the `Watch` call that delivered the confirmation.
    pub call: u32,
    /// The log index up to which the watch has delivered all changes.
    pub index: u64,
}
