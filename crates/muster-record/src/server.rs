//! Records of the entries that nodes applied. They are optional; without them, only client and worker observations are
//! checked.

use muster_core::{
    Backoff, JobState, Keep, LimitLevel, LimitRule, LimitSelector, Name, Need, Origin, Parent, Priority, Quota,
    WorkerClass,
};
use serde::{Deserialize, Serialize};

use crate::{
    BatchEffect, Claims, Counts, EventRule, EventWait, How, Id, Micros, ParentStep, Published, Signalled, StepKey,
    StepRecord,
};

/// A node became the leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Leader {
    /// The time of the record.
    pub at: Micros,
    /// The id of the node that became the leader.
    pub node: u64,
    /// The term in which it became the leader.
    pub term: u64,
}

/// A node applied a log entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Applied {
    /// The time at which the entry was applied.
    pub at: Micros,
    /// The id of the node that applied the entry.
    pub node: u64,
    /// The incarnation of the node's process, which increases with every restart. Within one incarnation, log indexes
    /// only increase.
    pub life: u32,
    /// The entry's log index.
    pub index: u64,
    /// The entry's term.
    pub term: u64,
    /// The digest of the entry's bytes in the log.
    pub digest: u64,
    /// The state machine's time after the entry, in milliseconds.
    pub now: u64,
    /// The state hash after the entry.
    pub hash: u64,
    /// The entry's effects, in order. Empty on nodes that do not record effects, because one node's record is
    /// sufficient.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub effects: Vec<Effect>,
}

