//! Fires the timers that are due.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;

use super::report::{Crash, Ending};
use crate::cold::LOAD_BYTES_MAX;
use crate::collections::refs::JobRef;
use crate::core::Core;
use crate::jobs::job::{JobError, JobState};
use crate::jobs::timer::{Timer, TimerKind};
use crate::level::Feature;
use crate::protocol::hash::digest;
use crate::protocol::ids::{TenantId, Timestamp};
use crate::protocol::reply::{Event, Reply};
use crate::storage::stored_text::worded;

/// The maximum number of timers that one `Tick` fires. If more are due, the next `Tick` is due immediately.
pub(crate) const TIMERS_MAX: usize = 1_000;

impl Core {
    pub(super) fn tick(&mut self) -> Reply {
        let now = self.meta.now;
        if self.has(Feature::FairTimers) {
            self.fire_timers_in_turns();
        } else {
            self.fire_timers_in_one_order();
        }
        self.sweep_next_batch();
        self.advance_moves();
        self.sweep_sqs_queue();
        self.waits.forget_due(now, TIMERS_MAX);
        self.forget_audit();
        Reply::Done
    }

    /// Gives the jobs and steps of all later log entries timers of their own tenant.
    pub(crate) fn order_timers_by_tenant(&mut self) {
        self.meta.fair_timers_from = self.entry.index + 1;
        self.steps.rebuild_index(self.meta.fair_timers_from);
    }

    fn fire_timers_in_turns(&mut self) {
        // Each of these has its own limit, so that many timers of one kind delay no other kind.
        let kinds: [fn(&mut Self) -> bool; 4] = [
            Self::free_due_key,
            |core| core.expire_poller(core.meta.now),
            Self::end_due_hold,
            Self::open_due_gate,
        ];
        for fire in kinds {
            let mut left = TIMERS_MAX;
            while left > 0 && fire(self) {
                left -= 1;
            }
        }
        let (mut owners, mut left) = (self.due_timer_owners(), TIMERS_MAX);
        while left > 0
            && self.entry.due_bytes <= LOAD_BYTES_MAX
            && let Some(owner) = owners.pop_front()
        {
            self.load_due_timers(owner);
            if self.end_overdue(owner) || self.complete_due_step(owner) || self.fire_job_timer(owner, self.meta.now) {
                left -= 1;
                owners.push_back(owner);
            }
        }
    }

    /// Returns the owners that have a due timer. Each log entry starts with a different one, in case not all get a turn.
    fn due_timer_owners(&mut self) -> VecDeque<TenantId> {
        let times = [self.meta.now, self.time_of_day()];
        // The bounds of cold timers can be too early, and differ between replicas.
        let cold = self.cold.timers.bounds.iter().zip(times);
        let cold: Vec<TenantId> = cold.flat_map(|(bounds, now)| bounds.due_owners(now)).collect();
        let mut owners: BTreeSet<TenantId> = cold
            .into_iter()
            .filter(|owner| self.has_due_cold_timer(*owner))
            .collect();
        owners.extend(self.long.deadlines.due_owners(self.meta.now));
        for (clock, now) in times.into_iter().enumerate() {
            owners.extend(self.timers.queues[clock].due_owners(now));
            owners.extend(self.steps.timers()[clock].due_owners(now));
        }
        let mut owners = VecDeque::from_iter(owners);
        owners.rotate_left((digest(&self.entry.index) % owners.len().max(1) as u64) as usize);
        owners
    }

    /// Fires an owner's earliest job timer unless it is later than `until`, and returns whether it did.
    pub(crate) fn fire_job_timer(&mut self, owner: TenantId, until: Timestamp) -> bool {
        let first = self.timers.first_of(owner, self.meta.clock_offset);
        let Some((_, timer)) = first.filter(|(at, _)| *at <= until) else {
            return false;
        };
        self.timers.remove(owner, &timer);
        self.fire(timer);
        true
    }

    /// Counts a job whose timer fires towards the size of the jobs that one log entry may load.
    pub(crate) fn count_due(&mut self, number: JobRef) {
        self.entry.due_bytes += self.load_size(&self.jobs[number]);
    }

    fn fire(&mut self, timer: Timer) {
        let number = timer.target;
        if timer.what != TimerKind::Fleet {
            self.count_due(number);
        }
        match timer.what {
            TimerKind::Due => {
                let state = self.due_state(number);
                self.move_job(number, state, |_| {});
                self.unless_expired(number, state);
            }
            TimerKind::TimeOfDay => {
                self.note_start(number);
                let state = self.due_state(number);
                self.move_job(number, state, |_| {});
            }
            TimerKind::Expiry => self.end_job(number, JobState::Expired, Bytes::new(), None),
            TimerKind::Fleet => self.dispatch.forget_fleet(timer.order, &mut self.timers),
            TimerKind::Timeout => self.time_out(number),
            TimerKind::Event => self.event_timed_out(number),
            TimerKind::Recheck => self.recheck(number),
        }
    }

    fn time_out(&mut self, number: JobRef) {
        let job = &self.jobs[number];
        let now = self.meta.now;
        let cancelled = job.cancel_until().is_some_and(|until| until <= now);
        let silent = job
            .run
            .as_ref()
            .is_some_and(|run| run.until != 0 && run.until <= now && (run.deadline == 0 || run.until < run.deadline));
        if silent && !cancelled && self.is_reconnecting(number) {
            return self.await_heartbeat(number);
        }
        if let Some(run) = &job.run {
            let (session, lease) = (run.holder, run.lease);
            self.entry.events.push(Event::LeaseRevoked {
                session,
                job: job.spec.id,
                lease,
            });
        }
        if cancelled {
            self.end_attempt(number, Ending::GraceOver, None);
            return;
        }
        if self.is_received(number) {
            self.end_attempt(number, Ending::VisibilityExpired, None);
            return;
        }
        if self.has_not_started(number) {
            self.end_attempt(number, Ending::Preempted, None);
            return;
        }
        if silent {
            let is_fetched = job.run.as_ref().is_some_and(|run| self.is_detached(run.holder));
            let crash = if is_fetched {
                Crash::WorkerLost {
                    alone: self.runs_alone(number),
                }
            } else {
                Crash::HeartbeatMissed
            };
            self.end_attempt(number, Ending::Crashed(crash), None);
            return;
        }
        let message = worded!(
            self,
            "no result after {} ms",
            "the attempt timed out after {} ms",
            job.spec.options.attempt_timeout
        );
        let error = JobError {
            class: "timeout".into(),
            message: message.into(),
            details: "".into(),
        };
        self.end_attempt(
            number,
            Ending::Failed {
                error,
                retryable: true,
                retry_after: 0,
            },
            None,
        );
    }
}
