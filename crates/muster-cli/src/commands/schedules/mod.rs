//! `muster schedule …`

pub(crate) mod file;

use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use clap::{Args, Subcommand};
use muster_client::{CatchUp, Enqueue, Overlap, PreviewedInstant, RawJob, Schedule, ScheduleInfo};
use serde_json::{Value, json};

use crate::commands::Run;
use crate::commands::jobs::{EnqueueArgs, template};
use crate::failure::Failure;
use crate::input::parse;
use crate::output::human;
use crate::output::json;
use crate::output::json::Json;
use crate::views::jobs;
use crate::views::schedules;

/// What to do with schedules.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Make a schedule: when it ticks, and the job that each tick enqueues
    Create {
        /// Its name, [A-Za-z0-9._-]{1,128}
        name: String,
        #[command(flatten)]
        described: Box<Described>,
    },
    /// List the tenant's schedules
    List,
    /// Show a schedule, what runs and waits, and what became of its last ticks
    Get {
        /// The schedule
        name: String,
    },
    /// Show the next ticks of a schedule, or of a pattern that you have in mind
    Preview {
        /// The schedule
        #[arg(required_unless_present_any = ["cron", "every"], conflicts_with_all = ["cron", "every"])]
        name: Option<String>,
        #[command(flatten)]
        times: Times,
        /// So many
        #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=1_000))]
        count: u32,
        /// After this instant, e.g. 2026-03-28T00:00:00Z [default: now]
        #[arg(long, value_parser = parse::instant)]
        after: Option<SystemTime>,
    },
    /// Let a schedule rest; its jobs go on
    Pause {
        /// The schedule
        name: String,
        /// Why, for the next operator
        #[arg(long, default_value = "")]
        note: String,
    },
    /// Let a schedule go on; what would have ticked meanwhile does not run
    Resume {
        /// The schedule
        name: String,
    },
    /// Enqueue the job of a schedule now, whatever else runs
    Trigger {
        /// The schedule
        name: String,
    },
    /// Run the ticks of a time that has passed, oldest first; what had run runs again
    Backfill {
        /// The schedule
        name: String,
        /// From this instant on, e.g. 2026-01-31T08:00:00Z, or so long ago, e.g. 7d
        #[arg(long, value_parser = parse::past)]
        from: SystemTime,
        /// Before this instant, or longer ago [default: now]
        #[arg(long, value_parser = parse::past)]
        until: Option<SystemTime>,
        /// Only show the ticks
        #[arg(long)]
        dry_run: bool,
    },
    /// Drop the backfill runs that have not been enqueued yet; jobs that were enqueued continue
    StopBackfill {
        /// The schedule
        name: String,
    },
    /// Make the schedules as a TOML file has them, and say what changes
    ///
    /// [schedule.NAME] has the options of `muster schedule create` as keys, and the name of the handler as `kind`. [calendar] has lists of days.
    Apply {
        /// The file
        file: PathBuf,
        /// Change nothing; only say what would change
        #[arg(long)]
        dry_run: bool,
        /// Delete schedules and calendars of the tenant that are not in the file
        #[arg(long)]
        prune: bool,
    },
    /// Delete a schedule; its jobs go on
    Delete {
        /// The schedule
        name: String,
    },
    /// Name days on which schedules do not tick
    #[command(subcommand)]
    Calendar(Calendar),
}

/// What to do with calendars.
#[derive(Debug, Subcommand)]
pub enum Calendar {
    /// Make a calendar, or replace its days
    Set {
        /// Its name
        name: String,
        /// Days like 2026-12-25
        days: Vec<String>,
    },
    /// List the tenant's calendars
    List,
    /// Delete a calendar that no schedule names
    Delete {
        /// Its name
        name: String,
    },
}

/// A schedule as described on the command line.
#[derive(Args, Debug)]
pub struct Described {
    #[command(flatten)]
    times: Times,
    #[command(flatten)]
    rules: Rules,
    #[command(flatten)]
    job: EnqueueArgs,
}

/// When it ticks.
#[derive(Args, Debug)]
pub struct Times {
    /// A cron pattern of five fields, or six with seconds first, e.g. '0 2 * * MON-FRI'
    #[arg(long, value_name = "PATTERN")]
    cron: Option<String>,
    /// An interval instead, e.g. 90s; it counts from --start, or else from 1970
    #[arg(long, value_parser = parse::duration, value_name = "DURATION", conflicts_with = "cron")]
    every: Option<Duration>,
    /// IANA zone whose clocks the pattern means, e.g. Europe/Berlin [default: UTC]
    #[arg(long)]
    zone: Option<String>,
    /// No tick before this instant
    #[arg(long, value_parser = parse::instant, value_name = "INSTANT")]
    start: Option<SystemTime>,
    /// No tick at this instant or later
    #[arg(long, value_parser = parse::instant, value_name = "INSTANT")]
    end: Option<SystemTime>,
    /// No tick on the days of this calendar; repeat it for several
    #[arg(long, value_name = "CALENDAR")]
    except: Vec<String>,
}

