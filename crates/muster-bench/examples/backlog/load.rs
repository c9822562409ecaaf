//! The jobs of the benchmark, and the check that each runs once and in order.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Result, ensure};
use clap::ValueEnum;
use muster_bench::random_bytes;
use muster_client::{Batch, Client, Context, Enqueue, JobError, JobId, RawJob, RawPayload, UniqueUntil, Worker};

const KIND: &str = "backlog";
const JOBS_PER_CALL: usize = 250;
/// The delay of scheduled jobs and retries, which is long enough for them to be evicted.
pub const DELAY: Duration = Duration::from_secs(15);
/// Every job whose number is a multiple of this has a correlation id, even if its type has none.
pub const LOOKUP_STRIDE: usize = 100;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum JobType {
    /// No options
    Plain,
    /// A delay
    Scheduled,
    /// One failed attempt with a stack trace of 2 KiB
    Retrying,
    /// An idempotency key, a unique key and a correlation id
    Keyed,
    /// A member of a batch
    Batch,
    /// An expiry, its own ordering key, and a unique key that is held for a second
    Fifo,
}

/// The outcome of all attempts of a worker. No job succeeds before the drain, because it would run again if the report
/// were lost when the worker shuts down.
#[derive(Clone, Copy)]
pub enum Outcome {
    Failure,
    Success,
}

/// A queue with jobs of one type, which one caller fills in order.
pub struct Queue {
    pub name: String,
    pub job_type: JobType,
    /// The fencing token with which each job succeeded, or 0. Tokens increase in the order in which jobs start.
    fences: Vec<AtomicU64>,
    failed: AtomicU64,
    succeeded: AtomicU64,
}

impl Queue {
    pub fn new(name: String, job_type: JobType, jobs: usize) -> Self {
        let fences = std::iter::repeat_with(AtomicU64::default).take(jobs).collect();
        Self {
            name,
            job_type,
            fences,
            failed: AtomicU64::new(0),
            succeeded: AtomicU64::new(0),
        }
    }

    /// Returns a job's key. Consecutive jobs have distant keys, which is the worst case for the indexes.
    pub fn key(&self, number: usize) -> String {
        format!(
            "{:016x}-{}",
            (number as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15),
            self.name
        )
    }

    fn options(&self, number: usize, batch: JobId) -> Enqueue {
        let (mut options, key) = (Enqueue::new().queue(&self.name), || self.key(number));
        if self.job_type == JobType::Keyed || number.is_multiple_of(LOOKUP_STRIDE) {
            options = options.correlation_id(key());
        }
        match self.job_type {
            JobType::Plain | JobType::Retrying => options,
            JobType::Scheduled => options.delay(DELAY),
            JobType::Keyed => options.idempotency_key(key()).unique(key()),
            JobType::Batch => options.batch(batch),
            JobType::Fifo => options
                .expires_in(Duration::from_hours(96))
                .ordering_key(key())
                .unique(key())
                .unique_until(UniqueUntil::For(Duration::from_secs(1))),
        }
    }

    pub async fn fill(self: Arc<Self>, client: Client, payload_bytes: u32) -> Result<()> {
        let batch = client.open_batch(Batch::new(&self.name)).await?;
        for first in (0..self.fences.len()).step_by(JOBS_PER_CALL) {
            let jobs = (first..self.fences.len()).take(JOBS_PER_CALL).map(|number| {
                let mut data = random_bytes(payload_bytes);
                data[..size_of::<usize>()].copy_from_slice(&number.to_le_bytes());
                (RawJob::new(KIND, data), self.options(number, batch))
            });
            for result in client.enqueue_many_raw(jobs.collect::<Vec<_>>()).await {
                result?;
            }
        }
        Ok(())
    }

    fn fail(&self, context: &Context) -> JobError {
        self.failed
            .fetch_add((context.attempt() == 1).into(), Ordering::Relaxed);
        let frame = |depth| {
            format!(
                "  File \"/srv/app/module_{depth}.py\", line {}, in handle_request\n",
                depth * 37
            )
        };
        let trace: Vec<String> = (10..42).map(frame).collect();
        JobError::retry_after(DELAY, "the service is unavailable").with_details(trace.concat())
    }

    fn succeed(&self, payload: &RawPayload, context: &Context) {
        let number = payload
            .data
            .first_chunk()
            .map_or(0, |bytes| usize::from_le_bytes(*bytes));
        let earlier = self.fences[number].swap(context.fence(), Ordering::Relaxed);
        if earlier != 0 {
            eprintln!(
                "job {number} of queue {} ran with fence {earlier}, and again as attempt {} with fence {}",
                self.name,
                context.attempt(),
                context.fence()
            );
        }
        self.succeeded.fetch_add(1, Ordering::Relaxed);
    }

    fn count(&self, outcome: Outcome) -> u64 {
        match outcome {
            Outcome::Failure => self.failed.load(Ordering::Relaxed),
            Outcome::Success => self.succeeded.load(Ordering::Relaxed),
        }
    }

    /// Runs a worker until `jobs` jobs have had this outcome. Fails if it makes no progress for a minute.
    pub async fn work(self: Arc<Self>, client: Client, outcome: Outcome, jobs: u64) -> Result<()> {
        let queue = Arc::clone(&self);
        let handler = move |payload, context| {
            std::future::ready(match outcome {
                Outcome::Failure => Err(queue.fail(&context)),
                Outcome::Success => {
                    queue.succeed(&payload, &context);
                    Ok(Default::default())
                }
            })
        };
        let worker = Worker::builder(&client)
            .queue(&self.name)
            .concurrency(64)
            .prefetch(256)
            .raw_handler(KIND, handler);
        let queue = Arc::clone(&self);
        let done = async move {
            let count = || queue.count(outcome);
            let mut idle_ticks = 0;
            while count() < jobs && idle_ticks < 6_000 {
                let before = count();
                tokio::time::sleep(Duration::from_millis(10)).await;
                idle_ticks = if count() == before { idle_ticks + 1 } else { 0 };
            }
        };
        worker.build()?.run_until(done).await?;
        let count = self.count(outcome);
        ensure!(
            count >= jobs,
            "queue {} stalled after {count} of {jobs} jobs",
            self.name
        );
        Ok(())
    }

    /// Checks that no job succeeded twice, and that the first `jobs` jobs started in order.
    pub fn check(&self, jobs: usize) -> Result<()> {
        let fences = || self.fences.iter().map(|fence| fence.load(Ordering::Relaxed));
        let distinct = fences().filter(|fence| *fence != 0).count() as u64;
        ensure!(
            distinct == self.succeeded.load(Ordering::Relaxed),
            "a job of queue {} ran twice",
            self.name
        );
        // Retries start in the order of their failures.
        let is_ordered =
            self.job_type == JobType::Retrying || fences().take(jobs).filter(|fence| *fence != 0).is_sorted();
        ensure!(is_ordered, "the jobs of queue {} started out of order", self.name);
        Ok(())
    }
}
