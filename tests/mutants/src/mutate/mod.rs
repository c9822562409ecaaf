//! Rewrites a source file to contain all its mutants, each behind a run-time switch.
//!
//! `a < b` becomes `if on(7) { a <= b } else { a < b }`, so one build contains all mutants and an environment variable
//! selects one (Untch, Offutt and Harrold, *Mutation analysis using mutant schemata*, 1993).

mod find;
mod values;
mod write;

use std::ops::Range;

use serde::{Deserialize, Serialize};

pub use self::find::find;
pub use self::write::{Segment, write};

/// The kind of change that a mutant makes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    /// A function returns immediately.
    Body,
    /// A comparison has its boundary or its direction changed.
    Comparison,
    /// A condition is negated.
    Negation,
    /// `&&` and `||` are swapped.
    Connective,
    /// An operand of `&&` or `||` is removed.
    Operand,
    /// The guard of a `match` arm is always true, or always false.
    Guard,
    /// `+` and `-`, or `*` and `/`, are swapped.
    Arithmetic,
    /// A call or an assignment is removed.
    Statement,
}

impl Kind {
    /// Returns a description of this kind of mutation for the report.
    pub fn description(self) -> &'static str {
        match self {
            Self::Body => "function returns at once",
            Self::Comparison => "comparison at its boundary or turned round",
            Self::Negation => "condition negated",
            Self::Connective => "and for or, or for and",
            Self::Operand => "part of a condition left out",
            Self::Guard => "guard of an arm always or never true",
            Self::Arithmetic => "plus for minus, times for divided by, and back",
            Self::Statement => "call or assignment left out",
        }
    }
}

/// A single deliberate change to the source code, which the tests should detect.
#[derive(Clone, Debug)]
pub struct Mutant {
    /// The mutant's id, starting at 1. The id 0 selects no mutant.
    pub id: u32,
    /// The path of the source file, relative to the crate's root.
    pub file: String,
    /// The line number, starting at 1.
    pub line: usize,
    /// The name of the enclosing function.
    pub function: String,
    /// The kind of mutation, such as a negated condition.
    pub kind: Kind,
    /// A human-readable description of the change. Together with the file and function it forms the mutant's name,
    /// which does not depend on line numbers.
    pub change: String,
}

impl Mutant {
    /// Returns a name that identifies the mutant across runs.
    pub fn name(&self) -> String {
        format!("{} {}: {}", self.file, self.function, self.change)
    }
}

/// A range of source code that contains mutants.
#[derive(Debug)]
pub struct Site {
    /// The byte range that `parts` replaces.
    range: Range<usize>,
    parts: Vec<Part>,
}

/// One piece of the code that replaces a mutated source range: fixed text, original source or a mutant's code.
#[derive(Debug)]
enum Part {
    Text(&'static str),
    /// A range of the original source, with any mutants inside it inserted.
    Source(Range<usize>),
    /// The id and code of one mutant. The surrounding code must remain valid without it, because a mutant that does not
    /// compile is dropped.
    Mutant(u32, String),
}

#[cfg(test)]
mod tests;
