//! The neighbour scenario: the start latency of a quiet tenant, alone and while a noisy tenant shares its workers.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result};
use muster_client::Client;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior};

use super::background_tenants::{BackgroundLoad, make_tenant};
use super::pace::pace;
use super::target::Target;
use super::{Bench, Runner, StartLatencies, bar, payload, to};
use crate::report::Figures;

/// The noisy tenant's enqueue rates, as multiples of the quiet tenant's rate.
const RATE_MULTIPLIERS: [u32; 3] = [10, 100, 1_000];
/// The number of the noisy tenant's callers. Each waits for a response before its next call, which bounds the calls in
/// flight on a busy cluster.
const CALLERS: u32 = 16;
/// The number of concurrent callers and the number of jobs per call with which the noisy tenant saturates the cluster.
const FLOOD: (u32, u32) = (250, 100);
const NOISY: &str = "bench-noisy";

/// Measures a quiet tenant's latency, and returns one row per load level of a noisy tenant that shares its workers. The
/// rows describe the quiet tenant's jobs, except that CPU time is divided by the jobs of all tenants.
pub(crate) async fn run(bench: &mut Bench) -> Result<Vec<Figures>> {
    make_tenant(&bench.client, NOISY).await?;
    let noisy = bench.client.with_tenant(NOISY)?;
    let mut all = Vec::new();
    let quiet = bench.args.quiet;
    let loads = RATE_MULTIPLIERS.map(|times| Some(Load::of_rate(quiet, times)));
    for load in [None].into_iter().chain(loads).chain([Some(Load::flood())]) {
        all.push(measure_with_load(bench, &noisy, load).await?);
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
}

async fn measure_with_load(bench: &mut Bench, noisy: &Client, load: Option<Load>) -> Result<Figures> {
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
    let budget = bench.budget();
    let meter = bench.meter(name).await?;
    let others = BackgroundLoad::start(bench, &queue).await?;
    let noise = NoisyCallers::start(noisy, load.as_ref(), bench.args.payload_bytes, &queue);
    let bytes = bench.args.payload_bytes;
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
    let noisy_jobs = noise.stop().await?;
    let all = done.jobs + noisy_jobs + others.stop().await?;
    bar.set_length(all);
    runner.until_succeeded(all, &bar).await?;
    let mut figures = meter
        .end(all, done.errors, done.times.quantiles(), starts.quantiles())
        .await?;
    // Label the row with the rate that the cluster accepted from the noisy tenant, which can be below the offered rate.
    if load.is_some() {
        figures.name = format!("{} ({:.0}/s)", figures.name, noisy_jobs as f64 / seconds);
    }
    figures.jobs = done.jobs;
    figures.rate = done.jobs as f64 / seconds;
    bar.finish_and_clear();
    runner.stop().await?;
    Ok(figures)
}

/// The tasks that enqueue the noisy tenant's jobs. They enqueue at the requested rate, or as fast as the cluster
/// accepts if that is slower.
struct NoisyCallers {
    stop: Arc<AtomicBool>,
    accepted: Arc<AtomicU64>,
    callers: JoinSet<Result<()>>,
}

impl NoisyCallers {
    fn start(client: &Client, load: Option<&Load>, bytes: u32, queue: &str) -> Self {
        let mut noise = Self {
            stop: Arc::default(),
            accepted: Arc::default(),
            callers: JoinSet::new(),
        };
        let Some(&Load {
            callers, batch, every, ..
        }) = load
        else {
            return noise;
        };
        for _ in 0..callers {
            let (client, queue) = (client.clone(), queue.to_owned());
            let (stop, accepted) = (Arc::clone(&noise.stop), Arc::clone(&noise.accepted));
            noise.callers.spawn(async move {
                let mut clock = tokio::time::interval(every);
                clock.set_missed_tick_behavior(MissedTickBehavior::Delay);
                while !stop.load(Ordering::Relaxed) {
                    let now = clock.tick().await;
                    let jobs = (0..batch).map(|_| (payload(bytes, now, now), to(&queue)));
                    for result in client.enqueue_many_raw(jobs).await {
                        result.context("enqueueing for the neighbour")?;
                        accepted.fetch_add(1, Ordering::Relaxed);
                    }
                }
                Ok(())
            });
        }
        noise
    }

    /// Stops the callers and returns the number of jobs accepted.
    async fn stop(mut self) -> Result<u64> {
        self.stop.store(true, Ordering::Relaxed);
        while let Some(caller) = self.callers.join_next().await {
            caller.context("joining a caller")??;
        }
        Ok(self.accepted.load(Ordering::Relaxed))
    }
}
