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

/// What sort of change a mutant is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    /// A function returns at once.
    Body,
    /// A comparison is another one, with its boundary or its direction changed.
    Comparison,
    /// A condition is its opposite.
    Negation,
    /// `&&` for `||`, or the other way round.
    Connective,
    /// A part of a condition is not asked.
    Operand,
    /// The guard of a `match` arm is always true, or always false.
    Guard,
    /// `+` for `-`, `*` for `/`, or the other way round.
    Arithmetic,
    /// A call or an assignment is left out.
    Statement,
}

impl Kind {
    /// For people.
    pub fn what(self) -> &'static str {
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

/// One change.
#[derive(Clone, Debug)]
pub struct Mutant {
    /// From 1; 0 is none.
    pub id: u32,
    /// From the root of the crate.
    pub file: String,
    /// Counted from 1.
    pub line: usize,
    /// The function that it is in.
    pub function: String,
    /// What sort.
    pub kind: Kind,
    /// What is changed, for people; with file and function it is the mutant's name, which stays when lines move.
    pub change: String,
}

impl Mutant {
    /// Its name.
    pub fn name(&self) -> String {
        format!("{} {}: {}", self.file, self.function, self.change)
    }
}

/// A place with mutants.
#[derive(Debug)]
pub struct Site {
    /// What is written anew.
    range: Range<usize>,
    parts: Vec<Part>,
}

/// What is written for a site, in turn.
#[derive(Debug)]
enum Part {
    Text(&'static str),
    /// Source, with the sites in it.
    Source(Range<usize>),
    /// What is there for one mutant; without it the rest must be right as well.
    Mutant(u32, String),
}

#[cfg(test)]
mod tests;
