//! `muster job cancel` and `muster job cancel-grace`: cancel jobs, and set how long a cancelled running job has to
//! stop.

use std::fmt::Write as _;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant, SystemTime};

use clap::Args;
use futures::future::join_all;
use muster_client::{CancelOutcome, Cancelled, Client, JobId, JobInfo, JobSearch, JobState, LimitLevel, ListJobs};
use serde_json::{Value, json};

use crate::commands::jobs::live;
use crate::commands::jobs::wait;
use crate::commands::{Run, across, names};
use crate::failure::Failure;
use crate::input::job_filter::JobFilter;
use crate::input::parse;
use crate::input::tenant_pattern::TenantPattern;
use crate::output::{human, json};

const ACTION: &str = "cancel jobs by filter";
/// The difference between the nodes' clocks that the command to undo a cancellation allows for.
const CLOCK_MARGIN: Duration = Duration::from_millis(100);

/// Which jobs to cancel, and how.
#[derive(Args, Debug)]
pub struct CancelArgs {
    /// Job ids
    #[arg(required_unless_present_any = JobFilter::ARGS)]
    #[arg(conflicts_with_all = JobFilter::ARGS, conflicts_with = "tenants")]
    ids: Vec<JobId>,
    #[command(flatten)]
    filter: JobFilter,
    #[command(flatten)]
    tenants: TenantPattern,
    /// Revoke the leases of running jobs after this grace period, e.g. 10s [default: the setting of their kind or queue, otherwise never]
    #[arg(long, value_parser = parse::duration)]
    grace: Option<Duration>,
    /// Wait for the jobs to finish and print their outcomes; exits with 7 if --timeout expires first
    #[arg(long, requires = "ids")]
    wait: bool,
    /// Only count the matching jobs
    #[arg(long, conflicts_with = "ids")]
    dry_run: bool,
}

/// The cancellation grace period of a queue or kind.
#[derive(Args, Debug)]
pub struct GraceArgs {
    /// The grace period, e.g. 10s, or none to let attempts run until they time out [default: list all grace periods]
    #[arg(value_parser = duration_or_none, requires = "of")]
    grace: Option<OptionalDuration>,
    /// Set the grace period of this queue
    #[arg(long, group = "of", requires = "grace")]
    queue: Option<String>,
    /// Set the grace period of this kind, which overrides that of the queue
    #[arg(long, group = "of", requires = "grace")]
    kind: Option<String>,
}

/// A duration, or the word `none`.
#[derive(Clone, Copy, Debug)]
struct OptionalDuration(Option<Duration>);

fn duration_or_none(text: &str) -> Result<OptionalDuration, String> {
    match text {
        "none" => Ok(OptionalDuration(None)),
        text => parse::duration(text).map(|time| OptionalDuration(Some(time))),
    }
}