/// What is done with ticks.
#[derive(Args, Debug)]
pub struct Rules {
    /// Run each tick later by up to this time, so that not all schedules start at once
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    jitter: Option<Duration>,
    /// While an earlier run has not ended: skip, buffer-one, buffer-all, cancel-running or allow
    #[arg(long, value_parser = parse::overlap, default_value = "skip", value_name = "POLICY")]
    overlap: Overlap,
    /// Missed ticks that run late: none, last:DURATION (the last one, if it is no older) or all:NUMBER (the last ones)
    #[arg(long, value_parser = parse::catch_up, default_value = "last:1h", value_name = "POLICY")]
    catch_up: CatchUp,
}

impl Times {
    fn schedule(self, name: &str, job: RawJob, options: Enqueue) -> Result<Schedule, Failure> {
        let made = match (self.cron, self.every) {
            (Some(pattern), _) => Schedule::cron(name, &pattern, job, options),
            (None, Some(every)) => Schedule::every(name, every, job, options),
            (None, None) => return Err(Failure::usage(ACTION, "--cron or --every is missing")),
        };
        let mut schedule = made.map_err(|error| Failure::new(ACTION, error))?;
        if let Some(zone) = self.zone {
            schedule = schedule.zone(zone);
        }
        if let Some(start) = self.start {
            schedule = schedule.starts_at(start);
        }
        if let Some(end) = self.end {
            schedule = schedule.ends_at(end);
        }
        Ok(self.except.into_iter().fold(schedule, Schedule::except))
    }
}

const ACTION: &str = "describe the schedule";

impl Described {
    pub(super) fn schedule(self, name: &str) -> Result<Schedule, Failure> {
        let (job, options) = template(self.job)?;
        let schedule = self.times.schedule(name, job, options)?.overlap(self.rules.overlap);
        let schedule = schedule.catch_up(self.rules.catch_up);
        let spread = |schedule: Schedule| match self.rules.jitter {
            Some(jitter) => schedule.jitter(jitter),
            None => Ok(schedule),
        };
        schedule.and_then(spread).map_err(|error| Failure::new(ACTION, error))
    }
}

/// For scripts, with the payload as it was sent.
pub(super) fn told(schedule: &ScheduleInfo) -> Json {
    Json::from(json!(schedule)).with("payload", json::bytes(&schedule.payload))
}

