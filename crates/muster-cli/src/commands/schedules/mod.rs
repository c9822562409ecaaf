//! `muster schedule …`: manages cron and interval schedules, and the calendars of dates that they skip.

pub(crate) mod file;

use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use clap::{Args, Subcommand};
use muster_client::{CatchUp, Enqueue, Overlap, PreviewedInstant, RawJob, Schedule, ScheduleInfo};
use serde_json::{Value, json};

use crate::commands::Run;
use crate::commands::jobs::enqueue::{EnqueueArgs, template};
use crate::failure::Failure;
use crate::input::parse;
use crate::output::human;
use crate::output::json;
use crate::output::json::Json;
use crate::views::jobs;
use crate::views::schedules;

/// Subcommands for schedules.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Create a schedule that enqueues a job at each scheduled time (tick)
    Create {
        /// Schedule name, matching [A-Za-z0-9._-]{1,128}
        name: String,
        #[command(flatten)]
        described: Box<Described>,
    },
    /// List the tenant's schedules
    List,
    /// Show a schedule, its running and waiting jobs, and the outcomes of its recent ticks
    Get {
        /// Schedule name
        name: String,
    },
    /// Show the next ticks of a schedule, or of a cron expression or interval
    Preview {
        /// Schedule name
        #[arg(required_unless_present_any = ["cron", "every"], conflicts_with_all = ["cron", "every"])]
        name: Option<String>,
        #[command(flatten)]
        times: Times,
        /// Number of ticks to show
        #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=1_000))]
        count: u32,
        /// Show ticks after this time, e.g. 2026-03-28T00:00:00Z [default: now]
        #[arg(long, value_parser = parse::instant)]
        after: Option<SystemTime>,
    },
    /// Pause a schedule; jobs that it has already enqueued are not affected
    Pause {
        /// Schedule name
        name: String,
        /// The reason, shown to other operators
        #[arg(long, default_value = "")]
        note: String,
    },
    /// Resume a schedule; ticks that fell within the pause are skipped
    Resume {
        /// Schedule name
        name: String,
    },
    /// Enqueue a schedule's job now, regardless of its overlap policy
    Trigger {
        /// Schedule name
        name: String,
    },
    /// Run the ticks of a past period, oldest first, including ticks that have already run
    Backfill {
        /// Schedule name
        name: String,
        /// Start of the period: a timestamp such as 2026-01-31T08:00:00Z, or an age such as 7d
        #[arg(long, value_parser = parse::past)]
        from: SystemTime,
        /// End of the period, exclusive: a timestamp or an age [default: now]
        #[arg(long, value_parser = parse::past)]
        until: Option<SystemTime>,
        /// List the ticks without running them
        #[arg(long)]
        dry_run: bool,
    },
    /// Drop the backfill runs that have not been enqueued yet; jobs that were enqueued continue
    StopBackfill {
        /// Schedule name
        name: String,
    },
    /// Create or update schedules from a TOML file, and print the changes
    ///
    /// The keys of each [schedule.NAME] table are the options of `muster schedule create`, plus `kind` for the job kind. The [calendar]
    /// table maps calendar names to lists of dates.
    Apply(ApplyArgs),
    /// Delete a schedule; jobs that it has already enqueued are not affected
    Delete {
        /// Schedule name
        name: String,
    },
    /// Manage calendars, which list the dates that a schedule skips
    #[command(subcommand)]
    Calendar(Calendar),
}

