//! `muster scaling`: shows how many workers are needed to keep the wait of jobs under a target.

use std::time::Duration;

use clap::Args;
use muster_client::proto::GetScalingAdviceRequest;
use serde_json::json;

use crate::commands::Run;
use crate::failure::Failure;
use crate::input::global::Global;
use crate::input::parse;
use crate::output::{human, message};

const HEADINGS: [&str; 7] = [
    "WORKERS",
    "SLOTS",
    "SLOTS/WORKER",
    "ARRIVALS/S",
    "MEAN RUN",
    "BACKLOG",
    "RUNNING",
];

/// `muster scaling`
#[derive(Args, Debug)]
pub struct ScalingArgs {
    #[command(flatten)]
    pub(super) global: Global,
    /// Only jobs in this queue
    #[arg(long)]
    queue: Option<String>,
    /// Only jobs of this kind
    #[arg(long)]
    kind: Option<String>,
    /// Include the jobs of all tenants, for workers that serve all of them
    #[arg(long)]
    all_tenants: bool,
    /// The longest acceptable time from available to started, from 1s to 24h [default: 30s]
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    target_wait: Option<Duration>,
    /// Number of slots that each worker has [default: the most common number among the connected workers]
    #[arg(long, allow_negative_numbers = true, value_parser = parse::number(1..=100_000), value_name = "N")]
    slots_per_worker: Option<u32>,
}

pub(super) async fn run(run: &Run, args: ScalingArgs) -> Result<(), Failure> {
    let request = GetScalingAdviceRequest {
        queue: args.queue.unwrap_or_default(),
        kind: args.kind.unwrap_or_default(),
        all_tenants: args.all_tenants,
        target_wait: args.target_wait.map(message::duration),
        slots_per_worker: args.slots_per_worker.unwrap_or_default(),
    };
    let advice = run.client.get_scaling_advice(request).await;
    let advice = advice.map_err(|error| Failure::new("get the scaling advice", error))?;
    let value = json!({
        "workers": advice.workers(),
        "slots": advice.slots(),
        "slots_per_worker": advice.slots_per_worker,
        "arrival_rate": advice.arrival_rate,
        "mean_run_ms": message::millis(advice.mean_run),
        "backlog": advice.backlog,
        "running": advice.running,
        "limited": advice.limited,
    });
    let row = vec![
        advice.workers().to_string(),
        advice.slots().to_string(),
        advice.slots_per_worker.to_string(),
        format!("{:.2}", advice.arrival_rate),
        message::length(advice.mean_run),
        human::count(advice.backlog),
        human::count(advice.running),
    ];
    run.output.rows(value, &HEADINGS, vec![row]);
    if advice.limited {
        run.output
            .remark("a pause, rate limit or concurrency limit reduced the advice");
    }
    Ok(())
}
