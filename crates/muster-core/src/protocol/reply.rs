//! The replies and events that `apply` returns.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::audit::AuditRecord;
use crate::batch::BatchChanged;
use crate::cluster::{ClusterRefusal, NodeState};
use crate::defaults::JobDefaults;
use crate::event::Published;
use crate::history::Removal;
use crate::jobs::job::{JobRow, JobSpec, JobState};
use crate::memory::MemoryShortage;
use crate::notes::NoteReply;
use crate::protocol::command::TenantSettings;
use crate::protocol::ids::{JobId, LeaseId, LogIndex, Name, NodeId, RequestId, SessionId, TenantId, Timestamp};
use crate::schedule::{ScheduleId, TickRecord};
use crate::step::Step;
use crate::suspect::Precaution;
use crate::tenancy::PurgeReceipt;
use crate::tenants::limit::LimitLevel;
use crate::tenants::quota::Excess;
use crate::workflow::ParentEnd;

/// Everything one log entry brought about.
#[derive(Debug, Default)]
pub struct Applied {
    /// One per command, in order.
    pub replies: Vec<Reply>,
    /// For the shell on every node; each acts on what concerns it.
    pub events: Vec<Event>,
    /// One per command, in order: how many of the events had come up to its end. Those after the last mark come from
    /// the entry's end, where waiting jobs are given to sessions.
    pub marks: Vec<u32>,
    /// Positions of administrative requests that were done before, so that nothing was done.
    pub repeated: Vec<u32>,
}

/// Answer to one command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// Done, nothing to add (`Bootstrap`, `QuietSession`, `CloseSession`, `LoseSession`, `Vouch`, `Tick`, `OpenSession`,
    /// `PauseQueue`, `PauseKind`, `SetLimit`, `DeleteLimit`, `OpenKey`, `ReleaseOrder`, and most commands about nodes).
    Done,
    /// To `Enqueue` and `Redrive`.
    Enqueued(Enqueued),
    /// To `EnqueueMany`, one per job in order.
    EnqueuedMany(Vec<Result<Enqueued, Refusal>>),
    /// To `Cancel`: the state after it. `Running` means the worker is being told.
    Cancelled(JobState),
    /// To `Report`, one per result in order.
    Reported(Vec<ReportReply>),
    /// To `SetTenant`.
    Tenant(TenantId),
    /// A rule said no; nothing changed.
    Refused(Refusal),
    /// To `CreateJoinToken`: when the token becomes useless.
    JoinToken {
        /// In replicated time.
        expires_at: Timestamp,
    },
    /// To `Join` and `Change`: the change that began, or 0 when there was nothing to change.
    ChangeBegun {
        /// Its id.
        id: LogIndex,
    },
    /// To `SetPriority`.
    Prioritised {
        /// Jobs that have another priority now.
        changed: u32,
    },
    /// To `ChangeTenant`: its settings from now on.
    TenantChanged(Box<TenantSettings>),
    /// To `Notes`, one per note in order.
    Noted(Vec<NoteReply>),
    /// To `CancelCommand::Jobs`, one per job in order: as to `Cancel`. `None`: the tenant has no such job, or it ended long ago.
    CancelledEach(Vec<Option<JobState>>),
    /// To a step of many: what is left to do.
    Left {
        /// How much.
        count: u64,
    },
    /// To `Remove`: what a purge removed.
    Purged(Box<PurgeReceipt>),
    /// To `SetDefaults`: all that the queue or kind has now.
    DefaultsSet(Box<JobDefaults>),
    /// To `OperateCommand::RunNow`, one per job in order: the state in which it was met. `None`: the tenant has no such job, or it ended long ago.
    RunNow(Vec<Option<JobState>>),
    /// To `WorkflowCommand::Run`. One that is refused for its jobs is answered like `EnqueueMany`.
    WorkflowRun {
        /// It had been accepted before.
        existed: bool,
    },
    /// To `WorkflowCommand::Cancel`.
    WorkflowCancelled {
        /// Jobs that waited and are cancelled.
        cancelled: u32,
        /// Jobs that run: their workers are being told.
        running: u32,
    },
    /// To `WorkflowCommand::Retry`. One that is refused for its jobs is answered like `EnqueueMany`.
    WorkflowRetried {
        /// Jobs that run again.
        jobs: u32,
    },
    /// To `EventCommand::Publish`. `None`: it had been published before.
    Published(Option<Arc<Published>>),
    /// To `LeaseCommand::Fetch`.
    Fetched {
        /// The session holds its leases on every node that has applied this entry.
        index: LogIndex,
    },
    /// The reply to `LeaseCommand::ConfirmStart`.
    StartConfirmed {
        /// When the attempt times out; 0 means never.
        deadline: Timestamp,
    },
}

