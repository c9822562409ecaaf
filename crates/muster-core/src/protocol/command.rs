//! The commands that change the replicated state.
//!
//! Every command is idempotent, so a proposal with an unknown outcome can be retried unchanged.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::alert::AlertCommand;
use crate::audit::{AuditCommand, AuditedCall};
use crate::batch::BatchCommand;
use crate::cancel::CancelCommand;
use crate::cluster::ClusterCommand;
use crate::dead::{DeadCommand, RedriveId};
use crate::defaults::SetDefaults;
use crate::event::EventCommand;
use crate::history::{HistoryCommand, Keep, SetHistory, StoreRecords};
use crate::identity::IdentityCommand;
use crate::jobs::debug::DebugCommand;
use crate::jobs::job::{JobError, JobSpec, Priority};
use crate::long_running::{Detachment, LeaseCommand};
use crate::manual_actions::OperateCommand;
use crate::memory::MemoryBudget;
use crate::notes::Note;
use crate::notes::Success;
use crate::protocol::hash;
use crate::protocol::ids::{JobId, LeaseId, LogIndex, Millis, Name, NodeId, RequestId, SessionId, Timestamp};
use crate::protocol::settings::SettingsCommand;
use crate::rollout::RolloutCommand;
use crate::schedule::ScheduleCommand;
use crate::sqs::{HandleRequests, SqsCommand};
use crate::step::{Activity, StepCommand, StepId, StepReport};
use crate::tenancy::TenancyCommand;
use crate::tenants::limit::{LimitRule, LimitSelector, RateLimit};
use crate::tenants::patterns::PatternCommand;
use crate::tenants::quota::Quota;
use crate::workflow::WorkflowCommand;

/// The commands of one log entry, which can come from many callers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
// The reader for format 1 looks up types by name.
#[serde(rename = "Batch")]
pub struct CommandBatch {
    /// The leader's clock when it built the entry.
    pub stamped_at: Timestamp,
    /// The commands, in the order in which they are applied. Each gets its own reply.
    pub commands: Vec<Command>,
    /// The memory budget that the leader set for the commands of this entry; `None` means unlimited.
    pub memory: Option<MemoryBudget>,
}

