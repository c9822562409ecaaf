//! `muster dead …`: lists, redrives and discards jobs that have no attempts left, grouped by kind and error.

use std::fmt::Write as _;
use std::time::{Duration, Instant, SystemTime};

use clap::{Args, Subcommand};
use indicatif::{ProgressBar, ProgressStyle};
use muster_client::{Client, DeadGroup, JobSearch, NewRedrive, RateLimit, RedriveInfo, RedriveOptions, RedriveWarning};
use serde_json::{Value, json};

use crate::commands::jobs;
use crate::commands::{Run, Stale, across, history};
use crate::failure::Failure;
use crate::input::job_filter::FinishTime;
use crate::input::parse;
use crate::input::payload;
use crate::input::tenant_pattern::TenantPattern;
use crate::output::human;
use crate::output::json;

/// Subcommands for dead jobs.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// List dead jobs grouped by kind and error, largest group first
    Groups {
        #[command(flatten)]
        tenants: TenantPattern,
    },
    /// List the jobs of a group, newest first
    List {
        /// Group id, as shown by `muster dead groups`
        #[arg(long)]
        group: String,
        /// Maximum number of jobs to list
        #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..))]
        limit: u32,
        #[command(flatten)]
        stale: Stale,
    },
    /// Run the jobs of a group again, each as a new job with a fresh set of attempts. The redrive continues if this command exits
    Redrive(Redrive),
    /// List running and recently finished redrives and replays
    Redrives,
    /// Stop a redrive or replay; jobs that it has already created are not affected
    Stop {
        /// Redrive id, as shown by `muster dead redrives`
        id: String,
    },
    /// Delete the jobs of a group, except those that block an ordering key; this cannot be undone
    Discard {
        /// Group id, as shown by `muster dead groups`
        #[arg(long)]
        group: String,
        /// Only count the matching jobs
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        tenants: TenantPattern,
    },
}

/// Which dead jobs to retry, and how.
#[derive(Args, Debug)]
pub struct Redrive {
    /// Group id, as shown by `muster dead groups`
    #[arg(long)]
    group: String,
    #[command(flatten)]
    tenants: TenantPattern,
    #[command(flatten)]
    finished: FinishTime,
    /// Maximum redrive rate, e.g. 50/s or 600/m [default: unlimited]
    #[arg(long, value_parser = parse::rate)]
    rate: Option<RateLimit>,
    /// Redrive at most this many: the newest jobs without an ordering key, then the earliest with one
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
    limit: Option<u64>,
    /// Replace the jobs' payloads: JSON text, @FILE for a file, or - for standard input
    #[arg(long, short = 'p', value_name = "JSON|@FILE|-", conflicts_with_all = ["merge", "tenants"])]
    payload: Option<String>,
    /// Apply this JSON merge patch (RFC 7396) to each payload: its fields replace existing ones, and null removes a field
    #[arg(long, value_name = "JSON", value_parser = json_object)]
    merge: Option<String>,
    /// Also redrive the jobs whose --on-failure job may have undone their steps, and keep those steps
    #[arg(long)]
    keep_steps: bool,
    /// Skip the jobs whose unique key has a newer job that matches or has run, and treat hooks and children as an undo
    /// does. Jobs with a unique key or a parent are then redriven last, oldest first
    #[arg(long)]
    skip_superseded: bool,
    /// Only count the matching jobs
    #[arg(long)]
    dry_run: bool,
    /// Return as soon as the redrive has started
    #[arg(long)]
    no_wait: bool,
}

/// The interval at which the status of a redrive is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(150);
/// The minimum interval between two reports of the reason why a redrive is blocked.
const BLOCKED_REPORT_INTERVAL: Duration = Duration::from_mins(1);

const REDRIVES: [&str; 7] = [
    "ID",
    "GROUP",
    "STARTED",
    "STATE",
    "REDRIVEN",
    "NOT REDRIVEN",
    "WAITING FOR",
];
const GROUPS: [&str; 7] = ["GROUP", "JOBS", "FIRST", "LAST", "KIND", "LAST ERROR", "TENANTS"];
/// The maximum length of an error message in the tables of dead jobs and redrives, in characters.
const ERROR_CHARS: usize = 80;
/// The number of tenants that the table names for each group.
const TENANTS_SHOWN: usize = 3;