pub(crate) async fn run(run: &Run, args: CancelArgs) -> Result<(), Failure> {
    if !args.ids.is_empty() {
        return by_id(run, &args).await;
    }
    let mut filter = args.filter.search();
    filter.states = live(filter.states);
    let (local_start, timer, cluster_start) = (SystemTime::now(), Instant::now(), Mutex::new(None));
    // The totals include the jobs of tenants in which the cancellation failed halfway.
    let (cancelled, running) = (AtomicU64::new(0), AtomicU64::new(0));
    let cancel = async |client: Client| {
        let mut done = Cancelled::default();
        let result = match filter.states.is_empty() {
            true => Ok(()),
            false if args.dry_run => client.count_cancel(&filter).await.map(|counted| done = counted),
            false => client.cancel_where(&filter, args.grace, &mut done).await,
        };
        if let Ok(mut earliest) = cluster_start.lock() {
            *earliest = earliest.iter().copied().chain(done.started_at).min();
        }
        cancelled.fetch_add(done.cancelled, Relaxed);
        running.fetch_add(done.running, Relaxed);
        result.map(|()| done.cancelled + done.running)
    };
    let (mut value, mut location) = (json!({}), String::new());
    let result = if let Some(pattern) = args.tenants.get() {
        let mut results = across::each(run, ACTION, pattern, cancel).await?;
        let affected = results.affected(|jobs| *jobs);
        value = json!({ "tenant_count": affected, "remaining_tenants": results.remaining });
        location = across::in_tenants(affected);
        results.check(ACTION)
    } else {
        let result = cancel(run.client.clone()).await;
        result.map(drop).map_err(|error| Failure::idempotent(ACTION, error))
    };
    let mut done = Cancelled::default();
    (done.cancelled, done.running) = (cancelled.into_inner(), running.into_inner());
    let (finished, running) = (human::count(done.cancelled), human::count(done.running));
    let mut text = if args.dry_run {
        format!("{finished} job(s){location} would be cancelled")
    } else {
        format!("{finished} job(s){location} cancelled")
    };
    if done.running > 0 {
        let action_text = if args.dry_run {
            "would be asked to stop"
        } else {
            "asked to stop"
        };
        let _ = write!(text, "; {running} running job(s) {action_text}");
    }
    (value["cancelled"], value["running"]) = (done.cancelled.into(), done.running.into());
    if args.dry_run {
        value["dry_run"] = true.into();
    }
    run.output.text(value, &text);
    if done.cancelled + done.running > 0 {
        if !args.dry_run {
            let start = cluster_start.into_inner().ok().flatten().unwrap_or(local_start);
            // Running jobs finish later.
            let end = (done.running == 0).then(|| start + timer.elapsed());
            let command = undo_command(run, &filter, args.tenants.get(), start, end);
            let scope = if end.is_some() {
                ""
            } else {
                " and all later cancellations"
            };
            run.output.remark(&format!(
                "to undo this{scope} while the cancelled jobs are retained: {command}"
            ));
        }
    } else if result.is_ok() && args.tenants.get().is_none() {
        let filter = ListJobs {
            queue: filter.queue,
            kind: filter.kind,
            ..ListJobs::default()
        };
        names::suggest_similar(run, &filter).await;
    }
    result
}

/// Returns the command that redrives the matching jobs that were cancelled in this period.
fn undo_command(
    run: &Run,
    filter: &JobSearch,
    tenants: Option<&str>,
    start: SystemTime,
    end: Option<SystemTime>,
) -> String {
    let own = tenants.is_none() && !run.client.leaves_tenant_open();
    let options = [
        ("tenant", own.then(|| run.client.tenant().to_owned())),
        ("tenants", tenants.map(str::to_owned)),
        ("queue", filter.queue.clone()),
        ("kind", filter.kind.clone()),
        ("tag", filter.tag.clone()),
        ("correlation-id", filter.correlation_id.clone()),
        ("ended-after", json::rfc3339(start - CLOCK_MARGIN)),
        ("ended-before", end.and_then(|end| json::rfc3339(end + CLOCK_MARGIN))),
    ];
    let mut command = "muster job redrive --state cancelled".to_owned();
    for (name, value) in options {
        if let Some(value) = value {
            let _ = write!(command, " --{name}='{}'", value.replace('\'', r"'\''"));
        }
    }
    command
}

