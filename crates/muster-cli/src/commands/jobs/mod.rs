//! `muster job …`

pub(crate) mod cancel;
pub(crate) mod logs;
pub(crate) mod operate;
pub(crate) mod redrive;
mod replay;
pub(crate) mod wait;

use std::fmt::Write as _;
use std::time::{Duration, SystemTime};

use clap::{Args, Subcommand};
use futures::StreamExt;
use muster_client::{
    Enqueue, JobId, JobInfo, JobKeys, JobSearch, JobState, ListJobs, OrderingPolicy, Origin, Priority, RawJob,
};
use muster_server::ranges;
use serde_json::{Value, json};

use crate::commands::{Run, Stale, debug, names, watch_token};
use crate::exit;
use crate::failure::Failure;
use crate::input::backoff;
use crate::input::global::Format;
use crate::input::job_filter::JobFilter;
use crate::input::parse;
use crate::input::payload;
use crate::input::unique::UniqueArgs;
use crate::output::human;
use crate::output::json::Json;
use crate::views::events::WaitArgs;
use crate::views::jobs;
use crate::views::jobs::explain;
use crate::views::kinds;

/// Jobs asked for in one call.
const PAGE_MAX: u32 = 1_000;

/// Subcommands for jobs.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Enqueue a job; the command succeeds once a majority of the nodes have stored the job on disk
    Enqueue(Box<EnqueueArgs>),
    /// Show a live or finished job
    Get {
        /// Job id
        id: JobId,
        /// Write only the job's raw payload to standard output
        #[arg(long, conflicts_with = "result")]
        payload: bool,
        /// Write only the job's raw result to standard output
        #[arg(long)]
        result: bool,
        /// Print only the stack trace of its most recent error
        #[arg(long, conflicts_with_all = ["payload", "result", "stale"])]
        details: bool,
        #[command(flatten)]
        stale: Stale,
    },
    /// Explain why a job is not running, how to unblock it, and when it is expected to start
    Explain {
        /// Job id
        id: JobId,
        #[command(flatten)]
        stale: Stale,
    },
    /// List jobs that no connected worker accepts, with the unmet requirement
    Unroutable,
    /// List the tenant's jobs, newest first, with live jobs before finished ones
    List {
        #[command(flatten)]
        filter: JobFilter,
        /// Select jobs in this batch or its nested batches
        #[arg(long, value_name = "ID")]
        batch: Option<JobId>,
        /// Select jobs created by this job
        #[arg(long, value_name = "ID")]
        parent: Option<JobId>,
        /// Select jobs with this origin: api, schedule, event, parent, callback, cancel, redrive, replay or alert
        #[arg(long)]
        origin: Option<Origin>,
        /// Select jobs that were enqueued with this idempotency key
        #[arg(long, value_name = "KEY", conflicts_with = "stale")]
        idempotency_key: Option<String>,
        /// Select jobs with this unique key
        #[arg(long, value_name = "KEY", conflicts_with = "stale")]
        unique_key: Option<String>,
        /// Select jobs whose id ends with these 6 to 12 hexadecimal digits
        #[arg(long, value_name = "DIGITS", conflicts_with = "stale")]
        id_suffix: Option<String>,
        /// Select jobs that have been running more than ten times as long as is typical for their kind
        #[arg(long, conflicts_with_all = ["state", "ended_after", "ended_before"])]
        stuck: bool,
        /// Select jobs that finished at or after this time: a timestamp such as 2026-01-31T08:00:00Z, or an age such as 2h
        #[arg(long, value_parser = parse::past)]
        ended_after: Option<SystemTime>,
        /// Select jobs that finished before this time: a timestamp or an age
        #[arg(long, value_parser = parse::past)]
        ended_before: Option<SystemTime>,
        /// Maximum number of jobs to list
        #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..))]
        limit: u32,
        #[command(flatten)]
        stale: Stale,
    },
    /// Wait for a job to finish; exits with 6 if it did not succeed, or 7 if --timeout expires first
    Wait {
        /// Job id
        id: JobId,
    },
    /// Cancel jobs by id or filter; waiting jobs are cancelled immediately, and running jobs are asked to stop
    Cancel(cancel::CancelArgs),
    /// Show or set how long running jobs of a queue or kind get to stop after they are cancelled
    CancelGrace(cancel::GraceArgs),
    /// Change the priority of live jobs by id or filter
    SetPriority {
        /// critical, high, normal, low or bulk
        priority: Priority,
        #[command(flatten)]
        which: Which,
    },
    /// Run waiting jobs now, by id or filter, skipping their delay, start time or backoff; limits, ordering keys and pauses still apply
    RunNow(operate::RunNowArgs),
    /// Delete finished jobs from the history immediately
    Delete {
        /// Job ids
        #[arg(required = true)]
        ids: Vec<JobId>,
    },
    /// Run dead, cancelled or expired jobs again, by id or filter, each as a new job with a fresh set of attempts
    Redrive {
        #[command(flatten)]
        which: Dead,
    },
    /// Run finished jobs again, including those that succeeded, by id or filter; each runs as a new job
    Replay(Box<replay::ReplayArgs>),
    /// Put a live job into debug mode, in which workers capture debug-level logs and the job is retained for at least 7 days
    Debug {
        /// Job id
        id: JobId,
    },
    /// Print each change to a job until it finishes; without an id, print changes to all jobs that match the filter
    Watch {
        /// Job id
        #[arg(conflicts_with_all = JobFilter::ARGS)]
        id: Option<JobId>,
        #[command(flatten)]
        filter: JobFilter,
    },
    /// Print the log of a job's handler; the last 16 KiB of each attempt are retained
    Logs {
        /// Job id
        id: JobId,
        /// Keep printing new lines until the job finishes
        #[arg(long, short = 'f')]
        follow: bool,
        /// Print only the log of this attempt
        #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
        attempt: Option<u32>,
    },
    /// Create a token with which a browser can watch the progress of one job
    WatchToken(watch_token::TokenArgs),
}