/// One change that a log entry made to the state, as recorded for the test checkers. The effects of commands precede
/// lease grants, which happen at the end of an entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Effect {
    /// A new job was accepted.
    Accepted(Box<AcceptedJob>),
    /// A job changed from one non-terminal state to another.
    Entered {
        /// The id of the job whose state changed.
        job: Id,
        /// The new state.
        state: JobState,
    },
    /// A waiting job's payload was replaced by that of a later enqueue.
    Replaced {
        /// The id of the job whose payload was replaced.
        job: Id,
        /// The job's attempt count after the replacement.
        attempts: u32,
        /// The job's earliest start time after the replacement, in milliseconds.
        due: u64,
        /// The time at which the job expires if it has not started; 0 means never.
        expires_at: u64,
        /// Whether an attempt was started with an earlier payload.
        started: bool,
        /// The job's new size for quota purposes.
        #[serde(default)]
        bytes: u64,
    },
    /// A job cannot start until a given time, for example because of its backoff.
    Waits {
        /// The id of the waiting job.
        job: Id,
        /// The time at which the job's wait ends, in milliseconds on the state machine's clock.
        until: u64,
    },
    /// A job was leased to a worker, which starts an attempt.
    Granted {
        /// The id of the leased job.
        job: Id,
        /// The fencing token of the new lease.
        fence: u64,
        /// The number of the attempt that the lease starts.
        attempt: u32,
        /// The session that holds the lease; 0 if it was not recorded.
        #[serde(default)]
        session: Id,
    },
    /// A worker's report was processed.
    Reported {
        /// The id of the job whose attempt was reported.
        job: Id,
        /// The report's fencing token.
        fence: u64,
        /// The reported outcome.
        how: How,
        /// The response to the report.
        verdict: ReportVerdict,
    },
    /// A worker's lease on a job was revoked without a report of the attempt's outcome.
    Revoked {
        /// The id of the job whose lease was revoked.
        job: Id,
        /// The lease's fencing token.
        fence: u64,
        /// The reason for the revocation.
        why: How,
    },
    /// A job finished.
    Ended {
        /// The id of the finished job.
        job: Id,
        /// The terminal state.
        state: JobState,
        /// The number of started attempts that were counted.
        attempts: u32,
        /// The number of attempts that failed or timed out.
        failures: u32,
        /// The number of attempts whose worker was lost.
        crashes: u32,
    },
    /// A limit rule was created or replaced.
    Limit(LimitRule),
    /// A limit rule was deleted.
    LimitGone(LimitSelector),
    /// A worker reported that an external service is throttling it, which stops jobs with this limit key from starting
    /// until a given time.
    Throttled {
        /// The tenant that owns the limit key.
        tenant: Name,
        /// The limit key whose jobs are throttled.
        key: Name,
        /// The end of the throttling, in milliseconds.
        until: u64,
    },
    /// A dead job no longer blocks the other jobs with its ordering key.
    Released {
        /// The dead job.
        job: Id,
    },
    /// A queue was paused or resumed.
    Paused {
        /// The tenant that owns the queue.
        tenant: Name,
        /// The name of the queue that was paused or resumed.
        queue: Name,
        /// Whether the queue is now paused.
        paused: bool,
    },
    /// The jobs of one kind were paused or resumed.
    KindPaused {
        /// The tenant whose jobs were paused or resumed.
        tenant: Name,
        /// The job kind that was paused or resumed.
        kind: Name,
        /// Whether the kind is now paused.
        paused: bool,
    },
    /// A tenant was suspended or resumed.
    Suspended {
        /// The tenant that was suspended or resumed.
        tenant: Name,
        /// Whether the tenant is now suspended.
        suspended: bool,
    },
    /// A live job's priority was changed.
    Prioritised {
        /// The id of the job whose priority was changed.
        job: Id,
        /// The new priority.
        priority: Priority,
    },
    /// A tenant's priority aging, the rate at which its waiting jobs gain priority, was set.
    Aging {
        /// The tenant whose priority aging was set.
        tenant: Name,
        /// The waiting time that equals one priority level, in milliseconds.
        aging: u64,
    },
    /// A worker session was opened.
    SessionOpened {
        /// The id of the new worker session.
        session: Id,
        /// The jobs that the session's worker accepts.
        accepts: Box<WorkerClass>,
    },
    /// A worker session announced free slots (credits) for further jobs.
    Credits {
        /// The id of the worker session that announced the slots.
        session: Id,
        /// The total number of free slots that the session has announced since it opened. A total below the previous
        /// one has no effect.
        total: u64,
    },
    /// A worker session stopped accepting new jobs.
    SessionQuiet {
        /// The id of the worker session that stopped accepting jobs.
        session: Id,
    },
    /// A worker session was closed.
    SessionClosed {
        /// The id of the closed worker session.
        session: Id,
    },
    /// A tenant's quota was set.
    Quota {
        /// The tenant whose quota was set.
        tenant: Name,
        /// The new quota.
        quota: Quota,
    },
    /// A schedule decided whether to enqueue a job for one scheduled time (tick), or for several with the same outcome.
    Ticked {
        /// The id of the schedule.
        schedule: u64,
        /// The earliest scheduled wall-clock time that this decision covers.
        first: u64,
        /// The latest scheduled wall-clock time that this decision covers.
        last: u64,
        /// Whether the run was requested by a manual trigger or a backfill, rather than being one of the schedule's
        /// regular times.
        asked: bool,
        /// The job that was enqueued; 0 if there was none.
        job: Id,
    },
    /// A tenant's retention rules were set. They apply to jobs that finish from now on.
    Retention {
        /// The tenant whose retention rules were set.
        tenant: Name,
        /// The tenant's own rules for how long finished jobs are retained.
        rules: Vec<Keep>,
    },
    /// A tenant's quota on the total size of its finished jobs was set.
    HistoryQuota {
        /// The tenant whose history quota was set.
        tenant: Name,
        /// The quota in bytes; 0 removes it.
        bytes_max: u64,
    },
    /// A purge of finished jobs from the history was requested.
    Purged(Box<Purge>),
    /// A running attempt sent a heartbeat, which may include progress or a job checkpoint.
    Noted(Box<Noted>),
    /// The job's progress as the node reports it after this entry.
    Shows {
        /// The id of the job whose progress is reported.
        job: Id,
        /// The number of completed units; 0 if the job has no progress.
        done: u64,
    },
    /// The result of a named step within an attempt was acknowledged as stored, so that later attempts receive it.
    StepKept {
        /// The id of the job that completed the step.
        job: Id,
        /// The fencing token of the attempt that completed the step.
        fence: u64,
        /// The digests of the step's name and result.
        step: (u64, u64),
    },
    /// A handler's request to open waits was accepted. Precedes the effects of the steps that are new.
    StepsOpened {
        /// The id of the job whose handler opened the waits.
        job: Id,
        /// The fencing token of the attempt.
        fence: u64,
        /// The requested child jobs, including those of steps that already existed.
        children: Vec<Id>,
        /// The requested delay or timeout of each wait that has one, in milliseconds. A timeout of 0 means none.
        delays: Vec<(StepKey, u64)>,
    },
    /// A step was stored, opened or completed, or a signal arrived.
    StepChanged {
        /// The id of the job that the step belongs to.
        job: Id,
        /// The step after the change.
        step: Box<StepRecord>,
    },
    /// A signal was accepted. Precedes its `StepChanged`.
    Signalled(Box<Signalled>),
    /// A handler suspended its job, which resets the attempt, failure and crash counts. Follows its `Reported`.
    JobSuspended {
        /// The id of the suspended job.
        job: Id,
        /// The steps that the job waits for.
        steps: Vec<StepKey>,
        /// The number of these steps that must be complete before the job resumes.
        count: u32,
        /// The time after which the job resumes regardless, in milliseconds; 0 means never.
        #[serde(default)]
        recheck_after: u64,
    },
    /// The job checkpoint, step results and parent outcomes that are delivered with the lease in the next `Granted`
    /// effect. Recorded only if there are any.
    Given(Box<Given>),
    /// A lease was revoked because its heartbeat timed out. Precedes its `Revoked`.
    Silent {
        /// The id of the job whose heartbeat timed out.
        job: Id,
    },
    /// After an outage, heartbeat timeouts restart and attempts that are about to time out get more time.
    LeasesExtended,
    /// A worker session was detached, so its leases outlive its connection.
    Detached {
        /// The id of the detached worker session.
        session: Id,
        /// The leases expire after this many milliseconds without a heartbeat; 0 means only when their attempts time
        /// out.
        lease_for: u64,
    },
    /// The batch of jobs with this id changed.
    Batch(Id, Box<BatchEffect>),
    /// A workflow was cancelled. Precedes the effects on its jobs.
    WorkflowCancelled {
        /// The id of the cancelled workflow.
        workflow: Id,
    },
    /// A rule that creates jobs from published events was set or deleted.
    EventRule {
        /// The tenant that owns the rule.
        tenant: Name,
        /// The rule's name.
        name: Name,
        /// The rule, or `None` if it was deleted.
        rule: Option<Box<EventRule>>,
    },
    /// An event was published. Precedes the effects that the event causes.
    Published(Box<Published>),
    /// A report of success that requests child jobs was accepted.
    Children {
        /// The parent job.
        job: Id,
        /// The requested child jobs.
        children: Vec<Id>,
    },
    /// The child jobs in a worker's report of success were rejected, so the attempt did not succeed. Precedes its
    /// `Reported`.
    ChildrenRejected {
        /// The id of the parent job.
        job: Id,
        /// The fencing token of the report.
        fence: u64,
        /// How the attempt ended instead.
        how: How,
        /// Whether any of the child jobs asked to join a batch.
        names_batch: bool,
    },
    /// A reported failure snoozed the job, because a full cluster had rejected its step. Precedes its `Reported`.
    Starved {
        /// The id of the job.
        job: Id,
        /// The fencing token of the report.
        fence: u64,
    },
    /// After this entry, available jobs are waiting for memory or for room in the backlog.
    Paced {
        /// The tenant that owns the jobs.
        tenant: Name,
    },
    /// A job that was just accepted or replaced has a deadline.
    Deadline {
        /// The id of the job that has the deadline.
        job: Id,
        /// The deadline, in milliseconds after this entry.
        after: u64,
    },
    /// An operator ended a job's delay or backoff, or a timer that it was suspended on.
    RanNow {
        /// The id of the job that was made available immediately.
        job: Id,
        /// The time at which the job's `expires_in` elapses; 0 means never.
        expires_at: u64,
    },
    /// The default job options of a queue or job kind were set.
    Defaults(Box<Defaults>),
    /// A worker asked to keep its leases in a new session. The effects of the request follow.
    Resumed {
        /// The new session.
        session: Id,
        /// The fencing tokens of the leases that the worker listed.
        fences: Vec<u64>,
    },
    /// A lease was moved to another session.
    LeaseMoved {
        /// The running job.
        job: Id,
        /// The fencing token of the lease.
        fence: u64,
        /// The new session.
        session: Id,
    },
    /// A session has lost its stream, and keeps its leases until its worker resumes or is lost.
    SessionReleased {
        /// The id of the session.
        session: Id,
    },
    /// An operator drained a worker.
    WorkerDrained {
        /// The worker's session.
        session: Id,
    },
    /// A worker's fetch request leased this job but did not deliver it, so its attempt used no worker time. Precedes
    /// its `Revoked`.
    Undelivered {
        /// The id of the undelivered job.
        job: Id,
    },
    /// The rollout of a new worker build changed.
    Rollout(Box<RolloutTarget>, RolloutChange),
    /// An available job that a build rollout covers has no worker that is not draining, after an entry that fired the
    /// due timers. One job stands for all equivalent jobs.
    Unserved {
        /// The id of the job that has no worker.
        job: Id,
        /// How long jobs wait after the last worker of their build has left, before they may run on the other build, in
        /// milliseconds.
        fallback_after: u64,
        /// The new build, if this is a stable job that the rollout does not let fall back to it.
        canary_only: Option<Name>,
    },
    /// A job that is about to finish is in debug mode. Precedes its `Ended`.
    Debugged {
        /// The id of the job in debug mode.
        job: Id,
    },
    /// A workflow step, or a dead or expired job of a batch, is about to finish. Precedes its `Ended`.
    HistorySize {
        /// The tenant that owns the job.
        tenant: Name,
        /// The size that the job counts towards a history quota.
        bytes: u64,
    },
    /// An enqueue, a schedule or an event created no job, because the request was merged into or rejected for a job
    /// with the same unique key.
    Absorbed {
        /// The id of the existing job that holds or awaits the unique key.
        by: Id,
    },
    /// A job that was just accepted is the notification of an alert.
    Notified {
        /// The id of the job that delivers the notification.
        job: Id,
        /// Identifies the alert and the destination.
        alert: Name,
        /// Whether the alert fires; otherwise it resolves.
        firing: bool,
    },
    /// The worker of a session that was just opened confirms each start of a job that is suspected of crashing workers.
    ConfirmsStarts {
        /// The id of the worker session that confirms starts.
        session: Id,
    },
    /// The lease that was just granted marks its job as suspected of crashing workers.
    Suspect {
        /// The id of the suspected job.
        job: Id,
    },
    /// The lease that was just granted requires the worker to isolate its job. Precedes its `Suspect`.
    Isolated {
        /// The id of the isolated job.
        job: Id,
    },
    /// A worker confirmed the start of a job's current attempt.
    StartConfirmed {
        /// The id of the job whose start was confirmed.
        job: Id,
    },
    /// A lost worker or a timeout was not counted as a crash or failure of this job. Precedes its `Revoked`.
    NotCharged {
        /// The id of the job whose attempt was not counted.
        job: Id,
    },
    /// The node's own count of a tenant's live jobs after this entry.
    Counted {
        /// The tenant whose jobs were counted.
        tenant: Name,
        /// The counts of live jobs.
        live: Counts,
    },
}

