//! Counts the events of jobs and attempts in the statistics for the current minute.

use super::row::Allowance;
use super::{Counts, DAY, LastFailure, MINUTE, OVERSIZED_BYTES, Resolution};
use crate::attempt::AttemptEnd;
use crate::collections::refs::{JobRef, LaneRef};
use crate::core::{Core, SYSTEM_TENANT};
use crate::history::HELD;
use crate::jobs::job::{JobRow, JobSpec, JobState};
use crate::level::Feature;
use crate::protocol::hash::Effect;
use crate::protocol::ids::{Millis, Name, Timestamp};

/// The storage time that usage statistics assume for a finished job that is retained indefinitely.
const INDEFINITE: Millis = 365 * DAY;
/// The maximum length in bytes of an error class in statistics. Longer classes are truncated.
const CLASS_BYTES_MAX: usize = 64;

fn payload_bytes(spec: &JobSpec) -> u64 {
    spec.blob().map_or(spec.payload.data.len() as u64, |blob| blob.bytes)
}

impl Core {
    fn count_in_lane(&mut self, number: LaneRef, add: impl FnOnce(&mut Counts)) {
        self.count_in_series(number, false, add);
    }

    /// Updates the current minute's counts for a lane. `is_lost_job` is true if a job has become dead or has expired.
    fn count_in_series(&mut self, number: LaneRef, is_lost_job: bool, add: impl FnOnce(&mut Counts)) {
        if !self.has(Feature::Statistics) {
            return;
        }
        let lane = &self.dispatch.lanes()[number];
        let mut slot = lane.stats;
        let has_reserve = self.has(Feature::ReservedStatisticsSeries);
        // An overflowing lane can get a named series later in the minute. Its cached position is not used, because a
        // restored replica has no cache and must count into the same series.
        if !self.stats.is_current(slot) || (has_reserve && self.stats.is_unnamed(slot)) {
            let route = &self.dispatch.routes().get(lane.route).key;
            let tenant = self.tenants[lane.tenant].row.id;
            let allowance = if has_reserve && is_lost_job {
                Allowance::LostJob
            } else if has_reserve && self.monitors_failure_rate(tenant, &route.queue, &route.kind) {
                Allowance::Monitored
            } else {
                Allowance::Standard
            };
            let minute = Resolution::Minute.floor(self.time_of_day());
            slot = self
                .stats
                .slot((tenant, &route.queue, &route.kind), allowance, minute, self.entry.index);
            self.dispatch.cache_stats_slot(number, slot);
        }
        add(self.stats.counts(slot));
    }

    /// Returns 1 if the job's outcome is also counted as that of an alert notification, and otherwise 0.
    fn notification_count(&self, spec: &JobSpec) -> u64 {
        u64::from(spec.is_notification() && self.has(Feature::NotificationStatistics))
    }

    pub(crate) fn count_enqueued(&mut self, job: JobRef) {
        let (lane, bytes) = (self.jobs[job].lane, payload_bytes(&self.jobs[job].spec));
        self.count_in_lane(lane, |counts| {
            counts.enqueued += 1;
            counts.payload_bytes += bytes;
            counts.oversized += u64::from(bytes > OVERSIZED_BYTES);
            counts.oversized_bytes += bytes.saturating_sub(OVERSIZED_BYTES);
        });
    }

    pub(crate) fn count_started(&mut self, lane: LaneRef, waited: Millis) {
        self.count_in_lane(lane, |counts| {
            counts.started += 1;
            counts.wait.record(waited);
        });
    }

    /// Adds the run time and outcome of a job's attempt, which is about to end, to the statistics.
    pub(crate) fn count_attempt(&mut self, number: JobRef, end: AttemptEnd, class: &Name) {
        let job = &self.jobs[number];
        let run = self.meta.now.saturating_sub(job.started_at);
        let slot_ms = run.saturating_mul(job.spec.options.slots.into());
        let failure = end.is_failure().then(|| {
            let class = match end {
                AttemptEnd::TimedOut => "timeout".into(),
                AttemptEnd::Crashed => "crashed".into(),
                _ => class[..class.floor_char_boundary(CLASS_BYTES_MAX)].into(),
            };
            Box::new(LastFailure {
                at: self.time_of_day(),
                job: job.spec.id,
                class,
            })
        });
        let notification = self.notification_count(&job.spec);
        self.count_in_lane(job.lane, |counts| {
            counts.slot_ms = counts.slot_ms.saturating_add(slot_ms);
            if end.has_run_time() {
                counts.run.record(run);
            }
            if failure.is_some() {
                counts.failed += 1;
                counts.notifications.failed += notification;
                counts.failed_slot_ms = counts.failed_slot_ms.saturating_add(slot_ms);
                counts.last_failure = failure;
            } else if !matches!(
                end,
                AttemptEnd::Succeeded | AttemptEnd::Cancelled | AttemptEnd::GraceOver | AttemptEnd::Suspended
            ) {
                counts.repeated += 1;
                counts.repeated_slot_ms = counts.repeated_slot_ms.saturating_add(slot_ms);
            }
        });
    }