/// Live jobs, by id or by filter.
#[derive(Args, Debug)]
#[group(required = true, multiple = true)]
pub struct Which {
    /// Job ids
    #[arg(conflicts_with_all = ["queue", "kind", "state"])]
    ids: Vec<JobId>,
    /// Select jobs in this queue
    #[arg(long)]
    queue: Option<String>,
    /// Select jobs of this kind
    #[arg(long)]
    kind: Option<String>,
    /// Select jobs in any of these states, e.g. available,scheduled
    #[arg(long, value_delimiter = ',')]
    state: Vec<JobState>,
}

impl Which {
    /// Returns the ids, and the filter that applies if there are none.
    fn split(self) -> (Vec<JobId>, ListJobs) {
        let filter = ListJobs {
            queue: self.queue,
            kind: self.kind,
            states: self.state,
            ..ListJobs::default()
        };
        (self.ids, filter)
    }
}

/// Jobs that finished unsuccessfully, selected by id or filter.
#[derive(Args, Debug)]
#[group(required = true, multiple = true, args = ["id", "new_id"], args = JobFilter::ARGS, arg = "limit")]
#[command(mut_arg("state", |arg| {
    arg.help("Select jobs in any of these states: dead, cancelled, expired [default: dead]")
        .value_parser(parse::revivable)
}))]
pub struct Dead {
    /// Job id
    #[arg(conflicts_with_all = JobFilter::ARGS, conflicts_with = "limit")]
    pub(super) id: Option<JobId>,
    /// Id for the new job; required only to redrive the same job a second time
    #[arg(long, requires = "id")]
    pub(super) new_id: Option<JobId>,
    #[command(flatten)]
    pub(super) filter: JobFilter,
    /// Redrive at most this many: the newest jobs without an ordering key, then the earliest with one
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
    pub(super) limit: Option<u64>,
}

