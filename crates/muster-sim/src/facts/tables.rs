//! The row types of the tables that the invariant checkers read.

use crate::history::*;

/// The line number of a record in its history file.
pub type Line = u64;
/// The small integer that stands for a job id in the checkers' tables.
pub type JobNo = u32;
/// The small integer that stands for a name, such as a tenant or queue, in the checkers' tables.
pub type NameNo = u32;

/// When a record of a test run was made, and where it is in the history file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Stamp {
    /// The time of the record, in microseconds on the test's clock.
    pub at: Micros,
    /// The record's line number in the history file.
    pub line: Line,
}

/// The outcome of a client call in a test run.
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
    /// The type of the call, such as enqueue or cancel.
    pub kind: OperationKind,
    /// When the call was made.
    pub invoked: Stamp,
    /// When the call returned.
    pub completed: Option<Stamp>,
    /// The outcome of the call.
    pub end: End,
    /// The log index at which the call took effect or read the state.
    pub index: Option<u64>,
    /// Locates the call's details in the `Facts` table for its type of operation: the index of the first row, and the
    /// number of rows.
    pub(crate) rows: (u32, u32),
}

/// A job that a client submitted.
#[derive(Clone, Copy, Debug)]
pub struct JobRequest {
    /// The index in `Facts::calls` of the call that submitted the job.
    pub call: u32,
    /// The requested job id.
    pub job: JobNo,
    /// The job's tenant.
    pub tenant: NameNo,
    /// The job's queue. A redrive inherits the queue and kind of the dead job, so both are empty here.
    pub queue: NameNo,
    /// The job's kind.
    pub kind: NameNo,
    /// The number of tokens that starting the job takes from the rate limits of the cluster, tenant, queue and kind.
    pub cost: u32,
    /// The index of the job's first key in `Facts::limit_keys`, and the number of keys.
    pub(crate) limit_keys: (u32, u32),
    /// The job's ordering key, if it has one.
    pub ordering: Option<NameNo>,
    /// The job's idempotency key, if it has one.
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
    /// Whether the job's enqueue succeeded, failed or has an unknown outcome.
    pub end: End,
    /// The response, if the call succeeded: the job, whether it already existed, and its state.
    pub answer: Option<(JobNo, bool, Option<JobState>)>,
}

/// A client's read of one job in a test run.
#[derive(Clone, Copy, Debug)]
pub struct Read {
    /// The index in `Facts::calls` of the call: a `Get`, `Wait`, `List` or any other call whose response contains a
    /// job's state.
    pub call: u32,
    /// The job that was read.
    pub job: JobNo,
    /// The job's state, attempt count and version (the log index of its last change), or `None` if the job was not
    /// found.
    pub seen: Option<(JobState, u32, u64)>,
    /// The units of work done that the read showed as the job's progress, if recorded.
    pub done: Option<u64>,
}

/// A read of the job counts of a tenant or queue.
#[derive(Clone, Debug)]
pub struct CountRead {
    /// The index in `Facts::calls` of the call that read the counts.
    pub call: u32,
    /// The tenant whose jobs were counted.
    pub tenant: Name,
    /// The queue, or `None` for the whole tenant.
    pub queue: Option<Name>,
    /// The numbers of live jobs in each state that the call returned, if it succeeded.
    pub seen: Option<Counts>,
}

/// A call that cancels a job.
#[derive(Clone, Copy, Debug)]
pub struct Cancel {
    /// The index in `Facts::calls` of the call that requested the cancellation.
    pub call: u32,
    /// The job to cancel.
    pub job: JobNo,
    /// The job's resulting state, if the call succeeded.
    pub state: Option<JobState>,
}

/// A call that pauses or resumes a queue or kind.
#[derive(Clone, Copy, Debug)]
pub struct Pause {
    /// The index in `Facts::calls` of the call that paused or resumed.
    pub call: u32,
    /// Whether the call pauses or resumes a job kind rather than a queue.
    pub of_kind: bool,
    /// The tenant and name of the paused or resumed queue or kind.
    pub what: (NameNo, NameNo),
    /// `true` for a pause and `false` for a resume.
    pub paused: bool,
}

