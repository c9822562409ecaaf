//! The messages between a worker's stream and its session.

use muster_core::{Assignment, AttemptReport, JobId, LeaseId, Millis, Name, Note, ReportReply, WorkerClass};

use super::reconnect::Reconnect;

/// The parameters with which a worker opens a session.
#[derive(Clone, Debug)]
pub struct SessionHello {
    /// The worker's display name.
    pub name: Name,
    /// The jobs that the worker accepts, and its labels and slots.
    pub class: WorkerClass,
    /// How long the worker can be silent before the session is lost, in milliseconds; 1,000–600,000.
    pub ttl: Millis,
    /// The largest message that the worker accepts, in bytes. An attempt of a larger job fails without being sent.
    pub message_bytes_max: usize,
    /// Whether the worker confirms that it is starting a job that is suspected of crashing workers, so that a crash can
    /// be attributed to that job.
    pub confirms_starts: bool,
    /// Set if the worker can keep its leases when it reconnects.
    pub reconnect: Option<Reconnect>,
}

/// A message from a worker to its session: outcome reports, free slots, job progress and requests. An empty message is
/// a heartbeat.
#[derive(Clone, Debug, Default)]
pub struct SessionInput {
    /// The outcomes of finished attempts. If a report's job id is 0, the job is looked up by its lease.
    pub reports: Vec<AttemptReport>,
    /// The number of job slots that the worker announces as free, in addition to those announced earlier.
    pub credits: u32,
    /// Requests that the session receive no more jobs.
    pub quiet: bool,
    /// Requests that the session be closed gracefully after its last report is committed. Later messages are rejected.
    pub bye: bool,
    /// Heartbeats, progress reports, job checkpoints and log lines from running attempts.
    pub notes: Vec<Note>,
}

/// A message from the node to a worker. The worker must process the new jobs before the requests to stop attempts.
#[derive(Clone, Debug, Default)]
pub struct SessionOutput {
    /// Jobs to run.
    pub jobs: Vec<Assignment>,
    /// Acknowledgements of the worker's outcome reports.
    pub acks: Vec<ReportAck>,
    /// Running attempts that the worker must stop, because they were cancelled or have lost their lease.
    pub stops: Vec<Stop>,
    /// The node is drained. The worker should connect to another node, and close this session when its jobs have
    /// finished.
    pub leave: bool,
    /// An operator has drained the worker, so it receives no more jobs.
    pub drained: bool,
}

impl SessionOutput {
    /// Returns true if there is nothing to send.
    pub fn is_empty(&self) -> bool {
        self.jobs.is_empty() && self.acks.is_empty() && self.stops.is_empty() && !self.leave && !self.drained
    }
}

/// The node's response to a worker's report of an attempt's outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReportAck {
    /// The id of the job whose outcome was reported.
    pub job: JobId,
    /// The lease of the attempt.
    pub lease: LeaseId,
    /// The state machine's reply: whether the report was accepted, was a duplicate, or came after the lease was lost.
    pub reply: ReportReply,
}

/// A request to stop an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stop {
    /// The id of the job whose attempt must stop.
    pub job: JobId,
    /// The lease of the attempt.
    pub lease: LeaseId,
    /// The reason for stopping.
    pub reason: StopReason,
}

/// The reason for stopping an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StopReason {
    /// A client requested cancellation of the job. The worker stops the attempt and reports the outcome `Cancelled`.
    Cancel,
    /// The attempt's lease is lost. The worker stops the attempt and does not need to report an outcome.
    LeaseLost,
}

/// Why a worker session ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SessionEnd {
    /// The worker requested a graceful close (`bye`), and all its reports are committed.
    Bye,
    /// The worker was silent for too long, its stream broke, or the leader expired the session. Its leases are
    /// reclaimed.
    Lost,
    /// The stream of a worker that can resume broke. Its leases are reclaimed unless it resumes within its grace period.
    Disconnected,
    /// The node is stopping. The worker should connect to another node.
    Shutdown,
    /// The node is drained and the worker did not leave in time. The worker should connect to another node.
    Drained,
    /// The session's actor crashed too often; its leases were taken back without counting the attempts.
    Failed,
}
