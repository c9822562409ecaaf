//! `muster job replay …`: runs finished jobs again as new jobs, even if they succeeded.

use std::io::IsTerminal;
use std::time::Duration;

use clap::Args;
use muster_client::proto::{ReplayJobsRequest, Replayed};
use muster_client::{Client, JobId, JobSearch, JobState, Origin, RateLimit};
use serde_json::{Value, json};

use crate::commands::{Run, across, dead};
use crate::exit;
use crate::failure::Failure;
use crate::input::global::Format;
use crate::input::job_filter::{FinishTime, JobFilter};
use crate::input::parse;
use crate::input::tenant_pattern::TenantPattern;
use crate::output::human;
use crate::output::message::optional;

const ACTION: &str = "replay the jobs";

/// The arguments of `muster job replay`.
#[derive(Args, Debug)]
pub struct ReplayArgs {
    #[command(flatten)]
    selection: Selection,
    #[command(flatten)]
    tenants: TenantPattern,
    /// Maximum replay rate, e.g. 50/s or 600/m [default: unlimited]
    #[arg(long, value_parser = parse::rate, conflicts_with = "ids")]
    rate: Option<RateLimit>,
    /// Replay at most this many: the newest jobs without an ordering or unique key, then the earliest with one
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..), conflicts_with = "ids")]
    limit: Option<u64>,
    /// Also replay the older jobs of each unique key; use --rate so that the key is free for each
    #[arg(long, conflicts_with = "ids")]
    include_older: bool,
    /// Only count the matching jobs
    #[arg(long, conflicts_with = "ids")]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long)]
    yes: bool,
    /// Return as soon as the replay has started
    #[arg(long, conflicts_with = "ids")]
    no_wait: bool,
}

/// The ids of the filter arguments that `Selection` adds to those of `JobFilter`.
const HISTORY_ARGS: [&str; 5] = ["group", "batch", "origin", "ended_after", "ended_before"];

#[derive(Args, Debug)]
#[group(required = true, multiple = true, arg = "ids", args = JobFilter::ARGS, args = HISTORY_ARGS)]
#[command(mut_arg("state", |arg| {
    arg.help("Select jobs in any of these states: succeeded, dead, cancelled, expired [default: succeeded, or dead with --group]")
}))]
struct Selection {
    /// Ids of up to 100 finished jobs
    #[arg(conflicts_with_all = JobFilter::ARGS, conflicts_with_all = HISTORY_ARGS, conflicts_with = "tenants")]
    ids: Vec<JobId>,
    #[command(flatten)]
    filter: JobFilter,
    /// Select the jobs of this group, as shown by `muster dead groups`
    #[arg(long)]
    group: Option<String>,
    /// Select jobs in this batch or its nested batches
    #[arg(long, value_name = "ID")]
    batch: Option<JobId>,
    /// Select jobs with this origin; `api` leaves out earlier replays
    #[arg(long)]
    origin: Option<Origin>,
    #[command(flatten)]
    finished: FinishTime,
}

impl Selection {
    fn into_search(self) -> JobSearch {
        let mut search = self.filter.search();
        (search.group, search.batch, search.origin) = (self.group, self.batch, self.origin);
        self.finished.restrict(&mut search);
        if search.group.is_some() && search.states.is_empty() {
            search.states.push(JobState::Dead);
        }
        search
    }
}

