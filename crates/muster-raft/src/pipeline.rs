//! Decides when another request may follow the requests that are waiting for a slow network or disk.
//!
//! Every request has a fixed cost, so each stage has few in flight and batches the calls that arrive meanwhile. If a
//! response takes longer than [`PIPELINE_INTERVAL`], waiting for it would add latency but save little, so the stage sends
//! one more request per interval.

use std::time::Duration;

use tokio::time::Instant;

/// The longest time for which a stage holds back calls to batch them, unless its pipeline is full.
pub const PIPELINE_INTERVAL: Duration = Duration::from_millis(8);
/// The number of requests in flight at which a stage sends no more. It covers responses that take 256 ms.
pub const PIPELINE_DEPTH: usize = 32;

/// Returns when another request may be sent if the last one was sent at `last_sent`, or `None` if the pipeline is full.
pub(crate) fn next_send(in_flight: usize, last_sent: Instant) -> Option<Instant> {
    (in_flight < PIPELINE_DEPTH).then(|| last_sent + PIPELINE_INTERVAL)
}
