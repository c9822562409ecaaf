//! The replies and events that result from applying a log entry.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::attempt::AttemptEnd;
use crate::audit::AuditRecord;
use crate::batch::BatchChanged;
use crate::cluster::{ClusterRefusal, NodeState};
use crate::defaults::JobDefaults;
use crate::event::Published;
use crate::history::Removal;
use crate::jobs::job::{JobRow, JobSpec, JobState};
use crate::long_running::Resumed;
use crate::memory::{BacklogShortage, MemoryShortage};
use crate::notes::NoteReply;
use crate::protocol::command::TenantSettings;
use crate::protocol::ids::{JobId, LeaseId, LogIndex, Name, NodeId, RequestId, SessionId, TenantId, Timestamp};
use crate::ranges::{SIGNALS_BYTES_MAX, SIGNALS_MAX};
use crate::schedule::{ScheduleId, TickRecord};
use crate::sqs::HandleOutcome;
use crate::step::{FunctionState, Step, StepRow};
use crate::suspect::Precaution;
use crate::tenancy::PurgeReceipt;
use crate::tenants::limit::LimitLevel;
use crate::tenants::quota::Excess;
use crate::workflow::ParentEnd;

/// The results of applying one log entry.
#[derive(Debug, Default)]
pub struct Applied {
    /// The replies, one per command and in the same order.
    pub replies: Vec<Reply>,
    /// The state changes of this log entry that nodes may need to act on. Every node receives all events and handles
    /// only those relevant to it.
    pub events: Vec<Event>,
    /// For each command, the number of events that had been emitted when it completed. Events after the last mark come
    /// from the end of the entry, when available jobs are assigned to sessions.
    pub marks: Vec<u32>,
    /// The positions, among the entry's commands, of duplicate administrative requests, which had no effect.
    pub repeated: Vec<u32>,
}

