//! Decides whether a schedule's run starts, is skipped or waits when its scheduled time (tick) is due.

use std::sync::Arc;

use super::row::{CatchUp, Cause, LATE, NEVER, Overlap, ScheduleId, ScheduleRow, ScheduledRun};
use super::row::{TickOutcome, TickRecord, instant_text};
use super::{Advance, marks, scheduled_job};
use crate::collections::refs::{JobRef, TenantRef};
use crate::core::Core;
use crate::jobs::job::{JobSpec, JobState, Origin};
use crate::level::Feature;
use crate::memory::Claim;
use crate::protocol::hash::{Effect, digest};
use crate::protocol::ids::{Millis, Name, TenantId, Timestamp};
use crate::protocol::query::Acceptance;
use crate::protocol::reply::{Enqueued, Event, Refusal, Ticked};
use crate::ranges::BACKFILL_MAX;

/// The maximum number of records of recent run outcomes that are retained per schedule.
pub(super) const RECORDS_MAX: usize = 16;
/// The delay before retrying a scheduled run that the tenant's quota or the memory limit rejected, or a schedule whose
/// time zone this leader does not know.
const RETRY_DELAY: Millis = 10_000;
/// The retry interval for a schedule's backfill while its tenant is suspended. Resuming the tenant continues the
/// backfill immediately.
const SUSPENDED_RETRY: Millis = 3_600_000;

/// Builds the record of a schedule's outcome for the scheduled times from `instant` to `last`.
pub(super) fn record(
    (instant, last): (Timestamp, Timestamp),
    count: u32,
    at: Timestamp,
    cause: Cause,
    outcome: TickOutcome,
) -> TickRecord {
    TickRecord {
        instant,
        last,
        count,
        at,
        cause,
        outcome,
    }
}

impl Core {
    /// Runs the due scheduled times that a leader computed for a schedule, and stores its next time. Does nothing if
    /// the schedule has changed since, which means that the command is stale or a duplicate.
    pub(super) fn advance_schedule(&mut self, advance: Advance) {
        let (id, now) = (advance.schedule, self.time_of_day());
        let (Some(row), Some(ticks)) = (self.schedules.rows.get(&id), self.schedules.ticks.get(&id)) else {
            return;
        };
        if (row.revision, ticks.done) != (advance.revision, advance.done) || !advance.is_in_order(row, now) {
            return;
        }
        self.effects.note(Effect::ScheduleAdvanced, id, digest(&advance));
        let (paused, overlaps) = (row.paused.is_some(), row.spec.overlap == Overlap::Allow);
        // Several ticks are due at once after an outage, even if none of them is late enough to count as missed.
        let backlog = self.has(Feature::ScheduleBacklog) && advance.run.len() > 1;
        let runs_all = backlog && matches!(row.spec.catch_up, CatchUp::All { .. });
        let superseded = match row.spec.overlap {
            _ if !backlog || runs_all => 0,
            Overlap::BufferOne if ticks.live.is_empty() => advance.run.len() - 2,
            Overlap::Skip | Overlap::BufferOne => advance.run.len() - 1,
            Overlap::BufferAll | Overlap::CancelRunning | Overlap::Allow => 0,
        };
        self.schedules.change_ticks(id, |row, ticks| {
            if paused {
                ticks.due = NEVER;
                return;
            }
            ticks.done = advance.last().unwrap_or(ticks.done);
            ticks.next = advance.next;
            ticks.due = match advance.next {
                0 => now.saturating_add(RETRY_DELAY),
                NEVER => NEVER,
                next => row.due(next),
            };
        });
        if !paused {
            if let Some(missed) = advance.missed {
                self.record_tick(id, record(missed, 0, now, Cause::Tick, TickOutcome::Missed));
            }
            // If the overlap policy cannot run all of the ticks, the latest ones run.
            let (older, latest) = advance.run.split_at(superseded);
            if let (Some(first), Some(last)) = (older.first(), older.last()) {
                let count = older.len() as u32;
                self.record_tick(
                    id,
                    record((*first, *last), count, now, Cause::Tick, TickOutcome::Missed),
                );
            }
            for (nth, instant) in latest.iter().enumerate() {
                self.process_tick(id, *instant, runs_all.then_some(nth));
                // Enqueue each tick immediately, so that only the ticks that lack capacity count as waiting.
                if overlaps {
                    self.run_waiting(id);
                }
            }
        }
        self.run_waiting(id);
    }

