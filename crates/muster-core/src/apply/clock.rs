//! Wall-clock time (the *time of day*), which determines when jobs with an absolute start time become available.

use std::sync::Arc;

use crate::collections::refs::JobRef;
use crate::core::Core;
use crate::jobs::job::{JobSpec, Start};
use crate::jobs::live::Job;
use crate::jobs::timer::replicated;
use crate::protocol::hash::Effect;
use crate::protocol::ids::Timestamp;
use crate::protocol::reply::Reply;

impl Core {
    /// Returns the offset in milliseconds to add to the log's clock, which never moves backwards, to get wall-clock
    /// time.
    pub fn clock_offset(&self) -> i64 {
        self.meta.clock_offset
    }

    /// Returns the earliest start time, on the log's clock, of a job that is accepted now.
    pub(crate) fn start_of(&self, spec: &JobSpec) -> Timestamp {
        let now = self.meta.now;
        let at = match spec.start {
            Start::Available => spec.available_at,
            Start::After(delay) => now.saturating_add(delay),
            Start::At(at) => replicated(at, self.meta.clock_offset),
        };
        at.max(now)
    }

    /// Returns the time, on the log's clock, at which a scheduled or retrying job is due.
    pub(crate) fn due_at(&self, job: &Job) -> Timestamp {
        let time_of_day = job.waits_for();
        time_of_day.map_or(job.available_at, |at| replicated(at, self.meta.clock_offset))
    }

    /// Updates a job's `available_at` when it stops waiting for a wall-clock time. The value computed at enqueue is out
    /// of date if the offset between the log's clock and the wall clock has changed since.
    pub(super) fn note_start(&mut self, number: JobRef) {
        let due = self.due_at(&self.jobs[number]);
        let job = &mut self.jobs[number];
        if job.available_at != due {
            job.available_at = due;
            Arc::make_mut(&mut job.spec).available_at = due;
        }
    }

    /// Sets the offset between the log's clock and wall-clock time. Jobs that are waiting for a wall-clock time are not
    /// modified, because their timers use the new offset.
    pub(super) fn set_clock(&mut self, offset: i64) -> Reply {
        self.meta.clock_offset = offset;
        self.rewind_schedules_to_clock();
        self.effects.note(Effect::ClockSet, offset.cast_unsigned(), 0);
        Reply::Done
    }
}