/// A job was accepted, or had been before.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Enqueued {
    /// Its id: that of the first job when this was a repeat.
    pub job: JobId,
    /// Its state now.
    pub state: JobState,
    /// True when it had been accepted before.
    pub existed: bool,
}

/// Answer to one reported attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReportReply {
    /// Taken; the job's state after it.
    Accepted(JobState),
    /// This report had been taken already (a repeat after an unknown outcome).
    Repeated,
    /// The lease is not in force any more; nothing changed.
    LeaseLost,
}

/// Why a rule said no. Refusals change nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Refusal {
    /// No tenant of that name.
    #[error("tenant {0:?} does not exist")]
    UnknownTenant(Name),
    /// `create_only` met an existing one.
    #[error("tenant {0:?} already exists")]
    TenantExists(Name),
    /// No such job in this tenant, live or lately ended.
    #[error("job {0} does not exist")]
    UnknownJob(JobId),
    /// The id or idempotency key belongs to a job with another kind, schema version or payload.
    #[error(
        "job {first} was already enqueued with the same {what}, but with a different kind, schema version or payload"
    )]
    Conflict {
        /// The job accepted first.
        first: JobId,
        /// `id` or `idempotency_key`.
        what: Name,
    },
    /// The search of the history is too old to be relied on; search again and repeat.
    #[error("the history search covered log index {searched}, but must cover {needed}; retry the call")]
    SearchHistoryAgain {
        /// How far it reached.
        searched: LogIndex,
        /// How far it must reach.
        needed: LogIndex,
    },
    /// Another item of an all-or-nothing call was refused.
    #[error("not accepted because item {item} of the same call was rejected")]
    OtherItemRefused {
        /// Position of the first refused item.
        item: u32,
    },
    /// The session is unknown, closed or lost.
    #[error("the worker session is closed; open a new one")]
    SessionClosed,
    /// The log belongs to another cluster.
    #[error("this log belongs to cluster {actual:032x}, not {expected:032x}")]
    OtherCluster {
        /// The id asked for.
        expected: u128,
        /// The id that is set.
        actual: u128,
    },
    /// A value out of range reached the core (the API refuses these first).
    #[error("{field} is {value}; expected {allowed}")]
    OutOfRange {
        /// Field name as in the proto.
        field: Name,
        /// What was given.
        value: Name,
        /// The bound.
        allowed: Name,
    },
    /// The id of an administrative request stands for another command.
    #[error("request id {request} was already used for a different command; use a unique id for each command")]
    RequestReused {
        /// The id.
        request: RequestId,
    },
    /// So many requests were made since that it cannot be told whether this one was done.
    #[error(
        "request {request} is too old for its outcome to be known; check whether it took effect before you send a \
         new request"
    )]
    RequestForgotten {
        /// The id.
        request: RequestId,
    },
    /// A rule about nodes.
    #[error(transparent)]
    Cluster(ClusterRefusal),
    /// A feature level never falls.
    #[error("the feature level is {current} and cannot be lowered to {asked}")]
    LevelFalls {
        /// In force.
        current: u32,
        /// Asked for.
        asked: u32,
    },
    /// The tenant would have more than its quota allows.
    #[error("rejected for tenant {tenant:?}: {excess}")]
    QuotaExceeded {
        /// The tenant.
        tenant: Name,
        /// What of, by how much, and when to try again.
        excess: Excess,
    },
    /// The attempt is over: its lease is not in force.
    #[error("lease {lease} of job {job} is no longer valid; stop the attempt")]
    LeaseLost {
        /// The job.
        job: JobId,
        /// The attempt.
        lease: LeaseId,
    },
    /// The step was kept before with another result.
    #[error("step {name:?} of this job was already saved with a different result; use a unique name for each step")]
    StepKept {
        /// Its name.
        name: Name,
    },
    /// Another job holds the unique key.
    #[error("job {holder} holds the unique key {key:?}")]
    UniqueConflict {
        /// That job.
        holder: JobId,
        /// The key.
        key: Name,
    },
    /// No schedule of that name in this tenant.
    #[error("schedule {0:?} does not exist")]
    UnknownSchedule(Name),
    /// One that is to be made is there already.
    #[error("schedule {0:?} already exists")]
    ScheduleExists(Name),
    /// A schedule names a calendar that its tenant does not have.
    #[error("calendar {0:?} does not exist")]
    UnknownCalendar(Name),
    /// Nothing is accepted for the tenant.
    #[error("tenant {tenant:?} is suspended{}{note}", if note.is_empty() { "" } else { ": " })]
    TenantSuspended {
        /// The tenant.
        tenant: Name,
        /// Why, by the operator's word.
        note: Name,
    },
    /// Only a suspended tenant is purged.
    #[error("tenant {0:?} is not suspended; suspend it first, and confirm that it is no longer in use")]
    TenantNotSuspended(Name),
    /// No such workflow in this tenant, or it ended long ago.
    #[error("workflow {0} does not exist, or is no longer retained")]
    UnknownWorkflow(JobId),
    /// The id belongs to another graph.
    #[error("workflow {0} was already submitted with different jobs; use a unique id for each workflow")]
    WorkflowConflict(JobId),
    /// Only an ended workflow is retried.
    #[error("workflow {0} has not finished; wait for it to finish, or cancel it first")]
    WorkflowGoesOn(JobId),
    /// No such batch in this tenant, or it ended long ago.
    #[error("batch {0} does not exist, or is no longer retained")]
    UnknownBatch(JobId),
    /// The id belongs to another batch.
    #[error("batch {0} was already opened with a different name, parent or callback; use a unique id for each batch")]
    BatchConflict(JobId),
    /// Nothing comes in from outside.
    #[error("batch {0} is sealed; only its own jobs can add jobs to it")]
    BatchSealed(JobId),
    /// Nothing comes in at all.
    #[error("batch {0} was cancelled and accepts no more jobs")]
    BatchCancelled(JobId),
    /// The id belongs to another event.
    #[error("event {0:?} was already published with a different name or payload; use a unique id for each event")]
    EventConflict(Name),
    /// No rule of that name in this tenant.
    #[error("event rule {0:?} does not exist")]
    UnknownEventRule(Name),
    /// The tenant has used its share of the memory for live jobs.
    #[error("not accepted: {0}")]
    MemoryFull(Box<MemoryShortage>),
    /// An alert rule or a rollout does not exist.
    #[error("{what} {name:?} does not exist")]
    NotFound {
        /// The type of the object, with its article.
        what: Name,
        /// Its name.
        name: Name,
    },
}