/// One change to the replicated state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Binds the log to a cluster id. The first leader proposes this as the cluster's first command. It is rejected
    /// with [`crate::Refusal::OtherCluster`] if a different id is already set, and succeeds if the id is the same.
    Bootstrap {
        /// A random id that is unique to the cluster.
        cluster: u128,
        /// The new cluster's retention of finished jobs; `None` retains them forever.
        history: Option<Box<SetHistory>>,
    },

    // ---- jobs ----
    /// Enqueues a job. Proposed by the API for a client. If the id or idempotency key is already known, the command
    /// returns the original job, or is rejected if the kind, version or payload differs.
    Enqueue(Box<JobSpec>),
    /// Enqueues several jobs. Proposed by the API for a client. With `all_or_nothing`, one rejected job causes all jobs
    /// to be rejected, and each job's reply gives the reason.
    EnqueueMany {
        /// The jobs, which must all belong to the same tenant.
        jobs: Vec<JobSpec>,
        /// Whether to reject all jobs if any of them is rejected.
        all_or_nothing: bool,
    },
    /// Cancels a job. Proposed by the API.
    ///
    /// A waiting job is cancelled immediately. For a running job, the worker is notified, and the job is cancelled when
    /// the worker reports, unless it reports success. If the job's kind or queue has a grace period, the job loses its
    /// lease at the end of that period. For a finished job, the reply contains its state.
    Cancel {
        /// The tenant that owns the job, according to the caller's credential.
        tenant: Name,
        /// The job to cancel.
        job: JobId,
    },
    /// Runs a dead, cancelled or expired job again, as a new job that refers to the old one and has its full number of
    /// attempts. Proposed by the API, which reads the old job from memory or the history. The new id, `spec.id`, is
    /// generated once per request, so a retry returns the same job. Rejected if the tenant does not own the old job.
    Redrive {
        /// The finished job that is redriven.
        from: JobId,
        /// The new job that runs in place of the finished one.
        spec: Box<JobSpec>,
        /// The bulk redrive that this command is part of, which must still be in progress; 0 for a direct call.
        by: RedriveId,
    },

    // ---- sessions and their reports ----
    /// Opens a session for a worker that has connected. Proposed by the node that holds the stream.
    OpenSession(Box<SessionSpec>),
    /// Records one message from a worker: the results of finished attempts, and the free slots that it offers. Proposed
    /// by the node that holds the stream.
    ///
    /// Each result is checked separately against its lease id, even if the session has since closed. A late result gets
    /// the reply [`crate::ReportReply::LeaseLost`]. The command is rejected with [`crate::Refusal::SessionClosed`] only
    /// if the session is not open and there are no results.
    Report {
        /// The session of the worker that sent the report.
        session: SessionId,
        /// The results of finished attempts.
        results: Vec<AttemptReport>,
        /// The cumulative number of free slots that the session has announced since it opened. It never decreases, and
        /// all leases ever granted to the session use at most `credit_total` slots. It is a total instead of a delta so
        /// that a duplicate command has no effect.
        credit_total: u64,
    },
    /// Stops granting leases to a session, which keeps the leases that it holds. Proposed by the session's node when
    /// the worker drains, or by the leader when that node is unresponsive.
    QuietSession {
        /// The worker session that should receive no more jobs.
        session: SessionId,
    },
    /// Closes the session of a worker that disconnected cleanly. Its leases are revoked, and the attempts are treated
    /// as preempted and do not count.
    CloseSession {
        /// The worker session to close.
        session: SessionId,
    },
    /// Closes the session of a worker that has disappeared. Its leases are revoked, and the attempts count as crashes.
    /// Proposed by the leader when the session has been silent for its TTL, or by the session's node when the stream
    /// fails permanently.
    LoseSession {
        /// The session of the worker that has disappeared.
        session: SessionId,
    },
    /// Records that worker sessions are still alive. The leader proposes this at most once per session timeout (TTL)
    /// for each session.
    Vouch {
        /// The worker sessions that have been seen alive since their liveness was last recorded.
        sessions: Vec<SessionId>,
    },

    // ---- administration ----
    /// Creates a tenant or replaces its settings. Proposed by the API.
    SetTenant {
        /// The tenant's name.
        name: Name,
        /// The tenant's complete settings.
        settings: TenantSettings,
        /// Whether to reject the command if the tenant already exists.
        create_only: bool,
    },
    /// Pauses or resumes a queue. Running jobs are not affected. Proposed by the API. Rejected if the tenant already
    /// has 10,000 paused queues.
    PauseQueue {
        /// The tenant that owns the queue.
        tenant: Name,
        /// The queue to pause or resume, which does not need to contain jobs.
        queue: Name,
        /// `true` to pause the queue, `false` to resume it.
        paused: bool,
        /// The reason for the pause, shown to other operators.
        note: Name,
    },

    // ---- time ----
    /// Fires a limited number of due timers, oldest first. The leader proposes this at the time returned by
    /// [`crate::Core::next_due`]. It has no fields, because the batch's `stamped_at` supplies the time.
    Tick,

    // ---- limits and order ----
    /// Adds a limit rule, or replaces the rule with the same selector. Usage of the old limit carries over to the new
    /// one. Proposed by the API. Rejected if a value is out of range, if the selector names a tenant that does not
    /// exist, or if the maximum number of rules is reached.
    SetLimit(Box<LimitRule>),
    /// Deletes a limit rule. Succeeds even if the rule does not exist. Proposed by the API.
    DeleteLimit(LimitSelector),
    /// Clears the throttle that a worker reported for a limit key, so that the key's jobs can start again. Proposed by
    /// the API.
    OpenKey {
        /// The tenant whose jobs use the limit key.
        tenant: Name,
        /// The limit key whose throttle is cleared.
        key: Name,
        /// Whether to clear the throttle of the key's shared limiters too. Requires [`crate::Feature::SharedLimits`].
        shared: bool,
    },
    /// Unblocks the jobs that wait behind a dead job with the same ordering key. Proposed by the API for an operator
    /// who does not want to redrive the dead job. Succeeds even if the key is not held.
    ReleaseOrder {
        /// The tenant that owns the queue.
        tenant: Name,
        /// The queue that contains the blocked jobs.
        queue: Name,
        /// The ordering key to release.
        key: Name,
    },

    // ---- administration, continued ----
    /// Applies an administrative command at most once. The API wraps every administrative command in this one.
    ///
    /// A retry with the same id gets the original reply and changes nothing, so it cannot undo a change that another
    /// caller made in between. The last 4,096 requests are remembered. The command is rejected with
    /// [`crate::Refusal::RequestReused`] if the id was used for a different command, and with
    /// [`crate::Refusal::RequestForgotten`] if it is too old to determine whether it is a retry.
    Once {
        /// The id of the administrative request. A retry has the same id.
        request: RequestId,
        /// The [`Command::fingerprint`] of the wrapped command, which distinguishes a retry from a different command
        /// with the same request id.
        fingerprint: u64,
        /// The proposing node's applied log index when it first received the request. It shows whether the request is
        /// too old for a retry to be recognised.
        proposed_after: LogIndex,
        /// The administrative command to apply at most once.
        command: Box<Command>,
    },
    /// A command that manages the cluster's nodes and membership.
    Cluster(Box<ClusterCommand>),

    /// Activates a feature level on all replicas at this entry. Proposed by the first leader of a new cluster, or by
    /// the API for an operator once every member supports the level. Setting the current level again succeeds; a lower
    /// level is rejected with [`crate::Refusal::LevelFalls`].
    SetLevel {
        /// The feature level to activate, at least [`crate::LEVEL_MIN`].
        level: u32,
    },

    /// Pauses or resumes a job kind. Running jobs are not affected. Proposed by the API. Rejected if the tenant already
    /// has 1,024 paused kinds.
    PauseKind {
        /// The tenant whose jobs are paused or resumed.
        tenant: Name,
        /// The job kind to pause or resume, which does not need to have jobs.
        kind: Name,
        /// `true` to pause the kind, `false` to resume it.
        paused: bool,
        /// The reason for the pause, shown to other operators.
        note: Name,
    },
    /// Changes the priority of live jobs, skipping jobs that have finished or belong to another tenant. For a running
    /// job, the new priority applies to its next attempt. Proposed by the API. Rejected for more than 10,000 jobs.
    SetPriority {
        /// The tenant that owns the jobs, according to the caller's credential.
        tenant: Name,
        /// The jobs whose priority changes.
        jobs: Vec<JobId>,
        /// The new priority.
        priority: Priority,
    },
    /// Sets or removes a queue's fair-share weight within its tenant. Proposed by the API. Rejected if the tenant
    /// already has 64 weighted queues.
    SetQueueWeight {
        /// The tenant that owns the queue.
        tenant: Name,
        /// The queue whose weight is set. It does not need to contain jobs.
        queue: Name,
        /// The queue's new fair-share weight; 0 removes the weight.
        weight: u32,
    },
    /// Changes some of a tenant's settings, without overwriting concurrent changes to the others. Proposed by the API.
    /// Rejected if the tenant does not exist.
    ChangeTenant {
        /// The tenant's name.
        name: Name,
        /// The settings to change.
        changes: Box<TenantChanges>,
    },
    /// A command that creates or revokes an API key, or records that keys were used.
    Identity(Box<IdentityCommand>),
    /// A command that sets the retention of finished jobs or removes them from the history.
    History(Box<HistoryCommand>),
    /// Records heartbeats, progress, job checkpoints and log lines (notes) from running attempts. The node that
    /// received them proposes one command per second for all of its jobs. Each note is checked separately against its
    /// lease.
    Notes {
        /// When the proposing node sent these updates, by its own clock. It increases with each of these commands, so a
        /// command that arrives out of order has no effect.
        said_at: Timestamp,
        /// The status updates (heartbeat, progress, job checkpoint and log lines), one per running attempt.
        notes: Vec<Note>,
    },
    /// A command that cancels several jobs, or sets the grace period that running jobs have to stop after a
    /// cancellation.
    Cancelling(Box<CancelCommand>),
    /// Saves the result of a step of a job's handler, so that later attempts do not run the step again. Proposed by the
    /// API for the handler, which continues once the result is durable. A duplicate succeeds. Rejected if the lease is
    /// no longer valid, if the step was already saved with a different result, or if there is no space for it.
    KeepStep(Box<StepReport>),
    /// A command that starts, advances or stops a bulk redrive of dead jobs.
    Dead(Box<DeadCommand>),
    /// A command that manages cron and interval schedules.
    Schedule(Box<ScheduleCommand>),
    /// Applies a command and writes an audit record in the same entry, even if the command is rejected. The API wraps
    /// every command of an audited call in this one.
    Audited {
        /// The caller and the request to record in the audit log.
        call: Box<AuditedCall>,
        /// The command to apply and audit.
        command: Box<Command>,
    },
    /// A command that configures the audit log or adds records to it.
    Audit(Box<AuditCommand>),
    /// A command for suspending and purging tenants.
    Tenancy(Box<TenancyCommand>),
    /// Changes the default job options of a queue or kind.
    SetDefaults(Box<SetDefaults>),
    /// Ends a session but keeps its leases valid, after a worker without a stream has been assigned its jobs. The
    /// session's node proposes this before it responds to the worker. A duplicate succeeds. Rejected with
    /// [`crate::Refusal::SessionClosed`] if the session and its leases no longer exist.
    Detach(Box<Detachment>),
    /// A command with which an operator runs waiting jobs immediately or drains a worker.
    Operate(Box<OperateCommand>),
    /// A command that manages workflows, which are graphs of dependent jobs.
    Workflow(Box<WorkflowCommand>),
    /// A command for batches of jobs.
    Batch(Box<BatchCommand>),
    /// A command that publishes an application event or manages the rules that turn events into jobs.
    Event(Box<EventCommand>),
    /// A command that grants, extends or ends job leases outside a worker stream's reports, for example for a polling
    /// worker or after an outage.
    Lease(Box<LeaseCommand>),
    /// Changes an alert rule or its state.
    Alert(Box<AlertCommand>),
    /// Changes a rollout, which gradually routes jobs to a new worker build.
    Rollout(Box<RolloutCommand>),
    /// Turns on debug mode for one job or for the jobs of a kind.
    Debug(Box<DebugCommand>),
    /// Changes the prices for usage reports, the key for watch tokens, or a tenant's quota on the size of its finished
    /// jobs.
    Settings(Box<SettingsCommand>),
    /// A command that opens waits for a running job, or sends a signal to a job.
    Step(Box<StepCommand>),
    /// Creates, changes, purges or deletes an SQS queue, or manages its move tasks.
    Sqs(Box<SqsCommand>),
    /// Deletes messages that were received through the SQS API, or changes their visibility.
    SqsHandles(Box<HandleRequests>),
    /// Writes a record to the history, with a new id. Rejected while the tenant is suspended. A retried command writes a
    /// second record, which readers recognise by its `seed`.
    WriteRecord(Box<JobSpec>),
    /// Pauses or resumes a queue or kind, or changes its default job options, in all tenants that match a pattern.
    Pattern(Box<PatternCommand>),
    /// Writes records to the history as jobs that have already succeeded.
    StoreRecords(Box<StoreRecords>),
}

