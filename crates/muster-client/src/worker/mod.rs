//! The worker runtime.
//!
//! A worker holds one stream to one node. The node sends jobs while the worker has free slots, and the worker reports
//! their outcomes. Attempts that finish while a frame is being sent are reported in the next frame.
//!
//! If the stream breaks, the worker connects to another node. Running attempts continue, because their leases may
//! remain valid until the session's TTL has elapsed. At that point, they are stopped whether or not the worker has
//! reconnected. Unacknowledged reports are resent on the new stream. The cluster checks each report against its lease,
//! so a late report has no effect.
//!
//! A worker never runs two attempts of a job at once: a new lease stops the previous attempt and waits for it to
//! finish.
//!
//! The main loop runs on its own thread, and handlers run on the caller's runtime. The loop can therefore keep the session
//! alive and hand jobs back while handlers block that runtime.
//!
//! A node that is being drained asks its workers to move. The worker then takes new jobs through a session on another
//! node, and closes the old session only after that session's jobs have finished.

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
mod runtime;
mod secret;
mod sessions;
mod signal;
mod state;
mod stats;
mod step;
mod stream;
mod test_context;
mod test_waits;
mod thread;
mod transitions;
mod watchdog;

pub use builder::{Worker, WorkerBuilder};
pub use context::{Context, StopReason};
pub use durable::{AnyStep, ChildFailed, ChildJob, StepFailed, StepHandle};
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