/// A job as described on the command line.
#[derive(Args, Debug)]
pub struct EnqueueArgs {
    /// Job kind, which selects the handler
    kind: String,
    /// JSON text, @FILE for a file, or - for standard input
    #[arg(long, short = 'p', value_name = "JSON|@FILE|-")]
    payload: Option<String>,
    /// Media type of the payload [default: detected]
    #[arg(long)]
    content_type: Option<String>,
    /// Version of the payload's schema
    #[arg(long, default_value_t = 1)]
    schema_version: u32,
    /// Queue name
    #[arg(long, short = 'q', default_value = "default")]
    queue: String,
    /// critical, high, normal, low or bulk [default: normal]
    #[arg(long)]
    priority: Option<Priority>,
    /// Do not start the job until this delay has passed, e.g. 5s or 1h30m
    #[arg(long, value_parser = parse::duration, conflicts_with = "run_at")]
    delay: Option<Duration>,
    /// Do not start the job before this time, e.g. 2026-01-31T08:00:00Z
    #[arg(long, value_parser = parse::instant)]
    run_at: Option<SystemTime>,
    /// Job id, a UUID; reuse the same id to retry the command safely [default: generated]
    #[arg(long)]
    pub(super) id: Option<JobId>,
    /// Idempotency key; for 24 hours, enqueueing with the same key returns the original job
    #[arg(long)]
    key: Option<String>,
    /// Maximum number of failed or timed-out attempts before the job is dead [default: 20]
    #[arg(long)]
    max_attempts: Option<u32>,
    /// Maximum number of attempts lost to worker crashes before the job is dead [default: 3]
    #[arg(long)]
    max_crashes: Option<u32>,
    /// Delay between attempts: 10s, linear:2s:1m, exponential:2s:1h:20% or list:1s,10s,5m [default: exponential:2s:1h:20%]
    #[arg(long, value_parser = backoff::parse_for_job)]
    backoff: Option<backoff::JobBackoff>,
    /// Compress the payload with Zstandard; workers of release 0.2 cannot decompress it
    #[arg(long)]
    compress: bool,
    /// Enqueue the job in debug mode, in which workers capture debug-level logs and the job is retained for at least 7 days
    #[arg(long)]
    debug: bool,
    /// Time limit for each attempt [default: 10m]
    #[arg(long, value_parser = parse::duration)]
    attempt_timeout: Option<Duration>,
    /// Expire the job if it does not start within this time of becoming available [default: never]
    #[arg(long, value_parser = parse::duration)]
    expires_in: Option<Duration>,
    /// End an attempt if its worker sends no heartbeat for this long [default: never]
    #[arg(long, value_parser = parse::duration)]
    heartbeat_timeout: Option<Duration>,
    /// Time limit for the whole job, measured from when it is enqueued and including all waits and attempts [default: never]
    #[arg(long, value_parser = parse::duration)]
    deadline: Option<Duration>,
    /// A limit key, e.g. stripe:acct_7, or '3*stripe:acct_7' to use three tokens per start; can be repeated
    #[arg(long, value_name = "[COST*]KEY", value_parser = parse::limit_key)]
    limit_key: Vec<(String, u32)>,
    /// Tokens that each start uses from the cluster, tenant, queue and kind rate limits, up to 1,000,000 [default: 1]
    #[arg(long, allow_negative_numbers = true, value_parser = parse::number(ranges::COST))]
    cost: Option<u32>,
    /// Number of worker slots that each attempt occupies, up to 256 [default: 1]
    #[arg(long, allow_negative_numbers = true, value_parser = parse::number(ranges::SLOTS))]
    slots: Option<u32>,
    /// A label that the worker must have, e.g. gpu=a100; can be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = parse::label)]
    require: Vec<(String, String)>,
    /// Prefer workers with this label; can be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = parse::label)]
    prefer: Vec<(String, String)>,
    /// A tag for finding the job with `job list --tag`; it cannot contain commas. Can be repeated up to 16 times
    #[arg(long, value_parser = parse::tag)]
    tag: Vec<String>,
    /// An id that related jobs share, so that you can search for them together
    #[arg(long, value_name = "ID")]
    correlation_id: Option<String>,
    /// Jobs in a queue with the same ordering key run one at a time, in the order in which they were enqueued
    #[arg(long)]
    ordering_key: Option<String>,
    /// Job kind to enqueue if this job is cancelled
    #[arg(long, value_name = "KIND")]
    on_cancel: Option<String>,
    /// Payload of the --on-cancel job, in the same form as --payload [default: none]
    #[arg(long, value_name = "JSON|@FILE", requires = "on_cancel")]
    on_cancel_payload: Option<String>,
    /// Whether later jobs with the same ordering key continue (skip-dead) or wait (strict) if this job becomes dead
    #[arg(long, requires = "ordering_key", value_name = "POLICY", value_parser = parse::ordering, default_value = "skip-dead")]
    ordering: OrderingPolicy,
    #[command(flatten)]
    unique: UniqueArgs,
    /// Add the job to this open batch
    #[arg(long, value_name = "ID")]
    batch: Option<JobId>,
    #[command(flatten)]
    event: WaitArgs,
    /// Wait for the job to finish and print it to standard error; exits with 6 if it did not succeed, or 7 if --timeout expires first
    #[arg(long)]
    wait: bool,
}