/// The reply to one command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// The command succeeded and returns no data. This is the reply to `Bootstrap`, `QuietSession`, `CloseSession`,
    /// `LoseSession`, `Vouch`, `Tick`, `OpenSession`, `PauseQueue`, `PauseKind`, `SetLimit`, `DeleteLimit`, `OpenKey`,
    /// `ReleaseOrder` and most membership commands.
    Done,
    /// The reply to `Enqueue` and `Redrive`.
    Enqueued(Enqueued),
    /// The reply to `EnqueueMany`, with one result per job in the same order.
    EnqueuedMany(Vec<Result<Enqueued, Refusal>>),
    /// The reply to `Cancel`, with the job's resulting state. `Running` means that the worker is being notified.
    Cancelled(JobState),
    /// The reply to `Report`, with one item per result in the same order.
    Reported(Vec<ReportReply>),
    /// The reply to `SetTenant`, with the id of the tenant.
    Tenant(TenantId),
    /// The command was rejected and changed nothing.
    Refused(Refusal),
    /// The reply to `CreateJoinToken`, which creates a token with which a node can join the cluster.
    JoinToken {
        /// The replicated time at which the token expires.
        expires_at: Timestamp,
    },
    /// The reply to `Join` and `Change`, the commands that start a change of the cluster's membership.
    ChangeBegun {
        /// The id of the membership change that started, or 0 if no change was needed.
        id: LogIndex,
    },
    /// The reply to `SetPriority`.
    Prioritised {
        /// The number of jobs whose priority changed.
        changed: u32,
    },
    /// The reply to `ChangeTenant`, with the tenant's new settings.
    TenantChanged(Box<TenantSettings>),
    /// The reply to `Notes`, with one item per heartbeat or other status update, in the same order.
    Noted(Vec<NoteReply>),
    /// The reply to `CancelCommand::Jobs`, with each job's resulting state as for `Cancel`. `None` means that the
    /// tenant has no such live or recently finished job.
    CancelledEach(Vec<Option<JobState>>),
    /// The reply to a command that stops or removes only some of a tenant's jobs and must be repeated until none
    /// remain. It is also the reply to `StopBackfill`.
    Left {
        /// The number of the tenant's jobs and related items that remain to be stopped or removed. For `StopBackfill`,
        /// the number of runs that were dropped.
        count: u64,
    },
    /// The reply to `Remove`, the command that deletes a purged tenant, with a summary of the removed data.
    Purged(Box<PurgeReceipt>),
    /// The reply to `SetDefaults`, with the complete new defaults of the queue or kind.
    DefaultsSet(Box<JobDefaults>),
    /// The reply to `OperateCommand::RunNow`, with each job's state before the command. `None` means that the tenant
    /// has no such live or recently finished job.
    RunNow(Vec<Option<JobState>>),
    /// The reply to `WorkflowCommand::Run`. If any of the workflow's jobs is rejected, the reply is the same as for
    /// `EnqueueMany` instead.
    WorkflowRun {
        /// Whether the workflow had already been accepted, so that this command was a duplicate.
        existed: bool,
    },
    /// The reply to `WorkflowCommand::Cancel`.
    WorkflowCancelled {
        /// The number of waiting jobs that were cancelled.
        cancelled: u32,
        /// The number of the workflow's running jobs, whose workers are being notified of the cancellation.
        running: u32,
    },
    /// The reply to `WorkflowCommand::Retry`. If any of the workflow's jobs is rejected, the reply is the same as for
    /// `EnqueueMany` instead.
    WorkflowRetried {
        /// The number of the workflow's jobs that the retry runs again.
        jobs: u32,
    },
    /// The reply to `EventCommand::Publish`. `None` means that the event had already been published.
    Published(Option<Arc<Published>>),
    /// The reply to `LeaseCommand::Fetch`, which leases jobs to a polling worker.
    Fetched {
        /// The log index of the fetch. A node knows the session's leases once it has applied this index.
        index: LogIndex,
    },
    /// The reply to `LeaseCommand::ConfirmStart`, with which a worker announces that it is about to run a job that is
    /// suspected of crashing workers.
    StartConfirmed {
        /// When the attempt times out; 0 means never.
        deadline: Timestamp,
    },
    /// The reply to `StepCommand::Open` and `KeepStep`, with the result of [`crate::Core::steps_for_worker`]. If that is
    /// large, the reply is `Done`, and the caller reads the steps from its own node.
    Steps(Vec<Step>),
    /// The reply to `StepCommand::Signal`.
    Signalled {
        /// The signal's number among the job's signals of that name, starting at 1.
        number: u32,
        /// Whether the job had already received the signal.
        existed: bool,
    },
    /// The reply to `SqsHandles`, with one outcome per request in the same order.
    Handled(Vec<HandleOutcome>),
    /// The reply to `LeaseCommand::SetEnd`.
    LeaseEnds {
        /// When the lease ends, which is earlier than requested if the attempt times out first.
        at: Timestamp,
    },
    /// The reply to `LeaseCommand::Resume`.
    Resumed(Box<Resumed>),
    /// The reply to `StepCommand::SignalWithStart`.
    SignalledHolder {
        /// The job that received the signal.
        job: JobId,
        /// Whether this command enqueued the job.
        started: bool,
        /// Whether the signal had already been stored.
        existed: bool,
    },
}

/// The result of a successful or duplicate enqueue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Enqueued {
    /// The job's id. For a duplicate, this is the id of the original job.
    pub job: JobId,
    /// The job's current state.
    pub state: JobState,
    /// Whether the job had already been accepted.
    pub existed: bool,
    /// The sequence number of a new message in an SQS queue; 0 for other jobs and for duplicates.
    pub sequence: u64,
}

/// The reply to the report of one attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReportReply {
    /// The report was accepted. Contains the job's resulting state.
    Accepted(JobState),
    /// The report had already been accepted; this is a retry after an unknown outcome.
    Repeated,
    /// The lease is no longer valid, and nothing changed.
    LeaseLost,
    /// The success was accepted, and the job finishes when there is memory for its children.
    SuccessStored,
}

