//! `muster job enqueue`, whose options also describe the job templates of other commands.

use std::time::{Duration, SystemTime};

use clap::Args;
use muster_client::{Enqueue, JobId, OrderingPolicy, Priority, RawJob};
use muster_server::ranges;

use super::wait;
use crate::commands::Run;
use crate::failure::Failure;
use crate::input::backoff;
use crate::input::global::Format;
use crate::input::parse;
use crate::input::payload;
use crate::input::unique::UniqueArgs;
use crate::views::events::WaitArgs;
use crate::views::jobs;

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
    pub(crate) id: Option<JobId>,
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
    /// Make the job dead when an attempt times out, instead of retrying it [default: false]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    fail_on_timeout: Option<bool>,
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
    /// Job kind to enqueue if this job becomes dead or expires, or is cancelled without --on-cancel
    #[arg(long, value_name = "KIND")]
    on_failure: Option<String>,
    /// Payload of the --on-failure job, in the same form as --payload [default: this job's payload]
    #[arg(long, value_name = "JSON|@FILE", requires = "on_failure")]
    on_failure_payload: Option<String>,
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

impl EnqueueArgs {
    pub(super) fn reads_standard_input(&self) -> bool {
        self.payload.as_deref() == Some("-")
    }

    /// Returns the kind and options of the `on_failure` job if it receives the payload of the job that it belongs to.
    pub(in crate::commands) fn failure_hook_sharing_payload(&self) -> Option<(String, Enqueue)> {
        let kind = self.on_failure.clone().filter(|_| self.on_failure_payload.is_none())?;
        Some((kind, Enqueue::new().queue(self.queue.clone())))
    }
}

pub(super) async fn enqueue(run: &Run, args: EnqueueArgs) -> Result<(), Failure> {
    // Generate the id here, so that the user can retry with the same id if the outcome is unknown.
    let id = args.id.unwrap_or_default();
    let wait_for_end = args.wait;
    let action = format!("enqueue a job of kind {:?}", args.kind);
    let (job, options) = build_job(args)?;
    let options = options.id(id);
    let enqueued = run.client.enqueue_raw(job, options).await.map_err(|error| {
        Failure::new(action, error)
            .if_unknown(format!(
                "the job may have been enqueued; to retry safely, add --id {id}"
            ))
            .with_job(id)
    })?;
    if enqueued.existed {
        run.output
            .remark("a job with this id, idempotency key or unique key already exists:");
    }
    // In table format, print only the id, and print it immediately, for people and for `$(…)`. JSON output is a single
    // value, which with `--wait` is the finished job.
    if !wait_for_end || run.output.format == Format::Table {
        run.output.text(jobs::enqueued(&enqueued), &enqueued.id.to_string());
    }
    if !wait_for_end {
        return Ok(());
    }
    let id = enqueued.id;
    let action = format!("wait for job {id}");
    let finished = wait::until_finished(run, id).await;
    let job = match finished {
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
            return wait::require_success(action, id, enqueued.state, None);
        }
        Err(error) => return Err(Failure::new(&action, error).accepted(id)),
    };
    match run.output.format {
        Format::Json => run.output.text(jobs::json(&job, true), ""),
        Format::Table => run.output.remark(&jobs::page(&job, SystemTime::now())),
    }
    wait::require_success(action, id, job.state, job.failure)
}

/// Builds a job from the options of `muster job enqueue`, for use in a schedule, workflow, batch, event rule or signal.
/// Rejects `--id` and `--wait`, because the schedule or other owner assigns the id and no caller waits for the job.
pub(in crate::commands) fn template(args: EnqueueArgs) -> Result<(RawJob, Enqueue), Failure> {
    if args.id.is_some() || args.wait {
        let message = "--id and --wait apply only to `muster job enqueue`";
        return Err(Failure::usage("read the job options", message));
    }
    build_job(args)
}

fn build_job(args: EnqueueArgs) -> Result<(RawJob, Enqueue), Failure> {
    let mut job = payload::read(&args.kind, args.payload.as_deref(), args.content_type.clone())?;
    job.schema_version = args.schema_version;
    let hooks = hooks(&job, &args)?;
    Ok((job, add_options(hooks, args)))
}

/// Returns options that contain only the `on_cancel` and `on_failure` jobs of `job`.
fn hooks(job: &RawJob, args: &EnqueueArgs) -> Result<Enqueue, Failure> {
    let same_queue = || Enqueue::new().queue(args.queue.clone());
    let mut options = Enqueue::new();
    if let Some(kind) = &args.on_cancel {
        let hook = payload::read(kind, args.on_cancel_payload.as_deref(), None)?;
        options = options.on_cancel_raw(hook, same_queue());
    }
    if let Some(kind) = &args.on_failure {
        let hook = match args.on_failure_payload.as_deref() {
            None => hook_with_payload_of(job, kind),
            given => payload::read(kind, given, None)?,
        };
        options = options.on_failure_raw(hook, same_queue());
    }
    Ok(options)
}

pub(in crate::commands) fn hook_with_payload_of(job: &RawJob, kind: &str) -> RawJob {
    let mut hook = RawJob::new(kind, job.payload.clone());
    hook.content_type.clone_from(&job.content_type);
    hook
}

fn add_options(options: Enqueue, args: EnqueueArgs) -> Enqueue {
    // Omitted options take the defaults of the job's kind and queue.
    let mut options = options.queue(args.queue);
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
    if let Some(fails) = args.fail_on_timeout {
        options = options.fail_on_timeout(fails);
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
