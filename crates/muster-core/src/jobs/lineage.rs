//! Jobs derived from other jobs by a redrive, a replay or a cancellation. Their ids are derived from the original id, so each is
//! created only once.

use crate::attempt::AttemptEnd;
use crate::batch::Entrance;
use crate::defaults::OptionSet;
use crate::jobs::job::{JobExtras, JobRow, JobSpec, JobState, Origin, Start};
use crate::level::Feature;
use crate::protocol::ids::{JobId, LogIndex, Timestamp};
use crate::unique::{OnConflict, Unique};
use crate::workflow::UNKNOWN;

/// The metadata key that holds the id of the job that a replay repeats.
pub const REPLAY_KEY: &str = "muster-replay-of";

impl JobId {
    /// The id of this job's copy in the replay with the id `replay`.
    #[must_use]
    pub fn replayed(self, replay: u64) -> Self {
        Self(xxhash_rust::xxh3::xxh3_128_with_seed(&self.0.to_be_bytes(), replay)).follower(1)
    }

    /// The id that a job gets when it revives this one.
    #[must_use]
    pub fn revived(self) -> Self {
        self.follower(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835)
    }

    /// The id of a job of the workflow with this id. It differs in the bits that are random, and those of one workflow follow each other.
    #[must_use]
    pub fn member(self, position: u32) -> Self {
        const RANDOM: u128 = (1 << 62) - 1;
        // Not right behind it: callers may count their ids up.
        let own = self.scattered().0.wrapping_add(position.into()) & RANDOM;
        Self((self.0 & !RANDOM) | own)
    }

    /// The id that a job of a workflow gets when it runs again with it.
    #[must_use]
    pub fn retried(self) -> Self {
        self.follower(0xd6e8_feb8_6659_fd93_a5a3_5648_95b9_41cb)
    }

    /// The id of a job that the core makes: by what tells its log entry from others, and the job from others of that entry.
    pub(crate) fn made_in(entry: u64, seed: u64) -> Self {
        let both = u128::from(entry) << 64 | u128::from(seed);
        Self(both).scattered()
    }

    /// One that has nothing in common with it, nor with those that revive it.
    fn scattered(self) -> Self {
        Self(xxhash_rust::xxh3::xxh3_128(&self.0.to_le_bytes())).follower(1)
    }

    /// Multiplied by an odd number all ids stay apart. Version 8 is for those of one's own making (RFC 9562).
    fn follower(self, odd: u128) -> Self {
        let mixed = self.0.wrapping_mul(odd);
        let id = uuid::Builder::from_custom_bytes(mixed.to_be_bytes()).into_uuid();
        Self(id.as_u128())
    }
}

impl JobSpec {
    /// Makes this the job that a cancel of `parent` brings.
    pub fn follow_cancel_of(&mut self, parent: JobId) {
        self.id = parent.scattered();
        self.extras.get_or_insert_default().parent = Some(parent);
    }

    /// The sequence of the original enqueue if this is a redriven job with an ordering key; otherwise 0.
    pub fn first_sequence(&self) -> u64 {
        self.extras.as_ref().map_or(0, |extras| extras.first_sequence)
    }
}

impl JobRow {
    /// The workflow with which the job is to be retried, if `id` is that of an ordinary redrive. Alone it would get no results of its
    /// parents, and the workflow's retry would run it once more.
    pub fn retried_with(&self, id: JobId) -> Option<JobId> {
        let member = self.spec.member().filter(|_| id == self.spec.id.revived());
        member.map(|member| member.workflow)
    }

    /// The position of the original enqueue within the job's ordering key. Earlier redrives do not change it.
    pub fn first_sequence(&self) -> u64 {
        match self.spec.first_sequence() {
            0 => self.sequence,
            first => first,
        }
    }

    /// The start time that a redrive inherits. A job that finished while it was waiting for its time waits for the remainder. A backoff is
    /// dropped together with the attempts that caused it.
    fn remaining_wait(&self) -> (Start, Timestamp) {
        let postponed = self.state == JobState::Cancelled
            && self.spec.deadline() == 0
            && (self.past.last()).is_some_and(|last| matches!(last.end, AttemptEnd::Snoozed | AttemptEnd::Throttled));
        match self.spec.start {
            _ if self.available_at <= self.ended_at => (Start::Available, 0),
            // The job was still waiting for its dependencies, so its delay had not started.
            start if self.available_at == UNKNOWN => (start, 0),
            start @ Start::At(_) if self.started_at == 0 => (start, 0),
            _ if self.started_at == 0 || postponed => (Start::Available, self.available_at),
            _ => (Start::Available, 0),
        }
    }

