//! `muster-mutants`: checks that the core's tests detect small mutations, or that the simulator's checkers detect
//! seeded bugs. `scripts/mutants` runs it.

mod bugs;
mod build;
mod campaign;
mod mutate;
mod prove;
mod report;
mod suite;
mod tree;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use clap::Parser;

use crate::tree::Tree;

/// Arguments.
#[derive(Parser)]
pub struct Args {
    /// The repository.
    #[arg(long, default_value = ".")]
    repository: PathBuf,
    /// Where the copy, what is built and what was found are kept.
    #[arg(long)]
    work: PathBuf,
    /// Only files with this in their path; may be given more than once.
    #[arg(long, value_name = "PART")]
    only: Vec<String>,
    /// Every N-th mutant alone.
    #[arg(long, value_name = "N", default_value_t = 1)]
    sample: u32,
    /// After tests were added: only the mutants that survived the last time.
    #[arg(long)]
    survivors: bool,
    /// So many of a hundred mutants may survive: some change nothing that can be seen.
    #[arg(long, value_name = "PERCENT", default_value_t = 10)]
    budget: usize,
    /// The bugs of `bugs.toml` instead: all, or those of these names.
    #[arg(long, value_name = "NAME", num_args = 0..)]
    bugs: Option<Vec<String>>,
    /// Random histories of the property tests.
    #[arg(long, default_value_t = 150)]
    cases: u32,
    /// Seeds of the simulator; 0 = without it.
    #[arg(long, default_value_t = 40)]
    seeds: u32,
    /// Tests run at once; default: as many as there are processors.
    #[arg(long, default_value_t = processors())]
    jobs: usize,
    /// The working directory in which the tests run against mutants.
    #[arg(skip)]
    scratch: PathBuf,
}

fn processors() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

fn main() -> ExitCode {
    match run(Args::parse()) {
        Ok(0) => ExitCode::SUCCESS,
        Ok(_) => ExitCode::FAILURE,
        Err(fault) => {
            eprintln!("muster-mutants: {fault:#}");
            ExitCode::from(2)
        }
    }
}

/// Runs the mutation tests. Returns the number of surviving mutants beyond the allowed percentage or, with `--bugs`,
/// the number of undetected seeded bugs.
fn run(mut args: Args) -> anyhow::Result<usize> {
    std::fs::create_dir_all(&args.work)?;
    let work = std::fs::canonicalize(&args.work)?;
    args.scratch = work.join("scratch");
    std::fs::create_dir_all(&args.scratch)?;

    if let Some(names) = &args.bugs {
        let bugs = bugs::read(&args.repository).map_err(anyhow::Error::msg)?;
        let sources = bugs::sources(&bugs, &args.repository).map_err(anyhow::Error::msg)?;
        let mut tree = Tree::make(&args.repository, work.join("tree"), Some(&sources))?;
        tree.write()?;
        let built = build::build_binaries(&tree, &["--test", "properties"], true)?;
        return prove::prove(&args, &bugs, names, &built);
    }

    let mut tree = Tree::make(&args.repository, work.join("tree"), None)?;
    eprintln!(
        "    {} mutants; building the tests with all of them",
        tree.mutants.len()
    );
    let built = build::build(&mut tree, args.seeds > 0)?;
    eprintln!(
        "    {} do not compile; looking which test reaches which",
        tree.dropped.len()
    );
    let tests = suite::all(&args, &built, &tree, &work)?;

    let file = work.join("fates.jsonl");
    let mut outcomes = load_previous_outcomes(&args, &tree, &work, &file)?;
    let chosen = tree.mutants.iter().filter(|mutant| {
        !tree.dropped.contains(&mutant.id)
            && mutant.id.is_multiple_of(args.sample)
            && (args.only.is_empty() || args.only.iter().any(|part| mutant.file.contains(part)))
    });
    let chosen: Vec<_> = chosen.collect();
    campaign::run(&args, &tests, &chosen, &file, &mut outcomes)?;
    let report = report::report(&chosen, &outcomes)?;
    println!("{}", report.text);
    Ok(report.survivors.saturating_sub(chosen.len() * args.budget / 100))
}

/// Loads the mutant outcomes of earlier runs that are still valid, so that an interrupted run can resume. Outcomes are
/// valid if the sources and tests are unchanged.
fn load_previous_outcomes(args: &Args, tree: &Tree, work: &Path, file: &Path) -> anyhow::Result<campaign::Outcomes> {
    let now = format!("{:x} {} {}", tree.fingerprint, args.cases, args.seeds);
    let mark = work.join("tried-with");
    let same = std::fs::read_to_string(&mark).is_ok_and(|before| before == now);
    let mut outcomes = campaign::read(file);
    if !same {
        outcomes.retain(|_, _| args.survivors);
        for fate in outcomes.values_mut().filter(|fate| !fate.is_detected()) {
            *fate = campaign::MutantOutcome::Again;
        }
        campaign::write(file, &outcomes)?;
        std::fs::write(mark, now)?;
    }
    Ok(outcomes)
}

/// Calls `work` for each number below `count`, on `jobs` threads. Stops at the first error.
fn for_each_parallel(
    jobs: usize,
    count: usize,
    work: impl Fn(usize) -> anyhow::Result<()> + Sync,
) -> anyhow::Result<()> {
    let next = AtomicUsize::new(0);
    let fault = Mutex::new(Ok(()));
    std::thread::scope(|scope| {
        for _ in 0..jobs.max(1) {
            scope.spawn(|| {
                loop {
                    let number = next.fetch_add(1, Ordering::Relaxed);
                    if number >= count {
                        return;
                    }
                    if let Err(error) = work(number) {
                        next.store(count, Ordering::Relaxed);
                        *lock(&fault) = Err(error);
                    }
                }
            });
        }
    });
    fault.into_inner().unwrap_or_else(PoisonError::into_inner)
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
