//! `muster-failpoint-campaign`: triggers every failpoint on real nodes and checks the history. See
//! `docs/internals/testing.md`.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use muster_tests::chaos::failpoints::{Settings, list, points, run};

/// Has nodes of real clusters under load die, fail and pause at every failpoint, and judges what clients and workers saw.
/// Exit status: 0 nothing wrong and every point hit, 1 something is wrong or a point was never hit, 2 it could not run.
#[derive(Parser)]
#[command(version)]
struct Args {
    /// Only points whose names contain this.
    #[arg(long, value_name = "TEXT", default_value = "")]
    only: String,
    /// Begin no new trial after this. Default: all are made.
    #[arg(long)]
    minutes: Option<f64>,
    /// Decides the load. Default: a new one.
    #[arg(long)]
    seed: Option<u64>,
    /// Calls per second of all clients together.
    #[arg(long, default_value_t = 150)]
    rate: u32,
    /// Keep configuration, data, logs and histories in directories below this one, whatever comes of it.
    #[arg(long, value_name = "DIR")]
    keep: Option<PathBuf>,
    /// Run nothing: print the list of points.
    #[arg(long)]
    list: bool,
}

fn main() -> ExitCode {
    let args = Args::parse();
    if args.list {
        print!("{}", list(&points()));
        return ExitCode::SUCCESS;
    }
    let settings = Settings {
        only: args.only,
        time: args.minutes.map(|minutes| Duration::from_secs_f64(minutes * 60.0)),
        seed: args.seed.unwrap_or_else(|| rand::random_range(0..1_000_000)),
        rate: args.rate,
        keep: args.keep,
    };
    if !points().iter().any(|point| point.name.contains(&settings.only)) {
        return done(Err(format!("no failpoint's name contains {:?}", settings.only)));
    }
    let runtime = match tokio::runtime::Builder::new_multi_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(fault) => return done(Err(fault.to_string())),
    };
    let outcome = runtime.block_on(async {
        tokio::select! {
            outcome = run(&settings) => Some(outcome),
            _ = tokio::signal::ctrl_c() => None,
        }
    });
    let Some(outcome) = outcome else {
        // Dropping the runtime drops the tasks that own the nodes, which kills them.
        drop(runtime);
        return done(Err(format!("interrupted; seed {}", settings.seed)));
    };
    println!("\n{outcome}");
    if !outcome.passed() {
        println!("the same again: {}", settings.command());
    }
    for kept in outcome.kept() {
        println!("kept in {}", kept.display());
    }
    runtime.shutdown_timeout(Duration::from_secs(1));
    ExitCode::from(u8::from(!outcome.passed()))
}

fn done(result: Result<(), String>) -> ExitCode {
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(reason) => {
            eprintln!("muster-failpoint-campaign: {reason}");
            ExitCode::from(2)
        }
    }
}