impl From<ClusterRefusal> for Refusal {
    fn from(refusal: ClusterRefusal) -> Self {
        Self::Cluster(refusal)
    }
}

/// Something happened that a shell may act on. The same events on every node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A lease was granted; the node that holds the session hands it to the worker.
    Assigned(Box<Assignment>),
    /// A running job's cancel was asked for; its worker is to be told.
    CancelAsked {
        /// Holder.
        session: SessionId,
        /// The job.
        job: JobId,
        /// The attempt.
        lease: LeaseId,
    },
    /// A lease ended otherwise than by its holder's report; the worker must stop, its report will be refused.
    LeaseRevoked {
        /// Former holder.
        session: SessionId,
        /// The job.
        job: JobId,
        /// The attempt.
        lease: LeaseId,
    },
    /// A live job entered another state.
    JobChanged {
        /// Owner.
        tenant: TenantId,
        /// The job.
        job: JobId,
        /// Its state now.
        state: JobState,
        /// Attempts begun.
        attempts: u32,
    },
    /// A live job got another priority; its state is as it was.
    PriorityChanged {
        /// Owner.
        tenant: TenantId,
        /// The job.
        job: JobId,
        /// Its state.
        state: JobState,
        /// Attempts begun.
        attempts: u32,
    },
    /// A running job got further, or logged something; its state is as it was.
    ProgressMade {
        /// The job.
        job: JobId,
    },
    /// A job ended and left the core's memory; the row goes to history.
    JobEnded(Arc<JobRow>),
    /// A limiter refused a start that would have come too early, or a worker reported a key as throttled; nothing starts
    /// there until its time.
    LimitClosed {
        /// Level.
        level: LimitLevel,
        /// Owner; 0 for the cluster.
        tenant: TenantId,
        /// The queue, kind or key; empty for cluster and tenant.
        name: Name,
        /// Its time.
        until: Timestamp,
        /// By a worker's word.
        throttled: bool,
    },
    /// A dead job holds up the others of its ordering key.
    OrderHeld {
        /// Owner.
        tenant: TenantId,
        /// The queue.
        queue: Name,
        /// The ordering key.
        key: Name,
        /// The dead job.
        job: JobId,
    },
    /// It holds them up no longer: it was redriven, or an operator released the key.
    OrderReleased {
        /// Owner.
        tenant: TenantId,
        /// The dead job.
        job: JobId,
    },
    /// A session is open.
    SessionOpened {
        /// The session.
        session: SessionId,
        /// Node that holds it.
        node: NodeId,
    },
    /// A session is gone (closed or lost).
    SessionClosed {
        /// The session.
        session: SessionId,
        /// Node that held it.
        node: NodeId,
    },
    /// What is known of a node changed.
    NodeChanged {
        /// The node.
        node: NodeId,
        /// Whether it is a member now.
        state: NodeState,
        /// Whether it is drained now.
        drained: bool,
    },
    /// A change of the membership began, is to be given up, or ended.
    MembershipChange,
    /// Ended jobs are taken out of the history before their time.
    HistoryRemoved(Arc<Removal>),
    /// A call left a record in the audit log.
    Audited(Arc<AuditRecord>),
    /// A job was accepted that nobody enqueued by itself: the end of another one brought it, its workflow, a batch or a rule.
    JobMade {
        /// Its state.
        state: JobState,
        /// The job.
        spec: Arc<JobSpec>,
    },
    /// A waiting job took the payload of a later call with its unique key; it may start at another time.
    JobReplaced {
        /// Owner.
        tenant: TenantId,
        /// The job.
        job: JobId,
        /// Its state before the replacement.
        previous: JobState,
        /// Its state now.
        state: JobState,
        /// Attempts begun.
        attempts: u32,
        /// When it may start.
        available_at: Timestamp,
        /// When its `expires_in` is over; 0 if it has none.
        expires_at: Timestamp,
        /// Whether an earlier payload was started. The job then expires only after an attempt without a result.
        started: bool,
    },
    /// A call that another job stands for, since that has its unique key. Its row goes to the history, which knows a repeat of it.
    CallMerged(Arc<JobRow>),
    /// It was decided what becomes of a tick of a schedule, or of several.
    Ticked(Box<Ticked>),
    /// An operator drains a worker: it gets nothing more and is to be told.
    WorkerDrained {
        /// Its session.
        session: SessionId,
    },
    /// Something became of a batch.
    BatchChanged(Box<BatchChanged>),
    /// An event of an application was taken. The events before this one tell of its jobs.
    Published(Arc<Published>),
}

