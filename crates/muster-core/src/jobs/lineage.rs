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

/// The number of low bits of a sequence number that count the jobs of its log entry.
pub(crate) const SEQUENCE_POSITION_BITS: u32 = 24;

/// The [`JobExtras::payload_sequence`] of a payload that a descendant of a redrive has supplied. That job may repeat an
/// earlier one, so the payload's age is unknown.
pub(crate) const UNKNOWN_SEQUENCE: u64 = u64::MAX;

/// Returns the index of the log entry that issued a job's sequence number.
pub const fn index_of_sequence(sequence: u64) -> LogIndex {
    sequence >> SEQUENCE_POSITION_BITS
}

impl JobId {
    /// Returns the id of the new job that runs this job again in the replay with the id `replay`.
    #[must_use]
    pub fn replayed(self, replay: u64) -> Self {
        Self(xxhash_rust::xxh3::xxh3_128_with_seed(&self.0.to_be_bytes(), replay)).derive_id(1)
    }

    /// Returns the id that this job gets when it is redriven.
    #[must_use]
    pub fn redriven(self) -> Self {
        self.derive_id(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835)
    }

    /// Returns the id of the job at `position` in the workflow with this id. It differs from the workflow's id only in
    /// the random bits, and the jobs of one workflow have consecutive ids.
    #[must_use]
    pub fn member(self, position: u32) -> Self {
        const RANDOM: u128 = (1 << 62) - 1;
        // Do not start directly after the workflow's id, because callers may use sequential ids.
        let own = self.scattered().0.wrapping_add(position.into()) & RANDOM;
        Self((self.0 & !RANDOM) | own)
    }

    /// Returns the id that this job gets when its workflow is retried.
    #[must_use]
    pub fn retried(self) -> Self {
        self.derive_id(0xd6e8_feb8_6659_fd93_a5a3_5648_95b9_41cb)
    }

    /// Returns the id of this job's `on_failure` job.
    #[must_use]
    pub fn failure_hook(self) -> Self {
        self.scattered().scattered()
    }

    /// Returns the id for a job that the state machine creates itself. `entry` identifies the log entry, and `seed`
    /// identifies the job within that entry.
    pub(crate) fn made_in(entry: u64, seed: u64) -> Self {
        let both = u128::from(entry) << 64 | u128::from(seed);
        Self(both).scattered()
    }

    /// Returns whether the id is a version 8 UUID, as every id is that was derived from another one.
    pub(crate) fn is_derived(self) -> bool {
        uuid::Uuid::from_u128(self.0).get_version_num() == 8
    }

    /// Returns a hashed id that is unrelated to this id and to the ids of its redrives.
    pub(crate) fn scattered(self) -> Self {
        Self(xxhash_rust::xxh3::xxh3_128(&self.0.to_le_bytes())).derive_id(1)
    }

    /// Derives another job id from this one by multiplying by an odd number, which keeps distinct ids distinct. The
    /// result is a version 8 (custom) UUID (RFC 9562).
    fn derive_id(self, odd: u128) -> Self {
        let mixed = self.0.wrapping_mul(odd);
        let id = uuid::Builder::from_custom_bytes(mixed.to_be_bytes()).into_uuid();
        Self(id.as_u128())
    }
}

impl JobExtras {
    fn set_payload_sequence(&mut self, sequence: Option<u64>, level: u32) {
        let is_recorded = self.unique.is_some() && Feature::RedriveKeepsUniqueKey.is_active_at(level);
        self.payload_sequence = sequence.filter(|_| is_recorded).unwrap_or_default();
    }
}

impl JobSpec {
    fn stored_payload_sequence(&self) -> u64 {
        self.extras.as_ref().map_or(0, |extras| extras.payload_sequence)
    }

    pub(crate) fn has_unknown_age(&self) -> bool {
        self.stored_payload_sequence() == UNKNOWN_SEQUENCE
    }

    /// Returns a sequence number above that of every job that existed when this redrive or replay was built.
    fn sequence_when_built(&self) -> u64 {
        self.history_searched.saturating_add(1) << SEQUENCE_POSITION_BITS
    }

