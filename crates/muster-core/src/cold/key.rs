//! The keys of the cold store. They are part of the stored format.
//!
//! A key is a tag byte followed by big-endian integers and terminated names, so byte order matches logical order. The
//! key of an entry in an ordered list is the list's prefix followed by a [`SortKey`].

use std::ops::Range;

use muster_encoding::KeyPart;
use serde::{Deserialize, Serialize};

use crate::collections::fifo::FifoKey;
use crate::jobs::job::Priority;
use crate::jobs::timer::Timer;
use crate::protocol::ids::{JobId, Name, TenantId, Timestamp};
use crate::protocol::query::Acceptance;
use crate::stats::ALL_TENANTS;

/// The first byte of a key, which identifies the kind of entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Tag {
    Record = 0x01,
    Steps = 0x02,
    Summary = 0x10,
    LaneSummary = 0x11,
    Id = 0x12,
    Lane = 0x13,
    Timer = 0x14,
    TenantTimer = 0x15,
    TimerSummary = 0x16,
    QueueSummary = 0x17,
    StepsSummary = 0x18,
    IdempotencyKey = 0x20,
    UniqueKey = 0x21,
    Order = 0x22,
    Correlation = 0x23,
    Parent = 0x24,
    HeldOrder = 0x25,
    OrderHolder = 0x26,
}

/// A group of keys with the same access pattern, which a store should keep apart from the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ColdFamily {
    /// The jobs, which are written and deleted nearly in key order.
    Records,
    /// Summaries, and the index entries that are written nearly in key order.
    Ordered,
    /// The index entries whose keys are chosen by applications.
    Keyed,
}

impl ColdFamily {
    /// Returns the family of a key.
    pub fn of(key: &[u8]) -> Self {
        match key.first().map_or(0, |tag| tag >> 4) {
            0 => Self::Records,
            1 => Self::Ordered,
            _ => Self::Keyed,
        }
    }
}

/// One of the sets of timers that the core orders separately.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum TimerSet {
    Job,
    JobWallClock,
    Deadline,
    Step,
    StepWallClock,
}

/// Identifies the timers of one owner in one set.
pub(super) type TimerList = (TenantId, TimerSet);

impl TimerSet {
    pub(super) const ALL: [Self; 5] = [
        Self::Job,
        Self::JobWallClock,
        Self::Deadline,
        Self::Step,
        Self::StepWallClock,
    ];

    pub(super) fn is_wall_clock(self) -> bool {
        matches!(self, Self::JobWallClock | Self::StepWallClock)
    }
}

/// A job's position in an ordered list: a time and two tie-breakers. It sorts like the list's key in memory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct SortKey(pub(crate) Timestamp, u64, u64);

impl SortKey {
    pub(super) const MAX: Self = Self(u64::MAX, u64::MAX, u64::MAX);

    pub(super) fn new(at: Timestamp, sequence: u64) -> Self {
        Self(at, 0, sequence)
    }

    pub(crate) fn time_and_sequence(self) -> (Timestamp, u64) {
        (self.0, self.2)
    }

    pub(super) fn of_step(at: Timestamp, job: JobId) -> Self {
        Self(at, (job.0 >> 64) as u64, job.0 as u64)
    }

    /// Returns the key of the entry at this position in the list with this prefix.
    pub(super) fn within(self, mut prefix: Vec<u8>) -> Vec<u8> {
        for word in [self.0, self.1, self.2] {
            prefix.extend_from_slice(&word.to_be_bytes());
        }
        prefix
    }

    /// Returns the position at the end of a list entry's key.
    pub(super) fn of_entry(key: &[u8]) -> Option<Self> {
        let (words, _) = key.last_chunk::<24>()?.as_chunks::<8>();
        let word = |at: usize| u64::from_be_bytes(words[at]);
        Some(Self(word(0), word(1), word(2)))
    }
}

impl From<FifoKey> for SortKey {
    fn from((at, sequence, _): FifoKey) -> Self {
        Self::new(at, sequence)
    }
}

impl From<Timer> for SortKey {
    fn from(timer: Timer) -> Self {
        Self(timer.at, timer.what as u64, timer.order)
    }
}

impl From<Acceptance> for SortKey {
    fn from(accepted: Acceptance) -> Self {
        Self::new(accepted.at, accepted.sequence)
    }
}

impl Tag {
    fn key(self, parts: &[&dyn KeyPart]) -> Vec<u8> {
        let mut key = Vec::with_capacity(48);
        key.push(self as u8);
        for part in parts {
            part.write(false, &mut key);
        }
        key
    }

