//! `muster history …`

use std::time::SystemTime;

use clap::{Args, Subcommand};
use muster_client::{HistoryChange, JobSearch, JobState, Retention};
use serde_json::json;

use crate::commands::Run;
use crate::failure::Failure;
use crate::input::parse;
use crate::input::retention;
use crate::output::human;

/// What to do with the history of ended jobs.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// How long ended jobs are kept, and how much room they take
    Show,
    /// Take ended jobs out of the history at once, but for dead ones that hold up their ordering keys
    Purge {
        #[command(flatten)]
        which: Which,
        /// Only say how many there are
        #[arg(long)]
        dry_run: bool,
    },
    /// Say how long ended jobs are kept, for all tenants; it counts for jobs that end from now on, and what is not given stays
    Set(Settings),
}

/// Ended jobs of the tenant.
#[derive(Args, Debug)]
#[group(required = true, multiple = true)]
pub struct Which {
    /// All of this queue
    #[arg(long)]
    queue: Option<String>,
    /// All of this kind
    #[arg(long)]
    kind: Option<String>,
    /// All in one of these states, e.g. succeeded,dead
    #[arg(long, value_delimiter = ',')]
    state: Vec<JobState>,
    /// All with this tag
    #[arg(long)]
    tag: Option<String>,
    /// All with this correlation id
    #[arg(long, value_name = "ID")]
    correlation_id: Option<String>,
    /// All that ended before an instant like 2026-01-31T08:00:00Z, or so long ago, e.g. 7d
    #[arg(long, value_parser = parse::past)]
    ended_before: Option<SystemTime>,
    /// All that have ended
    #[arg(long, conflicts_with_all = ["queue", "kind", "state", "tag", "correlation_id", "ended_before"])]
    all: bool,
}

fn search(which: Which) -> JobSearch {
    let mut jobs = JobSearch::default();
    (jobs.queue, jobs.kind, jobs.states) = (which.queue, which.kind, which.state);
    (jobs.tag, jobs.correlation_id, jobs.ended_before) = (which.tag, which.correlation_id, which.ended_before);
    jobs
}

pub(super) async fn purge(run: &Run, jobs: &JobSearch, dry_run: bool) -> Result<(), Failure> {
    let (count, said) = if dry_run {
        let counted = run.client.count_purgeable(jobs).await;
        (
            counted.map_err(|error| Failure::new("count the jobs to purge", error))?,
            "would be purged",
        )
    } else {
        let purged = run.client.count_and_purge(jobs).await;
        let failed = |error| Failure::new("purge ended jobs", error).if_unknown("repeating the command is safe");
        (purged.map_err(failed)?, "are purged")
    };
    let value = json!({ "jobs": count, "purged": !dry_run });
    run.output.text(value, &format!("{} jobs {said}", human::count(count)));
    Ok(())
}

/// Settings of the history.
#[derive(Args, Debug)]
#[group(required = true, multiple = true)]
pub struct Settings {
    /// How long, all rules at once: [QUEUE/][KIND:]STATE=TIME, e.g. succeeded=24h,dead=14d,mail:any=1h; any is however they end, `forever` a time
    #[arg(long, value_delimiter = ',', value_parser = retention::rule, value_name = "RULES")]
    keep: Option<Vec<Retention>>,
    /// Part of the smallest member's file system that ended jobs may take, up to 90, or none; what would leave first goes first
    #[arg(long, allow_negative_numbers = true, value_parser = parse::percent_bound, value_name = "PERCENT")]
    disk_percent: Option<u32>,
    /// The same in bytes on each node, e.g. 20GiB, or none
    #[arg(long, allow_negative_numbers = true, value_parser = parse::bytes_bound, value_name = "SIZE")]
    bytes_max: Option<u64>,
}

pub(super) async fn run(run: &Run, verb: Verb) -> Result<(), Failure> {
    let history = match verb {
        Verb::Purge { which, dry_run } => return purge(run, &search(which), dry_run).await,
        Verb::Show => {
            let found = run.client.history().await;
            found.map_err(|error| Failure::new("show the history", error))?
        }
        Verb::Set(settings) => {
            let change = HistoryChange {
                retention: settings.keep,
                disk_percent: settings.disk_percent,
                bytes_max: settings.bytes_max,
            };
            run.client.set_history(change).await.map_err(|error| {
                Failure::new("change how long ended jobs are kept", error).if_unknown("repeating the command is safe")
            })?
        }
    };
    run.output.text(retention::json(&history), &retention::page(&history));
    Ok(())
}
