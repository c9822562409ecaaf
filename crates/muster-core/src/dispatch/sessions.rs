//! Groups equivalent worker sessions into classes, and tracks which sessions have free slots.

use std::sync::Arc;

use super::class::Class;
use super::lane::LaneState;
use crate::collections::refs::{ClassRef, JobRef, LaneRef, SessionRef};
use crate::core::Core;
use crate::level::Feature;
use crate::protocol::command::WorkerClass;
use crate::protocol::ids::SessionId;
use crate::session::Session;
use crate::storage::row::{FleetKey, SessionRow};

impl Core {
    /// Adds a new or restored worker session to the indexes, creating its class of equivalent sessions if necessary.
    /// Returns its position in the session table.
    pub(crate) fn add_session(&mut self, row: SessionRow, written: bool) -> SessionRef {
        let class = self.class_number(&row.spec.class);
        let id = row.spec.session;
        self.long.pollers.add(&row);
        let was_draining = self.dispatch.classes[class].is_draining();
        self.dispatch.classes[class].sessions += 1;
        self.dispatch.classes[class].granted += row.granted_total;
        let number = self.sessions.insert(Session {
            row,
            class,
            leases: Vec::new(),
            held: 0,
            dirty: false,
            written,
        });
        self.session_of.insert(id, number);
        if self.sessions[number].is_draining() {
            // Only a restored session starts out draining, and the rollouts' rows already reflect that.
            self.dispatch.classes[class].draining += 1;
        } else {
            self.follow_draining(class, was_draining);
        }
        if self.sessions[number].row.detached {
            self.count_as_polling(number);
        }
        if let Some(ready) = self.sessions[number].ready(number) {
            self.dispatch.classes[class].ready.insert(ready);
            self.mark_pending(class);
        }
        number
    }

    /// Records that a session has become detached (it has no stream and belongs to a polling worker), and counts it
    /// under the worker's name.
    pub(crate) fn count_as_polling(&mut self, number: SessionRef) {
        let session = &self.sessions[number];
        let class = &mut self.dispatch.classes[session.class];
        class.detached += 1;
        *class.polling.entry(session.row.spec.worker.clone()).or_default() += 1;
    }

    /// Returns a lower bound on the number of available jobs that a class of workers would start next and that take at
    /// most `slots` slots. Some of them may still be blocked by a limit.
    pub(crate) fn startable(&self, class: ClassRef, slots: u32) -> u64 {
        const LANES_MAX: usize = 128;
        let tenant = self.dispatch.classes[class].next_tenant(slots.into());
        let Some(tenant) = tenant.filter(|_| !self.is_stopped_by_cluster_limit(class)) else {
            return (tenant.is_some() && self.awaits_fetch(class) || self.is_slot_awaited(class, slots)).into();
        };
        let places = self.tenants[tenant].places.iter();
        let fitting = places.filter(|ready_lanes| ready_lanes.place.0 == class && ready_lanes.place.1 <= slots);
        let lanes = fitting.flat_map(|ready_lanes| ready_lanes.lanes.keys()).take(LANES_MAX);
        lanes
            .map(|(_, lane)| self.dispatch.lanes[*lane].available() as u64)
            .sum()
    }

    /// Returns the table position of the class of worker sessions that `what` describes. If there is none, creates the
    /// class and matches it against every route and lane.
    fn class_number(&mut self, what: &WorkerClass) -> ClassRef {
        if let Some(number) = self.dispatch.class_of.get(what) {
            return *number;
        }
        let what = Arc::new(what.clone());
        let number = self.dispatch.classes.insert(Class::new(Arc::clone(&what), 0));
        self.dispatch.classes[number].fleet =
            self.dispatch
                .fleets
                .join(FleetKey::of(&what), number, &mut self.meta.next_fleet, &mut self.timers);
        self.dispatch.routes.add_class(number, &what);
        self.dispatch.class_of.insert(what, number);
        let lanes = self.dispatch.lanes.iter();
        let matching = lanes.filter(|(_, lane)| self.dispatch.routes.get(lane.route).classes.contains(&number));
        self.match_classes(&matching.map(|(lane, _)| lane).collect::<Vec<_>>());
        number
    }

    /// Starts offering a lane's jobs to the workers of `class`.
    pub(super) fn serve_lane(&mut self, class: ClassRef, number: LaneRef) {
        let lane = &mut self.dispatch.lanes[number];
        lane.classes.push(class);
        let (tenant, lane_state, slots, line) = (lane.tenant, lane.state, lane.slots, lane.line);
        let Some(turn) = lane.head else { return };
        self.compete(tenant, class, true);
        match lane_state {
            LaneState::Ready => self.move_head(class, number, None, Some(turn)),
            LaneState::Parked(gate) => {
                self.dispatch.gates[gate]
                    .wait_list
                    .insert((class, slots, line), turn, number);
                if !self.is_closed(gate) {
                    // The new class may not serve the lanes that represent the wait list.
                    self.unpark(number);
                }
            }
            LaneState::ExceedsBurst(_) => {}
        }
    }

