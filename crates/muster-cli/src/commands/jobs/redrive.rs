//! `muster job redrive …`: runs dead, cancelled or expired jobs again as new jobs, selected by id or filter.

use std::fmt::Write as _;
use std::time::{Duration, Instant};

use muster_client::{Client, JobId, JobSearch, JobState, ListJobs, NewRedrive, RedriveOptions};
use serde_json::json;

use crate::commands::jobs::Dead;
use crate::commands::{Run, across, dead, names};
use crate::exit;
use crate::failure::Failure;
use crate::output::human;
use crate::views::jobs;

const ACTION: &str = "redrive jobs by filter";
/// The interval at which a redrive checks whether cancelled jobs have stopped.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

pub(crate) async fn run(run: &Run, which: Dead) -> Result<(), Failure> {
    match which.id {
        Some(id) => by_id(run, id, &which).await,
        None => by_filter(run, which).await,
    }
}

async fn by_id(run: &Run, id: JobId, which: &Dead) -> Result<(), Failure> {
    let from_step = which.from_step.as_deref();
    let redriven = run
        .client
        .redrive_with_warnings(id, which.new_id, from_step, which.keep_steps);
    let (enqueued, warnings) = redriven.await.map_err(|error| {
        Failure::new(format!("redrive job {id}"), error)
            .if_unknown("the job may have been redriven; it is safe to retry the command")
    })?;
    if enqueued.existed {
        if from_step.is_some() {
            run.output
                .remark("--from-step does not change an earlier redrive; to start another, pass an unused --new-id");
        }
        run.output.remark("the job was already redriven as:");
    }
    let mut value = jobs::enqueued(&enqueued);
    value["warnings"] = json!(warnings);
    dead::print_warnings(run, &warnings);
    run.output.text(value, &enqueued.id.to_string());
    Ok(())
}

/// Starts a redrive of the jobs that match the filter, and waits for the result. Unlike `muster dead redrive`, it gives
/// up if the redrive is blocked, for example by a quota, for the whole of `--timeout`.
async fn by_filter(run: &Run, which: Dead) -> Result<(), Failure> {
    let failed = |error| Failure::new(ACTION, error).if_unknown("it is safe to retry the command");
    let (mut jobs, tenants) = (which.filter.search(), which.tenants.get());
    which.finished.restrict(&mut jobs);
    if jobs.states.is_empty() {
        jobs.states = vec![JobState::Dead];
    }
    let is_undo = jobs.states.contains(&JobState::Cancelled) && (jobs.ended_from.is_some() || which.skip_superseded);
    if is_undo {
        if !which.dry_run {
            await_stopping_jobs(run, &jobs, tenants).await?;
        }
        warn_of_later_cancellations(run, &jobs, tenants).await?;
    } else if jobs.states.contains(&JobState::Cancelled) {
        run.output.remark(
            "warning: without --ended-after, jobs are redriven even if their on_cancel job has run or a newer job has \
             replaced them",
        );
    }
    let named = ListJobs {
        queue: jobs.queue.clone(),
        kind: jobs.kind.clone(),
        ..ListJobs::default()
    };
    let client = &run.client;
    let mut remaining = jobs.clone();
    remaining.not_redriven = true;
    let (all, left) = futures::try_join!(
        dead::count_jobs(run, &jobs, tenants),
        dead::count_jobs(run, &remaining, tenants)
    )?;
    let before = all.jobs.saturating_sub(left.jobs);
    let left = left.at_most(which.limit);
    if which.dry_run {
        dead::report_dry_run(run, left);
        return Ok(());
    }
    let redrive = NewRedrive {
        jobs,
        rate: which.rate,
        limit: which.limit.unwrap_or_default(),
        ..NewRedrive::default()
    };
    let mut options = RedriveOptions::default();
    options.keep_steps = which.keep_steps;
    options.skip_superseded = is_undo || which.skip_superseded;
    options.tenants = tenants.map(str::to_owned);
    let id = client.start_redrive_with(&redrive, &options).await.map_err(failed)?;
    if which.no_wait {
        let started = dead::find(run, &id).await?;
        run.output.text(dead::redrive_json(&started), &dead::summary(&started));
        return Ok(());
    }
    if which.rate.is_some() || tenants.is_some() {
        run.output.remark(&format!(
            "redrive {id} started; it continues if you interrupt this command"
        ));
    }
    let mut done = dead::follow(run, &id, run.global.deadline()).await?;
    let stopped = |why| format!("{why}; the redrive was stopped, so run the command again for the remaining jobs");
    let blocked = done.ended_at.is_none().then(|| stopped(&done.waits));
    if blocked.is_some() {
        client.stop_redrive(&id).await.map_err(failed)?;
        done = dead::find(run, &id).await?;
    }
    let mut text = format!("{} job(s) redriven", human::count(done.revived));
    if before > 0 {
        let _ = write!(text, "; {} had already been redriven", human::count(before));
    }
    if let Some(remaining) = dead::remaining_tenants(&done) {
        let _ = write!(text, "; {remaining}");
    }
    let mut value = json!({
        "redriven": done.revived,
        "redriven_before": before,
        "not_redriven": done.not_revived,
        "skipped": done.skipped(),
        "warnings": done.warnings,
    });
    dead::add_tenants(&mut value, &done);
    dead::print_warnings(run, &done.warnings);
    run.output.text(value, &text);
    dead::report_skipped(run, &done);
    dead::report_missing(run, &done, left.jobs);
    if all.jobs == 0 && tenants.is_none() {
        names::suggest_similar(run, &named).await;
    }
    blocked.map_or(Ok(()), |why| Err(Failure::local(ACTION, why, exit::FAILED)))
}

