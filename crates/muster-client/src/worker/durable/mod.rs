//! Durable functions: handlers that wait for timers, events, signals and child jobs without holding a worker slot.

mod calls;
mod checkpoints;
mod handle;
mod latch;
mod open;
mod order;
mod stops;
mod suspension;
mod timeline;

pub use calls::ChildJob;
pub(super) use checkpoints::CheckpointGuard;
pub use handle::{AnyStep, ChildFailed, StepFailed, StepHandle};
pub(super) use open::{is_unsupported, mismatch, needs_upgrade};
pub(super) use suspension::{IN_STEP_FUNCTION, Waits};
pub(super) use timeline::step_id;