pub(super) async fn run(run: &Run, verb: Verb) -> Result<(), Failure> {
    match verb {
        Verb::WatchToken(args) => watch_token::run(run, args, |request| &mut request.job_id).await,
        Verb::Enqueue(args) => enqueue(run, *args).await,
        Verb::Get { id, details: true, .. } => {
            let details = run.client.error_details(id).await;
            let details = details.map_err(|error| Failure::new(format!("get job {id}"), error))?;
            let text = details.as_deref().unwrap_or("The job has no error with a stack trace.");
            run.output
                .text(serde_json::json!({ "details": details }), text.trim_end());
            Ok(())
        }
        Verb::Get {
            id,
            payload,
            result,
            stale,
            details: false,
        } => {
            let failed = |error| Failure::new(format!("get job {id}"), error);
            let (details, stale) = if stale.stale {
                let (details, stale) = run.client.stale().get_details(id).await.map_err(failed)?.split();
                (details, Some(stale))
            } else {
                (run.client.get_details(id).await.map_err(failed)?, None)
            };
            let job = &details.job;
            let page = || jobs::details_page(&details, SystemTime::now());
            match stale {
                _ if (payload || result) && job.data_withheld => {
                    return Err(Failure::local("read the job's data", jobs::WITHHELD, exit::FAILED));
                }
                _ if payload && job.payload.is_empty() && job.payload_stored > 0 => {
                    let message = "the payload is missing from the object store, or the store is not responding; see the node's log for details";
                    return Err(Failure::local("fetch the payload", message, exit::FAILED));
                }
                _ if payload => muster_print::bytes(plain(&job.payload, job.payload_key())?),
                _ if result => muster_print::bytes(plain(&job.result, job.result_key())?),
                None => run.output.text(jobs::details_json(&details), &page()),
                Some(stale) => run.output.stale_text(jobs::details_json(&details), &page(), &stale),
            }
            Ok(())
        }
        Verb::Explain { id, stale } => explain(run, id, stale).await,
        Verb::Unroutable => {
            let failed = |error| Failure::new("list the jobs that no worker accepts", error);
            let groups = run.client.unroutable_with_routing().await.map_err(failed)?;
            let value = groups.iter().map(kinds::unroutable_json).collect::<Value>();
            let rows = groups.iter().map(kinds::unroutable_row).collect();
            run.output.rows(value, &kinds::UNROUTABLE, rows);
            for problem in groups.iter().filter_map(|(_, problem)| problem.as_ref()) {
                run.output.remark(&crate::views::routing::line(problem));
            }
            Ok(())
        }
        Verb::List {
            filter,
            batch,
            parent,
            origin,
            idempotency_key,
            unique_key,
            id_suffix,
            stuck,
            ended_after,
            ended_before,
            limit,
            stale,
        } => {
            let mut filter = filter.search();
            (filter.ended_from, filter.ended_before) = (ended_after, ended_before);
            filter.suspected_stuck = stuck;
            (filter.batch, filter.parent, filter.origin) = (batch, parent, origin);
            let mut keys = JobKeys::default();
            (keys.idempotency_key, keys.unique_key, keys.id_suffix) = (idempotency_key, unique_key, id_suffix);
            list(
                run,
                filter,
                Some(keys).filter(|keys| *keys != JobKeys::default()),
                limit,
                stale,
            )
            .await
        }
        Verb::Wait { id } => {
            let action = format!("wait for job {id}");
            let ended = wait::until_ended(run, id).await;
            let job = ended.map_err(|error| Failure::new(&action, error).of_job(id))?;
            run.output
                .text(jobs::json(&job, true), &jobs::page(&job, SystemTime::now()));
            wait::succeeded(action, id, job.state, job.failure)
        }
        Verb::Cancel(args) => cancel::run(run, args).await,
        Verb::CancelGrace(args) => cancel::grace(run, args).await,
        Verb::SetPriority { priority, which } => {
            let (ids, filter) = which.split();
            set_priority(run, priority, &ids, filter).await
        }
        Verb::Redrive { which } => redrive::run(run, which).await,
        Verb::Replay(args) => replay::run(run, *args).await,
        Verb::Debug { id } => debug::job(run, id).await,
        Verb::RunNow(args) => operate::run_now(run, args).await,
        Verb::Delete { ids } => operate::delete(run, &ids).await,
        Verb::Watch { id: Some(id), .. } => watch(run, id).await,
        Verb::Watch { id: None, filter } => operate::watch(run, filter).await,
        Verb::Logs { id, follow, attempt } => Box::pin(logs::run(run, id, follow, attempt)).await,
    }
}