/// Waits until the matching jobs that were cancelled while running have stopped. A redrive would otherwise miss them, and
/// put the later jobs of their ordering keys first.
async fn await_stopping_jobs(run: &Run, jobs: &JobSearch, tenants: Option<&str>) -> Result<(), Failure> {
    let until = Instant::now() + run.global.deadline();
    let wait = async |client: Client| loop {
        let stopping = count_stopping_jobs(&client, jobs).await?;
        if stopping == 0 || Instant::now() >= until {
            return Ok(stopping);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    };
    let stopping = match tenants {
        Some(pattern) => {
            let mut results = across::each(run, ACTION, pattern, wait).await?;
            results.check(ACTION)?;
            results.sum(|jobs| *jobs)
        }
        None => (wait(run.client.clone()).await).map_err(|error| Failure::new(ACTION, error))?,
    };
    if stopping > 0 {
        let why = format!(
            "{} cancelled job(s) are still running, so no job was redriven; retry when they have stopped, or stop them \
             with muster job cancel --grace",
            human::count(stopping)
        );
        return Err(Failure::local(ACTION, why, exit::FAILED));
    }
    Ok(())
}

async fn warn_of_later_cancellations(run: &Run, jobs: &JobSearch, tenants: Option<&str>) -> Result<(), Failure> {
    let mut later = jobs.clone();
    (later.states, later.not_redriven) = (vec![JobState::Cancelled], true);
    later.ended_from = later.ended_before.take();
    if later.ended_from.is_some()
        && let count @ 1.. = dead::count_jobs(run, &later, tenants).await?.jobs
    {
        run.output.remark(&format!(
            "warning: --ended-before excludes {} cancelled job(s); a job that was running finishes after its cancellation",
            human::count(count)
        ));
    }
    Ok(())
}

async fn count_stopping_jobs(client: &Client, jobs: &JobSearch) -> muster_client::Result<u64> {
    let (mut search, mut count) = (jobs.clone(), 0);
    search.states = vec![JobState::Running];
    (search.ended_from, search.ended_before, search.group) = (None, None, None);
    loop {
        let page = client.search(&search).await?;
        count += page.jobs.iter().filter(|job| job.cancel_asked).count() as u64;
        if page.next.is_none() {
            return Ok(count);
        }
        search.page = page.next;
    }
}
