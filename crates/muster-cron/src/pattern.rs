//! Parses cron patterns, including the spellings that other schedulers use, and describes them in words.
//!
//! `croner` evaluates the patterns. Spellings that it rejects are rewritten first: `5/15`, wrapping ranges such as `FRI-MON`, full
//! names, and a seventh field that matches every year.

use croner::Cron;
use croner::parser::{CronParser, Seconds, Year};

/// Describes one field of a cron pattern, such as the minute or the month, and the values that it accepts.
struct Field {
    name: &'static str,
    min: u32,
    max: u32,
    /// The names that a cron pattern can use for this field's values, such as month names, starting at `min`. Empty for
    /// numeric fields.
    names: &'static [&'static str],
    /// The accepted values, for error messages.
    allowed: &'static str,
}

const fn numeric(name: &'static str, min: u32, max: u32, allowed: &'static str) -> Field {
    Field {
        name,
        min,
        max,
        names: &[],
        allowed,
    }
}

const FIELDS: [Field; 6] = [
    numeric("second", 0, 59, "0 to 59"),
    numeric("minute", 0, 59, "0 to 59"),
    numeric("hour", 0, 23, "0 to 23"),
    numeric("day of month", 1, 31, "1 to 31, L, LW, or a day followed by W"),
    Field {
        names: &[
            "JANUARY",
            "FEBRUARY",
            "MARCH",
            "APRIL",
            "MAY",
            "JUNE",
            "JULY",
            "AUGUST",
            "SEPTEMBER",
            "OCTOBER",
            "NOVEMBER",
            "DECEMBER",
        ],
        ..numeric("month", 1, 12, "1 to 12 or JAN to DEC")
    },
    Field {
        names: &[
            "SUNDAY",
            "MONDAY",
            "TUESDAY",
            "WEDNESDAY",
            "THURSDAY",
            "FRIDAY",
            "SATURDAY",
        ],
        ..numeric(
            "day of week",
            0,
            6,
            "0 to 7 or SUN to SAT, optionally followed by L or by #1 to #5",
        )
    },
];

const FORM: &str = "five fields, or six with seconds first, such as `0 2 * * MON-FRI`";
const NO_YEAR: &str = "a pattern without a year; limit the schedule with --start and --end (starts_at and ends_at)";

/// A human-readable description of a cron pattern.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Description {
    /// When the pattern fires, for example "At 09:00, on Monday".
    pub text: String,
    /// Ways in which the pattern may not mean what its author intended.
    pub warnings: Vec<String>,
}

/// Describes a cron pattern in words, with warnings about likely mistakes. Returns `None` if the pattern is invalid.
pub fn describe(text: &str) -> Option<Description> {
    let cron = parse(text).ok()?;
    let mut warnings = Vec::new();
    let parsed = &cron.pattern;
    if !parsed.is_dom_wildcard() && !parsed.is_dow_wildcard() && !parsed.matches_dom_and_dow() {
        let warning = "day of month and day of week are both set, so the schedule runs when either matches; to require both, \
                       put + before the day of week, as in `0 9 1-7 * +MON`";
        warnings.push(warning.to_owned());
    }
    if let Ok(fields) = split(text) {
        let mut weekdays = fields[5].split([',', '-']);
        if fields[3] == "?" && weekdays.any(|day| day.starts_with(|first: char| first.is_ascii_digit())) {
            let warning = "in Muster, day of week 1 is Monday, but in Quartz and EventBridge it is Sunday; write names such as \
                           MON-FRI to avoid the ambiguity";
            warnings.push(warning.to_owned());
        }
        for (field, text) in FIELDS.iter().zip(fields) {
            let step = text.rsplit_once('/').and_then(|(_, step)| step.parse::<u32>().ok());
            if step.is_some_and(|step| step > field.max - field.min + 1) {
                let name = field.name;
                warnings.push(format!(
                    "the step in `{text}` exceeds the range of the {name} field, so it matches only its first value; for an \
                     interval, use --every"
                ));
            }
        }
    }
    let text = cron.describe().trim_end_matches('.').to_owned();
    Some(Description { text, warnings })
}

/// Returns true if the cron pattern is valid but release 0.2 cannot parse it. Such a pattern must not be stored while a
/// node of that release could become the leader.
pub fn needs_third_release(text: &str) -> bool {
    strict(text).is_none() && parse(text).is_ok()
}

