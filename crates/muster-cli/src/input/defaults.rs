//! Parses and formats the default job options of queues and kinds: `--max-attempts 5 --backoff none`.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use clap::Args;
use muster_client::{Backoff, ExtendedDefaults, JobDefaults, JobOption, OnConflict, Priority, UniqueUntil};
use muster_server::ranges;
use serde_json::{Value, json};

use crate::input::backoff;
use crate::input::parse;
use crate::input::unique;
use crate::output::json::millis;
use crate::output::table;

/// A command-line change to one default job option of a queue or kind: a new value, or the removal of the default.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Setting<T> {
    To(T),
    None,
}

/// Defaults for jobs that do not set these options. The value `none` removes a default.
#[derive(Args, Debug)]
#[group(required = true, multiple = true)]
pub struct DefaultsArgs {
    /// Maximum number of failed or timed-out attempts before a job is dead, up to 1,000
    #[arg(long, allow_negative_numbers = true, value_parser = or_none(count(ranges::ATTEMPTS)))]
    max_attempts: Option<Setting<u32>>,
    /// Maximum number of attempts lost to worker crashes before a job is dead, up to 100
    #[arg(long, allow_negative_numbers = true, value_parser = or_none(count(ranges::CRASHES)))]
    max_crashes: Option<Setting<u32>>,
    /// Delay between attempts: 10s, linear:2s:1m or exponential:2s:1h:20%
    #[arg(long, value_parser = or_none(backoff::parse))]
    backoff: Option<Setting<Backoff>>,
    /// Time limit for each attempt
    #[arg(long, value_parser = or_none(parse::duration))]
    attempt_timeout: Option<Setting<Duration>>,
    /// Expire jobs that do not start within this time of becoming available
    #[arg(long, value_parser = or_none(parse::duration))]
    expires_in: Option<Setting<Duration>>,
    /// End an attempt if its worker sends no heartbeat for this long
    #[arg(long, value_parser = or_none(parse::duration))]
    heartbeat_timeout: Option<Setting<Duration>>,
    /// Time limit for the whole job, measured from when it is enqueued and including all waits and attempts
    #[arg(long, value_parser = or_none(parse::duration))]
    deadline: Option<Setting<Duration>>,
    /// critical, high, normal, low or bulk
    #[arg(long, value_parser = or_none(priority))]
    priority: Option<Setting<Priority>>,
    /// Number of worker slots that each attempt occupies, up to 256
    #[arg(long, allow_negative_numbers = true, value_parser = or_none(count(ranges::SLOTS)))]
    slots: Option<Setting<u32>>,
    /// A label that the worker must have, in addition to the job's own; can be repeated, and replaces the previous list
    #[arg(long, value_name = "KEY=VALUE", value_parser = or_none(parse::label))]
    require: Vec<Setting<(String, String)>>,
    /// Prefer workers with this label; can be repeated, and replaces the previous list
    #[arg(long, value_name = "KEY=VALUE", value_parser = or_none(parse::label))]
    prefer: Vec<Setting<(String, String)>>,
    /// How long a job holds its unique key: until it has finished or started, or for a duration such as 1h
    #[arg(long, value_name = "finished|started|TIME", value_parser = or_none(unique::until))]
    unique_until: Option<Setting<UniqueUntil>>,
    /// What to do if another job holds the unique key: reject, return-existing, replace, debounce or supersede
    #[arg(long, value_name = "POLICY", value_parser = or_none(unique::on_conflict))]
    on_conflict: Option<Setting<OnConflict>>,
    /// Retain the results of a job's steps and the payloads of its signals after it has succeeded
    #[arg(long, value_name = "true|none", value_parser = or_none(only_true))]
    retain_steps: Option<Setting<()>>,
    /// Make a job dead when an attempt times out, instead of retrying it
    #[arg(long, value_name = "true|false|none", num_args = 0..=1, default_missing_value = "true")]
    #[arg(value_parser = or_none(boolean))]
    fail_on_timeout: Option<Setting<bool>>,
}

