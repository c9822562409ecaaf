//! Keeps a handler's concurrent branches in the same order in every run.
//!
//! A branch receives the outcome of a completed step only on its turn, and turns follow the order of the cluster's log.
//! Signals are numbered in call order, so a branch that runs ahead could take the signal of another branch. It then waits
//! for its turn until that other branch has made its call too, which reveals the conflict.

use std::collections::BTreeMap;

use tokio::sync::oneshot;

use crate::worker::failure::JobError;

/// The branches that are waiting for their turn, and the signal names that branches are receiving.
#[derive(Debug, Default)]
pub(super) struct Order {
    /// The key is a position in the job's order of completion, and a counter for equal positions.
    turns: BTreeMap<(u32, u64), oneshot::Sender<()>>,
    added: u64,
    /// One entry for each signal wait that a branch is opening or awaiting.
    receiving: Vec<String>,
}

impl Order {
    /// Adds a branch that continues when the returned channel is closed.
    pub(super) fn add_turn(&mut self, position: u32) -> oneshot::Receiver<()> {
        let (sender, receiver) = oneshot::channel();
        self.added += 1;
        self.turns.insert((position, self.added), sender);
        receiver
    }

    pub(super) fn has_turns(&self) -> bool {
        !self.turns.is_empty()
    }

    /// Lets the branch with the lowest position continue.
    pub(super) fn release_first(&mut self) {
        self.turns.pop_first();
    }

    pub(super) fn release_all(&mut self) {
        self.turns.clear();
    }

    pub(super) fn start_receiving(&mut self, names: &[String]) {
        self.receiving.extend_from_slice(names);
    }

    pub(super) fn stop_receiving(&mut self, names: &[String]) {
        for name in names {
            if let Some(index) = self.receiving.iter().rposition(|other| other == name) {
                self.receiving.swap_remove(index);
            }
        }
    }

    /// Fails if a branch is receiving a signal with this name.
    pub(super) fn check_not_receiving(&self, name: &str) -> Result<(), JobError> {
        if !self.receiving.iter().any(|other| other == name) {
            return Ok(());
        }
        let message = format!(
            "the signal {name:?} is received by two concurrent branches, which could swap their signals on a replay; \
            receive it in only one of them; to wait for several signals, call `listen` for one after the other, and \
            then `gather`"
        );
        Err(JobError::permanent(message).with_class("StepNotKept"))
    }
}
