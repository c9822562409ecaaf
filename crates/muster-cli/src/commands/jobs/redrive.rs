//! `muster job redrive …`

use std::fmt::Write as _;

use futures::future::join_all;
use indicatif::{ProgressBar, ProgressStyle};
use muster_client::{Error, JobId, JobSearch, JobState, ListJobs};
use serde_json::json;

use crate::commands::jobs::{AT_ONCE, Dead, PAGE_MAX};
use crate::commands::{Run, names};
use crate::failure::Failure;
use crate::output::human;
use crate::views::jobs;

pub(crate) async fn run(run: &Run, which: Dead) -> Result<(), Failure> {
    match which.id {
        Some(id) => one(run, id, which.new_id).await,
        None => many(run, which).await,
    }
}

async fn one(run: &Run, id: JobId, new_id: Option<JobId>) -> Result<(), Failure> {
    let revived = match new_id {
        Some(new_id) => run.client.redrive_as(id, new_id).await,
        None => run.client.redrive(id).await,
    };
    let enqueued = revived.map_err(|error| {
        Failure::new(format!("redrive job {id}"), error)
            .if_unknown("it may have been done; repeating the command is safe")
    })?;
    if enqueued.existed {
        run.output.remark("revived before, as:");
    }
    run.output.text(jobs::enqueued(&enqueued), &enqueued.id.to_string());
    Ok(())
}

/// What came of redriving by filter.
#[derive(Debug, Default)]
struct Redriven {
    /// New jobs.
    new: u64,
    /// Jobs that had been revived before.
    before: u64,
    /// Jobs that run again with their workflows only.
    of_workflows: u64,
}

/// Redrives what the filter matches, and says how many also when it could not go on.
async fn many(run: &Run, which: Dead) -> Result<(), Failure> {
    let mut done = Redriven::default();
    // Draws on the error stream, and only on a terminal.
    let bar = ProgressBar::no_length().with_message("reviving jobs");
    if let Ok(style) = ProgressStyle::with_template("{msg} {spinner} {human_pos} looked at, {per_sec}") {
        bar.set_style(style);
    }
    let limit = which.limit;
    let mut filter = JobSearch::default();
    (filter.queue, filter.kind, filter.states) = (which.queue, which.kind, which.state);
    (filter.tag, filter.correlation_id, filter.page_size) = (which.tag, which.correlation_id, PAGE_MAX);
    if filter.states.is_empty() {
        filter.states = vec![JobState::Dead];
    }
    let named = ListJobs {
        queue: filter.queue.clone(),
        kind: filter.kind.clone(),
        ..ListJobs::default()
    };
    let result = pages(run, filter, limit, &mut done, &bar).await;
    bar.finish_and_clear();
    let mut text = format!("{} jobs are revived", human::count(done.new));
    if done.before > 0 {
        let _ = write!(text, "; {} had been before", human::count(done.before));
    }
    if done.of_workflows > 0 {
        let left = human::count(done.of_workflows);
        run.output
            .remark(&format!("{left} jobs of workflows are left to `muster workflow retry`"));
    }
    let value = json!({ "redriven": done.new, "redriven_before": done.before });
    run.output.text(value, &text);
    if result.is_ok() && done.new + done.before + done.of_workflows == 0 {
        names::tell_similar(run, &named).await;
    }
    result.map_err(|error| Failure::new("redrive jobs by filter", error).if_unknown("repeating the command is safe"))
}

/// Page by page, newest first, until the first failure or until as many are revived as are wanted.
async fn pages(
    run: &Run,
    mut filter: JobSearch,
    limit: Option<u64>,
    done: &mut Redriven,
    bar: &ProgressBar,
) -> Result<(), Error> {
    let client = &run.client;
    let wanted = limit.unwrap_or(u64::MAX);
    loop {
        let page = client.search(&filter).await?;
        let (alone, of_workflows): (Vec<_>, Vec<_>) = page.jobs.iter().partition(|job| job.workflow.is_none());
        done.of_workflows += of_workflows.iter().filter(|job| job.redriven_as.is_none()).count() as u64;
        let mut dead = &alone[..];
        while !dead.is_empty() {
            let left = usize::try_from(wanted - done.new).unwrap_or(usize::MAX);
            if left == 0 {
                return Ok(());
            }
            let (jobs, rest) = dead.split_at(dead.len().min(AT_ONCE).min(left));
            dead = rest;
            let calls = jobs
                .iter()
                .map(|job| async move { client.redrive(job.id.parse()?).await });
            let mut failed = None;
            for answer in join_all(calls).await {
                match answer {
                    Ok(job) if job.existed => done.before += 1,
                    Ok(_) => done.new += 1,
                    // What is unknown outweighs what was not done.
                    Err(_) if failed.as_ref().is_some_and(Error::is_unknown) => {}
                    Err(error) => failed = Some(error),
                }
            }
            bar.inc(jobs.len() as u64);
            if let Some(error) = failed {
                return Err(error);
            }
        }
        if page.next.is_none() {
            return Ok(());
        }
        filter.page = page.next;
    }
}