    /// Returns the range of all keys with this tag.
    pub(super) fn range(self) -> Range<Vec<u8>> {
        vec![self as u8]..vec![self as u8 + 1]
    }
}

/// Returns the range of the keys of a list's entries from `first` to `last`, inclusive.
pub(super) fn between(prefix: Vec<u8>, first: SortKey, last: SortKey) -> Range<Vec<u8>> {
    let mut end = last.within(prefix.clone());
    end.push(0);
    first.within(prefix)..end
}

/// Returns the prefix of a tenant's records, which are ordered by acceptance.
pub(super) fn records(tenant: TenantId) -> Vec<u8> {
    Tag::Record.key(&[&tenant])
}

pub(super) fn summary() -> Vec<u8> {
    Tag::Summary.key(&[])
}

pub(super) fn lane_summary(lane: u64) -> Vec<u8> {
    Tag::LaneSummary.key(&[&lane])
}

pub(super) fn id(job: JobId) -> Vec<u8> {
    Tag::Id.key(&[&job])
}

/// Returns the prefix of a lane's available jobs of one priority.
pub(super) fn lane(lane: u64, priority: Priority) -> Vec<u8> {
    Tag::Lane.key(&[&lane, &(priority as u8)])
}

/// Returns the prefix of a list of timers.
pub(super) fn timers((owner, set): TimerList) -> Vec<u8> {
    match owner {
        ALL_TENANTS => Tag::Timer.key(&[&(set as u8)]),
        _ => Tag::TenantTimer.key(&[&owner, &(set as u8)]),
    }
}

pub(super) fn timer_summary((owner, set): TimerList) -> Vec<u8> {
    Tag::TimerSummary.key(&[&owner, &(set as u8)])
}

pub(super) fn idempotency_key(tenant: TenantId, key: &Name) -> Vec<u8> {
    Tag::IdempotencyKey.key(&[&tenant, key])
}

pub(super) fn unique_key(tenant: TenantId, kind: &Name, key: &Name) -> Vec<u8> {
    Tag::UniqueKey.key(&[&tenant, kind, key])
}

/// Returns the prefix of an ordering key's jobs, which is also the key of their summary.
pub(super) fn order(tenant: TenantId, queue: &Name, key: &Name) -> Vec<u8> {
    Tag::Order.key(&[&tenant, queue, key])
}

/// Returns the prefix of the jobs whose correlation id has this hash, which are ordered by acceptance.
pub(super) fn correlation(tenant: TenantId, hash: u64) -> Vec<u8> {
    Tag::Correlation.key(&[&tenant, &hash])
}

/// Returns the key of the job that has a pending step for `child`.
pub(super) fn parent_of(child: JobId) -> Vec<u8> {
    Tag::Parent.key(&[&child])
}

pub(super) fn held_order(tenant: TenantId, queue: &Name, key: &Name) -> Vec<u8> {
    Tag::HeldOrder.key(&[&tenant, queue, key])
}

/// Returns the range of a queue's held ordering keys that are greater than `after`.
pub(super) fn held_orders(tenant: TenantId, queue: &Name, after: &Name) -> Range<Vec<u8>> {
    let mut range = held_order(tenant, queue, after)..Tag::HeldOrder.key(&[&tenant, queue]);
    range.start.push(0);
    // UTF-8 never contains this byte.
    range.end.push(u8::MAX);
    range
}

/// Returns the key of the entry that exists if a dead job holds a cold ordering key.
pub(super) fn order_holder(tenant: TenantId, job: JobId) -> Vec<u8> {
    Tag::OrderHolder.key(&[&tenant, &job])
}

/// Returns the range of the entries for all of a tenant's dead jobs that hold cold ordering keys.
pub(super) fn order_holders(tenant: TenantId) -> Range<Vec<u8>> {
    Tag::OrderHolder.key(&[&tenant])..Tag::OrderHolder.key(&[&TenantId(tenant.0 + 1)])
}

pub(super) fn queue_summary(tenant: TenantId, queue: &Name) -> Vec<u8> {
    Tag::QueueSummary.key(&[&tenant, queue])
}

pub(super) fn steps(job: JobId, part: u32) -> Vec<u8> {
    Tag::Steps.key(&[&job, &part])
}

pub(super) fn steps_summary(job: JobId) -> Vec<u8> {
    Tag::StepsSummary.key(&[&job])
}