    /// Adds a finished job to the statistics, and meters its storage until the end of its retention.
    pub(crate) fn count_finished(&mut self, lane: LaneRef, row: &JobRow) {
        let leaves_at = match row.leaves_at {
            _ if row.spec.is_debug() && self.has(Feature::UnmeteredDebugRetention) => {
                self.expiry_of(self.dispatch.lanes()[lane].tenant, &row.spec, row.state, false)
            }
            // A dead job that holds an ordering key has no expiry yet.
            0 => self.leaves_at(self.dispatch.lanes()[lane].tenant, &row.spec, row.state),
            time => time,
        };
        let until = match leaves_at {
            0 => row.ended_at.saturating_add(INDEFINITE),
            time => time % HELD,
        };
        let bytes = payload_bytes(&row.spec) + row.result.len() as u64;
        let is_lost_job = matches!(row.state, JobState::Dead | JobState::Expired);
        let notification = self.notification_count(&row.spec);
        self.count_in_series(lane, is_lost_job, |counts| {
            counts.stored_byte_seconds += u128::from(bytes) * u128::from(until.saturating_sub(row.enqueued_at) / 1_000);
            match row.state {
                JobState::Succeeded => {
                    counts.succeeded += 1;
                    counts.notifications.succeeded += notification;
                }
                JobState::Dead => {
                    counts.dead += 1;
                    counts.notifications.dead += notification;
                }
                JobState::Cancelled => counts.cancelled += 1,
                _ => {
                    counts.expired += 1;
                    counts.notifications.expired += notification;
                }
            }
        });
    }

    /// Adds a record to the statistics, and meters its storage.
    pub(crate) fn count_record(&mut self, row: &JobRow) {
        let key = (row.tenant, &row.spec.queue, &row.spec.kind);
        let minute = Resolution::Minute.floor(self.time_of_day());
        let slot = self.stats.slot(key, Allowance::Standard, minute, self.entry.index);
        let counts = self.stats.counts(slot);
        counts.records += 1;
        let retention = row.leaves_at.checked_sub(row.ended_at).unwrap_or(INDEFINITE);
        counts.stored_byte_seconds += u128::from(payload_bytes(&row.spec)) * u128::from(retention / 1_000);
    }

    /// Closes the current minute of statistics if the clock has moved to another minute, and runs the once-per-minute
    /// tasks. `before` is the replicated time of the previous log entry.
    pub(crate) fn turn_minute(&mut self, before: Timestamp) {
        if !self.has(Feature::Statistics) {
            return;
        }
        let current = Resolution::Minute.floor(self.time_of_day());
        if let Some(minute) = self.stats.close_unless(current) {
            let series = minute.tenants.iter().flat_map(|row| &row.series);
            let digest = series.fold(0_u64, |sum, series| {
                sum.wrapping_add(series.counts.events())
                    .wrapping_add(series.counts.slot_ms)
            });
            self.effects.note(Effect::MinuteCounted, minute.from, digest);
        }
        if before / MINUTE != self.meta.now / MINUTE {
            self.sample_idle_slots(current);
            self.forget_expired_debug_modes();
        }
    }

    /// Adds one idle minute for each free worker slot to the usage statistics of the worker's tenant. The slots of
    /// workers that serve several tenants are charged to the system tenant.
    fn sample_idle_slots(&mut self, current: Timestamp) {
        let unnamed = Name::default();
        for session in self.session_of.values().map(|number| &self.sessions[*number]) {
            let class = &session.row.spec.class;
            let idle = u64::from(class.slots).saturating_sub(session.held);
            let owner = match &class.tenants[..] {
                // These are the nodes' own webhook workers.
                [only] if &**only == SYSTEM_TENANT => continue,
                [only] => only,
                _ => SYSTEM_TENANT,
            };
            let is_streaming = !session.row.detached && !session.row.poller;
            if let Some(tenant) = self.tenant_of.get(owner).filter(|_| idle > 0 && is_streaming) {
                let key = (self.tenants[*tenant].row.id, &unnamed, &unnamed);
                let slot = self.stats.slot(key, Allowance::Standard, current, self.entry.index);
                self.stats.counts(slot).idle_slot_ms += idle * MINUTE;
            }
        }
    }
}
