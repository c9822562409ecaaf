//! Converts durations and timestamps to protobuf.

use std::time::Duration;

use muster_core::{Millis, Timestamp};

use crate::bounds::DURATION_MAX;

/// The last millisecond of the year 9999. Protobuf has no later timestamps, and one would fail a whole JSON response.
const TIMESTAMP_MAX: Timestamp = 253_402_300_799_999;

/// Converts a duration, truncating it to milliseconds.
pub(crate) fn duration(duration: Duration) -> prost_types::Duration {
    millis(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX))
}

/// Converts a duration in milliseconds, capped at the 10,000 years that protobuf allows.
pub(crate) fn millis(millis: Millis) -> prost_types::Duration {
    let millis = millis.min(DURATION_MAX);
    prost_types::Duration {
        seconds: i64::try_from(millis / 1_000).unwrap_or(i64::MAX),
        nanos: ((millis % 1_000) * 1_000_000) as i32,
    }
}

/// Converts a duration in milliseconds to protobuf, or returns `None` for 0.
pub(crate) fn some_millis(length: Millis) -> Option<prost_types::Duration> {
    (length != 0).then(|| millis(length))
}

/// Converts a timestamp, capped at the end of the year 9999. 0 means "never" and becomes `None`.
pub(crate) fn timestamp(at: Timestamp) -> Option<prost_types::Timestamp> {
    let at = at.min(TIMESTAMP_MAX);
    (at != 0).then(|| prost_types::Timestamp {
        seconds: i64::try_from(at / 1_000).unwrap_or(i64::MAX),
        nanos: ((at % 1_000) * 1_000_000) as i32,
    })
}

/// Converts the state machine's timestamps to wall-clock time for responses. It holds the offset between the two, in
/// milliseconds.
#[derive(Clone, Copy)]
pub(crate) struct TimeOfDay(pub(crate) i64);

impl TimeOfDay {
    /// Converts a timestamp of the state machine to wall-clock time. 0 and the maximum timestamp mean "never" and
    /// become `None`.
    pub(crate) fn of(self, at: Timestamp) -> Option<prost_types::Timestamp> {
        let known = (at != Timestamp::MAX).then_some(at)?;
        timestamp(known).and(timestamp(at.saturating_add_signed(self.0).max(1)))
    }

    /// Converts an estimated time, such as a job's expected end, to wall-clock time. Returns `None` if it is after the
    /// year 9999.
    pub(crate) fn estimate(self, at: Timestamp) -> Option<prost_types::Timestamp> {
        self.of(at)
            .filter(|_| at.saturating_add_signed(self.0) <= TIMESTAMP_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_are_shifted_by_clock_offset() {
        let of = |offset, at| TimeOfDay(offset).of(at).map(|shown| shown.seconds);
        assert_eq!([of(-5_000, 9_000), of(5_000, 9_000)], [Some(4), Some(14)]);
        assert_eq!([of(-5_000, 0), of(5_000, 0)], [None, None]);
    }

    #[test]
    fn conversions_preserve_milliseconds() {
        assert_eq!(timestamp(0), None);
        assert_eq!(
            timestamp(1_001),
            Some(prost_types::Timestamp {
                seconds: 1,
                nanos: 1_000_000
            })
        );
        assert_eq!(
            millis(2_500),
            prost_types::Duration {
                seconds: 2,
                nanos: 500_000_000
            }
        );
    }
}