impl Command {
    /// Returns a hash that distinguishes this command from others, for use in [`Command::Once`].
    pub fn fingerprint(&self) -> u64 {
        hash::digest(self)
    }

    /// Returns whether this is an operator's command. Only these can be wrapped in [`Command::Once`].
    pub fn is_administrative(&self) -> bool {
        matches!(
            self,
            Self::SetTenant { .. }
                | Self::ChangeTenant { .. }
                | Self::PauseQueue { .. }
                | Self::PauseKind { .. }
                | Self::SetPriority { .. }
                | Self::SetQueueWeight { .. }
                | Self::SetLimit(_)
                | Self::DeleteLimit(_)
                | Self::OpenKey { .. }
                | Self::ReleaseOrder { .. }
                | Self::Cluster(_)
                | Self::Identity(_)
                | Self::History(_)
                | Self::Cancelling(_)
                | Self::Dead(_)
                | Self::Schedule(_)
                | Self::Audit(_)
                | Self::Workflow(_)
                | Self::Batch(_)
                | Self::Event(_)
                | Self::Tenancy(_)
                | Self::SetDefaults(_)
                | Self::Operate(_)
                | Self::Alert(_)
                | Self::Rollout(_)
                | Self::Debug(_)
                | Self::Settings(_)
                | Self::Sqs(_)
                | Self::Pattern(_)
        )
    }
}

