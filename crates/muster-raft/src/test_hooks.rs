//! The hooks through which `muster test-server` controls time and injects faults. A production node has none.

use std::fmt::Debug;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures::future::BoxFuture;
use muster_core::{Command, Timestamp};
use tokio::time::Instant;

use crate::error::ProposeError;
use crate::handle::Raft;

/// The hooks through which `muster test-server` controls time and injects faults. All of its nodes share them.
#[derive(Clone, Debug)]
pub struct TestHooks {
    /// A manually advanced clock that replaces the wall clock as the source of log entries' timestamps.
    pub clock: ManualClock,
    /// Replaces the random seed of each job's backoff jitter.
    pub jitter_seed: u64,
    /// Inspects, and can change or fail, each command passed to [`Raft::propose`] and [`Raft::propose_many`].
    pub interceptor: Arc<dyn Interceptor>,
}

/// A clock that advances only on request. Clones show the same time.
#[derive(Clone, Debug)]
pub struct ManualClock(Arc<AtomicU64>);

impl ManualClock {
    /// Creates a clock that shows `time`.
    pub fn new(time: Timestamp) -> Self {
        Self(Arc::new(AtomicU64::new(time)))
    }

    /// Returns the time in milliseconds since the Unix epoch.
    pub fn now(&self) -> Timestamp {
        self.0.load(Ordering::SeqCst)
    }

    /// Moves the clock forward to `time`. An earlier time has no effect.
    pub fn advance_to(&self, time: Timestamp) {
        self.0.fetch_max(time, Ordering::SeqCst);
    }
}

/// A test server's hook that runs before each command is proposed.
pub trait Interceptor: Debug + Send + Sync {
    /// Runs before `command` is proposed. It can change the command, and propose others first with
    /// [`Raft::propose_directly`]. An error fails the proposal.
    fn intercept<'a>(
        &'a self,
        raft: &'a Raft,
        command: &'a mut Command,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<(), ProposeError>>;
}
