//! Converts statistics to protobuf.

use muster_core::{Counts, Histogram, Millis, Timestamp};
use muster_proto::v1;

use super::{millis, timestamp};

/// Returns the fraction of attempts that failed, from 0 to 1.
pub(crate) fn failure_rate(failed: u64, succeeded: u64) -> f64 {
    failed as f64 / (failed + succeeded).max(1) as f64
}

pub(crate) fn percentiles(histogram: &Histogram) -> Option<v1::Percentiles> {
    let percentile = |percent| histogram.percentile(percent).map(millis);
    Some(v1::Percentiles {
        mean: Some(millis(histogram.sum().checked_div(histogram.count())?)),
        p50: percentile(50),
        p95: percentile(95),
        p99: percentile(99),
        max: Some(millis(histogram.max())),
    })
}

/// Converts the job counts and latencies of the period that starts at `from` and lasts for `length` to protobuf.
pub(crate) fn activity(counts: &Counts, from: Timestamp, length: Millis) -> v1::Activity {
    v1::Activity {
        from: timestamp(from),
        enqueued: counts.enqueued,
        started: counts.started,
        succeeded: counts.succeeded,
        failed: counts.failed,
        dead: counts.dead,
        cancelled: counts.cancelled,
        expired: counts.expired,
        throughput: counts.succeeded as f64 * 1e3 / length.max(1_000) as f64,
        failure_rate: failure_rate(counts.failed, counts.succeeded),
        wait: percentiles(&counts.wait),
        run: percentiles(&counts.run),
    }
}
