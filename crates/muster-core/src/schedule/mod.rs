//! Schedules, which create recurring jobs.
//!
//! The state stores each schedule's next tick (scheduled time) as a timestamp. When it is due, the leader proposes the
//! ticks to run and the following tick ([`ScheduleCommand::Advance`]), and the same entry creates the jobs. The core
//! never evaluates cron patterns or time zones.

mod apply;
mod command;
mod row;
#[cfg(test)]
mod tests;
mod tick;

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;
use std::sync::Arc;

pub use command::{Advance, ScheduleCommand};
pub use row::{
    CalendarRow, CatchUp, Cause, Day, FinishedRun, LATE, NEVER, Overlap, SCHEDULE_KEY, SCHEDULED_FOR_KEY, ScheduleId,
    ScheduleRow, ScheduleSpec, ScheduledRun, TickOutcome, TickRecord, TicksRow, Timing, instant_text, scheduled_job,
};

use crate::check::{holds, same};
use crate::collections::timer_queue::TimerQueue;
use crate::core::Core;
use crate::jobs::job::{JobSpec, Origin};
use crate::jobs::timer::replicated;
use crate::memory::TenantTotals;
use crate::protocol::ids::{Name, TenantId, Timestamp};
use crate::storage::row::{Changes, Row};
use crate::storage::rows::Rows;

/// All schedules, and the calendars of days that they skip.
#[derive(Debug, Default)]
pub(crate) struct Schedules {
    pub(crate) rows: Rows<ScheduleRow>,
    pub(crate) ticks: Rows<TicksRow>,
    pub(crate) calendars: Rows<CalendarRow>,
    names: BTreeMap<(TenantId, Name), ScheduleId>,
    /// The wall-clock time at which the leader must next process each schedule.
    due: TimerQueue<(Timestamp, ScheduleId)>,
    /// The number and memory usage of each tenant's schedules.
    pub(crate) owned: Owned,
}

/// The number and memory usage of schedules, by tenant.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Owned {
    counts: TenantTotals,
    pub(crate) memory: TenantTotals,
    /// The memory of the runs that are waiting to be enqueued.
    pub(crate) waiting: TenantTotals,
}

impl Owned {
    fn add(&mut self, row: &ScheduleRow) {
        self.counts.add(row.tenant, 1);
        self.memory.add(row.tenant, memory(&row.spec));
    }

    fn remove(&mut self, row: &ScheduleRow) {
        self.counts.remove(row.tenant, 1);
        self.memory.remove(row.tenant, memory(&row.spec));
    }

    /// Records that the number of a schedule's waiting runs has changed.
    fn count_waiting(&mut self, row: &ScheduleRow, before: usize, after: usize) {
        if before != after {
            self.waiting.add(row.tenant, after as u64 * RUN_MEMORY);
            self.waiting.remove(row.tenant, before as u64 * RUN_MEMORY);
        }
    }

    fn count_of(&self, tenant: TenantId) -> u64 {
        self.counts.of(tenant)
    }
}

fn memory(spec: &ScheduleSpec) -> u64 {
    SCHEDULE_MEMORY + spec.job.bytes()
}

/// The memory overhead in bytes of a schedule and its records of recent runs, excluding the bytes of its job, as
/// measured by `examples/schedule_speed`.
const SCHEDULE_MEMORY: u64 = 2_048;
/// The memory of a waiting run in bytes.
const RUN_MEMORY: u64 = 32;

/// A schedule's definition and its progress, as returned by queries.
#[derive(Clone, Debug)]
pub struct ScheduleView {
    /// The schedule's definition.
    pub row: ScheduleRow,
    /// The schedule's progress: its next scheduled time, its waiting and unfinished runs, and its recent outcomes.
    pub ticks: TicksRow,
}

/// A schedule that is due, with the data that the leader needs to compute which scheduled times to run and which comes
/// next.
#[derive(Clone, Debug)]
pub struct DueSchedule {
    /// The schedule's definition.
    pub row: ScheduleRow,
    /// The time up to which the schedule's ticks (scheduled times) have been processed.
    pub done: Timestamp,
    /// The next scheduled time as previously computed, or 0 if it has not been computed.
    pub next: Timestamp,
    /// The days of each calendar that the schedule excludes.
    pub except: Vec<Arc<[Day]>>,
}

impl Schedules {
    pub(crate) fn changes_len(&self) -> usize {
        self.rows.changes_len() + self.ticks.changes_len() + self.calendars.changes_len()
    }

    pub(crate) fn take_changes(&mut self, changes: &mut Changes) {
        self.rows.take_changes(changes);
        self.ticks.take_changes(changes);
        self.calendars.take_changes(changes);
    }

