//! `muster schedule apply`: creates or updates schedules and calendars to match a TOML file.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::SystemTime;

use muster_client::{Error, Schedule, ScheduleInfo};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::commands::Run;
use crate::commands::schedules::{ApplyArgs, Described, warn};
use crate::exit;
use crate::failure::Failure;
use crate::input::options_file::{Key, Options, Source, in_file_terms, scalar};
use crate::views::schedules;

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    #[serde(default)]
    schedule: BTreeMap<Key, Options>,
    #[serde(default)]
    calendar: BTreeMap<Key, Vec<toml::Value>>,
}

/// The schedules and calendars that a file defines.
#[derive(Debug, Default)]
pub(crate) struct DesiredSchedules {
    schedules: BTreeMap<String, Schedule>,
    /// Each calendar's days, sorted and in the form that the cluster returns.
    calendars: BTreeMap<String, Vec<String>>,
    /// The calendars whose days the file's schedules skip, each with the name of the first schedule that refers to it.
    excepted: BTreeMap<String, String>,
}

/// One row of the output of `muster schedule apply`: how the file changes one schedule or calendar.
struct Change {
    name: String,
    what: String,
    next: String,
    times: String,
}

fn unreadable(file: &Path, why: impl ToString) -> Failure {
    Failure::usage(format!("read {}", file.display()), why.to_string())
}

pub(crate) fn read(source: Source<'_>) -> Result<DesiredSchedules, String> {
    let file: File = toml::from_str(source.text).map_err(|error| error.to_string())?;
    let mut wanted = DesiredSchedules::default();
    for (name, days) in &file.calendar {
        let days = days
            .iter()
            .map(scalar)
            .collect::<Result<Vec<_>, _>>()
            .map_err(|why| format!("each day {why}"));
        let days = days.and_then(|days| muster_cron::calendar_days(name.get_ref(), &days));
        let days = days.map_err(|why| source.error(name, format!("calendar {name}: {why}")))?;
        wanted.calendars.insert(name.to_string(), days);
    }
    for (name, options) in &file.schedule {
        let described: Described = source.parse("schedule", name, options)?;
        for calendar in &described.times.except {
            wanted
                .excepted
                .entry(calendar.clone())
                .or_insert_with(|| name.to_string());
        }
        let schedule = described.schedule(name.get_ref());
        let invalid =
            |failure: Failure| source.error(name, format!("schedule {name}: {}", in_file_terms(&failure.message())));
        wanted.schedules.insert(name.to_string(), schedule.map_err(invalid)?);
    }
    Ok(wanted)
}

/// The tenant's schedules and calendars in the cluster, before `muster schedule apply` changes them.
struct CurrentSchedules {
    schedules: Vec<ScheduleInfo>,
    calendars: BTreeMap<String, Vec<String>>,
}

pub(super) async fn apply(run: &Run, args: &ApplyArgs) -> Result<(), Failure> {
    let file = &args.file;
    let text = muster_text::file::read(file).map_err(|error| unreadable(file, error))?;
    let wanted = read(Source {
        text: &text,
        dir: file.parent(),
    })
    .map_err(|why| unreadable(file, why))?;
    if args.prune && !args.allow_empty && wanted.schedules.is_empty() && wanted.calendars.is_empty() {
        let why = "the file defines nothing, so --prune would delete every schedule and calendar; to do that, add --allow-empty";
        return Err(unreadable(file, why));
    }
    let known = check(run, args, &wanted).await?;
    let mut changes = Vec::new();
    let outcome = make_changes(run, args, wanted, &known, &mut changes).await;
    let action = format!("apply {}", file.display());
    let made = changes
        .iter()
        .filter(|change| !args.dry_run && change.what != UNCHANGED)
        .count();
    match outcome {
        Err(error) if made > 0 => {
            let message = format!("{error}; the file was applied only in part (changes made: {made})");
            return Err(Failure::local(action, message, exit::UNKNOWN).with_hint(RETRY_HINT));
        }
        other => other.map_err(|error| Failure::new(action, error).if_unknown(RETRY_HINT))?,
    }
    print_changes(run, changes);
    if args.dry_run {
        run.output.remark("nothing was changed");
    }
    Ok(())
}

const UNCHANGED: &str = "unchanged";
const RETRY_HINT: &str = "it is safe to retry the command";

