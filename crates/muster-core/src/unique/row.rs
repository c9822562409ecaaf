//! The stored uniqueness settings of a job.

use serde::{Deserialize, Serialize};

use crate::protocol::ids::{JobId, Millis, Name, TenantId, Timestamp};

/// A job's uniqueness settings. Among a tenant's jobs of one kind, only one at a time holds a given key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unique {
    /// The unique key, at most 256 bytes.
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
    /// The job holds its unique key until it finishes, in any state.
    #[default]
    Finished,
    /// The job holds its unique key until it starts for the first time, or finishes without having started.
    Started,
    /// The job holds its unique key for this long after acquiring it, even if the job succeeds in the meantime. If the
    /// job finishes in any other state, the key is released immediately.
    For(Millis),
}

/// The policy for a new job whose unique key is held by another job.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[repr(u8)]
pub enum OnConflict {
    /// The new job is rejected.
    #[default]
    Reject = 0,
    /// No job is created, and the caller receives the job that holds the unique key.
    ReturnExisting = 1,
    /// The job that is waiting to run with the same unique key, which is either its holder or the next in line, takes
    /// the new payload.
    Replace = 2,
    /// The job that is waiting to run with the same unique key takes the new payload, as with `Replace`, and its delay
    /// also restarts.
    Debounce = 3,
    /// The job that holds the unique key is cancelled, and the new job replaces it.
    Supersede = 4,
}

impl OnConflict {
    /// All policies for a conflict on a unique key.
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
    /// The job kind within which the key is unique.
    pub kind: Name,
    /// The unique key that is held.
    pub key: Name,
    /// The job that acquired the key. It may have succeeded since.
    pub job: JobId,
    /// When the key is released, in replicated time. `Timestamp::MAX` means when the job finishes.
    pub until: Timestamp,
}
