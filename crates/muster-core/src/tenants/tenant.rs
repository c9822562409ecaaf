//! The in-memory representation of tenants and queues.

use std::collections::{BTreeMap, BTreeSet};

use smallvec::SmallVec;

use crate::charts;
use crate::collections::refs::{GateRef, JobRef, LaneRef, QueueRef, TenantRef};
use crate::collections::small_map::SmallMap;
use crate::dispatch::{ReadyKey, Turn};
use crate::jobs::job::JobState;
use crate::memory::BacklogUse;
use crate::memory::Overhead;
use crate::protocol::command::TenantSettings;
use crate::protocol::ids::{Millis, Name, TenantId, Timestamp};
use crate::protocol::query::{Acceptance, LiveCounts};
use crate::storage::row::{QueueRow, ShareRow, TenantRow, Totals};
use crate::tenants::kind::Kinds;
use crate::tenants::quota::QuotaUse;

/// The maximum number of weighted queues per tenant.
pub(crate) const WEIGHTED_QUEUES_MAX: usize = 64;
/// The maximum number of paused kinds per tenant.
pub(crate) const PAUSED_KINDS_MAX: usize = 1024;
/// The maximum number of paused queues per tenant.
pub(crate) const PAUSED_QUEUES_MAX: u32 = 10_000;

#[derive(Debug)]
pub(crate) struct Tenant {
    /// The tenant's stored state, except for its fair-share records, which are held in `shares`.
    pub(crate) row: TenantRow,
    pub(crate) shares: SmallVec<Share, 1>,
    /// The tenant-level limiter, which also records a suspension, if the tenant has one.
    pub(crate) gate: Option<GateRef>,
    /// The number of slots that the tenant's running jobs use.
    pub(crate) running_slots: u64,
    pub(crate) live: LiveCounts,
    /// The total size of the live jobs, as measured by `JobSpec::bytes`.
    pub(crate) bytes: u64,
    pub(crate) backlog: BacklogUse,
    pub(crate) overhead: Overhead,
    /// The table positions of the tenant's queues that have jobs or settings, by name.
    pub(crate) queues: SmallMap<Name, QueueRef>,

    /// The table positions of the tenant's resident jobs in order of acceptance, for listings.
    pub(crate) jobs: SmallMap<Acceptance, JobRef>,
    /// The tenant's lanes (groups of similar jobs) that have a job ready to start, grouped and sorted by worker class,
    /// slots per job and line (`ReadyKey`).
    pub(crate) places: SmallVec<ReadyLanes, 1>,
    pub(crate) kinds: Kinds,
    pub(crate) paused_kinds: BTreeSet<Name>,
    pub(crate) paused_queues: u32,
    /// The table positions of the tenant's queues that have a fair-share weight, by name.
    pub(crate) weighted: BTreeMap<Name, QueueRef>,
    pub(crate) dirty: bool,
    /// The cached position at which the tenant's job counts for charts are recorded.
    pub(crate) chart: charts::ChartSlot,
}

/// A tenant's lanes (groups of similar jobs) that have a job ready to start, for one combination of worker class, slots
/// per job and line (a weighted queue, or all unweighted queues together).
#[derive(Debug)]
pub(crate) struct ReadyLanes {
    pub(crate) place: ReadyKey,
    /// The lanes with a job ready to start, in the order in which their next jobs would start. Never empty.
    pub(crate) lanes: SmallMap<(Turn, LaneRef), ()>,
}

/// A tenant's fair-share state in one fleet: the workers that serve the same tenants, queues and kinds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Share {
    pub(crate) row: ShareRow,
    /// How many ways the tenant's available jobs can be served in this fleet: the number of (lane, worker class) pairs
    /// in which the lane has an available job that the class accepts. The tenant competes for the fleet's workers only
    /// if this is not 0.
    pub(crate) active: u32,
    /// The totals of the tenant's attempts that are running on this fleet's workers.
    pub(crate) running: Running,
}

impl Share {
    pub(crate) fn new(row: ShareRow) -> Self {
        Self {
            row,
            active: 0,
            running: Running::default(),
        }
    }
}

/// Totals over a tenant's running attempts, from which fair sharing computes their usage so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Running {
    /// The number of slots that the attempts use.
    pub(crate) slots: u64,
    /// The sum of each attempt's start time multiplied by its slots, from which their total run time so far is
    /// computed.
    started: u128,
    /// The sum of the estimated costs that were charged to the tenant's fair share when the attempts started.
    charged: u128,
}

impl Running {
    pub(crate) fn add(&mut self, slots: u32, started_at: Timestamp, charged: Millis) {
        self.slots += u64::from(slots);
        self.started += u128::from(slots) * u128::from(started_at);
        self.charged += u128::from(charged);
    }

    pub(crate) fn remove(&mut self, slots: u32, started_at: Timestamp, charged: Millis) {
        self.slots -= u64::from(slots);
        self.started -= u128::from(slots) * u128::from(started_at);
        self.charged -= u128::from(charged);
    }

    pub(crate) fn charged(&self) -> Millis {
        Millis::try_from(self.charged).unwrap_or(Millis::MAX)
    }

