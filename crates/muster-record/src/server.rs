//! Records of the entries that nodes applied. They are optional; without them, only client and worker observations are
//! checked.

use muster_core::{
    Backoff, JobState, Keep, LimitLevel, LimitRule, LimitSelector, Name, Origin, Parent, Priority, Quota, WorkerClass,
};
use serde::{Deserialize, Serialize};

use crate::{BatchEffect, Claims, Counts, EventRule, EventWait, How, Id, Micros, Published};

/// A node became the leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Leader {
    /// The time of the record.
    pub at: Micros,
    /// The node.
    pub node: u64,
    /// The term in which it became the leader.
    pub term: u64,
}

/// A node applied a log entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Applied {
    /// The time at which the entry was applied.
    pub at: Micros,
    /// The node.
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
    /// The replicated time after the entry, in milliseconds.
    pub now: u64,
    /// The state hash after the entry.
    pub hash: u64,
    /// The entry's effects, in order. Empty on nodes that do not record effects, because one node's record is
    /// sufficient.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub effects: Vec<Effect>,
}

/// One effect of a log entry. The effects of commands precede lease grants, which happen at the end of an entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Effect {
    /// A new job was accepted.
    Accepted(Box<AcceptedJob>),
    /// A live job entered another live state.
    Entered {
        /// The job.
        job: Id,
        /// The new state.
        state: JobState,
    },
    /// A waiting job's payload was replaced by that of a later enqueue.
    Replaced {
        /// The job.
        job: Id,
        /// The job's attempt count after the replacement.
        attempts: u32,
        /// The earliest start time, in milliseconds.
        due: u64,
        /// The expiry time; 0 means never.
        expires_at: u64,
        /// Whether an attempt was started with an earlier payload.
        started: bool,
        /// The job's new size for quota purposes.
        #[serde(default)]
        bytes: u64,
    },
    /// A job waits until a given replicated time, for example because of its backoff.
    Waits {
        /// The job.
        job: Id,
        /// The end of the wait, in milliseconds.
        until: u64,
    },
    /// A lease was granted.
    Granted {
        /// The job.
        job: Id,
        /// Fencing token.
        fence: u64,
        /// Attempt number.
        attempt: u32,
        /// The session that holds the lease; 0 if it was not recorded.
        #[serde(default)]
        session: Id,
    },
    /// A worker's report was processed.
    Reported {
        /// The job.
        job: Id,
        /// The report's fencing token.
        fence: u64,
        /// The reported outcome.
        how: How,
        /// The response to the report.
        verdict: ReportVerdict,
    },
    /// A lease was revoked without a report.
    Revoked {
        /// The job.
        job: Id,
        /// The lease's fencing token.
        fence: u64,
        /// The reason for the revocation.
        why: How,
    },
    /// A job finished.
    Ended {
        /// The job.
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
    /// A worker's report throttled a limit key until a given replicated time.
    Throttled {
        /// The tenant.
        tenant: Name,
        /// The limit key.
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
        /// The tenant.
        tenant: Name,
        /// The queue.
        queue: Name,
        /// Whether the queue is now paused.
        paused: bool,
    },
    /// A kind was paused or resumed.
    KindPaused {
        /// The tenant.
        tenant: Name,
        /// The kind.
        kind: Name,
        /// Whether the kind is now paused.
        paused: bool,
    },
    /// A live job's priority was changed.
    Prioritised {
        /// The job.
        job: Id,
        /// The new priority.
        priority: Priority,
    },
    /// A tenant's priority aging was set.
    Aging {
        /// The tenant.
        tenant: Name,
        /// The waiting time that equals one priority level, in milliseconds.
        aging: u64,
    },
    /// A worker session was opened.
    SessionOpened {
        /// The session.
        session: Id,
        /// The jobs that the session's worker accepts.
        accepts: Box<WorkerClass>,
    },
    /// A session announced credits.
    Credits {
        /// The session.
        session: Id,
        /// The total number of credits since the session opened. A total below the previous one has no effect.
        total: u64,
    },
    /// A session stopped accepting new leases.
    SessionQuiet {
        /// The session.
        session: Id,
    },
    /// A session was closed.
    SessionClosed {
        /// The session.
        session: Id,
    },
    /// A tenant's quota was set.
    Quota {
        /// The tenant.
        tenant: Name,
        /// The new quota.
        quota: Quota,
    },
    /// The outcome of a schedule's tick was decided, or that of several ticks with the same outcome.
    Ticked {
        /// The schedule.
        schedule: u64,
        /// The scheduled wall-clock time of the first tick.
        first: u64,
        /// The scheduled wall-clock time of the last tick.
        last: u64,
        /// Whether the run was requested by a trigger or backfill rather than being a regular tick.
        asked: bool,
        /// The job that was enqueued; 0 if there was none.
        job: Id,
    },
    /// A tenant's retention rules were set. They apply to jobs that finish from now on.
    Retention {
        /// The tenant.
        tenant: Name,
        /// The tenant's own rules.
        rules: Vec<Keep>,
    },
    /// A purge of finished jobs from the history was requested.
    Purged(Box<Purge>),
    /// An attempt sent a note, which may be only a heartbeat.
    Noted(Box<Noted>),
    /// The job's progress as the node reports it after this entry.
    Shows {
        /// The job.
        job: Id,
        /// The number of completed units; 0 if the job has no progress.
        done: u64,
    },
    /// A step of an attempt was acknowledged as stored.
    StepKept {
        /// The job.
        job: Id,
        /// The fencing token of the attempt that completed the step.
        fence: u64,
        /// The digests of the step's name and result.
        step: (u64, u64),
    },
    /// The data that is delivered with the next grant. Recorded only if there is any.
    Given(Box<Given>),
    /// A lease was revoked because its heartbeat timed out. Precedes its `Revoked`.
    Silent {
        /// The job.
        job: Id,
    },
    /// After an outage, heartbeat timeouts restart and attempts that are about to time out get more time.
    LeasesExtended,
    /// A session was detached, so its leases outlive its connection.
    Detached {
        /// The session.
        session: Id,
        /// The leases expire after this many milliseconds without a heartbeat; 0 means only when their attempts time
        /// out.
        lease_for: u64,
    },
    /// A batch changed.
    Batch(Id, Box<BatchEffect>),
    /// An event rule was set or deleted.
    EventRule {
        /// The tenant.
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
    /// The children of a successful report were rejected, so the attempt did not succeed. Precedes its `Reported`.
    ChildrenRejected {
        /// The parent.
        job: Id,
        /// The fencing token of the report.
        fence: u64,
        /// How the attempt ended instead.
        how: How,
        /// Whether a child names a batch.
        names_batch: bool,
    },
    /// A job that was just accepted or replaced has a deadline.
    Deadline {
        /// The job.
        job: Id,
        /// The deadline, in milliseconds after this entry.
        after: u64,
    },
    /// An operator ended a job's delay or backoff.
    RanNow {
        /// The job.
        job: Id,
        /// The time at which the job's `expires_in` elapses; 0 means never.
        expires_at: u64,
    },
    /// The defaults of a queue or kind were set.
    Defaults(Box<Defaults>),
    /// An operator drained a worker.
    WorkerDrained {
        /// The worker's session.
        session: Id,
    },
    /// A fetch did not deliver this job, so its attempt used no slot time. Precedes its `Revoked`.
    Undelivered {
        /// The job.
        job: Id,
    },
    /// A rollout changed.
    Rollout(Box<RolloutTarget>, RolloutChange),
    /// After an entry that fired the due timers, no undrained worker serves this available job, which a rollout covers. One job stands
    /// for all equivalent jobs.
    Unserved {
        /// The job.
        job: Id,
        /// The rollout's wait before a fallback, in milliseconds.
        fallback_after: u64,
        /// The new build, if the rollout does not let stable jobs fall back to it.
        canary_only: Option<Name>,
    },
    /// A job that is about to finish is in debug mode. Precedes its `Ended`.
    Debugged {
        /// The job.
        job: Id,
    },
    /// An enqueue, a tick or an event created no job, because it was merged into or rejected for a job with the same unique key.
    Absorbed {
        /// The job that holds or awaits the key.
        by: Id,
    },
    /// A job that was just accepted is the notification of an alert.
    Notified {
        /// The job.
        job: Id,
        /// Identifies the alert and the destination.
        alert: Name,
        /// Whether the alert fires; otherwise it resolves.
        firing: bool,
    },
    /// The worker of a session that was just opened confirms the starts of suspects.
    ConfirmsStarts {
        /// The session.
        session: Id,
    },
    /// The lease that was just granted marks its job as a suspect.
    Suspect {
        /// The job.
        job: Id,
    },
    /// A worker confirmed the start of a job's current attempt.
    StartConfirmed {
        /// The job.
        job: Id,
    },
    /// A lost worker or a timeout was not charged to this job. Precedes its `Revoked`.
    NotCharged {
        /// The job.
        job: Id,
    },
    /// The node's own count of a tenant's live jobs after this entry.
    Counted {
        /// The tenant.
        tenant: Name,
        /// The counts of live jobs.
        live: Counts,
    },
}

/// The tenant of a rollout (`None` for all tenants), and its queue or kind.
pub type RolloutTarget = (Option<Name>, LimitLevel, Name);

/// A change to a rollout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RolloutChange {
    /// The rollout of this build was started or changed.
    Started(Name),
    /// Settings other than the build were changed.
    Changed,
    /// The build was promoted.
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
    /// The tenant.
    pub tenant: Name,
    /// Restricts the purge to this queue.
    pub queue: Option<Name>,
    /// Restricts the purge to these terminal states; empty means all states.
    pub states: Vec<JobState>,
    /// Restricts the purge to these jobs.
    pub jobs: Option<Vec<Id>>,
}

