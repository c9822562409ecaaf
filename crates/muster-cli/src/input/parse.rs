//! Parsers for command-line values such as durations, timestamps, rates and sizes.

use std::ops::RangeInclusive;
use std::time::{Duration, SystemTime};

use clap::builder::RangedI64ValueParser;
use muster_client::{CatchUp, JobState, OrderingPolicy, Overlap, PriorityOrder, RateLimit};
use muster_server::ranges::{DISK_PERCENT, RATE_COUNT};

/// Returns a parser for a number in `range`.
pub(crate) fn number(range: RangeInclusive<u32>) -> RangedI64ValueParser<u32> {
    let (least, most) = range.into_inner();
    clap::value_parser!(u32).range(i64::from(least)..=i64::from(most))
}

/// Parses a duration, such as `5s`, `1m30s`, `250ms` or `2d`.
pub(crate) fn duration(text: &str) -> Result<Duration, String> {
    muster_text::duration::parse(text)
}

/// Parses a name that is safe to use in a file name.
pub(crate) fn file_name(text: &str) -> Result<String, String> {
    let known = |letter: char| letter.is_ascii_alphanumeric() || matches!(letter, '.' | '_' | '-');
    let is_name = (1..=64).contains(&text.len()) && text.chars().all(known) && !text.starts_with('.');
    let wrong = || "must consist of 1 to 64 letters, digits and . _ -, and must not start with a dot".to_owned();
    is_name.then(|| text.to_owned()).ok_or_else(wrong)
}

/// Parses an RFC 3339 timestamp, such as `2026-01-31T08:00:00Z`.
pub(crate) fn instant(text: &str) -> Result<SystemTime, String> {
    text.parse::<jiff::Timestamp>()
        .and_then(SystemTime::try_from)
        .map_err(|error| format!("{text:?} is not a timestamp like 2026-01-31T08:00:00Z: {error}"))
}

/// Parses a time in the past: either a timestamp, as [`instant`] does, or an age such as `7d`.
pub(crate) fn past(text: &str) -> Result<SystemTime, String> {
    let ago = duration(text).ok().and_then(|ago| SystemTime::now().checked_sub(ago));
    ago.map_or_else(
        || {
            instant(text).map_err(|_| {
                format!("{text:?} is neither a timestamp like 2026-01-31T08:00:00Z nor a duration like 7d")
            })
        },
        Ok,
    )
}

/// Parses a rate as a count per period, such as `100/s`, `30/m` or `5/10s`.
pub(crate) fn rate(text: &str) -> Result<RateLimit, String> {
    let wrong = || {
        let (least, most) = RATE_COUNT.into_inner();
        format!("{text:?} is not a rate like 100/s, 30/m or 5/10s with a count from {least} to {most}")
    };
    let (count, period) = text.split_once('/').ok_or_else(wrong)?;
    let count = count
        .trim()
        .parse::<u32>()
        .ok()
        .filter(|count| RATE_COUNT.contains(count))
        .ok_or_else(wrong)?;
    let period = period.trim();
    let period = if period.starts_with(|c: char| c.is_ascii_digit()) {
        duration(period).map_err(|_| wrong())?
    } else {
        duration(&format!("1{period}")).map_err(|_| wrong())?
    };
    if period.is_zero() {
        return Err(wrong());
    }
    Ok(RateLimit {
        count,
        period,
        burst: 0,
    })
}

/// Parses a limit key (the name of a rate-limited resource), optionally with the tokens that each start uses: `KEY` or
/// `3*KEY`.
pub(crate) fn limit_key(text: &str) -> Result<(String, u32), String> {
    let (cost, key) = match text.split_once('*') {
        Some((cost, key)) => (cost.parse().unwrap_or(0), key),
        None => (1, text),
    };
    if cost == 0 || key.is_empty() {
        return Err(format!("{text:?} is not a key like stripe:acct_7 or 3*stripe:acct_7"));
    }
    Ok((key.to_owned(), cost))
}

/// Parses a job tag.
pub(crate) fn tag(text: &str) -> Result<String, String> {
    if text.trim().is_empty() || text.contains(',') {
        return Err(format!(
            "{text:?} is not a valid tag; a tag must not be empty or contain commas"
        ));
    }
    Ok(text.trim().to_owned())
}

/// Parses a whole percentage, with or without the percent sign.
pub(crate) fn percent(text: &str) -> Result<u32, String> {
    let number = text.strip_suffix('%').unwrap_or(text).parse().ok();
    number
        .filter(|number| *number <= 100)
        .ok_or_else(|| format!("{text:?} is not a whole percentage from 0 to 100"))
}

