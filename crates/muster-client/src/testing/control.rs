//! The requests and responses of a test server's control endpoint.

use std::time::{Duration, SystemTime};

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};

use crate::jobs::id::JobId;

/// Determines how long [`super::TestServer::drain_with`] and [`super::TestServer::advance_with`] wait, in real time.
#[derive(Clone, Copy, Debug)]
#[must_use]
pub struct Wait {
    pub(super) workers: Option<u32>,
    pub(super) patience: Option<Duration>,
    pub(super) timeout: Duration,
}

impl Default for Wait {
    fn default() -> Self {
        Self {
            workers: None,
            patience: None,
            timeout: Duration::from_mins(1),
        }
    }
}

impl Wait {
    /// Returns the default settings.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets the number of workers that must connect before the test server concludes that an available job cannot run.
    /// Defaults to 1. Use 0 in a test without a worker, to avoid waiting 5 seconds for one.
    pub fn workers(mut self, count: u32) -> Self {
        self.workers = Some(count);
        self
    }

    /// Sets how long, in real time, the test server waits for a running attempt before it advances its clock anyway, so
    /// that the attempt can time out. The default is 5 seconds.
    pub fn patience(mut self, patience: Duration) -> Self {
        self.patience = Some(patience);
        self
    }

    /// Sets the real-time limit of the whole call that drains the test server or advances its clock. The default is 1
    /// minute, and the maximum is 1 hour.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }
}

/// A fault for [`super::TestServer::inject`]. By default, it affects the next job of any kind.
#[derive(Clone, Debug, Serialize)]
#[must_use]
pub struct Fault {
    r#type: &'static str,
    kind: Option<String>,
    times: Option<u32>,
    step: Option<String>,
    stored: Option<bool>,
}

impl Fault {
    fn new(r#type: &'static str) -> Self {
        Self {
            r#type,
            kind: None,
            times: None,
            step: None,
            stored: None,
        }
    }

    /// Returns a fault that delivers a job twice. Nothing from the first delivery is recorded, so the handler's steps
    /// also run twice.
    pub fn duplicate_delivery() -> Self {
        Self::new("duplicate_delivery")
    }

    /// Returns a fault in which the handler succeeds, but its report is lost and the job runs again. Steps whose
    /// results were stored are not repeated.
    pub fn lost_completion() -> Self {
        Self::new("lost_completion")
    }

    /// Returns a fault in which the worker crashes after the result of the handler's named step has been stored.
    pub fn crash_after_step(step: impl Into<String>) -> Self {
        Self {
            step: Some(step.into()),
            ..Self::new("worker_crash")
        }
    }

    /// Returns a fault in which the worker crashes after running the handler's named step but before storing its
    /// result, so the step runs again.
    pub fn crash_before_storing_step(step: impl Into<String>) -> Self {
        Self {
            stored: Some(false),
            ..Self::crash_after_step(step)
        }
    }

    /// Restricts the fault to jobs of this kind.
    pub fn kind(mut self, kind: impl Into<String>) -> Self {
        self.kind = Some(kind.into());
        self
    }

    /// Sets the number of jobs to affect, from 1 to 1,000. Each job is affected once.
    pub fn times(mut self, jobs: u32) -> Self {
        self.times = Some(jobs);
        self
    }
}

/// The state of a test server.
#[derive(Clone, Debug, Deserialize)]
#[non_exhaustive]
pub struct Status {
    /// The current time on the test cluster's clock, which moves only when the test advances it.
    #[serde(deserialize_with = "time")]
    pub now: SystemTime,
    /// The time at which the test cluster's next timer, such as a job's delay or timeout, is due, if there is one.
    #[serde(deserialize_with = "optional_time")]
    pub next_timer: Option<SystemTime>,
    /// The ID of the node that is the leader.
    pub leader: u64,
    /// The number of connected workers.
    pub workers: u64,
    /// The number of running jobs.
    pub running: u64,
    /// The number of available jobs, including rate-limited and paused jobs.
    pub available: u64,
    /// The faults that the test has injected, in order, with their effects so far.
    pub faults: Vec<FaultStatus>,
}

/// The effect that a fault injected into a test server has had so far.
#[derive(Clone, Debug, Deserialize)]
#[non_exhaustive]
pub struct FaultStatus {
    /// The number of jobs that the fault will still affect.
    pub remaining: u32,
    /// The jobs that the fault has affected.
    pub jobs: Vec<JobId>,
}

pub(super) fn format_duration(duration: Duration) -> String {
    format!("{}ms", duration.as_millis())
}

pub(super) fn format_time(time: SystemTime) -> String {
    prost_types::Timestamp::from(time).to_string()
}

fn optional_time<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<SystemTime>, D::Error> {
    let parse = |text: String| SystemTime::try_from(text.parse::<prost_types::Timestamp>()?);
    Option::deserialize(deserializer)?
        .map(parse)
        .transpose()
        .map_err(D::Error::custom)
}

fn time<'de, D: Deserializer<'de>>(deserializer: D) -> Result<SystemTime, D::Error> {
    optional_time(deserializer)?.ok_or_else(|| D::Error::custom("expected a time"))
}
