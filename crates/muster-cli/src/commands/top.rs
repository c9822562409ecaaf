//! `muster top`: a live terminal view of problems, queues, jobs, workers and tenants.

use std::time::Duration;

use clap::Args;

use crate::commands::Run;
use crate::failure::Failure;
use crate::input::global::Global;
use crate::input::parse;
use crate::top;

/// `muster top`
#[derive(Args, Debug)]
pub struct TopArgs {
    #[command(flatten)]
    pub(super) global: Global,
    /// Refresh interval, from 200ms to 1m; large clusters are refreshed less often
    #[arg(long, default_value = "2s", value_parser = every, value_name = "DURATION")]
    every: Duration,
}

fn every(text: &str) -> Result<Duration, String> {
    let every = parse::duration(text)?;
    if (Duration::from_millis(200)..=Duration::from_mins(1)).contains(&every) {
        Ok(every)
    } else {
        Err(format!("{text} is out of range; expected 200ms to 1m"))
    }
}

pub(super) async fn run(run: &Run, args: &TopArgs) -> Result<(), Failure> {
    top::run(&run.access, &run.global, args.every).await
}