/// Bytes that are to be written as they are. `key`: they are encrypted with this one.
fn plain<'a>(bytes: &'a [u8], key: Option<&str>) -> Result<&'a [u8], Failure> {
    key.map_or(Ok(bytes), |key| {
        let message =
            format!("the data is encrypted with key {key}; use --keyring to pass a keyring that contains this key");
        Err(Failure::usage("print the job's data", message))
    })
}

async fn explain(run: &Run, id: JobId, stale: Stale) -> Result<(), Failure> {
    let failed = |error| Failure::new(format!("explain job {id}"), error);
    let now = SystemTime::now();
    if stale.stale {
        let found = run.client.stale().explain_with_routing(id).await.map_err(failed)?;
        let (explained, problem) = &found.value;
        let page = explain::page(explained, problem.as_ref(), now);
        run.output
            .stale_text(explain::json(explained, problem.as_ref()), &page, &found);
        return Ok(());
    }
    let (explained, problem) = run.client.explain_with_routing(id).await.map_err(failed)?;
    let page = explain::page(&explained, problem.as_ref(), now);
    run.output.text(explain::json(&explained, problem.as_ref()), &page);
    Ok(())
}

async fn enqueue(run: &Run, args: EnqueueArgs) -> Result<(), Failure> {
    // Minted here, so that an unknown outcome can be repeated under the same id.
    let id = args.id.unwrap_or_default();
    let wait_for_end = args.wait;
    let action = format!("enqueue a job of kind {:?}", args.kind);
    let (job, options) = described(id, args)?;
    let enqueued = run.client.enqueue_raw(job, options).await.map_err(|error| {
        Failure::new(action, error)
            .if_unknown(format!(
                "the job may have been enqueued; to retry safely, add --id {id}"
            ))
            .of_job(id)
    })?;
    if enqueued.existed {
        run.output
            .remark("a job with this id, idempotency key or unique key already exists:");
    }
    // People and `$(…)` get the id at once and nothing else. Scripts get one value: the job at its end if they wait for that.
    if !wait_for_end || run.output.format == Format::Table {
        run.output.text(jobs::enqueued(&enqueued), &enqueued.id.to_string());
    }
    if !wait_for_end {
        return Ok(());
    }
    let id = enqueued.id;
    let action = format!("wait for job {id}");
    let ended = wait::until_ended(run, id).await;
    let job = match ended {
        Ok(job) => job,
        // A duplicate of a job that has left the history: only its final state is known.
        Err(error) if error.is_not_found() && enqueued.state.is_terminal() => {
            match run.output.format {
                Format::Json => run.output.text(jobs::enqueued(&enqueued), ""),
                Format::Table => run.output.remark(&format!(
                    "the job finished in state {} and is no longer in the history",
                    enqueued.state
                )),
            }
            return wait::succeeded(action, id, enqueued.state, None);
        }
        Err(error) => return Err(Failure::new(&action, error).accepted(id)),
    };
    match run.output.format {
        Format::Json => run.output.text(jobs::json(&job, true), ""),
        Format::Table => run.output.remark(&jobs::page(&job, SystemTime::now())),
    }
    wait::succeeded(action, id, job.state, job.failure)
}

