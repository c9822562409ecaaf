//! Minimises a failing simulator run by removing faults and calls from its script while the same checker still fails.

use crate::sim::bug::LogBug;
use crate::sim::script::{Options, Script};
use crate::sim::{Outcome, run_script};

/// The maximum number of simulator runs used to minimise one failing script.
const RUNS_MAX: u32 = 300;

/// The result of minimising a failing simulator run to the calls and faults that reproduce the failure.
pub struct Shrunk {
    /// The number of runs that shrinking took.
    pub runs: u32,
    /// The numbers of calls and faults, before and after shrinking.
    pub sizes: [(usize, usize); 2],
    /// Descriptions of the faults that are needed to reproduce the failure.
    pub faults: Vec<String>,
    /// The outcome of the smallest failing run.
    pub outcome: Outcome,
}

/// Minimises the calls and faults of a failing simulator seed while preserving the failure. Returns `None` if the seed
/// does not fail.
pub fn shrink(options: Options, bug: Option<LogBug>) -> Option<Shrunk> {
    let whole = Script::draw(&options);
    let outcome = run_script(options, whole.clone(), bug, None);
    let wanted = outcome.found_by();
    if wanted.is_empty() {
        return None;
    }
    let mut runs = 1;
    let mut best = (whole.clone(), outcome);
    let mut fails = |script: &Script| {
        runs += 1;
        let outcome = run_script(options, script.clone(), bug, None);
        let same = outcome.found_by().iter().any(|found| wanted.contains(found));
        (same, runs < RUNS_MAX, outcome)
    };
    remove_chunks(&mut best, &mut fails, |script| &mut script.faults);
    remove_chunks(&mut best, &mut fails, |script| &mut script.calls);
    remove_chunks(&mut best, &mut fails, |script| &mut script.faults);
    let faults = best.0.faults.iter().map(|fault| {
        let end = fault.at + fault.length;
        format!("{:?} from {} µs to {end} µs", fault.kind, fault.at)
    });
    Some(Shrunk {
        sizes: [&whole, &best.0].map(|script| (script.calls.len(), script.faults.len())),
        faults: faults.collect(),
        outcome: best.1,
        runs,
    })
}

/// Removes successively smaller chunks from a failing script's list of calls or faults, and keeps each removal that
/// preserves the failure.
fn remove_chunks<T: Clone>(
    best: &mut (Script, Outcome),
    fails: &mut impl FnMut(&Script) -> (bool, bool, Outcome),
    list: impl Fn(&mut Script) -> &mut Vec<T>,
) {
    let mut piece = list(&mut best.0).len().div_ceil(2);
    while piece > 0 {
        let mut from = 0;
        while from < list(&mut best.0).len() {
            let mut script = best.0.clone();
            let items = list(&mut script);
            items.drain(from..(from + piece).min(items.len()));
            let (same, more, outcome) = fails(&script);
            if same {
                *best = (script, outcome);
            } else {
                from += piece;
            }
            if !more {
                return;
            }
        }
        piece = if piece == 1 { 0 } else { piece.div_ceil(2) };
    }
}
