//! The `run` subcommand, which runs the simulator for a range of seeds and reports the failures.

use std::fs::File;
use std::io::{BufWriter, IsTerminal, Write};
use std::process::ExitCode;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::Context;
use muster_sim::sim::{self, Options, Outcome, Stats};
use muster_sim::workload::Coverage;

use crate::args::Run;

/// The intervals between progress reports on a terminal and in a file.
const TERMINAL_PROGRESS_INTERVAL: Duration = Duration::from_millis(200);
const FILE_PROGRESS_INTERVAL: Duration = Duration::from_secs(30);

/// The statistics and failures of the simulator's runs, summed over all seeds.
#[derive(Default)]
struct Totals {
    seeds: u64,
    histories: u64,
    judged: u64,
    stats: Stats,
    coverage: Coverage,
    failed: Vec<(u64, Outcome)>,
    /// When progress was last reported.
    last_progress: Option<Instant>,
}

impl Totals {
    fn add(&mut self, seed: u64, outcome: Outcome) {
        self.seeds += 1;
        self.stats.commands += outcome.stats.commands;
        self.stats.applied += outcome.stats.applied;
        self.stats.calls += outcome.stats.calls;
        self.stats.restarts_near_memory_limit += outcome.stats.restarts_near_memory_limit;
        self.stats.micros += outcome.stats.micros;
        for (kind, (all, effective)) in &outcome.stats.faults {
            let sum = self.stats.faults.entry(*kind).or_default();
            *sum = (sum.0 + all, sum.1 + effective);
        }
        if let Some(tally) = &outcome.tally {
            self.histories += 1;
            self.judged += tally.checked();
            for (feature, count) in &tally.coverage {
                *self.coverage.entry(feature).or_default() += count;
            }
        }
        if !outcome.good() {
            self.failed.push((seed, outcome));
        }
    }
}

pub fn run(args: &Run) -> anyhow::Result<ExitCode> {
    if let Some(path) = &args.history {
        let mut file = BufWriter::new(File::create(path).with_context(|| path.display().to_string())?);
        sim::record(options(args, args.seeds.start), None, &mut file);
        file.flush()?;
    }
    let started = Instant::now();
    let next = AtomicU64::new(args.seeds.start);
    let totals = Mutex::new(Totals::default());
    std::thread::scope(|scope| {
        for _ in 0..args.threads.max(1) {
            scope.spawn(|| work(args, &next, &totals, started));
        }
    });
    let totals = totals.into_inner().unwrap_or_else(std::sync::PoisonError::into_inner);
    show(&totals, started);
    for (seed, outcome) in &totals.failed {
        show_failure(args, *seed, outcome);
    }
    Ok(ExitCode::from(u8::from(!totals.failed.is_empty())))
}

fn options(args: &Run, seed: u64) -> Options {
    Options {
        seed,
        calls: args.commands,
        mode: args.mode.of(seed),
        judged: args.judge_every > 0 && seed.is_multiple_of(args.judge_every),
        recounts: !args.no_recounts,
    }
}

fn work(args: &Run, next: &AtomicU64, totals: &Mutex<Totals>, started: Instant) {
    loop {
        let seed = next.fetch_add(1, Ordering::Relaxed);
        if seed >= args.seeds.end {
            return;
        }
        let outcome = sim::run(options(args, seed), None);
        let mut totals = totals.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
        totals.add(seed, outcome);
        totals.progress(started);
        if args.until_failure && !totals.failed.is_empty() {
            return;
        }
    }
}

impl Totals {
    /// Reports progress. On a terminal it frequently overwrites one line, and in a file it occasionally appends a line.
    fn progress(&mut self, started: Instant) {
        let mut out = std::io::stderr();
        let terminal = out.is_terminal();
        let pause = if terminal {
            TERMINAL_PROGRESS_INTERVAL
        } else {
            FILE_PROGRESS_INTERVAL
        };
        if self.last_progress.unwrap_or(started).elapsed() < pause {
            return;
        }
        self.last_progress = Some(Instant::now());
        let line = format!(
            "{} seeds, {} commands applied, {} failed, {:.0} s",
            self.seeds,
            self.stats.applied,
            self.failed.len(),
            started.elapsed().as_secs_f64()
        );
        let _ = if terminal {
            write!(out, "\r\x1b[K{line}")
        } else {
            writeln!(out, "{line}")
        };
        let _ = out.flush();
    }
}

fn show(totals: &Totals, started: Instant) {
    let seconds = started.elapsed().as_secs_f64();
    let stats = &totals.stats;
    let effective: u64 = stats.faults.values().map(|(_, effective)| effective).sum();
    if std::io::stderr().is_terminal() {
        eprintln!();
    }
    println!(
        "{} seeds in {seconds:.1} s ({:.0} s simulated), {} failed",
        totals.seeds,
        stats.micros as f64 / 1e6,
        totals.failed.len()
    );
    println!(
        "{} calls, {} commands in the log, {} applied by all nodes: {:.0} applied/s",
        stats.calls,
        stats.commands,
        stats.applied,
        stats.applied as f64 / seconds
    );
    println!(
        "{} histories judged, {} things looked at by checkers",
        totals.histories, totals.judged
    );
    println!("features that took effect:");
    for (feature, count) in &totals.coverage {
        println!("  {feature:22} {count:>8}");
    }
    println!("{} restarts near the memory limit", stats.restarts_near_memory_limit);
    println!("{effective} faults took effect:");
    for (kind, (all, effective)) in &stats.faults {
        println!("  {:14} {effective:>8} of {all} injected", format!("{kind:?}"));
    }
}

fn show_failure(args: &Run, seed: u64, outcome: &Outcome) {
    let mode = match args.mode.of(seed) {
        sim::Mode::Safety => "safety",
        sim::Mode::Liveness => "liveness",
        sim::Mode::Ticks => "ticks",
    };
    println!("\nseed {seed} failed: {}", outcome.found_by().join(", "));
    println!(
        "  muster-sim run --seeds {seed} --commands {} --mode {mode}",
        args.commands
    );
    if !args.shrink {
        show_findings(outcome);
        return;
    }
    let options = Options {
        judged: true,
        ..options(args, seed)
    };
    let Some(shrunk) = sim::shrink(options, None) else {
        println!("  it does not fail again");
        return;
    };
    let [(calls, faults), (calls_left, faults_left)] = shrunk.sizes;
    println!(
        "  shrunk in {} runs from {calls} calls and {faults} faults to {calls_left} and {faults_left}:",
        shrunk.runs
    );
    for fault in &shrunk.faults {
        println!("    {fault}");
    }
    show_findings(&shrunk.outcome);
}

fn show_findings(outcome: &Outcome) {
    for failure in &outcome.failures {
        println!("  {failure}");
    }
    let verdicts = outcome.tally.iter().flat_map(|tally| &tally.verdicts);
    for verdict in verdicts.filter(|verdict| verdict.total > 0) {
        println!("  {} {}: {} violations", verdict.id, verdict.title, verdict.total);
        for violation in verdict.violations.iter().take(5) {
            println!("    {} (records {:?})", violation.text, violation.lines);
        }
    }
}