/// A client call that opens a stream of job changes.
#[derive(Clone, Copy, Debug)]
pub struct Watch {
    /// The index in `Facts::calls` of the call that opened the watch stream.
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
    /// The index in `Facts::calls` of the call that set or deleted the limit rule.
    pub call: u32,
    /// The level and the name patterns of the limit rule that the call sets or deletes.
    pub selector: LimitSelector,
    /// The new rule, or `None` for a deletion.
    pub rule: Option<LimitRule>,
}

/// One run of a job in a test, as recorded by its worker.
#[derive(Clone, Copy, Debug)]
pub struct Attempt {
    /// The job that the attempt ran.
    pub job: JobNo,
    /// The fencing token of the attempt's lease.
    pub fence: u64,
    /// The first worker that recorded the attempt.
    pub worker: NameNo,
    /// Which attempt of its job this is, counting from 1.
    pub number: u32,
    /// When a worker first started the attempt's handler.
    pub started: Option<Stamp>,
    /// When the handler was started a second time with the same fencing token, which violates an invariant.
    pub started_again: Option<Stamp>,
    /// When the worker first sent its report of the attempt, and the reported outcome.
    pub ended: Option<(Stamp, How)>,
    /// When the worker first received a response that accepted its report.
    pub accepted: Option<Stamp>,
    /// When the worker first received a response that rejected its report because the lease was lost.
    pub lost: Option<Stamp>,
}

impl Attempt {
    /// Returns whether the cluster accepted the worker's report of this attempt, and the reported outcome satisfies
    /// `what`.
    pub fn accepted_as(&self, what: impl Fn(How) -> bool) -> bool {
        self.accepted.is_some() && self.ended.is_some_and(|(_, how)| what(how))
    }
}

/// A job handler's write to the test's external resource, which rejects stale fencing tokens.
#[derive(Clone, Copy, Debug)]
pub struct Write {
    /// When the write happened, and its line in the history file.
    pub stamp: Stamp,
    /// The job whose handler made the write.
    pub job: JobNo,
    /// The writer's fencing token.
    pub fence: u64,
    /// Whether the resource accepted the write.
    pub accepted: bool,
}

/// A job change or progress marker that a client received on a watch stream.
#[derive(Clone, Copy, Debug)]
pub struct Delivery {
    /// When the client received the message, and its line in the history file.
    pub stamp: Stamp,
    /// The client and call number that identify the watch stream.
    pub stream: (u32, u32),
    /// The job and its new state, or `None` for a progress marker.
    pub change: Option<(JobNo, JobState)>,
    /// The log index of the job's change or, for a progress marker, the index that the stream has reached.
    pub index: u64,
}

/// A Raft log entry in a test run, with the changes that applying it caused.
#[derive(Clone, Debug)]
pub struct Entry {
    /// The line of the history file at which the entry was recorded.
    pub line: Line,
    /// When the first node applied the entry, in microseconds on the test's clock.
    pub at: u64,
    /// The state machine's time after it applied the entry, in milliseconds.
    pub now: u64,
    /// The changes that applying the entry caused, such as jobs being accepted or started, in order.
    pub effects: Vec<Effect>,
}

/// A job as it appeared in the scan of all jobs at the end of a test run.
#[derive(Clone, Copy, Debug)]
pub struct ScannedJob {
    /// The line of the job's record in the history file.
    pub line: Line,
    /// The interned number of the job's id.
    pub job: JobNo,
    /// The job's tenant.
    pub tenant: NameNo,
    /// The job's queue.
    pub queue: NameNo,
    /// The job's idempotency key, if it has one.
    pub key: Option<NameNo>,
    /// The job's state.
    pub state: JobState,
    /// The numbers of attempts, failures and crashes.
    pub counts: [u32; 3],
    /// The job's `max_attempts` and `max_crashes`, which limit its failures and crashes.
    pub budgets: [u32; 2],
    /// The dead job from which this job was redriven.
    pub redriven_from: Option<JobNo>,
}

/// The cluster's jobs, counts and node states as read at the end of a test run.
#[derive(Default)]
pub struct FinalScan {
    /// The jobs that the scan found.
    pub jobs: Vec<ScannedJob>,
    /// The job counts that each tenant reported at the end of the test run.
    pub tenants: Vec<(Line, FinalTenant)>,
    /// The live job counts that each queue reported at the end of the test run.
    pub queues: Vec<(Line, FinalQueue)>,
    /// The applied index and state hash of each node.
    pub nodes: Vec<(Line, FinalNode)>,
    /// The usage that each node had metered for each tenant and kind at the end of the test run.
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
