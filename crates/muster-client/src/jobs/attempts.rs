//! The attempt history of a job.

use std::time::SystemTime;

use muster_proto::v1;
use serde::{Deserialize, Serialize};

use crate::encryption::marker;
use crate::jobs::views::{JobFailure, rfc3339, time};

/// The outcome of an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum AttemptEnd {
    /// The handler completed successfully.
    Succeeded,
    /// The handler reported a failure.
    Failed,
    /// The attempt exceeded its timeout.
    TimedOut,
    /// The worker crashed or lost its connection during the attempt.
    Crashed,
    /// The worker handed the job back without finishing it.
    HandedBack,
    /// The handler snoozed the job, asking for it to run again after a delay, or suspended it (see
    /// [`AttemptInfo::suspended`]).
    Snoozed,
    /// The handler reported that a downstream service is throttling requests.
    Throttled,
    /// The handler stopped in response to a cancellation request.
    Cancelled,
    /// The attempt lost its lease because it was still running when the cancellation grace period elapsed.
    GraceOver,
    /// The lease ended without a report, and the worker had either closed its session cleanly or not started the job.
    WorkerLeft,
    /// An outcome that this version of the client does not recognise.
    Unknown,
}

impl AttemptEnd {
    /// Returns the name of the outcome in `snake_case`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Succeeded => "succeeded",
            Self::Failed => "failed",
            Self::TimedOut => "timed_out",
            Self::Crashed => "crashed",
            Self::HandedBack => "handed_back",
            Self::Snoozed => "snoozed",
            Self::Throttled => "throttled",
            Self::Cancelled => "cancelled",
            Self::GraceOver => "grace_over",
            Self::WorkerLeft => "worker_left",
            Self::Unknown => "unknown",
        }
    }

    fn from_proto(end: i32) -> Option<Self> {
        Some(match v1::AttemptEnd::try_from(end) {
            Ok(v1::AttemptEnd::Unspecified) => return None,
            Ok(v1::AttemptEnd::Succeeded) => Self::Succeeded,
            Ok(v1::AttemptEnd::Failed) => Self::Failed,
            Ok(v1::AttemptEnd::TimedOut) => Self::TimedOut,
            Ok(v1::AttemptEnd::Crashed) => Self::Crashed,
            Ok(v1::AttemptEnd::HandedBack) => Self::HandedBack,
            Ok(v1::AttemptEnd::Snoozed) => Self::Snoozed,
            Ok(v1::AttemptEnd::Throttled) => Self::Throttled,
            Ok(v1::AttemptEnd::Cancelled) => Self::Cancelled,
            Ok(v1::AttemptEnd::GraceOver) => Self::GraceOver,
            Ok(v1::AttemptEnd::WorkerLeft) => Self::WorkerLeft,
            Err(_) => Self::Unknown,
        })
    }
}

/// A line that a handler logged.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct LogLine {
    /// Time at which the line was logged, according to the worker's clock.
    #[serde(serialize_with = "rfc3339")]
    pub at: Option<SystemTime>,
    /// Text of the line.
    pub text: String,
}

impl LogLine {
    /// Returns the ID of the encryption key if the client could not decrypt the line.
    pub fn key(&self) -> Option<&str> {
        marker::text(&self.text).map(|(key, _)| key)
    }
}

/// One execution of a job.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct AttemptInfo {
    /// Attempt number, starting at 1. An attempt that does not count towards the job's maximum has the same number as
    /// the next attempt.
    pub number: u32,
    /// The attempt's fencing token.
    pub fence: u64,
    /// Name of the worker. `None` if the name was not recorded, as for jobs that finished under release 0.1.
    pub worker: Option<String>,
    /// Build ID of the worker, if it reported one.
    pub build: Option<String>,
    /// ID of the node that held the worker's session.
    pub node_id: Option<u64>,
    /// Time at which the attempt started.
    #[serde(serialize_with = "rfc3339")]
    pub started_at: Option<SystemTime>,
    /// Time at which the attempt finished. `None` while it is running.
    #[serde(serialize_with = "rfc3339")]
    pub ended_at: Option<SystemTime>,
    /// Outcome of the attempt. `None` while it is running.
    pub end: Option<AttemptEnd>,
    /// True if the handler suspended the job to wait for steps. `end` is then [`AttemptEnd::Snoozed`].
    pub suspended: bool,
    /// The failure, or the reason why the job was handed back.
    pub failure: Option<JobFailure>,
    /// The most recent lines that the handler logged, oldest first.
    pub log: Vec<LogLine>,
    /// Number of earlier lines that were dropped from `log`.
    pub log_left_out: u64,
}

impl From<v1::Attempt> for AttemptInfo {
    fn from(attempt: v1::Attempt) -> Self {
        let log = attempt.log.unwrap_or_default();
        let line = |line: v1::LogLine| LogLine {
            at: time(line.at),
            text: line.text,
        };
        Self {
            number: attempt.number,
            fence: attempt.fence,
            worker: (!attempt.worker.is_empty()).then_some(attempt.worker),
            build: (!attempt.build.is_empty()).then_some(attempt.build),
            node_id: (attempt.node_id != 0).then_some(attempt.node_id),
            started_at: time(attempt.started_at),
            ended_at: time(attempt.ended_at),
            end: AttemptEnd::from_proto(attempt.end),
            suspended: attempt.suspended,
            failure: attempt.error.map(JobFailure::from),
            log_left_out: log.before.unwrap_or(0),
            log: log.lines.into_iter().map(line).collect(),
        }
    }
}
