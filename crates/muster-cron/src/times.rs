//! Computes the times at which one schedule fires (its ticks).

use std::collections::VecDeque;
use std::sync::Arc;

use croner::Cron;
use jiff::Timestamp as Instant;
use jiff::tz::TimeZone;
use muster_core::ranges::OutOfRange;
use muster_core::{Day, Millis, ScheduleSpec, Timestamp, Timing};

use crate::local::{day, first_instant, instant, millis, next_day};
use crate::pattern::parse;
use crate::zone::zone;

/// How far back `latest` first searches for a schedule's most recent run times. Each further search goes four times as
/// far back.
const LOOK_BACK: Millis = 60_000;

/// A schedule with its pattern parsed and its time zone resolved.
#[derive(Debug)]
pub struct Times {
    pattern: Pattern,
    zone: TimeZone,
    starts_at: Timestamp,
    ends_at: Timestamp,
    except: Vec<Arc<[Day]>>,
}

#[derive(Debug)]
enum Pattern {
    /// A cron pattern that fires once for each matching wall-clock time, even if a daylight saving change repeats or
    /// skips that time.
    Fixed(Cron),
    /// A cron pattern that fires whenever the wall clock matches: twice for a time that a daylight saving change
    /// repeats, and never for one that it skips.
    Elapsed(Cron),
    Every(Millis),
}

impl Times {
    /// Parses a schedule. `except` holds the excluded days of each calendar that the schedule names.
    ///
    /// # Errors
    /// Fails if the pattern or the time zone is invalid. The error names the field.
    pub fn of(spec: &ScheduleSpec, except: Vec<Arc<[Day]>>) -> Result<Self, OutOfRange> {
        let unknown = || out_of_range("zone", &spec.zone, "an IANA time zone such as Europe/Berlin, or UTC");
        Ok(Self {
            pattern: match &spec.timing {
                Timing::Every { period } => Pattern::Every((*period).max(1)),
                Timing::Cron { pattern, rule_by_times } => parse_pattern(pattern, *rule_by_times)?,
            },
            zone: zone(&spec.zone).ok_or_else(unknown)?,
            starts_at: spec.starts_at,
            ends_at: spec.ends_at,
            except,
        })
    }

    /// Returns the first time after `after` at which the schedule fires, or `None` if there is none.
    pub fn after(&self, after: Timestamp) -> Option<Timestamp> {
        let mut after = after.max(self.starts_at.saturating_sub(1));
        loop {
            let found = self.matching(after)?;
            if self.ends_at != 0 && found >= self.ends_at {
                return None;
            }
            let Some(next_day) = self.skip_excluded_day(found) else {
                return Some(found);
            };
            after = next_day?.max(found + 1) - 1;
        }
    }

    /// Returns the last `max` times at which the schedule fires that are later than `after` and no later than `until`.
    pub fn latest(&self, after: Timestamp, until: Timestamp, max: usize) -> VecDeque<Timestamp> {
        let mut window = LOOK_BACK;
        loop {
            let from = until.saturating_sub(window).max(after);
            let mut found = VecDeque::new();
            let mut at = from;
            while let Some(next) = self.after(at).filter(|next| *next <= until) {
                if found.len() >= max {
                    found.pop_front();
                }
                found.push_back(next);
                at = next;
            }
            if found.len() >= max || from <= after {
                return found;
            }
            window = window.saturating_mul(4);
        }
    }

