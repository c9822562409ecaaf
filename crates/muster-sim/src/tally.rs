//! Summarises the checkers' results as text or in machine-readable form.

use std::fmt;
use std::fs::File;
use std::io::BufReader;
use std::path::Path;

use serde::Serialize;

use crate::check::{Verdict, judge};
use crate::facts::Facts;
use crate::history::{Header, Malformed, Reader};
use crate::workload::{Coverage, coverage};

/// The results of all invariant checkers for one recorded test run.
#[derive(Debug, Serialize)]
pub struct Tally {
    /// The name of the tool that recorded the test run.
    pub source: String,
    /// The number of records in the test run's history.
    pub records: u64,
    /// The number of client calls in the test run.
    pub calls: u64,
    /// The result of each invariant checker.
    pub verdicts: Vec<Verdict>,
    /// How often each feature of the workload took effect.
    pub coverage: Coverage,
}

impl Tally {
    /// Runs all invariant checkers on a recorded test run.
    pub fn of(facts: &Facts) -> Self {
        Self {
            source: facts.header.source.clone(),
            records: facts.records,
            calls: facts.calls.len() as u64,
            verdicts: judge(facts),
            coverage: coverage(facts),
        }
    }

    /// Returns the total number of items, such as jobs and calls, that the invariant checkers examined.
    pub fn checked(&self) -> u64 {
        self.verdicts.iter().map(|verdict| verdict.judged).sum()
    }

    /// Returns the total number of violations.
    pub fn violations(&self) -> u64 {
        self.verdicts.iter().map(|verdict| verdict.total).sum()
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}: {} records, {} calls", self.source, self.records, self.calls)?;
        for verdict in &self.verdicts {
            let judged = match verdict.not_judged {
                Some(why) => format!("not judged: {why}"),
                None if verdict.judged == 0 => "nothing to judge".to_owned(),
                None => format!("{} judged", verdict.judged),
            };
            let found = match verdict.total {
                0 => String::new(),
                total => format!("{total} VIOLATIONS"),
            };
            writeln!(f, "{:4} {:42} {:30} {found}", verdict.id, verdict.title, judged)?;
            if let Some(note) = &verdict.note {
                writeln!(f, "       {note}")?;
            }
            for violation in &verdict.violations {
                writeln!(f, "       {} (lines {:?})", violation.text, violation.lines)?;
            }
        }
        Ok(())
    }
}

/// Reads the history file of a test run and runs all invariant checkers on it. `change` can adjust the requirements in
/// the file's header.
pub fn check_file(path: &Path, change: impl FnOnce(&mut Header)) -> Result<Tally, Malformed> {
    let unreadable = |fault: std::io::Error| Malformed {
        line: 0,
        reason: fault.to_string(),
    };
    let file = BufReader::with_capacity(1 << 20, File::open(path).map_err(unreadable)?);
    let mut reader = Reader::new(file)?;
    change(&mut reader.header);
    let mut facts = Facts::new(reader.header.clone());
    for record in reader {
        let (line, record) = record?;
        facts.see(line, record);
    }
    Ok(Tally::of(&facts))
}
