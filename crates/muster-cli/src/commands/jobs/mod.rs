//! `muster job …`: enqueues, lists, inspects, signals, cancels, redrives and replays jobs.

pub(crate) mod cancel;
pub(crate) mod enqueue;
pub(crate) mod logs;
pub(crate) mod operate;
mod redrive;
mod replay;
mod signal;
mod signal_with_start;
pub(crate) mod wait;

use std::fmt::Write as _;
use std::time::SystemTime;

use clap::{Args, Subcommand};
use futures::StreamExt;
use muster_client::{JobId, JobInfo, JobKeys, JobSearch, JobState, ListJobs, Origin, Priority};
use serde_json::{Value, json};

use self::enqueue::{EnqueueArgs, enqueue};
use crate::commands::{Run, Stale, debug, names, watch_token};
use crate::exit;
use crate::failure::Failure;
use crate::input::job_filter::{FinishTime, JobFilter};
use crate::input::parse;
use crate::input::tenant_pattern::TenantPattern;
use crate::output::human;
use crate::output::json::Json;
use crate::views::jobs;
use crate::views::jobs::explain;
use crate::views::kinds;

/// The maximum number of jobs that `muster job list` requests per call.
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
        /// Select jobs with this origin: api, schedule, event, parent, callback, cancel (on-cancel and on-failure jobs), redrive, replay or alert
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
        /// Select jobs that finished with unread signals, and have not passed them on to a successor or a redrive
        #[arg(long, conflicts_with = "stuck")]
        unread_signals: bool,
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
    /// Send a signal to a live job; the job stores it until its handler receives it
    Signal(signal::SignalArgs),
    /// Send a signal to the job that holds a unique key; if no job holds it, enqueue one together with the signal
    SignalWithStart(Box<signal_with_start::SignalWithStartArgs>),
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
    ///
    /// For a suspended job that is selected by id, this completes the earliest timer that its handler is waiting for.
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
    /// Returns the job ids from the command line, and the filter that selects the jobs if no id was given.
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
#[group(required = true, multiple = true, args = ["id", "new_id", "from_step"], args = JobFilter::ARGS, args = FinishTime::ARGS, arg = "limit")]
#[command(mut_arg("state", |arg| {
    arg.help("Select jobs in any of these states: dead, cancelled, expired [default: dead]")
        .value_parser(parse::redrivable_state)
}))]
pub struct Dead {
    /// Job id
    #[arg(conflicts_with_all = JobFilter::ARGS, conflicts_with_all = FinishTime::ARGS)]
    #[arg(conflicts_with_all = ["limit", "tenants", "rate", "dry_run", "no_wait", "skip_superseded"])]
    pub(super) id: Option<JobId>,
    /// Id for the new job; required only to redrive the same job a second time
    #[arg(long, requires = "id")]
    pub(super) new_id: Option<JobId>,
    /// Run this step again, and discard the steps and signals that were recorded after it; `job get` lists the steps
    #[arg(long, value_name = "NAME", requires = "id")]
    #[arg(conflicts_with_all = JobFilter::ARGS, conflicts_with = "limit")]
    pub(super) from_step: Option<String>,
    /// Keep the completed steps even if the job's --on-failure job may have undone them. With --from-step, run only
    /// that failed step again
    #[arg(long)]
    pub(super) keep_steps: bool,
    /// Skip the jobs whose unique key has a newer job that matches or has run, and treat hooks and children as an undo
    /// does. Jobs with a unique key or a parent are then redriven last, oldest first
    #[arg(long)]
    pub(super) skip_superseded: bool,
    #[command(flatten)]
    pub(super) filter: JobFilter,
    /// Redrive at most this many: the newest jobs without an ordering key, then the earliest with one
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
    pub(super) limit: Option<u64>,
    #[command(flatten)]
    pub(super) finished: FinishTime,
    #[command(flatten)]
    pub(super) tenants: TenantPattern,
    /// Maximum redrive rate, e.g. 50/s or 600/m [default: unlimited]
    #[arg(long, value_parser = parse::rate)]
    pub(super) rate: Option<muster_client::RateLimit>,
    /// Only count the matching jobs
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Return as soon as the redrive has started
    #[arg(long)]
    pub(super) no_wait: bool,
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
                _ if payload => muster_print::bytes(require_plaintext(&job.payload, job.payload_key())?),
                _ if result => muster_print::bytes(require_plaintext(&job.result, job.result_key())?),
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
            unread_signals,
            ended_after,
            ended_before,
            limit,
            stale,
        } => {
            let mut filter = filter.search();
            (filter.ended_from, filter.ended_before) = (ended_after, ended_before);
            (filter.suspected_stuck, filter.unread_signals) = (stuck, unread_signals);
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
            let finished = wait::until_finished(run, id).await;
            let job = finished.map_err(|error| Failure::new(&action, error).with_job(id))?;
            run.output
                .text(jobs::json(&job, true), &jobs::page(&job, SystemTime::now()));
            wait::require_success(action, id, job.state, job.failure)
        }
        Verb::Signal(args) => signal::run(run, args).await,
        Verb::SignalWithStart(args) => signal_with_start::run(run, *args).await,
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

/// Returns a job's payload or result for raw output. Fails if `key` is set, which means that the bytes are still
/// encrypted with that key.
fn require_plaintext<'a>(bytes: &'a [u8], key: Option<&str>) -> Result<&'a [u8], Failure> {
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
        let found = run.client.stale().diagnose(id).await.map_err(failed)?;
        let (value, page) = explain::diagnosis(&found.value, now);
        run.output.stale_text(value, &page, &found);
        return Ok(());
    }
    let (value, page) = explain::diagnosis(&run.client.diagnose(id).await.map_err(failed)?, now);
    run.output.text(value, &page);
    Ok(())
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
    // The staleness of the page that may be the most out of date.
    let mut oldest = None;
    let mut more;
    loop {
        filter.page_size = (limit - jobs.len() as u32).min(PAGE_MAX);
        let page = if stale.stale {
            let (page, staleness) = run.client.stale().search(&filter).await.map_err(failed)?.split();
            if oldest
                .as_ref()
                .is_none_or(|oldest: &muster_client::Stale<()>| staleness.is_older_than(oldest))
            {
                oldest = Some(staleness);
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
    run.output
        .rows_with_freshness(value, &jobs::HEADINGS, rows, oldest.as_ref());
    if jobs.is_empty() && oldest.is_none() {
        let filter = ListJobs {
            queue: filter.queue,
            kind: filter.kind,
            ..ListJobs::default()
        };
        names::suggest_similar(run, &filter).await;
    }
    if more {
        run.output.remark(&format!(
            "showing only the first {limit} jobs; raise --limit or narrow the filter"
        ));
    }
    Ok(())
}

/// Returns the non-terminal states among `states`, or all non-terminal states if `states` is empty. An empty result
/// means that no job can match, so it must not be used as a filter, where no states means all states.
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
        names::suggest_similar(run, &filter).await;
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
            return wait::require_success(action(), id, job.state, job.failure);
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
    fn live_filter_excludes_terminal_states() {
        assert_eq!(live(vec![JobState::Dead, JobState::Running]), [JobState::Running]);
        assert!(live(vec![JobState::Dead, JobState::Succeeded]).is_empty());
        let all = live(Vec::new());
        assert_eq!(all.len(), 5);
        assert!(!all.iter().any(|state| state.is_terminal()));
    }
}
