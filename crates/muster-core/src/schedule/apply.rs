//! Applies the commands that manage schedules.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use super::row::{CalendarRow, Cause, Day, ScheduleId, ScheduleRow, ScheduleSpec, ScheduledRun, TickOutcome, TicksRow};
use super::tick::record;
use super::{NEVER, Overlap, ScheduleCommand, Timing, scheduled_job};
use crate::apply::out_of_range;
use crate::collections::refs::TenantRef;
use crate::core::Core;
use crate::level::Feature;
use crate::memory::{Claim, Demand};
use crate::protocol::hash::{Effect, digest, text};
use crate::protocol::ids::{Millis, Name, TenantId, Timestamp};
use crate::protocol::reply::{Refusal, Reply};
use crate::ranges::{BACKFILL_MAX, CALENDAR_DAYS_MAX, CALENDARS_MAX, SCHEDULES_DEFAULT};
use crate::storage::stored_text::worded;
use crate::tenants::pauses::PauseTarget;
use crate::tenants::quota::{Excess, QuotaBound};

/// If the cluster's clock is set back by more than this, the old time is assumed to have been wrong, and schedules
/// continue from the new time, as in cron. After a smaller change, schedules wait until the clock has caught up, so
/// that no scheduled time runs twice.
const SET_BACK_MAX: Millis = 3 * 3_600_000;

impl Core {
    pub(crate) fn schedule_command(&mut self, command: ScheduleCommand) -> Result<Reply, Refusal> {
        self.needs(Feature::Schedules)?;
        match command {
            ScheduleCommand::Set { name, spec, create } => self.set_schedule(name, spec, create),
            ScheduleCommand::Delete { tenant, name } => self.delete_schedule(&tenant, &name),
            ScheduleCommand::Pause {
                tenant,
                name,
                paused,
                note,
            } => self.pause_schedule(&tenant, &name, paused.then_some(note)),
            ScheduleCommand::Trigger { tenant, name } => {
                let id = self.schedule_id(&tenant, &name)?;
                self.trigger_schedule(id)
            }
            ScheduleCommand::Backfill { tenant, name, instants } => self.backfill_schedule(&tenant, &name, &instants),
            ScheduleCommand::SetCalendar { tenant, name, days } => self.set_calendar(&tenant, name, days),
            ScheduleCommand::DeleteCalendar { tenant, name } => self.delete_calendar(&tenant, name),
            ScheduleCommand::Advance(found) => {
                for found in found {
                    self.advance_schedule(found);
                }
                Ok(Reply::Done)
            }
            ScheduleCommand::SetZones { rules } => Ok(self.set_zones(rules)),
            ScheduleCommand::StopBackfill { tenant, name } => self.stop_backfill(&tenant, &name),
        }
    }

    /// Returns the id of the named tenant.
    pub(crate) fn owner(&self, tenant: &Name) -> Result<TenantId, Refusal> {
        let number = self.tenant_number(tenant)?;
        Ok(self.tenants[number].row.id)
    }

    fn schedule_id(&self, tenant: &Name, name: &Name) -> Result<ScheduleId, Refusal> {
        let found = self.schedules.id(self.owner(tenant)?, name);
        found.ok_or_else(|| Refusal::UnknownSchedule(name.clone()))
    }

    fn set_schedule(&mut self, name: Name, spec: Arc<ScheduleSpec>, create: bool) -> Result<Reply, Refusal> {
        let owner = self.owner(&spec.job.tenant)?;
        spec.check()?;
        if let Some(missing) = spec.except.iter().find(|name| !self.has_calendar(owner, name)) {
            return Err(Refusal::UnknownCalendar(missing.clone()));
        }
        let known = self.schedules.id(owner, &name);
        let replaced = known.and_then(|id| self.schedules.rows.get(&id));
        let freed = replaced.map_or(0, |row| super::memory(&row.spec));
        self.check_memory(owner, Demand::carried(super::memory(&spec)).less(freed))?;
        match known {
            Some(_) if create => return Err(Refusal::ScheduleExists(name)),
            None if !create => return Err(Refusal::UnknownSchedule(name)),
            Some(id) => self.change_schedule(id, spec),
            None => self.create_schedule(owner, name, spec)?,
        }
        Ok(Reply::Done)
    }

    fn has_calendar(&self, tenant: TenantId, name: &Name) -> bool {
        self.schedules.calendars.contains(&(tenant, name.clone()))
    }

