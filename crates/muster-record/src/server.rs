//! Records of the entries that nodes applied. They are optional; without them, only client and worker observations are
//! checked.

use muster_core::{
    Backoff, JobState, Keep, LimitLevel, LimitRule, LimitSelector, Name, Origin, Parent, Priority, Quota, WorkerClass,
};
use serde::{Deserialize, Serialize};

use crate::{BatchEffect, Claims, Counts, EventRule, EventWait, How, Id, Micros, Published};

/// A node took the lead.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Leader {
    /// When.
    pub at: Micros,
    /// The node.
    pub node: u64,
    /// Its term.
    pub term: u64,
}

/// A node applied a log entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Applied {
    /// When.
    pub at: Micros,
    /// The node.
    pub node: u64,
    /// Which life of the node's process: grows with every restart. Within one, indexes only grow.
    pub life: u32,
    /// Log index.
    pub index: u64,
    /// Term of the entry.
    pub term: u64,
    /// Digest of the entry as it stands in the log.
    pub digest: u64,
    /// Replicated time after it, in milliseconds.
    pub now: u64,
    /// State hash after it.
    pub hash: u64,
    /// What it brought about, in order. Empty on nodes that do not record it: one node's are enough.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub effects: Vec<Effect>,
}

/// One effect of an entry. Effects of commands stand before grants, which come at the end of an entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Effect {
    /// A new job.
    Accepted(Box<AcceptedJob>),
    /// A live job entered another live state.
    Entered {
        /// The job.
        job: Id,
        /// The state.
        state: JobState,
    },
    /// A waiting job took the payload of a later call.
    Replaced {
        /// The job.
        job: Id,
        /// The attempts that count from now on.
        attempts: u32,
        /// When it may start, in milliseconds.
        due: u64,
        /// When it expires; 0 means never.
        expires_at: u64,
        /// Whether an earlier payload was started.
        started: bool,
        /// The job's size for quotas from now on.
        #[serde(default)]
        bytes: u64,
    },
    /// A job waits for its backoff until an instant of replicated time.
    Waits {
        /// The job.
        job: Id,
        /// Milliseconds.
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
        /// The session that holds it; 0 = not recorded.
        #[serde(default)]
        session: Id,
    },
    /// A report was judged.
    Reported {
        /// The job.
        job: Id,
        /// The fence it was made under.
        fence: u64,
        /// What it said.
        how: How,
        /// What was said to it.
        verdict: ReportVerdict,
    },
    /// A lease was taken back without a report.
    Revoked {
        /// The job.
        job: Id,
        /// The fence.
        fence: u64,
        /// Why.
        why: How,
    },
    /// A job ended.
    Ended {
        /// The job.
        job: Id,
        /// How.
        state: JobState,
        /// Attempts begun that count.
        attempts: u32,
        /// Attempts that failed or ran out of time.
        failures: u32,
        /// Attempts whose worker vanished.
        crashes: u32,
    },
    /// A rule of the rule book from now on.
    Limit(LimitRule),
    /// A rule is gone.
    LimitGone(LimitSelector),
    /// A worker's report closed a limit key until an instant of replicated time.
    Throttled {
        /// Owner.
        tenant: Name,
        /// The key.
        key: Name,
        /// Milliseconds.
        until: u64,
    },
    /// A dead job does not hold up the others of its ordering key any more.
    Released {
        /// The dead job.
        job: Id,
    },
    /// A queue was stopped or resumed.
    Paused {
        /// Owner.
        tenant: Name,
        /// The queue.
        queue: Name,
        /// Stopped.
        paused: bool,
    },
    /// A kind was stopped or resumed.
    KindPaused {
        /// Owner.
        tenant: Name,
        /// The kind.
        kind: Name,
        /// Stopped.
        paused: bool,
    },
    /// A live job has another priority from now on.
    Prioritised {
        /// The job.
        job: Id,
        /// Its priority.
        priority: Priority,
    },
    /// What one priority level is worth in a tenant from now on.
    Aging {
        /// The tenant.
        tenant: Name,
        /// Milliseconds of waiting.
        aging: u64,
    },
    /// A worker's session is open.
    SessionOpened {
        /// The session.
        session: Id,
        /// What its worker accepts.
        accepts: Box<WorkerClass>,
    },
    /// How many attempts a session has made room for since it opened.
    Credits {
        /// The session.
        session: Id,
        /// In total; a lower number than before changes nothing.
        total: u64,
    },
    /// A session is to get no more leases.
    SessionQuiet {
        /// The session.
        session: Id,
    },
    /// A session is gone.
    SessionClosed {
        /// The session.
        session: Id,
    },
    /// The quota of a tenant from now on.
    Quota {
        /// The tenant.
        tenant: Name,
        /// Its bounds.
        quota: Quota,
    },
    /// It was decided what becomes of a tick of a schedule, or of several that came to the same.
    Ticked {
        /// The schedule.
        schedule: u64,
        /// The first instant, by the time of day.
        first: u64,
        /// The last one.
        last: u64,
        /// Somebody asked for it; it is no tick of its own.
        asked: bool,
        /// Its job; 0: it got none.
        job: Id,
    },
    /// How long a tenant keeps the jobs that end from now on.
    Retention {
        /// The tenant.
        tenant: Name,
        /// Its own rules.
        rules: Vec<Keep>,
    },
    /// Ended jobs are to be taken out of the history.
    Purged(Box<Purge>),
    /// An attempt said something of itself, if only that it lives.
    Noted(Box<Noted>),
    /// The progress that the node shows of a job after this entry.
    Shows {
        /// The job.
        job: Id,
        /// Parts that are done; 0 without progress.
        done: u64,
    },
    /// A step of an attempt was answered as kept.
    StepKept {
        /// The job.
        job: Id,
        /// The fence it was done under.
        fence: u64,
        /// Digests of its name and its result.
        step: (u64, u64),
    },
    /// What comes with the grant that follows, if anything does.
    Given(Box<Given>),
    /// A lease was taken back for want of a sign of life; stands before its `Revoked`.
    Silent {
        /// The job.
        job: Id,
    },
    /// After an outage, heartbeat timeouts restart and attempts that are about to time out get more time.
    LeasesExtended,
    /// Leases outlive their session.
    Detached {
        /// The session.
        session: Id,
        /// They end after so many milliseconds without a sign of life; 0 = not for that.
        lease_for: u64,
    },
    /// Something became of a batch.
    Batch(Id, Box<BatchEffect>),
    /// A rule for events from now on.
    EventRule {
        /// Owner.
        tenant: Name,
        /// Its name.
        name: Name,
        /// `None` = it is gone.
        rule: Option<Box<EventRule>>,
    },
    /// An event was published; stands before what comes of it.
    Published(Box<Published>),
    /// A report was taken that asks for these jobs with its success.
    Children {
        /// The job of the report.
        job: Id,
        /// The others.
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
        /// Milliseconds from this entry.
        after: u64,
    },
    /// An operator ended a job's delay or backoff.
    RanNow {
        /// The job.
        job: Id,
        /// When its `expires_in` is over; 0 means never.
        expires_at: u64,
    },
    /// The defaults of a queue or kind from now on.
    Defaults(Box<Defaults>),
    /// An operator drained a worker.
    WorkerDrained {
        /// Its session.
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
        /// Live jobs.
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

/// Which ended jobs a purge asks for. Other parts of its filter are not recorded: runs that are judged use none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Purge {
    /// Owner.
    pub tenant: Name,
    /// Of one queue only.
    pub queue: Option<Name>,
    /// Those that ended so; empty = however they did.
    pub states: Vec<JobState>,
    /// These only.
    pub jobs: Option<Vec<Id>>,
}

