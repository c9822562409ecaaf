//! Schedules kept in a file.
//!
//! Its keys are the options of `muster schedule create`, and are read as those: so the file can say all that the command line can.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::SystemTime;

use clap::{Args, FromArgMatches};
use muster_client::Schedule;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::commands::Run;
use crate::commands::schedules::Described;
use crate::failure::Failure;
use crate::views::schedules;

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    #[serde(default)]
    schedule: BTreeMap<String, BTreeMap<String, toml::Value>>,
    #[serde(default)]
    calendar: BTreeMap<String, Vec<String>>,
}

/// What becomes of one schedule or calendar.
struct Change {
    name: String,
    what: String,
    next: String,
}

fn unreadable(file: &Path, why: impl ToString) -> Failure {
    Failure::usage(format!("read {}", file.display()), why.to_string())
}

/// A value as it is typed on the command line.
fn text(value: &toml::Value) -> String {
    match value {
        toml::Value::String(text) => text.clone(),
        toml::Value::Datetime(date) => date.to_string(),
        other => as_json(other),
    }
}

/// By hand, since serde makes an object of a date, and null of `nan` and `inf`. Those two stay, and are refused as no JSON.
fn as_json(value: &toml::Value) -> String {
    match value {
        toml::Value::String(_) | toml::Value::Datetime(_) => json!(text(value)).to_string(),
        toml::Value::Array(values) => format!("[{}]", values.iter().map(as_json).collect::<Vec<_>>().join(",")),
        toml::Value::Table(table) => {
            let fields = table
                .iter()
                .map(|(key, value)| format!("{}:{}", json!(key), as_json(value)));
            format!("{{{}}}", fields.collect::<Vec<_>>().join(","))
        }
        other => other.to_string(),
    }
}

/// The words that describe a schedule on the command line.
pub(crate) fn words(options: &BTreeMap<String, toml::Value>) -> Vec<String> {
    let mut words = Vec::new();
    for (key, value) in options {
        let option = format!("--{}", key.replace('_', "-"));
        match value {
            _ if key == "kind" => words.push(text(value)),
            toml::Value::Boolean(set) if !key.ends_with("payload") => words.extend(set.then_some(option)),
            // A payload may be a list.
            toml::Value::Array(values) if key != "payload" => {
                words.extend(values.iter().map(|value| format!("{option}={}", text(value))));
            }
            _ => words.push(format!("{option}={}", text(value))),
        }
    }
    words
}

/// What an error says first, in one line.
pub(crate) fn first(text: impl ToString) -> String {
    let text = text.to_string();
    let lines: Vec<_> = text
        .lines()
        .map(str::trim)
        .take_while(|line| !line.is_empty())
        .collect();
    lines.join(" ").trim_start_matches("error: ").to_owned()
}

fn schedule(name: &str, options: &BTreeMap<String, toml::Value>) -> Result<Schedule, String> {
    let command = Described::augment_args(clap::Command::new("schedule").no_binary_name(true));
    let matches = crate::refuse_empty(command).try_get_matches_from(words(options));
    let described = matches.and_then(|matches| Described::from_arg_matches(&matches));
    let described = described.map_err(first)?;
    described
        .schedule(name)
        .map_err(|failure| first(failure.render(crate::input::global::Format::Table)))
}

