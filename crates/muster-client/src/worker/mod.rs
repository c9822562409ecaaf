//! Runs jobs.
//!
//! A worker holds one stream to one node. The node hands it jobs as far as it has room; the worker reports how they ended.
//! What ended while a frame was being sent goes out with the next one. When the stream breaks, the worker connects to
//! another node. What it runs goes on, since the leases may stand until the session's silence has lasted its TTL; then it is
//! ended, connected or not. Reports without an answer are sent again on the new stream, where the cluster judges each by its
//! lease: a late one changes nothing.
//!
//! A worker never runs a job twice at once: a new lease ends the attempt of the one before, and waits until it has ended.
//!
//! A node that is drained asks the worker to go elsewhere. The worker then takes new jobs through a session at another node,
//! while what it got through the old one runs to its end; only then it says goodbye there.

mod attempt;
mod builder;
mod children;
mod context;
mod failure;
mod farewell;
mod fetch;
mod group;
mod handler;
mod journal;
#[cfg(feature = "log-layer")]
mod layer;
mod log;
mod notes;
mod pool;
mod pulse;
mod runtime;
mod secret;
mod session;
mod signal;
mod state;
mod stats;
mod step;

pub use builder::{Worker, WorkerBuilder};
pub use context::{Context, StopReason};
pub use failure::JobError;
pub use fetch::{FetchJobs, FetchedJob};
pub use group::GroupedJob;
pub use handler::{RawPayload, Run};
#[cfg(feature = "log-layer")]
pub use layer::LogLayer;
pub use signal::shutdown_signal;
pub use stats::WorkerStats;