    /// Queues or skips a schedule's run for the due time `instant`, according to its overlap policy. `in_backlog` is
    /// the run's position among several overdue runs that all have to take place.
    fn process_tick(&mut self, id: ScheduleId, instant: Timestamp, in_backlog: Option<usize>) {
        let now = self.time_of_day();
        let (Some(row), Some(ticks)) = (self.schedules.rows.get(&id), self.schedules.ticks.get(&id)) else {
            return;
        };
        let owner = self.tenant_number(&row.spec.job.tenant);
        if let Err(refusal) = owner.and_then(|owner| self.check_not_suspended(owner)) {
            let why = TickOutcome::Refused(self.refusal_text(&refusal).into());
            return self.record_tick(id, record((instant, instant), 1, now, Cause::Tick, why));
        }
        // Backfill runs never cause a tick to be skipped.
        let of_ticks = |run: &&ScheduledRun| run.cause != Cause::Backfill;
        let waiting = ticks.waiting.iter().filter(of_ticks).count();
        let has_live_run = ticks.live.iter().any(|run| of_ticks(&run));
        // With `CatchUp::All`, a late tick must not be skipped just because other late ticks are running.
        let is_late = row.due(instant).saturating_add(LATE) < now;
        let catches_up = in_backlog.is_some() || (is_late && matches!(row.spec.catch_up, CatchUp::All { .. }));
        // A tick is new work, so it is rejected if earlier runs are still waiting and there is no memory to record it.
        if waiting > 0 && self.has(Feature::Pacing) && !self.has_room(TenantRef::of(row.tenant), Claim::Wait) {
            return self.record_tick(id, record((instant, instant), 1, now, Cause::Tick, TickOutcome::Missed));
        }
        let skipped = match row.spec.overlap {
            _ if waiting >= BACKFILL_MAX => true,
            Overlap::Skip | Overlap::BufferOne if catches_up => false,
            Overlap::Skip => has_live_run || waiting > 0,
            Overlap::BufferOne => waiting > 0,
            Overlap::BufferAll | Overlap::CancelRunning | Overlap::Allow => false,
        };
        if skipped {
            let skipped = record((instant, instant), 1, now, Cause::Tick, TickOutcome::Overlapped);
            return self.record_tick(id, skipped);
        }
        let run = ScheduledRun {
            instant,
            job: scheduled_job(id, instant, ticks.set_back),
            cause: Cause::Tick,
        };
        if row.spec.overlap == Overlap::CancelRunning && in_backlog.is_none_or(|nth| nth == 0) {
            self.replace_earlier(id);
        }
        self.schedules.change_ticks(id, |_, ticks| {
            let position = ticks.waiting.iter().position(|run| run.cause == Cause::Backfill);
            ticks.waiting.insert(position.unwrap_or(ticks.waiting.len()), run);
        });
    }

    /// Drops a schedule's waiting runs and cancels its unfinished ones, so that a new run can replace them.
    fn replace_earlier(&mut self, id: ScheduleId) {
        self.drop_waiting(id, &TickOutcome::Replaced);
        let (Some(row), Some(ticks)) = (self.schedules.rows.get(&id), self.schedules.ticks.get(&id)) else {
            return;
        };
        let tenant = row.spec.job.tenant.clone();
        let mut earlier = ticks.live.clone();
        for run in &earlier {
            self.load_job(run.job);
        }
        // Backfill runs and merged enqueues were requested separately, so the tick waits for them.
        let is_shared = |job| {
            self.resident_number(job)
                .is_some_and(|number| self.jobs[number].spec.is_shared())
        };
        let is_spared = |run: &ScheduledRun| run.cause == Cause::Backfill || is_shared(run.job);
        earlier.retain(|run| !self.has(Feature::SharedJobs) || !is_spared(run));
        for run in earlier {
            // The run is live, so this cannot fail.
            let _ = self.cancel(&tenant, run.job, None);
        }
    }