/// A worker's report of a finished attempt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AttemptReport {
    /// The job whose attempt has finished.
    pub job: JobId,
    /// The lease under which the attempt ran.
    pub lease: LeaseId,
    /// The outcome of the attempt.
    pub outcome: AttemptOutcome,
}

/// The outcome of an attempt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AttemptOutcome {
    /// The attempt succeeded. The result is stored with the job.
    Succeeded {
        /// The handler's result.
        result: Bytes,
    },
    /// The attempt failed.
    Failed {
        /// The error that the handler reported.
        error: JobError,
        /// If false, the job becomes dead without further attempts.
        retryable: bool,
        /// The delay before the next attempt; 0 uses the job's backoff.
        retry_after: Millis,
    },
    /// A draining worker returned the job. The attempt does not count, and the job is available immediately, unless it
    /// is preempted repeatedly, in which case its next start is delayed.
    Preempted,
    /// The handler postponed the job, for example because a service that it calls is throttling. The attempt does not
    /// count, and the job is available again after `delay`.
    Snoozed {
        /// How long the job is postponed, which is at least one second; 0 uses the job's backoff.
        delay: Millis,
        /// The handler's reason for postponing the job.
        why: JobError,
    },
    /// The handler stopped after cancellation was requested. If no cancellation was requested, this counts as a
    /// failure.
    Cancelled,
    /// A service that the handler calls is throttling, for example with HTTP 429, so no job with this limit key starts
    /// for `retry_after`. The attempt does not count, and the job becomes available again behind the waiting jobs. If
    /// the job does not have the key, only this job is delayed.
    Throttled {
        /// The limit key to throttle, which should be one of the job's limit keys.
        key: Name,
        /// The duration of the throttle, which is at least one second; 0 uses the job's backoff.
        retry_after: Millis,
        /// The error that the throttling service returned to the handler.
        why: JobError,
        /// Whether the worker may run the jobs of all tenants, so that the key's shared limiters are throttled too.
        /// Requires [`crate::Feature::SharedLimits`].
        shared: bool,
    },
    /// The attempt succeeded, and its child jobs are enqueued atomically. If any child is rejected, none is enqueued
    /// and the attempt fails with [`crate::CHILD_REFUSED`].
    SucceededWith {
        /// The handler's result.
        result: Bytes,
        /// The child jobs, with ids that were generated for this report. They inherit the parent's tenant, and also its
        /// batch unless they specify one.
        children: Vec<JobSpec>,
    },
    /// The process that ran the handler exited or was killed, possibly because of another job. Counts as a crash, and
    /// marks the job as suspected of crashing workers. Requires [`crate::Feature::Suspects`].
    Crashed {
        /// A description of how the process terminated.
        error: JobError,
    },
    /// The handler waits for steps. The job is blocked until `count` of them have completed, and its attempt, failure
    /// and crash counts are reset. The attempt fails instead if a step does not exist, or if enough of the steps had
    /// completed before it started. Requires [`crate::Feature::DurableFunctions`].
    Suspended {
        /// The distinct steps that the handler waits for.
        steps: Vec<StepId>,
        /// The number of steps that must complete, from 1 to the length of `steps`.
        count: u32,
        /// The handler's work outside steps, if the worker reported any. Requires [`crate::Feature::Rechecks`].
        activity: Option<Box<Activity>>,
    },
    /// The handler did not handle the failure of some steps. The job becomes dead, and a redrive runs those steps
    /// again. Requires [`crate::Feature::DurableFunctions`].
    StepsFailed {
        /// The error that the handler reported.
        error: JobError,
        /// The names of the failed steps.
        steps: Vec<Name>,
    },
    /// Like `SucceededWith`, for a handler that reports the signals that it has read, or continues its job. Requires
    /// [`crate::Feature::Mailboxes`].
    Completed(Box<Success>),
}