    fn create_schedule(&mut self, tenant: TenantId, name: Name, spec: Arc<ScheduleSpec>) -> Result<(), Refusal> {
        self.check_schedules_quota(tenant)?;
        // The id is unique because no entry creates 2^20 schedules, and a log index stays below 2^40 (see
        // `LeaseId::fence`).
        let id = (self.entry.index << 20) + self.entry.schedules;
        self.entry.schedules += 1;
        let row = ScheduleRow {
            id,
            tenant,
            name: name.clone(),
            spec,
            created_at: self.meta.now,
            revision: self.entry.index,
            paused: None,
        };
        self.effects.note(Effect::ScheduleSet, id, digest(&row));
        let ticks = TicksRow {
            id,
            done: self.time_of_day(),
            next: 0,
            due: 0,
            waiting: VecDeque::new(),
            live: Vec::new(),
            records: VecDeque::new(),
            set_back: 0,
            last_run: None,
        };
        let schedules = &mut self.schedules;
        schedules.owned.add(&row);
        schedules.due.insert(row.tenant, (0, id));
        schedules.names.insert((tenant, name), id);
        schedules.rows.insert(row);
        schedules.ticks.insert(ticks);
        Ok(())
    }

    fn check_schedules_quota(&self, tenant: TenantId) -> Result<(), Refusal> {
        let used = self.schedules.owned.count_of(tenant);
        let owner = &self.tenants[TenantRef::of(tenant)].row;
        let limit = match owner.settings.quota.schedules_max {
            0 => SCHEDULES_DEFAULT,
            set => set,
        };
        if used < u64::from(limit) {
            return Ok(());
        }
        Err(Refusal::QuotaExceeded {
            tenant: owner.name.clone(),
            excess: Excess {
                bound: QuotaBound::Schedules,
                value: used + 1,
                limit: limit.into(),
                retry_after: 0,
            },
        })
    }

    /// Replaces a schedule's definition. New timing applies from now on, but a scheduled time that is due and has not
    /// been processed yet is not lost.
    fn change_schedule(&mut self, id: ScheduleId, spec: Arc<ScheduleSpec>) {
        self.effects.note(Effect::ScheduleSet, id, digest(&spec));
        let (now, index) = (self.time_of_day(), self.entry.index);
        if let Some(row) = self.schedules.rows.get(&id).cloned() {
            self.schedules.owned.remove(&row);
            if row.spec.overlap == Overlap::Allow && spec.overlap != Overlap::Allow {
                self.track_overlapping_runs(&row);
            }
        }
        self.schedules.change(id, |row, ticks| {
            let before = std::mem::replace(&mut row.spec, spec);
            if !same_times(&before, &row.spec) {
                row.revision = index;
                let pending = ticks.next != 0 && ticks.next <= now && row.paused.is_none();
                ticks.done = ticks.done.max(if pending { ticks.next - 1 } else { now });
                ticks.next = 0;
                ticks.due = if row.paused.is_some() { NEVER } else { 0 };
            }
        });
        if let Some(row) = self.schedules.rows.get(&id) {
            self.schedules.owned.add(row);
        }
        // The new spec may allow waiting runs to overlap.
        self.run_waiting(id);
    }

    fn delete_schedule(&mut self, tenant: &Name, name: &Name) -> Result<Reply, Refusal> {
        let owner = self.owner(tenant)?;
        let schedules = &mut self.schedules;
        let Some(id) = schedules.names.remove(&(owner, name.clone())) else {
            return Ok(Reply::Done);
        };
        if let (Some(row), Some(ticks)) = (schedules.rows.remove(&id), schedules.ticks.remove(&id)) {
            schedules.due.remove(row.tenant, &(ticks.due, id));
            schedules.owned.count_waiting(&row, ticks.waiting.len(), 0);
            schedules.owned.remove(&row);
        }
        self.effects.note(Effect::ScheduleGone, id, 0);
        self.note_pause(owner, PauseTarget::Schedule, name, false);
        Ok(Reply::Done)
    }

    /// Removes all schedules and calendars of a tenant.
    pub(crate) fn forget_schedules_of(&mut self, owner: TenantId, tenant: &Name) -> Result<(), Refusal> {
        let ids: Vec<_> = self.schedules.of_tenant(owner, &"".into()).collect();
        for id in ids {
            if let Some(name) = self.schedules.rows.get(&id).map(|row| row.name.clone()) {
                self.delete_schedule(tenant, &name)?;
            }
        }
        for calendar in self.calendars(owner) {
            self.delete_calendar(tenant, calendar.name)?;
        }
        Ok(())
    }

