//! The hooks through which `muster test-server` controls time and injects faults. A production node has none.

use std::fmt::Debug;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures::future::BoxFuture;
use muster_core::{Command, Timestamp};
use tokio::time::Instant;

use crate::error::ProposeError;
use crate::handle::Raft;

/// The hooks of a test server. All of its nodes share them.
#[derive(Clone, Debug)]
pub struct TestHooks {
    /// Replaces the wall clock as the source of replicated time.
    pub clock: ManualClock,
    /// Replaces the random seed of each job's backoff jitter.
    pub jitter_seed: u64,
    /// Sees the commands of [`Raft::propose`] and [`Raft::propose_many`].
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

/// Runs before a command is proposed.
pub trait Interceptor: Debug + Send + Sync {
    /// Can change the command, and propose others first with [`Raft::propose_directly`]. An error fails the proposal.
    fn intercept<'a>(
        &'a self,
        raft: &'a Raft,
        command: &'a mut Command,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<(), ProposeError>>;
}
