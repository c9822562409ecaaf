//! `muster worker …`: lists and drains workers, and runs jobs from the command line.

pub(crate) mod guard;
mod init;
mod log;
mod process;
mod process_group;
mod program;
mod run;
mod start_failures;

use std::time::{Duration, SystemTime};

use clap::Subcommand;
use muster_client::{Enqueue, FetchJobs, FetchedJob, JobError, JobId, JobState, NewJob, ParentResult};
use serde_json::{Value, json};

use crate::commands::jobs::operate;
use crate::commands::{Run, Stale};
use crate::exit;
use crate::failure::Failure;
use crate::input::parse;
use crate::input::payload;
use crate::output::human;
use crate::output::json;
use crate::output::json::Json;
use crate::views::events;
use crate::views::jobs;
use crate::views::workers;

/// The maximum number of characters of a job's payload that `muster worker fetch` shows in its table.
const PAYLOAD_CHARS: usize = 200;
const FETCHED: [&str; 5] = ["ID", "FENCE", "KIND", "ATTEMPT", "PAYLOAD"];

/// Subcommands for workers.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// List the connected workers
    List {
        #[command(flatten)]
        stale: Stale,
    },
    /// Run a command for each job of a kind
    ///
    /// The command receives the payload on standard input and the job's attributes in MUSTER_JOB_* variables. Its standard output
    /// becomes the result, and its standard error becomes the job's log. Exit code 0 means success, 65 means permanent failure, and
    /// any other code or a signal means that the job is retried.
    Run(run::RunArgs),
    /// Lease a job to run it manually or in a script; report the outcome with `worker report`
    Fetch {
        /// Job kinds to accept
        #[arg(required = true)]
        kinds: Vec<String>,
        /// Only jobs in this queue; can be repeated
        #[arg(long)]
        queue: Vec<String>,
        /// How long to wait for a job, up to 1m [default: 20s]
        #[arg(long, value_parser = parse::duration)]
        wait: Option<Duration>,
        /// Lease duration, after which another worker can receive the job [default: until the attempt times out]
        #[arg(long, value_parser = parse::duration)]
        lease_for: Option<Duration>,
    },
    /// Report the outcome of a job leased with `worker fetch`
    Report {
        /// Job id
        id: JobId,
        /// The fencing token that `worker fetch` printed
        #[arg(long)]
        fence: u64,
        /// Report success with this result: JSON text or @FILE
        #[arg(long, value_name = "JSON|@FILE", conflicts_with = "error")]
        result: Option<String>,
        /// Report failure with this error message
        #[arg(long, value_name = "MESSAGE")]
        error: Option<String>,
        /// Mark the job as dead instead of retrying it
        #[arg(long, requires = "error")]
        dead: bool,
        /// Enqueue this child job in the same queue, atomically with the success; can be repeated
        #[arg(long, value_name = "KIND[=JSON|@FILE]", conflicts_with = "error")]
        child: Vec<String>,
    },
    /// Stop sending new jobs to a worker; the worker is notified and finishes its running jobs
    Drain {
        /// The worker's session id, or its name if that is unique
        worker: String,
    },
}