    /// Pauses a schedule with the reason `paused`, or resumes it if `paused` is `None`. Scheduled times that fall
    /// within the pause are skipped. Manually requested runs are not affected.
    fn pause_schedule(&mut self, tenant: &Name, name: &Name, paused: Option<Name>) -> Result<Reply, Refusal> {
        let id = self.schedule_id(tenant, name)?;
        let note = paused.as_deref().map_or(0, |note| text(note) | 1);
        self.effects.note(Effect::SchedulePaused, id, note);
        self.note_pause(self.owner(tenant)?, PauseTarget::Schedule, name, paused.is_some());
        let (now, index) = (self.time_of_day(), self.entry.index);
        let first_skipped = self.schedules.change(id, |row, ticks| {
            let was = std::mem::replace(&mut row.paused, paused);
            if row.paused.is_some() {
                ticks.due = NEVER;
                return None;
            }
            was?;
            row.revision = index;
            let first = ticks.next;
            ticks.done = ticks.done.max(now);
            (ticks.next, ticks.due) = (0, 0);
            (first != 0 && first <= now).then_some(first)
        });
        if let Some(first) = first_skipped.flatten() {
            self.record_tick(id, record((first, now), 0, now, Cause::Tick, TickOutcome::Paused));
        }
        if note != 0 {
            self.drop_waiting(id, &TickOutcome::Paused);
        }
        self.run_waiting(id);
        Ok(Reply::Done)
    }

    fn trigger_schedule(&mut self, id: ScheduleId) -> Result<Reply, Refusal> {
        let live_runs = self.schedules.ticks.get(&id).map_or(0, |ticks| ticks.live.len());
        if live_runs >= BACKFILL_MAX {
            let allowed = worded!(
                self,
                "at most {BACKFILL_MAX} runs of a schedule at a time",
                "at most {BACKFILL_MAX} concurrent runs per schedule"
            );
            return Err(out_of_range("name", live_runs, &allowed));
        }
        let instant = self.time_of_day();
        let run = ScheduledRun {
            instant,
            job: scheduled_job(id, instant, self.next_nonce()),
            cause: Cause::Trigger,
        };
        self.run_schedule(id, run).map(Reply::Enqueued)
    }

    /// Returns a new unique, nonzero number, which is used to give a schedule's jobs distinct ids when the same
    /// scheduled time runs again.
    fn next_nonce(&mut self) -> u64 {
        self.entry.schedules += 1;
        (self.entry.index << 20) + self.entry.schedules
    }

    fn backfill_schedule(&mut self, tenant: &Name, name: &Name, instants: &[Timestamp]) -> Result<Reply, Refusal> {
        let id = self.schedule_id(tenant, name)?;
        let now = self.time_of_day();
        let waiting = self.schedules.ticks.get(&id).map_or(0, |ticks| ticks.waiting.len());
        if let Some(row) = self.schedules.rows.get(&id).filter(|_| self.has(Feature::Pacing)) {
            self.check_claim(
                TenantRef::of(row.tenant),
                Claim::New,
                instants.len() as u64 * super::RUN_MEMORY,
            )?;
        }
        if instants.len() + waiting > BACKFILL_MAX {
            let allowed = worded!(
                self,
                "at most {BACKFILL_MAX} that wait at a time; {waiting} do already",
                "at most {BACKFILL_MAX} pending runs; {waiting} are already pending"
            );
            return Err(out_of_range("instants", instants.len(), &allowed));
        }
        if let Some(wrong) = instants.iter().find(|instant| **instant > now) {
            return Err(out_of_range(
                "instants",
                wrong,
                &worded!(self, "instants that have passed", "times in the past"),
            ));
        }
        self.effects.note(Effect::ScheduleFilled, id, digest(&instants));
        let nth = self.next_nonce();
        let runs = instants.iter().map(|instant| ScheduledRun {
            instant: *instant,
            job: scheduled_job(id, *instant, nth),
            cause: Cause::Backfill,
        });
        self.schedules.change_ticks(id, |_, ticks| ticks.waiting.extend(runs));
        self.run_waiting(id);
        Ok(Reply::Done)
    }

    fn stop_backfill(&mut self, tenant: &Name, name: &Name) -> Result<Reply, Refusal> {
        self.needs(Feature::StopBackfill)?;
        let id = self.schedule_id(tenant, name)?;
        let dropped = self.schedules.change_ticks(id, |_, ticks| {
            let before = ticks.waiting.len();
            ticks.waiting.retain(|run| run.cause != Cause::Backfill);
            before - ticks.waiting.len()
        });
        let count = dropped.unwrap_or_default() as u64;
        self.effects.note(Effect::ScheduleFilled, id, count);
        Ok(Reply::Left { count })
    }