    /// Returns `None` if the schedule's calendars do not exclude the day that contains `at`. Otherwise, the inner value
    /// is the start of the next day, if there is one.
    #[allow(
        clippy::option_option,
        reason = "a day that is not left out, and one that nothing follows"
    )]
    fn skip_excluded_day(&self, at: Timestamp) -> Option<Option<Timestamp>> {
        if self.except.is_empty() {
            return None;
        }
        let at = instant(at)?;
        let day = day(&self.zone, at)?;
        let left_out = self.except.iter().any(|days| days.binary_search(&day).is_ok());
        left_out.then(|| millis(next_day(&self.zone, at)?))
    }

    fn matching(&self, after: Timestamp) -> Option<Timestamp> {
        match &self.pattern {
            Pattern::Every(period) => {
                let since = after.checked_sub(self.starts_at);
                let next = since.map_or(0, |since| (since / period + 1) * period);
                self.starts_at.checked_add(next)
            }
            Pattern::Fixed(cron) => millis(self.fixed(cron, instant(after)?)?),
            Pattern::Elapsed(cron) => millis(self.elapsed(cron, instant(after)?)?),
        }
    }

    /// Returns the next run time of a cron pattern that fires once per matching wall-clock time (`Fixed`). Wall-clock
    /// times have the same order as their first occurrences, so the first match after `after` is the result.
    fn fixed(&self, cron: &Cron, after: Instant) -> Option<Instant> {
        let mut wall_clock = self.zone.to_datetime(after);
        loop {
            wall_clock = cron.find_next_occurrence(&wall_clock, false).ok()?;
            let found = first_instant(&self.zone, wall_clock)?;
            if found > after {
                return Some(found);
            }
        }
    }

    /// Returns the next run time of a cron pattern that fires whenever the wall clock matches (`Elapsed`). The UTC
    /// offset is constant between two transitions, so the search covers one such interval at a time.
    fn elapsed(&self, cron: &Cron, after: Instant) -> Option<Instant> {
        let (mut from, mut inclusive) = (after, false);
        loop {
            let offset = self.zone.to_offset(from);
            let change = self.zone.following(from).next().map(|change| change.timestamp());
            let wall_clock = cron.find_next_occurrence(&offset.to_datetime(from), inclusive).ok()?;
            let found = offset.to_timestamp(wall_clock).ok()?;
            match change {
                Some(change) if change <= found => (from, inclusive) = (change, true),
                _ => return Some(found),
            }
        }
    }
}

fn parse_pattern(text: &str, rule_by_times: bool) -> Result<Pattern, OutOfRange> {
    let cron = parse(text).map_err(|allowed| out_of_range("cron", text, &allowed))?;
    let follows_elapsed_time = if rule_by_times {
        let fields = &cron.pattern;
        fields.hours.values().len() == 24 || fields.minutes.values().len() > 1 || fields.seconds.values().len() > 1
    } else {
        match text.split_whitespace().collect::<Vec<_>>()[..] {
            [_, hour, _, _, _] | [_, _, hour, _, _, _] => hour.starts_with('*') || hour == "0-23",
            _ => text.trim().eq_ignore_ascii_case("@hourly"),
        }
    };
    Ok(if follows_elapsed_time {
        Pattern::Elapsed(cron)
    } else {
        Pattern::Fixed(cron)
    })
}

fn out_of_range(field: &str, value: &str, allowed: &str) -> OutOfRange {
    OutOfRange {
        field: field.to_owned(),
        value: format!("{value:?}"),
        allowed: allowed.to_owned(),
    }
}

/// Rejects a schedule whose jitter exceeds the shortest interval between two of its run times. The check ignores the
/// time zone, calendars, start and end, so the result is the same all year.
///
/// # Errors
/// Fails if the jitter is too large or the pattern is invalid.
pub fn check_jitter(spec: &ScheduleSpec) -> Result<(), OutOfRange> {
    const TICKS_CHECKED: usize = 100;
    if spec.jitter == 0 {
        return Ok(());
    }
    let times = Times {
        zone: TimeZone::UTC,
        starts_at: 0,
        ends_at: 0,
        ..Times::of(spec, Vec::new())?
    };
    let instants = std::iter::successors(times.after(0), |last| times.after(*last));
    let instants: Vec<Timestamp> = instants.take(TICKS_CHECKED).collect();
    match instants.windows(2).map(|pair| pair[1] - pair[0]).min() {
        Some(gap) if spec.jitter > gap => {
            let allowed = format!("at most {gap} ms, the shortest interval between two ticks");
            Err(out_of_range("jitter", &format!("{} ms", spec.jitter), &allowed))
        }
        _ => Ok(()),
    }
}
