//! Converts between timestamps and local times.

use jiff::Timestamp as Instant;
use jiff::civil::{Date, DateTime};
use jiff::tz::{AmbiguousOffset, Offset, TimeZone};
use muster_core::ranges::CALENDAR_DAYS_MAX;
use muster_core::{Day, Timestamp, is_name};

use crate::zone::zone;

/// Converts a timestamp to an `Instant`. Returns `None` after the year 9999.
pub(crate) fn instant(at: Timestamp) -> Option<Instant> {
    Instant::from_millisecond(i64::try_from(at).ok()?).ok()
}

/// Converts an `Instant` to a timestamp. Returns `None` before 1970.
pub(crate) fn millis(at: Instant) -> Option<Timestamp> {
    u64::try_from(at.as_millisecond()).ok()
}

/// Returns the first occurrence of the local time `shown`. If the clocks skip that time, returns the end of the gap.
pub(crate) fn first_instant(zone: &TimeZone, shown: DateTime) -> Option<Instant> {
    match zone.to_ambiguous_timestamp(shown).offset() {
        AmbiguousOffset::Unambiguous { offset } | AmbiguousOffset::Fold { before: offset, .. } => {
            offset.to_timestamp(shown).ok()
        }
        AmbiguousOffset::Gap { after, .. } => {
            // With the offset that applies after the gap, the skipped time falls before the transition.
            let before = after.to_timestamp(shown).ok()?;
            Some(zone.following(before).next()?.timestamp())
        }
    }
}

/// Returns the local date in `zone` at the time `at`, as days since 1970.
pub(crate) fn day(zone: &TimeZone, at: Instant) -> Option<Day> {
    let midnight = zone.to_datetime(at).start_of_day();
    let seconds = Offset::UTC.to_timestamp(midnight).ok()?.as_second();
    Day::try_from(seconds.div_euclid(86_400)).ok()
}

/// Returns the start of the local day after `at`.
pub(crate) fn next_day(zone: &TimeZone, at: Instant) -> Option<Instant> {
    first_instant(zone, zone.to_datetime(at).start_of_day().tomorrow().ok()?)
}

/// Parses a date such as `2026-12-25`.
pub fn day_of(text: &str) -> Option<Day> {
    let date: Date = text.parse().ok()?;
    let midnight = Offset::UTC.to_timestamp(date.at(0, 0, 0, 0)).ok()?;
    Day::try_from(midnight.as_second().div_euclid(86_400)).ok()
}

/// Validates a calendar (a named list of dates on which schedules do not run) as the cluster would, and returns its
/// dates sorted and without duplicates.
pub fn calendar_days(name: &str, days: &[String]) -> Result<Vec<String>, String> {
    if !is_name(name) {
        return Err("the name must have 1 to 128 characters from A-Z a-z 0-9 . _ -".to_owned());
    }
    let parse = |text: &String| day_of(text).ok_or_else(|| format!("{text:?} is not a date like 2026-12-25"));
    let days = days
        .iter()
        .map(parse)
        .collect::<Result<std::collections::BTreeSet<Day>, _>>()?;
    if days.len() > CALENDAR_DAYS_MAX {
        return Err(format!(
            "it has {} days, and the limit is {CALENDAR_DAYS_MAX}",
            days.len()
        ));
    }
    Ok(days.into_iter().map(day_text).collect())
}

/// Formats a day as `2026-12-25`.
pub fn day_text(day: Day) -> String {
    let midnight = Instant::from_second(i64::from(day) * 86_400).unwrap_or_default();
    Offset::UTC.to_datetime(midnight).date().to_string()
}

/// Formats a timestamp as local time in the zone `name`, such as `2026-03-29T03:00:00+02:00`. Returns an empty string
/// after the year 9999 or for an unknown zone.
pub fn local_text(name: &str, at: Timestamp) -> String {
    let (Some(at), Some(zone)) = (instant(at), zone(name)) else {
        return String::new();
    };
    at.display_with_offset(zone.to_offset(at)).to_string()
}
