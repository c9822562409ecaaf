//! Typed positions in the core's tables, so that a position in one table cannot be used with another.
//!
//! Each type has the size, order and hash of a `u32`. Except for [`TenantRef`], positions are reused and differ between
//! nodes, so they must not be stored or hashed into the replicated state.

use std::fmt;

use crate::protocol::ids::TenantId;

/// A typed index into one of the state machine's in-memory tables. It converts to and from its integer, which only
/// collections, hashes and the crate's public interface need.
pub(crate) trait Position: Copy + Ord + fmt::Debug {
    /// The lowest position.
    const FIRST: Self;
    /// The highest position. No table is large enough to use it, so it can mean "none" without the space of an `Option`.
    const LAST: Self;

    fn from_raw(raw: u32) -> Self;

    fn raw(self) -> u32;
}

macro_rules! positions {
    ($($(#[$doc:meta])+ $name:ident,)+) => {$(
        $(#[$doc])+
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub(crate) struct $name(u32);

        impl Position for $name {
            const FIRST: Self = Self(0);
            const LAST: Self = Self(u32::MAX);

            fn from_raw(raw: u32) -> Self {
                Self(raw)
            }

            fn raw(self) -> u32 {
                self.0
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    )+};
}

positions! {
    /// The position of a live job in the in-memory job table.
    JobRef,
    /// The position of a job among the recently finished jobs that are still in memory. It has 31 bits.
    EndedRef,
    /// The position of a live job ([`JobRef`]) or of a recently finished one ([`EndedRef`]), distinguished by the
    /// highest bit.
    KnownRef,
    /// The position of a tenant in the in-memory tenant table, which is its id minus 1.
    TenantRef,
    /// The position of a queue in the in-memory queue table.
    QueueRef,
    /// The position of a job kind within its tenant.
    KindRef,
    /// The position of an ordering key, whose jobs run one at a time, in the in-memory table of such keys.
    OrderRef,
    /// The position of a worker session in the in-memory session table.
    SessionRef,
    /// The table position of a worker class: the sessions that accept the same jobs and have the same labels and number
    /// of slots.
    ClassRef,
    /// The table position of a route: the queue, kind, version, labels and slots that a worker must match to run a job.
    RouteRef,
    /// The table position of a lane: a tenant's jobs that have the same worker requirements, cost and limit keys.
    LaneRef,
    /// Identifies a line, which receives one share of a tenant's worker time: the position of a weighted queue, or
    /// `COMMON` for all of the tenant's unweighted queues.
    LineRef,
    /// The table position of a gate: the rate and concurrency limiter of the cluster or of one tenant, queue, kind or
    /// limit key.
    GateRef,
    /// The table position of the tenant, queue or kind to which a limiter (gate) applies. The limiter's level
    /// determines the table.
    OwnerRef,
}

impl TenantRef {
    /// Returns the position of a tenant that is known to exist.
    pub(crate) fn of(id: TenantId) -> Self {
        Self((id.0 - 1) as u32)
    }

    pub(crate) fn id(self) -> TenantId {
        TenantId(u64::from(self.0) + 1)
    }

    /// Returns the position for an unverified id, or `None` if no tenant can have that id.
    pub(crate) fn checked(id: TenantId) -> Option<Self> {
        u32::try_from(id.0.checked_sub(1)?).ok().map(Self)
    }
}

impl KnownRef {
    const ENDED: u32 = 0x8000_0000;

    pub(crate) fn live(self) -> Option<JobRef> {
        (self.0 & Self::ENDED == 0).then_some(JobRef(self.0))
    }

    pub(crate) fn ended(self) -> Option<EndedRef> {
        (self.0 & Self::ENDED != 0).then_some(EndedRef(self.0 & !Self::ENDED))
    }
}

impl From<JobRef> for KnownRef {
    fn from(job: JobRef) -> Self {
        Self(job.0)
    }
}

impl From<EndedRef> for KnownRef {
    fn from(job: EndedRef) -> Self {
        Self(job.0 | Self::ENDED)
    }
}

impl LineRef {
    /// Returns the weighted queue that this share of the tenant's worker time belongs to, or `None` for the share of
    /// all unweighted queues.
    pub(crate) fn queue(self) -> Option<QueueRef> {
        (self != Self::LAST).then_some(QueueRef(self.0))
    }
}

impl From<QueueRef> for LineRef {
    fn from(queue: QueueRef) -> Self {
        Self(queue.0)
    }
}

impl OwnerRef {
    /// Interprets this position as that of a queue, for a limiter that applies to a queue.
    pub(crate) fn queue(self) -> QueueRef {
        QueueRef(self.0)
    }

    /// Interprets this position as that of a job kind, for a limiter that applies to a kind.
    pub(crate) fn kind(self) -> KindRef {
        KindRef(self.0)
    }
}

impl From<TenantRef> for OwnerRef {
    fn from(tenant: TenantRef) -> Self {
        Self(tenant.0)
    }
}

impl From<QueueRef> for OwnerRef {
    fn from(queue: QueueRef) -> Self {
        Self(queue.0)
    }
}

impl From<KindRef> for OwnerRef {
    fn from(kind: KindRef) -> Self {
        Self(kind.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn known_ref_distinguishes_live_and_finished_jobs_at_the_same_position() {
        for raw in [0, 1, 0x7fff_ffff] {
            let (live, ended) = (KnownRef::from(JobRef(raw)), KnownRef::from(EndedRef(raw)));
            assert_eq!((live.live(), live.ended()), (Some(JobRef(raw)), None));
            assert_eq!((ended.live(), ended.ended()), (None, Some(EndedRef(raw))));
        }
    }

    #[test]
    fn tenant_ids_outside_the_table_range_have_no_position() {
        let positions = [0, 1, 1 << 32, (1 << 32) + 1].map(|id| TenantRef::checked(TenantId(id)));
        assert_eq!(positions, [None, Some(TenantRef::FIRST), Some(TenantRef::LAST), None]);
    }
}
