//! `muster stats`

use std::time::Duration;

use clap::Args;

use crate::commands::{Run, Stale};
use crate::failure::Failure;
use crate::input::global::Global;
use crate::input::parse;
use crate::views::stats;

/// `muster stats`
#[derive(Args, Debug)]
pub struct StatsArgs {
    #[command(flatten)]
    pub(super) global: Global,
    /// The period to show, from 1m to 24h; the resolution is one minute up to 1h, and ten minutes beyond that
    #[arg(long, default_value = "24h", value_parser = parse::duration, value_name = "DURATION")]
    since: Duration,
    /// Show totals across all tenants
    #[arg(long)]
    all_tenants: bool,
    #[command(flatten)]
    stale: Stale,
}

pub(super) async fn run(run: &Run, args: &StatsArgs) -> Result<(), Failure> {
    let (since, all) = (args.since, args.all_tenants);
    let whose = if all {
        "all tenants".to_owned()
    } else {
        format!("tenant {:?}", run.client.tenant())
    };
    let failed = |error| Failure::new(format!("get the statistics of {whose}"), error);
    let (found, stale) = if args.stale.stale {
        let (found, stale) = run.client.stale().stats(since, all).await.map_err(failed)?.split();
        (found, Some(stale))
    } else {
        (run.client.stats(since, all).await.map_err(failed)?, None)
    };
    let (json, page) = (stats::json(&found), stats::page(&found, &whose));
    match &stale {
        None => run.output.text(json, &page),
        Some(stale) => run.output.stale_text(json, &page, stale),
    }
    Ok(())
}
