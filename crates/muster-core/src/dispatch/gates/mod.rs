//! Gates are the limiters that enforce rate and concurrency limits without polling.
//!
//! A job starts only if every gate of its lane (the tenant's jobs with the same routing and limits) admits it. The lane
//! is parked in the wait list of the first gate that rejects it, and costs nothing until that gate opens: at a known
//! time for a rate or a throttle report, or when an attempt ends for concurrency.
//!
//! A gate whose rate rejects a job closes to all jobs until it can admit that job, so that cheaper jobs cannot starve
//! it. It reopens immediately if the job is removed or can no longer start. If several rates reject a job, only the
//! gate that would admit it last closes.
//!
//! Parking is not persisted. A lane is parked only if it would be rejected without side effects or a ready lane
//! precedes it, so a restored core makes the same decisions. A ready lane is only a candidate: code that depends on its
//! ability to start must try it first (`gather.rs`).

mod check;
mod close;
mod exemption;
mod gate;
mod lifetime;
mod overtaking;
mod park;
mod refuse;
mod rows;
mod shared;

use std::collections::BTreeSet;
use std::ops::{Index, IndexMut};

use crate::collections::refs::GateRef;
use crate::collections::slab::Slab;
use crate::collections::table::Table;
use crate::protocol::ids::{Millis, Timestamp};
use crate::storage::row::RowKey;

use self::shared::OpenLimiters;

pub(crate) use self::gate::{CLUSTER, Gate, GateKey, Scope};
pub(crate) use self::shared::SharedLimit;

/// The pause after a reservation or booking that blocked all other jobs, as a multiple of the time for which it did.
const PAUSE_FACTOR: Millis = 3;

/// The table of all rate and concurrency limiters (gates), with their indexes and timers.
#[derive(Debug, Default)]
pub(crate) struct Gates {
    /// The limiters by table position. The cluster-wide limiter is at position 0 and always exists.
    slab: Slab<GateRef, Gate>,
    by_key: Table<GateKey, GateRef>,
    /// The number of tenant-level limiters.
    tenant_count: u32,
    /// The number of shared limiters and their members.
    shared_count: u32,
    open: OpenLimiters,
    timers: BTreeSet<(Timestamp, GateKey)>,
    /// The limiters that are blocking all jobs to save tokens for a job that their rate rejected, and the queued members
    /// of shared limiters.
    shut: BTreeSet<GateRef>,
    /// The limiters that have booked a start.
    booked: BTreeSet<GateRef>,
    /// The limiters whose booked job may have left the front of its lane since the last round of assignment.
    stale_bookings: Vec<GateRef>,
    /// The number of limiters that could block a job, plus the number of paused queues.
    limited: u32,
    /// The limiters that have changed since the last checkpoint. Some may have been removed since, and their table
    /// positions reused.
    marked: Vec<GateRef>,
    /// The number of limiters that have changed since the last checkpoint and still exist.
    marked_count: usize,
    /// The keys of the stored rows of removed limiters, which the next checkpoint must delete.
    deleted: BTreeSet<RowKey>,
}

impl Index<GateRef> for Gates {
    type Output = Gate;

    fn index(&self, number: GateRef) -> &Gate {
        &self.slab[number]
    }
}

impl IndexMut<GateRef> for Gates {
    fn index_mut(&mut self, number: GateRef) -> &mut Gate {
        &mut self.slab[number]
    }
}

impl Gates {
    pub(crate) fn number(&self, key: &GateKey) -> Option<GateRef> {
        self.by_key.get(key).copied()
    }

    pub(crate) fn len(&self) -> usize {
        self.slab.len()
    }

    /// Returns the number of limiters of one tenant's queue, kind or limit key.
    pub(crate) fn of_jobs(&self) -> usize {
        self.len()
            .saturating_sub((1 + self.tenant_count + self.shared_count) as usize)
    }

    /// Returns the limiters whose table position is at least `from`.
    pub(crate) fn iter_from(&self, from: GateRef) -> impl Iterator<Item = (GateRef, &Gate)> {
        self.slab.iter_from(from)
    }

    /// Returns whether any limiter or paused queue could block a job. If none could, limits are not checked at all.
    pub(super) fn may_refuse(&self) -> bool {
        self.limited > 0
    }

    /// Updates the count of paused queues when a queue is paused or resumed.
    pub(super) fn count_paused(&mut self, paused: bool, was_paused: bool) {
        self.limited = self.limited + u32::from(paused) - u32::from(was_paused);
    }

    /// Returns the earliest time at which a limiter reopens or can be removed.
    pub(super) fn first_timer(&self) -> Option<Timestamp> {
        self.timers.first().map(|(at, _)| *at)
    }
}
