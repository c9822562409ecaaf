//! `muster history …`: shows and sets the retention of finished jobs, and purges them.

use std::time::SystemTime;

use clap::{Args, Subcommand};
use muster_client::{HistoryChange, JobSearch, Retention};
use serde_json::json;

use crate::commands::Run;
use crate::failure::Failure;
use crate::input::job_filter::JobFilter;
use crate::input::parse;
use crate::input::retention;
use crate::output::human;

/// Subcommands for the history of finished jobs.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Show the retention settings and disk usage of finished jobs
    Show,
    /// Delete finished jobs from the history immediately, except dead jobs that block an ordering key
    Purge {
        #[command(flatten)]
        which: Filter,
        /// Only count the matching jobs
        #[arg(long)]
        dry_run: bool,
    },
    /// Set the retention of finished jobs for all tenants. It applies to jobs that finish from now on; omitted options are unchanged
    Set(Settings),
}

/// A filter for the tenant's finished jobs.
#[derive(Args, Debug)]
#[group(required = true, multiple = true, args = JobFilter::ARGS, args = ["ended_before", "all"])]
#[command(mut_arg("state", |arg| {
    arg.help("Select jobs in any of these states, e.g. succeeded,dead")
}))]
pub struct Filter {
    #[command(flatten)]
    jobs: JobFilter,
    /// Select jobs that finished before this time: a timestamp such as 2026-01-31T08:00:00Z, or an age such as 7d
    #[arg(long, value_parser = parse::past)]
    ended_before: Option<SystemTime>,
    /// Select all finished jobs
    #[arg(long, conflicts_with_all = JobFilter::ARGS, conflicts_with = "ended_before")]
    all: bool,
}

fn search(which: Filter) -> JobSearch {
    let mut jobs = which.jobs.search();
    jobs.ended_before = which.ended_before;
    jobs
}

pub(super) async fn purge(run: &Run, jobs: &JobSearch, dry_run: bool) -> Result<(), Failure> {
    let (count, outcome) = if dry_run {
        let counted = run.client.count_purgeable(jobs).await;
        (
            counted.map_err(|error| Failure::new("count the jobs to purge", error))?,
            "would be purged",
        )
    } else {
        let purged = run.client.count_and_purge(jobs).await;
        let failed = |error| Failure::new("purge finished jobs", error).if_unknown("it is safe to retry the command");
        (purged.map_err(failed)?, "purged")
    };
    let value = json!({ "jobs": count, "purged": !dry_run });
    run.output
        .text(value, &format!("{} job(s) {outcome}", human::count(count)));
    Ok(())
}

/// Like [`purge`], but in each tenant that matches a pattern.
pub(super) async fn purge_across(run: &Run, jobs: &JobSearch, pattern: &str, dry_run: bool) -> Result<(), Failure> {
    const ACTION: &str = "purge finished jobs";
    let purge = async |client: muster_client::Client| match client.count_purgeable(jobs).await? {
        count if dry_run || count == 0 => Ok(count),
        _ => client.count_and_purge(jobs).await,
    };
    let mut results = super::across::each(run, ACTION, pattern, purge).await?;
    let (count, affected) = (results.sum(|jobs| *jobs), results.affected(|jobs| *jobs));
    let value =
        json!({ "jobs": count, "purged": !dry_run, "tenant_count": affected, "remaining_tenants": results.remaining });
    let outcome = if dry_run { "would be purged" } else { "purged" };
    let text = format!(
        "{} job(s){} {outcome}",
        human::count(count),
        super::across::in_tenants(affected)
    );
    run.output.text(value, &text);
    results.check(ACTION)
}

/// Settings of the history.
#[derive(Args, Debug)]
#[group(required = true, multiple = true)]
pub struct Settings {
    /// Replace all retention rules: [QUEUE/][KIND:]STATE=TIME, e.g. succeeded=24h,dead=14d,mail:any=1h. STATE can be `any`, and TIME can be
    /// `forever`
    #[arg(long, value_delimiter = ',', value_parser = retention::rule, value_name = "RULES")]
    keep: Option<Vec<Retention>>,
    /// Maximum share of the smallest node's file system for finished jobs, up to 90, or none; the jobs closest to the end of their
    /// retention are deleted first
    #[arg(long, allow_negative_numbers = true, value_parser = parse::percent_bound, value_name = "PERCENT")]
    disk_percent: Option<u32>,
    /// Maximum size of finished jobs on each node, e.g. 20GiB, or none
    #[arg(long, allow_negative_numbers = true, value_parser = parse::bytes_bound, value_name = "SIZE")]
    bytes_max: Option<u64>,
}

pub(super) async fn run(run: &Run, verb: Verb) -> Result<(), Failure> {
    let history = match verb {
        Verb::Purge { which, dry_run } => return purge(run, &search(which), dry_run).await,
        Verb::Show => {
            let found = run.client.history().await;
            found.map_err(|error| Failure::new("show the history settings", error))?
        }
        Verb::Set(settings) => {
            let change = HistoryChange {
                retention: settings.keep,
                disk_percent: settings.disk_percent,
                bytes_max: settings.bytes_max,
            };
            run.client.set_history(change).await.map_err(|error| {
                Failure::new("set the retention of finished jobs", error).if_unknown("it is safe to retry the command")
            })?
        }
    };
    run.output.text(retention::json(&history), &retention::page(&history));
    Ok(())
}