/// Identifies a build rollout by its tenant (`None` for all tenants), and the queue or job kind that it covers.
pub type RolloutTarget = (Option<Name>, LimitLevel, Name);

/// A change to the rollout of a new worker build.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RolloutChange {
    /// The rollout of this build was started or changed.
    Started(Name),
    /// Settings of the rollout other than its build were changed.
    Changed,
    /// The new build was promoted to be the stable build.
    Promoted,
    /// An operator rolled the build back.
    RolledBack,
    /// The build was rolled back because of its failure rate. Later entries with the same time may repeat this.
    Failed,
    /// The rollout was deleted.
    Deleted,
}

/// The finished jobs that a purge selects. Other filter fields are not recorded, because checked runs do not use them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Purge {
    /// The tenant whose finished jobs are purged.
    pub tenant: Name,
    /// Restricts the purge to this queue.
    pub queue: Option<Name>,
    /// Restricts the purge to these terminal states; empty means all states.
    pub states: Vec<JobState>,
    /// Restricts the purge to these jobs.
    pub jobs: Option<Vec<Id>>,
    /// Restricts the purge to the jobs that finished at or before this log index; 0 means no restriction.
    #[serde(default)]
    pub as_of: u64,
}

/// A heartbeat from a running attempt, with any progress or job checkpoint that it carried.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Noted {
    /// The id of the running job.
    pub job: Id,
    /// The attempt's fencing token.
    pub fence: u64,
    /// The time of the heartbeat, by the clock of the node that received it.
    pub said_at: u64,
    /// The reported number of completed units.
    pub done: Option<u64>,
    /// The digest of the job checkpoint; 0 for an empty checkpoint.
    pub checkpoint: Option<u64>,
    /// Whether the heartbeat was accepted, rather than rejected because the lease was lost.
    pub taken: bool,
    /// The number that the worker gave the heartbeat, or 0 if it gave none.
    #[serde(default)]
    pub sequence: u64,
    /// The number that the worker gave the checkpoint, or 0 if it gave none.
    #[serde(default)]
    pub checkpoint_sequence: u64,
}

