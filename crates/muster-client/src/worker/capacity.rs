//! Retries the calls of a handler while the cluster is unavailable, or a quota, the backlog or the memory is full.

use std::future::Future;
use std::time::Duration;

use tokio::time::Instant;
use tonic::Code;

use super::context::Context;
use crate::connection::call::is_full;
use crate::connection::members::jittered;
use crate::duration::after;
use crate::error::{Error, Result};

/// Initial and maximum backoff after a paced rejection.
const BACKOFF_BASE: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_secs(1);
/// A quarter of the shortest heartbeat timeout.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(250);
/// The time that the worker needs to report an outcome before the attempt times out.
pub(super) const REPORT_TIME: Duration = Duration::from_secs(1);

/// Returns the retry delay if the cluster temporarily lacks capacity for the call.
pub(super) fn capacity_delay(error: &Error) -> Option<Duration> {
    error.reason().filter(|reason| is_full(reason))?.retry_after
}

/// Returns true if no leader responded before the call's deadline.
fn is_outage(error: &Error) -> bool {
    error.reason().is_some_and(|reason| {
        matches!(reason.code, Code::Unavailable | Code::DeadlineExceeded) || reason.reason == "CONNECTION_BROKEN"
    })
}

impl Context {
    /// Retries until the call's deadline, or for the rest of the attempt after an outage or a `paced` rejection.
    pub(super) async fn call_with_capacity<A, F>(&self, call: impl Fn() -> F) -> Result<A>
    where
        F: Future<Output = Result<A>>,
    {
        let client = self.steps().client();
        let mut deadline = client.deadline_for_call(None);
        let (mut backoff, mut maybe_done) = (BACKOFF_BASE, false);
        loop {
            let error = match call().await {
                Ok(response) => return Ok(response),
                // A later rejection does not prove that an unanswered request had no effect.
                Err(Error::NotDone(reason)) if maybe_done => Error::Unknown(reason),
                Err(error) => error,
            };
            maybe_done = matches!(error, Error::Unknown(_));
            let Some(mut delay) = capacity_delay(&error).or(is_outage(&error).then_some(HEARTBEAT_INTERVAL)) else {
                return Err(error);
            };
            let time_left = self.time_left().unwrap_or(Duration::MAX);
            let is_paced = error.reason().is_some_and(|reason| reason.facts.contains_key("paced"));
            if is_paced && !time_left.is_zero() {
                if backoff == BACKOFF_BASE {
                    tracing::warn!(job = %self.job_id(), %error, "the job is waiting for capacity");
                }
                delay = jittered(backoff);
                backoff = (backoff * 2).min(BACKOFF_MAX);
                deadline = client.deadline_for_call(None);
            } else if is_outage(&error) && !time_left.is_zero() {
                deadline = client.deadline_for_call(None);
            } else if after(Instant::now(), delay) >= deadline || delay >= time_left.saturating_sub(REPORT_TIME) {
                return Err(error);
            }
            tokio::select! {
                biased;
                _ = self.cancelled() => return Err(error),
                () = self.sleep_with_heartbeats(delay) => {}
            }
        }
    }

    async fn sleep_with_heartbeats(&self, delay: Duration) {
        let end = after(Instant::now(), delay);
        while Instant::now() < end {
            if self.heartbeat_timeout().is_some() {
                self.heartbeat();
            }
            tokio::time::sleep_until(end.min(Instant::now() + HEARTBEAT_INTERVAL)).await;
        }
    }
}