pub(super) async fn run(run: &Run, verb: Verb) -> Result<(), Failure> {
    let stale = match verb {
        Verb::List { stale } => stale,
        Verb::Run(args) => return run::run(run, args).await,
        Verb::Drain { worker } => return operate::drain(run, &worker).await,
        Verb::Fetch {
            kinds,
            queue,
            wait,
            lease_for,
        } => {
            let wanted = FetchJobs {
                kinds,
                queues: queue,
                wait,
                lease_for,
                name: "muster worker fetch".to_owned(),
                ..FetchJobs::default()
            };
            return fetch(run, &wanted).await;
        }
        Verb::Report {
            id,
            fence,
            result,
            error,
            dead,
            child,
        } => {
            let outcome = match error {
                Some(message) if dead => Err(JobError::permanent(message)),
                Some(message) => Err(JobError::retry(message)),
                None => Ok(payload::read("result", result.as_deref(), None)?.payload.to_vec()),
            };
            return report(run, id, fence, outcome, &child).await;
        }
    };
    let failed = |error| Failure::new("list the workers", error);
    let (workers, stale) = if stale.stale {
        let (workers, stale) = run.client.stale().worker_details().await.map_err(failed)?.split();
        (workers, Some(stale))
    } else {
        (run.client.worker_details().await.map_err(failed)?, None)
    };
    let (headings, rows) = workers::table(&workers, SystemTime::now());
    let value = workers.iter().map(workers::json).collect::<Value>();
    run.output.rows_with_freshness(value, &headings, rows, stale.as_ref());
    Ok(())
}

fn parent(end: &ParentResult) -> Json {
    let fields = json!({ "name": end.name, "job": end.job, "state": end.state.as_str(), "left_out": end.left_out });
    Json::from(fields).with("result", json::bytes(&end.result))
}

async fn fetch(run: &Run, wanted: &FetchJobs) -> Result<(), Failure> {
    let failed = |error| Failure::new("fetch a job", error);
    let jobs = run.client.fetch_jobs(wanted).await.map_err(failed)?;
    let value = |job: &FetchedJob| {
        let fields = Json::from(json!({
            "id": job.id,
            "fence": job.fence,
            "queue": job.queue,
            "kind": job.kind,
            "attempt": job.attempt,
            "metadata": job.metadata,
            "content_type": job.content_type,
            "batch": job.batch,
        }));
        fields
            .with("payload", json::bytes(&job.payload))
            .with("parents", job.parents.iter().map(parent).collect::<Json>())
            .with("event", events::received_json(job.event.as_ref()))
    };
    let row = |job: &FetchedJob| {
        let payload = String::from_utf8_lossy(&job.payload);
        vec![
            job.id.clone(),
            job.fence.to_string(),
            job.kind.clone(),
            job.attempt.to_string(),
            human::shorten(&payload, PAYLOAD_CHARS),
        ]
    };
    let rows = jobs.iter().map(row).collect();
    run.output
        .rows(jobs.iter().map(value).collect::<Json>(), &FETCHED, rows);
    Ok(())
}

async fn report(
    run: &Run,
    id: JobId,
    fence: u64,
    outcome: Result<Vec<u8>, JobError>,
    children: &[String],
) -> Result<(), Failure> {
    let failed = |error| Failure::new(format!("report job {id}"), error).if_unknown("it is safe to retry the command");
    // Fetch the job to learn its kind, which encryption depends on.
    let job = run.client.get(id).await.map_err(failed)?;
    let child = |text: &String| {
        let (kind, given) = text
            .split_once('=')
            .map_or((&**text, None), |(kind, given)| (kind, Some(given)));
        NewJob::raw(payload::read(kind, given, None)?, Enqueue::new().queue(&job.queue)).map_err(failed)
    };
    let children = children.iter().map(child).collect::<Result<Vec<_>, _>>()?;
    let job = FetchedJob {
        id: job.id,
        tenant: job.tenant,
        kind: job.kind,
        fence,
        ..FetchedJob::default()
    };
    let state = match outcome {
        Ok(result) => run.client.report_with_children(&job, result, children).await,
        Err(_) => run.client.report(&job, outcome).await.map(|()| None),
    };
    let rejected = state.map_err(failed)?.is_some_and(|state| state != JobState::Succeeded);
    let job = run.client.get(id).await.map_err(failed)?;
    if rejected {
        let why = job.attempt_failure.map_or_default(|why| why.to_string());
        return Err(Failure::local(
            format!("complete job {id}, which is {}", job.state),
            why,
            exit::FAILED,
        ));
    }
    run.output
        .text(jobs::json(&job, false), &format!("job {id} is {}", job.state));
    Ok(())
}
