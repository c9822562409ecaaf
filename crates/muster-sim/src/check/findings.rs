//! The results of an invariant checker.

use serde::Serialize;

use crate::check::Checker;
use crate::facts::{Facts, Line};

/// The maximum number of violations that are stored with their text. Further violations are only counted.
const STORED_VIOLATIONS_MAX: usize = 20;

/// A violation of an invariant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Violation {
    /// A description of the violation.
    pub text: String,
    /// The line numbers, in the test run's history file, of the records that show the violation.
    pub lines: Vec<Line>,
}

/// Collects the results of one invariant checker: the violations that it finds and the number of items that it
/// examines.
#[derive(Default)]
pub struct Findings {
    judged: u64,
    total: u64,
    violations: Vec<Violation>,
    not_judged: Option<&'static str>,
    note: Option<String>,
}

impl Findings {
    /// Adds to the number of items that the checker has examined.
    pub fn count_checked(&mut self, items: u64) {
        self.judged += items;
    }

    /// Records a violation of the invariant.
    pub fn add_violation<const N: usize>(&mut self, lines: [Line; N], text: impl FnOnce() -> String) {
        self.total += 1;
        if self.violations.len() < STORED_VIOLATIONS_MAX {
            self.violations.push(Violation {
                text: text(),
                lines: lines.to_vec(),
            });
        }
    }

    /// Records that the test run did not record the data that this checker, or a part of it, needs.
    pub fn skip(&mut self, why: &'static str) {
        self.not_judged = Some(why);
    }

    /// Records an informational note that is not a violation.
    pub fn note(&mut self, text: String) {
        self.note = Some(text);
    }

    /// Returns true if the nodes recorded what each log entry did. Otherwise marks the check as skipped.
    pub fn needs_server(&mut self, facts: &Facts) -> bool {
        let has_effects = facts.entries.values().any(|entry| !entry.effects.is_empty());
        if !has_effects {
            self.skip("no server records");
        }
        has_effects
    }

    /// Returns true if the test run ended with a complete scan of all jobs. Otherwise marks the check as skipped.
    pub fn needs_scan(&mut self, facts: &Facts) -> bool {
        if !facts.last.complete() {
            self.skip("no complete last scan");
        }
        facts.last.complete()
    }

    pub(crate) fn verdict(self, checker: &Checker) -> Verdict {
        Verdict {
            id: checker.id,
            title: checker.title,
            judged: self.judged,
            total: self.total,
            violations: self.violations,
            not_judged: self.not_judged.filter(|_| self.judged == 0),
            note: self.note,
        }
    }
}

/// The result of one invariant checker for one recorded test run.
#[derive(Clone, Debug, Serialize)]
pub struct Verdict {
    /// The id of the invariant, such as `I1`.
    pub id: &'static str,
    /// A short statement of the invariant.
    pub title: &'static str,
    /// The number of items, such as jobs or calls, that the checker examined.
    pub judged: u64,
    /// The total number of violations.
    pub total: u64,
    /// The first violations, up to a limit.
    pub violations: Vec<Violation>,
    /// The reason why nothing was checked, if the checker was skipped.
    pub not_judged: Option<&'static str>,
    /// An informational note that is not a violation.
    pub note: Option<String>,
}
