//! The worker runtime.
//!
//! A worker holds one stream to one node. The node sends jobs while the worker has free slots, and the worker reports
//! their outcomes. Attempts that finish while a frame is being sent are reported in the next frame.
//!
//! If the stream breaks, the worker opens a new session and asks the cluster to move its leases there. Running attempts
//! continue meanwhile, and are stopped if their session expires first. Unacknowledged reports are resent on the new
//! stream. The cluster checks each report against its lease, so a late report has no effect.
//!
//! A worker never runs two attempts of a job at once: a new lease stops the previous attempt and waits for it to
//! finish.
//!
//! The main loop runs on its own thread, and handlers run on the caller's runtime. The loop can therefore keep the session
//! alive and hand jobs back while handlers block that runtime.
//!
//! A worker also leaves a node that is drained or silent. It keeps the old session open until that session's leases have
//! moved or ended.

mod attempt;
mod builder;
mod capacity;
mod children;
mod context;
mod durable;
mod failure;
mod fetch;
mod group;
mod handler;
mod health;
mod inline;
mod journal;
#[cfg(feature = "log-layer")]
mod layer;
mod log;
mod notes;
mod pool;
mod pulse;
mod resend;
mod runtime;
mod secret;
mod sessions;
mod signal;
mod state;
mod stats;
mod step;
mod stream;
mod survey;
mod test_context;
mod test_waits;
mod thread;
mod transitions;
mod watchdog;

pub use builder::{Worker, WorkerBuilder};
pub use context::{Context, StopReason};
pub use durable::{AnyStep, ChildFailed, ChildJob, FailedJob, StepFailed, StepHandle, StepOptions};
pub use failure::JobError;
pub use fetch::{FetchJobs, FetchedJob};
pub use group::GroupedJob;
pub use handler::{RawPayload, Run};
pub(crate) use inline::InlineWorker;
#[cfg(feature = "log-layer")]
pub use layer::{JobLogFilter, LogLayer};
pub use signal::shutdown_signal;
pub use stats::WorkerStats;
pub use test_context::TestContext;