/// What an attempt said.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Noted {
    /// The job.
    pub job: Id,
    /// The fence it was said under.
    pub fence: u64,
    /// When, by the clock of the node that heard it.
    pub said_at: u64,
    /// Parts that are done.
    pub done: Option<u64>,
    /// Digest of its checkpoint; 0 = an empty one.
    pub checkpoint: Option<u64>,
    /// It was answered as taken, not as late.
    pub taken: bool,
}

/// What an attempt receives of earlier attempts and of other jobs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Given {
    /// Digest of the checkpoint; 0 = none.
    pub checkpoint: u64,
    /// Digests of name and result of each step.
    pub steps: Vec<(u64, u64)>,
    /// Its parents, and how they ended.
    pub parents: Vec<(Id, JobState)>,
}

/// The place of a job in a workflow.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// The workflow.
    pub workflow: Id,
    /// From 0.
    pub position: u32,
    /// The jobs that it waits for.
    pub parents: Vec<Parent>,
}

/// A job as it was accepted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcceptedJob {
    /// The job.
    pub job: Id,
    /// Owner.
    pub tenant: Name,
    /// Queue.
    pub queue: Name,
    /// Handler.
    pub kind: Name,
    /// What it wants of limits and order.
    pub claims: Claims,
    /// The dead job that it revives.
    pub redrives: Option<Id>,
    /// Whether it may return to the original position of that job in their ordering key.
    #[serde(default)]
    pub returns: bool,
    /// First state.
    pub state: JobState,
    /// Not to start before, as the client asked; milliseconds.
    pub due: u64,
    /// Failures allowed.
    pub max_attempts: u32,
    /// Vanished workers allowed.
    pub max_crashes: u32,
    /// Wait between attempts.
    pub backoff: Backoff,
    /// What it counts for the quota.
    #[serde(default)]
    pub bytes: u64,
    /// The size of its payload.
    #[serde(default)]
    pub payload_bytes: u64,
    /// Its priority then.
    #[serde(default)]
    pub priority: Priority,
    /// Version of the payload's schema.
    #[serde(default)]
    pub version: u32,
    /// Longest run of an attempt in milliseconds; 0 = no limit.
    #[serde(default)]
    pub attempt_timeout: u64,
    /// It expires when it has not started so many milliseconds after it could; 0 = never.
    #[serde(default)]
    pub expires_in: u64,
    /// Labels that its worker must carry.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub required_labels: Vec<(Name, Name)>,
    /// Labels that its worker had better carry.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub preferred_labels: Vec<(Name, Name)>,
    /// Slots of its worker that an attempt takes.
    #[serde(default = "one", skip_serializing_if = "is_one")]
    pub slots: u32,
    /// An attempt loses its lease after so many milliseconds without a sign of life; 0 = never.
    #[serde(default)]
    pub heartbeat_timeout: u64,
    /// Its place in a workflow.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub member: Option<Member>,
    /// Who caused it.
    #[serde(default)]
    pub origin: Origin,
    /// The batch that it asks a place in.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub batch: Option<Id>,
    /// The event that it waits for.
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

/// What was said to a report.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReportVerdict {
    /// Taken.
    Accepted,
    /// It had been taken before.
    Repeated,
    /// The lease was not in force.
    LeaseLost,
}
