//! Validation and conversion of durations that callers supply.

use std::time::Duration;

use tokio::time::Instant;

use crate::error::{Error, Result};

/// A duration that is effectively infinite, used to cap waits. Adding a much longer duration could overflow an
/// `Instant`.
pub(crate) const EVER: Duration = Duration::from_hours(24 * 365 * 30);
/// The longest duration that a protobuf `Duration` can represent, in seconds.
const LONGEST_SECONDS: u64 = 315_576_000_000;

/// Returns `now + wait`, with `wait` capped so that the addition cannot overflow.
pub(crate) fn after(now: Instant, wait: Duration) -> Instant {
    now + wait.min(EVER)
}

/// Converts a duration to its protobuf form. If it is too long, returns an error that names `field`.
pub(crate) fn length(field: &'static str, value: Duration) -> Result<prost_types::Duration> {
    match value.try_into() {
        Ok(length) if value.as_secs() <= LONGEST_SECONDS => Ok(length),
        _ => Err(Error::Invalid {
            field,
            message: format!("must be at most {LONGEST_SECONDS} s, got {} s", value.as_secs()),
        }),
    }
}

/// Converts an optional duration to its protobuf form. If it is too long, returns an error that names `field`.
pub(crate) fn optional(field: &'static str, value: Option<Duration>) -> Result<Option<prost_types::Duration>> {
    value.map(|value| length(field, value)).transpose()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn oversized_duration_is_rejected_with_limit_in_message() {
        assert_eq!(length("delay", Duration::from_millis(1_500)).unwrap().seconds, 1);
        assert!(length("delay", Duration::from_secs(LONGEST_SECONDS)).is_ok());
        let refused = length("delay", Duration::MAX).unwrap_err().to_string();
        assert_eq!(
            refused,
            "delay: must be at most 315576000000 s, got 18446744073709551615 s"
        );
    }

    #[test]
    fn longest_wait_does_not_overflow_instant() {
        let now = Instant::now();
        assert!(after(now, Duration::MAX) > after(now, Duration::from_hours(1)));
    }
}
