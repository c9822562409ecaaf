//! The stored form of statistics, and how intervals are combined.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::histogram::Histogram;
use super::{DAY, MINUTE};
use crate::protocol::ids::{JobId, LogIndex, Millis, Name, TenantId, Timestamp};

/// The maximum number of named series that a tenant has in one interval.
pub const TENANT_SERIES_MAX: usize = 200;
/// The maximum number of named series in the cluster's summary of one interval.
pub const CLUSTER_SERIES_MAX: usize = 500;
/// The owner of the cluster's summary. No tenant has this id.
pub const ALL_TENANTS: TenantId = TenantId(0);
/// A payload larger than this counts as oversized.
pub const OVERSIZED_BYTES: u64 = 256 << 10;

/// The length of the intervals in which statistics are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Resolution {
    /// One minute.
    Minute = 0,
    /// Ten minutes.
    TenMinutes = 1,
    /// One hour.
    Hour = 2,
    /// One day in UTC. These intervals hold usage, so they have no queues and no histograms.
    Day = 3,
}

impl Resolution {
    /// All resolutions, finest first.
    pub const ALL: [Self; 4] = [Self::Minute, Self::TenMinutes, Self::Hour, Self::Day];

    /// Returns the length of an interval.
    pub fn step(self) -> Millis {
        match self {
            Self::Minute => MINUTE,
            Self::TenMinutes => 10 * MINUTE,
            Self::Hour => 60 * MINUTE,
            Self::Day => DAY,
        }
    }

    /// Returns how long an interval is retained.
    pub fn retention(self) -> Millis {
        match self {
            Self::Minute => DAY / 4,
            Self::TenMinutes => 3 * DAY,
            Self::Hour => 31 * DAY,
            // The current month and the 13 months before it.
            Self::Day => 428 * DAY,
        }
    }

    /// Returns the start of the interval that contains `time`.
    pub fn floor(self, time: Timestamp) -> Timestamp {
        time - time % self.step()
    }
}

/// The most recent failed attempt of a series. The message is omitted because statistics outlive jobs and purges.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastFailure {
    /// The wall-clock time at which the attempt failed.
    pub at: Timestamp,
    /// The job.
    pub job: JobId,
    /// The error class.
    pub class: Name,
}