pub(super) async fn run(run: &Run, args: ReplayArgs) -> Result<(), Failure> {
    if !args.selection.ids.is_empty() {
        return by_id(run, &args.selection.ids).await;
    }
    let (search, action) = (args.selection.into_search(), "count the jobs to replay");
    let plan = run.client.plan_replay(&search).await;
    let mut plan = plan.map_err(|error| Failure::new(action, error))?;
    (plan.include_older, plan.tenants) = (args.include_older, args.tenants.tenants);
    let planned = async |client: Client| match plan.tenants {
        Some(_) => Ok(client.plan_replay(&search).await?.jobs),
        None => Ok(plan.jobs),
    };
    let count = across::count(run, action, plan.tenants.as_deref(), planned)
        .await?
        .at_most(args.limit);
    let jobs = count.jobs;
    if args.dry_run || jobs == 0 {
        let text = match jobs {
            0 => "no finished job matches the filter".to_owned(),
            _ => format!("up to {} would be replayed", count.text()),
        };
        run.output.text(count.dry_run_json("replayed"), &text);
        return Ok(());
    }
    if !args.yes {
        confirm(jobs)?;
    }
    let started = run
        .client
        .start_replay(&plan, args.rate, args.limit.unwrap_or_default())
        .await;
    let id = started.map_err(|error| {
        Failure::new(ACTION, error)
            .if_unknown("check `muster dead redrives` first, because a retry could replay the jobs twice")
    })?;
    let replay = if args.no_wait {
        dead::find(run, &id).await?
    } else {
        run.output.remark(&format!(
            "replay {id} started; it continues if you interrupt this command"
        ));
        dead::follow(run, &id, Duration::MAX).await?
    };
    run.output.text(dead::redrive_json(&replay), &dead::summary(&replay));
    dead::report_skipped(run, &replay);
    let missing = jobs.saturating_sub(replay.revived + replay.not_revived);
    if missing == 0 || replay.stopped || replay.ended_at.is_none() {
        return Ok(());
    }
    let message = format!(
        "{} of {} counted job(s) left the history before their turn; \
         if their retention ended, use a higher --rate or a longer retention",
        human::count(missing),
        human::count(jobs)
    );
    Err(Failure::local("replay every job", message, exit::FAILED))
}

fn confirm(jobs: u64) -> Result<(), Failure> {
    let (input, jobs) = (std::io::stdin(), human::count(jobs));
    if !input.is_terminal() {
        let message =
            format!("replaying {jobs} job(s) requires confirmation, but standard input is not a terminal; add --yes");
        return Err(Failure::usage(ACTION, message));
    }
    muster_print::remark(format!(
        "This runs {jobs} job(s) again, including their side effects. Continue? [y/N]"
    ));
    let mut answer = String::new();
    match input.read_line(&mut answer) {
        Ok(_) if matches!(answer.trim().to_lowercase().as_str(), "y" | "yes") => Ok(()),
        _ => Err(Failure::usage(
            ACTION,
            "the replay was not confirmed; no job was replayed",
        )),
    }
}

/// Replays the finished jobs with these ids, and prints the ids of the new jobs. Fails if any job was skipped.
async fn by_id(run: &Run, ids: &[JobId]) -> Result<(), Failure> {
    let request = ReplayJobsRequest {
        ids: ids.iter().map(ToString::to_string).collect(),
    };
    let replayed = run.client.replay_jobs(request).await.map_err(|error| {
        Failure::new(ACTION, error)
            .if_unknown("check `muster job list --origin replay` first, because a retry could replay the jobs twice")
    })?;
    let (skipped, created): (Vec<_>, Vec<_>) = replayed.jobs.iter().partition(|job| job.id.is_empty());
    let result = |job: &Replayed| {
        json!({
            "original_id": job.original_id,
            "id": optional(&job.id),
            "reason": optional(&job.reason),
            "message": optional(&job.message),
        })
    };
    if run.output.format == Format::Json || !created.is_empty() {
        let ids: Vec<_> = created.iter().map(|job| job.id.as_str()).collect();
        run.output
            .text(replayed.jobs.iter().map(result).collect::<Value>(), &ids.join("\n"));
    }
    for job in &skipped {
        run.output.remark(&format!(
            "job {} was skipped with {}: {}",
            job.original_id, job.reason, job.message
        ));
    }
    if skipped.is_empty() {
        return Ok(());
    }
    let message = format!("{} of {} job(s) were skipped", skipped.len(), ids.len());
    Err(Failure::local("replay every job", message, exit::FAILED))
}