/// Checks everything that could make the cluster reject part of a schedule file, so that a rejected file changes
/// nothing. Returns the tenant's current schedules and calendars.
async fn check(run: &Run, args: &ApplyArgs, wanted: &DesiredSchedules) -> Result<CurrentSchedules, Failure> {
    let client = &run.client;
    for (name, schedule) in &wanted.schedules {
        let tried = client.put_schedule(schedule.clone(), true).await;
        let tried =
            tried.map_err(|error| Failure::new(format!("check schedule {name}; nothing was changed"), error))?;
        warn(run, &tried.schedule);
    }
    let failed = |error| Failure::new("read the tenant's schedules and calendars", error);
    let tenant = client.chosen_tenant().await.map_err(failed)?;
    let tenant = client.get_tenant(&tenant).await.map_err(failed)?;
    let known = CurrentSchedules {
        schedules: client.schedules().await.map_err(failed)?,
        calendars: client.calendars().await.map_err(failed)?.into_iter().collect(),
    };
    let rejected = |why: String| unreadable(&args.file, format!("{why}; nothing was changed"));
    let remains = |name| wanted.calendars.contains_key(name) || (!args.prune && known.calendars.contains_key(name));
    if let Some((missing, schedule)) = wanted.excepted.iter().find(|(calendar, _)| !remains(*calendar)) {
        return Err(rejected(format!(
            "schedule {schedule}: calendar {missing:?} is not under [calendar]"
        )));
    }
    // Pruning comes last, so the old and the new definitions exist together for a moment.
    let schedules: BTreeSet<_> = known
        .schedules
        .iter()
        .map(|old| &old.name)
        .chain(wanted.schedules.keys())
        .collect();
    let calendars: BTreeSet<_> = known.calendars.keys().chain(wanted.calendars.keys()).collect();
    for (noun, before, total, limit) in [
        (
            "schedules",
            known.schedules.len(),
            schedules.len(),
            tenant.schedules_max as usize,
        ),
        (
            "calendars",
            known.calendars.len(),
            calendars.len(),
            muster_cron::CALENDARS_MAX,
        ),
    ] {
        if total > before.max(limit) {
            return Err(rejected(format!(
                "the tenant would have {total} {noun}, including those not in the file, and its limit is {limit}"
            )));
        }
    }
    Ok(known)
}

/// Creates, updates and prunes schedules and calendars to match the file, or in a dry run only determines the changes.
/// `changes` lists the completed changes even after an error.
async fn make_changes(
    run: &Run,
    args: &ApplyArgs,
    wanted: DesiredSchedules,
    known: &CurrentSchedules,
    changes: &mut Vec<Change>,
) -> Result<(), Error> {
    let (client, now) = (&run.client, SystemTime::now());
    for (name, days) in &wanted.calendars {
        let what = match known.calendars.get(name) {
            None => "new",
            Some(before) if before != days => "other days",
            Some(_) => UNCHANGED,
        };
        if what != UNCHANGED && !args.dry_run {
            client.set_calendar(name, days).await?;
        }
        changes.push(change(&format!("calendar {name}"), what));
    }
    for schedule in wanted.schedules.values() {
        let put = client.put_schedule(schedule.clone(), args.dry_run).await?;
        changes.push(Change {
            next: schedules::next(&put.schedule, now),
            times: schedules::in_words(&put.schedule),
            what: match put.changed.join(", ") {
                _ if put.created => "new".to_owned(),
                fields if fields.is_empty() => UNCHANGED.to_owned(),
                fields => format!("other {fields}"),
            },
            name: put.schedule.name,
        });
    }
    let deletes = args.prune && !args.dry_run;
    let what = if args.prune {
        "deleted"
    } else {
        "not in the file; --prune deletes it"
    };
    for old in known
        .schedules
        .iter()
        .filter(|old| !wanted.schedules.contains_key(&old.name))
    {
        if deletes {
            client.delete_schedule(&old.name).await?;
        }
        changes.push(change(&old.name, what));
    }
    for name in known
        .calendars
        .keys()
        .filter(|name| !wanted.calendars.contains_key(*name))
    {
        if deletes {
            client.delete_calendar(name).await?;
        }
        changes.push(change(&format!("calendar {name}"), what));
    }
    Ok(())
}

fn change(name: &str, what: &str) -> Change {
    Change {
        name: name.to_owned(),
        what: what.to_owned(),
        next: String::new(),
        times: String::new(),
    }
}

fn print_changes(run: &Run, changes: Vec<Change>) {
    let value = changes
        .iter()
        .map(|change| json!({ "name": change.name, "change": change.what }));
    let value = value.collect::<Value>();
    let rows = changes
        .into_iter()
        .map(|change| vec![change.name, change.what, change.next, change.times]);
    run.output
        .rows(value, &["SCHEDULE", "CHANGE", "NEXT", "TIMES"], rows.collect());
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<(), String> {
        super::read(Source { text, dir: None }).map(drop)
    }

    #[test]
    fn file_accepts_schedule_create_options() {
        let good = r#"
            [calendar]
            holidays = ["2026-12-25", 2026-12-26]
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
        for (invalid_file, expected) in [
            ("[schedule.a]\ncron = \"@daily\"", "`kind` is missing"),
            ("[schedule.a]\nkind = \"k\"", "`cron` or `every` is missing"),
            ("[schedule.a]\ncorn = \"@daily\"\nkind = \"k\"", "did you mean `cron`?"),
            ("[schedule.a]\nevery = \"5\"\nkind = \"k\"", "for `every`"),
            (
                "[schedule.a]\nkind = 'k'\nenabled = false",
                "line 3: schedule a: unknown key `enabled`",
            ),
            (
                "[schedule.a]\nkind = 'k'\ncatch_up = false",
                "line 3: schedule a: `catch_up` must be",
            ),
            (
                "[schedule.a]\ntimezone = 'UTC'",
                "line 2: schedule a: unknown key `timezone`; did you mean `zone`?",
            ),
            (
                "[schedule.a]\nevery = '1h'\nkind = 'k'\npayload = { most = inf }",
                "is not JSON",
            ),
            (
                "[calendar]\nok = []\nbad = ['25.12.2027']",
                "line 3: calendar bad: \"25.12.2027\" is not a date",
            ),
            ("[calendar]\n'a b' = []", "line 2: calendar a b: the name"),
            ("[schedules.a]\nkind = \"k\"", "schedules"),
        ] {
            let message = read(invalid_file).unwrap_err();
            assert!(message.contains(expected), "{invalid_file}: {message}");
        }
    }
}
