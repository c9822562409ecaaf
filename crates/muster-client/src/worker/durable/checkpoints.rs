//! Detects checkpoints that would make a later run skip a call that every run must repeat.

use crate::worker::failure::JobError;

/// Tracks the calls after `last_checkpoint`, which a run that starts from a later checkpoint may skip.
#[derive(Debug, Default)]
pub(in crate::worker) struct CheckpointGuard {
    has_resumed: bool,
    signal: Option<String>,
    has_follow_up: bool,
    skips_follow_up: bool,
    has_received_signal: bool,
}

impl CheckpointGuard {
    pub(in crate::worker) fn note_resume(&mut self) {
        self.has_resumed = true;
    }

    pub(super) fn has_resumed(&self) -> bool {
        self.has_resumed
    }

    pub(super) fn note_signal(&mut self, name: &str) {
        self.signal = self.has_resumed.then(|| name.to_owned());
    }

    pub(super) fn note_follow_up(&mut self) {
        self.has_follow_up = self.has_resumed;
    }

    pub(super) fn note_received_signal(&mut self) {
        self.has_received_signal = self.has_resumed;
    }

    /// Returns true if the checkpoint may make a retry skip a follow-up job or a received signal.
    pub(in crate::worker) fn before_checkpoint(&mut self) -> Result<bool, JobError> {
        if let Some(name) = &self.signal {
            let message = format!(
                "the signal {name:?} is received between `last_checkpoint` and `checkpoint`, so a later run could \
                process it twice; receive it before `last_checkpoint`, or use steps instead of a checkpoint"
            );
            return Err(JobError::permanent(message).with_class("StepNotKept"));
        }
        self.skips_follow_up = self.has_follow_up;
        Ok(self.has_follow_up || self.has_received_signal)
    }

    pub(super) fn suspension_error(&self) -> Option<JobError> {
        let message = "`enqueue_on_success` was called between `last_checkpoint` and `checkpoint`, so suspending the \
            job could lose that follow-up job; call it outside the code that the checkpoint skips, or use `start`";
        self.skips_follow_up
            .then(|| JobError::permanent(message).with_class("CannotSuspend"))
    }
}