    fn set_calendar(&mut self, tenant: &Name, name: Name, days: Arc<[Day]>) -> Result<Reply, Refusal> {
        let tenant = self.owner(tenant)?;
        if days.len() > CALENDAR_DAYS_MAX || !days.is_sorted_by(|a, b| a < b) {
            let allowed = worded!(
                self,
                "at most {CALENDAR_DAYS_MAX} days, each once and in order",
                "at most {CALENDAR_DAYS_MAX} dates, in order and without duplicates"
            );
            return Err(out_of_range("days", days.len(), &allowed));
        }
        if !self.has_calendar(tenant, &name) && self.calendars(tenant).len() >= CALENDARS_MAX {
            let allowed = worded!(
                self,
                "at most {CALENDARS_MAX} calendars of a tenant",
                "at most {CALENDARS_MAX} calendars per tenant"
            );
            return Err(out_of_range("name", name, &allowed));
        }
        self.check_memory(tenant, Demand::carried(size_of_val(&*days) as u64))?;
        self.effects.note(Effect::CalendarSet, text(&name), digest(&days));
        let row = CalendarRow {
            tenant,
            name: name.clone(),
            days,
        };
        self.schedules.calendars.insert(row);
        let named = |row: &ScheduleRow| row.tenant == tenant && row.spec.except.contains(&name);
        self.replan(named);
        Ok(Reply::Done)
    }

    fn delete_calendar(&mut self, tenant: &Name, name: Name) -> Result<Reply, Refusal> {
        let tenant = self.owner(tenant)?;
        let user = {
            let ids = self.schedules.of_tenant(tenant, &"".into());
            let mut rows = ids.filter_map(|id| self.schedules.rows.get(&id));
            rows.find(|row| row.spec.except.contains(&name))
                .map(|row| row.name.clone())
        };
        if let Some(user) = user {
            let allowed = worded!(
                self,
                "a calendar that no schedule names; {user:?} does",
                "a calendar that is not in use, but schedule {user:?} uses it"
            );
            return Err(out_of_range("name", name, &allowed));
        }
        self.effects.note(Effect::CalendarSet, text(&name), 0);
        self.schedules.calendars.remove(&(tenant, name));
        Ok(Reply::Done)
    }

    /// Activates a newer version of the time zone rules, and has the affected schedules recomputed. Versions are named
    /// by year and letter, so they can be compared as strings.
    fn set_zones(&mut self, rules: Name) -> Reply {
        if rules > self.meta.zone_rules {
            self.effects.note(Effect::ZonesSet, text(&rules), 0);
            self.meta.zone_rules = rules;
            self.replan(|row| !matches!(row.spec.timing, Timing::Every { .. }) || !row.spec.except.is_empty());
        }
        Reply::Done
    }

    /// After the clock was set back, rewinds the schedules that have already processed times far ahead of the new
    /// wall-clock time, so that they continue from the new time.
    pub(crate) fn rewind_schedules_to_clock(&mut self) {
        let (now, nonce) = (self.time_of_day(), self.next_nonce());
        let all = self.schedules.ticks.iter();
        let ahead = all.filter(|ticks| ticks.done > now.saturating_add(SET_BACK_MAX));
        let ahead: BTreeSet<ScheduleId> = ahead.map(|ticks| ticks.id).collect();
        for id in &ahead {
            self.schedules
                .change_ticks(*id, |_, ticks| (ticks.done, ticks.set_back) = (now, nonce));
        }
        self.replan(|row| ahead.contains(&row.id));
    }

    /// Makes the leader recompute the next scheduled time (tick) of the schedules that `which` selects. A tick that is
    /// already due still runs, but the change creates no other tick in the past.
    fn replan(&mut self, which: impl Fn(&ScheduleRow) -> bool) {
        let (index, now, closes_past) = (
            self.entry.index,
            self.time_of_day(),
            self.has(Feature::ScheduleChangesSkipPastTicks),
        );
        let ids: Vec<ScheduleId> = self
            .schedules
            .rows
            .iter()
            .filter(|row| which(row))
            .map(|row| row.id)
            .collect();
        for id in ids {
            self.schedules.change(id, |row, ticks| {
                row.revision = index;
                if row.paused.is_none() {
                    if closes_past && ticks.next != 0 {
                        ticks.done = ticks.done.max(now.min(ticks.next - 1));
                    }
                    (ticks.next, ticks.due) = (0, 0);
                }
            });
        }
    }
}

/// Returns whether two schedule definitions produce the same scheduled times.
fn same_times(a: &ScheduleSpec, b: &ScheduleSpec) -> bool {
    (&a.timing, &a.zone, a.starts_at, a.ends_at, a.jitter, &a.except)
        == (&b.timing, &b.zone, b.starts_at, b.ends_at, b.jitter, &b.except)
}
