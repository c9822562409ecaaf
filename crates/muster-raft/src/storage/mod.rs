//! Implements openraft's storage traits and holds the applied state.

mod busy;
mod checkpoint;
mod eviction;
mod lock_metrics;
mod log;
mod machine;
mod snapshot;
mod state;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod suite;
mod syncs;

pub(crate) use busy::BusyTime;
pub(crate) use checkpoint::CheckpointWriter;
pub use checkpoint::PinnedState;
pub(crate) use lock_metrics::StateUser;
pub(crate) use log::LogAdapter;
pub(crate) use machine::{Machine, MachineParts, Watches};
pub(crate) use snapshot::{SnapshotData, StateSnapshot};
pub use state::StateFacts;
pub(crate) use state::{AppliedState, Decoded, lock_in_place, lock_yielding};
pub(crate) use syncs::PendingSyncs;
