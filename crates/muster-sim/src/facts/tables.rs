//! The row types of the fact tables.

use crate::history::*;

/// The line number of a record in its history file.
pub type Line = u64;
/// The interned number of a job within a history.
pub type JobNo = u32;
/// The interned number of a name within a history.
pub type NameNo = u32;

/// The time and line of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Stamp {
    /// The time on the recording clock.
    pub at: Micros,
    /// The line of the record.
    pub line: Line,
}

/// The outcome of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// The call succeeded.
    Ok,
    /// The call definitely had no effect.
    Fail,
    /// The call may or may not have taken effect.
    Unknown,
}

/// A client call and its outcome.
#[derive(Clone, Debug)]
pub struct Call {
    /// The client that made the call.
    pub process: u32,
    /// The kind of operation.
    pub kind: OperationKind,
    /// When the call was made.
    pub invoked: Stamp,
    /// When the call returned.
    pub completed: Option<Stamp>,
    /// The outcome of the call.
    pub end: End,
    /// The log index at which the call took effect or read the state.
    pub index: Option<u64>,
    /// The index of the call's first row in the table for its kind, and the number of rows.
    pub(crate) rows: (u32, u32),
}

/// A job that a client submitted.
#[derive(Clone, Copy, Debug)]
pub struct JobRequest {
    /// The call that submitted the job.
    pub call: u32,
    /// The requested job id.
    pub job: JobNo,
    /// The job's tenant.
    pub tenant: NameNo,
    /// The job's queue. A redrive inherits the queue and kind of the dead job, so both are empty here.
    pub queue: NameNo,
    /// The job's kind.
    pub kind: NameNo,
    /// The number of tokens that a start takes from the rate limits of the cluster, tenant, queue and kind.
    pub cost: u32,
    /// The index of the job's first key in `Facts::limit_keys`, and the number of keys.
    pub(crate) limit_keys: (u32, u32),
    /// The ordering key.
    pub ordering: Option<NameNo>,
    /// The idempotency key.
    pub key: Option<NameNo>,
    /// The earliest start time in milliseconds since the epoch, or 0 to start immediately.
    pub due: u64,
    /// The minimum delay after a failed attempt, in milliseconds.
    pub wait_min: u64,
    /// The attempt timeout in milliseconds, or 0 if there is none or it was not recorded.
    pub attempt_timeout: u64,
    /// The job expires if it has not started this many milliseconds after it could have. 0 means never.
    pub expires_in: u64,
    /// The dead job that this request redrives.
    pub redrives: Option<JobNo>,
    /// Whether the job is part of an all-or-nothing call.
    pub whole: bool,
    /// The outcome of the call for this job.
    pub end: End,
    /// The response, if the call succeeded: the job, whether it already existed, and its state.
    pub answer: Option<(JobNo, bool, Option<JobState>)>,
}

/// A read of one job.
#[derive(Clone, Copy, Debug)]
pub struct Read {
    /// The call: a `Get`, `Wait`, `List` or any other call whose response contains a job's state.
    pub call: u32,
    /// The job that was read.
    pub job: JobNo,
    /// The job's state, attempt count and version, or `None` if the job was not found.
    pub seen: Option<(JobState, u32, u64)>,
    /// The job's progress, if it was recorded.
    pub done: Option<u64>,
}

/// A read of the job counts of a tenant or queue.
#[derive(Clone, Debug)]
pub struct CountRead {
    /// The call.
    pub call: u32,
    /// The tenant whose jobs were counted.
    pub tenant: Name,
    /// The queue, or `None` for the whole tenant.
    pub queue: Option<Name>,
    /// The counts, if the call succeeded.
    pub seen: Option<Counts>,
}

/// A call that cancels a job.
#[derive(Clone, Copy, Debug)]
pub struct Cancel {
    /// The call.
    pub call: u32,
    /// The job to cancel.
    pub job: JobNo,
    /// The job's resulting state, if the call succeeded.
    pub state: Option<JobState>,
}

/// A call that pauses or resumes a queue or kind.
#[derive(Clone, Copy, Debug)]
pub struct Pause {
    /// The call.
    pub call: u32,
    /// Whether the target is a kind rather than a queue.
    pub of_kind: bool,
    /// The tenant and name of the target.
    pub what: (NameNo, NameNo),
    /// `true` for a pause and `false` for a resume.
    pub paused: bool,
}

