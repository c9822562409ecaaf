//! The replicated log: openraft on top of the store, the peer transport and the proposer.
//!
//! This crate is internal to Muster and has no stable API.
//!
//! No other crate uses openraft. The [`Raft`] handle is not generic, so its users do not recompile openraft's code.

mod blocking;
mod cluster;
mod convert;
mod environment;
mod error;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod fixtures;
#[cfg(any(test, fuzzing))]
#[doc(hidden)]
pub mod fuzz;
mod handle;
mod membership;
mod node;
pub mod offline;
mod options;
mod peer;
mod pipeline;
mod proposer;
mod reads;
mod resources;
mod sink;
mod status;
mod storage;
mod test_hooks;
mod time;
mod types;

pub use crate::blocking::blocking;
pub use crate::cluster::enrol::enrol;
pub use crate::cluster::join::{BadToken, JoinToken};
pub use crate::cluster::refill::wait_for_leader;
pub use crate::cluster::survey::{PeerAnswer, survey};
pub use crate::environment::WallClock;
pub use crate::error::{Error, ProposeError, ReadError, Waits};
pub use crate::handle::{CheckpointStats, Freshness, Progress, Raft};
pub use crate::membership::{HandOver, Membership};
pub use crate::options::{MemberConfig, RaftOptions};
pub use crate::peer::{AbandonedAttempt, SessionAttempts};
pub use crate::pipeline::{PIPELINE_DEPTH, PIPELINE_INTERVAL};
pub use crate::resources::memory::MemoryUse;
pub use crate::resources::shares::{SHARE, Shareholder, Shares, beyond_share};
pub use crate::sink::{AppliedEntry, ApplyObserver, ApplySink, ObservedEntry};
pub use crate::status::level::MemberLevel;
pub use crate::status::role::{RaftStatus, Role};
pub use crate::storage::{PinnedState, StateFacts};
pub use crate::test_hooks::{Interceptor, ManualClock, TestHooks};
pub use crate::time::clock::ClockStatus;
pub use crate::time::housekeeping::next_tick;
pub use muster_store::{is_read_only, read_only_id};
