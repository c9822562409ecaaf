//! Decides which steps start after a stop request, and whether the stop replaces the handler's result.

use std::collections::BTreeSet;

use muster_proto::v1;

use crate::worker::context::StopReason;
use crate::worker::failure::JobError;

/// Records the steps that a stop has reached, so that a handler cannot succeed by discarding their errors.
#[derive(Debug, Default)]
pub(in crate::worker) struct StopLatch {
    reason: Option<StopReason>,
    is_observed: bool,
    /// The steps that the stop has rejected or interrupted, and that have not completed since.
    unfinished: BTreeSet<(String, u32)>,
}

impl StopLatch {
    /// Records a stop request. Only a lost lease replaces an earlier reason.
    pub(in crate::worker) fn stop(&mut self, reason: StopReason) {
        if self.reason.is_none() || reason == StopReason::LeaseLost {
            self.reason = Some(reason);
        }
    }

    /// Records that the handler knows about a cancellation, so that its later steps count as cleanup.
    pub(in crate::worker) fn observe(&mut self) {
        self.is_observed = true;
    }

    pub(super) fn is_stopped(&self) -> bool {
        self.reason.is_some()
    }

    /// Returns true if the stop applies to new steps and to the waits that the handler awaits.
    pub(super) fn interrupts_waits(&self) -> bool {
        self.reason
            .is_some_and(|reason| reason != StopReason::Cancel || !self.is_observed)
    }

    /// Returns the error for a new step that must not start.
    pub(super) fn reject(&mut self, id: &v1::StepId) -> Option<JobError> {
        if !self.interrupts_waits() {
            return None;
        }
        self.fail(id);
        self.outcome()
    }

    /// Records that a step returned an error that is not stored. It has no effect before a stop.
    pub(super) fn fail(&mut self, id: &v1::StepId) {
        self.is_observed |= self.reason.is_some();
        self.interrupt(id);
    }

    /// Records that the handler dropped an unfinished step. It has no effect before a stop.
    pub(super) fn interrupt(&mut self, id: &v1::StepId) {
        if self.reason.is_some() {
            self.unfinished.insert((id.name.clone(), id.signal_number));
        }
    }

    pub(super) fn complete(&mut self, id: &v1::StepId) {
        if !self.unfinished.is_empty() {
            self.unfinished.remove(&(id.name.clone(), id.signal_number));
        }
    }

    /// Returns the error that replaces the handler's result or suspension.
    pub(super) fn outcome(&self) -> Option<JobError> {
        (!self.unfinished.is_empty()).then(|| self.error())
    }

    /// Returns the error of a step that the stop has reached.
    pub(super) fn error(&self) -> JobError {
        match self.reason {
            Some(StopReason::Cancel) => JobError::cancelled().with_message("the job was cancelled"),
            Some(StopReason::LeaseLost) => JobError::preempted().with_message("the job's lease was lost"),
            _ => JobError::preempted().with_message("the worker is shutting down"),
        }
    }
}
