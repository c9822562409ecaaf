//! A fixed-rate background load that reports the latency of the calls due in a given period.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::super::{Bench, payload, to};
use crate::clock::Clock;
use crate::measure::{Quantiles, Times};

type Calls = Arc<Mutex<Vec<(Instant, Option<Duration>)>>>;

/// A background task that enqueues jobs at a fixed rate and records each call's latency, to show how a backup or
/// snapshot affects clients.
pub(crate) struct Load {
    calls: Calls,
    stop: oneshot::Sender<()>,
    task: JoinHandle<()>,
}

impl Load {
    pub(crate) fn start(bench: &Bench, rate: u32) -> Result<Self> {
        let mut clock = Clock::start(rate).context("starting a clock")?;
        let calls = Calls::default();
        let (stop, mut stopped) = oneshot::channel();
        let (client, bytes, recorded) = (bench.client.clone(), bench.args.payload_bytes, calls.clone());
        let task = tokio::spawn(async move {
            loop {
                // Latency is measured from when a call was due, even if the call is made late.
                let due = tokio::select! {
                    due = clock.tick() => due,
                    _ = &mut stopped => return,
                };
                let (client, recorded) = (client.clone(), recorded.clone());
                tokio::spawn(async move {
                    let called = client.enqueue_raw(payload(bytes, due, due), to("bench-backlog")).await;
                    let took = called.is_ok().then(|| due.elapsed());
                    recorded
                        .lock()
                        .unwrap_or_else(PoisonError::into_inner)
                        .push((due, took));
                });
            }
        });
        Ok(Self { calls, stop, task })
    }

    /// Returns the latency quantiles and the failure count of the enqueue calls that were scheduled to start between
    /// `from` and `to`.
    pub(crate) fn between(&self, from: Instant, to: Instant) -> Result<(Option<Quantiles>, u64)> {
        self.matching(|due| (from..to).contains(&due))
    }

    /// Returns the latency quantiles and the failure count of the enqueue calls whose scheduled start time satisfies
    /// `chosen`.
    pub(crate) fn matching(&self, chosen: impl Fn(Instant) -> bool) -> Result<(Option<Quantiles>, u64)> {
        let mut times = Times::new()?;
        let mut failed = 0;
        let calls = self.calls.lock().unwrap_or_else(PoisonError::into_inner);
        for (_, took) in calls.iter().filter(|(due, _)| chosen(*due)) {
            match took {
                Some(took) => times.add(*took),
                None => failed += 1,
            }
        }
        Ok((times.quantiles(), failed))
    }

    pub(crate) async fn stop(self) {
        drop(self.stop);
        // The task fails only if it panics, and the panic has already been printed.
        let _ = self.task.await;
    }
}