/// Subcommands for calendars.
#[derive(Debug, Subcommand)]
pub enum Calendar {
    /// Create a calendar or replace its dates
    Set {
        /// Calendar name
        name: String,
        /// Dates, e.g. 2026-12-25
        days: Vec<String>,
    },
    /// List the tenant's calendars
    List,
    /// Delete a calendar that no schedule uses
    Delete {
        /// Calendar name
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

/// When a schedule ticks.
#[derive(Args, Debug)]
pub struct Times {
    /// A cron expression with five fields, or six with seconds first, e.g. '0 2 * * MON-FRI'
    #[arg(long, value_name = "PATTERN")]
    cron: Option<String>,
    /// A fixed interval, e.g. 90s, measured from --start or otherwise from the Unix epoch
    #[arg(long, value_parser = parse::duration, value_name = "DURATION", conflicts_with = "cron")]
    every: Option<Duration>,
    /// IANA time zone of the cron expression, e.g. Europe/Berlin [default: UTC]
    #[arg(long)]
    zone: Option<String>,
    /// Do not tick before this time
    #[arg(long, value_parser = parse::instant, value_name = "INSTANT")]
    start: Option<SystemTime>,
    /// Do not tick at or after this time
    #[arg(long, value_parser = parse::instant, value_name = "INSTANT")]
    end: Option<SystemTime>,
    /// Skip the dates in this calendar; can be repeated
    #[arg(long, value_name = "CALENDAR")]
    except: Vec<String>,
}

/// How a schedule handles its ticks.
#[derive(Args, Debug)]
pub struct Rules {
    /// Delay each tick by up to this duration, so that schedules do not all start at once
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    jitter: Option<Duration>,
    /// What to do if the previous run has not finished: skip, buffer-one, buffer-all, cancel-running or allow
    #[arg(long, value_parser = parse::overlap, default_value = "skip", value_name = "POLICY")]
    overlap: Overlap,
    /// Which missed ticks to run: none, last:DURATION (the latest, if no older than DURATION) or all:NUMBER (the latest NUMBER ticks)
    #[arg(long, value_parser = parse::catch_up, default_value = "last:1h", value_name = "POLICY")]
    catch_up: CatchUp,
}

/// Options of `muster schedule apply`.
#[derive(Args, Debug)]
pub struct ApplyArgs {
    /// Path to the TOML file
    file: PathBuf,
    /// Check the file and print the changes without applying them
    #[arg(long)]
    dry_run: bool,
    /// Delete the tenant's schedules and calendars that are not in the file
    #[arg(long)]
    prune: bool,
    /// Allow --prune with a file that defines nothing, which deletes all schedules and calendars
    #[arg(long, requires = "prune")]
    allow_empty: bool,
}

impl Times {
    fn schedule(self, name: &str, job: RawJob, options: Enqueue) -> Result<Schedule, Failure> {
        let created = match (self.cron, self.every) {
            (Some(pattern), _) => Schedule::cron(name, &pattern, job, options),
            (None, Some(every)) => Schedule::every(name, every, job, options),
            (None, None) => return Err(Failure::usage(ACTION, "--cron or --every is missing")),
        };
        let mut schedule = created.map_err(|error| Failure::new(ACTION, error))?;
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

const ACTION: &str = "read the schedule options";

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

/// Returns the JSON form of a schedule, with its payload exactly as it was sent.
pub(super) fn schedule_json(schedule: &ScheduleInfo) -> Json {
    Json::from(json!(schedule)).with("payload", json::bytes(&schedule.payload))
}

pub(super) async fn run(run: &Run, verb: Verb) -> Result<(), Failure> {
    let (client, now) = (&run.client, SystemTime::now());
    let safe = "it is safe to retry the command";
    match verb {
        Verb::Create { name, described } => {
            let schedule = described.schedule(&name)?;
            let created = client.create_schedule(schedule).await.map_err(|error| {
                Failure::new(format!("create schedule {name:?}"), error).if_unknown(
                    "retry the command; if it reports that the schedule already exists, the first call succeeded",
                )
            })?;
            run.output
                .text(schedule_json(&created), &schedules::page(&created, now));
            warn(run, &created);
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
            run.output.text(schedule_json(&found), &schedules::page(&found, now));
        }
        Verb::Preview {
            name,
            times,
            count,
            after,
        } => {
            let mut pattern = times.cron.clone();
            let ticks = if let Some(name) = name {
                let stored = client
                    .schedules()
                    .await
                    .ok()
                    .into_iter()
                    .flatten()
                    .find(|known| known.name == name);
                pattern = stored.and_then(|stored| stored.cron);
                client.preview_schedule(&name, after, count).await
            } else {
                let schedule = times.schedule("preview", RawJob::default(), Enqueue::new())?;
                client.preview_new_schedule(schedule, after, count).await
            };
            preview(run, &ticks.map_err(|error| Failure::new("preview the ticks", error))?);
            if let Some(description) = pattern.as_deref().and_then(muster_cron::describe) {
                run.output.remark(&description.text);
                for warning in description.warnings {
                    run.output.remark(&format!("warning: {warning}"));
                }
            }
        }
        Verb::Pause { name, note } => {
            let paused = client.pause_schedule(&name, &note).await;
            paused.map_err(|error| Failure::new(format!("pause schedule {name:?}"), error).if_unknown(safe))?;
            run.output.text(
                json!({ "name": name, "paused": true }),
                &format!("schedule {name} paused"),
            );
        }
        Verb::Resume { name } => {
            let resumed = client.resume_schedule(&name).await;
            resumed.map_err(|error| Failure::new(format!("resume schedule {name:?}"), error).if_unknown(safe))?;
            run.output.text(
                json!({ "name": name, "paused": false }),
                &format!("schedule {name} resumed"),
            );
        }
        Verb::Trigger { name } => {
            let job = client.trigger_schedule(&name).await.map_err(|error| {
                let advice = "check `muster schedule get` before you retry, because a retry could enqueue a second job";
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
                // A preview starts strictly after the given time, so subtract 1 ms to include `from`.
                let after = from - Duration::from_millis(1);
                let ticks = client.preview_schedule(&name, Some(after), 1_000).await;
                let mut ticks = ticks.map_err(|error| Failure::new(action, error))?;
                let until = until.unwrap_or(now);
                ticks.retain(|tick| tick.at.is_some_and(|at| at < until));
                preview(run, &ticks);
                if ticks.len() == 1_000 {
                    run.output
                        .remark("showing the first 1,000 ticks, which is the maximum for one backfill");
                }
                return Ok(());
            }
            let runs = client.backfill_schedule(&name, from, until).await.map_err(|error| {
                let advice = "check `muster schedule get` before you retry, because a retry could run the ticks twice";
                Failure::new(action, error).if_unknown(advice)
            })?;
            let text = format!(
                "{} run(s) of schedule {name} started or queued",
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
        Verb::Apply(args) => file::apply(run, &args).await?,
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

/// Prints that a schedule or calendar was deleted or, if `missing` is set, that it did not exist. Both count as
/// success, so that the command can be repeated.
fn report_deleted(run: &Run, what: &str, name: &str, missing: bool) {
    let outcome = if missing {
        "does not exist; nothing was deleted"
    } else {
        "deleted"
    };
    run.output
        .text(json!({ "name": name }), &format!("{what} {name} {outcome}"));
}

/// Warns if a schedule's cron expression may not mean what its author intended.
fn warn(run: &Run, schedule: &ScheduleInfo) {
    let description = schedule.cron.as_deref().and_then(muster_cron::describe);
    for warning in description.into_iter().flat_map(|description| description.warnings) {
        run.output
            .remark(&format!("warning: schedule {}: {warning}", schedule.name));
    }
}

fn preview(run: &Run, ticks: &[PreviewedInstant]) {
    let now = SystemTime::now();
    let rows = ticks.iter().map(|tick| {
        let utc = tick.at.and_then(json::rfc3339).unwrap_or_default();
        let day = tick
            .local
            .parse::<jiff::civil::Date>()
            .map(|date| date.strftime("%a").to_string());
        vec![
            tick.local.clone(),
            day.unwrap_or_default(),
            utc,
            human::relative(tick.at, now),
        ]
    });
    run.output
        .rows(json!(ticks), &["LOCAL", "DAY", "UTC", "FROM NOW"], rows.collect());
}

async fn calendar(run: &Run, verb: Calendar) -> Result<(), Failure> {
    let client = &run.client;
    match verb {
        Calendar::Set { name, days } => {
            let set = client.set_calendar(&name, &days).await;
            set.map_err(|error| {
                Failure::new(format!("set calendar {name:?}"), error).if_unknown("it is safe to retry the command")
            })?;
            let text = format!("calendar {name} saved with {} date(s)", human::count(days.len() as u64));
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
                Failure::new(format!("delete calendar {name:?}"), error).if_unknown("it is safe to retry the command")
            })?;
            report_deleted(run, "calendar", &name, missing);
        }
    }
    Ok(())
}
