//! Runs the workers of a benchmark.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Result, bail};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

/// A benchmark scenario fails if no job completes for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(20);

/// A callback that receives the payload of each job that a worker starts.
pub type OnJobStart = Arc<dyn Fn(&[u8]) + Send + Sync>;

/// The worker tasks, which fetch, run and acknowledge jobs until this value is dropped.
pub struct WorkerPool {
    done: Box<dyn Fn() -> u64 + Send + Sync>,
    tasks: JoinSet<Result<()>>,
}

impl WorkerPool {
    /// Wraps tasks that increment `done` for each job that they complete.
    pub fn counting(done: Arc<AtomicU64>, tasks: JoinSet<Result<()>>) -> Self {
        Self::new(move || done.load(Ordering::Relaxed), tasks)
    }

    pub fn new(done: impl Fn() -> u64 + Send + Sync + 'static, tasks: JoinSet<Result<()>>) -> Self {
        Self {
            done: Box::new(done),
            tasks,
        }
    }

    /// Waits until `jobs` jobs have completed. Fails if a worker exits or progress stalls.
    pub async fn until_done(&mut self, jobs: u64) -> Result<()> {
        let (mut last, mut last_progress_at) = (0, Instant::now());
        loop {
            let done = (self.done)();
            if done >= jobs {
                return Ok(());
            }
            if done > last {
                (last, last_progress_at) = (done, Instant::now());
            } else if last_progress_at.elapsed() > STALL_TIMEOUT {
                bail!("only {done} of {jobs} jobs are done, none in the last {STALL_TIMEOUT:?}");
            }
            if let Some(exited) = self.tasks.try_join_next() {
                exited??;
                bail!("a worker ended after {done} of {jobs} jobs");
            }
            sleep(Duration::from_millis(2)).await;
        }
    }
}
