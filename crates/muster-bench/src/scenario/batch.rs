//! The batch scenario: each caller waits for one batch to be acknowledged before it enqueues the next.

use std::sync::Arc;

use anyhow::{Context, Result, bail};
use indicatif::ProgressBar;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::enqueue::Enqueued;
use super::{Bench, Budget, bar, payload};
use crate::measure::Times;
use crate::report::Figures;

pub(crate) async fn run(bench: &mut Bench) -> Result<Figures> {
    let queue = bench.queue();
    let name = format!("batches of {}, {} callers", bench.args.batch, bench.args.lanes);
    let bar = bar(&name, bench.args.jobs);
    let meter = bench.meter(name).await?;
    let done = call(bench, &bench.budget(), &queue, &bar).await?;
    let figures = meter.end(done.jobs, done.errors, done.times.quantiles(), None).await?;
    bar.finish_and_clear();
    bench.empty(&queue, done.jobs).await?;
    Ok(figures)
}

/// Enqueues batches from concurrent callers until the measurement's job count or time limit is reached. The returned
/// latencies are per batch.
pub(super) async fn call(bench: &Bench, budget: &Arc<Budget>, queue: &str, bar: &ProgressBar) -> Result<Enqueued> {
    let (batch, bytes) = (bench.args.batch, bench.args.payload_bytes);
    let target = bench.target(queue);
    let mut tasks = JoinSet::new();
    for _ in 0..bench.args.lanes {
        let (client, budget, bar, target) = (bench.client.clone(), Arc::clone(budget), bar.clone(), target.clone());
        tasks.spawn(async move {
            let epoch = Instant::now();
            let (mut jobs, mut errors, mut last_error, mut times) = (0, 0, None, Vec::new());
            while errors == 0 && budget.take(u64::from(batch)) {
                let begin = Instant::now();
                let items = (0..batch).map(|_| (payload(bytes, epoch, Instant::now()), target.next()));
                for result in client.enqueue_many_raw(items).await {
                    match result {
                        Ok(_) => jobs += 1,
                        Err(error) => {
                            errors += 1;
                            last_error = Some(error);
                        }
                    }
                }
                times.push(begin.elapsed());
                bar.inc(u64::from(batch));
            }
            (jobs, errors, last_error, times)
        });
    }
    let mut all = Enqueued {
        jobs: 0,
        errors: 0,
        times: Times::new()?,
    };
    let mut last_error = None;
    while let Some(done) = tasks.join_next().await {
        let (jobs, errors, error, times) = done.context("joining a caller")?;
        all.jobs += jobs;
        all.errors += errors;
        last_error = error.or(last_error);
        for time in times {
            all.times.add(time);
        }
    }
    match last_error {
        Some(error) if all.jobs == 0 => bail!("no job was accepted: {error}"),
        _ => Ok(all),
    }
}
