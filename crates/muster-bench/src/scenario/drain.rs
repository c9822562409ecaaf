//! The drain scenario: workers empty a queue of no-op jobs.

use std::time::Duration;

use anyhow::{Context, Result};
use tokio::time::Instant;

use super::{Bench, Runner, bar, payload};
use crate::report::Figures;

/// The number of jobs per call while filling the queue.
const FILL_BATCH: u64 = 1_000;
/// The maximum number of jobs in the `drain` scenario. With more, filling the queue would dominate the run.
const JOBS_MAX: u64 = 100_000;

pub(crate) async fn run(bench: &mut Bench) -> Result<Figures> {
    let queue = bench.queue();
    let workers = bench.args.workers;
    let jobs = fill(bench, &queue).await?;
    let name = format!("drain, {workers} workers");
    let bar = bar(&name, jobs);
    let meter = bench.meter(name).await?;
    let runner = Runner::start(bench, &queue, workers, |_, _| {}).await?;
    let time = Duration::from_secs(bench.args.seconds);
    let measured = runner.succeeded_within(time, jobs, &bar).await?;
    let figures = meter.end(measured, 0, None, None).await?;
    // Drain the remaining jobs without measuring them, so that the queue is left empty.
    runner.until_succeeded(jobs, &bar).await?;
    bar.finish_and_clear();
    runner.stop().await?;
    Ok(figures)
}

/// Fills a queue for at most the duration of one measurement, and returns the number of jobs enqueued.
async fn fill(bench: &Bench, queue: &str) -> Result<u64> {
    let jobs = bench.args.jobs.min(JOBS_MAX);
    let bar = bar("filling a queue", jobs);
    let epoch = Instant::now();
    let (budget, target) = (bench.budget(), bench.target(queue));
    let mut filled = 0;
    while filled < jobs {
        let count = FILL_BATCH.min(jobs - filled);
        if !budget.take(count) {
            break;
        }
        let items = (0..count).map(|_| {
            let job = payload(bench.args.payload_bytes, epoch, Instant::now());
            (job, target.next())
        });
        for result in bench.client.enqueue_many_raw(items).await {
            result.context("filling the queue")?;
        }
        filled += count;
        bar.set_position(filled);
    }
    bar.finish_and_clear();
    Ok(filled)
}
