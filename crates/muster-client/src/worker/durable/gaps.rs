//! Tracks the steps that must be delivered before a later outcome, although no branch awaits them yet.

use std::collections::{BTreeMap, HashSet};

use muster_proto::v1;

#[derive(Debug, Default)]
pub(super) struct Gaps {
    /// The completed ordered steps by turn. Those that have been called are removed lazily.
    completed: BTreeMap<u32, Vec<v1::StepId>>,
    /// The steps whose calls are no longer in flight.
    called: HashSet<v1::StepId>,
    /// The uncalled steps that a later outcome has overtaken.
    skipped: HashSet<v1::StepId>,
    /// For each request that is opening a wait, the greatest position that was known when it was sent.
    openings: Vec<u32>,
}

impl Gaps {
    pub(super) fn add_completed(&mut self, turn: u32, id: v1::StepId) {
        self.completed.entry(turn).or_default().push(id);
    }

    /// Records that a call has started. Returns true if a later outcome has already been delivered.
    pub(super) fn start_call(&mut self, id: &v1::StepId) -> bool {
        self.called.remove(id);
        self.skipped.remove(id)
    }

    pub(super) fn finish_call(&mut self, id: v1::StepId) {
        self.called.insert(id);
    }

    pub(super) fn start_opening(&mut self, horizon: u32) {
        self.openings.push(horizon);
    }

    pub(super) fn finish_opening(&mut self, horizon: u32) {
        if let Some(index) = self.openings.iter().position(|other| *other == horizon) {
            self.openings.swap_remove(index);
        }
    }

    /// Returns true if an uncalled step precedes this turn, or a wait that is being opened could precede it.
    pub(super) fn any_before(&mut self, turn: u32) -> bool {
        while let Some(first) = self.completed.first_entry().filter(|first| *first.key() < turn) {
            if !first.get().iter().all(|id| self.called.contains(id)) {
                return true;
            }
            first.remove();
        }
        self.openings.iter().any(|horizon| *horizon < turn)
    }

    pub(super) fn skip_before(&mut self, turn: u32) {
        while let Some(first) = self.completed.first_entry().filter(|first| *first.key() < turn) {
            let uncalled = first.remove().into_iter().filter(|id| !self.called.contains(id));
            self.skipped.extend(uncalled);
        }
    }
}