/// Cancels each job by id, continuing after errors, and then returns the first failure.
async fn by_id(run: &Run, args: &CancelArgs) -> Result<(), Failure> {
    let mut first_failure = None;
    let mut done = Vec::new();
    for id in &args.ids {
        let cancelled = match args.grace {
            Some(grace) => run.client.cancel_within(*id, grace).await,
            None => run.client.cancel(*id).await,
        };
        match cancelled {
            Ok(state) => done.push((*id, state, None)),
            Err(error) => {
                let failure =
                    Failure::new(format!("cancel job {id}"), error).if_unknown("it is safe to retry the command");
                first_failure.get_or_insert(failure);
            }
        }
    }
    if args.wait {
        let results = join_all(done.iter().map(|(id, ..)| wait::until_finished(run, *id))).await;
        for ((id, state, outcome), finished) in done.iter_mut().zip(results) {
            match finished {
                Ok(job) => (*state, *outcome) = (job.state, outcome_of(&job)),
                Err(error) => {
                    let failure = Failure::new(format!("wait for job {id}"), error).with_job(*id);
                    first_failure.get_or_insert(failure);
                }
            }
        }
    }
    let value = |(id, state, outcome): &(JobId, JobState, Option<CancelOutcome>)| {
        let mut value = json!({ "id": id.to_string(), "state": state.as_str() });
        if args.wait {
            value["outcome"] = outcome.map(CancelOutcome::as_str).into();
        }
        value
    };
    let row = |(id, state, outcome): &(JobId, JobState, Option<CancelOutcome>)| {
        vec![id.to_string(), state.to_string(), note(*state, *outcome).to_owned()]
    };
    run.output.rows(
        done.iter().map(value).collect::<Value>(),
        &["ID", "STATE", "NOTE"],
        done.iter().map(row).collect(),
    );
    first_failure.map_or(Ok(()), Err)
}

/// Returns the outcome of a job's cancellation. A job that had already succeeded before it was cancelled counts as
/// succeeded.
fn outcome_of(job: &JobInfo) -> Option<CancelOutcome> {
    let succeeded = (job.state == JobState::Succeeded).then_some(CancelOutcome::Succeeded);
    job.cancel_outcome.or(succeeded)
}

fn note(state: JobState, outcome: Option<CancelOutcome>) -> &'static str {
    match (outcome, state) {
        (Some(CancelOutcome::Succeeded), _) => "succeeded before the cancellation took effect",
        (Some(CancelOutcome::Unknown), _) => "the outcome of its last attempt is unknown; see muster job get",
        (None, JobState::Running) => "its worker was asked to stop; to wait for it: muster job wait",
        _ => "",
    }
}

pub(crate) async fn grace(run: &Run, args: GraceArgs) -> Result<(), Failure> {
    let Some(OptionalDuration(grace)) = args.grace else {
        return list(run).await;
    };
    let (level, name) = match (args.queue, args.kind) {
        (Some(queue), _) => (LimitLevel::Queue, queue),
        (None, kind) => (LimitLevel::Kind, kind.unwrap_or_default()),
    };
    let action = format!("set the cancellation grace period of {level} {name:?}");
    let set = run.client.set_cancel_grace(level, &name, grace).await;
    set.map_err(|error| Failure::new(action, error).if_unknown("it is safe to retry the command"))?;
    let text = match grace {
        Some(grace) => format!(
            "the cancellation grace period of {level} {name} is now {}",
            human::duration(grace)
        ),
        None => format!("{level} {name} no longer has a cancellation grace period"),
    };
    run.output.text(json!(row(level, &name, grace)), &text);
    names::warn_if_unused(run, level, &name).await;
    Ok(())
}

async fn list(run: &Run) -> Result<(), Failure> {
    let graces = run.client.cancel_graces().await;
    let graces = graces.map_err(|error| Failure::new("list the cancellation grace periods", error))?;
    let value = graces.iter().map(|set| row(set.level, &set.name, Some(set.grace)));
    let rows = graces
        .iter()
        .map(|set| vec![set.level.to_string(), set.name.clone(), human::duration(set.grace)]);
    run.output
        .rows(value.collect::<Value>(), &["LEVEL", "NAME", "GRACE"], rows.collect());
    Ok(())
}

pub(crate) fn row(level: LimitLevel, name: &str, grace: Option<Duration>) -> Value {
    let grace = grace.map(|grace| u64::try_from(grace.as_millis()).unwrap_or(u64::MAX));
    json!({ "level": level.to_string(), "name": name, "grace_ms": grace })
}