fn or_none<T>(
    parse: impl Fn(&str) -> Result<T, String> + Clone,
) -> impl Fn(&str) -> Result<Setting<T>, String> + Clone {
    move |text| match text {
        "none" => Ok(Setting::None),
        text => parse(text)
            .map(Setting::To)
            .map_err(|error| format!("{error}; to remove the default, use none")),
    }
}

fn count(range: RangeInclusive<u32>) -> impl Fn(&str) -> Result<u32, String> + Clone {
    move |text| match text.parse() {
        Ok(count) if range.contains(&count) => Ok(count),
        _ => Err(format!(
            "{text:?} is not a number from {} to {}",
            range.start(),
            range.end()
        )),
    }
}

fn priority(text: &str) -> Result<Priority, String> {
    text.parse().map_err(|error: muster_client::Error| error.to_string())
}

fn boolean(text: &str) -> Result<bool, String> {
    text.parse()
        .map_err(|_| format!("expected true or false, but got {text:?}"))
}

fn only_true(text: &str) -> Result<(), String> {
    (text == "true")
        .then_some(())
        .ok_or_else(|| format!("expected true, but got {text:?}"))
}

impl DefaultsArgs {
    /// Returns the defaults to set, and the options whose defaults are to be removed.
    pub(crate) fn split(self) -> (ExtendedDefaults, Vec<JobOption>) {
        let mut clear = Vec::new();
        let options = JobDefaults {
            max_attempts: pick(self.max_attempts, JobOption::MaxAttempts, &mut clear),
            max_crashes: pick(self.max_crashes, JobOption::MaxCrashes, &mut clear),
            backoff: pick(self.backoff, JobOption::Backoff, &mut clear),
            attempt_timeout: pick(self.attempt_timeout, JobOption::AttemptTimeout, &mut clear),
            expires_in: pick(self.expires_in, JobOption::ExpiresIn, &mut clear),
            heartbeat_timeout: pick(self.heartbeat_timeout, JobOption::HeartbeatTimeout, &mut clear),
            deadline: pick(self.deadline, JobOption::Deadline, &mut clear),
            priority: pick(self.priority, JobOption::Priority, &mut clear),
            slots: pick(self.slots, JobOption::Slots, &mut clear),
            required_labels: labels(self.require, JobOption::RequiredLabels, &mut clear),
            preferred_labels: labels(self.prefer, JobOption::PreferredLabels, &mut clear),
            unique_until: pick(self.unique_until, JobOption::UniqueUntil, &mut clear),
            on_conflict: pick(self.on_conflict, JobOption::OnConflict, &mut clear),
        };
        let mut set = ExtendedDefaults::from(options);
        set.retain_steps = pick(self.retain_steps, JobOption::RetainSteps, &mut clear).is_some();
        set.fail_on_timeout = pick(self.fail_on_timeout, JobOption::FailOnTimeout, &mut clear);
        (set, clear)
    }
}

fn pick<T>(given: Option<Setting<T>>, option: JobOption, clear: &mut Vec<JobOption>) -> Option<T> {
    match given? {
        Setting::To(value) => Some(value),
        Setting::None => {
            clear.push(option);
            None
        }
    }
}

fn labels(
    given: Vec<Setting<(String, String)>>,
    option: JobOption,
    clear: &mut Vec<JobOption>,
) -> BTreeMap<String, String> {
    let one = |label| pick(Some(label), option, clear);
    given.into_iter().filter_map(one).collect()
}

