//! The `deep` benchmark scenario: compares throughput and memory use between a nearly empty queue and a queue that
//! holds `--jobs` jobs.

use anyhow::Result;

use super::{Bench, Runner, bar, batch};
use crate::report::Figures;

/// The number of stages in which the queue is filled and then drained. Only the first and last stages are reported.
const STAGES: u64 = 10;

pub(crate) async fn run(bench: &mut Bench) -> Result<Vec<Figures>> {
    let queue = bench.queue();
    let all = bench.args.jobs;
    let part = all / STAGES;
    let mut figures = Vec::new();
    let mut queued = 0;
    for number in 1..=STAGES {
        let jobs = if number == STAGES { all - queued } else { part };
        let name = format!("filling, {queued} queued");
        let bar = bar(&name, jobs);
        let meter = bench.meter(name).await?;
        let done = batch::call(bench, &Bench::budget_of(jobs), &queue, &bar).await?;
        queued += done.jobs;
        let filled = meter.end(done.jobs, done.errors, done.times.quantiles(), None).await?;
        bar.finish_and_clear();
        if number == 1 || number == STAGES {
            figures.push(filled);
        }
    }
    let runner = Runner::start(bench, &queue, bench.args.workers, |_, _| {}).await?;
    let mut finished = 0;
    for number in 1..=STAGES {
        let jobs = if number == STAGES {
            queued - finished
        } else {
            queued / STAGES
        };
        let name = format!("emptying, {} queued", queued - finished);
        let bar = bar(&name, finished + jobs);
        let meter = bench.meter(name).await?;
        finished += jobs;
        runner.until_succeeded(finished, &bar).await?;
        let emptied = meter.end(jobs, 0, None, None).await?;
        bar.finish_and_clear();
        if number == 1 || number == STAGES {
            figures.push(emptied);
        }
    }
    runner.stop().await?;
    Ok(figures)
}
