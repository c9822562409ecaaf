//! Decides when another request may follow the requests that are waiting for a slow network or disk.
//!
//! Every request has a fixed cost, so each stage has few in flight and batches the calls that arrive meanwhile. If a
//! response takes longer than [`PIPELINE_INTERVAL`], waiting for it would add latency but save little, so the stage sends
//! one more request per interval. Under a light load, there is little to batch, so the proposer uses a shorter interval.

use std::time::Duration;

use tokio::time::Instant;

/// The longest time for which a stage holds back calls to batch them, unless its pipeline is full.
pub const PIPELINE_INTERVAL: Duration = Duration::from_millis(8);
/// The number of requests in flight at which a stage sends no more. Filling the pipeline takes 124 to 256 ms.
pub const PIPELINE_DEPTH: usize = 32;

/// Returns how long to batch calls after a request with `items` jobs, reports and other commands. The interval is
/// proportional to the estimated number of items in flight, up to [`PIPELINE_INTERVAL`].
pub(crate) fn interval(in_flight: usize, items: usize) -> Duration {
    let load = (in_flight * items.max(1)).min(PIPELINE_DEPTH);
    PIPELINE_INTERVAL / PIPELINE_DEPTH as u32 * load as u32
}

/// Returns when another request may be sent if the last one was sent at `last_sent`, or `None` if the pipeline is full.
pub(crate) fn next_send(in_flight: usize, last_sent: Instant, interval: Duration) -> Option<Instant> {
    (in_flight < PIPELINE_DEPTH).then(|| last_sent + interval)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interval_grows_with_the_load_up_to_its_limit() {
        assert_eq!(interval(2, 1), Duration::from_micros(500));
        assert_eq!(interval(2, 4), Duration::from_millis(2));
        assert_eq!(interval(2, 64), PIPELINE_INTERVAL);
        assert_eq!(interval(PIPELINE_DEPTH, 0), PIPELINE_INTERVAL);
    }
}
