//! `muster stats`: shows job throughput, failures and wait times as a chart or a table.

use std::time::{Duration, SystemTime};

use clap::{Args, ValueEnum};
use muster_client::proto::{QueryStatsRequest, StatsDimension};

use crate::commands::{Run, Stale};
use crate::failure::Failure;
use crate::input::global::Global;
use crate::input::parse;
use crate::output::{human, message};
use crate::views::{stats, stats_groups};

/// The longest period that `muster stats` shows as a chart. Longer periods are shown as a table.
const CHART_PERIOD_MAX: Duration = Duration::from_hours(24);

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Dimension {
    Tenant,
    Queue,
    Kind,
}

/// `muster stats`
#[derive(Args, Debug)]
pub struct StatsArgs {
    #[command(flatten)]
    pub(super) global: Global,
    /// The period to show, from 1m to 30d; periods longer than 24h are shown as a table
    #[arg(long, default_value = "24h", value_parser = parse::duration, value_name = "DURATION")]
    since: Duration,
    /// Start of the period: a timestamp such as 2026-01-31T08:00:00Z, or an age such as 2h
    #[arg(long, value_parser = parse::past, conflicts_with = "since")]
    from: Option<SystemTime>,
    /// End of the period: a timestamp or an age [default: now]
    #[arg(long, value_parser = parse::past)]
    to: Option<SystemTime>,
    /// Show a table with one row for each combination of these properties
    #[arg(long, value_enum, value_delimiter = ',')]
    by: Vec<Dimension>,
    /// Only jobs in this queue
    #[arg(long)]
    queue: Option<String>,
    /// Only jobs of this kind
    #[arg(long)]
    kind: Option<String>,
    /// Maximum number of rows in the table
    #[arg(long, default_value_t = 50, value_parser = parse::number(1..=1_000))]
    limit: u32,
    /// Show totals across all tenants
    #[arg(long)]
    all_tenants: bool,
    #[command(flatten)]
    stale: Stale,
}

pub(super) async fn run(run: &Run, args: &StatsArgs) -> Result<(), Failure> {
    let is_filtered = args.queue.is_some() || args.kind.is_some() || args.from.is_some() || args.to.is_some();
    if is_filtered || !args.by.is_empty() || args.since > CHART_PERIOD_MAX {
        return table(run, args).await;
    }
    let (since, all) = (args.since, args.all_tenants);
    let scope = if all {
        "all tenants".to_owned()
    } else {
        format!("tenant {:?}", run.client.tenant())
    };
    let failed = |error| Failure::new(format!("get the statistics of {scope}"), error);
    let (found, stale) = if args.stale.stale {
        let (found, stale) = run.client.stale().stats(since, all).await.map_err(failed)?.split();
        (found, Some(stale))
    } else {
        (run.client.stats(since, all).await.map_err(failed)?, None)
    };
    let (json, page) = (stats::json(&found), stats::page(&found, &scope));
    match &stale {
        None => run.output.text(json, &page),
        Some(stale) => run.output.stale_text(json, &page, stale),
    }
    Ok(())
}

async fn table(run: &Run, args: &StatsArgs) -> Result<(), Failure> {
    let dimensions = args.by.iter().map(|dimension| match dimension {
        Dimension::Tenant => StatsDimension::Tenant,
        Dimension::Queue => StatsDimension::Queue,
        Dimension::Kind => StatsDimension::Kind,
    });
    let by: Vec<_> = dimensions.collect();
    let request = QueryStatsRequest {
        since: args.from.is_none().then(|| message::duration(args.since)),
        from: args.from.map(Into::into),
        to: args.to.map(Into::into),
        queue: args.queue.clone().unwrap_or_default(),
        kind: args.kind.clone().unwrap_or_default(),
        all_tenants: args.all_tenants,
        group_by: by.iter().copied().map(i32::from).collect(),
        limit: args.limit,
        ..QueryStatsRequest::default()
    };
    let failed = |error| Failure::new("get the statistics", error);
    let (found, stale) = if args.stale.stale {
        let (found, stale) = run.client.stale().query_stats(request).await.map_err(failed)?.split();
        (found, Some(stale))
    } else {
        (run.client.query_stats(request).await.map_err(failed)?, None)
    };
    let rows = found.groups.iter().map(|group| stats_groups::row(group, &by)).collect();
    run.output.rows_with_freshness(
        stats_groups::json(&found),
        &stats_groups::headings(&by),
        rows,
        stale.as_ref(),
    );
    if found.more_groups > 0 {
        let more = human::count(found.more_groups);
        run.output.remark(&format!(
            "{more} more row(s) are not shown; raise --limit or narrow the filter"
        ));
    }
    if found.incomplete {
        run.output
            .remark("some activity is not attributed to a queue or kind, because there are too many of them");
    }
    Ok(())
}