/// What became of a tick, or of several that came to the same.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ticked {
    /// Owner.
    pub tenant: TenantId,
    /// The schedule.
    pub schedule: ScheduleId,
    /// Which instants, and what became of them.
    pub tick: TickRecord,
    /// The job that was enqueued, and its state.
    pub job: Option<(Arc<JobSpec>, JobState)>,
}

/// A lease with all that its worker needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Assignment {
    /// Holder.
    pub session: SessionId,
    /// Node that holds the session.
    pub node: NodeId,
    /// Fencing token.
    pub lease: LeaseId,
    /// When the attempt times out; 0 = never.
    pub deadline: Timestamp,
    /// Attempt number, from 1.
    pub attempt: u32,
    /// When the job became available: its wait counts from here.
    pub available_at: Timestamp,
    /// Its place among the jobs of its ordering key.
    pub sequence: u64,
    /// The job.
    pub spec: Arc<JobSpec>,
    /// What is to be added to these times for the time of day, in milliseconds.
    pub clock_offset: i64,
    /// What an earlier attempt left for this one; empty: nothing.
    pub checkpoint: Bytes,
    /// What earlier attempts have done.
    pub steps: Vec<Step>,
    /// How the parents of a job of a workflow ended.
    pub parents: Vec<ParentEnd>,
    /// What the worker must do before it runs the job. `None` unless the job is a suspect.
    pub precaution: Option<Precaution>,
}
