//! The stored uniqueness settings of a job.

use serde::{Deserialize, Serialize};

use crate::protocol::ids::{JobId, Millis, Name, TenantId, Timestamp};

/// Of the jobs of a kind in a tenant that have this key, one at a time holds it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unique {
    /// The key, at most 256 bytes.
    pub key: Name,
    /// How long the job holds it.
    pub until: Until,
    /// What becomes of the job if another one holds it.
    pub on_conflict: OnConflict,
    /// Debouncing postpones the job by at most this long after it was first accepted; 0 means no limit.
    pub max_wait: Millis,
}

/// How long a job holds its unique key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Until {
    /// Until it ends, however it does.
    #[default]
    Finished,
    /// Until it starts for the first time, or ends before.
    Started,
    /// For so long from when it takes it, also when it has succeeded meanwhile. If it ends otherwise, the key is free at once.
    For(Millis),
}

/// What becomes of a job whose unique key another one holds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[repr(u8)]
pub enum OnConflict {
    /// It is refused.
    #[default]
    Reject = 0,
    /// Its caller gets the holder.
    ReturnExisting = 1,
    /// The one that waits, the holder or the next, takes its payload.
    Replace = 2,
    /// The same, and its time begins again.
    Debounce = 3,
    /// The holder is cancelled, and it takes its place.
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

    /// Whether a job that waits takes the payload.
    pub fn changes_holder(self) -> bool {
        matches!(self, Self::Replace | Self::Debounce)
    }
}

/// A unique key that is taken for a time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UniqueRow {
    /// Owner.
    pub tenant: TenantId,
    /// Kind of the job.
    pub kind: Name,
    /// The key.
    pub key: Name,
    /// Who took it. It may have succeeded since.
    pub job: JobId,
    /// When it is free, in replicated time. The greatest time: when its job has ended.
    pub until: Timestamp,
}