/// The reason why a command was rejected. A rejected command changes nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Refusal {
    /// The tenant does not exist.
    #[error("tenant {0:?} does not exist")]
    UnknownTenant(Name),
    /// `create_only` was set, but the tenant already exists.
    #[error("tenant {0:?} already exists")]
    TenantExists(Name),
    /// The tenant has no such live or recently finished job.
    #[error("job {0} does not exist")]
    UnknownJob(JobId),
    /// The id or idempotency key belongs to a job with a different kind, schema version or payload.
    #[error(
        "job {first} was already enqueued with the same {what}, but with a different kind, schema version or payload"
    )]
    Conflict {
        /// The job that was enqueued earlier with the same id or idempotency key.
        first: JobId,
        /// The conflicting field: `id` or `idempotency_key`.
        what: Name,
    },
    /// The search of the finished jobs for the same id or idempotency key is too old to rule out a duplicate. The
    /// caller must search again and retry.
    #[error("the history search covered log index {searched}, but must cover {needed}; retry the call")]
    SearchHistoryAgain {
        /// The log index up to which the finished jobs were searched for a duplicate.
        searched: LogIndex,
        /// The log index up to which the finished jobs must be searched for a duplicate.
        needed: LogIndex,
    },
    /// Another item of an all-or-nothing call was rejected.
    #[error("not accepted because item {item} of the same call was rejected")]
    OtherItemRefused {
        /// The position of the first rejected item.
        item: u32,
    },
    /// The session is unknown, closed or lost.
    #[error("the worker session is closed; open a new one")]
    SessionClosed,
    /// The log belongs to another cluster.
    #[error("this log belongs to cluster {actual:032x}, not {expected:032x}")]
    OtherCluster {
        /// The cluster id in the command.
        expected: u128,
        /// The cluster id that the log is bound to.
        actual: u128,
    },
    /// A value is out of range. The API normally rejects such values before they reach the core.
    #[error("{field} is {value}; expected {allowed}")]
    OutOfRange {
        /// The field's name in the Protobuf API.
        field: Name,
        /// The supplied value.
        value: Name,
        /// A description of the allowed values.
        allowed: Name,
    },
    /// The id of an administrative request was already used for a different command.
    #[error("request id {request} was already used for a different command; use a unique id for each command")]
    RequestReused {
        /// The request id that was already used for a different command.
        request: RequestId,
    },
    /// The request is too old to determine whether it was applied, because too many requests have been made since.
    #[error(
        "request {request} is too old for its outcome to be known; check whether it took effect before you send a \
         new request"
    )]
    RequestForgotten {
        /// The id of the request whose outcome is no longer known.
        request: RequestId,
    },
    /// A membership command was rejected.
    #[error(transparent)]
    Cluster(ClusterRefusal),
    /// The feature level cannot be lowered.
    #[error("the feature level is {current} and cannot be lowered to {asked}")]
    LevelFalls {
        /// The cluster's active feature level.
        current: u32,
        /// The lower feature level that was requested.
        asked: u32,
    },
    /// The tenant would exceed one of its quotas.
    #[error("rejected for tenant {tenant:?}: {excess}")]
    QuotaExceeded {
        /// The tenant that would exceed its quota.
        tenant: Name,
        /// The quota, the amount by which it would be exceeded, and the retry delay.
        excess: Excess,
    },
    /// The attempt's lease is no longer valid.
    #[error("lease {lease} of job {job} is no longer valid; stop the attempt")]
    LeaseLost {
        /// The job whose lease was lost.
        job: JobId,
        /// The lease that is no longer valid.
        lease: LeaseId,
    },
    /// A step of the job's handler with this name was already saved with a different result.
    #[error("step {name:?} of this job was already saved with a different result; use a unique name for each step")]
    StepKept {
        /// The step's name.
        name: Name,
    },
    /// Another job holds the unique key.
    #[error("job {holder} holds the unique key {key:?}")]
    UniqueConflict {
        /// The job that holds the unique key.
        holder: JobId,
        /// The unique key that is already held.
        key: Name,
    },
    /// The tenant has no schedule with this name.
    #[error("schedule {0:?} does not exist")]
    UnknownSchedule(Name),
    /// The schedule to be created already exists.
    #[error("schedule {0:?} already exists")]
    ScheduleExists(Name),
    /// A schedule refers to a calendar that does not exist in its tenant.
    #[error("calendar {0:?} does not exist")]
    UnknownCalendar(Name),
    /// The tenant is suspended and accepts no jobs.
    #[error("tenant {tenant:?} is suspended{}{note}", if note.is_empty() { "" } else { ": " })]
    TenantSuspended {
        /// The suspended tenant.
        tenant: Name,
        /// The operator's reason for the suspension.
        note: Name,
    },
    /// A tenant must be suspended before it can be purged.
    #[error("tenant {0:?} is not suspended; suspend it first, and confirm that it is no longer in use")]
    TenantNotSuspended(Name),
    /// The tenant has no such workflow, or the workflow is no longer retained.
    #[error("workflow {0} does not exist, or is no longer retained")]
    UnknownWorkflow(JobId),
    /// The id belongs to a different workflow.
    #[error("workflow {0} was already submitted with different jobs; use a unique id for each workflow")]
    WorkflowConflict(JobId),
    /// A workflow must finish before it can be retried.
    #[error("workflow {0} has not finished; wait for it to finish, or cancel it first")]
    WorkflowGoesOn(JobId),
    /// The tenant has no such batch, or the batch is no longer retained.
    #[error("batch {0} does not exist, or is no longer retained")]
    UnknownBatch(JobId),
    /// The id belongs to a different batch.
    #[error("batch {0} was already opened with a different name, parent or callback; use a unique id for each batch")]
    BatchConflict(JobId),
    /// The batch is sealed, so only its own jobs can add jobs to it.
    #[error("batch {0} is sealed; only its own jobs can add jobs to it")]
    BatchSealed(JobId),
    /// The batch was cancelled and accepts no more jobs.
    #[error("batch {0} was cancelled and accepts no more jobs")]
    BatchCancelled(JobId),
    /// The id belongs to a different event.
    #[error("event {0:?} was already published with a different name, key or payload; use a unique id for each event")]
    EventConflict(Name),
    /// The tenant has no event rule with this name.
    #[error("event rule {0:?} does not exist")]
    UnknownEventRule(Name),
    /// The tenant has used its share of the memory for live jobs.
    #[error("not accepted: {0}")]
    MemoryFull(Box<MemoryShortage>),
    /// An alert rule, a rollout, an SQS queue or a move task does not exist.
    #[error("{what} {name:?} does not exist")]
    NotFound {
        /// The type of the missing object as it appears in the message, such as `the alert rule`.
        what: Name,
        /// The name of the missing object.
        name: Name,
    },
    /// The job already has a step of another type with this name.
    #[error("step {name:?} of this job has the type {stored}, not {requested}; use a new name for the changed step")]
    StepMismatch {
        /// The step's name.
        name: Name,
        /// The type of the existing step.
        stored: Name,
        /// The type that the handler requested.
        requested: Name,
    },
    /// A child job could start only after a job that waits for it has finished.
    #[error(
        "the child job needs the {what} {key:?}, which its ancestor {ancestor} holds until it finishes; use another key"
    )]
    Deadlock {
        /// The parent, or a job that waits for the parent.
        ancestor: JobId,
        /// The type of the key: `ordering key` or `unique key`.
        what: Name,
        /// The key that the ancestor holds.
        key: Name,
    },
    /// A signal was sent to a job that has finished.
    #[error("job {job} has finished as {}, and accepts no signals", format!("{state:?}").to_lowercase())]
    JobFinished {
        /// The finished job.
        job: JobId,
        /// The job's terminal state.
        state: JobState,
    },
    /// The id belongs to a different signal of the same job.
    #[error(
        "signal {0:?} was already sent to this job with a different name or payload; use a unique id for each signal"
    )]
    SignalConflict(Name),
    /// The tenant has reached its share of the backlog limit.
    #[error("not accepted: {0}")]
    BacklogFull(Box<BacklogShortage>),
    /// A signal was sent to the holder of a unique key, which would not read it.
    #[error("job {0} holds the unique key but is being cancelled; send the signal again when it has stopped")]
    HolderStopping(JobId),
    /// The holder of a unique key cannot store another signal.
    #[error(
        "job {job} has {signals} signals and would have {bytes} bytes of them, but the limits are {SIGNALS_MAX} signals \
         and {SIGNALS_BYTES_MAX} bytes, including the signals that it has read; \
         send the signal again when the job has continued or finished"
    )]
    MailboxFull {
        /// The job that holds the key.
        job: JobId,
        /// The number of signals that the job has.
        signals: u64,
        /// The size of its signals, including the new one.
        bytes: u64,
    },
}

