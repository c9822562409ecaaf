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
pub use crate::work::*;
pub use muster_core::{
    AGING_STRICT, BUILD_LABEL, Backoff, JobState, Keep, KindVersions, LimitLevel, LimitRule, LimitSelector, Name, Need,
    Occasion, OnConflict, Origin, Parent, Priority, Quota, RateLimit, Unique, Until, WorkerClass,
};

/// Microseconds on the monotonic clock of the program that records, from its start.
pub type Micros = u64;

/// One line.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Record {
    /// A client makes a call.
    Invoke(Invoke),
    /// The call comes back.
    Complete(Complete),
    /// A watch delivers a change of a job.
    Watched(Watched),
    /// A watch says how far it has come.
    Progress(Progress),
    /// A handler begins.
    Started(Started),
    /// A handler ends, and its report is sent (again).
    Ended(Ended),
    /// The report is answered.
    Answered(Answered),
    /// A handler used the fenced resource.
    Wrote(Wrote),
    /// A node took the lead.
    Leader(Leader),
    /// A node applied a log entry.
    Applied(Applied),
    /// A fault was injected and is over.
    Fault(Fault),
    /// No fault begins after this.
    Healed {
        /// When.
        at: Micros,
    },
    /// Last scan: a job.
    Job(FinalJob),
    /// Last scan: a tenant.
    Tenant(FinalTenant),
    /// Last scan: a queue.
    Queue(FinalQueue),
    /// Last scan: a node.
    Node(FinalNode),
    /// Last scan: the metered usage of a tenant and kind.
    Usage(FinalUsage),
    /// The last scan is over.
    Scanned(Scanned),
}
