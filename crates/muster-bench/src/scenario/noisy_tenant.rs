//! The noisy tenant of the neighbour scenario. It has its own process, so that it competes with the quiet tenant only in
//! the cluster.
//!
//! The process prints an empty line once it has connected. It then enqueues until its standard input closes, and prints
//! its totals.

use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result};
use muster_client::Client;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, timeout};

use super::{Bench, payload, to};
use crate::process;

pub(super) const NOISY: &str = "bench-noisy";
/// How long the process may take to connect, or to complete its last calls.
const TIMEOUT: Duration = Duration::from_mins(1);

/// The calls of the noisy tenant.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct NoisyLoad {
    pub callers: u32,
    /// The number of jobs per call.
    pub batch: u32,
    /// The interval between one caller's calls, provided that the cluster responds in time.
    pub every: Duration,
    pub payload_bytes: u32,
    pub queue: String,
}

/// The totals of the noisy tenant's process.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct NoisyTotals {
    pub jobs: u64,
    /// The accepted jobs per second, until the process was told to stop.
    pub rate: f64,
    pub cpu_seconds: f64,
}

/// The process that generates a noisy load. Dropping this value kills it.
pub(super) struct NoisyProcess {
    child: Child,
    output: Lines<BufReader<ChildStdout>>,
}

impl NoisyProcess {
    /// Starts the process, and waits until it has connected.
    pub(super) async fn start(bench: &Bench, load: &NoisyLoad) -> Result<Self> {
        let mut child = Command::new(std::env::current_exe().context("locating the current executable")?)
            .args(["bench", "--noisy-load", &serde_json::to_string(load)?])
            .envs(bench.environment.clone())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .context("starting the noisy tenant's process")?;
        let output = BufReader::new(child.stdout.take().context("the process has no output pipe")?).lines();
        let mut process = Self { child, output };
        process.line().await?;
        Ok(process)
    }

    /// Stops the load, and waits for its last calls.
    pub(super) async fn stop(mut self) -> Result<NoisyTotals> {
        drop(self.child.stdin.take());
        Ok(serde_json::from_str(&self.line().await?)?)
    }

    async fn line(&mut self) -> Result<String> {
        let line = timeout(TIMEOUT, self.output.next_line()).await;
        let line = line.with_context(|| format!("the noisy tenant's process did not respond within {TIMEOUT:?}"))?;
        line?.context("the noisy tenant's process exited early")
    }
}

/// The body of the process: enqueues at the rate that `load` specifies, or as fast as the cluster accepts if that is
/// slower.
pub(crate) async fn generate(addresses: &[String], load: &str) -> Result<()> {
    let load: NoisyLoad = serde_json::from_str(load).context("--noisy-load is invalid")?;
    let client = Client::builder().addresses(addresses).tenant(NOISY).connect().await?;
    muster_print::line("");
    let (stop, accepted) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU64::new(0)));
    let (started, mut callers) = (Instant::now(), JoinSet::new());
    for _ in 0..load.callers {
        callers.spawn(call(client.clone(), load.clone(), stop.clone(), accepted.clone()));
    }
    tokio::io::copy(&mut tokio::io::stdin(), &mut tokio::io::sink()).await?;
    let rate = accepted.load(Ordering::Relaxed) as f64 / started.elapsed().as_secs_f64();
    stop.store(true, Ordering::Relaxed);
    while let Some(caller) = callers.join_next().await {
        caller.context("joining a caller")??;
    }
    muster_print::line(serde_json::to_string(&NoisyTotals {
        jobs: accepted.load(Ordering::Relaxed),
        rate,
        cpu_seconds: process::own_cpu_seconds().unwrap_or_default(),
    })?);
    Ok(())
}

async fn call(client: Client, load: NoisyLoad, stop: Arc<AtomicBool>, accepted: Arc<AtomicU64>) -> Result<()> {
    let mut clock = tokio::time::interval(load.every);
    clock.set_missed_tick_behavior(MissedTickBehavior::Delay);
    while !stop.load(Ordering::Relaxed) {
        let now = clock.tick().await;
        let jobs = (0..load.batch).map(|_| (payload(load.payload_bytes, now, now), to(&load.queue)));
        for result in client.enqueue_many_raw(jobs).await {
            result.context("enqueueing for the noisy tenant")?;
            accepted.fetch_add(1, Ordering::Relaxed);
        }
    }
    Ok(())
}