impl From<ClusterRefusal> for Refusal {
    fn from(refusal: ClusterRefusal) -> Self {
        Self::Cluster(refusal)
    }
}

/// A state change that the node may need to act on. Every node produces the same events.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A lease was granted. The node that holds the session delivers the job to the worker.
    Assigned(Box<Assignment>),
    /// Cancellation of a running job was requested, and its worker must be notified.
    CancelAsked {
        /// The session that holds the lease.
        session: SessionId,
        /// The running job whose cancellation was requested.
        job: JobId,
        /// The attempt's lease.
        lease: LeaseId,
    },
    /// A lease ended without a report from its holder. The worker must stop the attempt, and its report will be
    /// rejected.
    LeaseRevoked {
        /// The session that held the lease.
        session: SessionId,
        /// The job whose lease was revoked.
        job: JobId,
        /// The lease that was revoked.
        lease: LeaseId,
    },
    /// A live job entered another state.
    JobChanged {
        /// The tenant that owns the job.
        tenant: TenantId,
        /// The job that changed state.
        job: JobId,
        /// The job's new state.
        state: JobState,
        /// The number of attempts that the job has started.
        attempts: u32,
    },
    /// A live job's priority changed. Its state is unchanged.
    PriorityChanged {
        /// The tenant that owns the job.
        tenant: TenantId,
        /// The job whose priority changed.
        job: JobId,
        /// The job's state.
        state: JobState,
        /// The number of attempts that the job has started.
        attempts: u32,
    },
    /// A running job reported progress or log lines. Its state is unchanged.
    ProgressMade {
        /// The job that reported progress or log lines.
        job: JobId,
    },
    /// A job finished and is no longer live. Its row must be written to the history.
    JobEnded(Arc<JobRow>),
    /// A limiter started blocking jobs, because a start would have exceeded its rate or because a worker reported its
    /// limit key as throttled.
    LimitClosed {
        /// Whether the limiter applies to the cluster, a tenant, a queue, a kind or a limit key.
        level: LimitLevel,
        /// The tenant that the limiter belongs to; 0 at the cluster level.
        tenant: TenantId,
        /// The queue, kind or limit key that is limited; empty at the cluster and tenant levels.
        name: Name,
        /// The time until which the limiter admits no starts.
        until: Timestamp,
        /// Whether the limiter closed because a worker reported throttling, rather than because of its rate limit.
        throttled: bool,
    },
    /// A dead job now blocks the other jobs with its ordering key.
    OrderHeld {
        /// The tenant that owns the dead job.
        tenant: TenantId,
        /// The queue in which the ordering key is blocked.
        queue: Name,
        /// The ordering key whose jobs are blocked.
        key: Name,
        /// The dead job that blocks the ordering key.
        job: JobId,
    },
    /// A dead job no longer blocks its ordering key, because it was redriven or an operator released the key.
    OrderReleased {
        /// The tenant that owns the dead job.
        tenant: TenantId,
        /// The dead job that no longer blocks its ordering key.
        job: JobId,
    },
    /// A worker session was opened.
    SessionOpened {
        /// The worker session that was opened.
        session: SessionId,
        /// The node that holds the session.
        node: NodeId,
    },
    /// A worker session was closed or lost.
    SessionClosed {
        /// The worker session that was closed or lost.
        session: SessionId,
        /// The node that held the session.
        node: NodeId,
    },
    /// A cluster node's replicated record changed, such as its membership state or whether it is drained.
    NodeChanged {
        /// The node whose record changed.
        node: NodeId,
        /// The node's new membership state.
        state: NodeState,
        /// Whether the node is now drained.
        drained: bool,
    },
    /// A membership change started, is being aborted, or finished.
    MembershipChange,
    /// Finished jobs must be removed from the history before their retention expires.
    HistoryRemoved(Arc<Removal>),
    /// A call added a record to the audit log.
    Audited(Arc<AuditRecord>),
    /// A job was created indirectly, by a workflow, a batch, a rule or the completion of another job.
    JobMade {
        /// The initial state of the created job.
        state: JobState,
        /// The specification of the created job.
        spec: Arc<JobSpec>,
    },
    /// A later enqueue with the same unique key replaced a waiting job's payload, and possibly its start time.
    JobReplaced {
        /// The tenant that owns the job.
        tenant: TenantId,
        /// The job whose payload was replaced.
        job: JobId,
        /// The job's state before the replacement.
        previous: JobState,
        /// The job's new state.
        state: JobState,
        /// The number of attempts that the job has started.
        attempts: u32,
        /// The earliest time at which the job can start.
        available_at: Timestamp,
        /// The time at which the job's `expires_in` elapses; 0 if it has none.
        expires_at: Timestamp,
        /// Whether the job has already started with an earlier payload. If so, it can expire only after an attempt
        /// without a result.
        started: bool,
    },
    /// An enqueue was merged into the job that holds its unique key. The row is written to the history, so that a retry
    /// of the enqueue is recognised.
    CallMerged(Arc<JobRow>),
    /// A job with a unique key has received its payload from a descendant of a redrive, so the payload may be older
    /// than that of an earlier job with the key.
    OlderPayload(Arc<JobSpec>),
    /// A record was accepted. The row is written to the history.
    RecordWritten(Arc<JobRow>),
    /// A schedule decided what happens for one or more of its scheduled times (ticks), for example that a job is
    /// enqueued.
    Ticked(Box<Ticked>),
    /// An operator drained a worker. The worker receives no more jobs and must be notified.
    WorkerDrained {
        /// The worker's session.
        session: SessionId,
    },
    /// A worker that reconnected moved a lease to its new session.
    LeaseMoved {
        /// The new session.
        session: SessionId,
        /// The running job.
        job: JobId,
        /// The lease, whose id does not change.
        lease: LeaseId,
    },
    /// A batch of jobs changed.
    BatchChanged(Box<BatchChanged>),
    /// An application event was published. The events for its jobs precede this one.
    Published(Arc<Published>),
    /// A step was stored, opened or completed, or a signal arrived. If a job resumes, its change of state follows.
    StepChanged(Box<StepRow>),
    /// A job has discarded the record of its latest attempt, because its tenant is short of memory or backlog.
    AttemptDiscarded {
        /// The attempt's lease.
        lease: LeaseId,
        /// How the attempt ended.
        end: AttemptEnd,
    },
}