/// The replicated description of a worker session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionSpec {
    /// The session's id.
    pub session: SessionId,
    /// The node to which the worker's stream is connected.
    pub node: NodeId,
    /// The worker's display name, such as its host and process id.
    pub worker: Name,
    /// The jobs that the worker accepts.
    pub class: WorkerClass,
    /// How long the worker can be silent before the leader declares its session lost. The default is 10 s.
    pub ttl: Millis,
    /// The node's applied index when it proposed the session. Sessions are never reused, and this index is used to
    /// reject an open that arrives after the session was closed.
    pub proposed_after: LogIndex,
    /// Whether the worker notifies the cluster before it runs a job that is suspected of crashing workers. Requires
    /// [`crate::Feature::Suspects`].
    pub confirms_starts: bool,
}

/// The accepted tenants, queues and kinds, and the labels and slots, that identical workers have in common. Classes are
/// interned, so sessions with equal classes share one copy.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct WorkerClass {
    /// The tenants whose jobs the worker accepts, sorted; empty means all.
    pub tenants: Vec<Name>,
    /// The queues whose jobs the worker accepts, sorted. A trailing `*` matches any ending; empty means all.
    pub queues: Vec<Name>,
    /// The accepted job kinds and their schema versions, sorted.
    pub kinds: Vec<KindVersions>,
    /// The worker's labels, sorted by key. They must include all of a job's required labels.
    pub labels: Vec<(Name, Name)>,
    /// The worker's total number of slots. It does not receive jobs that need more.
    pub slots: u32,
    /// Whether the workers are SQS consumers, which receive only the messages that were sent through the SQS API.
    pub sqs_only: bool,
}

