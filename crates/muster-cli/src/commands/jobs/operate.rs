//! Manual operations: `muster job run-now`, `muster job delete`, `muster job watch` with a filter, and `muster worker drain`.

use std::time::SystemTime;

use clap::Args;
use futures::StreamExt;
use muster_client::{ChangedJobs, Error, JobEvent, JobId, ListJobs, WorkerInfo};
use serde_json::{Value, json};

use crate::commands::{Run, names};
use crate::exit;
use crate::failure::Failure;
use crate::input::job_filter::JobFilter;
use crate::output::human;
use crate::views::jobs;

/// Which waiting jobs to run now.
#[derive(Args, Debug)]
pub struct RunNowArgs {
    /// Job ids
    #[arg(required_unless_present_any = JobFilter::ARGS)]
    #[arg(conflicts_with_all = JobFilter::ARGS)]
    ids: Vec<JobId>,
    #[command(flatten)]
    filter: JobFilter,
    /// Only count the matching jobs
    #[arg(long, conflicts_with = "ids")]
    dry_run: bool,
}

pub(crate) async fn run_now(run: &Run, args: RunNowArgs) -> Result<(), Failure> {
    if !args.ids.is_empty() {
        let done = run.client.run_now(&args.ids).await;
        let hint = "check with muster job get before you retry, because a retry completes the next timer of a \
            suspended job";
        let done = done.map_err(|error| Failure::new("run jobs now", error).if_unknown(hint))?;
        return report_changes(run, "run", "made available to run now", done);
    }
    let filter = args.filter.search();
    let mut done = ChangedJobs::default();
    let result = if args.dry_run {
        run.client
            .count_run_now(&filter)
            .await
            .map(|count| done.changed = count)
    } else {
        run.client.run_now_where(&filter, &mut done).await
    };
    let outcome = if args.dry_run {
        "would be made available to run"
    } else {
        "made available to run"
    };
    let mut value = json!({ "changed": done.changed });
    if args.dry_run {
        value["dry_run"] = true.into();
    }
    run.output
        .text(value, &format!("{} job(s) {outcome} now", human::count(done.changed)));
    if result.is_ok() && done.changed == 0 {
        let filter = ListJobs {
            queue: filter.queue,
            kind: filter.kind,
            ..ListJobs::default()
        };
        names::suggest_similar(run, &filter).await;
    }
    result.map_err(|error| Failure::new("run jobs now by filter", error).if_unknown("it is safe to retry the command"))
}

pub(crate) async fn delete(run: &Run, ids: &[JobId]) -> Result<(), Failure> {
    let done = run.client.delete_jobs(ids).await;
    let done =
        done.map_err(|error| Failure::new("delete jobs", error).if_unknown("it is safe to retry the command"))?;
    report_changes(run, "delete", "deleted", done)
}

/// Prints how many jobs a command changed, and why the cluster rejected any others. The first rejection becomes the
/// command's error.
fn report_changes(run: &Run, verb: &str, outcome: &str, done: ChangedJobs) -> Result<(), Failure> {
    let refused = done
        .refused
        .iter()
        .map(|job| json!({ "id": job.id, "reason": job.why.reason, "message": job.why.message }));
    let value = json!({ "changed": done.changed, "refused": refused.collect::<Value>() });
    run.output
        .text(value, &format!("{} job(s) {outcome}", human::count(done.changed)));
    let mut refused = done.refused.into_iter();
    let first = refused.next();
    for job in refused {
        run.output.remark(&job.why.message);
    }
    first.map_or(Ok(()), |job| {
        Err(Failure::new(format!("{verb} job {}", job.id), Error::NotDone(job.why)))
    })
}

/// Prints each change of the matching jobs until the command is interrupted.
pub(crate) async fn watch(run: &Run, filter: JobFilter) -> Result<(), Failure> {
    let failed = |error| Failure::new("watch jobs", error);
    let mut events = Box::pin(run.client.watch_jobs(&filter.search()).await.map_err(failed)?);
    while let Some(event) = events.next().await {
        match event.map_err(failed)? {
            JobEvent::Changed(job) => {
                let line = jobs::change_with_id(&job, SystemTime::now());
                run.output.text(jobs::json(&job, false), &line);
            }
            _ => run.output.text(
                json!({ "missed": true }),
                "some changes were missed; run muster job list to see the current state",
            ),
        }
        if muster_print::reader_is_gone() {
            break;
        }
    }
    Ok(())
}

/// Stops new jobs from being assigned to the worker whose session id or name is `given`. Its running jobs continue.
pub(crate) async fn drain(run: &Run, given: &str) -> Result<(), Failure> {
    let action = || format!("drain worker {given}");
    let workers = run.client.workers().await;
    let workers = workers.map_err(|error| Failure::new(action(), error))?;
    let worker = find_worker(&workers, given).map_err(|(message, code)| Failure::local(action(), message, code))?;
    let running = run.client.drain_worker(&worker.session_id).await;
    let running =
        running.map_err(|error| Failure::new(action(), error).if_unknown("it is safe to retry the command"))?;
    let value = json!({ "session_id": worker.session_id, "name": worker.name, "running": running });
    let text = match running {
        0 => format!("worker {} is draining and receives no new jobs", worker.name),
        1 => format!(
            "worker {} is draining and receives no new jobs; 1 job is still running",
            worker.name
        ),
        more => format!(
            "worker {} is draining and receives no new jobs; {} jobs are still running",
            worker.name,
            human::count(more.into())
        ),
    };
    run.output.text(value, &text);
    Ok(())
}

/// Finds the worker whose session id or name is `given`. Returns an error message and an exit code if there is no
/// unique match.
fn find_worker<'a>(workers: &'a [WorkerInfo], given: &str) -> Result<&'a WorkerInfo, (String, u8)> {
    let by_session = workers.iter().find(|worker| worker.session_id == given);
    let mut named = workers.iter().filter(|worker| worker.name == given);
    match (by_session, named.next(), named.next()) {
        (Some(worker), ..) | (None, Some(worker), None) => Ok(worker),
        (None, None, _) => Err((
            "no connected worker has this name or session id; see muster worker list".to_owned(),
            exit::NOT_FOUND,
        )),
        (None, Some(_), Some(_)) => {
            let all = workers.iter().filter(|worker| worker.name == given);
            let sessions: Vec<_> = all.map(|worker| worker.session_id.as_str()).collect();
            let message = format!(
                "several workers have this name; specify one of these session ids: {}",
                sessions.join(", ")
            );
            Err((message, exit::USAGE))
        }
    }
}
