//! The messages between a worker's stream and its session.

use muster_core::{Assignment, AttemptReport, JobId, LeaseId, Millis, Name, Note, ReportReply, WorkerClass};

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
    /// Whether the worker confirms the start of every suspect.
    pub confirms_starts: bool,
}

/// A frame from the worker. An empty frame is a heartbeat.
#[derive(Clone, Debug, Default)]
pub struct SessionInput {
    /// The outcomes of finished attempts. If a report's job id is 0, the job is looked up by its lease.
    pub reports: Vec<AttemptReport>,
    /// The number of additional free slots.
    pub credits: u32,
    /// Requests that the session receive no more jobs.
    pub quiet: bool,
    /// Requests a graceful close after the last report. Later frames are rejected.
    pub bye: bool,
    /// Notes from running attempts.
    pub notes: Vec<Note>,
}

/// A frame from the node to a worker. The worker must process the jobs before the stops.
#[derive(Clone, Debug, Default)]
pub struct SessionOutput {
    /// Jobs to run.
    pub jobs: Vec<Assignment>,
    /// Acknowledgements of reports.
    pub acks: Vec<ReportAck>,
    /// Attempts to stop.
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

/// The acknowledgement of one report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReportAck {
    /// The job.
    pub job: JobId,
    /// The lease of the attempt.
    pub lease: LeaseId,
    /// The committed result of the report.
    pub reply: ReportReply,
}

/// A request to stop an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stop {
    /// The job.
    pub job: JobId,
    /// The lease of the attempt.
    pub lease: LeaseId,
    /// The reason for stopping.
    pub reason: StopReason,
}

/// The reason for stopping an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StopReason {
    /// A client requested cancellation. The worker reports `Cancelled`.
    Cancel,
    /// The lease is lost. No report is expected.
    LeaseLost,
}

/// Why a session ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SessionEnd {
    /// The worker sent `bye`, and all its reports are committed.
    Bye,
    /// The worker was silent for too long, its stream broke, or the leader expired the session. Its leases are
    /// reclaimed.
    Lost,
    /// The node is stopping. The worker should connect to another node.
    Shutdown,
    /// The node is drained and the worker did not leave in time. The worker should connect to another node.
    Drained,
    /// The session's actor crashed too often; its leases were taken back without counting the attempts.
    Failed,
}