    /// Drops a schedule's waiting runs for regular scheduled times, but not backfill runs, and records `why` as their
    /// outcome.
    pub(super) fn drop_waiting(&mut self, id: ScheduleId, why: &TickOutcome) {
        let now = self.time_of_day();
        let dropped = self.schedules.change_ticks(id, |_, ticks| {
            let dropped: Vec<_> = ticks
                .waiting
                .iter()
                .filter(|run| run.cause == Cause::Tick)
                .copied()
                .collect();
            ticks.waiting.retain(|run| run.cause != Cause::Tick);
            dropped
        });
        for run in dropped.unwrap_or_default() {
            self.record_tick(id, record((run.instant, run.instant), 1, now, run.cause, why.clone()));
        }
    }

    /// Enqueues the jobs of a schedule's waiting runs that do not have to wait for an earlier run to finish.
    pub(super) fn run_waiting(&mut self, id: ScheduleId) {
        loop {
            let (Some(row), Some(ticks)) = (self.schedules.rows.get(&id), self.schedules.ticks.get(&id)) else {
                return;
            };
            let may_run = row.spec.overlap == Overlap::Allow || ticks.live.is_empty();
            let Some(run) = ticks.waiting.front().copied().filter(|_| may_run) else {
                return;
            };
            let now = self.time_of_day();
            match self.as_scheduled_run(row.tenant, |core| core.run_schedule(id, run)) {
                // The quota will admit the run once other jobs have finished.
                Err(Refusal::QuotaExceeded { excess, .. }) if excess.retry_after != 0 => {
                    let retry_at = now.saturating_add(excess.retry_after.max(RETRY_DELAY));
                    self.schedules
                        .change_ticks(id, |_, ticks| ticks.due = ticks.due.min(retry_at));
                    return;
                }
                Err(Refusal::MemoryFull(_) | Refusal::BacklogFull(_)) => {
                    let retry_at = now.saturating_add(RETRY_DELAY);
                    self.schedules
                        .change_ticks(id, |_, ticks| ticks.due = ticks.due.min(retry_at));
                    return;
                }
                // Resuming the tenant continues the backfill.
                Err(Refusal::TenantSuspended { .. })
                    if run.cause == Cause::Backfill && self.has(Feature::BackfillSurvivesSuspension) =>
                {
                    let retry_at = now.saturating_add(SUSPENDED_RETRY);
                    self.schedules
                        .change_ticks(id, |_, ticks| ticks.due = ticks.due.min(retry_at));
                    return;
                }
                Err(refusal) => {
                    let why = TickOutcome::Refused(self.refusal_text(&refusal).into());
                    self.record_tick(id, record((run.instant, run.instant), 1, now, run.cause, why));
                }
                Ok(_) => {}
            }
            self.schedules.change_ticks(id, |_, ticks| ticks.waiting.pop_front());
        }
    }

    /// Enqueues the job for one run of a schedule, and records the outcome.
    pub(super) fn run_schedule(&mut self, id: ScheduleId, run: ScheduledRun) -> Result<Enqueued, Refusal> {
        let Some(row) = self.schedules.rows.get(&id) else {
            return Err(Refusal::UnknownSchedule("".into()));
        };
        let (spec, overlaps) = (self.job_of(row, run), row.spec.overlap == Overlap::Allow);
        let enqueued = self.enqueue(spec)?;
        // Otherwise the enqueue resolved to another job, such as the holder of the unique key, and the schedule would
        // not be notified when that job finishes.
        let is_created = enqueued.job == run.job && !enqueued.existed;
        if is_created && !overlaps {
            self.schedules.change_ticks(id, |_, ticks| ticks.live.push(run));
        }
        let (instant, now) = (run.instant, self.time_of_day());
        let outcome = if is_created {
            TickOutcome::Fired(run.job)
        } else {
            TickOutcome::Overlapped
        };
        self.record_tick(id, record((instant, instant), 1, now, run.cause, outcome));
        Ok(enqueued)
    }

