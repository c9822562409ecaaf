//! Keeps the front of each ordered list in memory: the lanes, the ordering keys and the timers that are due.

use serde::{Deserialize, Serialize};

use super::key::{self, SortKey, TimerList, TimerSet};
use super::record::RecordId;
use super::required;
use super::store::{ColdError, Direction};
use crate::collections::refs::{JobRef, LaneRef, OrderRef};
use crate::core::Core;
use crate::jobs::job::Priority;
use crate::jobs::timer::replicated;
use crate::protocol::ids::{Millis, TenantId, Timestamp};

/// The maximum number of jobs that are loaded from a list at once.
const BATCH_MAX: usize = 256;
/// The number of jobs that all lists of one kind load together, so that batches are smaller if there are many lists.
const ALL_BATCHES_MAX: usize = 8_192;
/// A batch ends early once its size exceeds this many bytes for each job that it may contain.
const BYTES_PER_JOB: u64 = 2 << 10;
/// The maximum number of lists that wait to be read ahead.
const UPCOMING_MAX: usize = 64;
/// The minimum time after the present up to which a scan looks for the next timer.
const LOOKAHEAD_MIN: Millis = 10_000;

/// The number of cold entries in an ordered list, and their bounds. The bounds let a scan skip deleted entries, and
/// often make it unnecessary.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct ColdList {
    pub(crate) len: u64,
    /// No cold entry is smaller.
    lower: SortKey,
    /// No cold entry is greater.
    upper: SortKey,
}

impl ColdList {
    pub(super) fn insert(&mut self, at: SortKey) {
        (self.lower, self.upper) = match self.len {
            0 => (at, at),
            _ => (self.lower.min(at), self.upper.max(at)),
        };
        self.len += 1;
    }

    /// Returns a lower bound of the entries, or `None` if the list is empty.
    pub(crate) fn lower(&self) -> Option<SortKey> {
        (self.len > 0).then_some(self.lower)
    }

    pub(super) fn covers(&self, at: SortKey) -> bool {
        (self.lower..=self.upper).contains(&at)
    }

    /// Returns the number of cold entries before the resident entry `at`, if the bounds determine it.
    pub(crate) fn before(&self, at: SortKey) -> Option<u64> {
        if self.len == 0 || at <= self.lower {
            return Some(0);
        }
        (at >= self.upper).then_some(self.len)
    }

    /// Returns whether a cold entry may come before the list's first resident entry.
    fn may_precede(&self, first: Option<SortKey>) -> bool {
        self.before(first.unwrap_or(SortKey::MAX)) != Some(0)
    }
}

#[derive(Clone, Copy, Debug)]
enum ListId {
    Lane(LaneRef, Priority),
    Order(OrderRef),
    Timers(TimerList),
}

impl Core {
    /// Returns the number of jobs to load from one of `lists` lists. A list with a large part of the cold jobs gets a large
    /// batch, however many short lists there are.
    fn batch_size(&self, list: &ColdList, lists: usize) -> usize {
        let by_share = ALL_BATCHES_MAX as u64 * list.len / self.cold.totals.jobs.total().max(1);
        (ALL_BATCHES_MAX / lists.max(1))
            .max(by_share as usize)
            .clamp(1, BATCH_MAX)
    }

    /// Loads the next jobs of a lane and priority if one of them may be first. Called after a job has left the lane.
    pub(crate) fn load_lane_front(&mut self, number: LaneRef, priority: Priority) {
        let lane = &self.dispatch.lanes()[number];
        if let Some(cold) = &lane.cold
            && cold.levels[priority as usize].may_precede(lane.first_of(priority).map(SortKey::from))
        {
            let prefix = key::lane(cold.number, priority);
            self.load_front(
                ListId::Lane(number, priority),
                prefix,
                self.batch_size(&cold.levels[priority as usize], self.cold.lanes.len()),
            );
        }
    }

    /// Returns the job that starts next in a lane, and loads it if it is cold.
    pub(crate) fn load_next_job(&mut self, number: LaneRef, aging: Millis) -> Option<JobRef> {
        if self.dispatch.lanes()[number].cold.is_some() {
            self.load_lane_front(number, self.dispatch.lanes()[number].next(aging)?.1);
        }
        self.dispatch.lanes()[number].first(aging).map(|(_, job)| job)
    }

