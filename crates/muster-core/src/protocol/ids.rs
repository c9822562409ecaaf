//! Identifier types used by all layers.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

/// A user-supplied name of a tenant, queue, job kind or label. It is cheap to clone.
pub type Name = Arc<str>;

/// The maximum length of the name of a tenant, queue or kind.
const NAME_LENGTH_MAX: usize = 128;

/// Returns whether `text` is a valid name for a tenant, queue or kind: 1 to 128 characters from `A-Z a-z 0-9 . _ -`.
pub fn is_name(text: &str) -> bool {
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
    (1..=NAME_LENGTH_MAX).contains(&text.len()) && text.bytes().all(plain)
}

/// Milliseconds since the Unix epoch, as stamped by a leader. The core never reads a clock.
pub type Timestamp = u64;

/// A length of time in milliseconds.
pub type Millis = u64;

/// Index of an entry in the Raft log.
pub type LogIndex = u64;

/// The id of a job: a UUID, ordered by its bytes. Ids that Muster generates are version 7.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct JobId(pub u128);

impl JobId {
    /// Returns the id's creation time according to the clock that generated it, or `None` if it is not a version 7 UUID
    /// (RFC 9562).
    pub fn minted_at(self) -> Option<Timestamp> {
        let version = (self.0 >> 76) & 0xf;
        (version == 7).then_some((self.0 >> 80) as u64)
    }
}

impl fmt::Display for JobId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        uuid::Uuid::from_u128(self.0).hyphenated().fmt(f)
    }
}

impl fmt::Debug for JobId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl FromStr for JobId {
    type Err = uuid::Error;

    fn from_str(s: &str) -> Result<Self, Self::Err> {
        Ok(Self(uuid::Uuid::parse_str(s)?.as_u128()))
    }
}

/// The id of a tenant. Ids are never reused, so a tenant that is deleted and recreated with the same name is a
/// different tenant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct TenantId(pub u64);

/// The id of a worker session, generated randomly by the node that accepted the stream. Ids are never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct SessionId(pub u128);

/// The id of an administrative request. A retry uses the same id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RequestId(pub u128);

impl fmt::Display for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        uuid::Uuid::from_u128(self.0).hyphenated().fmt(f)
    }
}

/// The id of a node. Ids are never reused, even after a node loses its disk.
pub type NodeId = u64;

/// The id of a lease, which is the right to run one attempt. It also serves as the fencing token.
///
/// It consists of the index of the log entry that granted the lease and the position of the grant within that entry,
/// and is ordered in that way. Ids are therefore unique within a cluster and strictly increasing, without the need for
/// a counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct LeaseId {
    /// Log index of the entry in which the lease was granted.
    pub index: LogIndex,
    /// The position of this lease among the leases granted in the same log entry, from 0.
    pub position: u32,
}

impl LeaseId {
    /// Returns the id as one order-preserving integer (index · 2^24 + position), which is the form that workers and
    /// user code see.
    ///
    /// An entry grants fewer than 2^24 leases, and the index stays below 2^40 for three years at 10,000 entries per
    /// second. Both bounds are checked where entries are built and applied.
    pub fn fence(self) -> u64 {
        (self.index << 24) | u64::from(self.position)
    }

    /// The inverse of [`LeaseId::fence`].
    pub fn from_fence(fence: u64) -> Self {
        Self {
            index: fence >> 24,
            position: (fence & 0x00ff_ffff) as u32,
        }
    }
}

impl fmt::Display for LeaseId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.fence())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn is_name_checks_length_and_characters() {
        for good in ["mail.send-v2_x", "_system", &"a".repeat(128)] {
            assert!(is_name(good), "{good:?}");
        }
        for wrong in ["", "a b", "a/b", "größe", "a\0", &"a".repeat(129)] {
            assert!(!is_name(wrong), "{wrong:?}");
        }
    }

    #[test]
    fn fence_preserves_order_and_round_trips() {
        let leases = [(0, 0), (0, 1), (1, 0), (1, 5), (2, 0xff_ffff), (3, 0)]
            .map(|(index, position)| LeaseId { index, position });
        for pair in leases.windows(2) {
            assert!(pair[0].fence() < pair[1].fence());
        }
        for lease in leases {
            assert_eq!(LeaseId::from_fence(lease.fence()), lease);
        }
    }
}