    /// Builds the job that redrives this one at the feature level `level`. `searched` is the log index up to which the history was searched
    /// for the new id.
    #[must_use]
    pub fn revived(&self, id: JobId, seed: u64, searched: LogIndex, level: u32) -> JobSpec {
        let mut extras = self.spec.extras.clone();
        // Its children have been decided about: it takes no place in the workflow again.
        if let Some(extras) = &mut extras {
            extras.member = None;
            (extras.first_sequence, extras.deadline_from) = (0, 0);
            (extras.shared, extras.outside_order) = (false, false);
            // Its batch counts one job in its place. Under other ids there may be any number.
            extras.batch.take_if(|_| id != self.spec.id.revived());
            if let Some(place) = &mut extras.batch {
                place.entrance = Entrance::Revives(self.state);
            }
        }
        if let Some(next) = extras.as_mut().and_then(|extras| extras.on_cancel.as_mut()) {
            next.follow_cancel_of(id);
        }
        if !self.steps.is_empty() {
            extras.get_or_insert_default().steps.clone_from(&self.steps);
        }
        // Only the first redrive inherits the position; further ones under other ids are copies.
        if Feature::RedriveKeepsOrder.is_active_at(level) && self.spec.ordering.is_some() && self.redriven_as.is_none()
        {
            extras.get_or_insert_default().first_sequence = self.first_sequence();
        }
        let (start, available_at) = self.remaining_wait();
        JobSpec {
            id,
            available_at,
            start,
            // The key stays with the first job: a repeat of its enqueue must not find the revived one.
            idempotency_key: None,
            seed,
            origin: Origin::Redrive,
            history_searched: searched,
            extras,
            ..JobSpec::clone(&self.spec)
        }
    }

    /// Builds the job that replays this one from the start, at the feature level `level`. It is outside the original's batch and
    /// workflow, and joins the end of its ordering key. It never replaces another job, because the holder of its unique key has
    /// newer data. If the original was still waiting for an event, the replay waits for it too.
    #[must_use]
    pub fn replayed(&self, id: JobId, seed: u64, searched: LogIndex, level: u32) -> JobSpec {
        let original = self.spec.extras.as_deref().cloned().unwrap_or_default();
        let mut extras = JobExtras {
            on_cancel: original.on_cancel,
            unique: original.unique.map(|unique| Unique {
                on_conflict: OnConflict::Reject,
                max_wait: 0,
                ..unique
            }),
            heartbeat_timeout: original.heartbeat_timeout,
            deadline: original.deadline,
            blob: original.blob,
            wait: original
                .wait
                .filter(|wait| wait.over || Feature::ReplayIsolation.is_active_at(level)),
            // The current defaults of the queue and kind do not apply.
            named: OptionSet::ALL
                .iter()
                .fold(OptionSet::NONE, |all, (_, option)| all.with(*option, true)),
            ..JobExtras::default()
        };
        if let Some(next) = &mut extras.on_cancel {
            next.follow_cancel_of(id);
        }
        let mut spec = JobSpec {
            id,
            available_at: 0,
            start: Start::Available,
            idempotency_key: None,
            seed,
            origin: Origin::Replay,
            history_searched: searched,
            extras: Some(Box::new(extras)),
            ..JobSpec::clone(&self.spec)
        };
        spec.add_metadata([(REPLAY_KEY.into(), self.spec.id.to_string().into())]);
        spec
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn each_life_has_an_id_of_its_own() {
        let first = |number: u128| JobId(0x0190_0000_0000_7000_8000_0000_0000_0000 + number);
        let lives =
            (0..100).flat_map(|number| std::iter::successors(Some(first(number)), |id| Some(id.revived())).take(100));
        assert_eq!(lives.collect::<BTreeSet<_>>().len(), 10_000);
        assert_eq!(uuid::Uuid::from_u128(first(0).revived().0).get_version_num(), 8);
    }

    #[test]
    fn the_revival_of_a_follower_is_not_the_follower_of_a_revival() {
        let follower = |parent| {
            let mut next = crate::testing::job(0);
            next.follow_cancel_of(parent);
            next.id
        };
        let ids = (0..100_000).map(|number| JobId::made_in(1, number));
        let same = ids.filter(|id| follower(*id).revived() == follower(id.revived()));
        assert_eq!(same.count(), 0);
    }
}