impl WorkerClass {
    /// Returns whether workers of this class serve the tenant.
    pub(crate) fn accepts(&self, tenant: &str) -> bool {
        self.tenants.is_empty() || self.tenants.iter().any(|name| &**name == tenant)
    }
}

/// The wildcard with which a worker accepts every kind. No job has this kind.
pub const ANY_KIND: &str = "*";

/// A job kind that a worker handles, or [`ANY_KIND`], with the range of payload schema versions that it accepts.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct KindVersions {
    /// Name of the kind.
    pub kind: Name,
    /// Lowest schema version accepted.
    pub min_version: u32,
    /// Highest schema version accepted.
    pub max_version: u32,
}

impl KindVersions {
    /// Returns a subscription to every kind and version.
    pub fn any() -> Self {
        Self {
            kind: ANY_KIND.into(),
            min_version: 1,
            max_version: u32::MAX,
        }
    }

    /// Returns whether this entry in a worker's list of accepted kinds matches `kind`, either exactly or as the
    /// wildcard.
    pub fn matches_kind(&self, kind: &str) -> bool {
        &*self.kind == kind || &*self.kind == ANY_KIND
    }
}

/// The value of a tenant's `aging` setting for strict priority order, in which a job starts before all jobs of lower
/// priority, however long they have waited. It exceeds every other aging value and every possible wait.
pub const AGING_STRICT: Millis = 1 << 56;

