//! Decides which job starts next, and in which session.
//!
//! ```text
//! equivalent jobs form a LANE ──── its ROUTE selects the CLASSES of sessions that serve it
//!      │                                    │
//!      │ must pass its GATES                │ the classes of a FLEET are shared among tenants
//!      ▼                                    ▼
//! parked at a gate that rejects it,   or   ready, and the tenant with the smallest tag is next
//! ```
//!
//! Code outside this module does not modify dispatch state directly. It calls these functions:
//!
//! | Event | Functions |
//! |---|---|
//! | A job was added, removed or changed state | `lane_number`, `before_change`, `enter_state`, `leave_state` (or its parts `leave_lane_queue` and `uncount_state`), `after_change`, `job_gone` |
//! | An attempt ended | `attempt_ended` |
//! | A session opened, changed or closed | `add_session`, `change_session`, `leave_class` |
//! | Settings changed | Those in `settings.rs` |
//! | Time advanced | `open_due_gate`, `forget_fleet` |
//! | The log entry is complete | `assign` |
//!
//! `docs/internals/scheduling.md` explains the rules.

mod assign;
mod builds;
mod check;
mod class;
mod fair;
mod fleets;
mod gates;
mod gather;
mod guarantee;
mod heads;
mod jobs;
mod lane;
mod lanes;
mod line;
mod restore;
mod reweigh;
mod route;
mod rule_set;
mod sessions;
mod settings;
mod tags;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::cold::ColdLane;
use crate::collections::refs::{ClassRef, JobRef, LaneRef, TenantRef};
use crate::collections::slab::Slab;
use crate::collections::table::Table;
use crate::core::Core;
use crate::jobs::timer::Timers;
use crate::protocol::command::WorkerClass;
use crate::protocol::ids::Timestamp;
use crate::stats::StatsSlot;
use crate::storage::row::Changes;

use self::rule_set::RuleSet;

use self::fleets::Fleets;
use self::gates::Gates;
use self::route::Routes;

pub(crate) use self::class::{Class, Ready, ReadyKey, TenantRank};
pub(crate) use self::fleets::FleetId;
pub(crate) use self::gates::{Gate, GateKey, Scope, SharedLimit};
pub(crate) use self::lane::{COMMON, Lane, LaneState, Turn};
pub(crate) use self::route::{Fit, RouteKey, fit};
pub(crate) use self::rule_set::fits;

/// The scheduling state that decides which job starts next: waiting jobs grouped into lanes, worker sessions grouped
/// into classes and fleets, and limit rules with their limiters (gates). Everything except fleets, rules and gates is
/// derived from jobs, sessions and settings.
#[derive(Debug, Default)]
pub(crate) struct Dispatch {
    lanes: Slab<LaneRef, Lane>,
    /// The hash index for looking up lanes: the first lane of each collision chain, keyed by the hash of tenant, route
    /// and limits.
    lane_of: Table<u64, LaneRef>,
    /// The number of lanes (groups of similar jobs) that are in the wait list of a limiter.
    parked: u32,
    /// The lanes of deferred jobs.
    pub(crate) deferred: BTreeSet<(TenantRef, LaneRef)>,
    /// The available alert notification jobs and their lanes. It is used only by views.
    notifications: BTreeSet<(LaneRef, JobRef)>,
    routes: Routes,
    classes: Slab<ClassRef, Class>,
    class_of: BTreeMap<Arc<WorkerClass>, ClassRef>,
    /// The classes of workers that may have a job to start, which the next round of assignment examines.
    pending: Vec<ClassRef>,
    /// The classes of workers in which a session is reserving slots for a multi-slot job.
    gathering: Vec<ClassRef>,
    fleets: Fleets,
    gates: Gates,
    rule_set: RuleSet,
}

impl Dispatch {
    /// Returns whether jobs are still waiting to be assigned to free workers, which happens when a log entry reaches
    /// its limit of leases.
    pub(crate) fn has_work(&self) -> bool {
        !self.pending.is_empty() || self.has_unserved_limiter()
    }

    /// Returns the earliest time at which a limiter allows starts again, or at which an unused limiter can be removed.
    pub(crate) fn first_timer(&self) -> Option<Timestamp> {
        self.gates.first_timer()
    }

    /// Removes the fair-share state of a fleet of workers that has had no sessions for its retention period.
    pub(crate) fn forget_fleet(&mut self, id: FleetId, timers: &mut Timers) {
        self.fleets.forget(id, timers);
    }

    /// Compacts the list of limiters that have changed since the last checkpoint, if it has too many stale entries.
    pub(crate) fn compact_marks(&mut self) {
        self.gates.compact_marks();
    }

    pub(crate) fn cold_lane_mut(&mut self, lane: LaneRef) -> &mut Option<Box<ColdLane>> {
        &mut self.lanes[lane].cold
    }

    pub(crate) fn cache_stats_slot(&mut self, lane: LaneRef, slot: StatsSlot) {
        self.lanes[lane].stats = slot;
    }

    /// Returns the number of limiter and fleet rows that have changed since the last checkpoint.
    pub(crate) fn changes_len(&self) -> usize {
        self.gates.changes_len() + self.fleets.changes_len()
    }
}

impl Core {
    /// Moves the limiter (gate) and fleet rows that have changed since the last checkpoint into `changes`.
    pub(crate) fn take_dispatch_rows(&mut self, changes: &mut Changes) {
        self.take_gates(changes);
        self.dispatch.fleets.take_changes(changes);
    }
}

/// Read-only accessors.
impl Dispatch {
    pub(crate) fn lanes(&self) -> &Slab<LaneRef, Lane> {
        &self.lanes
    }

    /// Returns the lanes that have cold jobs.
    pub(crate) fn cold_lanes(&self) -> impl Iterator<Item = (LaneRef, &Lane, &ColdLane)> {
        self.lanes
            .iter()
            .filter_map(|(number, lane)| Some((number, lane, lane.cold.as_deref()?)))
    }

    pub(crate) fn notifications(&self) -> &BTreeSet<(LaneRef, JobRef)> {
        &self.notifications
    }

    pub(crate) fn routes(&self) -> &Routes {
        &self.routes
    }

    pub(crate) fn classes(&self) -> &Slab<ClassRef, Class> {
        &self.classes
    }

    pub(crate) fn fleets(&self) -> &Fleets {
        &self.fleets
    }

    pub(crate) fn gates(&self) -> &Gates {
        &self.gates
    }

    pub(crate) fn rule_set(&self) -> &RuleSet {
        &self.rule_set
    }

    #[cfg(test)]
    pub(crate) fn parked(&self) -> u32 {
        self.parked
    }
}
