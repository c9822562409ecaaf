//! `muster batch …`

pub(crate) mod add;

use std::time::{Duration, Instant, SystemTime};

use clap::{Args, Subcommand};
use muster_client::{Batch, BatchState, Enqueue, JobId, JobSearch, JobState, NewJob};
use serde_json::json;

use crate::commands::batches::add::AddArgs;
use crate::commands::jobs;
use crate::commands::{Run, Stale};
use crate::exit;
use crate::failure::Failure;
use crate::input::parse;
use crate::input::payload;
use crate::output::human;
use crate::views::batches;

/// Between two words about a batch that is waited for.
const TELL: Duration = Duration::from_secs(3);
const SAFE: &str = "repeating the command is safe";

/// What to do with batches.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Make an empty batch and print its id
    Open(OpenArgs),
    /// Add a job for each line of a file; for a single one see `muster job enqueue --batch`
    Add(Box<AddArgs>),
    /// Say that all jobs are in: the batch ends when they have ended
    Seal {
        /// The batch
        id: JobId,
    },
    /// List the tenant's batches, the last ones first
    List {
        /// Those within this batch [default: the outermost ones]
        #[arg(long, value_name = "ID")]
        within: Option<JobId>,
        /// Largest number of batches to list
        #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..=10_000))]
        limit: u32,
    },
    /// Show a batch: how far it is, when it may end, and its callbacks
    Get {
        /// The batch
        id: JobId,
    },
    /// List the jobs of a batch and of those within it; `muster job list --batch` has more filters
    Jobs {
        /// The batch
        id: JobId,
        /// Only those that died or expired and were not retried
        #[arg(long)]
        failed: bool,
        /// Largest number of jobs to list
        #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..))]
        limit: u32,
        #[command(flatten)]
        stale: Stale,
    },
    /// Wait until a batch has ended; exit code 6 if it did not succeed, 7 if it has not ended within --timeout
    Wait {
        /// The batch
        id: JobId,
    },
    /// Cancel all jobs of a batch and of those within it; it takes no more
    Cancel {
        /// The batch
        id: JobId,
        /// Running jobs lose their leases after this time, e.g. 30s [default: as their kind or queue says]
        #[arg(long, value_parser = parse::duration)]
        grace: Option<Duration>,
    },
    /// Run the jobs of a batch again that died or expired
    Retry {
        /// The batch
        id: JobId,
    },
}

/// A batch as described on the command line.
#[derive(Args, Debug)]
#[command(group(clap::ArgGroup::new("callbacks").multiple(true)))]
pub struct OpenArgs {
    /// What people call it; need not be unique
    name: Option<String>,
    /// The open batch that it lies within
    #[arg(long, value_name = "ID")]
    within: Option<JobId>,
    /// Kind of a job that is enqueued when all jobs have succeeded
    #[arg(long, value_name = "KIND", group = "callbacks")]
    on_success: Option<String>,
    /// Kind of a job that is enqueued when all jobs have ended, however they did
    #[arg(long, value_name = "KIND", group = "callbacks")]
    on_complete: Option<String>,
    /// Kind of a job that is enqueued when the first job dies or expires
    #[arg(long, value_name = "KIND", group = "callbacks")]
    on_failure: Option<String>,
    /// Payload of those callbacks: JSON text, @FILE for a file, or - for standard input
    #[arg(long, short = 'p', value_name = "JSON|@FILE|-", requires = "callbacks")]
    payload: Option<String>,
    /// Their queue
    #[arg(long, short = 'q', default_value = "default", requires = "callbacks")]
    queue: String,
    /// Id of the batch, a UUID; to repeat a call safely, give the id of the first one [default: a new one]
    #[arg(long)]
    id: Option<JobId>,
}

pub(super) async fn run(run: &Run, verb: Verb) -> Result<(), Failure> {
    let (client, now) = (&run.client, SystemTime::now());
    match verb {
        Verb::Open(args) => open(run, args).await?,
        Verb::Add(args) => add::run(run, *args).await?,
        Verb::Seal { id } => {
            seal(run, id).await?;
            run.output
                .text(json!({ "id": id, "sealed": true }), &format!("batch {id} is sealed"));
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
            run.output.text(json!(found), &batches::page(&found, now));
        }
        Verb::Jobs {
            id,
            failed,
            limit,
            stale,
        } => {
            let mut filter = JobSearch::default();
            (filter.batch, filter.not_redriven) = (Some(id), true);
            // An empty list would not tell a mistyped id from an empty batch. Without a leader that cannot be asked.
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
            jobs::list(run, filter, limit, stale).await?;
        }
        Verb::Wait { id } => wait(run, id).await?,
        Verb::Cancel { id, grace } => {
            let jobs = client.cancel_batch(id, grace).await;
            let jobs = jobs.map_err(|error| Failure::new(format!("cancel batch {id}"), error).if_unknown(SAFE))?;
            run.output.text(
                json!({ "id": id, "jobs": jobs }),
                &format!("jobs that are being cancelled: {}", human::count(jobs)),
            );
        }
        Verb::Retry { id } => {
            let jobs = client.retry_batch(id).await;
            let jobs = jobs.map_err(|error| Failure::new(format!("retry batch {id}"), error).if_unknown(SAFE))?;
            run.output.text(
                json!({ "id": id, "jobs": jobs }),
                &format!(
                    "failed jobs that are being redriven: {}; `muster dead redrives` shows how many could be",
                    human::count(jobs)
                ),
            );
        }
    }
    Ok(())
}

async fn open(run: &Run, args: OpenArgs) -> Result<(), Failure> {
    let id = args.id.unwrap_or_default();
    let failed = |error| Failure::new("open a batch", error).if_unknown(format!("repeat it safely with --id {id}"));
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
        Failure::new(format!("seal batch {id}"), error).if_unknown(format!("`muster batch seal {id}` is safe"))
    })
}

async fn wait(run: &Run, id: JobId) -> Result<(), Failure> {
    let (action, begun, mut told) = (format!("wait for batch {id}"), Instant::now(), String::new());
    let left = || {
        run.global
            .timeout
            .map_or(TELL, |time| time.saturating_sub(begun.elapsed()).min(TELL))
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
        if text != told {
            run.output.remark(&text);
            told = text;
        }
    };
    run.output.text(json!(batch), &batches::page(&batch, SystemTime::now()));
    match batch.state {
        BatchState::Succeeded => Ok(()),
        _ if batch.ended_at.is_none() => {
            let failure = Failure::local(action, "the batch has not finished yet", exit::NOT_ENDED);
            let advice = format!("to continue waiting: muster batch wait {id}");
            Err(failure.because("BATCH_NOT_ENDED").of_job(id).advise(advice))
        }
        state => {
            let failure = Failure::local(action, format!("it ended as {}", state.as_str()), exit::NOT_SUCCEEDED);
            Err(failure.because("BATCH_NOT_SUCCEEDED").of_job(id))
        }
    }
}