pub(super) async fn run(run: &Run, verb: Verb) -> Result<(), Failure> {
    match verb {
        Verb::Groups { tenants } => groups(run, tenants.get()).await,
        Verb::List { group, limit, stale } => jobs::list(run, group_search(group), None, limit, stale).await,
        Verb::Redrive(args) => redrive(run, args).await,
        Verb::Redrives => {
            let redrives = run.client.redrives().await;
            let redrives = redrives.map_err(|error| Failure::new("list the redrives", error))?;
            let now = SystemTime::now();
            let value = redrives.iter().map(redrive_json).collect::<Value>();
            let rows = redrives.iter().map(|redrive| redrive_row(redrive, now)).collect();
            run.output.rows(value, &REDRIVES, rows);
            for redrive in &redrives {
                for warning in &redrive.warnings {
                    run.output
                        .remark(&format!("redrive {}: {}", redrive.id, warning_text(warning)));
                }
            }
            Ok(())
        }
        Verb::Stop { id } => {
            let stopped = run.client.stop_redrive(&id).await;
            stopped.map_err(|error| {
                Failure::new(format!("stop redrive {id}"), error).if_unknown("it is safe to retry the command")
            })?;
            let redrive = find(run, &id).await?;
            run.output.text(redrive_json(&redrive), &summary(&redrive));
            Ok(())
        }
        Verb::Discard {
            group,
            dry_run,
            tenants,
        } => match tenants.get() {
            Some(pattern) => history::purge_across(run, &group_search(group), pattern, dry_run).await,
            None => history::purge(run, &group_search(group), dry_run).await,
        },
    }
}

/// Checks that the argument is a JSON object. The check is local, so that a dry run also rejects an invalid patch.
fn json_object(text: &str) -> Result<String, String> {
    let read = serde_json::from_str::<serde_json::Map<String, Value>>(text);
    read.map(|_| text.to_owned())
        .map_err(|error| format!("expected a JSON object: {error}"))
}

fn group_search(group: String) -> JobSearch {
    let mut jobs = JobSearch::default();
    jobs.group = Some(group);
    jobs
}

async fn redrive(run: &Run, args: Redrive) -> Result<(), Failure> {
    let mut jobs = group_search(args.group);
    args.finished.restrict(&mut jobs);
    let payload = args.payload.as_deref();
    let payload = payload
        .map(|payload| payload::read("any", Some(payload), None))
        .transpose()?;
    let count = count_jobs(run, &jobs, args.tenants.get()).await?.at_most(args.limit);
    if args.dry_run {
        report_dry_run(run, count);
        return Ok(());
    }
    if payload.is_some() || args.skip_superseded {
        // With a keyring, the payload is encrypted for a specific kind. The search for newer jobs needs only that kind too.
        jobs.kind = kind(run, jobs.group.as_deref()).await?;
    }
    let redrive = NewRedrive {
        jobs,
        rate: args.rate,
        limit: args.limit.unwrap_or_default(),
        payload: payload.map(|payload| (payload.payload, payload.content_type)),
        merge_json: args.merge,
    };
    let mut options = RedriveOptions::default();
    options.keep_steps = args.keep_steps;
    options.skip_superseded = args.skip_superseded;
    options.tenants = args.tenants.get().map(str::to_owned);
    let started = run.client.start_redrive_with(&redrive, &options).await;
    let id = started.map_err(|error| {
        Failure::new("redrive the group", error)
            .if_unknown("check `muster dead redrives`; it is safe to retry the command")
    })?;
    let redrive = if args.no_wait {
        find(run, &id).await?
    } else {
        run.output.remark(&format!(
            "redrive {id} started; it continues if you interrupt this command"
        ));
        follow(run, &id, Duration::MAX).await?
    };
    print_warnings(run, &redrive.warnings);
    run.output.text(redrive_json(&redrive), &summary(&redrive));
    report_skipped(run, &redrive);
    report_missing(run, &redrive, count.jobs);
    Ok(())
}

/// Counts the finished jobs that match a filter, in the command's tenant or in the tenants that match a pattern.
pub(super) async fn count_jobs(run: &Run, jobs: &JobSearch, tenants: Option<&str>) -> Result<across::Count, Failure> {
    let count = async |client: Client| client.count_history(jobs).await;
    across::count(run, "count the jobs to redrive", tenants, count).await
}

pub(super) fn report_dry_run(run: &Run, count: across::Count) {
    let text = format!("up to {} would be redriven", count.text());
    run.output.text(count.dry_run_json("redriven"), &text);
}

/// Describes the tenants that a redrive by pattern has not finished, if there are any.
pub(super) fn remaining_tenants(redrive: &RedriveInfo) -> Option<String> {
    let count = redrive.remaining_tenant_count;
    // A redrive that ends by itself with tenants left has reached its limit.
    (count > 0 && (redrive.stopped || redrive.ended_at.is_none()))
        .then(|| across::remaining_text(&redrive.remaining_tenants, count))
}

