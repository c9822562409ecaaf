//! The deadline of a call: the client's timeout, capped by the server's maximum.

use std::time::Duration;

use http::HeaderMap;
use tokio::time::Instant;

/// The margin reserved for the response to reach the client before its deadline: a fraction of the timeout, clamped to
/// these bounds. The upper bound is a round trip around the world.
const MARGIN_DIVISOR: u32 = 50;
const MARGIN_MIN: Duration = Duration::from_millis(20);
const MARGIN_MAX: Duration = Duration::from_millis(500);

/// Returns the deadline for responding to a call.
pub(crate) fn of_call(metadata: &HeaderMap, longest: Duration) -> Instant {
    let sent = metadata
        .get("grpc-timeout")
        .and_then(|value| value.to_str().ok())
        .and_then(parse);
    let allowed = sent.map(|sent| sent.saturating_sub(rounding(sent)));
    Instant::now() + shortened(allowed, longest)
}

/// Returns how much earlier than its stated timeout a client may give up. The gRPC core library used by C++, Python,
/// Ruby and PHP rounds the timeout up to three significant digits.
fn rounding(sent: Duration) -> Duration {
    let mut step = 1;
    while sent.as_millis() > 1_000 * u128::from(step) {
        step *= 10;
    }
    Duration::from_millis(step)
}

/// Returns the deadline for responding to one message of a stream.
pub(crate) fn of_message(allowed: Option<prost_types::Duration>, longest: Duration) -> Instant {
    let allowed = allowed.and_then(|allowed| Duration::try_from(allowed).ok());
    Instant::now() + shortened(allowed, longest)
}

fn shortened(allowed: Option<Duration>, longest: Duration) -> Duration {
    match allowed {
        Some(allowed) => {
            let margin = (allowed / MARGIN_DIVISOR).clamp(MARGIN_MIN, MARGIN_MAX);
            // The margin never exceeds a quarter of a very short timeout.
            longest.min(allowed.saturating_sub(margin.min(allowed / 4)))
        }
        None => longest,
    }
}

/// Parses a `grpc-timeout` header, which has at most eight digits and a unit. Returns `None` for a malformed header,
/// which gRPC treats as absent.
fn parse(text: &str) -> Option<Duration> {
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    if digits.is_empty() || digits.len() > 8 || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let number: u64 = digits.parse().ok()?;
    Some(match unit {
        "H" => Duration::from_secs(number * 3_600),
        "M" => Duration::from_secs(number * 60),
        "S" => Duration::from_secs(number),
        "m" => Duration::from_millis(number),
        "u" => Duration::from_micros(number),
        "n" => Duration::from_nanos(number),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeout_header_is_parsed_per_grpc_spec() {
        let check = |text, expected: Option<Duration>| assert_eq!(parse(text), expected, "{text}");
        check("5S", Some(Duration::from_secs(5)));
        check("1500m", Some(Duration::from_millis(1_500)));
        check("2H", Some(Duration::from_hours(2)));
        check("3M", Some(Duration::from_mins(3)));
        check("7u", Some(Duration::from_micros(7)));
        check("7n", Some(Duration::from_nanos(7)));
        check("", None);
        check("S", None);
        check("123456789S", None);
        check("-1S", None);
        check("1x", None);
        check("1é", None);
    }

    #[test]
    fn server_caps_client_timeout() {
        let longest = Duration::from_secs(30);
        assert_eq!(shortened(None, longest), longest);
        assert_eq!(shortened(Some(Duration::from_hours(1)), longest), longest);
        assert_eq!(
            shortened(Some(Duration::from_secs(1)), longest),
            Duration::from_millis(980)
        );
        assert_eq!(
            shortened(Some(Duration::from_millis(8)), longest),
            Duration::from_millis(6)
        );
        assert_eq!(
            shortened(Some(Duration::from_secs(20)), longest),
            Duration::from_millis(19_600)
        );
    }

    /// Formats a timeout as gRPC's C++ library does.
    fn rounded_up(millis: u64) -> String {
        let digits = |unit: u64| millis.div_ceil(unit) * unit;
        match millis {
            0..=1_000 => format!("{millis}m"),
            1_001..=10_000 => format!("{}m", digits(10)),
            10_001..=100_000 => format!("{}m", digits(100)),
            _ => format!("{}S", digits(1_000) / 1_000),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn deadline_allows_for_client_timeout_rounding() {
        let longest = Duration::from_mins(10);
        for millis in [100, 999, 1_001, 9_991, 10_000, 10_001, 12_340, 99_901, 100_001, 599_001] {
            let mut metadata = HeaderMap::new();
            let header = rounded_up(millis);
            metadata.insert("grpc-timeout", header.parse().expect("ascii"));
            let begun = Instant::now();
            let answered = of_call(&metadata, longest) - begun;
            let given_up = Duration::from_millis(millis);
            assert!(
                answered + Duration::from_millis(15) < given_up,
                "{millis} ms, sent as {header}"
            );
            assert!(
                answered + Duration::from_millis(15) > given_up * 9 / 10,
                "{millis} ms: {answered:?}"
            );
        }
    }
}