macro_rules! counts {
    ($($(#[$about:meta])* $field:ident: $type:ty,)+) => {
        /// The activity and usage of a series during an interval.
        #[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
        pub struct Counts {
            /// The time from available to started, for each attempt that started.
            pub wait: Histogram,
            /// The run time of each attempt that succeeded, failed or timed out.
            pub run: Histogram,
            $($(#[$about])* pub $field: $type,)+
            /// The most recent failed attempt.
            pub last_failure: Option<Box<LastFailure>>,
        }

        impl Counts {
            /// Adds the counts of `other`.
            pub fn add(&mut self, other: &Self) {
                self.wait.add(&other.wait);
                self.run.add(&other.run);
                $(self.$field = self.$field.saturating_add(other.$field);)+
                let order = |counts: &Self| counts.last_failure.as_ref().map(|failure| (failure.at, failure.job));
                if order(other) > order(self) {
                    self.last_failure.clone_from(&other.last_failure);
                }
            }
        }
    };
}

counts! {
    /// Jobs that were accepted.
    enqueued: u64,
    /// Attempts that started.
    started: u64,
    /// Jobs that succeeded.
    succeeded: u64,
    /// The duration of the attempts that ended, multiplied by their slots.
    slot_ms: Millis,
    /// The payload bytes of the jobs that were accepted.
    payload_bytes: u64,
    /// The size of each finished job, multiplied by the seconds for which it was live and will be retained.
    stored_byte_seconds: u128,
    /// Attempts that failed, timed out or lost their worker.
    failed: u64,
    /// The part of `slot_ms` that failed attempts used.
    failed_slot_ms: Millis,
    /// Jobs that became dead.
    dead: u64,
    /// Jobs that were cancelled.
    cancelled: u64,
    /// Jobs that expired.
    expired: u64,
    /// Attempts that must be repeated although they did not fail: handed back, snoozed or throttled.
    repeated: u64,
    /// The part of `slot_ms` that those attempts used.
    repeated_slot_ms: Millis,
    /// Accepted jobs whose payload is larger than [`OVERSIZED_BYTES`].
    oversized: u64,
    /// The bytes by which those payloads exceed that size.
    oversized_bytes: u64,
    /// The free slots of connected workers multiplied by time, sampled once per minute. Only the unnamed series has it.
    idle_slot_ms: Millis,
}

impl Counts {
    /// Returns the number of counted events, by which series are ranked.
    pub fn activity(&self) -> u64 {
        self.enqueued + self.started + self.succeeded + self.failed + self.dead + self.cancelled + self.expired
    }
}

/// The counts of one combination of tenant, queue and kind.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Series {
    /// The tenant, or [`ALL_TENANTS`] in the unnamed series of the cluster's summary.
    pub tenant: TenantId,
    /// The queue. Empty in the unnamed series and in [`Resolution::Day`].
    pub queue: Name,
    /// The kind. Empty in the unnamed series, which holds everything beyond the limit on series.
    pub kind: Name,
    /// The counts.
    pub counts: Counts,
}

impl Series {
    /// Ranks failing series first, so that a summary keeps the ones that an operator looks for.
    fn rank(&self) -> impl Ord + '_ {
        let counts = &self.counts;
        let importance = (counts.failed + counts.dead + counts.expired > 0, counts.activity());
        (Reverse(importance), self.tenant, &self.queue, &self.kind)
    }
}

/// The statistics of one tenant, or the cluster's summary, for one interval.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StatsRow {
    /// The tenant, or [`ALL_TENANTS`].
    pub tenant: TenantId,
    /// The wall-clock time at which the interval starts.
    pub from: Timestamp,
    /// For a minute that is not yet stored as closed, its [`super::Minute::number`]; otherwise 0.
    pub minute: LogIndex,
    /// The series, in no particular order.
    pub series: Vec<Series>,
}

impl StatsRow {
    /// Combines series of one tenant, or of all, into the interval that contains the time `at`. The totals stay exact: series beyond the
    /// limit are added to the unnamed one.
    pub fn combine<'a>(
        tenant: TenantId,
        resolution: Resolution,
        at: Timestamp,
        series: impl IntoIterator<Item = &'a Series>,
    ) -> Self {
        let unnamed = Name::default();
        let mut sums: BTreeMap<(TenantId, &Name, &Name), Counts> = BTreeMap::new();
        for series in series {
            let queue = if resolution == Resolution::Day {
                &unnamed
            } else {
                &series.queue
            };
            let sum = sums.entry((series.tenant, queue, &series.kind)).or_default();
            sum.add(&series.counts);
            if resolution == Resolution::Day {
                (sum.wait, sum.run, sum.last_failure) = Default::default();
            }
        }
        let summed = sums.into_iter().map(|((tenant, queue, kind), counts)| Series {
            tenant,
            queue: queue.clone(),
            kind: kind.clone(),
            counts,
        });
        Self::limited(tenant, resolution.floor(at), summed.collect::<Vec<_>>().iter())
    }

    /// Builds a row from distinct series. Series beyond the limit are added to the unnamed series instead of being
    /// copied.
    pub(super) fn limited<'a>(tenant: TenantId, from: Timestamp, series: impl Iterator<Item = &'a Series>) -> Self {
        let limit = if tenant == ALL_TENANTS {
            CLUSTER_SERIES_MAX
        } else {
            TENANT_SERIES_MAX
        };
        let (mut named, mut rest): (Vec<_>, Vec<_>) = series.partition(|series| !series.kind.is_empty());
        if named.len() > limit {
            named.select_nth_unstable_by(limit, |a, b| a.rank().cmp(&b.rank()));
            rest.extend(named.drain(limit..));
        }
        let mut series: Vec<Series> = named.into_iter().cloned().collect();
        if !rest.is_empty() {
            let mut unnamed = Series::unnamed(tenant);
            for series in rest {
                unnamed.counts.add(&series.counts);
            }
            series.push(unnamed);
        }
        Self {
            tenant,
            from,
            minute: 0,
            series,
        }
    }
}

impl Series {
    pub(super) fn unnamed(tenant: TenantId) -> Self {
        Self {
            tenant,
            queue: Name::default(),
            kind: Name::default(),
            counts: Counts::default(),
        }
    }
}