    fn used(&self, now: Timestamp) -> u128 {
        (u128::from(self.slots) * u128::from(now)).saturating_sub(self.started)
    }

    /// Returns the amount by which the running attempts' slot time at `now` exceeds the estimates that were charged
    /// when they started.
    pub(crate) fn beyond_charge(&self, now: Timestamp) -> Millis {
        Millis::try_from(self.used(now).saturating_sub(self.charged)).unwrap_or(Millis::MAX)
    }

    /// Returns the amount by which the estimates that were charged when the attempts started exceed their slot time at
    /// `now`.
    pub(crate) fn unused_charge(&self, now: Timestamp) -> Millis {
        Millis::try_from(self.charged.saturating_sub(self.used(now))).unwrap_or(Millis::MAX)
    }
}

impl Tenant {
    pub(crate) fn new(mut row: TenantRow) -> Self {
        let shares = std::mem::take(&mut row.shares);
        Self {
            row,
            shares: shares.into_iter().map(Share::new).collect(),
            gate: None,
            running_slots: 0,
            live: LiveCounts::default(),
            bytes: 0,
            backlog: BacklogUse::default(),
            overhead: Overhead::default(),
            queues: SmallMap::default(),

            jobs: SmallMap::default(),
            places: SmallVec::new(),
            kinds: Kinds::default(),
            paused_kinds: BTreeSet::new(),
            paused_queues: 0,
            weighted: BTreeMap::new(),
            dirty: false,
            chart: charts::ChartSlot::default(),
        }
    }

    pub(crate) fn fresh(id: TenantId, name: Name, settings: TenantSettings) -> Self {
        Self::new(TenantRow {
            id,
            name,
            settings,
            shares: Vec::new(),
            totals: Totals::default(),
            enqueue_arrival: 0,
            purged_jobs: 0,
            purged_at: 0,
            finishing: Vec::new(),
            overgrown: Vec::new(),
            reservations: Vec::new(),
        })
    }

    /// Builds the tenant's row for storage.
    pub(crate) fn row(&self) -> TenantRow {
        TenantRow {
            shares: self.shares.iter().map(|share| share.row.clone()).collect(),
            ..self.row.clone()
        }
    }

    /// Returns the lane whose job starts next among the tenant's lanes for one worker class, number of slots and line,
    /// with that job's sort key.
    pub(crate) fn first_lane(&self, place: ReadyKey) -> Option<(Turn, LaneRef)> {
        let at = self.places.binary_search_by_key(&place, |shown| shown.place).ok()?;
        self.places[at].lanes.first().map(|(first, ())| *first)
    }

    /// Returns the tenant's quota usage.
    pub(crate) fn quota_use(&self) -> QuotaUse {
        QuotaUse {
            jobs: self.live.total(),
            bytes: self.bytes,
            arrival: self.row.enqueue_arrival,
        }
    }
}

#[derive(Debug)]
pub(crate) struct Queue {
    pub(crate) tenant: TenantRef,
    pub(crate) name: Name,
    pub(crate) paused: bool,
    pub(crate) note: Name,
    /// The queue's fair-share weight within its tenant; 0 if it is unweighted.
    pub(crate) weight: u32,
    pub(crate) live: LiveCounts,
    pub(crate) lanes: SmallVec<LaneRef, 4>,
    /// The queue's limiter, which also enforces a pause, if it has one.
    pub(crate) gate: Option<GateRef>,
    /// The ordering keys in memory that are blocked by a dead job.
    pub(crate) held_orders: BTreeSet<Name>,
    /// The number of such keys that are cold.
    pub(crate) cold_orders: u64,
    /// A key up to which a purge has released the cold keys, so that its next scan skips their deleted entries.
    pub(crate) released_until: Option<Name>,
}

impl Queue {
    /// Returns whether the queue must be retained even if it has no jobs.
    pub(crate) fn kept(&self) -> bool {
        self.has_row() || self.has_held_orders()
    }

    pub(crate) fn has_held_orders(&self) -> bool {
        !self.held_orders.is_empty() || self.cold_orders > 0
    }

    /// Returns whether the queue has settings that must be stored in a row.
    pub(crate) fn has_row(&self) -> bool {
        self.paused || self.weight != 0
    }

    pub(crate) fn row(&self, tenant: TenantId) -> QueueRow {
        QueueRow {
            tenant,
            queue: self.name.clone(),
            paused: self.paused,
            note: self.note.clone(),
            weight: self.weight,
        }
    }
}

impl LiveCounts {
    pub(crate) fn by_state(self) -> [(JobState, u64); 5] {
        [
            (JobState::Scheduled, self.scheduled),
            (JobState::Blocked, self.blocked),
            (JobState::Available, self.available),
            (JobState::Running, self.running),
            (JobState::Retrying, self.retrying),
        ]
    }

    pub(crate) fn add(&mut self, other: Self) {
        for (state, count) in other.by_state() {
            *self.of(state) += count;
        }
    }

    pub(crate) fn of(&mut self, state: JobState) -> &mut u64 {
        match state {
            JobState::Blocked => &mut self.blocked,
            JobState::Available => &mut self.available,
            JobState::Running => &mut self.running,
            JobState::Retrying => &mut self.retrying,
            _ => &mut self.scheduled,
        }
    }
}
