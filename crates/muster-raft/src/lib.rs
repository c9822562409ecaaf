//! The replicated log: openraft on top of the store, the peer transport and the proposer.
//!
//! This crate is internal to Muster and has no stable API.
//!
//! No other crate uses openraft. The [`Raft`] handle is not generic, so its users do not recompile openraft's code.

mod agreement;
mod availability;
mod blocking;
mod bootstrap;
mod clock;
mod clock_watch;
mod clocks;
mod contact;
mod convert;
mod disk_space;
mod enrol;
mod environment;
mod error;
mod facts;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod fixtures;
mod freshness;
#[cfg(any(test, fuzzing))]
#[doc(hidden)]
pub mod fuzz;
mod gauges;
mod handle;
mod history;
mod housekeeping;
mod join;
mod leadership;
mod level;
mod local_clients;
mod membership;
mod memory;
mod node;
pub mod offline;
mod options;
mod peer;
mod proposer;
mod purge;
mod reads;
mod refill;
mod role;
mod rollback_detection;
mod shares;
mod silence;
mod sink;
mod storage;
mod succession;
mod survey;
mod test_hooks;
mod tick_driver;
mod types;

pub use crate::blocking::blocking;
pub use crate::clock::ClockStatus;
pub use crate::enrol::enrol;
pub use crate::environment::WallClock;
pub use crate::error::{Error, ProposeError, ReadError, Waits};
pub use crate::handle::{CheckpointStats, Freshness, Progress, Raft};
pub use crate::housekeeping::next_tick;
pub use crate::join::{BadToken, JoinToken};
pub use crate::level::MemberLevel;
pub use crate::membership::{HandOver, Membership};
pub use crate::memory::MemoryUse;
pub use crate::options::{MemberConfig, RaftOptions};
pub use crate::refill::wait_for_leader;
pub use crate::role::{RaftStatus, Role};
pub use crate::shares::{SHARE, Shareholder, Shares, beyond_share};
pub use crate::sink::{AppliedEntry, ApplyObserver, ApplySink, ObservedEntry};
pub use crate::storage::{PinnedState, StateFacts};
pub use crate::survey::{PeerAnswer, survey};
pub use crate::test_hooks::{Interceptor, ManualClock, TestHooks};
