//! Verifies the links, counts and queues of shared limiters.

use std::collections::{BTreeMap, BTreeSet};

use super::Rank;
use super::reserve::Reservations;
use super::serve::TURNS_MAX;
use crate::check::{holds, same};
use crate::collections::refs::GateRef;
use crate::core::Core;
use crate::storage::gate_row::SharedOrder;

impl Core {
    pub(in crate::dispatch) fn check_shared_limits(&self) -> Result<(), String> {
        holds(self.entry.turns < TURNS_MAX, || {
            "the shared limiters have not come to rest".into()
        })?;
        let gates = &self.dispatch.gates;
        for (_, lane) in self.dispatch.lanes.iter() {
            let linked = lane
                .shared
                .iter()
                .map(|limit| (gates[limit.member].key.clone(), limit.cost));
            same("the shared limits of a lane", linked.collect(), self.member_keys(lane))?;
            for limit in &lane.shared {
                same(
                    "a member's limiter",
                    gates[limit.member].sharing().limiter,
                    limit.limiter,
                )?;
            }
        }
        let mut queues: BTreeMap<GateRef, [BTreeSet<Rank>; 2]> = BTreeMap::new();
        let mut reservations: BTreeMap<GateRef, Reservations> = BTreeMap::new();
        for (number, gate) in gates.slab.iter().filter(|(_, gate)| gate.is_member()) {
            let (sharing, ranks) = (gate.sharing(), gate.shut_for.map(|_| self.ranks_of(number)));
            same(
                "the key of a limiter",
                &gates[sharing.limiter].key,
                &gate.key.of_limiter(),
            )?;
            same("the ranks of a member", sharing.ranks, ranks)?;
            same(
                "the reservation of a member",
                sharing.entry,
                self.reservation_entry(number),
            )?;
            if let Some(entry) = sharing.entry {
                holds(gate.lanes > 0, || {
                    format!("the idle member {:?} has a reservation", gate.key)
                })?;
                reservations.entry(sharing.limiter).or_default().add(entry);
            }
            same("whether a member is idle", sharing.order.timer != 0, gate.lanes == 0)?;
            for (queue, rank) in queues
                .entry(sharing.limiter)
                .or_default()
                .iter_mut()
                .zip(ranks.into_iter().flatten())
            {
                queue.insert(rank);
            }
        }
        let mut open = BTreeSet::new();
        for (number, gate) in gates.slab.iter().filter(|(_, gate)| gate.is_shared_limiter()) {
            let (sharing, order) = (gate.sharing(), gate.sharing().order);
            same(
                "the queue of a limiter",
                &sharing.queue,
                &queues.remove(&number).unwrap_or_default(),
            )?;
            same(
                "the reservations of a limiter",
                &sharing.reservations,
                &reservations.remove(&number).unwrap_or_default(),
            )?;
            holds(
                sharing.queued() > 0 || (gate.shut_until, order.timer, order.skips) == (0, 0, false),
                || format!("the shared limiter {:?} is waiting, but has no queue", gate.key),
            )?;
            same(
                "the jobs on a limiter's routes",
                sharing.routes.values().sum(),
                gate.waiting,
            )?;
            holds(gate.lanes > 0 || order == SharedOrder::INITIAL, || {
                format!("the shared limiter {:?} has an order, but no members", gate.key)
            })?;
            if sharing.queued() > 0 && !self.is_closed(number) {
                open.insert(&gate.key);
            }
        }
        let shared = gates.slab.iter().filter(|(_, gate)| gate.sharing.is_some());
        same(
            "shared limiters and members",
            gates.shared_count as usize,
            shared.count(),
        )?;
        let mut listed: Vec<_> = gates.open.due.keys().chain(gates.open.stalled.keys()).collect();
        listed.sort_unstable();
        same("open shared limiters", listed, open.into_iter().collect())
    }
}
