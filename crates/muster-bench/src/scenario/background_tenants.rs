//! Extra tenants that a benchmark creates with `--tenants`, and the unmeasured background load that they add.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result};
use muster_client::{Client, Code, NewTenant};
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{Instant, MissedTickBehavior};

use super::{Bench, bar, payload};

/// The combined enqueue rate of all background tenants, in jobs per second.
const RATE: u32 = 100;
/// The number of concurrent callers that create the benchmark's background tenants.
const CALLERS: u32 = 64;

/// Creates a tenant, unless an earlier measurement has already created it.
pub(super) async fn make_tenant(client: &Client, name: &str) -> Result<()> {
    match client.create_tenant(NewTenant::new(name)).await {
        Ok(_) => Ok(()),
        Err(error) if error.reason().is_some_and(|reason| reason.code == Code::AlreadyExists) => Ok(()),
        Err(error) => Err(error).context("creating a tenant"),
    }
}

/// Creates the number of background tenants given by `--tenants`.
pub(crate) async fn make_tenants(bench: &Bench) -> Result<()> {
    let count = bench.args.tenants;
    let bar = bar("creating tenants", u64::from(count));
    let next = Arc::new(AtomicU32::new(0));
    let mut callers = JoinSet::new();
    for _ in 0..CALLERS.min(count) {
        let (client, next, bar) = (bench.client.clone(), Arc::clone(&next), bar.clone());
        callers.spawn(async move {
            loop {
                let number = next.fetch_add(1, Ordering::Relaxed);
                if number >= count {
                    return Ok::<_, anyhow::Error>(());
                }
                make_tenant(&client, &name(number)).await?;
                bar.inc(1);
            }
        });
    }
    while let Some(caller) = callers.join_next().await {
        caller.context("joining a caller")??;
    }
    bar.finish_and_clear();
    Ok(())
}

pub(super) fn name(number: u32) -> String {
    format!("bench-other-{number}")
}

/// A task that adds unmeasured load to a benchmark by enqueueing jobs for the background tenants in round-robin order.
/// Does nothing if there are no background tenants.
pub(super) struct BackgroundLoad {
    stop: Arc<AtomicBool>,
    jobs: Option<JoinHandle<Result<u64>>>,
}

impl BackgroundLoad {
    pub(super) async fn start(bench: &Bench, queue: &str) -> Result<Self> {
        let stop = Arc::new(AtomicBool::new(false));
        if bench.args.tenants == 0 {
            return Ok(Self { stop, jobs: None });
        }
        // Use a separate connection, so that these jobs do not share frames with the measured jobs.
        let client = bench.other_client().await?;
        let (bytes, target, stopped) = (bench.args.payload_bytes, bench.target(queue), Arc::clone(&stop));
        let jobs = tokio::spawn(async move {
            let mut clock = tokio::time::interval(Duration::from_secs(1) / RATE);
            clock.set_missed_tick_behavior(MissedTickBehavior::Delay);
            let mut calls = JoinSet::new();
            while !stopped.load(Ordering::Relaxed) {
                clock.tick().await;
                let (client, options) = (client.clone(), target.next());
                let job = payload(bytes, Instant::now(), Instant::now());
                calls.spawn(async move { client.enqueue_raw(job, options).await.map(drop) });
            }
            let mut done = 0;
            while let Some(call) = calls.join_next().await {
                call.context("joining a caller")?
                    .context("enqueueing for another tenant")?;
                done += 1;
            }
            Ok(done)
        });
        Ok(Self { stop, jobs: Some(jobs) })
    }

    /// Stops the load and returns the number of jobs accepted.
    pub(super) async fn stop(self) -> Result<u64> {
        self.stop.store(true, Ordering::Relaxed);
        match self.jobs {
            Some(jobs) => jobs.await.context("joining the caller")?,
            None => Ok(0),
        }
    }
}