/// Parses a whole percentage that a rate must exceed. No rate can exceed 100.
pub(crate) fn percent_threshold(text: &str) -> Result<u32, String> {
    percent(text)
        .ok()
        .filter(|number| *number < 100)
        .ok_or_else(|| format!("{text:?} is not a whole percentage from 0 to 99"))
}

/// Parses a state from which a job can be redriven.
pub(crate) fn redrivable_state(text: &str) -> Result<JobState, String> {
    match text.parse() {
        Ok(state @ (JobState::Dead | JobState::Cancelled | JobState::Expired)) => Ok(state),
        _ => Err(format!("expected dead, cancelled or expired, but got {text:?}")),
    }
}

/// Parses a label of the form `KEY=VALUE`.
pub(crate) fn label(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.is_empty() => Ok((key.to_owned(), value.to_owned())),
        _ => Err(format!("{text:?} is not a label like gpu=a100")),
    }
}

/// Parses how priority affects job order: `strict`, `fifo`, or the waiting time that equals one priority level.
pub(crate) fn priority_order(text: &str) -> Result<PriorityOrder, String> {
    match text {
        "strict" => Ok(PriorityOrder::Strict),
        "fifo" => Ok(PriorityOrder::Fifo),
        text => duration(text)
            .map(PriorityOrder::Aging)
            .map_err(|_| format!("expected strict, fifo or a duration like 30s, but got {text:?}")),
    }
}

/// Parses a schedule's overlap policy, which decides what happens if the previous run has not finished.
pub(crate) fn overlap(text: &str) -> Result<Overlap, String> {
    let known = Overlap::ALL.into_iter().find(|(_, name)| *name == text);
    let names = || Overlap::ALL.map(|(_, name)| name).join(", ");
    known
        .map(|(overlap, _)| overlap)
        .ok_or_else(|| format!("{text:?} is not one of: {}", names()))
}

/// Parses the policy that decides which missed runs of a schedule are made up: `none`, `last`, `last:2h` or `all:10`.
pub(crate) fn catch_up(text: &str) -> Result<CatchUp, String> {
    let wrong = || format!("expected none, last, last:DURATION or all:NUMBER, but got {text:?}");
    match text.split_once(':') {
        None if text == "none" => Ok(CatchUp::None),
        None if text == "last" => Ok(CatchUp::Last(Duration::from_hours(1))),
        Some(("last", within)) => duration(within).map(CatchUp::Last).map_err(|_| wrong()),
        Some(("all", max)) => max.parse().map(CatchUp::All).map_err(|_| wrong()),
        _ => Err(wrong()),
    }
}

/// Parses whether later jobs with the same ordering key continue (`skip-dead`) or wait (`strict`) after a job becomes
/// dead.
pub(crate) fn ordering(text: &str) -> Result<OrderingPolicy, String> {
    match text {
        "skip-dead" | "skip_dead" => Ok(OrderingPolicy::SkipDead),
        "strict" => Ok(OrderingPolicy::Strict),
        _ => Err(format!("expected skip-dead or strict, but got {text:?}")),
    }
}

/// Parses a size that fits into a `u32`, such as `65536`, `64KiB` or `8MiB`.
pub(crate) fn size(text: &str) -> Result<u32, String> {
    u32::try_from(bytes(text)?).map_err(|_| format!("{text:?} is too large; use a size like 4095MiB or less"))
}

/// Parses a size with a unit, or a plain number of bytes.
pub(crate) fn bytes(text: &str) -> Result<u64, String> {
    text.trim().parse().or_else(|_| muster_text::size::parse(text))
}

/// Parses a positive limit, or `none`, which is returned as 0.
pub(crate) fn bound(text: &str) -> Result<u64, String> {
    match text.trim() {
        "none" => Ok(0),
        number => number
            .parse::<u64>()
            .ok()
            .filter(|bound| *bound > 0)
            .ok_or_else(|| format!("expected a positive number or none, but got {text:?}")),
    }
}

/// Parses a size limit such as `512MiB` or `20GiB`, or `none`, which is returned as 0.
pub(crate) fn bytes_bound(text: &str) -> Result<u64, String> {
    if text.trim() == "none" {
        return Ok(0);
    }
    bytes(text)
        .ok()
        .filter(|bytes| *bytes > 0)
        .ok_or_else(|| format!("expected a size like 512MiB or 20GiB, or none, but got {text:?}"))
}

/// Parses a percentage of a disk from 1 to 90, or `none`, which is returned as 0.
pub(crate) fn percent_bound(text: &str) -> Result<u32, String> {
    if text.trim() == "none" {
        return Ok(0);
    }
    let percent = text
        .trim()
        .parse()
        .ok()
        .filter(|percent| DISK_PERCENT.contains(percent));
    percent.ok_or_else(|| format!("expected a number from 1 to 90, or none, but got {text:?}"))
}

