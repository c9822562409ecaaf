//! `muster batch …`: creates, fills, inspects and cancels batches, which are sets of jobs that are tracked as a whole.

pub(crate) mod add;

use std::time::{Duration, Instant, SystemTime};

use clap::{Args, Subcommand};
use muster_client::{Batch, BatchInfo, BatchState, Enqueue, JobId, JobSearch, JobState, NewJob};
use serde_json::json;

use crate::commands::batches::add::AddArgs;
use crate::commands::jobs;
use crate::commands::{Run, Stale, watch_token};
use crate::exit;
use crate::failure::Failure;
use crate::input::parse;
use crate::input::payload;
use crate::output::human;
use crate::views::batches;

/// The interval between progress reports while waiting for a batch.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(3);
const RETRY_HINT: &str = "it is safe to retry the command";

/// Subcommands for batches.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Create an empty batch and print its id
    Open(OpenArgs),
    /// Add one job for each line of a file; to add a single job, use `muster job enqueue --batch`
    Add(Box<AddArgs>),
    /// Mark a batch as fully populated, so that it finishes when all its jobs have finished
    Seal {
        /// Batch id
        id: JobId,
    },
    /// List the tenant's batches, newest first
    List {
        /// List the batches nested in this batch [default: top-level batches]
        #[arg(long, value_name = "ID")]
        within: Option<JobId>,
        /// Maximum number of batches to list
        #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..=10_000))]
        limit: u32,
    },
    /// Show a batch's progress, estimated finish time and callbacks
    Get {
        /// Batch id
        id: JobId,
    },
    /// List the jobs of a batch, including nested batches; `muster job list --batch` has more filters
    Jobs {
        /// Batch id
        id: JobId,
        /// Only dead or expired jobs that have not been redriven
        #[arg(long)]
        failed: bool,
        /// Maximum number of jobs to list
        #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..))]
        limit: u32,
        #[command(flatten)]
        stale: Stale,
    },
    /// Wait for a batch to finish; exits with 6 if it did not succeed, or 7 if --timeout expires first
    Wait {
        /// Batch id
        id: JobId,
    },
    /// Cancel all jobs of a batch, including nested batches, and reject new ones
    Cancel {
        /// Batch id
        id: JobId,
        /// Revoke the leases of running jobs after this grace period, e.g. 30s [default: the setting of their kind or queue]
        #[arg(long, value_parser = parse::duration)]
        grace: Option<Duration>,
    },
    /// Redrive the dead and expired jobs of a batch
    Retry {
        /// Batch id
        id: JobId,
    },
    /// Create a token with which a browser can watch the progress of one batch
    WatchToken(watch_token::TokenArgs),
}

/// A batch as described on the command line.
#[derive(Args, Debug)]
#[command(group(clap::ArgGroup::new("callbacks").multiple(true)))]
pub struct OpenArgs {
    /// A descriptive name; it does not have to be unique
    name: Option<String>,
    /// Nest the new batch in this open batch
    #[arg(long, value_name = "ID")]
    within: Option<JobId>,
    /// Job kind to enqueue when all jobs have succeeded
    #[arg(long, value_name = "KIND", group = "callbacks")]
    on_success: Option<String>,
    /// Job kind to enqueue when all jobs have finished, whatever their outcome
    #[arg(long, value_name = "KIND", group = "callbacks")]
    on_complete: Option<String>,
    /// Job kind to enqueue the first time a job in the batch becomes dead or expires
    #[arg(long, value_name = "KIND", group = "callbacks")]
    on_failure: Option<String>,
    /// Payload of the callback jobs: JSON text, @FILE for a file, or - for standard input
    #[arg(long, short = 'p', value_name = "JSON|@FILE|-", requires = "callbacks")]
    payload: Option<String>,
    /// Queue for the callback jobs
    #[arg(long, short = 'q', default_value = "default", requires = "callbacks")]
    queue: String,
    /// Batch id, a UUID; reuse the same id to retry the command safely [default: generated]
    #[arg(long)]
    id: Option<JobId>,
}