/// A note from a running attempt.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Noted {
    /// The job.
    pub job: Id,
    /// The attempt's fencing token.
    pub fence: u64,
    /// The time of the note, by the clock of the node that received it.
    pub said_at: u64,
    /// The reported number of completed units.
    pub done: Option<u64>,
    /// The digest of the job checkpoint; 0 for an empty checkpoint.
    pub checkpoint: Option<u64>,
    /// Whether the note was accepted, rather than rejected because the lease was lost.
    pub taken: bool,
}

/// The data that an attempt receives from earlier attempts and from other jobs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Given {
    /// The digest of the job checkpoint; 0 if there is none.
    pub checkpoint: u64,
    /// The digests of the name and result of each completed step.
    pub steps: Vec<(u64, u64)>,
    /// The job's parents and their terminal states.
    pub parents: Vec<(Id, JobState)>,
}

/// The position of a job in a workflow.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// The workflow.
    pub workflow: Id,
    /// The job's zero-based position.
    pub position: u32,
    /// The jobs that this job depends on.
    pub parents: Vec<Parent>,
}

/// A job as it was accepted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcceptedJob {
    /// The job.
    pub job: Id,
    /// The tenant.
    pub tenant: Name,
    /// The queue.
    pub queue: Name,
    /// The kind.
    pub kind: Name,
    /// The job's limit keys, cost and ordering requirements.
    pub claims: Claims,
    /// The dead job that this job redrives.
    pub redrives: Option<Id>,
    /// Whether this job may take the redriven job's original position in their ordering key.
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
    /// The size of its payload.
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
    /// Properties that few jobs have.
    #[serde(default, skip_serializing_if = "Extras::is_empty")]
    pub extras: Extras,
}

/// Properties that few jobs have.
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
}

impl Extras {
    fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// The defaults of a queue or kind. Test runs set no other defaults.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Defaults {
    /// The tenant.
    pub tenant: Name,
    /// Whether `name` is a queue or a kind.
    pub level: LimitLevel,
    /// The queue or kind.
    pub name: Name,
    /// The default for `max_attempts`.
    pub max_attempts: Option<u32>,
    /// The default for `backoff`.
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
