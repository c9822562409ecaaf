//! Keeps replays (new jobs that run a finished job again) from affecting live work, which here means any job that is
//! not a replay.
//!
//! A replay carries the metadata entry [`REPLAY_KEY`], and passes it on to its children, its redrive and its
//! `on_cancel` job.
//! All of those jobs count as replays. `unique/replays.rs` has the rules for their unique keys.

use crate::core::Core;
use crate::jobs::job::{JobRow, JobSpec, JobState, Origin};
use crate::jobs::lineage::REPLAY_KEY;
use crate::level::Feature;

impl JobSpec {
    /// Returns whether the job is a replay (a new run of a finished job) or descends from one. A client cannot make its
    /// own job a replay by copying metadata.
    pub fn is_replay(&self) -> bool {
        let is_derived = matches!(
            self.origin,
            Origin::Replay | Origin::Parent | Origin::Redrive | Origin::Cancel
        );
        is_derived && self.metadata_value(REPLAY_KEY).is_some()
    }
}

impl JobRow {
    /// Returns whether the job is a replay that was cancelled before any worker received it, and so did not enqueue its
    /// `on_cancel` job.
    pub fn is_cancelled_unstarted_replay(&self) -> bool {
        self.state == JobState::Cancelled && self.past.is_empty() && self.spec.is_replay()
    }
}

impl Core {
    /// Returns whether the job is a replay and the cluster's feature level enables the rules that keep replays from
    /// affecting other jobs.
    pub(crate) fn treats_as_replay(&self, spec: &JobSpec) -> bool {
        spec.is_replay() && self.has(Feature::ReplayIsolation)
    }

    /// Copies the replay metadata entry from `from` to its descendant `job`, so that a job created by a replay also
    /// counts as a replay.
    pub(crate) fn inherit_replay_mark(&self, from: &JobSpec, job: &mut JobSpec) {
        if self.treats_as_replay(from) {
            job.add_metadata(
                from.metadata_value(REPLAY_KEY)
                    .map(|original| (REPLAY_KEY.into(), original.into())),
            );
        }
    }
}
