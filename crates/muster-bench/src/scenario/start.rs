//! The start scenario: latency from enqueue to the start of the handler, at a rate well below saturation.

use anyhow::Result;
use tokio::time::Instant;

use super::pace::pace;
use super::{Bench, Runner, StartLatencies, bar};
use crate::report::Figures;

pub(crate) async fn run(bench: &mut Bench, rate: u32) -> Result<Figures> {
    let queue = bench.queue();
    let name = format!("start, {rate}/s");
    let bar = bar(&name, bench.args.jobs.min(u64::from(rate) * bench.args.seconds));
    let epoch = Instant::now();
    let starts = StartLatencies::new(epoch)?;
    let seen = starts.clone();
    let runner = Runner::start(bench, &queue, bench.args.workers, move |payload, _| {
        seen.record(&payload);
    })
    .await?;
    let budget = bench.budget();
    let meter = bench.meter(name).await?;
    let done = pace(
        &bench.client,
        rate,
        &budget,
        bench.args.payload_bytes,
        &bench.target(&queue),
        epoch,
        &bar,
    )
    .await?;
    runner.until_succeeded(done.jobs, &bar).await?;
    let figures = meter
        .end(done.jobs, done.errors, done.times.quantiles(), starts.quantiles())
        .await?;
    bar.finish_and_clear();
    runner.stop().await?;
    Ok(figures)
}
