//! Parses durations with units, such as `1m30s`. In configuration types, use
//! `#[serde(with = "muster_text::duration")]`.

use std::time::Duration;

use jiff::{Span, SpanRelativeTo};
use serde::Deserializer;

use crate::ParseVisitor;

/// Unit suffixes and their lengths in milliseconds, longest first.
const UNITS: [(&str, u64); 5] = [
    ("d", 86_400_000),
    ("h", 3_600_000),
    ("m", 60_000),
    ("s", 1_000),
    ("ms", 1),
];

const EXPECTED_FORMAT: &str = "a quoted duration such as 500ms, 30s, 1h30m or 7d";

/// Parses a duration such as `500ms`, `1m30s` or `7d`. Also accepts long unit names, fractions and ISO 8601: `1 hour`,
/// `1.5h`, `PT90S`. A day is 24 hours.
pub fn parse(text: &str) -> Result<Duration, String> {
    parse_short_form(text)
        .or_else(|| parse_long_form(text))
        .ok_or_else(|| format!("{text:?} is not a duration such as 500ms, 30s, 1h30m or 7d"))
}

/// Deserializes a duration from a string in a configuration file.
pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
    deserializer.deserialize_str(ParseVisitor {
        parse,
        form: EXPECTED_FORMAT,
    })
}

/// Formats a duration in a form that [`parse`] accepts, such as `1h30m`.
pub fn show(length: Duration) -> String {
    let mut left = u64::try_from(length.as_millis()).unwrap_or(u64::MAX);
    if length.is_zero() {
        return "0s".to_owned();
    }
    if Duration::from_millis(left) != length {
        return format!("{length:?}");
    }
    let mut text = String::new();
    for (name, unit) in UNITS {
        if left >= unit {
            text = format!("{text}{}{name}", left / unit);
            left %= unit;
        }
    }
    text
}

/// Parses a sequence of integers with short unit suffixes, in any order.
fn parse_short_form(text: &str) -> Option<Duration> {
    let mut rest = text.trim();
    let mut total = None;
    while !rest.is_empty() {
        let digits = rest.bytes().take_while(u8::is_ascii_digit).count();
        let number: u64 = rest[..digits].parse().ok()?;
        rest = &rest[digits..];
        let letters = rest.bytes().take_while(u8::is_ascii_alphabetic).count();
        let (_, unit) = UNITS.iter().find(|(name, _)| *name == &rest[..letters])?;
        rest = &rest[letters..];
        total = Some(number.checked_mul(*unit)?.checked_add(total.unwrap_or(0))?);
    }
    total.map(Duration::from_millis)
}

fn parse_long_form(text: &str) -> Option<Duration> {
    let span: Span = text.trim().parse().ok()?;
    let length = span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?;
    Duration::try_from(length).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_short_long_and_iso_durations() {
        let check = |text, ms: u64| assert_eq!(parse(text), Ok(Duration::from_millis(ms)), "{text:?}");
        check("5s", 5_000);
        check("250ms", 250);
        check("1m30s", 90_000);
        check("30s1m", 90_000);
        check("2h", 7_200_000);
        check("7d", 604_800_000);
        check("0s", 0);
        check("1m 30s", 90_000);
        check("1.5h", 5_400_000);
        check("10 seconds", 10_000);
        check("PT90S", 90_000);
        assert_eq!(parse("50us"), Ok(Duration::from_micros(50)));
    }

    #[test]
    fn invalid_duration_error_shows_examples() {
        for wrong in [
            "",
            " ",
            "90",
            "s",
            "-5s",
            "5y",
            "2 months",
            "5ß",
            "soon",
            "99999999999999999999s",
            "18446744073709551615d",
        ] {
            let error = parse(wrong).unwrap_err();
            assert!(
                error.starts_with(&format!("{wrong:?} is not a duration such as 500ms")),
                "{error}"
            );
        }
    }

    #[test]
    fn formatted_durations_round_trip() {
        let check = |ms, text: &str| {
            let length = Duration::from_millis(ms);
            assert_eq!((show(length).as_str(), parse(text)), (text, Ok(length)));
        };
        check(0, "0s");
        check(250, "250ms");
        check(1_500, "1s500ms");
        check(5_400_000, "1h30m");
        check(604_800_000, "7d");
        assert_eq!(parse(&show(Duration::from_micros(50))), Ok(Duration::from_micros(50)));
    }
}