    /// Loads the next jobs of an ordering key if one of them may be first. Called after a job has left the key.
    pub(crate) fn load_order_front(&mut self, order: OrderRef) {
        if self.order_head_may_be_cold(order)
            && let Some(list) = &self.orders[order].cold
        {
            // While the queue has other available jobs, the key's later jobs will not start for a long time.
            let rivals = self.queues[self.orders[order].queue].live.available as usize;
            self.load_front(
                ListId::Order(order),
                self.order_prefix(order),
                self.batch_size(list, self.orders.len().max(rivals)),
            );
        }
    }

    /// Loads the first job of an ordering key that may have just entered memory.
    pub(crate) fn load_order_head(&mut self, order: OrderRef) {
        if self.order_head_may_be_cold(order) {
            self.load_front(ListId::Order(order), self.order_prefix(order), 1);
        }
    }

    fn order_head_may_be_cold(&self, order: OrderRef) -> bool {
        let order = &self.orders[order];
        (order.cold.as_ref()).is_some_and(|cold| cold.may_precede(order.line.first().map(SortKey::from)))
    }

    /// Loads jobs until the owner's first timer of each set is resident, unless that timer is not due.
    pub(crate) fn load_due_timers(&mut self, owner: TenantId) {
        if self.cold.is_empty() {
            return;
        }
        for id in TimerSet::ALL.map(|set| (owner, set)) {
            if let Some(list) = self.due_timer_list(id)
                && list.may_precede(self.first_resident_timer(id))
            {
                let max = self.batch_size(&list, self.cold.timers.lists.len());
                self.load_front(ListId::Timers(id), key::timers(id), max);
            }
        }
    }

    /// Returns whether one of the owner's cold timers is due. Corrects bounds that are too early, but loads no job.
    pub(crate) fn has_due_cold_timer(&mut self, owner: TenantId) -> bool {
        TimerSet::ALL.map(|set| (owner, set)).into_iter().any(|id| {
            if self.due_timer_list(id).is_some() && !self.cold.timers.lists[&id].is_exact {
                self.load_front(ListId::Timers(id), key::timers(id), 0);
                let is_due = self.due_timer_list(id).is_some();
                self.cold.timers.change(id, |list| list.is_exact = is_due);
            }
            self.due_timer_list(id).is_some()
        })
    }

    /// Returns a list of timers if its lower bound is due.
    fn due_timer_list(&self, id: TimerList) -> Option<ColdList> {
        self.cold
            .timers
            .entries(id)
            .filter(|list| self.due_time(id.1, list.lower) <= self.meta.now)
    }

    fn due_time(&self, set: TimerSet, timer: SortKey) -> Timestamp {
        if set.is_wall_clock() {
            replicated(timer.0, self.meta.clock_offset)
        } else {
            timer.0
        }
    }

    fn first_resident_timer(&self, (owner, set): TimerList) -> Option<SortKey> {
        let clock = usize::from(set.is_wall_clock());
        match set {
            TimerSet::Job | TimerSet::JobWallClock => {
                self.timers.queues[clock].first_of(owner).copied().map(SortKey::from)
            }
            TimerSet::Deadline => self.long.deadlines.first_of(owner).copied().map(SortKey::from),
            TimerSet::Step | TimerSet::StepWallClock => {
                let &(at, (job, ..)) = self.steps.timers()[clock].first_of(owner)?;
                Some(SortKey::of_step(at, job))
            }
        }
    }

    fn cold_list(&self, id: ListId) -> Option<ColdList> {
        let list = match id {
            ListId::Lane(lane, priority) => self.dispatch.lanes()[lane].cold.as_ref()?.levels[priority as usize],
            ListId::Order(order) => **self.orders[order].cold.as_ref()?,
            ListId::Timers(id) => self.cold.timers.entries(id)?,
        };
        (list.len > 0).then_some(list)
    }