/// The data that an attempt receives from earlier attempts and from other jobs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Given {
    /// The digest of the job checkpoint; 0 if there is none.
    pub checkpoint: u64,
    /// The digests of the name and result of each function step.
    pub steps: Vec<(u64, u64)>,
    /// All of the job's steps and signals.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub timeline: Vec<StepRecord>,
    /// The job's parents and their terminal states.
    pub parents: Vec<(Id, JobState)>,
}

/// The position of a job in a workflow.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// The id of the workflow that the job belongs to.
    pub workflow: Id,
    /// The job's zero-based position in the workflow's list of jobs.
    pub position: u32,
    /// The jobs that this job depends on.
    pub parents: Vec<Parent>,
}

/// The settings of a job at the time that the cluster accepted it, as recorded for the test checkers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcceptedJob {
    /// The job's id.
    pub job: Id,
    /// The tenant that owns the job.
    pub tenant: Name,
    /// The job's queue.
    pub queue: Name,
    /// The job's kind.
    pub kind: Name,
    /// The job's limit keys, cost and ordering requirements.
    pub claims: Claims,
    /// The dead job that this job redrives.
    pub redrives: Option<Id>,
    /// Whether this job, which redrives a dead job, may take that job's original position among the jobs with the same
    /// ordering key.
    #[serde(default)]
    pub returns: bool,
    /// The initial state.
    pub state: JobState,
    /// The earliest start time that the client requested, in milliseconds.
    pub due: u64,
    /// The maximum number of failed attempts.
    pub max_attempts: u32,
    /// The maximum number of attempts lost to worker crashes.
    pub max_crashes: u32,
    /// The delay between attempts.
    pub backoff: Backoff,
    /// The job's size for quota purposes.
    #[serde(default)]
    pub bytes: u64,
    /// The size of the job's payload in bytes.
    #[serde(default)]
    pub payload_bytes: u64,
    /// The job's priority when it was accepted.
    #[serde(default)]
    pub priority: Priority,
    /// Version of the payload's schema.
    #[serde(default)]
    pub version: u32,
    /// The time limit of each attempt, in milliseconds; 0 means no limit.
    #[serde(default)]
    pub attempt_timeout: u64,
    /// The job expires if it has not started this many milliseconds after becoming available; 0 means never.
    #[serde(default)]
    pub expires_in: u64,
    /// The labels that a worker must have to run the job.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub required_labels: Vec<(Name, Name)>,
    /// The labels that the job prefers its worker to have.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub preferred_labels: Vec<(Name, Name)>,
    /// The number of worker slots that an attempt occupies.
    #[serde(default = "one", skip_serializing_if = "is_one")]
    pub slots: u32,
    /// An attempt loses its lease after this many milliseconds without a heartbeat; 0 means never.
    #[serde(default)]
    pub heartbeat_timeout: u64,
    /// The job's position in a workflow.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub member: Option<Member>,
    /// The source that created the job.
    #[serde(default)]
    pub origin: Origin,
    /// The batch that the job requests to join.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub batch: Option<Id>,
    /// The event that the job waits for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wait: Option<EventWait>,
    /// Uncommon properties of the job, such as a cancellation callback, a large payload or a replay.
    #[serde(default, skip_serializing_if = "Extras::is_empty")]
    pub extras: Extras,
}