/// A call that opens a watch.
#[derive(Clone, Copy, Debug)]
pub struct Watch {
    /// The call.
    pub call: u32,
    /// The client and its call number, which identify the stream.
    pub stream: (u32, u32),
    /// The watched job, or `None` for the whole tenant.
    pub job: Option<JobNo>,
    /// The watch delivers the changes after this log index.
    pub after: u64,
    /// Whether the watch may skip intermediate changes and deliver only the latest state.
    pub latest: bool,
}

/// A call that sets or deletes a limit rule.
#[derive(Clone, Debug)]
pub struct RuleChange {
    /// The call.
    pub call: u32,
    /// The limiters to which the rule applies.
    pub selector: LimitSelector,
    /// The new rule, or `None` for a deletion.
    pub rule: Option<LimitRule>,
}

/// An attempt, as observed by its worker.
#[derive(Clone, Copy, Debug)]
pub struct Attempt {
    /// The job.
    pub job: JobNo,
    /// The fencing token.
    pub fence: u64,
    /// The first worker that recorded the attempt.
    pub worker: NameNo,
    /// The attempt number.
    pub number: u32,
    /// The first start.
    pub started: Option<Stamp>,
    /// A second start with the same fencing token, which is a violation.
    pub started_again: Option<Stamp>,
    /// When the report was first sent, and the reported outcome.
    pub ended: Option<(Stamp, How)>,
    /// The first response that accepted the report.
    pub accepted: Option<Stamp>,
    /// The first response that rejected the report because the lease was lost.
    pub lost: Option<Stamp>,
}

impl Attempt {
    /// Returns whether the report was accepted and its outcome satisfies `what`.
    pub fn accepted_as(&self, what: impl Fn(How) -> bool) -> bool {
        self.accepted.is_some() && self.ended.is_some_and(|(_, how)| what(how))
    }
}

/// A write to the fenced resource.
#[derive(Clone, Copy, Debug)]
pub struct Write {
    /// The time and line of the write.
    pub stamp: Stamp,
    /// The job.
    pub job: JobNo,
    /// The writer's fencing token.
    pub fence: u64,
    /// Whether the resource accepted the write.
    pub accepted: bool,
}

/// A message that a watch delivered.
#[derive(Clone, Copy, Debug)]
pub struct Delivery {
    /// The time and line of the delivery.
    pub stamp: Stamp,
    /// The stream of the watch.
    pub stream: (u32, u32),
    /// The job and its new state, or `None` for a progress marker.
    pub change: Option<(JobNo, JobState)>,
    /// The log index of the change or marker.
    pub index: u64,
}

/// A log entry and its effects.
#[derive(Clone, Debug)]
pub struct Entry {
    /// The line at which the entry was recorded.
    pub line: Line,
    /// When the first node applied the entry, in microseconds on the recording clock.
    pub at: u64,
    /// The replicated time after the entry.
    pub now: u64,
    /// The effects, in order.
    pub effects: Vec<Effect>,
}

/// A job in the final scan.
#[derive(Clone, Copy, Debug)]
pub struct ScannedJob {
    /// The line of the record.
    pub line: Line,
    /// The job.
    pub job: JobNo,
    /// The job's tenant.
    pub tenant: NameNo,
    /// The job's queue.
    pub queue: NameNo,
    /// The idempotency key.
    pub key: Option<NameNo>,
    /// The job's state.
    pub state: JobState,
    /// The numbers of attempts, failures and crashes.
    pub counts: [u32; 3],
    /// The maximum numbers of failures and crashes.
    pub budgets: [u32; 2],
    /// The dead job from which this job was redriven.
    pub redriven_from: Option<JobNo>,
}

/// The final scan of the cluster's state.
#[derive(Default)]
pub struct FinalScan {
    /// The jobs that the scan found.
    pub jobs: Vec<ScannedJob>,
    /// The counts of each tenant.
    pub tenants: Vec<(Line, FinalTenant)>,
    /// The counts of each queue.
    pub queues: Vec<(Line, FinalQueue)>,
    /// The applied index and state hash of each node.
    pub nodes: Vec<(Line, FinalNode)>,
    /// Metered usage.
    pub usage: Vec<(Line, FinalUsage)>,
    /// When the scan finished, and whether it covered every job.
    pub scanned: Option<(Stamp, bool)>,
}

impl FinalScan {
    /// Returns whether the scan finished and covered every job.
    pub fn complete(&self) -> bool {
        self.scanned.is_some_and(|(_, complete)| complete)
    }
}
