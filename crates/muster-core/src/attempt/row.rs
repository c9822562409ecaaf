//! The stored form of attempts.

use serde::{Deserialize, Serialize};

use crate::jobs::job::JobError;
use crate::protocol::ids::{LeaseId, Name, NodeId, Timestamp};

/// Attempts kept of one job: the first, which mostly says what is wrong, and the latest.
const KEPT_MAX: usize = 21;
/// Bytes of what went wrong in them.
const TEXT_MAX: usize = 16 << 10;
/// The total size of the stack traces in them. The most recent ones are retained.
const DETAILS_MAX: usize = 16 << 10;
/// Memory of an attempt besides its texts.
const ATTEMPT_MEMORY: usize = 96;

/// How an attempt ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[repr(u8)]
pub enum AttemptEnd {
    /// Done.
    #[default]
    Succeeded,
    /// The handler reported a failure.
    Failed,
    /// It took longer than the job's attempts may.
    TimedOut,
    /// The worker vanished.
    Crashed,
    /// The worker handed the job back unfinished.
    HandedBack,
    /// The handler put the job off.
    Snoozed,
    /// The handler said that a service throttles.
    Throttled,
    /// The handler stopped, since a cancel was asked for.
    Cancelled,
    /// It went on after a cancel for longer than its grace, and lost its lease.
    GraceOver,
    /// The worker went away in order and said nothing of it.
    WorkerLeft,
}

impl AttemptEnd {
    /// Whether the attempt counts as failed in statistics.
    pub fn is_failure(self) -> bool {
        matches!(self, Self::Failed | Self::TimedOut | Self::Crashed)
    }

    /// Whether the attempt's duration indicates how long its kind runs.
    pub(crate) fn has_run_time(self) -> bool {
        matches!(self, Self::Succeeded | Self::Failed | Self::TimedOut)
    }

    /// Nobody said how far it came; what it did outside may have happened or not.
    pub fn is_unknown(self) -> bool {
        matches!(
            self,
            Self::TimedOut | Self::Crashed | Self::GraceOver | Self::WorkerLeft
        )
    }
}

/// An attempt that ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attempt {
    /// Its number; one that did not count has that of the next.
    pub number: u32,
    /// Its lease.
    pub lease: LeaseId,
    /// Name of its worker.
    pub worker: Name,
    /// The node that held the worker's session.
    pub node: NodeId,
    /// When it began.
    pub started_at: Timestamp,
    /// When it ended.
    pub ended_at: Timestamp,
    /// How.
    pub end: AttemptEnd,
    /// What went wrong, or why the job came back; empty if `again`.
    pub error: JobError,
    /// What went wrong is what went wrong in the attempt before it in the list.
    pub again: bool,
    /// The build id of its worker.
    pub build: Option<Name>,
}

/// The attempts of a job, oldest first; of very many, some in the middle are left out.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attempts {
    /// Those that are kept.
    pub kept: Vec<Attempt>,
    /// So many between the first two of `kept` are left out.
    pub left_out: u32,
}

impl Attempts {
    /// Each with what went wrong.
    pub fn iter(&self) -> impl Iterator<Item = (&Attempt, &JobError)> {
        self.kept.iter().scan(None, |before: &mut Option<&JobError>, attempt| {
            let error = before.filter(|_| attempt.again).unwrap_or(&attempt.error);
            *before = Some(error);
            Some((attempt, error))
        })
    }

    /// The latest.
    pub fn last(&self) -> Option<&Attempt> {
        self.kept.last()
    }

    /// True if there is none.
    pub fn is_empty(&self) -> bool {
        self.kept.is_empty()
    }

    pub(super) fn push(&mut self, mut attempt: Attempt) {
        let same = self.iter().last().is_some_and(|(_, error)| *error == attempt.error);
        if same && attempt.error != JobError::default() {
            attempt.error = JobError::default();
            attempt.again = true;
        }
        self.kept.push(attempt);
        while self.kept.len() > KEPT_MAX || (self.kept.len() > 2 && self.text_bytes() > TEXT_MAX) {
            self.leave_out();
        }
        let mut newer = 0;
        for error in self.kept.iter_mut().rev().map(|attempt| &mut attempt.error) {
            newer += error.details.len();
            if newer > DETAILS_MAX {
                error.details = Name::default();
            }
        }
    }

    /// Takes out the second.
    fn leave_out(&mut self) {
        let gone = self.kept.remove(1);
        self.left_out = self.left_out.saturating_add(1);
        if let Some(next) = self.kept.get_mut(1)
            && next.again
            && !gone.again
        {
            next.error = gone.error;
            next.again = false;
        }
    }

    fn text_bytes(&self) -> usize {
        let texts = self.kept.iter().map(|attempt| &attempt.error);
        texts.map(|error| error.class.len() + error.message.len()).sum()
    }

    /// Bytes of memory, about.
    pub(crate) fn memory(&self) -> usize {
        let workers: usize = self.kept.iter().map(|attempt| attempt.worker.len()).sum();
        let errors: usize = self.kept.iter().map(|attempt| attempt.error.bytes()).sum();
        self.kept.len() * ATTEMPT_MEMORY + workers + errors
    }

    pub(crate) fn check(&self) -> Result<(), String> {
        let bounded = self.kept.len() <= KEPT_MAX && (self.kept.len() <= 2 || self.text_bytes() <= TEXT_MAX);
        let in_order = self.kept.windows(2).all(|pair| pair[0].lease < pair[1].lease);
        let first_tells = self.kept.first().is_none_or(|first| !first.again);
        if bounded && in_order && first_tells && (self.left_out == 0 || self.kept.len() > 1) {
            Ok(())
        } else {
            Err(format!("attempts: {self:?}"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_stack_traces_are_dropped_but_their_attempts_stay() {
        let mut attempts = Attempts::default();
        for (number, letter) in (1..).zip(["a", "b", "c", "d", "d"]) {
            attempts.push(Attempt {
                number,
                lease: LeaseId::from_fence(number.into()),
                worker: "worker".into(),
                node: 1,
                started_at: 0,
                ended_at: 0,
                end: AttemptEnd::Failed,
                error: JobError {
                    class: "Error".into(),
                    message: "failed".into(),
                    details: letter.repeat(6_000).into(),
                },
                again: false,
                build: None,
            });
        }
        let traces: Vec<_> = attempts.iter().map(|(_, error)| error.details.chars().next()).collect();
        assert_eq!(traces, [None, None, Some('c'), Some('d'), Some('d')]);
        assert!(attempts.iter().all(|(_, error)| &*error.message == "failed"));
    }
}
