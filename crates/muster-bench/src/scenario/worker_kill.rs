//! The worker-kill scenario: repeatedly kills a worker under load and measures the time until its jobs run elsewhere.

use std::collections::HashSet;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use indicatif::ProgressBar;
use muster_client::{Context, JobError, JobId, RawPayload, Worker};
use tokio::runtime::{Builder, Runtime};
use tokio::time::{Instant, sleep};

use super::pace::pace;
use super::target::Target;
use super::{Bench, KIND, Runner, bar};
use crate::report::Operation;

const KILLS: u32 = 5;
/// The enqueue rate while workers are being killed, in jobs per second.
const RATE: u32 = 1_000;
/// The number of jobs that a worker is running when the benchmark kills it.
const HELD: u32 = 64;
/// How long to wait for the worker that will be killed to fill its slots, and then for another worker to start its
/// jobs.
const WAIT_TIMEOUT: Duration = Duration::from_mins(1);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The jobs that the killed worker had started and that have not yet restarted on another worker.
type Held = Arc<Mutex<HashSet<JobId>>>;

pub(crate) async fn run(bench: &mut Bench) -> Result<Vec<Operation>> {
    let mut recovery = Operation::new("worker killed: until all 64 jobs that it ran run elsewhere", "s");
    let mut without_grace = Operation::new(
        "worker killed with a reconnect grace of 0: until its 64 jobs run elsewhere",
        "s",
    );
    let mut failed = Operation::new("worker killed: calls of producers that failed", "");
    let bar = bar("killing workers", u64::from(2 * KILLS));
    for _ in 0..KILLS {
        for (grace, operation) in [(None, &mut recovery), (Some(Duration::ZERO), &mut without_grace)] {
            let (time, errors) = kill_once(bench, grace).await?;
            operation.values.push(time.as_secs_f64());
            failed.values.push(errors as f64);
            bar.inc(1);
        }
    }
    bar.finish_and_clear();
    Ok(vec![recovery, failed, without_grace])
}

/// Kills a worker that has the given reconnect grace period, or the default one.
async fn kill_once(bench: &mut Bench, grace: Option<Duration>) -> Result<(Duration, u64)> {
    let queue = bench.queue();
    let held = Held::default();
    let awaiting_restart = Arc::clone(&held);
    let victim = Victim::start(bench, &queue, grace, Arc::clone(&held)).await?;
    let budget = Bench::budget_of(u64::MAX);
    let load = {
        let (client, target, budget) = (bench.client.clone(), Target::own(&queue), Arc::clone(&budget));
        let bytes = bench.args.payload_bytes;
        tokio::spawn(async move {
            pace(
                &client,
                RATE,
                &budget,
                bytes,
                &target,
                Instant::now(),
                &ProgressBar::hidden(),
            )
            .await
        })
    };
    until("the worker to receive its jobs", || count(&held) == HELD as usize).await?;
    let others = Runner::start(bench, &queue, bench.args.workers, move |_, context| {
        awaiting_restart
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .remove(&context.job_id());
    })
    .await?;
    let killed = Instant::now();
    drop(victim);
    until("the killed worker's jobs to run elsewhere", || count(&held) == 0).await?;
    let time = killed.elapsed();
    budget.end();
    let done = load.await.context("joining the load")??;
    others.until_succeeded(done.jobs, &ProgressBar::hidden()).await?;
    others.stop().await?;
    Ok((time, done.errors))
}

fn count(held: &Held) -> usize {
    held.lock().unwrap_or_else(PoisonError::into_inner).len()
}

async fn until(what: &str, reached: impl Fn() -> bool) -> Result<()> {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while !reached() {
        if Instant::now() > deadline {
            bail!("timed out after {WAIT_TIMEOUT:?} waiting for {what}");
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// A worker on its own thread whose jobs never finish. Dropping it simulates a killed process: all of its tasks stop
/// and its connections are closed.
struct Victim(Option<Runtime>);

impl Victim {
    async fn start(bench: &Bench, queue: &str, grace: Option<Duration>, held: Held) -> Result<Self> {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build();
        let runtime = runtime.context("starting a runtime for the victim")?;
        let client = runtime.spawn(bench.client_builder.clone().connect());
        let victim = Self(Some(runtime));
        let client = client.await.context("joining the victim")??;
        let mut builder = Worker::builder(&client);
        if let Some(grace) = grace {
            builder = builder.reconnect_grace(grace);
        }
        let worker = builder
            .name("muster-bench-victim")
            .queue(queue)
            .concurrency(HELD)
            .raw_handler(KIND, move |_: RawPayload, context: Context| {
                held.lock()
                    .unwrap_or_else(PoisonError::into_inner)
                    .insert(context.job_id());
                std::future::pending::<Result<_, JobError>>()
            })
            .build()?;
        if let Some(runtime) = &victim.0 {
            runtime.spawn(worker.run_until(std::future::pending()));
        }
        Ok(victim)
    }
}

impl Drop for Victim {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}
