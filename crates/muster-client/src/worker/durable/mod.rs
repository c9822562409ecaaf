//! Durable functions: handlers that wait for timers, events, signals and child jobs without holding a worker slot.

mod calls;
mod checkpoints;
mod continuation;
mod decision;
mod digest;
mod driver;
mod failed_job;
mod gaps;
mod handle;
mod latch;
mod linger;
mod long_poll;
mod open;
mod probe;
mod receivers;
mod requests;
mod retries;
mod sorted_sets;
mod stops;
mod takeover;
mod timeline;
mod waiters;
mod waits;

pub use calls::ChildJob;
pub(super) use checkpoints::CheckpointGuard;
pub(super) use driver::Availability;
pub use failed_job::FailedJob;
pub use handle::{AnyStep, ChildFailed, StepFailed, StepHandle};
pub(super) use linger::{Linger, Suspension};
pub(super) use open::{mismatch, needs_upgrade};
pub use retries::StepOptions;
pub(super) use timeline::step_id;
pub(super) use waits::{IN_STEP_FUNCTION, Waits};
