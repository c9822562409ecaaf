//! The history of a test run, as JSON Lines, for the checkers in `muster-sim`. It is unrelated to the history of
//! finished jobs in `muster-store`.
//!
//! This crate is internal to Muster and has no stable API.
//!
//! Clients, workers and the fault injector write through a [`Recorder`]. Nodes can write an [`AppliedLog`], which is
//! merged in after the run.
//!
//! Records are in append order, which can differ from timestamp order, and checkers use the timestamps. A call or
//! attempt without a completion has an unknown outcome.

mod applied_log;
mod batches_and_events;
mod call;
mod clock;
mod effects;
mod entry;
mod fault;
mod header;
mod id;
mod last;

mod reader;
mod recorder;
mod rollouts_and_alerts;
mod server;
mod steps;
mod work;

use serde::{Deserialize, Serialize};

pub use crate::applied_log::{AppliedLog, AppliedReader};
pub use crate::batches_and_events::{BatchEffect, EventRule, EventWait, Published};
pub use crate::call::*;
pub use crate::clock::machine_clock;
pub use crate::effects::{counts, digest, done, effects, enqueued, how};
pub use crate::fault::*;
pub use crate::header::*;
pub use crate::id::Id;
pub use crate::last::*;
pub use crate::reader::{Malformed, Reader};
pub use crate::recorder::{CallLog, FaultLog, Process, Recorder, WorkerLog};
pub use crate::server::*;
pub use crate::steps::{ParentStep, Signalled, StepKey, StepRecord, StepType};
pub use crate::work::*;
pub use muster_core::{
    AGING_STRICT, BUILD_LABEL, Backoff, JobState, Keep, KindVersions, LimitLevel, LimitRule, LimitSelector, Name, Need,
    Occasion, OnConflict, Origin, Parent, Priority, Quota, RateLimit, StepState, Unique, Until, WorkerClass,
};

/// Microseconds since the start of the recording, on the recording program's monotonic clock.
pub type Micros = u64;

/// One line of a test history: something that a client, a worker, a node or the fault injector did or observed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Record {
    /// A client starts a call.
    Invoke(Invoke),
    /// A call completes.
    Complete(Complete),
    /// A watch delivers a change to a job.
    Watched(Watched),
    /// A watch confirms that it has delivered all job changes up to a log index.
    Progress(Progress),
    /// A worker's handler starts an attempt of a job.
    Started(Started),
    /// A worker's handler finishes an attempt, and its report is sent or resent.
    Ended(Ended),
    /// A worker receives the response to its report of an attempt's outcome.
    Answered(Answered),
    /// A job's handler wrote to the test resource that checks fencing tokens.
    Wrote(Wrote),
    /// A node became the leader.
    Leader(Leader),
    /// A node applied a log entry.
    Applied(Applied),
    /// An injected fault has ended.
    Fault(Fault),
    /// No fault starts after this record.
    Healed {
        /// The time at which fault injection ended.
        at: Micros,
    },
    /// A job as read at the end of the test run.
    Job(FinalJob),
    /// A tenant's job counts as read at the end of the test run.
    Tenant(FinalTenant),
    /// A queue's job counts as read at the end of the test run.
    Queue(FinalQueue),
    /// A node's log position and state hash at the end of the test run.
    Node(FinalNode),
    /// The metered usage of a tenant and job kind at the end of the test run.
    Usage(FinalUsage),
    /// The scan of the cluster's state at the end of the test run is complete.
    Scanned(Scanned),
}
