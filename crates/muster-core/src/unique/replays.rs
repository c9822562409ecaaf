//! Resolves conflicts on a unique key between a replay (a new run of a finished job) and live work (any other job).
//! Live work takes the key from a replay under every conflict policy, and a replay never changes or cancels live work.

use super::{KeyClaims, OnConflict, SUPERSEDED};
use crate::collections::refs::JobRef;
use crate::core::Core;
use crate::jobs::job::{JobError, JobSpec};
use crate::level::Feature;
use crate::protocol::ids::JobId;

/// The error class of a replay (a new run of a finished job) that was cancelled because an ordinary job needed its
/// unique key.
const REPLAY_YIELDED: &str = "ReplayYielded";

impl Core {
    pub(super) fn is_replay(&self, number: JobRef) -> bool {
        self.treats_as_replay(&self.jobs[number].spec)
    }

    /// Returns the holder of a unique key and the job next in line for it, as far as the new job `spec` has to respect
    /// them. An ordinary job ignores replays (new runs of finished jobs).
    pub(super) fn claims_against(&self, spec: &JobSpec, taken: KeyClaims) -> Option<KeyClaims> {
        if self.treats_as_replay(spec) {
            return Some(taken);
        }
        let next = taken.next.filter(|next| !self.is_replay(*next));
        if self
            .resident_number(taken.holder)
            .is_some_and(|holder| self.is_replay(holder))
        {
            let holder = self.jobs[next?].spec.id;
            return Some(KeyClaims { holder, next: None });
        }
        Some(KeyClaims { next, ..taken })
    }

    /// Returns whether accepting `spec` cancels `other`, a job that holds or awaits the same unique key. `other` is
    /// `None` for a holder that has succeeded.
    pub(super) fn displaces(&self, spec: &JobSpec, other: Option<JobRef>) -> bool {
        let supersedes = spec
            .unique()
            .is_some_and(|unique| unique.on_conflict == OnConflict::Supersede);
        let other_is_replay = other.is_some_and(|number| self.is_replay(number));
        if self.treats_as_replay(spec) {
            supersedes && other_is_replay
        } else {
            supersedes || other_is_replay
        }
    }

    /// Records as its error that a waiting job is about to be cancelled so that the job `to` can take its unique key. A
    /// running job may still succeed, and so gets no error.
    pub(super) fn explain_yield(&mut self, number: JobRef, to: JobId) {
        if self.jobs[number].run.is_some() {
            return;
        }
        let (class, message) = if self.is_replay(number) {
            (REPLAY_YIELDED, format!("the replay yielded its unique key to job {to}"))
        } else if self.has(Feature::SupersededErrors) {
            (
                SUPERSEDED,
                format!("job {to} with the same unique key superseded this job"),
            )
        } else {
            return;
        };
        let (class, message, details) = (class.into(), message.into(), "".into());
        self.set_error(
            number,
            JobError {
                class,
                message,
                details,
            },
        );
    }
}
