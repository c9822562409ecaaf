//! Converts and formats the fields of protobuf messages.

use std::time::{Duration, SystemTime};

use muster_client::proto::Percentiles;
use prost_types::Timestamp;
use serde_json::{Value, json};

use crate::output::{human, json};

/// Converts a duration to its protobuf form. A duration that is too long saturates, so that the cluster rejects it and
/// reports the allowed range.
pub(crate) fn duration(length: Duration) -> prost_types::Duration {
    prost_types::Duration::try_from(length).unwrap_or(prost_types::Duration {
        seconds: i64::MAX,
        nanos: 0,
    })
}

pub(crate) fn millis(length: Option<prost_types::Duration>) -> Option<u64> {
    Duration::try_from(length?).ok().map(json::millis)
}

/// Formats a duration for a table, or `-` if it is unset.
pub(crate) fn length(length: Option<prost_types::Duration>) -> String {
    millis(length).map_or_else(
        || "-".to_owned(),
        |millis| human::duration(Duration::from_millis(millis)),
    )
}

pub(crate) fn instant(at: Option<Timestamp>) -> Option<String> {
    json::rfc3339(at?.try_into().ok()?)
}

/// Formats a time as `5m ago` or `in 2h`, or `-` if it is unset.
pub(crate) fn relative(at: Option<Timestamp>) -> String {
    human::relative(at.and_then(|at| at.try_into().ok()), SystemTime::now())
}

/// Formats a ratio from 0 to 1 as a percentage, such as `12.5%`.
pub(crate) fn percent(ratio: f64) -> String {
    format!("{:.1}%", ratio * 100.0)
}

/// Returns `None` for an empty string, which is how protobuf represents an unset string field.
pub(crate) fn optional(text: &str) -> Option<&str> {
    (!text.is_empty()).then_some(text)
}

/// Formats percentiles as `p50/p95/p99`.
pub(crate) fn percentiles(summary: Option<Percentiles>) -> String {
    summary.map_or_else(
        || "-".to_owned(),
        |summary| [summary.p50, summary.p95, summary.p99].map(length).join("/"),
    )
}

pub(crate) fn percentiles_json(summary: Percentiles) -> Value {
    json!({
        "mean_ms": millis(summary.mean),
        "p50_ms": millis(summary.p50),
        "p95_ms": millis(summary.p95),
        "p99_ms": millis(summary.p99),
        "max_ms": millis(summary.max),
    })
}
