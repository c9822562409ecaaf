//! The neighbour scenario: the start latency of a quiet tenant, alone and while a noisy tenant shares its workers.

use std::time::Duration;

use anyhow::Result;
use tokio::time::Instant;

use super::background_tenants::{BackgroundLoad, make_tenant};
use super::noisy_tenant::{NOISY, NoisyLoad, NoisyProcess, NoisyTotals};
use super::pace::pace;
use super::target::Target;
use super::{Bench, Runner, StartLatencies, bar};
use crate::report::Figures;

/// The noisy tenant's enqueue rates, as multiples of the quiet tenant's rate.
const RATE_MULTIPLIERS: [u32; 3] = [10, 100, 1_000];
/// The number of the noisy tenant's callers. Each waits for a response before its next call, which bounds the calls in
/// flight on a busy cluster.
const CALLERS: u32 = 16;
/// The number of concurrent callers and the number of jobs per call with which the noisy tenant saturates the cluster.
const FLOOD: (u32, u32) = (250, 100);

/// Measures a quiet tenant's latency, and returns one row per load level of a noisy tenant that shares its workers. The
/// rows describe the quiet tenant's jobs, except that CPU time is divided by the jobs of all tenants.
pub(crate) async fn run(bench: &mut Bench) -> Result<Vec<Figures>> {
    make_tenant(&bench.client, NOISY).await?;
    let mut all = Vec::new();
    let quiet = bench.args.quiet;
    let loads = RATE_MULTIPLIERS.map(|times| Some(Load::of_rate(quiet, times)));
    for load in [None].into_iter().chain(loads).chain([Some(Load::flood())]) {
        all.push(measure_with_load(bench, load).await?);
    }
    Ok(all)
}

/// The enqueue load of the noisy tenant, which competes for workers with the tenant being measured.
struct Load {
    name: String,
    callers: u32,
    /// The number of jobs per call.
    batch: u32,
    /// The interval between one caller's calls, provided that the cluster responds in time.
    every: Duration,
}

impl Load {
    /// Returns a load of `times` times the quiet tenant's rate, which is `quiet` jobs per second.
    fn of_rate(quiet: u32, times: u32) -> Self {
        let rate = quiet * times;
        // Send one job per call, and use batches only where a caller would otherwise have to call more often than about
        // every 10 ms.
        let batch = (rate / (CALLERS * 100)).max(1);
        Self {
            name: format!("beside {times} times as much"),
            callers: CALLERS,
            batch,
            every: Duration::from_secs(1) * CALLERS * batch / rate,
        }
    }

    /// Returns a load that saturates the cluster, from so many callers that the cluster has to make them wait.
    fn flood() -> Self {
        let (callers, batch) = FLOOD;
        Self {
            name: format!("beside {callers} callers of {batch} jobs"),
            callers,
            batch,
            every: Duration::from_millis(1),
        }
    }

    fn for_queue(&self, queue: &str, payload_bytes: u32) -> NoisyLoad {
        NoisyLoad {
            callers: self.callers,
            batch: self.batch,
            every: self.every,
            payload_bytes,
            queue: queue.to_owned(),
        }
    }
}

async fn measure_with_load(bench: &mut Bench, load: Option<Load>) -> Result<Figures> {
    let queue = bench.queue();
    let rate = bench.args.quiet;
    let alone = format!("quiet tenant, {rate}/s, alone");
    let name = load.as_ref().map_or(alone, |load| load.name.clone());
    let bar = bar(&name, u64::from(rate) * bench.args.seconds);
    let starts = StartLatencies::new(Instant::now())?;
    let (seen, quiet) = (starts.clone(), bench.client.tenant().to_owned());
    let runner = Runner::start_for_tenants(bench, &["*"], &queue, bench.args.workers, move |payload, context| {
        if context.tenant() == quiet {
            seen.record(&payload);
        }
    })
    .await?;
    let bytes = bench.args.payload_bytes;
    let noise = match &load {
        Some(load) => Some(NoisyProcess::start(bench, &load.for_queue(&queue, bytes)).await?),
        None => None,
    };
    let budget = bench.budget();
    let meter = bench.meter(name).await?;
    let others = BackgroundLoad::start(bench, &queue).await?;
    let done = pace(
        &bench.client,
        rate,
        &budget,
        bytes,
        &Target::own(&queue),
        starts.epoch(),
        &bar,
    )
    .await?;
    let seconds = meter.seconds();
    let noisy = match noise {
        Some(noise) => noise.stop().await?,
        None => NoisyTotals::default(),
    };
    let all = done.jobs + noisy.jobs + others.stop().await?;
    bar.set_length(all);
    runner.until_succeeded(all, &bar).await?;
    let mut figures = meter
        .end(all, done.errors, done.times.quantiles(), starts.quantiles())
        .await?;
    // Label the row with the rate that the cluster accepted from the noisy tenant, which can be below the offered rate.
    if load.is_some() {
        figures.name = format!("{} ({:.0}/s)", figures.name, noisy.rate);
    }
    if let Some(cpu) = &mut figures.client_cpu_seconds_per_100k {
        *cpu += noisy.cpu_seconds * 100_000.0 / all as f64;
    }
    figures.jobs = done.jobs;
    figures.rate = done.jobs as f64 / seconds;
    bar.finish_and_clear();
    runner.stop().await?;
    Ok(figures)
}
