//! Hashes of job specifications (to detect conflicting retries), of effects (to verify that replicas agree) and of
//! lookup keys.

use std::hash::{BuildHasherDefault, Hasher};

use serde::Serialize;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::jobs::job::{JobError, JobSpec, JobState};
use crate::protocol::command::AttemptOutcome;
use crate::protocol::ids::{JobId, Millis};

/// Hashes a job's kind, schema version and payload.
pub(crate) fn fingerprint(spec: &JobSpec) -> u64 {
    if let Some(blob) = spec.blob() {
        return blob.fingerprint;
    }
    let head = xxh3_64_with_seed(spec.kind.as_bytes(), u64::from(spec.schema_version));
    if spec.payload.digest != 0 {
        return xxh3_64_with_seed(&spec.payload.digest.to_le_bytes(), head);
    }
    let form = xxh3_64_with_seed(
        spec.payload.content_type.as_bytes(),
        head ^ (spec.payload.encoding as u64),
    );
    xxh3_64_with_seed(&spec.payload.data, form)
}

/// Hashes the outcome that a worker reported for an attempt, to distinguish a duplicate report from a different one.
/// The result is never 0.
pub(crate) fn report(outcome: &AttemptOutcome) -> u64 {
    let failure = |kind: u64, error: &JobError, wait: Millis| {
        let class = xxh3_64_with_seed(error.class.as_bytes(), kind);
        xxh3_64_with_seed(error.message.as_bytes(), class ^ wait)
    };
    let digest = match outcome {
        // Children are not hashed, because a retried report has children with different ids, or none if the job has
        // finished.
        AttemptOutcome::Succeeded { result } | AttemptOutcome::SucceededWith { result, .. } => {
            xxh3_64_with_seed(result, 1)
        }
        AttemptOutcome::Failed {
            error,
            retryable,
            retry_after,
        } => failure(2 + u64::from(*retryable), error, *retry_after),
        AttemptOutcome::Preempted => 4,
        AttemptOutcome::Cancelled => 5,
        AttemptOutcome::Snoozed { delay, why } => failure(6, why, *delay),
        AttemptOutcome::Throttled {
            key, retry_after, why, ..
        } => failure(7, why, *retry_after) ^ text(key),
        AttemptOutcome::Crashed { error } => failure(8, error, 0),
        AttemptOutcome::Completed(success) => match &success.continuation {
            None => xxh3_64_with_seed(&success.result, 1),
            Some(next) => xxh3_64_with_seed(&next.payload.data, 10),
        },
        AttemptOutcome::Suspended { steps, count, .. } => digest(&(steps, count)),
        AttemptOutcome::StepsFailed { error, .. } => failure(9, error, 0),
    };
    digest.max(1)
}

/// The effects of the entry that is being applied, encoded as 64-bit words. They are folded into the rolling state hash
/// at the end of the entry.
#[derive(Debug, Default)]
pub(crate) struct Effects {
    words: Vec<u8>,
}

/// The kinds of state change, other than a job changing state, that are included in the state hash by which replicas
/// verify that they agree.
#[derive(Clone, Copy)]
#[repr(u64)]
pub(crate) enum Effect {
    Bootstrap = 0x100,
    CancelAsked,
    SessionOpened,
    SessionClosed,
    Quiet,
    Credits,
    Vouched,
    TenantSet,
    QueueSet,
    Shut,
    Throttled,
    Forgotten,
    LimitSet,
    LimitDeleted,
    KeyOpened,
    OrderReleased,
    NodeChanged,
    TokenMade,
    TokenGone,
    ChangeSet,
    Requested,
    LevelSet,
    Answered,
    KindSet,
    PrioritySet,
    QueueWeighed,
    ClockSet,
    KeySet,
    KeyGone,
    KeyUsed,
    HistorySet,
    HistoryRemoved,
    AuditGone,
    AuditSet,
    Audited,
    CalendarSet,
    CancelBound,
    CheckpointKept,
    GraceSet,
    JobReplaced,
    ProgressMade,
    Redriven,
    ScheduleAdvanced,
    ScheduleFilled,
    ScheduleGone,
    SchedulePaused,
    ScheduleSet,
    StepKept,
    ZonesSet,
    TenantSuspended,
    TenantGone,
    DefaultsSet,
    LeaseHeld,
    Overdue,
    SessionDetached,
    LinesKept,
    WorkflowBegun,
    MinuteCounted,
    BatchChanged,
    EventPublished,
    EventRuleSet,
    AlertSet,
    RolloutSet,
    DebugSet,
    SettingsSet,
    Suspected,
    StartConfirmed,
    SqsQueueSet,
    RetentionExtended,
    Recheck,
    RecordWritten,
    PatternSet,
    Booked,
}

impl Effects {
    pub(crate) fn note(&mut self, effect: Effect, a: u64, b: u64) {
        self.push(&[effect as u64, a, b]);
    }

    /// Adds a job's change of state to the input of the state hash.
    pub(crate) fn job(&mut self, id: JobId, state: JobState, attempts: u32, detail: u64) {
        self.push(&[
            (state as u64) | u64::from(attempts) << 16,
            (id.0 >> 64) as u64,
            id.0 as u64,
            detail,
        ]);
    }

    fn push(&mut self, words: &[u64]) {
        for word in words {
            self.words.extend_from_slice(&word.to_le_bytes());
        }
    }

    /// Folds the effects of the current log entry into the previous state hash `before`, returns the new hash, and
    /// clears the buffer. The buffer keeps its capacity unless the entry was unusually large.
    pub(crate) fn fold(&mut self, before: u64) -> u64 {
        let after = xxh3_64_with_seed(&self.words, before);
        self.words.clear();
        self.words.shrink_to(1 << 20);
        after
    }
}

/// Hashes a value, for example to include it in the state hash that replicas compare. The hash covers the stored
/// encoding, so adding a field does not change it as long as the field is unused.
pub(crate) fn digest<T: Serialize>(value: &T) -> u64 {
    let mut bytes = Vec::new();
    // A value that cannot be encoded could not have been in the log.
    let encoded = muster_encoding::encode_into(value, &mut bytes);
    debug_assert_eq!(encoded, Ok(()));
    xxh3_64(&bytes)
}

/// Hashes a string, for example to include it in the state hash that replicas compare.
pub(crate) fn text(text: &str) -> u64 {
    xxh3_64(text.as_bytes())
}

/// An unseeded hasher for lookup tables whose iteration order is never used. It gives the same results on every node
/// and is fast for small keys.
#[derive(Clone, Copy, Default)]
pub(crate) struct FoldHasher(u64);

pub(crate) type FixedState = BuildHasherDefault<FoldHasher>;

const MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;

impl FoldHasher {
    fn add(&mut self, word: u64) {
        let product = u128::from(self.0 ^ word ^ MULTIPLIER) * u128::from(0xff51_afd7_ed55_8ccd_u64);
        self.0 = (product as u64) ^ ((product >> 64) as u64);
    }
}

impl Hasher for FoldHasher {
    fn write(&mut self, bytes: &[u8]) {
        self.add(xxh3_64(bytes));
    }
    fn write_u8(&mut self, value: u8) {
        self.add(u64::from(value));
    }
    fn write_u32(&mut self, value: u32) {
        self.add(u64::from(value));
    }
    fn write_u64(&mut self, value: u64) {
        self.add(value);
    }
    fn write_usize(&mut self, value: usize) {
        self.add(value as u64);
    }
    fn write_u128(&mut self, value: u128) {
        self.add((value >> 64) as u64);
        self.add(value as u64);
    }
    fn finish(&self) -> u64 {
        self.0
    }
}
