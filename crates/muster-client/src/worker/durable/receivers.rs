//! Detects concurrent branches that receive the same signal name.
//!
//! Signals are numbered in call order, so a branch that runs ahead could take the signal of another branch. It then waits
//! for its turn until that other branch has made its call too, which reveals the conflict.

use crate::worker::failure::JobError;

/// The name of each signal wait that a branch is opening or awaiting.
#[derive(Debug, Default)]
pub(super) struct Receivers(Vec<String>);

impl Receivers {
    pub(super) fn add(&mut self, names: &[String]) {
        self.0.extend_from_slice(names);
    }

    pub(super) fn remove(&mut self, names: &[String]) {
        for name in names {
            if let Some(index) = self.0.iter().rposition(|other| other == name) {
                self.0.swap_remove(index);
            }
        }
    }

    /// Fails if a branch is receiving a signal with this name.
    pub(super) fn check_absent(&self, name: &str) -> Result<(), JobError> {
        if !self.0.iter().any(|other| other == name) {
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