/// Settings of a tenant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TenantSettings {
    /// The tenant's fair share of the workers, relative to other tenants. The default is 100.
    pub weight: u32,
    /// How long a job must wait to gain the equivalent of one priority level: 0 to 31 days, or [`AGING_STRICT`]. With
    /// 0, priorities are ignored. The default is 30 s.
    pub aging: Millis,
    /// The maximum payload size in bytes, which is checked before a job is proposed. The default is 1 MiB.
    pub payload_bytes_max: u32,
    /// The quota on the jobs that the tenant enqueues. By default there is none.
    pub quota: Quota,
    /// The number of worker slots, summed over all groups of workers, that the tenant is guaranteed while it has jobs
    /// to fill them. Other tenants can use the unused slots. The default is 0.
    pub guaranteed_slots: u32,
    /// The retention rules for the tenant's finished jobs. Jobs that match no rule use the cluster's rules.
    pub retention: Vec<Keep>,
}

/// A partial update of [`TenantSettings`]. Fields that are `None` are left unchanged.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TenantChanges {
    /// The tenant's fair share of the workers, relative to other tenants.
    pub weight: Option<u32>,
    /// How long a job must wait to gain the equivalent of one priority level.
    pub aging: Option<Millis>,
    /// The maximum payload size in bytes.
    pub payload_bytes_max: Option<u32>,
    /// The quota on the number of live jobs; 0 removes it.
    pub jobs_max: Option<u64>,
    /// The quota on the bytes of live jobs; 0 removes it.
    pub bytes_max: Option<u64>,
    /// The quota on the enqueue rate; `Some(None)` removes it.
    pub enqueue_rate: Option<Option<RateLimit>>,
    /// The number of worker slots that the tenant is guaranteed while it has jobs to fill them.
    pub guaranteed_slots: Option<u32>,
    /// The new retention rules for the tenant's finished jobs, which replace all of its existing rules.
    pub retention: Option<Vec<Keep>>,
    /// The quota on the number of schedules; 0 restores the default.
    pub schedules_max: Option<u32>,
}

impl TenantChanges {
    /// Returns `settings` with these changes applied.
    #[must_use]
    pub fn on(&self, settings: &TenantSettings) -> TenantSettings {
        let quota = &settings.quota;
        TenantSettings {
            weight: self.weight.unwrap_or(settings.weight),
            aging: self.aging.unwrap_or(settings.aging),
            payload_bytes_max: self.payload_bytes_max.unwrap_or(settings.payload_bytes_max),
            quota: Quota {
                jobs_max: self.jobs_max.unwrap_or(quota.jobs_max),
                bytes_max: self.bytes_max.unwrap_or(quota.bytes_max),
                enqueue_rate: self.enqueue_rate.unwrap_or(quota.enqueue_rate),
                schedules_max: self.schedules_max.unwrap_or(quota.schedules_max),
            },
            guaranteed_slots: self.guaranteed_slots.unwrap_or(settings.guaranteed_slots),
            retention: self.retention.as_ref().unwrap_or(&settings.retention).clone(),
        }
    }
}

impl Default for TenantSettings {
    fn default() -> Self {
        Self {
            weight: 100,
            aging: 30_000,
            payload_bytes_max: 1 << 20,
            quota: Quota::default(),
            guaranteed_slots: 0,
            retention: Vec::new(),
        }
    }
}