/// Formats the default job options of a queue or kind in command-line terms, such as `max-attempts 5, backoff 10s`.
/// Returns an empty string if there are none.
pub(crate) fn text(defaults: &JobDefaults) -> String {
    let count = |count: Option<u32>| count.map(|count| count.to_string());
    let time = |time: Option<Duration>| time.map(muster_text::duration::show);
    let labels = |labels: &BTreeMap<String, String>| (!labels.is_empty()).then(|| table::pairs(labels));
    let parts = [
        ("max-attempts", count(defaults.max_attempts)),
        ("max-crashes", count(defaults.max_crashes)),
        ("backoff", defaults.backoff.map(backoff::show)),
        ("attempt-timeout", time(defaults.attempt_timeout)),
        ("expires-in", time(defaults.expires_in)),
        ("heartbeat-timeout", time(defaults.heartbeat_timeout)),
        ("deadline", time(defaults.deadline)),
        ("priority", defaults.priority.map(|priority| priority.to_string())),
        ("slots", count(defaults.slots)),
        ("require", labels(&defaults.required_labels)),
        ("prefer", labels(&defaults.preferred_labels)),
        ("unique-until", defaults.unique_until.map(unique::show_until)),
        (
            "on-conflict",
            defaults.on_conflict.map(|policy| policy.as_str().replace('_', "-")),
        ),
    ];
    let given = parts
        .into_iter()
        .filter_map(|(name, value)| Some(format!("{name} {}", value?)));
    given.collect::<Vec<_>>().join(", ")
}

/// Like [`text`], but for all defaults.
pub(crate) fn full_text(all: &ExtendedDefaults) -> String {
    let parts = [
        Some(text(&all.options)).filter(|text| !text.is_empty()),
        all.retain_steps.then(|| "retain-steps true".to_owned()),
        all.fail_on_timeout.map(|fails| format!("fail-on-timeout {fails}")),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join(", ")
}

/// Formats the default job options of a queue or kind as JSON. Returns `null` if there are none.
pub(crate) fn json(defaults: &JobDefaults) -> Value {
    full_json(&defaults.clone().into())
}

/// Like [`json()`], but includes the defaults of release 0.5 that are set.
pub(crate) fn full_json(all: &ExtendedDefaults) -> Value {
    if *all == ExtendedDefaults::default() {
        return Value::Null;
    }
    let defaults = &all.options;
    let mut value = json!({
        "max_attempts": defaults.max_attempts,
        "max_crashes": defaults.max_crashes,
        "backoff": defaults.backoff.map(backoff::json),
        "attempt_timeout_ms": defaults.attempt_timeout.map(millis),
        "expires_in_ms": defaults.expires_in.map(millis),
        "heartbeat_timeout_ms": defaults.heartbeat_timeout.map(millis),
        "deadline_ms": defaults.deadline.map(millis),
        "priority": defaults.priority.map(Priority::as_str),
        "slots": defaults.slots,
        "required_labels": defaults.required_labels,
        "preferred_labels": defaults.preferred_labels,
        "unique_until": defaults.unique_until.map(unique::show_until),
        "on_conflict": defaults.on_conflict.map(OnConflict::as_str),
    });
    if all.retain_steps {
        value["retain_steps"] = json!(true);
    }
    if let Some(fails) = all.fail_on_timeout {
        value["fail_on_timeout"] = json!(fails);
    }
    value
}

/// Describes all defaults of the queue or kind `what`, as confirmation after a change.
pub(crate) fn summary(what: &str, defaults: &ExtendedDefaults) -> String {
    match full_text(defaults) {
        none if none.is_empty() => format!("{what} has no defaults"),
        some => format!("defaults of {what}: {some}"),
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        defaults: DefaultsArgs,
    }

    #[test]
    fn defaults_can_be_set_and_cleared() {
        let line =
            "x --max-attempts 5 --backoff none --priority low --attempt-timeout 2h --require gpu=a100 --prefer none";
        let Ok(line) = Line::try_parse_from(line.split(' ')) else {
            panic!("valid");
        };
        let (set, clear) = line.defaults.split();
        assert_eq!(clear, [JobOption::Backoff, JobOption::PreferredLabels]);
        let expected = "max-attempts 5, attempt-timeout 2h, priority low, require gpu=a100";
        assert_eq!(text(&set.options), expected);
        assert_eq!(
            summary("queue mail", &set),
            format!("defaults of queue mail: {expected}")
        );
        assert_eq!(json(&set.options)["attempt_timeout_ms"], 7_200_000);
        assert_eq!(json(&JobDefaults::default()), Value::Null);
        for wrong in ["x", "x --max-attempts 0", "x --priority urgent", "x --require gpu"] {
            assert!(Line::try_parse_from(wrong.split(' ')).is_err(), "{wrong}");
        }
    }
}
