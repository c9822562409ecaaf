//! What happened to a job, attempt by attempt.

use std::time::SystemTime;

use muster_proto::v1;
use serde::{Deserialize, Serialize};

use crate::encryption::marker;
use crate::jobs::views::{JobFailure, rfc3339, time};

/// How an attempt ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum AttemptEnd {
    /// Done.
    Succeeded,
    /// The handler reported a failure.
    Failed,
    /// It took longer than it may.
    TimedOut,
    /// The worker vanished.
    Crashed,
    /// The worker handed the job back unfinished.
    HandedBack,
    /// The handler put the job off.
    Snoozed,
    /// The handler said that a service throttles.
    Throttled,
    /// The handler stopped for a cancel.
    Cancelled,
    /// It went on after a cancel for longer than its grace, and lost its lease.
    GraceOver,
    /// The worker went away in order and said nothing of it.
    WorkerLeft,
    /// An end that this version of the client does not know.
    Unknown,
}

impl AttemptEnd {
    /// In lower case, as in the documentation.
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
    /// When, by the worker's clock.
    #[serde(serialize_with = "rfc3339")]
    pub at: Option<SystemTime>,
    /// The line.
    pub text: String,
}

impl LogLine {
    /// Id of the key with which it is encrypted, if the client could not decrypt it.
    pub fn key(&self) -> Option<&str> {
        marker::text(&self.text).map(|(key, _)| key)
    }
}

/// A run of a job.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct AttemptInfo {
    /// From 1. An attempt that did not count has the number of the next one.
    pub number: u32,
    /// Its fencing token.
    pub fence: u64,
    /// Name of its worker. `None` if the first attempt of the job succeeded: that is not kept.
    pub worker: Option<String>,
    /// The node that held the worker's session.
    pub node_id: Option<u64>,
    /// When it began.
    #[serde(serialize_with = "rfc3339")]
    pub started_at: Option<SystemTime>,
    /// When it ended; `None`: it is in progress.
    #[serde(serialize_with = "rfc3339")]
    pub ended_at: Option<SystemTime>,
    /// How it ended; `None`: it is in progress.
    pub end: Option<AttemptEnd>,
    /// What went wrong, or why the job came back.
    pub failure: Option<JobFailure>,
    /// The latest lines that its handler logged, oldest first.
    pub log: Vec<LogLine>,
    /// So many lines before them were left out.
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
            node_id: (attempt.node_id != 0).then_some(attempt.node_id),
            started_at: time(attempt.started_at),
            ended_at: time(attempt.ended_at),
            end: AttemptEnd::from_proto(attempt.end),
            failure: attempt.error.map(JobFailure::from),
            log_left_out: log.before.unwrap_or(0),
            log: log.lines.into_iter().map(line).collect(),
        }
    }
}
