//! Divides a tenant's fair share of the workers among its queues.
//!
//! Each weighted queue is a *line*, and all other queues share the common line. Lines use fair-queueing start tags in
//! the same way as tenants do. A tenant without queue weights has only the common line and pays nothing for this
//! feature.
//!
//! The tags of lines are reset when the tenant stops competing in the fleet. Usage beyond an attempt's charge is
//! charged to its line in full, even if the line was idle in the meantime.

use super::fair::share_of;
use super::fleets::FleetId;
use super::lane::COMMON;
use super::tags;
use crate::collections::refs::{ClassRef, LaneRef, LineRef, QueueRef, TenantRef};
use crate::core::Core;
use crate::protocol::ids::{Millis, Name};
use crate::protocol::query::LiveCounts;
use crate::storage::row::LineRow;

/// The fair-share weight of all of a tenant's unweighted queues together (the common line).
pub(crate) const COMMON_WEIGHT: u32 = 100;

impl Core {
    /// Returns the fair-share group (line) of a queue's jobs: the queue itself if it has a weight, or else the common
    /// line of all unweighted queues.
    pub(crate) fn line_of(&self, queue: QueueRef) -> LineRef {
        if self.queues[queue].weight == 0 {
            COMMON
        } else {
            queue.into()
        }
    }

    /// Returns the name of the weighted queue that `line` stands for, or an empty string for the common line of all
    /// unweighted queues.
    fn line_name(&self, line: LineRef) -> &str {
        line.queue().map_or("", |queue| &self.queues[queue].name)
    }

    pub(crate) fn line_weight(&self, line: LineRef) -> u32 {
        line.queue().map_or(COMMON_WEIGHT, |queue| self.queues[queue].weight)
    }

    /// Returns the fair-queueing start tag of the next job in a line (a weighted queue, or all unweighted queues
    /// together).
    fn line_tag(&self, tenant: TenantRef, line: LineRef, fleet: FleetId) -> u64 {
        let shares = &self.tenants[tenant].shares;
        let Ok(at) = shares.binary_search_by_key(&fleet, |share| share.row.fleet) else {
            return 0;
        };
        let share = &shares[at].row;
        let name = self.line_name(line);
        match share.lines.binary_search_by(|own| (*own.queue).cmp(name)) {
            Ok(at) => tags::start(share.lines[at].tag, share.lines[at].owed, share.line_time),
            Err(_) => share.line_time,
        }
    }

    /// Returns the lane from which a class of workers takes the tenant's next job, according to queue weights and job
    /// order. Considers only jobs that take at most `slots` slots.
    pub(super) fn next_lane(&self, class: ClassRef, tenant: TenantRef, slots: u64) -> Option<LaneRef> {
        let (owner, state) = (&self.tenants[tenant], &self.dispatch.classes[class]);
        let own = owner.places.iter();
        let own = own.filter(|ready_lanes| ready_lanes.place.0 == class && u64::from(ready_lanes.place.1) <= slots);
        let firsts = own.filter_map(|ready_lanes| {
            let ((turn, lane), ()) = ready_lanes.lanes.first()?;
            Some((ready_lanes.place.2, *turn, *lane))
        });
        let next = if owner.weighted.is_empty() {
            firsts.min_by_key(|(_, turn, _)| *turn)
        } else {
            // Break ties by name, because the table positions of queues can differ after a restore.
            firsts
                .min_by_key(|(line, turn, _)| (self.line_tag(tenant, *line, state.fleet), self.line_name(*line), *turn))
        };
        next.map(|(_, _, lane)| lane)
    }

    /// Returns whether `next_lane` would choose one of a tenant's lanes before another, if both were ready.
    pub(super) fn is_served_before(&self, class: ClassRef, one: LaneRef, other: LaneRef) -> bool {
        let order = |number: LaneRef| {
            let lane = &self.dispatch.lanes[number];
            let tag = self.line_tag(lane.tenant, lane.line, self.dispatch.classes[class].fleet);
            (tag, self.line_name(lane.line), lane.head)
        };
        order(one) < order(other)
    }

    /// Charges the estimated cost of a starting attempt to the fair share of its line (a weighted queue, or all
    /// unweighted queues together).
    pub(super) fn charge_line(&mut self, tenant: TenantRef, line: LineRef, fleet: FleetId, cost: Millis) {
        if self.tenants[tenant].weighted.is_empty() {
            return;
        }
        let charge = share_of(cost, self.line_weight(line));
        let name: Name = self.line_name(line).into();
        let at = self.share_at(tenant, fleet);
        let share = &mut self.tenants[tenant].shares[at].row;
        let at = match share.lines.binary_search_by(|own| own.queue.cmp(&name)) {
            Ok(at) => at,
            Err(at) => {
                let row = LineRow {
                    queue: name,
                    ..LineRow::default()
                };
                share.lines.insert(at, row);
                at
            }
        };
        let start = share.lines[at].tags().charge(share.line_time, charge);
        share.line_time = share.line_time.max(start);
        self.mark_tenant(tenant);
    }

    /// When an attempt ends, replaces the estimated cost charged to its line (a weighted queue, or all unweighted
    /// queues together) with the actual usage, if the line still has a fair-queueing tag.
    pub(super) fn settle_line(
        &mut self,
        (tenant, line): (TenantRef, LineRef),
        fleet: FleetId,
        charged: Millis,
        used: Millis,
    ) {
        if self.tenants[tenant].weighted.is_empty() {
            return;
        }
        let weight = self.line_weight(line);
        let (charge, usage) = (share_of(charged, weight), share_of(used, weight));
        let waits = self.waiting_in(tenant, line) > 0;
        let name: Name = self.line_name(line).into();
        let mut shares = self.tenants[tenant].shares.iter_mut();
        let lines = shares
            .find(|share| share.row.fleet == fleet)
            .map(|share| &mut share.row.lines);
        if let Some(own) = lines.and_then(|lines| lines.iter_mut().find(|own| own.queue == name)) {
            own.tags().settle(charge, usage, waits);
            self.mark_tenant(tenant);
        }
    }

    /// Returns the number of available jobs in a line: one weighted queue, or all of the tenant's unweighted queues
    /// together.
    pub(crate) fn waiting_in(&self, tenant: TenantRef, line: LineRef) -> u64 {
        if let Some(queue) = line.queue() {
            return self.queues[queue].live.available;
        }
        let owner = &self.tenants[tenant];
        let available = |live: &LiveCounts| live.available;
        let weighted = owner.weighted.values();
        let in_weighted: u64 = weighted.map(|queue| available(&self.queues[*queue].live)).sum();
        available(&owner.live) - in_weighted
    }

    /// Removes the fair-queueing state of a queue that no longer has a weight.
    pub(super) fn forget_line(&mut self, tenant: TenantRef, queue: &Name) {
        let owner = &mut self.tenants[tenant];
        let last = owner.weighted.is_empty();
        for share in &mut owner.shares {
            share.row.lines.retain(|line| line.queue != *queue && !last);
            if last {
                share.row.line_time = 0;
            }
        }
        self.mark_tenant(tenant);
    }
}
