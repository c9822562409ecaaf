//! Prints the result tables and the surviving mutants.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use crate::campaign::{MutantOutcome, Outcomes};
use crate::mutate::Mutant;
use crate::suite::Ring;

/// The number of mutants with each outcome.
#[derive(Clone, Copy, Default)]
struct Counts {
    mutants: u64,
    unit: u64,
    properties: u64,
    simulator: u64,
    /// The number of detected mutants that were detected by a timeout.
    out_of_time: u64,
    survived: u64,
    not_reached: u64,
}

impl Counts {
    fn add(&mut self, outcome: MutantOutcome) {
        self.mutants += 1;
        match outcome {
            MutantOutcome::Killed(ring) | MutantOutcome::OutOfTime(ring) => {
                *match ring {
                    Ring::Unit => &mut self.unit,
                    Ring::Properties => &mut self.properties,
                    Ring::Simulator => &mut self.simulator,
                } += 1;
            }
            MutantOutcome::Survived => self.survived += 1,
            MutantOutcome::NotReached | MutantOutcome::Again => self.not_reached += 1,
        }
        self.out_of_time += u64::from(matches!(outcome, MutantOutcome::OutOfTime(_)));
    }

    fn row(&self, name: &str) -> String {
        let found = self.unit + self.properties + self.simulator;
        format!(
            "{name:<52} {:>7} {:>6} {:>6} {:>6} {:>6} {:>8} {:>8} {:>6.1}\n",
            self.mutants,
            self.unit,
            self.properties,
            self.simulator,
            self.out_of_time,
            self.survived,
            self.not_reached,
            100.0 * found as f64 / self.mutants.max(1) as f64
        )
    }
}

/// The report of a mutation testing run.
pub struct Report {
    /// The human-readable report.
    pub text: String,
    /// The number of mutants that no test detected.
    pub survivors: usize,
}

/// Summarizes the outcomes by file and by kind of mutation, and lists the survivors.
pub fn report(mutants: &[&Mutant], outcomes: &Outcomes) -> anyhow::Result<Report> {
    let mut all = Counts::default();
    let mut files: BTreeMap<&str, Counts> = BTreeMap::new();
    let mut kinds: BTreeMap<&'static str, Counts> = BTreeMap::new();
    let mut open = String::new();
    let mut count = 0;
    for mutant in mutants {
        let name = mutant.name();
        let Some(outcome) = outcomes.get(&name).copied() else {
            continue;
        };
        all.add(outcome);
        files.entry(&mutant.file).or_default().add(outcome);
        kinds.entry(mutant.kind.description()).or_default().add(outcome);
        if !outcome.is_detected() {
            count += 1;
            let reached = if outcome == MutantOutcome::NotReached {
                ", not reached"
            } else {
                ""
            };
            let Mutant {
                file,
                line,
                function,
                change,
                ..
            } = mutant;
            writeln!(open, "{file}:{line} {function}: {change}{reached}")?;
        }
    }
    let mut text = format!(
        "{:<52} {:>7} {:>6} {:>6} {:>6} {:>6} {:>8} {:>8} {:>6}\n",
        "", "mutants", "unit", "prop.", "sim.", "slow", "survived", "unseen", "found"
    );
    for (file, counts) in &files {
        text += &counts.row(file);
    }
    text.push('\n');
    for (kind, counts) in &kinds {
        text += &counts.row(kind);
    }
    text += &all.row("all");
    if !open.is_empty() {
        write!(text, "\nSurvivors:\n{open}")?;
    }
    Ok(Report { text, survivors: count })
}
