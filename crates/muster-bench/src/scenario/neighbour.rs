//! The neighbour scenario: the start latency of a quiet tenant, alone and while a noisy tenant shares its workers.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result};
use muster_client::Client;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior};

use super::others::{Others, make_tenant};
use super::pace::pace;
use super::target::Target;
use super::{Bench, Runner, Starts, bar, payload, to};
use crate::report::Figures;

/// How many times as much its neighbour enqueues.
const TIMES: [u32; 3] = [10, 100, 1_000];
/// Callers of the neighbour. Each awaits one call before the next, so what a busy cluster has not answered is bounded.
const CALLERS: u32 = 16;
/// Callers of a flood, and jobs of each call.
const FLOOD: (u32, u32) = (250, 100);
const NOISY: &str = "bench-noisy";

/// One row for each load of the neighbour, about the jobs of the quiet tenant; CPU time is per job of all.
pub(crate) async fn run(bench: &mut Bench) -> Result<Vec<Figures>> {
    make_tenant(&bench.client, NOISY).await?;
    let noisy = bench.client.with_tenant(NOISY)?;
    let mut all = Vec::new();
    let quiet = bench.args.quiet;
    let loads = TIMES.map(|times| Some(Load::of_rate(quiet, times)));
    for load in [None].into_iter().chain(loads).chain([Some(Load::flood())]) {
        all.push(beside(bench, &noisy, load).await?);
    }
    Ok(all)
}

/// What the neighbour does.
struct Load {
    name: String,
    callers: u32,
    /// Jobs of a call.
    batch: u32,
    /// Between the calls of one caller, if the cluster answers in time.
    every: Duration,
}

impl Load {
    /// So many times as much as the quiet tenant, which enqueues `quiet` jobs per second.
    fn of_rate(quiet: u32, times: u32) -> Self {
        let rate = quiet * times;
        // Calls of one job until each caller would have to make one every 10 ms.
        let batch = (rate / (CALLERS * 100)).max(1);
        Self {
            name: format!("beside {times} times as much"),
            callers: CALLERS,
            batch,
            every: Duration::from_secs(1) * CALLERS * batch / rate,
        }
    }

    /// As much as the cluster takes, from so many callers that it can only make them wait.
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

async fn beside(bench: &mut Bench, noisy: &Client, load: Option<Load>) -> Result<Figures> {
    let queue = bench.queue();
    let rate = bench.args.quiet;
    let alone = format!("quiet tenant, {rate}/s, alone");
    let name = load.as_ref().map_or(alone, |load| load.name.clone());
    let bar = bar(&name, u64::from(rate) * bench.args.seconds);
    let starts = Starts::new(Instant::now())?;
    let (seen, quiet) = (starts.clone(), bench.client.tenant().to_owned());
    let runner = Runner::of_tenants(bench, &["*"], &queue, bench.args.workers, move |payload, context| {
        if context.tenant() == quiet {
            seen.note(&payload);
        }
    })
    .await?;
    let budget = bench.budget();
    let meter = bench.meter(name).await?;
    let others = Others::start(bench, &queue).await?;
    let noise = Noise::start(noisy, load.as_ref(), bench.args.payload_bytes, &queue);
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
    let beside = noise.stop().await?;
    let all = done.jobs + beside + others.stop().await?;
    bar.set_length(all);
    runner.until_succeeded(all, &bar).await?;
    let mut figures = meter
        .end(all, done.errors, done.times.quantiles(), starts.quantiles())
        .await?;
    // The neighbour's part of the rate is what the cluster took of what it was offered.
    if load.is_some() {
        figures.name = format!("{} ({:.0}/s)", figures.name, beside as f64 / seconds);
    }
    figures.jobs = done.jobs;
    figures.rate = done.jobs as f64 / seconds;
    bar.finish_and_clear();
    runner.stop().await?;
    Ok(figures)
}

/// Jobs of the neighbour, as many as its load says, or as the cluster takes.
struct Noise {
    stop: Arc<AtomicBool>,
    accepted: Arc<AtomicU64>,
    callers: JoinSet<Result<()>>,
}

impl Noise {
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

    /// How many jobs were accepted.
    async fn stop(mut self) -> Result<u64> {
        self.stop.store(true, Ordering::Relaxed);
        while let Some(caller) = self.callers.join_next().await {
            caller.context("joining a caller")??;
        }
        Ok(self.accepted.load(Ordering::Relaxed))
    }
}
