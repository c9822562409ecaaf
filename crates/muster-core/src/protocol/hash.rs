//! Hashes of job specifications (to detect conflicting retries), of effects (to verify that replicas agree) and of
//! lookup keys.

use std::hash::{BuildHasherDefault, Hasher};

use serde::Serialize;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::jobs::job::{JobError, JobSpec, JobState};
use crate::protocol::command::AttemptOutcome;
use crate::protocol::ids::{JobId, Millis};

/// Hash of kind, schema version and payload.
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

/// Hash of what a report says, never 0.
pub(crate) fn report(outcome: &AttemptOutcome) -> u64 {
    let failure = |kind: u64, error: &JobError, wait: Millis| {
        let class = xxh3_64_with_seed(error.class.as_bytes(), kind);
        xxh3_64_with_seed(error.message.as_bytes(), class ^ wait)
    };
    let digest = match outcome {
        // A repeat has children with other ids, or none if the job has ended.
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
        AttemptOutcome::Throttled { key, retry_after, why } => failure(7, why, *retry_after) ^ text(key),
        AttemptOutcome::Crashed { error } => failure(8, error, 0),
    };
    digest.max(1)
}

/// Effects of the entry being applied, as words; folded into the rolling hash at its end.
#[derive(Debug, Default)]
pub(crate) struct Effects {
    words: Vec<u8>,
}

/// Kinds of effect that are not job states.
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
}

impl Effects {
    pub(crate) fn note(&mut self, effect: Effect, a: u64, b: u64) {
        self.push(&[effect as u64, a, b]);
    }

    /// A job entered a state.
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

    /// The hash after this entry; leaves the buffer empty, its room kept unless it was an unusually large entry.
    pub(crate) fn fold(&mut self, before: u64) -> u64 {
        let after = xxh3_64_with_seed(&self.words, before);
        self.words.clear();
        self.words.shrink_to(1 << 20);
        after
    }
}

/// Hash of a value as an effect's detail. It covers the fields as they are stored, so a field that was added since and is not used
/// changes nothing.
pub(crate) fn digest<T: Serialize>(value: &T) -> u64 {
    let mut bytes = Vec::new();
    // What cannot be encoded cannot be in the log either.
    let encoded = muster_encoding::encode_into(value, &mut bytes);
    debug_assert_eq!(encoded, Ok(()));
    xxh3_64(&bytes)
}

/// Hash of some text as an effect's detail.
pub(crate) fn text(text: &str) -> u64 {
    xxh3_64(text.as_bytes())
}

/// A fixed hasher for lookup tables whose order is never looked at: the same on every node and cheap for small keys.
#[derive(Clone, Copy, Default)]
pub(crate) struct Fold(u64);

pub(crate) type FixedState = BuildHasherDefault<Fold>;

const MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;

impl Fold {
    fn add(&mut self, word: u64) {
        let product = u128::from(self.0 ^ word ^ MULTIPLIER) * u128::from(0xff51_afd7_ed55_8ccd_u64);
        self.0 = (product as u64) ^ ((product >> 64) as u64);
    }
}

impl Hasher for Fold {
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