impl AcceptedJob {
    /// Returns [`Need::AnyFailed`] or [`Need::Finally`] if the job is a workflow step with that condition.
    pub fn condition(&self) -> Option<Need> {
        let need = self.member.as_ref()?.parents.first()?.need;
        matches!(need, Need::AnyFailed | Need::Finally).then_some(need)
    }
}

/// Uncommon properties of an accepted job, such as a cancellation callback, a large payload or a replay.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Extras {
    /// The job that is enqueued if this job is cancelled.
    pub on_cancel: Option<Id>,
    /// Whether the request specified neither `max_attempts` nor `backoff`.
    pub uses_defaults: bool,
    /// Whether the payload is in the object store.
    pub large_payload: bool,
    /// Identifies the bulk redrive, bulk replay or workflow retry that created the job; 0 if none did.
    pub retry: u64,
    /// The finished job that this job replays.
    pub replays: Option<Id>,
    /// Whether the job is a replay or descends from one.
    #[serde(default)]
    pub is_replay: bool,
    /// The step that started the job.
    #[serde(default)]
    pub parent_step: Option<ParentStep>,
    /// The steps that the job inherits from the job that it redrives.
    #[serde(default)]
    pub steps: Vec<StepRecord>,
    /// Whether the job becomes dead when an attempt times out.
    #[serde(default)]
    pub fail_on_timeout: bool,
}

impl Extras {
    fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// The default retry options of a queue or job kind. Test runs set no other defaults.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Defaults {
    /// The tenant that owns the queue or job kind.
    pub tenant: Name,
    /// Whether `name` is a queue or a kind.
    pub level: LimitLevel,
    /// The name of the queue or job kind that the defaults apply to.
    pub name: Name,
    /// The maximum number of failed attempts for jobs that do not specify `max_attempts`.
    pub max_attempts: Option<u32>,
    /// The delay between attempts for jobs that do not specify `backoff`.
    pub backoff: Option<Backoff>,
}

fn one() -> u32 {
    1
}

#[allow(clippy::trivially_copy_pass_by_ref, reason = "serde gives a reference")]
fn is_one(slots: &u32) -> bool {
    *slots == 1
}

/// The response to a worker's report.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReportVerdict {
    /// The report was accepted.
    Accepted,
    /// The report is a duplicate of an accepted report.
    Repeated,
    /// The lease was no longer active.
    LeaseLost,
}
