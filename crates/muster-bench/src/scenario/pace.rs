//! An open-loop load generator: it makes calls at a fixed rate without waiting for earlier ones.

use std::sync::Arc;

use anyhow::{Context, Result, bail};
use indicatif::ProgressBar;
use muster_client::Client;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::enqueue::Enqueued;
use super::target::Target;
use super::{Budget, payload};
use crate::clock::Clock;
use crate::measure::Times;

/// Enqueues `rate` jobs per second until the measurement's job count or time limit is reached. Latency is measured from
/// when a call was due rather than from when it was made, because a stall would otherwise hide the calls that it
/// delayed (coordinated omission). Each payload contains the time at which it was due.
pub(super) async fn pace(
    client: &Client,
    rate: u32,
    budget: &Arc<Budget>,
    bytes: u32,
    target: &Target,
    epoch: Instant,
    bar: &ProgressBar,
) -> Result<Enqueued> {
    let mut clock = Clock::start(rate).context("starting a clock")?;
    let mut calls = JoinSet::new();
    while budget.take(1) {
        let due = clock.tick().await;
        bar.inc(1);
        let (client, job, options) = (client.clone(), payload(bytes, epoch, due), target.next());
        calls.spawn(async move { client.enqueue_raw(job, options).await.map(|_| due.elapsed()) });
    }
    let mut all = Enqueued {
        jobs: 0,
        errors: 0,
        times: Times::new()?,
    };
    let mut last_error = None;
    while let Some(call) = calls.join_next().await {
        match call.context("joining a caller")? {
            Ok(time) => {
                all.jobs += 1;
                all.times.add(time);
            }
            Err(error) => {
                all.errors += 1;
                last_error = Some(error);
            }
        }
    }
    match last_error {
        Some(error) if all.jobs == 0 => bail!("no job was accepted: {error}"),
        _ => Ok(all),
    }
}
