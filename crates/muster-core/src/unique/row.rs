//! The stored uniqueness settings of a job.

use serde::{Deserialize, Serialize};

use crate::protocol::ids::{JobId, Millis, Name, TenantId, Timestamp};

/// A job's uniqueness settings. Among a tenant's jobs of one kind, only one at a time holds a given key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unique {
    /// The key, at most 256 bytes.
    pub key: Name,
    /// How long the job holds the key.
    pub until: Until,
    /// The policy that applies if another job holds the key.
    pub on_conflict: OnConflict,
    /// Debouncing postpones the job by at most this long after it was first accepted; 0 means no limit.
    pub max_wait: Millis,
}

/// How long a job holds its unique key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Until {
    /// Until the job finishes, in any state.
    #[default]
    Finished,
    /// Until the job starts for the first time, or finishes without having started.
    Started,
    /// For this long after the job acquires the key, even if the job succeeds in the meantime. If the job finishes in
    /// any other state, the key is released immediately.
    For(Millis),
}

/// The policy for a new job whose unique key is held by another job.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[repr(u8)]
pub enum OnConflict {
    /// The new job is rejected.
    #[default]
    Reject = 0,
    /// The caller receives the holder instead of a new job.
    ReturnExisting = 1,
    /// The waiting job, which is either the holder or the next in line, takes the new payload.
    Replace = 2,
    /// Like `Replace`, but the waiting job's delay also restarts.
    Debounce = 3,
    /// The holder is cancelled, and the new job replaces it.
    Supersede = 4,
}

impl OnConflict {
    /// All policies.
    pub const ALL: [Self; 5] = [
        Self::Reject,
        Self::ReturnExisting,
        Self::Replace,
        Self::Debounce,
        Self::Supersede,
    ];

    /// Returns whether the policy replaces the payload of a waiting job.
    pub fn changes_holder(self) -> bool {
        matches!(self, Self::Replace | Self::Debounce)
    }
}

/// A unique key that is held for a fixed period.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UniqueRow {
    /// The tenant that owns the key.
    pub tenant: TenantId,
    /// The kind of the job.
    pub kind: Name,
    /// The key.
    pub key: Name,
    /// The job that acquired the key. It may have succeeded since.
    pub job: JobId,
    /// When the key is released, in replicated time. `Timestamp::MAX` means when the job finishes.
    pub until: Timestamp,
}