/// Builds a job for a schedule, workflow, batch or event rule. The owner assigns its id, and no caller waits for it.
pub(super) fn template(args: EnqueueArgs) -> Result<(RawJob, Enqueue), Failure> {
    if args.id.is_some() || args.wait {
        let message = "--id and --wait apply only to `muster job enqueue`";
        return Err(Failure::usage("read the job options", message));
    }
    described(JobId::default(), args)
}

fn described(id: JobId, args: EnqueueArgs) -> Result<(RawJob, Enqueue), Failure> {
    let mut job = payload::read(&args.kind, args.payload.as_deref(), args.content_type.clone())?;
    job.schema_version = args.schema_version;
    let Some(kind) = &args.on_cancel else {
        return Ok((job, options(id, args)));
    };
    let next = payload::read(kind, args.on_cancel_payload.as_deref(), None)?;
    let its_own = Enqueue::new().queue(args.queue.clone());
    Ok((job, options(id, args).on_cancel_raw(next, its_own)))
}

fn options(id: JobId, args: EnqueueArgs) -> Enqueue {
    // Omitted options take the defaults of the job's kind and queue.
    let mut options = Enqueue::new().id(id).queue(args.queue);
    if let Some(priority) = args.priority {
        options = options.priority(priority);
    }
    if let Some(delay) = args.delay {
        options = options.delay(delay);
    }
    if let Some(at) = args.run_at {
        options = options.run_at(at);
    }
    if let Some(key) = args.key {
        options = options.idempotency_key(key);
    }
    if let Some(attempts) = args.max_attempts {
        options = options.max_attempts(attempts);
    }
    if let Some(crashes) = args.max_crashes {
        options = options.max_crashes(crashes);
    }
    match args.backoff {
        Some(backoff::JobBackoff::Policy(policy)) => options = options.backoff(policy),
        Some(backoff::JobBackoff::List(delays)) => options = options.backoff_list(delays),
        None => {}
    }
    if args.compress {
        options = options.compress();
    }
    if args.debug {
        options = options.debug();
    }
    if let Some(timeout) = args.attempt_timeout {
        options = options.attempt_timeout(timeout);
    }
    if let Some(after) = args.expires_in {
        options = options.expires_in(after);
    }
    if let Some(timeout) = args.heartbeat_timeout {
        options = options.heartbeat_timeout(timeout);
    }
    if let Some(deadline) = args.deadline {
        options = options.job_deadline(deadline);
    }
    for (key, cost) in args.limit_key {
        options = options.limit_key_costing(key, cost);
    }
    if let Some(cost) = args.cost {
        options = options.cost(cost);
    }
    if let Some(slots) = args.slots {
        options = options.slots(slots);
    }
    for (key, value) in args.require {
        options = options.required_label(key, value);
    }
    for (key, value) in args.prefer {
        options = options.preferred_label(key, value);
    }
    for tag in args.tag {
        options = options.tag(tag);
    }
    if let Some(id) = args.correlation_id {
        options = options.correlation_id(id);
    }
    if let Some(key) = args.ordering_key {
        options = options.ordered(key, args.ordering);
    }
    if let Some(batch) = args.batch {
        options = options.batch(batch);
    }
    args.event.add_to(args.unique.add_to(options))
}

