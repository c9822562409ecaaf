//! Tests one mutant at a time and records each outcome.

use std::collections::BTreeMap;
use std::fs::{File, OpenOptions};
use std::io::{IsTerminal, Write};
use std::path::Path;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use crate::mutate::Mutant;
use crate::suite::{Ring, Test, TestResult};
use crate::{Args, for_each_parallel, lock};

/// The result of testing a mutant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum MutantOutcome {
    /// A test in the given group failed with the mutant active, and so detected it.
    Killed(Ring),
    /// A test in the given group exceeded its CPU time limit with the mutant active, which counts as detection.
    OutOfTime(Ring),
    /// All tests that reach the mutant passed.
    Survived,
    /// No test reaches the mutant.
    NotReached,
    /// The mutant survived or was not reached, and must be tested again because the tests have changed.
    Again,
}

impl MutantOutcome {
    /// Returns whether a test detected the mutant.
    pub fn is_detected(self) -> bool {
        matches!(self, Self::Killed(_) | Self::OutOfTime(_))
    }
}

/// One line of the results file: a mutant's name and whether the tests detected it.
#[derive(Serialize, Deserialize)]
struct Line {
    mutant: String,
    fate: MutantOutcome,
}

/// The outcome of each mutant, keyed by its name.
pub type Outcomes = BTreeMap<String, MutantOutcome>;

/// Reads the mutant outcomes that earlier runs recorded in the results file.
pub fn read(file: &Path) -> Outcomes {
    let text = std::fs::read_to_string(file).unwrap_or_default();
    // The last line is truncated if the run was interrupted.
    let lines = text.lines().filter_map(|line| serde_json::from_str::<Line>(line).ok());
    lines.map(|line| (line.mutant, line.fate)).collect()
}

/// Overwrites the results file with the given outcomes.
pub fn write(file: &Path, outcomes: &Outcomes) -> anyhow::Result<()> {
    let lines = outcomes.iter().map(|(mutant, fate)| {
        let (mutant, fate) = (mutant.clone(), *fate);
        serde_json::to_string(&Line { mutant, fate }).map(|line| line + "\n")
    });
    std::fs::write(file, lines.collect::<Result<String, _>>()?)?;
    Ok(())
}

/// Tests the mutants that have no final outcome yet, and appends their outcomes to the results file.
pub fn run(
    args: &Args,
    tests: &[Test],
    mutants: &[&Mutant],
    file: &Path,
    outcomes: &mut Outcomes,
) -> anyhow::Result<()> {
    let again = |mutant: &Mutant| outcomes.get(&mutant.name()).map(|fate| *fate == MutantOutcome::Again);
    let left = mutants.iter().filter(|mutant| again(mutant) != Some(false));
    let mut left: Vec<_> = left.collect();
    // Interleave the mutants of all files, so that early results are representative.
    left.sort_by_key(|mutant| (again(mutant), mutant.id.wrapping_mul(0x9e37_79b9)));
    let file = OpenOptions::new().create(true).append(true).open(file)?;
    let progress = Mutex::new(Progress {
        left: left.len(),
        started: Instant::now(),
        last_printed: Instant::now(),
        file,
        outcomes,
    });
    for_each_parallel(args.jobs, left.len(), |number| {
        let mutant = left[number];
        let line = Line {
            mutant: mutant.name(),
            fate: test_mutant(args, tests, mutant)?,
        };
        lock(&progress).add(line)
    })?;
    lock(&progress).print_progress(true);
    Ok(())
}

/// Runs the tests that reach a mutant, until one of them detects it.
fn test_mutant(args: &Args, tests: &[Test], mutant: &Mutant) -> anyhow::Result<MutantOutcome> {
    let mut fate = MutantOutcome::NotReached;
    for test in tests.iter().filter(|test| test.reached.contains(&mutant.id)) {
        match test.run(args, mutant.id)? {
            TestResult::Passed => fate = MutantOutcome::Survived,
            TestResult::Failed => return Ok(MutantOutcome::Killed(test.ring)),
            TestResult::OutOfTime => return Ok(MutantOutcome::OutOfTime(test.ring)),
        }
    }
    Ok(fate)
}

struct Progress<'a> {
    left: usize,
    started: Instant,
    last_printed: Instant,
    file: File,
    outcomes: &'a mut Outcomes,
}

impl Progress<'_> {
    fn add(&mut self, line: Line) -> anyhow::Result<()> {
        let mut text = serde_json::to_string(&line)?;
        text.push('\n');
        self.file.write_all(text.as_bytes())?;
        self.outcomes.insert(line.mutant, line.fate);
        self.left -= 1;
        self.print_progress(false);
        Ok(())
    }

    /// Prints the progress. A terminal gets frequent updates of a single line, and a file gets an occasional new line.
    fn print_progress(&mut self, last: bool) {
        let mut out = std::io::stderr();
        let pause = if out.is_terminal() {
            Duration::from_millis(200)
        } else {
            Duration::from_secs(20)
        };
        if !last && self.last_printed.elapsed() < pause {
            return;
        }
        self.last_printed = Instant::now();
        let found = self.outcomes.values().filter(|fate| fate.is_detected()).count();
        let line = format!(
            "    {} mutants tried, {found} found, {} to go, {:.0} s",
            self.outcomes.len(),
            self.left,
            self.started.elapsed().as_secs_f64()
        );
        let _ = if out.is_terminal() && !last {
            write!(out, "\r{line}\x1b[K")
        } else {
            writeln!(out, "\r{line}")
        };
    }
}