/// The outcome of one scheduled time (tick) of a schedule, or of several ticks with the same outcome.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ticked {
    /// The tenant that owns the schedule.
    pub tenant: TenantId,
    /// The schedule whose tick was due.
    pub schedule: ScheduleId,
    /// The scheduled times and what happened for them.
    pub tick: TickRecord,
    /// The job that the schedule enqueued for this tick, if any, and its state.
    pub job: Option<(Arc<JobSpec>, JobState)>,
}

/// A lease, with everything that the worker needs to run the attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Assignment {
    /// The session that holds the lease.
    pub session: SessionId,
    /// Node that holds the session.
    pub node: NodeId,
    /// The lease of the attempt, which also serves as its fencing token.
    pub lease: LeaseId,
    /// When the attempt times out; 0 = never.
    pub deadline: Timestamp,
    /// Attempt number, from 1.
    pub attempt: u32,
    /// When the job became available. Its start latency is measured from this time.
    pub available_at: Timestamp,
    /// The job's position among the jobs with its ordering key.
    pub sequence: u64,
    /// The specification of the job to run, including its payload.
    pub spec: Arc<JobSpec>,
    /// The offset in milliseconds to add to this assignment's timestamps to get wall-clock time.
    pub clock_offset: i64,
    /// The job checkpoint that an earlier attempt saved; empty if there is none.
    pub checkpoint: Bytes,
    /// The job's steps and signals, in the order in which they were recorded.
    pub steps: Vec<Step>,
    /// The number of times that the handler has suspended the job.
    pub suspensions: u32,
    /// For a workflow job, the outcomes of its dependencies.
    pub parents: Vec<ParentEnd>,
    /// The precaution that the worker must take before it runs the job. `None` unless the job has `fail_on_timeout`
    /// or is suspected of crashing workers.
    pub precaution: Option<Precaution>,
    /// The state of the job's durable function, apart from its steps.
    pub function: Option<Box<FunctionState>>,
    /// The cluster's feature level.
    pub level: u32,
    /// Whether the job counts towards a shared concurrency limit.
    pub holds_shared_limit: bool,
}