/// Warns if a completed redrive has visited fewer jobs than were counted before it started.
pub(super) fn report_missing(run: &Run, redrive: &RedriveInfo, counted: u64) {
    let missing = counted.saturating_sub(redrive.revived + redrive.not_revived);
    if missing > 0 && redrive.ended_at.is_some() && !redrive.stopped {
        run.output.remark(&format!(
            "warning: {} of {} counted job(s) were not redriven, because they left the history before their turn or \
             another redrive took them; if their retention ended, use a higher rate or a longer retention",
            human::count(missing),
            human::count(counted)
        ));
    }
}

/// Waits until a redrive has finished, or has been blocked without progress for `blocked_max`. Reports the reason
/// while it is blocked.
pub(super) async fn follow(run: &Run, id: &str, blocked_max: Duration) -> Result<RedriveInfo, Failure> {
    // The bar is drawn on standard error, and only if that is a terminal.
    let bar = ProgressBar::no_length().with_finish(indicatif::ProgressFinish::AndClear);
    if let Ok(style) = ProgressStyle::with_template("{spinner} {human_pos} jobs enqueued") {
        bar.set_style(style);
    }
    let (mut revived, mut progressed) = (0, Instant::now());
    let mut reported: Option<Instant> = None;
    loop {
        let redrive = find(run, id).await?;
        let is_blocked = redrive.ended_at.is_none() && !redrive.waits.is_empty();
        if is_blocked && reported.is_none_or(|at| at.elapsed() >= BLOCKED_REPORT_INTERVAL) {
            let noun = if redrive.replay { "replay" } else { "redrive" };
            bar.suspend(|| run.output.remark(&format!("{noun} {id} is waiting: {}", redrive.waits)));
            reported = Some(Instant::now());
        }
        if redrive.waits.is_empty() || redrive.revived != revived {
            (revived, progressed) = (redrive.revived, Instant::now());
        }
        if redrive.ended_at.is_some() || progressed.elapsed() >= blocked_max {
            return Ok(redrive);
        }
        bar.set_position(revived);
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Prints how many jobs a redrive skipped for each reason, with an example.
pub(super) fn report_skipped(run: &Run, redrive: &RedriveInfo) {
    let mut unexplained = redrive.not_revived;
    for skipped in redrive.skipped() {
        unexplained = unexplained.saturating_sub(skipped.jobs);
        let (jobs, reason) = (human::count(skipped.jobs), &skipped.reason);
        let line = format!(
            "{jobs} skipped with {reason}, for example job {}: {}",
            skipped.job_id, skipped.message
        );
        run.output.remark(&line);
    }
    if unexplained > 0 {
        let jobs = human::count(unexplained);
        run.output.remark(&format!(
            "{jobs} skipped; `muster job redrive ID` shows the reason for a job"
        ));
    }
}

pub(super) fn print_warnings(run: &Run, warnings: &[RedriveWarning]) {
    for warning in warnings {
        run.output.remark(&warning_text(warning));
    }
}

fn warning_text(warning: &RedriveWarning) -> String {
    match warning.jobs {
        1 => format!("warning: {}", warning.message),
        jobs => format!(
            "warning for {} jobs, for example: {}",
            human::count(jobs),
            warning.message
        ),
    }
}

/// Returns the job kind shared by a group of dead jobs, or `None` if the group is unknown or has several kinds.
async fn kind(run: &Run, group: Option<&str>) -> Result<Option<String>, Failure> {
    let found = run.client.dead_groups().await;
    let found = found.map_err(|error| Failure::new("list the groups of dead jobs", error))?;
    let group = found
        .groups
        .into_iter()
        .find(|found| Some(&*found.id) == group && found.id != "other");
    Ok(group.map(|group| group.kind))
}

pub(super) async fn find(run: &Run, id: &str) -> Result<RedriveInfo, Failure> {
    let redrives = run.client.redrives().await;
    let redrives = redrives.map_err(|error| Failure::new(format!("get redrive {id}"), error))?;
    let found = redrives.into_iter().find(|redrive| redrive.id == id);
    found.ok_or_else(|| Failure::usage("get the redrive", format!("redrive {id} is no longer recorded")))
}

fn state(redrive: &RedriveInfo) -> &'static str {
    match redrive.ended_at {
        None => "under way",
        Some(_) if redrive.stopped => "stopped",
        Some(_) => "done",
    }
}

pub(super) fn summary(redrive: &RedriveInfo) -> String {
    let (noun, verb) = if redrive.replay {
        ("replay", "replayed")
    } else {
        ("redrive", "redriven")
    };
    let mut text = format!(
        "{noun} {} is {}: {} job(s) {verb}",
        redrive.id,
        state(redrive),
        human::count(redrive.revived)
    );
    if redrive.not_revived > 0 {
        let _ = write!(text, ", {} were skipped", human::count(redrive.not_revived));
    }
    if let Some(remaining) = remaining_tenants(redrive).filter(|_| redrive.ended_at.is_some()) {
        let _ = write!(text, "; {remaining}");
    }
    text
}

fn redrive_row(redrive: &RedriveInfo, now: SystemTime) -> Vec<String> {
    let tenants = redrive.tenants.as_ref().map(|pattern| format!("(tenants {pattern})"));
    vec![
        redrive.id.clone(),
        [
            redrive.group.as_deref(),
            redrive.replay.then_some("(replay)"),
            tenants.as_deref(),
        ]
        .into_iter()
        .flatten()
        .collect::<Vec<_>>()
        .join(" "),
        human::relative(redrive.begun_at, now),
        state(redrive).to_owned(),
        human::count(redrive.revived),
        human::count(redrive.not_revived),
        human::shorten(&redrive.waits, ERROR_CHARS),
    ]
}

pub(super) fn redrive_json(redrive: &RedriveInfo) -> Value {
    let mut value = json!({
        "id": redrive.id,
        "group": redrive.group,
        "replay": redrive.replay,
        "state": state(redrive).replace(' ', "_"),
        "revived": redrive.revived,
        "not_revived": redrive.not_revived,
        "skipped": redrive.skipped(),
        "warnings": redrive.warnings,
        "waits": redrive.waits,
        "begun_at": redrive.begun_at.and_then(json::rfc3339),
        "ended_at": redrive.ended_at.and_then(json::rfc3339),
    });
    add_tenants(&mut value, redrive);
    value
}

/// Adds the pattern and the unfinished tenants of a redrive by pattern to its JSON output.
pub(super) fn add_tenants(value: &mut Value, redrive: &RedriveInfo) {
    if let Some(pattern) = &redrive.tenants {
        value["tenants"] = json!(pattern);
        value["remaining_tenants"] = json!(redrive.remaining_tenants);
        value["remaining_tenant_count"] = json!(redrive.remaining_tenant_count);
    }
}

async fn groups(run: &Run, tenants: Option<&str>) -> Result<(), Failure> {
    let found = match tenants {
        Some(pattern) => run.client.dead_groups_by_pattern(pattern).await,
        None => run.client.dead_groups().await,
    };
    let found = found.map_err(|error| Failure::new("list the groups of dead jobs", error))?;
    let now = SystemTime::now();
    let value = found.groups.iter().map(group_json).collect::<Value>();
    let rows = found.groups.iter().map(|group| row(group, now)).collect();
    let columns = GROUPS.len() - usize::from(tenants.is_none());
    run.output.rows(value, &GROUPS[..columns], rows);
    if found.groups.iter().any(|group| group.children) {
        run.output
            .remark("groups marked (children) passed their failures to their parents, so bulk redrives skip them");
    }
    if found.more_groups > 0 {
        let (groups, jobs) = (human::count(found.more_groups), human::count(found.more_jobs));
        run.output
            .remark(&format!("not shown: {groups} more group(s) with {jobs} job(s)"));
    }
    if found.incomplete {
        run.output
            .remark("the list is incomplete because there are too many groups to count");
    }
    Ok(())
}

fn row(group: &DeadGroup, now: SystemTime) -> Vec<String> {
    let children = if group.children { " (children)" } else { "" };
    let mut row = vec![
        group.id.clone(),
        human::count(group.jobs),
        human::relative(group.first_at, now),
        human::relative(group.last_at, now),
        format!("{}{children}", group.kind),
        human::shorten(&group.failure.to_string(), ERROR_CHARS),
    ];
    if group.tenant_count > 0 {
        let largest: Vec<&str> = group
            .tenants
            .iter()
            .take(TENANTS_SHOWN)
            .map(|(name, _)| &**name)
            .collect();
        let more = if group.tenant_count > largest.len() as u64 {
            ", …"
        } else {
            ""
        };
        row.push(format!(
            "{}: {}{more}",
            human::count(group.tenant_count),
            largest.join(", ")
        ));
    }
    row
}

fn group_json(group: &DeadGroup) -> Value {
    let mut value = json!({
        "group": group.id,
        "jobs": group.jobs,
        "first_at": group.first_at.and_then(json::rfc3339),
        "last_at": group.last_at.and_then(json::rfc3339),
        "kind": group.kind,
        "children": group.children,
        "error": { "class": group.failure.class, "message": group.failure.message },
        "common_message": group.common_message,
        "last_job_id": group.last_job,
    });
    if group.tenant_count > 0 {
        let tenant = |(name, jobs): &(String, u64)| json!({ "tenant": name, "jobs": jobs });
        value["tenants"] = group.tenants.iter().map(tenant).collect();
        value["tenant_count"] = json!(group.tenant_count);
        value["last_job_tenant"] = json!(group.last_job_tenant);
    }
    value
}