    fn raise_bound(&mut self, id: ListId, lower: SortKey) {
        let list = match id {
            ListId::Lane(lane, priority) => self
                .dispatch
                .cold_lane_mut(lane)
                .as_mut()
                .map(|cold| &mut cold.levels[priority as usize]),
            ListId::Order(order) => self.orders[order].cold.as_deref_mut(),
            ListId::Timers(id) => {
                return self
                    .cold
                    .timers
                    .change(id, |list| (list.entries.lower, list.is_exact) = (lower, false));
            }
        };
        if let Some(list) = list {
            list.lower = lower;
        }
    }

    /// Returns the position at which a scan of a list ends. Finished jobs can leave millions of deleted expiries in the
    /// future, and a scan has to step over each. A scan of timers therefore looks only as far ahead as the last load is
    /// in the past, so that the search for a distant timer takes a logarithmic number of ticks.
    fn scan_end(&mut self, id: ListId, list: &ColdList) -> SortKey {
        let ListId::Timers(id @ (_, set)) = id else {
            return list.upper;
        };
        let now = self.meta.now;
        let since = self
            .cold
            .timers
            .lists
            .get_mut(&id)
            .map_or(now, |list| *list.searched_since.get_or_insert(now));
        let lookahead = now.saturating_sub(since).max(LOOKAHEAD_MIN);
        let offset = if set.is_wall_clock() { self.meta.clock_offset } else { 0 };
        let end = SortKey::new(now.saturating_add_signed(offset).saturating_add(lookahead), 0);
        end.min(list.upper)
    }

    /// Loads up to `max` jobs from the front of a list, but no timers that are not due, and raises the list's lower
    /// bound.
    fn load_front(&mut self, id: ListId, prefix: Vec<u8>, max: usize) {
        let Some(list) = self.cold_list(id) else {
            return;
        };
        let end = self.scan_end(id, &list);
        // One more entry is read, because it is the new lower bound. If there is none up to `end`, then `end` is the bound.
        let (mut positions, ids) = required(self.read_front(&list, prefix.clone(), end, max + 1));
        let is_due = |at: &SortKey| !matches!(id, ListId::Timers((_, set)) if self.due_time(set, *at) > self.meta.now);
        let due = positions.partition_point(is_due);
        if positions.len() <= max && end < list.upper {
            positions.push(end);
        }
        let (mut records, mut bytes) = (Vec::new(), 0);
        for record in self.cold.store.records(&ids[..due.min(max)]).map(required) {
            bytes += record.size();
            records.push(record);
            if bytes > max as u64 * BYTES_PER_JOB {
                break;
            }
        }
        if (2..due).contains(&records.len()) && self.cold.upcoming.len() < UPCOMING_MAX {
            let rest = key::between(prefix, positions[records.len()], end);
            self.cold.upcoming.push((rest, records.len()));
        }
        if let ListId::Timers(id) = id
            && !records.is_empty()
        {
            self.cold
                .timers
                .change(id, |list| list.searched_since = Some(self.meta.now));
        }
        let mut records = records.into_iter();
        for at in positions {
            self.raise_bound(id, at);
            let Some(record) = records.next() else { return };
            // The first job of an ordering key may have been loaded together with an earlier job of this batch.
            if self.resident_number(record.row.spec.id).is_none() {
                self.load(record);
            }
        }
    }

    /// Reads the first `max` entries of a list that are not after `end`.
    fn read_front(
        &self,
        list: &ColdList,
        prefix: Vec<u8>,
        end: SortKey,
        max: usize,
    ) -> Result<(Vec<SortKey>, Vec<RecordId>), ColdError> {
        let store = &self.cold.store;
        let entries = store.scan(key::between(prefix, list.lower, end), Direction::Ascending);
        let incomplete = || store.corrupt(format!("an index has fewer entries than its summary {list:?}"));
        let read = |entry: Result<(Vec<u8>, Vec<u8>), ColdError>| {
            let (key, value) = entry?;
            Ok((
                SortKey::of_entry(&key).ok_or_else(incomplete)?,
                store.decode::<RecordId>(&value)?,
            ))
        };
        let wanted = list.len.min(max as u64) as usize;
        let (positions, ids): (Vec<_>, Vec<_>) = entries.take(wanted).map(read).collect::<Result<_, _>>()?;
        if positions.len() < wanted && end == list.upper {
            return Err(incomplete());
        }
        Ok((positions, ids))
    }
}