    /// Returns all schedules, their progress and all calendars as stored rows.
    pub(crate) fn stored(&self) -> impl Iterator<Item = Row> + '_ {
        self.rows.rows().chain(self.ticks.rows()).chain(self.calendars.rows())
    }

    /// Builds the indexes of schedules by name, due time and tenant after all rows have been restored.
    pub(crate) fn index(&mut self) -> Result<(), String> {
        for row in self.rows.iter() {
            let Some(ticks) = self.ticks.get(&row.id) else {
                return Err(format!("schedule {} has no ticks", row.id));
            };
            if self.names.insert((row.tenant, row.name.clone()), row.id).is_some() {
                return Err(format!(
                    "two schedules of tenant {} are named {:?}",
                    row.tenant.0, row.name
                ));
            }
            reschedule(&mut self.due, row, NEVER, ticks.due);
            self.owned.add(row);
            self.owned.count_waiting(row, 0, ticks.waiting.len());
        }
        if self.ticks.len() != self.rows.len() {
            return Err("there are ticks without a schedule".to_owned());
        }
        Ok(())
    }

    fn id(&self, tenant: TenantId, name: &Name) -> Option<ScheduleId> {
        self.names.get(&(tenant, name.clone())).copied()
    }

    /// Returns the ids of a tenant's schedules in order of name, starting after `after`.
    fn of_tenant(&self, tenant: TenantId, after: &Name) -> impl Iterator<Item = ScheduleId> + '_ {
        let from = Bound::Excluded((tenant, after.clone()));
        let all = self.names.range((from, Bound::Unbounded));
        all.take_while(move |((owner, _), _)| *owner == tenant)
            .map(|(_, id)| *id)
    }

    /// Modifies a schedule's definition and its progress, and updates the index of due times.
    fn change<T>(&mut self, id: ScheduleId, change: impl FnOnce(&mut ScheduleRow, &mut TicksRow) -> T) -> Option<T> {
        let before = self.ticks.get(&id)?.due;
        let result = self
            .rows
            .change(&id, |row| self.ticks.change(&id, |ticks| change(row, ticks)))?;
        reschedule(&mut self.due, self.rows.get(&id)?, before, self.ticks.get(&id)?.due);
        result
    }

    /// Modifies a schedule's progress (its next scheduled time and its runs) but not its definition, and updates the
    /// index of due times.
    fn change_ticks<T>(&mut self, id: ScheduleId, change: impl FnOnce(&ScheduleRow, &mut TicksRow) -> T) -> Option<T> {
        let row = self.rows.get(&id)?;
        self.ticks.change(&id, |ticks| {
            let (before, waiting) = (ticks.due, ticks.waiting.len());
            let result = change(row, ticks);
            reschedule(&mut self.due, row, before, ticks.due);
            self.owned.count_waiting(row, waiting, ticks.waiting.len());
            result
        })
    }
}

/// Moves a schedule in the index of due times. A schedule that is `NEVER` due has no entry.
fn reschedule(index: &mut TimerQueue<(Timestamp, ScheduleId)>, row: &ScheduleRow, before: Timestamp, after: Timestamp) {
    if before == after {
        return;
    }
    index.remove(row.tenant, &(before, row.id));
    if after != NEVER {
        index.insert(row.tenant, (after, row.id));
    }
}

/// Returns the metadata that a schedule adds to each job that it creates: the schedule's name and the scheduled time.
pub(crate) fn marks(schedule: Name, instant: Name) -> [(Name, Name); 2] {
    [(SCHEDULE_KEY.into(), schedule), (SCHEDULED_FOR_KEY.into(), instant)]
}

impl JobSpec {
    /// Returns the name of the schedule that created the job, and the formatted time for which it was scheduled.
    pub fn scheduled_by(&self) -> Option<(&str, &str)> {
        let made = self.origin == Origin::Schedule;
        self.run_of().filter(|_| made)
    }

    /// Returns the schedule's name and the formatted scheduled time if a schedule created the job. Unlike
    /// [`Self::scheduled_by`], it also covers the redrive of such a job.
    pub(crate) fn run_of(&self) -> Option<(&str, &str)> {
        let is_run = matches!(self.origin, Origin::Schedule | Origin::Redrive);
        is_run.then(|| {
            Some((
                self.metadata_value(SCHEDULE_KEY)?,
                self.metadata_value(SCHEDULED_FOR_KEY)?,
            ))
        })?
    }
}

impl Core {
    /// Returns the cluster's wall-clock time: the replicated time plus the clock offset.
    pub fn time_of_day(&self) -> Timestamp {
        self.meta.now.saturating_add_signed(self.meta.clock_offset)
    }

    /// Returns the earliest replicated time at which the leader must process a schedule. 0 means immediately.
    pub fn next_schedule(&self) -> Option<Timestamp> {
        let at = self.schedules.due.first()?;
        Some(if at == 0 {
            0
        } else {
            replicated(at, self.meta.clock_offset)
        })
    }