pub(super) async fn run(run: &Run, verb: Verb) -> Result<(), Failure> {
    let (client, now) = (&run.client, SystemTime::now());
    let safe = "repeating the command is safe";
    match verb {
        Verb::Create { name, described } => {
            let schedule = described.schedule(&name)?;
            let made = client.create_schedule(schedule).await.map_err(|error| {
                Failure::new(format!("create schedule {name:?}"), error)
                    .if_unknown("repeat the command: \"exists already\" then means that it was done")
            })?;
            run.output.text(told(&made), &schedules::page(&made, now));
        }
        Verb::List => {
            let all = client.schedules().await;
            let all = all.map_err(|error| Failure::new("list the schedules", error))?;
            let rows = all.iter().map(|schedule| schedules::row(schedule, now)).collect();
            run.output.rows(json!(all), &schedules::HEADINGS, rows);
        }
        Verb::Get { name } => {
            let found = client.schedule(&name).await;
            let found = found.map_err(|error| Failure::new(format!("get schedule {name:?}"), error))?;
            run.output.text(told(&found), &schedules::page(&found, now));
        }
        Verb::Preview {
            name,
            times,
            count,
            after,
        } => {
            let instants = if let Some(name) = name {
                client.preview_schedule(&name, after, count).await
            } else {
                let schedule = times.schedule("preview", RawJob::default(), Enqueue::new())?;
                client.preview_new_schedule(schedule, after, count).await
            };
            preview(
                run,
                &instants.map_err(|error| Failure::new("preview the ticks", error))?,
            );
        }
        Verb::Pause { name, note } => {
            let paused = client.pause_schedule(&name, &note).await;
            paused.map_err(|error| Failure::new(format!("pause schedule {name:?}"), error).if_unknown(safe))?;
            run.output.text(
                json!({ "name": name, "paused": true }),
                &format!("schedule {name} is paused"),
            );
        }
        Verb::Resume { name } => {
            let resumed = client.resume_schedule(&name).await;
            resumed.map_err(|error| Failure::new(format!("resume schedule {name:?}"), error).if_unknown(safe))?;
            run.output.text(
                json!({ "name": name, "paused": false }),
                &format!("schedule {name} goes on"),
            );
        }
        Verb::Trigger { name } => {
            let job = client.trigger_schedule(&name).await.map_err(|error| {
                let advice = "see `muster schedule get` before you repeat it: that would make a second job";
                Failure::new(format!("trigger schedule {name:?}"), error).if_unknown(advice)
            })?;
            run.output.text(jobs::enqueued(&job), &job.id.to_string());
        }
        Verb::Backfill {
            name,
            from,
            until,
            dry_run,
        } => {
            let action = format!("backfill schedule {name:?}");
            if dry_run {
                // One earlier, as previews begin after an instant.
                let after = from - Duration::from_millis(1);
                let instants = client.preview_schedule(&name, Some(after), 1_000).await;
                let mut instants = instants.map_err(|error| Failure::new(action, error))?;
                let until = until.unwrap_or(now);
                instants.retain(|instant| instant.at.is_some_and(|at| at < until));
                preview(run, &instants);
                if instants.len() == 1_000 {
                    run.output
                        .remark("these are the first 1,000 ticks; a backfill of more is refused");
                }
                return Ok(());
            }
            let runs = client.backfill_schedule(&name, from, until).await.map_err(|error| {
                let advice = "see `muster schedule get` before you repeat it: that would run the ticks again";
                Failure::new(action, error).if_unknown(advice)
            })?;
            let text = format!(
                "{} runs of schedule {name} were begun or wait",
                human::count(runs.into())
            );
            run.output.text(json!({ "name": name, "runs": runs }), &text);
        }
        Verb::StopBackfill { name } => {
            let runs = client.stop_backfill(&name).await.map_err(|error| {
                Failure::new(format!("stop the backfill of schedule {name:?}"), error).if_unknown(safe)
            })?;
            let text = format!(
                "{} backfill runs of schedule {name} were dropped",
                human::count(runs.into())
            );
            run.output.text(json!({ "name": name, "runs": runs }), &text);
        }
        Verb::Apply { file, dry_run, prune } => file::apply(run, &file, dry_run, prune).await?,
        Verb::Delete { name } => {
            let found = client.schedule(&name).await.err();
            let missing =
                found.is_some_and(|error| error.reason().is_some_and(|why| why.reason == "SCHEDULE_NOT_FOUND"));
            let deleted = client.delete_schedule(&name).await;
            deleted.map_err(|error| Failure::new(format!("delete schedule {name:?}"), error).if_unknown(safe))?;
            report_deleted(run, "schedule", &name, missing);
        }
        Verb::Calendar(verb) => calendar(run, verb).await?,
    }
    Ok(())
}

/// Deleting something that does not exist succeeds, so that the command can be repeated, but is not reported as a deletion.
fn report_deleted(run: &Run, what: &str, name: &str, missing: bool) {
    let outcome = if missing {
        "does not exist; nothing was deleted"
    } else {
        "is deleted"
    };
    run.output
        .text(json!({ "name": name }), &format!("{what} {name} {outcome}"));
}

fn preview(run: &Run, instants: &[PreviewedInstant]) {
    let now = SystemTime::now();
    let rows = instants.iter().map(|instant| {
        let utc = instant.at.and_then(json::rfc3339).unwrap_or_default();
        vec![instant.local.clone(), utc, human::relative(instant.at, now)]
    });
    run.output
        .rows(json!(instants), &["LOCAL", "UTC", "FROM NOW"], rows.collect());
}

async fn calendar(run: &Run, verb: Calendar) -> Result<(), Failure> {
    let client = &run.client;
    match verb {
        Calendar::Set { name, days } => {
            let set = client.set_calendar(&name, &days).await;
            set.map_err(|error| {
                Failure::new(format!("set calendar {name:?}"), error).if_unknown("repeating the command is safe")
            })?;
            let text = format!("calendar {name} has {} days", human::count(days.len() as u64));
            run.output.text(json!({ "name": name, "days": days }), &text);
        }
        Calendar::List => {
            let all = client.calendars().await;
            let all = all.map_err(|error| Failure::new("list the calendars", error))?;
            let value = all.iter().map(|(name, days)| json!({ "name": name, "days": days }));
            let rows = all.iter().map(|(name, days)| {
                let last = days.last().cloned().unwrap_or_default();
                vec![name.clone(), human::count(days.len() as u64), last]
            });
            run.output
                .rows(value.collect::<Value>(), &["CALENDAR", "DAYS", "LAST"], rows.collect());
        }
        Calendar::Delete { name } => {
            let missing = (client.calendars().await).is_ok_and(|all| all.iter().all(|(other, _)| *other != name));
            let deleted = client.delete_calendar(&name).await;
            deleted.map_err(|error| {
                Failure::new(format!("delete calendar {name:?}"), error).if_unknown("repeating the command is safe")
            })?;
            report_deleted(run, "calendar", &name, missing);
        }
    }
    Ok(())
}