/// Parses a cron pattern. The error describes what is allowed instead.
pub(crate) fn parse(text: &str) -> Result<Cron, String> {
    if let Some(cron) = strict(text) {
        return Ok(cron);
    }
    let mut rewritten = Vec::new();
    for (position, (field, text)) in FIELDS.iter().zip(split(text)?).enumerate() {
        let mut alone = ["*"; 6];
        let usual = field.rewrite(&text.to_ascii_uppercase());
        alone[position] = &usual;
        if strict(&alone.join(" ")).is_none() {
            return Err(field.explain(text));
        }
        rewritten.push(usual);
    }
    strict(&rewritten.join(" ")).ok_or_else(|| FORM.to_owned())
}

fn strict(text: &str) -> Option<Cron> {
    let parser = CronParser::builder().seconds(Seconds::Optional).year(Year::Disallowed);
    parser.build().parse(text).ok()
}

/// Splits a cron pattern into six fields, starting with the seconds.
fn split(text: &str) -> Result<[&str; 6], String> {
    let fields: Vec<&str> = text.split_whitespace().collect();
    let first = fields
        .first()
        .map_or_else(String::new, |first| first.to_ascii_uppercase());
    if first == "@EVERY" || first.starts_with("RATE(") {
        return Err(
            "a cron pattern; for an interval, use --every (the field `every`) instead, as in --every 5m".to_owned(),
        );
    } else if first.starts_with("CRON_TZ=") || first.starts_with("TZ=") {
        return Err("a pattern without a time zone; set the zone with --zone (the field `zone`)".to_owned());
    } else if first.starts_with('@') {
        return Err(format!("@yearly, @monthly, @weekly, @daily, @hourly, or {FORM}"));
    }
    match fields[..] {
        [minute, hour, day, month, weekday] => Ok(["0", minute, hour, day, month, weekday]),
        [_, _, "?", _, _, _] | [_, _, _, _, "?", _] => Err(format!(
            "{FORM}; in an EventBridge pattern, remove the last field (the year) and write weekdays as names"
        )),
        [second, minute, hour, day, month, weekday] | [second, minute, hour, day, month, weekday, "*" | "?"] => {
            Ok([second, minute, hour, day, month, weekday])
        }
        [_, _, _, _, _, _, _] => Err(NO_YEAR.to_owned()),
        _ => Err(format!("{FORM} (this pattern has {})", fields.len())),
    }
}

impl Field {
    /// Rewrites one field of a cron pattern in the syntax that the `croner` library accepts. List items that are not
    /// understood are left unchanged.
    fn rewrite(&self, text: &str) -> String {
        let (both_days, list) = text.strip_prefix('+').map_or(("", text), |list| ("+", list));
        let items = list
            .split(',')
            .map(|item| self.rewrite_item(item).unwrap_or_else(|| item.to_owned()));
        format!("{both_days}{}", items.collect::<Vec<_>>().join(","))
    }

    fn rewrite_item(&self, item: &str) -> Option<String> {
        let (range, step) = match item.split_once('/') {
            Some((range, step)) => (range, Some(step.parse::<usize>().ok().filter(|step| *step > 0)?)),
            None => (item, None),
        };
        let (first, last) = match (range.split_once('-'), step) {
            (Some((first, last)), _) => (self.value(first)?, self.value(last)?),
            (None, Some(step)) if range.is_empty() => return Some(format!("*/{step}")),
            (None, Some(_)) => (self.value(range)?, self.max),
            (None, None) => return Some(self.value(range)?.to_string()),
        };
        // Sunday is both 0 and 7.
        let first = if first > self.max && last <= self.max {
            self.min
        } else {
            first
        };
        if first <= last {
            return Some(step.map_or_else(|| format!("{first}-{last}"), |step| format!("{first}-{last}/{step}")));
        }
        let wrapped = (first..=self.max).chain(self.min..=last).step_by(step.unwrap_or(1));
        Some(wrapped.map(|value| value.to_string()).collect::<Vec<_>>().join(","))
    }

    fn value(&self, text: &str) -> Option<u32> {
        let max = if self.names.len() == 7 { 7 } else { self.max };
        let named = (self.min..)
            .zip(self.names)
            .find(|(_, name)| **name == text || name[..3] == *text);
        let value = named.map(|(value, _)| value).or_else(|| text.parse().ok());
        value.filter(|value| (self.min..=max).contains(value))
    }