    fn job_of(&self, row: &ScheduleRow, run: ScheduledRun) -> JobSpec {
        let mut spec = row.spec.job.clone();
        spec.id = run.job;
        spec.seed = run.job.0 as u64;
        spec.origin = Origin::Schedule;
        // Only schedules generate such ids, so the history does not need to be searched for a duplicate.
        spec.history_searched = self.entry.index;
        spec.add_metadata(marks(row.name.clone(), instant_text(run.instant).as_str().into()));
        spec
    }

    /// Records the outcome of a schedule's scheduled time (tick) and emits an event. Consecutive ticks with the same
    /// outcome share one record.
    pub(super) fn record_tick(&mut self, id: ScheduleId, tick: TickRecord) {
        let Some(row) = self.schedules.rows.get(&id) else {
            return;
        };
        let job = match tick.outcome {
            TickOutcome::Fired(job) => self.resident_number(job).map(|number| {
                let job = &self.jobs[number];
                (Arc::clone(&job.spec), job.state)
            }),
            _ => None,
        };
        self.entry.events.push(Event::Ticked(Box::new(Ticked {
            tenant: row.tenant,
            schedule: id,
            tick: tick.clone(),
            job,
        })));
        self.schedules.change_ticks(id, |_, ticks| {
            let fired = matches!(tick.outcome, TickOutcome::Fired(_));
            let alike = |last: &&mut TickRecord| !fired && (last.cause, &last.outcome) == (tick.cause, &tick.outcome);
            if let Some(last) = ticks.records.back_mut().filter(alike) {
                last.count = if last.count == 0 || tick.count == 0 {
                    0
                } else {
                    last.count.saturating_add(tick.count)
                };
                (last.last, last.at) = (tick.last, tick.at);
                return;
            }
            while ticks.records.len() >= RECORDS_MAX {
                ticks.records.pop_front();
            }
            ticks.records.push_back(tick);
        });
    }

    /// After a tenant has been resumed, makes the leader process its schedules that have runs waiting.
    pub(crate) fn wake_schedules_of(&mut self, tenant: TenantId) {
        let waits = |id: &ScheduleId| {
            self.schedules
                .ticks
                .get(id)
                .is_some_and(|ticks| !ticks.waiting.is_empty())
        };
        let waiting: Vec<ScheduleId> = self.schedules.of_tenant(tenant, &"".into()).filter(waits).collect();
        for id in waiting {
            self.schedules.change_ticks(id, |_, ticks| ticks.due = 0);
        }
    }

    /// If a redriven job was created by a schedule, tracks it as an unfinished run, so that the schedule's overlap
    /// policy takes it into account.
    pub(crate) fn track_redriven_run(&mut self, tenant: TenantRef, number: JobRef) {
        let name = self.schedule_name_of(number).map(Name::from);
        let id = name.and_then(|name| self.schedules.id(self.tenants[tenant].row.id, &name));
        let row = id.and_then(|id| self.schedules.rows.get(&id));
        if let Some(row) =
            row.filter(|row| self.has(Feature::ScheduleTracksAllRuns) && row.spec.overlap != Overlap::Allow)
        {
            self.track_run(row.id, number);
        }
    }

    /// When a schedule's overlap policy changes from `allow`, which does not track runs, finds its unfinished runs so
    /// that the new policy takes them into account.
    pub(super) fn track_overlapping_runs(&mut self, row: &ScheduleRow) {
        if !self.has(Feature::ScheduleTracksAllRuns) {
            return;
        }
        let since = Acceptance {
            at: row.created_at,
            sequence: 0,
        };
        let jobs = self.tenants[TenantRef::of(row.tenant)].jobs.range(since..);
        let is_run = |number: &JobRef| self.schedule_name_of(*number) == Some(&*row.name);
        let runs: Vec<JobRef> = jobs
            .rev()
            .map(|(_, number)| *number)
            .filter(is_run)
            .take(BACKFILL_MAX)
            .collect();
        for number in runs.into_iter().rev() {
            self.track_run(row.id, number);
        }
    }