pub(super) async fn list(
    run: &Run,
    mut filter: JobSearch,
    keys: Option<JobKeys>,
    limit: u32,
    stale: Stale,
) -> Result<(), Failure> {
    let failed = |error| Failure::new(format!("list the jobs of tenant {:?}", run.client.tenant()), error);
    let mut jobs: Vec<JobInfo> = Vec::new();
    // Of the page that may be the oldest.
    let mut oldest = None;
    let mut more;
    loop {
        filter.page_size = (limit - jobs.len() as u32).min(PAGE_MAX);
        let page = if stale.stale {
            let (page, of_page) = run.client.stale().search(&filter).await.map_err(failed)?.split();
            if oldest
                .as_ref()
                .is_none_or(|oldest: &muster_client::Stale<()>| of_page.is_older_than(oldest))
            {
                oldest = Some(of_page);
            }
            page
        } else if let Some(keys) = &keys {
            run.client.find_jobs(keys, &filter).await.map_err(failed)?
        } else {
            run.client.search(&filter).await.map_err(failed)?
        };
        jobs.extend(page.jobs);
        more = page.next.is_some();
        filter.page = page.next;
        if !more || jobs.len() as u32 >= limit {
            break;
        }
    }
    let now = SystemTime::now();
    let value = jobs.iter().map(|job| jobs::json(job, false)).collect::<Json>();
    let rows = jobs.iter().map(|job| jobs::row(job, now)).collect();
    run.output.rows_of(value, &jobs::HEADINGS, rows, oldest.as_ref());
    if jobs.is_empty() && oldest.is_none() {
        let filter = ListJobs {
            queue: filter.queue,
            kind: filter.kind,
            ..ListJobs::default()
        };
        names::tell_similar(run, &filter).await;
    }
    if more {
        run.output.remark(&format!(
            "showing only the first {limit} jobs; raise --limit or narrow the filter"
        ));
    }
    Ok(())
}

/// The states asked for, or all, without those of ended jobs. None left means no job, while a filter without states means all.
pub(super) fn live(mut states: Vec<JobState>) -> Vec<JobState> {
    if states.is_empty() {
        states = JobState::ALL.to_vec();
    }
    states.retain(|state| !state.is_terminal());
    states
}

async fn set_priority(run: &Run, priority: Priority, ids: &[JobId], filter: ListJobs) -> Result<(), Failure> {
    let changed = if ids.is_empty() {
        run.client.set_priority_where(&filter, priority).await
    } else {
        run.client.set_priority(ids, priority).await
    };
    let changed = changed.map_err(|error| {
        Failure::new(format!("set priority {priority}"), error).if_unknown("it is safe to retry the command")
    })?;
    let mut text = format!("{} job(s) set to priority {priority}", human::count(changed.changed));
    if !changed.not_live.is_empty() {
        let gone = changed.not_live.join(", ");
        let _ = write!(text, "; already finished or not found in this tenant: {gone}");
    }
    let value = json!({
        "priority": priority.as_str(),
        "changed": changed.changed,
        "not_live": changed.not_live,
    });
    run.output.text(value, &text);
    if changed.changed == 0 {
        names::tell_similar(run, &filter).await;
    }
    Ok(())
}

async fn watch(run: &Run, id: JobId) -> Result<(), Failure> {
    let action = || format!("watch job {id}");
    let mut changes = Box::pin(run.client.watch(id));
    while let Some(change) = changes.next().await {
        let job = change.map_err(|error| Failure::new(action(), error))?;
        run.output
            .text(jobs::json(&job, false), &jobs::change(&job, SystemTime::now()));
        if job.state.is_terminal() {
            return wait::succeeded(action(), id, job.state, job.failure);
        }
        if muster_print::reader_is_gone() {
            return Ok(());
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_live_jobs_are_cancelled() {
        assert_eq!(live(vec![JobState::Dead, JobState::Running]), [JobState::Running]);
        assert!(live(vec![JobState::Dead, JobState::Succeeded]).is_empty());
        let all = live(Vec::new());
        assert_eq!(all.len(), 5);
        assert!(!all.iter().any(|state| state.is_terminal()));
    }
}
