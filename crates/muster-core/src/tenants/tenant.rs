//! The in-memory representation of tenants and queues.

use std::collections::{BTreeMap, BTreeSet};

use smallvec::SmallVec;

use crate::charts;
use crate::collections::refs::{GateRef, JobRef, LaneRef, QueueRef, TenantRef};
use crate::collections::small_map::SmallMap;
use crate::dispatch::{ReadyKey, Turn};
use crate::jobs::job::JobState;
use crate::protocol::command::TenantSettings;
use crate::protocol::ids::{Millis, Name, TenantId, Timestamp};
use crate::protocol::query::{Acceptance, LiveCounts};
use crate::storage::row::{QueueRow, ShareRow, TenantRow, Totals};
use crate::tenants::kind::Kinds;
use crate::tenants::quota::QuotaUse;

/// Most queues of one tenant that have weights.
pub(crate) const WEIGHTED_QUEUES_MAX: usize = 64;
/// Most kinds of one tenant that are paused at a time.
pub(crate) const PAUSED_KINDS_MAX: usize = 1024;
/// Most queues of one tenant that are paused at a time.
pub(crate) const PAUSED_QUEUES_MAX: u32 = 10_000;

#[derive(Debug)]
pub(crate) struct Tenant {
    /// Without the shares, which stand below.
    pub(crate) row: TenantRow,
    pub(crate) shares: SmallVec<[Share; 1]>,
    /// Its gate, if it has one.
    pub(crate) gate: Option<GateRef>,
    /// Slots that its running jobs take.
    pub(crate) running_slots: u64,
    /// Live jobs.
    pub(crate) live: LiveCounts,
    /// Their bytes, as `JobSpec::bytes` counts them.
    pub(crate) bytes: u64,
    /// Queues with jobs or settings.
    pub(crate) queues: SmallMap<Name, QueueRef>,

    /// Live jobs as they were accepted, for lists.
    pub(crate) jobs: SmallMap<Acceptance, JobRef>,
    /// Where its lanes are shown, by place.
    pub(crate) places: SmallVec<[ReadyLanes; 1]>,
    pub(crate) kinds: Kinds,
    pub(crate) paused_kinds: BTreeSet<Name>,
    pub(crate) paused_queues: u32,
    /// Numbers of queues with weights, by name.
    pub(crate) weighted: BTreeMap<Name, QueueRef>,
    pub(crate) dirty: bool,
    /// Where it is counted.
    pub(crate) chart: charts::ChartSlot,
}

/// The lanes of a tenant that are shown at one place.
#[derive(Debug)]
pub(crate) struct ReadyLanes {
    pub(crate) place: ReadyKey,
    /// In their turn. Never none.
    pub(crate) lanes: SmallMap<(Turn, LaneRef), ()>,
}

/// A tenant's place in the fair sharing of one fleet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Share {
    pub(crate) row: ShareRow,
    /// Pairs of a lane with an available job and a class of the fleet that serves it. 0: the tenant does not compete.
    pub(crate) active: u32,
    /// Its attempts in progress there.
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

/// Sums over attempts in progress.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Running {
    /// Slots that they take.
    pub(crate) slots: u64,
    /// When they started, times their slots.
    started: u128,
    /// What they were charged in advance.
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

    /// What they have used until now, all in all, beyond what they were charged.
    pub(crate) fn beyond_charge(&self, now: Timestamp) -> Millis {
        Millis::try_from(self.used(now).saturating_sub(self.charged)).unwrap_or(Millis::MAX)
    }

    /// What they were charged, all in all, beyond what they have used until now.
    pub(crate) fn coming(&self, now: Timestamp) -> Millis {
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
        })
    }

    /// As persisted.
    pub(crate) fn row(&self) -> TenantRow {
        TenantRow {
            shares: self.shares.iter().map(|share| share.row.clone()).collect(),
            ..self.row.clone()
        }
    }

    /// The first of its lanes that are shown at a place.
    pub(crate) fn first_lane(&self, place: ReadyKey) -> Option<(Turn, LaneRef)> {
        let at = self.places.binary_search_by_key(&place, |shown| shown.place).ok()?;
        self.places[at].lanes.first().map(|(first, ())| *first)
    }

    /// What it uses of its quota.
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
    /// 0: none.
    pub(crate) weight: u32,
    pub(crate) live: LiveCounts,
    pub(crate) lanes: SmallVec<[LaneRef; 4]>,
    /// Its gate, if it has one.
    pub(crate) gate: Option<GateRef>,
    /// Ordering keys whose jobs wait for a dead one.
    pub(crate) held_orders: BTreeSet<Name>,
}

impl Queue {
    /// It lives also without jobs.
    pub(crate) fn kept(&self) -> bool {
        self.has_row() || !self.held_orders.is_empty()
    }

    /// There is something to remember of it: a row.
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