    /// Removes a worker session from its class of equivalent sessions, and removes the class if that was its last
    /// session.
    pub(crate) fn leave_class(&mut self, session: &Session) {
        let (number, worker) = (session.class, &session.row.spec.worker);
        let class = &mut self.dispatch.classes[number];
        if session.row.detached
            && let Some(sessions) = class.polling.get_mut(worker)
        {
            class.detached -= 1;
            *sessions -= 1;
            if *sessions == 0 {
                class.polling.remove(worker);
            }
        }
        let was_draining = class.is_draining();
        class.draining -= u32::from(session.is_draining());
        class.sessions -= 1;
        class.granted -= session.row.granted_total;
        if class.sessions > 0 {
            self.follow_draining(number, was_draining);
            return;
        }
        self.dispatch.pending.retain(|hot| *hot != number);
        self.dispatch.routes.drop_class(number);
        let lanes: Vec<LaneRef> = self.dispatch.lanes.iter().map(|(lane, _)| lane).collect();
        for lane in lanes {
            self.leave_lane(number, lane);
        }
        let fleet = self.dispatch.classes[number].fleet;
        let Some(class) = self.dispatch.classes.remove(number) else {
            return;
        };
        let now = self.meta.now;
        self.dispatch.fleets.leave(fleet, number, now, &mut self.timers);
        self.dispatch.class_of.remove(&class.what);
        self.entry.recheck_shut_gates = true;
        if !self.has(Feature::SafeRollouts) {
            self.hold_for_build(&class.what);
        } else if !was_draining {
            self.record_departure(&class.what);
        }
        // Workers of another build may take over the jobs that rollouts cover.
        self.match_classes(&self.lanes_in_rollouts());
    }

    /// Stops offering a lane's jobs to the workers of `class`.
    pub(super) fn leave_lane(&mut self, class: ClassRef, number: LaneRef) {
        let lane = &mut self.dispatch.lanes[number];
        let Some(at) = lane.classes.iter().position(|own| *own == class) else {
            return;
        };
        lane.classes.remove(at);
        let (tenant, lane_state, slots, line) = (lane.tenant, lane.state, lane.slots, lane.line);
        let unserved = lane.classes.is_empty();
        let Some(turn) = lane.head else { return };
        match lane_state {
            LaneState::Ready => self.move_head(class, number, Some(turn), None),
            LaneState::Parked(gate) => self.dispatch.gates[gate]
                .wait_list
                .remove((class, slots, line), turn, number),
            LaneState::ExceedsBurst(_) => {}
        }
        if unserved && matches!(lane_state, LaneState::Parked(_)) {
            self.set_lane_state(number, LaneState::Ready);
        }
        self.stop_competing(tenant, class);
    }

    /// Modifies a worker session, and updates its position among the sessions of its class that have free slots.
    pub(crate) fn change_session(&mut self, number: SessionRef, change: impl FnOnce(&mut Session)) {
        let session = &mut self.sessions[number];
        let class = session.class;
        let (before, was_draining) = (session.ready(number), session.is_draining());
        change(session);
        let (after, is_draining) = (session.ready(number), session.is_draining());
        if before != after {
            let ready = &mut self.dispatch.classes[class].ready;
            if let Some(before) = before {
                ready.remove(&before);
            }
            if let Some(after) = after {
                ready.insert(after);
            }
        }
        if is_draining != was_draining {
            self.count_draining(class, if is_draining { 1 } else { -1 });
        }
        self.mark_pending(class);
        self.mark_session(number);
    }

    fn count_draining(&mut self, number: ClassRef, change: i32) {
        let class = &mut self.dispatch.classes[number];
        let was_draining = class.is_draining();
        class.draining = class.draining.saturating_add_signed(change);
        self.follow_draining(number, was_draining);
    }

    /// Consumes a session's free slots for a new lease. Returns the session's id and the index of the lease in the
    /// session's list.
    pub(super) fn use_credit(&mut self, number: SessionRef, job: JobRef, slots: u32) -> (SessionId, u32) {
        self.change_session(number, |session| {
            session.row.granted_total += u64::from(slots);
            session.held += u64::from(slots);
        });
        let session = &mut self.sessions[number];
        self.dispatch.classes[session.class].granted += u64::from(slots);
        session.leases.push(job);
        (session.row.spec.session, session.leases.len() as u32 - 1)
    }

    /// Removes the lease at `position` from a session's list, and frees its slots.
    pub(super) fn remove_lease(&mut self, number: SessionRef, position: u32, slots: u32) {
        let session = &mut self.sessions[number];
        session.held -= u64::from(slots);
        session.leases.swap_remove(position as usize);
        if let Some(moved) = session.leases.get(position as usize).copied()
            && let Some(other) = &mut self.jobs[moved].run
        {
            other.held = position;
        }
    }

    /// Moves a running job's lease to another session of the same class, which leaves limits and shares unchanged.
    pub(crate) fn move_lease(&mut self, job: JobRef, to: SessionRef) {
        let slots = self.dispatch.lanes[self.jobs[job].lane].slots;
        let Some(run) = &mut self.jobs[job].run else { return };
        let (from, position) = (run.session, run.held);
        let session = &mut self.sessions[to];
        (run.session, run.holder, run.held) = (to, session.row.spec.session, session.leases.len() as u32);
        session.leases.push(job);
        session.held += u64::from(slots);
        self.remove_lease(from, position, slots);
        self.mark_job(job);
    }
}
