//! The workers of a chaos run: client library workers, polling workers and faulty workers.

mod durable;
mod faulty;
mod fetcher;
mod handler;
mod library;
mod session;

use std::sync::Arc;
use std::time::Duration;

use rand::RngExt;
use rand::rngs::StdRng;
use tokio::time::Instant;

pub(crate) use faulty::{FaultyWorker, Instruction};
use library::LibraryWorker;

use crate::chaos::load::TENANTS;
use crate::chaos::world::World;

/// The session TTL: the period of silence after which the cluster closes a session.
pub(crate) const TTL: Duration = Duration::from_secs(2);
/// The name prefix of the only worker that the workload drains, so that the other workers keep up with the load.
pub(crate) const DRAINED_WORKER: &str = "library-0-";
/// How long to wait for a worker fault to take effect.
const EFFECT_TIMEOUT: Duration = Duration::from_secs(12);

/// The workers of a chaos run into which faults can be injected.
pub(crate) struct Workers {
    library: Vec<LibraryWorker>,
    faulty: Vec<FaultyWorker>,
}

impl Workers {
    /// Starts all workers.
    pub(crate) fn start(world: &Arc<World>) -> Self {
        for (number, tenant) in TENANTS.iter().enumerate() {
            tokio::spawn(fetcher::run(Arc::clone(world), number, tenant.name));
        }
        Self {
            library: (0..3)
                .map(|number| LibraryWorker::start(Arc::clone(world), number))
                .collect(),
            faulty: (0..4)
                .map(|number| FaultyWorker::start(Arc::clone(world), number))
                .collect(),
        }
    }

    /// Returns a random one of the workers that can be instructed to crash, hang, or report twice or late.
    pub(crate) fn random_faulty_worker(&self, rng: &mut StdRng) -> &FaultyWorker {
        &self.faulty[rng.random_range(0..self.faulty.len())]
    }

    /// Kills a client library worker as soon as one is running a job. Other faults may leave all of them idle for
    /// seconds. Returns the worker's index and its number of running attempts, or `None` if no worker became busy in
    /// time.
    pub(crate) async fn kill_busy(&self, rng: &mut StdRng) -> Option<(usize, u64)> {
        let end = Instant::now() + EFFECT_TIMEOUT;
        while Instant::now() < end {
            let at = rng.random_range(0..self.library.len());
            if let Some(running) = self.library[at].kill_if_busy().await {
                return Some((at, running));
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        None
    }

    /// Stops all workers, gracefully where possible.
    pub(crate) async fn stop(&self) {
        for worker in &self.library {
            worker.stop().await;
        }
        for liar in &self.faulty {
            liar.instruct(Instruction::Stop).await;
        }
    }
}
