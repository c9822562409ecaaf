//! Verifies the limiters' lists of lanes and their bookings.

use std::collections::{BTreeMap, BTreeSet};

use crate::check::{holds, same};
use crate::collections::refs::{GateRef, LaneRef};
use crate::core::Core;
use crate::dispatch::lane::{LaneState, Turn};

impl Core {
    pub(in crate::dispatch) fn check_overtaking(&self) -> Result<(), String> {
        let gates = &self.dispatch.gates;
        let mut heads: BTreeMap<GateRef, BTreeSet<(Turn, LaneRef)>> = BTreeMap::new();
        for (number, lane) in self.dispatch.lanes.iter() {
            for (gate, _) in self.gates_of(lane).filter(|(gate, _)| gates[*gate].lists_heads()) {
                heads.entry(gate).or_default().extend(lane.head.zip(Some(number)));
            }
        }
        for (number, gate) in gates.slab.iter() {
            let listed = gate.heads.iter().map(|(turn, lane)| (*turn, *lane)).collect();
            same(
                "the lanes of a limiter",
                listed,
                heads.remove(&number).unwrap_or_default(),
            )?;
            let is_limited = gate.lanes > 0 && (gate.is_member() || !gate.limit.is_none());
            holds(is_limited || gate.overtaking.is_none(), || {
                format!("{:?} records an overtaking start, but limits nothing", gate.key)
            })?;
            let is_booked = gates.booked.contains(&number);
            same("whether a limiter is booked", is_booked, gate.booking().is_some())?;
            let is_useful = |booked: LaneRef| {
                let lane = &self.dispatch.lanes[booked];
                self.is_startable(booked)
                    && (lane.state != LaneState::Parked(number) || self.is_closed_to(number, lane))
            };
            let has_user = self.booked_lane(number).is_some_and(is_useful) || !gate.polls().is_empty();
            holds(!is_booked || has_user, || {
                format!("{:?} is booked for a job that cannot use it", gate.key)
            })?;
        }
        Ok(())
    }
}