    /// Records that the payload of this redrive or replay is newer than every job that existed when it was built.
    pub fn mark_payload_as_new(&mut self, level: u32) {
        let sequence = self.sequence_when_built();
        if let Some(extras) = &mut self.extras {
            extras.set_payload_sequence(Some(sequence), level);
        }
    }

    /// If [`Self::mark_payload_as_new`] has just renewed the payload, makes it older than that of `later`, a job with
    /// the sequence number `sequence`.
    pub(crate) fn backdate_new_payload(&mut self, later: &Self, sequence: u64) {
        if let Some(extras) = &mut self.extras
            && index_of_sequence(extras.payload_sequence) > self.history_searched
        {
            let age = match later.stored_payload_sequence() {
                0 | UNKNOWN_SEQUENCE => sequence,
                stored => stored,
            };
            extras.payload_sequence = age.saturating_sub(1);
        }
    }

    /// Makes this the job that is enqueued when `parent` is cancelled, by deriving its id from `parent` and recording
    /// `parent` as its creator.
    pub fn follow_cancel_of(&mut self, parent: JobId) {
        self.id = parent.scattered();
        self.extras.get_or_insert_default().parent = Some(parent);
    }

    /// Returns the sequence number of the original enqueue if this is a redriven job with an ordering key, and 0
    /// otherwise.
    pub fn first_sequence(&self) -> u64 {
        self.extras.as_ref().map_or(0, |extras| extras.first_sequence)
    }
}

impl JobRow {
    /// Returns the job's workflow if the job belongs to one and `id` is the id of its ordinary redrive. Such a job must
    /// be retried through the workflow: if it were redriven on its own, it would not receive the results of its
    /// dependencies, and a retry of the workflow would run it again.
    pub fn retried_with(&self, id: JobId) -> Option<JobId> {
        let member = self.spec.member().filter(|_| id == self.spec.id.redriven());
        member.map(|member| member.workflow)
    }

    /// Returns the sequence number of the job's original enqueue, which is its position among the jobs with its
    /// ordering key. Earlier redrives do not change it.
    pub fn first_sequence(&self) -> u64 {
        match self.spec.first_sequence() {
            0 => self.sequence,
            first => first,
        }
    }

    /// Returns the sequence number that orders the payloads of a unique key from oldest to newest. A redrive or replay
    /// has that of its original, even after the original has been deleted. It is unknown for the descendants of a
    /// redrive or replay, and for redrives and replays that were created before [`Feature::RedriveKeepsUniqueKey`].
    pub fn payload_sequence(&self) -> Option<u64> {
        match self.spec.stored_payload_sequence() {
            0 => (self.redriven_from.is_none() && !self.spec.is_replay()).then_some(self.sequence),
            UNKNOWN_SEQUENCE => None,
            stored => Some(stored),
        }
    }

    /// Returns the sequence number above which other jobs count as newer if [`Self::payload_sequence`] is unknown. It is
    /// the job's position, unless a descendant of a redrive has replaced the payload of a job that inherited its position.
    pub fn payload_sequence_max(&self) -> u64 {
        if self.spec.has_unknown_age() && self.spec.first_sequence() != 0 {
            self.spec.sequence_when_built().saturating_sub(1)
        } else {
            self.first_sequence()
        }
    }