    /// Returns up to `max` schedules that are due at this wall-clock time. The tenants take turns, each with
    /// its earliest schedule.
    pub fn due_schedules(&self, time_of_day: Timestamp, max: usize) -> Vec<DueSchedule> {
        let due = &self.schedules.due;
        let mut tenants: VecDeque<_> = due
            .due_owners(time_of_day)
            .take(max)
            .map(|tenant| due.of(tenant))
            .collect();
        let mut found = Vec::new();
        while found.len() < max
            && let Some(mut own) = tenants.pop_front()
        {
            if let Some((_, id)) = own.next().filter(|(at, _)| *at <= time_of_day) {
                found.extend(self.due_schedule(*id));
                tenants.push_back(own);
            }
        }
        found
    }

    fn due_schedule(&self, id: ScheduleId) -> Option<DueSchedule> {
        let (row, ticks) = (self.schedules.rows.get(&id)?, self.schedules.ticks.get(&id)?);
        Some(DueSchedule {
            except: self.days_of(row.tenant, &row.spec.except),
            row: row.clone(),
            done: ticks.done,
            next: ticks.next,
        })
    }

    /// Returns the days that each of the tenant's calendars in `calendars` excludes from schedules, omitting calendars
    /// that do not exist.
    pub fn days_of(&self, tenant: TenantId, calendars: &[Name]) -> Vec<Arc<[Day]>> {
        let found = calendars
            .iter()
            .filter_map(|name| self.schedules.calendars.get(&(tenant, name.clone())));
        found.map(|calendar| Arc::clone(&calendar.days)).collect()
    }

    /// Returns the version of the active time zone database. It is empty until the first schedule exists.
    pub fn zone_rules(&self) -> &Name {
        &self.meta.zone_rules
    }

    /// Returns the number of schedules.
    pub fn schedules(&self) -> usize {
        self.schedules.rows.len()
    }

    /// Returns a tenant's schedule with this name.
    pub fn schedule(&self, tenant: TenantId, name: &Name) -> Option<ScheduleView> {
        self.schedule_view(self.schedules.id(tenant, name)?)
    }

    /// Returns up to `max` of a tenant's schedules in order of name, starting after `name`.
    pub fn schedules_after(&self, tenant: TenantId, name: &Name, max: usize) -> Vec<ScheduleView> {
        let ids = self.schedules.of_tenant(tenant, name).take(max);
        ids.filter_map(|id| self.schedule_view(id)).collect()
    }

    fn schedule_view(&self, id: ScheduleId) -> Option<ScheduleView> {
        Some(ScheduleView {
            row: self.schedules.rows.get(&id)?.clone(),
            ticks: self.schedules.ticks.get(&id)?.clone(),
        })
    }

    /// Returns a tenant's calendars (named sets of days that schedules skip) in order of name.
    pub fn calendars(&self, tenant: TenantId) -> Vec<CalendarRow> {
        let from = (tenant, Name::from(""));
        let all = self.schedules.calendars.after(Some(from));
        all.take_while(|row| row.tenant == tenant).cloned().collect()
    }

    pub(crate) fn check_schedules(&self) -> Result<(), String> {
        let schedules = &self.schedules;
        let mut rebuilt = Schedules::default();
        for (row, ticks) in schedules.rows.iter().zip(schedules.ticks.iter()) {
            let id = row.id;
            same("schedule and its ticks", id, ticks.id)?;
            rebuilt.names.insert((row.tenant, row.name.clone()), id);
            reschedule(&mut rebuilt.due, row, NEVER, ticks.due);
            rebuilt.owned.add(row);
            rebuilt.owned.count_waiting(row, 0, ticks.waiting.len());
            holds(self.tenant_name(row.tenant).is_some(), || {
                format!("schedule {id} has no owner")
            })?;
            let ahead = ticks.next == 0 || ticks.next > ticks.done;
            holds(ahead, || {
                format!("schedule {id} moved backwards: {} after {}", ticks.next, ticks.done)
            })?;
            for run in &ticks.live {
                holds(self.is_live(run.job), || {
                    format!("job {} of schedule {id} has already finished", run.job)
                })?;
            }
            let stuck = !ticks.waiting.is_empty() && ticks.live.is_empty() && ticks.due == NEVER;
            holds(!stuck, || format!("runs of schedule {id} are waiting without a cause"))?;
            holds(ticks.records.len() <= tick::RECORDS_MAX, || {
                format!("schedule {id} retains too many ticks")
            })?;
            for name in &row.spec.except {
                let exists = schedules.calendars.contains(&(row.tenant, name.clone()));
                holds(exists, || {
                    format!("schedule {id} refers to calendar {name:?}, which does not exist")
                })?;
            }
        }
        same("schedules of tenants", &schedules.owned, &rebuilt.owned)?;
        same("schedules by name", &schedules.names, &rebuilt.names)?;
        same("due schedules", &schedules.due, &rebuilt.due)
    }
}