    fn explain(&self, text: &str) -> String {
        let Self { name, allowed, .. } = self;
        let start = text.split(['(', '/', ',']).next().unwrap_or_default();
        if start.eq_ignore_ascii_case("H") || start.eq_ignore_ascii_case("R") || text.contains('~') {
            return format!(
                "a fixed {name} instead of `{text}`; to spread start times, use --jitter (the field `jitter`)"
            );
        }
        format!(
            "a pattern with a valid {name} field: {name} must be {allowed} (or a list, range or step), not `{text}`"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values(text: &str) -> [Vec<u16>; 6] {
        let parsed = parse(text).unwrap().pattern;
        [
            parsed.seconds,
            parsed.minutes,
            parsed.hours,
            parsed.days,
            parsed.months,
            parsed.days_of_week,
        ]
        .map(|field| field.values())
    }

    #[test]
    fn spellings_of_other_schedulers_match_the_same_times() {
        for (other, plain) in [
            ("0/15 * * * *", "0,15,30,45 * * * *"),
            ("5/15 * * * *", "5,20,35,50 * * * *"),
            ("/20 * * * *", "0,20,40 * * * *"),
            ("0 0/5 * * * ?", "*/5 * * * *"),
            ("0 0 12 * * ? *", "0 12 * * *"),
            ("0 22-2 * * *", "0 22,23,0,1,2 * * *"),
            ("0 21-3/2 * * *", "0 21,23,1,3 * * *"),
            ("0 0 30-2 * *", "0 0 30,31,1,2 * *"),
            ("0 0 * * fri-mon", "0 0 * * 5,6,0,1"),
            ("0 0 * * FRI-TUE/2", "0 0 * * 5,0,2"),
            ("0 0 * * 7-2", "0 0 * * 0,1,2"),
            ("0/30 0 * * SAT-SUN", "0,30 0 * * 6,0"),
            ("0/30 0 * * 5-7", "0,30 0 * * 5,6,0"),
            ("0 0 * * MON/2", "0 0 * * 1,3,5"),
            ("0 0 1 NOV-FEB *", "0 0 1 11,12,1,2 *"),
            ("0 0 * january monday", "0 0 * 1 1"),
        ] {
            assert_eq!(values(other), values(plain), "{other}");
            assert!(needs_third_release(other) && !needs_third_release(plain), "{other}");
        }
        assert!(parse("0 9 1-7 * +FRI-MON").unwrap().pattern.matches_dom_and_dow());
    }

    /// Patterns are stored as text, so every release must accept the same ones. Later versions of `croner` differ in
    /// these.
    #[test]
    fn accepted_patterns_match_the_previous_release() {
        for pattern in ["0 0 * * 5#2L", "0 0 * * 5LL"] {
            assert!(parse(pattern).is_ok(), "{pattern}");
        }
        for pattern in ["0 0 * * 5-6L", "0 0 * * MON-FRIL"] {
            assert!(parse(pattern).is_err(), "{pattern}");
        }
    }

    #[test]
    fn errors_name_the_field_or_the_alternative() {
        for (pattern, expected) in [
            ("@every 5m", "--every"),
            ("rate(5 minutes)", "--every"),
            ("CRON_TZ=Europe/Berlin 0 2 * * *", "--zone"),
            ("H 2 * * *", "--jitter"),
            ("0 H(0-7) * * *", "--jitter"),
            ("0 24 * * *", "hour must be 0 to 23"),
            ("0 24-2 * * *", "hour must be 0 to 23"),
            ("*/0 * * * *", "minute must be 0 to 59"),
            ("0 0 0 * *", "day of month must be 1 to 31"),
            ("0 0 * * 8", "day of week must be 0 to 7"),
            ("0 0 12 * * ? 2027", "--start"),
            ("0 12 * * ? *", "EventBridge"),
            ("@reboot", "@daily"),
            ("0 2 * *", "this pattern has 4"),
        ] {
            let error = parse(pattern).unwrap_err();
            assert!(error.contains(expected), "{pattern}: {error}");
        }
    }

    #[test]
    fn ambiguous_patterns_produce_warning() {
        let quartz = describe("0 0 9 ? * 2-6").unwrap();
        assert_eq!(
            quartz.text,
            "At 09:00, on Tuesday, Wednesday, Thursday, Friday, and Saturday"
        );
        for (pattern, expected) in [
            ("0 0 9 ? * 2-6", "Quartz"),
            ("0 9 1-7 * MON", "+MON"),
            ("*/90 * * * *", "--every"),
        ] {
            let warnings = describe(pattern).unwrap().warnings;
            assert!(
                warnings.len() == 1 && warnings[0].contains(expected),
                "{pattern}: {warnings:?}"
            );
        }
        for pattern in ["0 9 1-7 * +MON", "0 0 9 ? * MON#2", "0 9 * * 1-5", "@daily"] {
            assert_eq!(describe(pattern).unwrap().warnings, [""; 0], "{pattern}");
        }
    }
}