pub(super) async fn run(run: &Run, verb: Verb) -> Result<(), Failure> {
    let (client, now) = (&run.client, SystemTime::now());
    match verb {
        Verb::WatchToken(args) => watch_token::run(run, args, |request| &mut request.batch_id).await?,
        Verb::Open(args) => open(run, args).await?,
        Verb::Add(args) => add::run(run, *args).await?,
        Verb::Seal { id } => {
            seal(run, id).await?;
            run.output
                .text(json!({ "id": id, "sealed": true }), &format!("batch {id} sealed"));
        }
        Verb::List { within, limit } => {
            let all = client.batches(within, limit as usize).await;
            let all = all.map_err(|error| Failure::new("list the batches", error))?;
            let rows = all.iter().map(|batch| batches::row(batch, now)).collect();
            run.output.rows(json!(all), &batches::HEADINGS, rows);
        }
        Verb::Get { id } => {
            let found = client.batch(id).await;
            let found = found.map_err(|error| Failure::new(format!("get batch {id}"), error))?;
            show(run, id, &found).await;
        }
        Verb::Jobs {
            id,
            failed,
            limit,
            stale,
        } => {
            let mut filter = JobSearch::default();
            (filter.batch, filter.not_redriven) = (Some(id), true);
            // An empty list does not distinguish a mistyped id from an empty batch, so check that the batch exists. The
            // check needs a leader, so stale reads skip it.
            if !stale.stale {
                let not_listed = |error| Failure::new(format!("list the jobs of batch {id}"), error);
                let page = client.search(&filter).await.map_err(not_listed)?;
                if page.jobs.is_empty() && page.next.is_none() {
                    client.batch(id).await.map_err(not_listed)?;
                }
            }
            if failed {
                filter.states = vec![JobState::Dead, JobState::Expired];
            }
            jobs::list(run, filter, None, limit, stale).await?;
        }
        Verb::Wait { id } => wait(run, id).await?,
        Verb::Cancel { id, grace } => {
            let jobs = client.cancel_batch(id, grace).await;
            let jobs =
                jobs.map_err(|error| Failure::new(format!("cancel batch {id}"), error).if_unknown(RETRY_HINT))?;
            run.output.text(
                json!({ "id": id, "jobs": jobs }),
                &format!("jobs being cancelled: {}", human::count(jobs)),
            );
        }
        Verb::Retry { id } => {
            let jobs = client.retry_batch(id).await;
            let jobs = jobs.map_err(|error| Failure::new(format!("retry batch {id}"), error).if_unknown(RETRY_HINT))?;
            let obstacle = if jobs == 0 {
                client.batch_retry_obstacle(id).await.unwrap_or_default()
            } else {
                None
            };
            let text = match obstacle {
                Some(obstacle) => format!("failed jobs being redriven: 0; the batch cannot be retried: {obstacle}"),
                None => format!(
                    "failed jobs being redriven: {}; see `muster dead redrives` for the result",
                    human::count(jobs)
                ),
            };
            run.output.text(json!({ "id": id, "jobs": jobs }), &text);
        }
    }
    Ok(())
}

async fn open(run: &Run, args: OpenArgs) -> Result<(), Failure> {
    let id = args.id.unwrap_or_default();
    let failed = |error| Failure::new("open a batch", error).if_unknown(format!("to retry safely, add --id {id}"));
    let given = payload::read("", args.payload.as_deref(), None)?;
    let callback = |kind| {
        let job = muster_client::RawJob { kind, ..given.clone() };
        NewJob::raw(job, Enqueue::new().queue(&args.queue)).map_err(failed)
    };
    let mut batch = Batch::new(args.name.unwrap_or_default()).id(id);
    if let Some(parent) = args.within {
        batch = batch.within(parent);
    }
    if let Some(kind) = args.on_success {
        batch = batch.on_success(callback(kind)?);
    }
    if let Some(kind) = args.on_complete {
        batch = batch.on_complete(callback(kind)?);
    }
    if let Some(kind) = args.on_failure {
        batch = batch.on_failure(callback(kind)?);
    }
    run.client.open_batch(batch).await.map_err(failed)?;
    run.output.text(json!({ "id": id }), &id.to_string());
    Ok(())
}

pub(super) async fn seal(run: &Run, id: JobId) -> Result<(), Failure> {
    let sealed = run.client.seal_batch(id).await;
    sealed.map_err(|error| {
        Failure::new(format!("seal batch {id}"), error)
            .if_unknown(format!("it is safe to retry with `muster batch seal {id}`"))
    })
}

async fn show(run: &Run, id: JobId, batch: &BatchInfo) {
    let obstacle = if batch.state == BatchState::Failed {
        // The obstacle only refines the advice, so a failure to read it must not change the exit status.
        run.client.batch_retry_obstacle(id).await.unwrap_or_default()
    } else {
        None
    };
    let page = batches::page(batch, obstacle.as_deref(), SystemTime::now());
    run.output.text(json!(batch), &page);
}

async fn wait(run: &Run, id: JobId) -> Result<(), Failure> {
    let (action, started, mut last_reported) = (format!("wait for batch {id}"), Instant::now(), String::new());
    let left = || {
        run.global.timeout.map_or(PROGRESS_INTERVAL, |time| {
            time.saturating_sub(started.elapsed()).min(PROGRESS_INTERVAL)
        })
    };
    let batch = loop {
        let batch = run
            .client
            .wait_batch(id, left())
            .await
            .map_err(|error| Failure::new(&action, error))?;
        if batch.ended_at.is_some() || left().is_zero() {
            break batch;
        }
        let advice = batches::advice(&batch).map(|advice| format!("; {advice}"));
        let text = batches::progress(&batch) + &advice.unwrap_or_default();
        if text != last_reported {
            run.output.remark(&text);
            last_reported = text;
        }
    };
    show(run, id, &batch).await;
    match batch.state {
        BatchState::Succeeded => Ok(()),
        _ if batch.ended_at.is_none() => {
            let failure = Failure::local(action, "the batch has not finished yet", exit::NOT_ENDED);
            let advice = format!("to continue waiting: muster batch wait {id}");
            Err(failure.with_reason("BATCH_NOT_ENDED").with_job(id).with_hint(advice))
        }
        state => {
            let failure = Failure::local(
                action,
                format!("the batch finished in state {}", state.as_str()),
                exit::NOT_SUCCEEDED,
            );
            Err(failure.with_reason("BATCH_NOT_SUCCEEDED").with_job(id))
        }
    }
}
