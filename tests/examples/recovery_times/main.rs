//! Measures lost jobs, unavailability and recovery time for each fault:
//! `cargo run --release -p muster-tests --example recovery_times -- --times 20`. It asserts only that no job is lost.

#![allow(clippy::expect_used, reason = "a measurement stops at its first error")]

mod fault;

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use clap::{Parser, ValueEnum};
use muster_client::RawJob;
use muster_tests::{Call, PacedLoad, states};

use fault::{Fault, Injection, Testbed};

/// The number of concurrent callers that enqueue jobs while faults are injected. Each waits for `PAUSE` between calls.
const CALLERS: u32 = 8;
const PAUSE: Duration = Duration::from_millis(10);
/// How long the load runs undisturbed between two fault injections.
const QUIET_PERIOD: Duration = Duration::from_millis(500);

#[derive(Parser)]
struct Args {
    /// Tries of each fault.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    times: u32,
    /// Only these, comma-separated; default: all
    #[arg(long, value_enum, value_delimiter = ',')]
    faults: Vec<Fault>,
}

/// The results of all injections of one fault.
struct Row {
    fault: Fault,
    tried: usize,
    acknowledged: usize,
    lost: usize,
    gaps: Vec<f64>,
    recovered: Vec<f64>,
}

/// Returns the longest gap between acknowledgements that overlaps the period from `from` to `to`, in seconds.
fn gap(calls: &[Call], from: Instant, to: Instant) -> f64 {
    let mut ends: Vec<_> = calls.iter().map(Call::end).collect();
    ends.sort_unstable();
    let pairs = ends.windows(2).filter(|pair| pair[0] < to && pair[1] > from);
    pairs.map(|pair| (pair[1] - pair[0]).as_secs_f64()).fold(0.0, f64::max)
}

async fn measure(fault: Fault, times: u32) -> Row {
    let mut testbed = Testbed::new(fault).await;
    let client = testbed.cluster.client().await;
    let load = PacedLoad::start(&client, CALLERS, PAUSE, &RawJob::new("measured", vec![7; 256]));
    let mut injections: Vec<Injection> = Vec::new();
    for number in 1..=times {
        tokio::time::sleep(QUIET_PERIOD).await;
        injections.push(fault.inject(&mut testbed, &client).await);
        eprintln!("{} {number} of {times}", fault.name());
    }
    tokio::time::sleep(QUIET_PERIOD).await;
    let calls = load.stop().await;
    let ids: BTreeSet<_> = calls.iter().map(|call| call.id.clone()).collect();
    let found: BTreeSet<_> = states(&client).await.into_iter().map(|(id, _)| id).collect();
    Row {
        fault,
        tried: injections.len(),
        acknowledged: ids.len(),
        lost: ids.difference(&found).count(),
        gaps: injections
            .iter()
            .map(|tried| gap(&calls, tried.injected, tried.recovered))
            .collect(),
        recovered: injections
            .iter()
            .map(|tried| (tried.recovered - tried.repaired).as_secs_f64())
            .collect(),
    }
}

/// Formats the median, minimum and maximum of durations in seconds.
fn spread(values: &[f64]) -> String {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    let at = |index: usize| sorted.get(index).copied().unwrap_or_default();
    format!(
        "{:.2} s ({:.2} to {:.2})",
        at(sorted.len() / 2),
        at(0),
        at(sorted.len().saturating_sub(1))
    )
}

fn main() {
    let args = Args::parse();
    let faults = if args.faults.is_empty() {
        Fault::value_variants().to_vec()
    } else {
        args.faults.clone()
    };
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let mut lost = 0;
    println!("| Fault | Tried | Acknowledged meanwhile | Lost | Nothing acknowledged for | Whole again after |");
    println!("|---|---|---|---|---|---|");
    for fault in faults {
        if let Some(need) = fault.missing_requirement() {
            println!("| {} | skipped: needs {need} | | | | |", fault.name());
            continue;
        }
        let row = runtime.block_on(measure(fault, args.times));
        lost += row.lost;
        println!(
            "| {} | {} | {} | {} | {} | {} |",
            row.fault.name(),
            row.tried,
            row.acknowledged,
            row.lost,
            spread(&row.gaps),
            spread(&row.recovered)
        );
    }
    assert_eq!(lost, 0, "acknowledged jobs are gone");
}
