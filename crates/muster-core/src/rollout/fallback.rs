//! Tracks the workers that have left during a rollout, so that jobs wait for workers of their own build (new or stable)
//! before they fall back to the other one.

use serde::{Deserialize, Serialize};

use super::{RolloutRow, RolloutState, Side};
use crate::core::Core;
use crate::protocol::command::WorkerClass;
use crate::protocol::hash::{Effect, digest};
use crate::protocol::ids::Timestamp;
use crate::storage::rows::Stored;

/// The maximum number of departed worker classes that a rollout waits for on each side (new or stable build). The
/// oldest is dropped first.
const DEPARTURES_MAX: usize = 16;
/// The maximum number of classes of disconnected workers that a rollout waits for under the rules of release 0.3.
const AWAITED_MAX: usize = 8;

/// Records that the last worker of a class (a group of identical workers) has disconnected or started to drain during a
/// rollout. Jobs that these workers would accept wait for them before falling back to another build.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Departure {
    /// The class of the workers that left. `None` represents all workers of the stable build that may have left before
    /// `stable_fallback` was turned on.
    pub class: Option<WorkerClass>,
    /// When the last of these workers disconnected or started to drain.
    pub at: Timestamp,
}

impl RolloutRow {
    /// Returns the time until which jobs routed to `side` (the new or the stable build) wait for the departed workers
    /// that `accepts` selects, or `None` if they do not wait.
    pub(crate) fn awaits(&self, side: Side, accepts: impl Fn(&WorkerClass) -> bool) -> Option<Timestamp> {
        if side == Side::New && self.awaited.iter().any(&accepts) {
            return Some(self.hold_until);
        }
        let mut own = self
            .departures
            .iter()
            .filter(|departure| self.side_of_departure(departure) == side);
        let latest = own.rfind(|departure| departure.class.as_ref().is_none_or(&accepts))?;
        Some(latest.at.saturating_add(self.fallback_after))
    }

    fn side_of_departure(&self, departure: &Departure) -> Side {
        departure
            .class
            .as_ref()
            .map_or(Side::Stable, |class| self.side_of_class(class))
    }

    /// Returns whether, in the rollout's current state, jobs would wait for these workers to return before falling back
    /// to another build.
    fn may_await(&self, class: &WorkerClass) -> bool {
        match self.state {
            RolloutState::Active => true,
            RolloutState::Promoted => self.side_of_class(class) == Side::New,
            RolloutState::RolledBack => false,
        }
    }

    pub(super) fn add_departure(&mut self, class: Option<WorkerClass>, at: Timestamp) {
        let departure = Departure { class, at };
        self.departures.retain(|other| other.class != departure.class);
        let side = self.side_of_departure(&departure);
        let is_of_side = |other: &Departure| self.side_of_departure(other) == side;
        if self.departures.iter().filter(|other| is_of_side(other)).count() >= DEPARTURES_MAX
            && let Some(oldest) = self.departures.iter().position(is_of_side)
        {
            self.departures.remove(oldest);
        }
        self.departures.push(departure);
    }

    /// Removes the records of departed workers that jobs no longer wait for, and sets the timer for the end of the next
    /// such wait.
    pub(super) fn expire_departures(&mut self, now: Timestamp) {
        let fallback_after = self.fallback_after;
        let end = |departure: &Departure| departure.at.saturating_add(fallback_after);
        self.departures.retain(|departure| end(departure) > now);
        self.hold_until = self.departures.first().map_or(0, end);
    }
}

impl Core {
    /// Makes the jobs covered by rollouts wait for a class of workers whose last worker has disconnected or started to
    /// drain, before they fall back to another build. The caller must then update the lanes of all rollouts.
    pub(crate) fn record_departure(&mut self, class: &WorkerClass) {
        let (now, rows) = (self.meta.now, self.rollouts.rows.iter());
        let affected = rows.filter(|row| row.may_await(class) && self.serves(class, &row.key()));
        for mut row in affected.cloned().collect::<Vec<_>>() {
            let key = row.key();
            row.add_departure(Some(class.clone()), now);
            row.expire_departures(now);
            self.rollouts.put(row);
            self.effects.note(Effect::RolloutSet, key.0.0, digest(&(&key, class)));
        }
    }

    /// Makes canary jobs wait for disconnected workers of a rollout's new build before they fall back to the stable
    /// build, under the rules of release 0.3. A wait in progress is not extended.
    pub(crate) fn hold_for_build(&mut self, class: &WorkerClass) {
        let Some(build) = class.build() else { return };
        let of_build = self.rollouts.rows.iter().filter(|row| row.build == *build);
        let affected = of_build.filter(|row| !row.awaited.contains(class) && self.serves(class, &row.key()));
        for mut row in affected.cloned().collect::<Vec<_>>() {
            if row.hold_until == 0 {
                row.hold_until = self.meta.now.saturating_add(row.fallback_after);
            }
            if row.awaited.len() < AWAITED_MAX {
                row.awaited.push(class.clone());
            }
            let key = row.key();
            self.rollouts.put(row);
            self.reroute_lanes(&key);
        }
    }

    /// Ends the earliest wait of a rollout for departed workers if it is due, so that the waiting jobs can fall back to
    /// the other build. Returns whether a wait was due.
    pub(crate) fn end_due_hold(&mut self) -> bool {
        let now = self.meta.now;
        let due = self.rollouts.holds.first().filter(|(until, _)| *until <= now);
        let Some(mut row) = due.and_then(|(_, key)| self.rollouts.rows.get(key)).cloned() else {
            return false;
        };
        row.awaited.clear();
        row.expire_departures(now);
        let key = row.key();
        self.rollouts.put(row);
        self.reroute_lanes(&key);
        true
    }

    /// Converts each rollout's wait for disconnected workers from the form of release 0.3 to `Departure` records when
    /// [`crate::Feature::SafeRollouts`] becomes active. Workers that are already draining count as having left now.
    pub(crate) fn upgrade_rollouts(&mut self) {
        let now = self.meta.now;
        let classes = self.dispatch.classes().iter().map(|(_, class)| class);
        let draining = classes.filter(|class| class.is_draining());
        let mut draining: Vec<WorkerClass> = draining.map(|class| (*class.what).clone()).collect();
        // The order of classes differs after a restore.
        draining.sort();
        for mut row in self.rollouts.rows.iter().cloned().collect::<Vec<_>>() {
            let left_at = row.hold_until.saturating_sub(row.fallback_after).min(now);
            for class in std::mem::take(&mut row.awaited) {
                row.add_departure(Some(class), left_at);
            }
            for class in &draining {
                if row.may_await(class) && self.serves(class, &row.key()) {
                    row.add_departure(Some(class.clone()), now);
                }
            }
            row.expire_departures(now);
            self.rollouts.put(row);
        }
        self.match_classes(&self.lanes_in_rollouts());
    }
}