pub(crate) async fn apply(run: &Run, file: &Path, dry_run: bool, prune: bool) -> Result<(), Failure> {
    let text = muster_text::file::read(file).map_err(|error| unreadable(file, error))?;
    let wanted: File = toml::from_str(&text).map_err(|error| unreadable(file, error))?;
    let described = wanted.schedule.iter().map(|(name, options)| {
        let schedule = schedule(name, options);
        schedule.map_err(|why| unreadable(file, format!("schedule {name}: {why}")))
    });
    let described = described.collect::<Result<Vec<Schedule>, _>>()?;
    let client = &run.client;
    let failed = |what: &str, error| Failure::new(what, error).if_unknown("repeating the command is safe");
    // All are tried first: a mistake in the last one changes none.
    for schedule in &described {
        let tried = client.put_schedule(schedule.clone(), true).await;
        tried.map_err(|error| failed("check the schedules; nothing was changed", error))?;
    }
    let mut changes = Vec::new();
    let known = client
        .calendars()
        .await
        .map_err(|error| failed("list the calendars", error))?;
    let stays =
        |name: &str| wanted.calendar.contains_key(name) || (!prune && known.iter().any(|(known, _)| known == name));
    for (name, options) in &wanted.schedule {
        let words = words(options);
        let mut calendars = words.iter().filter_map(|word| word.strip_prefix("--except="));
        if let Some(missing) = calendars.find(|calendar| !stays(calendar)) {
            let why = format!("schedule {name}: calendar {missing:?} is not under [calendar]; nothing was changed");
            return Err(unreadable(file, why));
        }
    }
    for (name, days) in &wanted.calendar {
        let before = known.iter().find(|(known, _)| known == name).map(|(_, days)| days);
        let mut sorted = days.clone();
        sorted.sort_unstable();
        sorted.dedup();
        if before != Some(&sorted) && !dry_run {
            let set = client.set_calendar(name, days).await;
            set.map_err(|error| failed("set a calendar", error))?;
        }
        let what = match before {
            None => "new",
            Some(before) if *before != sorted => "other days",
            Some(_) => "unchanged",
        };
        changes.push(change(&format!("calendar {name}"), what.to_owned()));
    }
    let now = SystemTime::now();
    for schedule in described {
        let put = client.put_schedule(schedule, dry_run).await;
        let put = put.map_err(|error| failed("change a schedule", error))?;
        changes.push(Change {
            next: schedules::next(&put.schedule, now),
            what: match put.changed.join(", ") {
                _ if put.created => "new".to_owned(),
                fields if fields.is_empty() => "unchanged".to_owned(),
                fields => format!("other {fields}"),
            },
            name: put.schedule.name,
        });
    }
    let all = client
        .schedules()
        .await
        .map_err(|error| failed("list the schedules", error))?;
    let what = if prune {
        "deleted"
    } else {
        "not in the file; --prune deletes it"
    };
    for schedule in all.iter().filter(|known| !wanted.schedule.contains_key(&known.name)) {
        if prune && !dry_run {
            let deleted = client.delete_schedule(&schedule.name).await;
            deleted.map_err(|error| failed("delete a schedule", error))?;
        }
        changes.push(change(&schedule.name, what.to_owned()));
    }
    for (name, _) in known.iter().filter(|(name, _)| !wanted.calendar.contains_key(name)) {
        if prune && !dry_run {
            let deleted = client.delete_calendar(name).await;
            deleted.map_err(|error| failed("delete a calendar", error))?;
        }
        changes.push(change(&format!("calendar {name}"), what.to_owned()));
    }
    tell(run, changes);
    if dry_run {
        run.output.remark("nothing was changed");
    }
    Ok(())
}

fn change(name: &str, what: String) -> Change {
    let (name, next) = (name.to_owned(), String::new());
    Change { name, what, next }
}

fn tell(run: &Run, changes: Vec<Change>) {
    let value = changes
        .iter()
        .map(|change| json!({ "name": change.name, "change": change.what }));
    let value = value.collect::<Value>();
    let rows = changes
        .into_iter()
        .map(|change| vec![change.name, change.what, change.next]);
    run.output.rows(value, &["SCHEDULE", "CHANGE", "NEXT"], rows.collect());
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<(), String> {
        let file: File = toml::from_str(text).map_err(|error| error.to_string())?;
        file.schedule
            .iter()
            .try_for_each(|(name, options)| schedule(name, options).map(drop))
    }

    #[test]
    fn a_file_has_the_options_of_the_command() {
        let good = r#"
            [calendar]
            holidays = ["2026-12-25"]
            [schedule.nightly]
            cron = "0 2 * * *"
            zone = "Europe/Berlin"
            except = ["holidays"]
            kind = "report"
            payload = { full = true, pages = [1, 2] }
            max_attempts = 3
            tag = ["eu", "slow"]
            [schedule.poll]
            every = "90s"
            kind = "fetch"
            overlap = "allow"
        "#;
        assert_eq!(read(good), Ok(()));
        for (wrong, told) in [
            ("[schedule.a]\ncron = \"@daily\"", "KIND"),
            ("[schedule.a]\nkind = \"k\"", "--cron or --every"),
            ("[schedule.a]\ncorn = \"@daily\"\nkind = \"k\"", "--corn"),
            ("[schedule.a]\nevery = \"5\"\nkind = \"k\"", "--every"),
            ("[schedules.a]\nkind = \"k\"", "schedules"),
        ] {
            let refused = read(wrong).unwrap_err();
            assert!(refused.contains(told), "{wrong}: {refused}");
        }
    }

    #[test]
    fn a_payload_keeps_its_values_or_is_refused() {
        let options = toml::from_str("payload = { day = 2026-12-25, of = [1, 0.5, true, 'a\"b'] }").unwrap();
        assert_eq!(
            words(&options),
            [r#"--payload={"day":"2026-12-25","of":[1,0.5,true,"a\"b"]}"#]
        );
        let refused = read("[schedule.a]\nevery = '1h'\nkind = 'k'\npayload = { most = inf }").unwrap_err();
        assert!(refused.contains("is not JSON"), "{refused}");
    }
}
