//! The rows in which the state of limiters is persisted.

use serde::{Deserialize, Serialize};

use crate::protocol::ids::{JobId, Name, TenantId, Timestamp};
use crate::tenants::limit::LimitLevel;

/// The stored state of the limiter for the cluster or for one tenant, queue, kind or limit key. It is stored only if it
/// differs from the initial state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GateRow {
    /// Whether the limiter applies to the cluster, a tenant, a queue, a kind or a limit key.
    pub level: LimitLevel,
    /// The tenant that the limiter belongs to; 0 at the cluster level.
    pub tenant: TenantId,
    /// The queue, kind or limit key that is limited; empty at the cluster and tenant levels.
    pub name: Name,
    /// The state of the rate limit: its theoretical arrival time, in units of 1/`count` ms (see `gcra`); 0 if the token
    /// bucket is full.
    pub arrival: u128,
    /// The time until which the limiter blocks all jobs because the next start would have exceeded its rate;
    /// otherwise 0. The limiter reopens no later than the first `Tick` at or after this time.
    pub shut_until: Timestamp,
    /// The job whose start would have exceeded the rate. The limiter reopens early if that job is removed or can no
    /// longer start.
    pub shut_for: Option<JobId>,
    /// The time until which the limiter is closed because a worker reported throttling; 0 if it is not throttled.
    pub throttled_until: Timestamp,
    /// The operator's reason, if the limiter's kind is paused or its tenant is suspended.
    pub paused: Option<Name>,
    /// The limiter's record of the jobs that its starts have overtaken.
    pub overtaking: Option<Box<Overtaking>>,
}

/// The state of a limiter that admits jobs while earlier jobs wait for something else.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Overtaking {
    /// The time of the latest start.
    pub at: Timestamp,
    /// The sort key of the job that started then.
    pub turn: (u64, u64),
    /// The sort key from which the overtaken jobs are examined next.
    pub resume: (u64, u64),
    /// The start that is booked for an overtaken job or a polling worker.
    pub booking: Option<Booking>,
    /// The earliest time of the next booking.
    pub books_from: Timestamp,
    /// The overtaken job that gets a booking if it misses a free worker slot.
    pub watched: Option<Watched>,
    /// For the limiter of the cluster, the hashes of the classes of polling workers that wait for a start, in order. Its
    /// booking belongs to the first one.
    pub polls: Vec<u64>,
    /// For the limiter of the cluster, the number of jobs that must start before its next booking.
    pub starts_before_booking: u8,
}

/// A job that is next in line at busy workers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Watched {
    /// The job's sort key.
    pub turn: (u64, u64),
    /// The total slots that those workers had been granted when the job was found.
    pub granted: u64,
}

/// One start that a limiter withholds from all jobs but one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Booking {
    /// The job for which the start was booked.
    pub job: JobId,
    /// The job's sort key.
    pub turn: (u64, u64),
    /// The number of tokens.
    pub cost: u32,
    /// When the start was booked, or when its tokens are available if it was booked for a polling worker.
    pub since: Timestamp,
    /// When the limiter next checks the booking.
    pub review_at: Timestamp,
    /// When the booking expires.
    pub until: Timestamp,
}

/// The stored state of a shared limiter, or of one tenant that uses it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedGateRow {
    /// The state that all limiters have. In a tenant's row, `shut_for` is the job for which the tenant is in the
    /// limiter's queue.
    pub gate: GateRow,
    /// The tenant pattern of the limit.
    pub tenants: Name,
    /// The state that orders the tenants.
    pub order: SharedOrder,
}

/// The state with which a shared limiter orders its tenants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedOrder {
    /// For a tenant, its tokens divided by its weight. For the limiter, the tenant's value before the latest start, at
    /// which newcomers join.
    pub tokens: u128,
    /// For the limiter, its number of starts. For a tenant, that number at the tenant's latest start.
    pub starts: u64,
    /// For the limiter, the end of its wait for a free slot. For a tenant without jobs, the time at which its usage may
    /// be forgotten. Otherwise 0.
    pub timer: Timestamp,
    /// Whether the limiter has waited for a free slot in vain, and now skips the tenants that have none.
    pub skips: bool,
    /// For a tenant that could not use its turn, the start that is or will be reserved for it.
    pub reservation: Option<Reservation>,
    /// The earliest time of the limiter's next reservation.
    pub reserves_from: Timestamp,
}

/// One start that a shared limiter withholds from all tenants but one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reservation {
    /// The limiter cannot spare the start yet.
    Requested {
        /// The number of tokens.
        cost: u32,
    },
    /// The start is reserved.
    Granted {
        /// The number of tokens.
        cost: u32,
        /// When the start was reserved.
        since: Timestamp,
        /// When the reservation expires, unless it is renewed.
        until: Timestamp,
    },
}

impl SharedOrder {
    /// The state of a limiter or tenant that has not started a job.
    pub const INITIAL: Self = Self {
        tokens: 0,
        starts: 0,
        timer: 0,
        skips: false,
        reservation: None,
        reserves_from: 0,
    };
}