    /// Returns the start time that a redrive inherits. If the job finished before it was due, the redrive waits for the
    /// remaining time. A backoff is dropped together with the attempts that caused it.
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
    pub fn redriven(&self, id: JobId, seed: u64, searched: LogIndex, level: u32) -> JobSpec {
        let mut extras = self.spec.extras.clone();
        // The job's dependents have already been resolved, so the redrive does not rejoin the workflow.
        if let Some(extras) = &mut extras {
            extras.member = None;
            (extras.first_sequence, extras.deadline_from, extras.redrive_depth) = (0, 0, 0);
            (extras.shared, extras.outside_order) = (false, false);
            (extras.unique, extras.yielded_unique) = (self.spec.unique_or_yielded().cloned(), None);
            extras.set_payload_sequence(self.payload_sequence(), level);
            // Only the redrive with the derived id replaces the job in its batch. There can be any number of redrives
            // with other ids.
            extras.batch.take_if(|_| id != self.spec.id.redriven());
            if let Some(place) = &mut extras.batch {
                place.entrance = Entrance::Revives(self.state);
            }
        }
        if let Some(next) = extras.as_mut().and_then(|extras| extras.on_cancel.as_mut()) {
            next.follow_cancel_of(id);
        }
        // A workflow retry can run a succeeded job again, which has not kept the results of its steps.
        if !self.steps.is_empty() && self.state != JobState::Succeeded {
            extras.get_or_insert_default().steps = self.steps_for_redrive(level);
        }
        if let Some(function) = self.function_for_redrive() {
            extras.get_or_insert_default().function = Some(function);
        }
        // Only the first redrive inherits the position in the ordering key; further ones under other ids are copies.
        if Feature::RedriveKeepsOrder.is_active_at(level) && self.spec.ordering.is_some() && self.redriven_as.is_none()
        {
            extras.get_or_insert_default().first_sequence = self.first_sequence();
        }
        let (start, available_at) = self.remaining_wait();
        JobSpec {
            id,
            available_at,
            start,
            // The idempotency key stays with the original job, because a retry of the original enqueue must not return
            // the redrive.
            idempotency_key: None,
            seed,
            origin: Origin::Redrive,
            history_searched: searched,
            extras,
            ..JobSpec::clone(&self.spec)
        }
    }

    /// Builds a new job that runs this finished job again from the start (a replay), at the feature level `level`. It
    /// is outside the original's batch and workflow, and joins the end of its ordering key. It never replaces another
    /// job, because the holder of its unique key has newer data. If the original was still waiting for an event, the
    /// replay waits for it too.
    #[must_use]
    pub fn replayed(&self, id: JobId, seed: u64, searched: LogIndex, level: u32) -> JobSpec {
        let original = self.spec.extras.as_deref().cloned().unwrap_or_default();
        let mut extras = JobExtras {
            on_cancel: original.on_cancel,
            on_failure: original.on_failure,
            unique: self.spec.unique_or_yielded().map(|unique| Unique {
                on_conflict: OnConflict::Reject,
                max_wait: 0,
                ..unique.clone()
            }),
            heartbeat_timeout: original.heartbeat_timeout,
            deadline: original.deadline,
            blob: original.blob,
            sqs: original.sqs,
            wait: original
                .wait
                .filter(|wait| wait.over || Feature::ReplayIsolation.is_active_at(level)),
            // The current defaults of the queue and kind do not apply.
            named: OptionSet::ALL
                .iter()
                .fold(OptionSet::NONE, |all, (_, option)| all.with(*option, true)),
            ..JobExtras::default()
        };
        extras.set_payload_sequence(self.payload_sequence(), level);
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
    fn successive_redrives_have_distinct_ids() {
        let first = |number: u128| JobId(0x0190_0000_0000_7000_8000_0000_0000_0000 + number);
        let redrives =
            (0..100).flat_map(|number| std::iter::successors(Some(first(number)), |id| Some(id.redriven())).take(100));
        assert_eq!(redrives.collect::<BTreeSet<_>>().len(), 10_000);
        assert_eq!(uuid::Uuid::from_u128(first(0).redriven().0).get_version_num(), 8);
    }

    #[test]
    fn redrive_and_on_cancel_ids_do_not_collide() {
        let on_cancel_id = |parent| {
            let mut next = crate::testing::job(0);
            next.follow_cancel_of(parent);
            next.id
        };
        let ids = (0..100_000).map(|number| JobId::made_in(1, number));
        let same = ids.filter(|id| on_cancel_id(*id).redriven() == on_cancel_id(id.redriven()));
        assert_eq!(same.count(), 0);
    }
}