    /// Returns the name of the schedule of which a live job is a run. The redrive of a replay is not a run, although it
    /// has the schedule's metadata.
    fn schedule_name_of(&self, number: JobRef) -> Option<&str> {
        let spec = &self.jobs[number].spec;
        let (name, _) = spec.run_of()?;
        (!self.treats_as_replay(spec)).then_some(name)
    }

    fn track_run(&mut self, id: ScheduleId, number: JobRef) {
        let job = &self.jobs[number];
        let run = ScheduledRun {
            instant: job.enqueued_at.saturating_add_signed(self.meta.clock_offset),
            job: job.spec.id,
            cause: Cause::Trigger,
        };
        self.schedules.change_ticks(id, |_, ticks| {
            if ticks.live.len() < BACKFILL_MAX && ticks.live.iter().all(|live| live.job != run.job) {
                ticks.live.push(run);
            }
        });
    }

    /// Records that a job created by a schedule has finished. A run that was waiting for it is enqueued at the end of
    /// the log entry.
    pub(crate) fn scheduled_job_ended(&mut self, tenant: TenantId, spec: &JobSpec, state: JobState) {
        let name = spec.run_of().map(|(name, _)| Name::from(name));
        let Some(id) = name.and_then(|name| self.schedules.id(tenant, &name)) else {
            return;
        };
        if self.has(Feature::ScheduleLastRun) && !self.treats_as_replay(spec) {
            let run = super::FinishedRun {
                job: spec.id,
                state,
                at: self.time_of_day(),
            };
            self.schedules.ticks.change(&id, |ticks| ticks.last_run = Some(run));
        }
        let is_this_run = |run: &ScheduledRun| run.job == spec.id;
        if self
            .schedules
            .ticks
            .get(&id)
            .is_some_and(|ticks| ticks.live.iter().any(is_this_run))
        {
            self.schedules
                .change_ticks(id, |_, ticks| ticks.live.retain(|run| !is_this_run(run)));
            self.entry.freed_schedules.push(id);
        }
    }

    /// Enqueues the scheduled runs that were waiting for earlier runs whose jobs finished in this log entry.
    pub(crate) fn run_freed_schedules(&mut self) {
        for id in std::mem::take(&mut self.entry.freed_schedules) {
            self.run_waiting(id);
        }
        // Those runs may have superseded jobs of other schedules, which could cascade indefinitely. Leave these
        // schedules to the leader's next pass.
        for id in std::mem::take(&mut self.entry.freed_schedules) {
            self.schedules.change_ticks(id, |_, ticks| ticks.due = 0);
        }
    }
}

impl Advance {
    /// Returns the last scheduled time that this command runs or marks as missed.
    fn last(&self) -> Option<Timestamp> {
        self.run.last().copied().or(self.missed.map(|(_, last)| last))
    }

    /// Returns whether the scheduled times that the leader computed are in ascending order and all due. They always
    /// are, unless the leader has a bug.
    fn is_in_order(&self, row: &ScheduleRow, now: Timestamp) -> bool {
        let (first, last) = self.missed.unwrap_or((self.done.saturating_add(1), self.done));
        let run = &self.run;
        let next = if self.next == 0 { NEVER } else { self.next };
        self.done < first
            && (self.missed.is_none() || first <= last)
            && run.first().is_none_or(|first| *first > last)
            && run.is_sorted_by(|a, b| a < b)
            && next > self.last().unwrap_or(self.done)
            && (self.missed.is_none() || last <= now)
            && run.iter().all(|instant| row.due(*instant) <= now)
    }
}