/// Parses a burst size, or `none`, which is returned as 0 and makes the burst equal to the rate's count.
pub(crate) fn burst_bound(text: &str) -> Result<u32, String> {
    if text.trim() == "none" {
        return Ok(0);
    }
    let burst = text.trim().parse().ok().filter(|burst| RATE_COUNT.contains(burst));
    burst.ok_or_else(|| format!("expected a number in {RATE_COUNT:?}, or none, but got {text:?}"))
}

/// Parses a rate limit, or `none`, which is returned as a rate with a count of 0.
pub(crate) fn rate_bound(text: &str) -> Result<RateLimit, String> {
    if text.trim() != "none" {
        return rate(text);
    }
    Ok(RateLimit {
        count: 0,
        period: Duration::from_secs(1),
        burst: 0,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_names_cannot_escape_their_directory() {
        for good in ["billing", "a.b_c-1"] {
            assert_eq!(file_name(good).as_deref(), Ok(good));
        }
        for bad in ["", "../ca", ".hidden", "a/b", "ä"] {
            assert!(file_name(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn parses_rates() {
        let limit = |count, ms| RateLimit {
            count,
            period: Duration::from_millis(ms),
            burst: 0,
        };
        assert_eq!(rate("100/s"), Ok(limit(100, 1_000)));
        assert_eq!(rate("30/m"), Ok(limit(30, 60_000)));
        assert_eq!(rate("5/10s"), Ok(limit(5, 10_000)));
        for wrong in ["", "100", "/s", "0/s", "5/", "5/0s", "5/year", "-1/s"] {
            assert!(rate(wrong).is_err(), "{wrong:?}");
        }
    }

    #[test]
    fn parses_limit_keys() {
        assert_eq!(limit_key("a:b"), Ok(("a:b".to_owned(), 1)));
        assert_eq!(limit_key("3*a"), Ok(("a".to_owned(), 3)));
        for wrong in ["", "3*", "0*a", "x*a", "*a", "-1*a", "a*"] {
            assert!(limit_key(wrong).is_err(), "{wrong:?}");
        }
        assert!(ordering("strict").is_ok() && ordering("loose").is_err());
    }

    #[test]
    fn parses_labels() {
        let pair = |key: &str, value: &str| Ok((key.to_owned(), value.to_owned()));
        assert_eq!(label("gpu=a100"), pair("gpu", "a100"));
        assert_eq!(label("gpu="), pair("gpu", ""));
        assert_eq!(label("path=a=b"), pair("path", "a=b"), "the first one divides");
        for wrong in ["", "gpu", "=a100"] {
            assert!(label(wrong).is_err(), "{wrong:?}");
        }
    }

    #[test]
    fn parses_priority_orders() {
        assert_eq!(priority_order("strict"), Ok(PriorityOrder::Strict));
        assert_eq!(priority_order("fifo"), Ok(PriorityOrder::Fifo));
        let aging = PriorityOrder::Aging(Duration::from_secs(90));
        assert_eq!(priority_order("1m30s"), Ok(aging));
        for wrong in ["", "aging", "30", "Strict", "-1s"] {
            assert!(priority_order(wrong).is_err(), "{wrong:?}");
        }
    }

    #[test]
    fn parses_sizes() {
        assert_eq!(
            (size("17"), size("64KiB"), size("8MiB")),
            (Ok(17), Ok(65_536), Ok(8 << 20))
        );
        for wrong in ["", "MiB", "8MB", "5GiB", "4294967295KiB", "-1"] {
            assert!(size(wrong).is_err(), "{wrong:?}");
        }
    }

    #[test]
    fn parses_limits_or_none() {
        assert_eq!((bound("17"), bound("none")), (Ok(17), Ok(0)));
        assert_eq!(
            (bytes_bound("20GiB"), bytes_bound("512MiB"), bytes_bound("none")),
            (Ok(20 << 30), Ok(512 << 20), Ok(0))
        );
        assert_eq!(rate_bound("none").map(|rate| rate.count), Ok(0));
        assert_eq!(rate_bound("5/10s"), rate("5/10s"));
        assert_eq!((burst_bound("20"), burst_bound("none")), (Ok(20), Ok(0)));
        for wrong in ["", "0", "-1", "many", "0B", "99999999999TiB"] {
            assert!(
                bound(wrong).is_err() && bytes_bound(wrong).is_err() && rate_bound(wrong).is_err(),
                "{wrong:?}"
            );
            assert!(burst_bound(wrong).is_err(), "{wrong:?}");
        }
    }

    #[test]
    fn parses_timestamps() {
        assert_eq!(
            instant("1970-01-01T00:00:01Z"),
            Ok(SystemTime::UNIX_EPOCH + Duration::from_secs(1))
        );
        assert!(instant("tomorrow").is_err());
    }
}
