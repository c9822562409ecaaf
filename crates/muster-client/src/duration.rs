//! Validation and conversion of durations that callers supply.

use std::time::Duration;

use tokio::time::Instant;

use crate::error::{Error, Result};

/// A duration that is effectively infinite, used to cap waits. Adding a much longer duration could overflow an
/// `Instant`.
pub(crate) const FOREVER: Duration = Duration::from_hours(24 * 365 * 30);
/// The longest duration that a protobuf `Duration` can represent, in seconds.
const PROTO_SECONDS_MAX: u64 = 315_576_000_000;

/// Returns `now + wait`, with `wait` capped so that the addition cannot overflow.
pub(crate) fn after(now: Instant, wait: Duration) -> Instant {
    now + wait.min(FOREVER)
}

/// Converts a duration to its protobuf form. If it is too long, returns an error that names `field`.
pub(crate) fn duration_to_proto(field: &'static str, value: Duration) -> Result<prost_types::Duration> {
    match value.try_into() {
        Ok(length) if value.as_secs() <= PROTO_SECONDS_MAX => Ok(length),
        _ => Err(Error::Invalid {
            field,
            message: format!("must be at most {PROTO_SECONDS_MAX} s, got {} s", value.as_secs()),
        }),
    }
}

/// Converts an optional duration to its protobuf form. If it is too long, returns an error that names `field`.
pub(crate) fn optional(field: &'static str, value: Option<Duration>) -> Result<Option<prost_types::Duration>> {
    value.map(|value| duration_to_proto(field, value)).transpose()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn oversized_duration_is_rejected_with_limit_in_message() {
        assert_eq!(
            duration_to_proto("delay", Duration::from_millis(1_500))
                .unwrap()
                .seconds,
            1
        );
        assert!(duration_to_proto("delay", Duration::from_secs(PROTO_SECONDS_MAX)).is_ok());
        let message = duration_to_proto("delay", Duration::MAX).unwrap_err().to_string();
        assert_eq!(
            message,
            "delay: must be at most 315576000000 s, got 18446744073709551615 s"
        );
    }

    #[test]
    fn longest_wait_does_not_overflow_instant() {
        let now = Instant::now();
        assert!(after(now, Duration::MAX) > after(now, Duration::from_hours(1)));
    }
}
