//! Models delays, expiry and timeouts.

use muster_core::JobState::{self, *};
use muster_core::{Millis, Timestamp};

use super::{How, Model, wait_bounds};

impl Model {
    /// Fires all due timers. Timeouts and expiries are handled before delayed jobs become available.
    pub fn tick(&mut self) {
        self.ticked = true;
        let now = self.now;
        self.throttled.retain(|(_, until)| *until > now);
        for (_, bucket) in &mut self.buckets {
            bucket.ticked(now);
        }
        for at in 0..self.jobs.len() {
            let job = &self.jobs[at];
            if job.lease.is_some() && job.cancel_until != 0 && job.cancel_until <= now {
                self.end_lease(at, How::Cancelled, None);
                continue;
            }
            if let Some(lease) = job.lease
                && lease.deadline != 0
                && lease.deadline <= now
            {
                self.end_lease(at, How::TimedOut, None);
                continue;
            }
            let job = &self.jobs[at];
            let expired = job.expires_at().is_some_and(|instant| instant <= now);
            // A job whose last attempt crashed, or was handed back or postponed, does not expire until its delay has
            // elapsed.
            let due = job.returns == 0 || job.due.1 <= now;
            if job.is_live()
                && job.lease.is_none()
                && expired
                && due
                && (job.is(Scheduled) || job.is(Blocked) || job.is(Available))
            {
                self.finish(at, Expired);
            }
        }
        for at in 0..self.jobs.len() {
            let job = &self.jobs[at];
            let due = job.due;
            if !job.is_live() || job.lease.is_some() || !(job.is(Scheduled) || job.is(Retrying)) || due.0 > now {
                continue;
            }
            let state = if self.is_first_in_order(&job.spec, job.order) {
                Available
            } else {
                Blocked
            };
            if job.changed != self.index {
                let certain = due.1 <= now;
                let job = &mut self.jobs[at];
                if certain {
                    job.states = vec![state];
                } else {
                    job.states.push(state);
                }
                job.changed = self.index;
                if certain && job.returns > 0 && job.expires_at().is_some_and(|expires| expires <= now) {
                    self.finish(at, Expired);
                }
            } else if !job.is(state) {
                self.jobs[at].states.push(state);
            }
        }
    }

    /// Returns the earliest time at which a timer affects a job.
    pub fn next_timer(&self) -> Option<Timestamp> {
        let live = self.jobs.iter().filter(|job| job.is_live());
        live.filter_map(|job| match job.lease {
            Some(lease) => [lease.deadline, job.cancel_until]
                .into_iter()
                .filter(|at| *at != 0)
                .min(),
            None if job.state() == Available || job.state() == Blocked => job.expires_at(),
            None => Some(job.due.1),
        })
        .min()
    }

    /// Returns the shortest and longest delay of a job whose handler requested the delay `asked`.
    pub fn requested_delay_bounds(&self, at: usize, asked: Millis) -> (Millis, Millis) {
        let job = &self.jobs[at];
        let (least, most) = match asked {
            _ if self.level < 3 => return (asked, asked),
            0 => wait_bounds(&job.spec.options.backoff, job.returns + 1, self.level),
            asked => (asked, asked),
        };
        (least.max(1_000), most.max(1_000))
    }

    /// Ends the job's current attempt. If `wait` is set, it gives the shortest and longest delay to use instead of the
    /// backoff.
    pub fn end_lease(&mut self, at: usize, how: How, wait: Option<(Millis, Millis)>) {
        let (now, index, level) = (self.now, self.index, self.level);
        let job = &mut self.jobs[at];
        let lease = job.lease.take().expect("only running jobs end an attempt");
        job.changed = index;
        let (id, slots) = (job.spec.id, u64::from(job.spec.options.slots));
        if level >= 3 && (how != How::Succeeded || !job.past.is_empty()) {
            job.past.push((lease.id, how));
        }
        match how {
            How::Failed | How::FailedForGood | How::TimedOut => job.failures += 1,
            How::Crashed => job.crashes += 1,
            How::Uncounted => job.attempts -= 1,
            How::Succeeded | How::Cancelled => {}
        }
        match how {
            How::Crashed | How::Uncounted => job.returns += u32::from(level >= 3),
            _ => job.returns = 0,
        }
        let spent = match how {
            How::FailedForGood => true,
            How::TimedOut if job.spec.options.fail_on_timeout => true,
            How::Failed | How::TimedOut => job.failures >= job.spec.options.max_attempts,
            How::Crashed => job.crashes >= job.spec.options.max_crashes,
            _ => false,
        };
        let by_report = job
            .leases
            .last()
            .is_some_and(|(last, _, taken)| *last == lease.id && taken.is_some());
        if !by_report {
            self.revoked.push((id, lease.id, how));
        }
        let job = &self.jobs[at];
        let tenant = job.tenant;
        let end: Option<JobState> = match how {
            How::Succeeded => Some(Succeeded),
            _ if job.cancel_asked => Some(Cancelled),
            How::Cancelled => Some(Cancelled),
            _ if spent => Some(Dead),
            _ => None,
        };
        self.tenant_of(tenant).run_ms += (now - lease.since) * slots;
        match end {
            Some(state) => self.finish(at, state),
            None => self.wait_again(at, how, wait, lease.since),
        }
    }

    /// Schedules the job's next attempt. `since` is the start time of the previous attempt.
    fn wait_again(&mut self, at: usize, how: How, wait: Option<(Millis, Millis)>, since: Timestamp) {
        let (now, level) = (self.now, self.level);
        let job = &mut self.jobs[at];
        let backoff = &job.spec.options.backoff;
        if let (How::Uncounted, None, 3..) = (how, wait, level) {
            // A job that its worker hands back keeps its position in the queue, unless that happens repeatedly.
            let again = since + job.returns.checked_sub(4).map_or(0, |more| 1_000_u64 << more.min(6));
            if again > now {
                job.due = (again, again);
            }
            job.states = vec![if again > now { Scheduled } else { Available }];
        } else {
            let (least, most) = match (how, wait) {
                (_, Some(wait)) => wait,
                (How::Failed | How::TimedOut, None) => wait_bounds(backoff, job.failures, level),
                (How::Crashed, None) if level >= 3 && job.crashes > 1 => wait_bounds(backoff, job.crashes, level),
                // Below feature level 3, the specification leaves open whether a crash causes a backoff.
                (How::Crashed, None) if level < 3 => (0, wait_bounds(backoff, job.failures, level).1.max(3_600_000)),
                _ => (0, 0),
            };
            job.states = match how {
                How::Uncounted | How::Crashed if most == 0 => vec![Available],
                How::Uncounted => vec![Scheduled],
                How::Crashed if least == 0 => vec![Available, Retrying],
                _ if least == 0 => vec![Retrying, Available],
                _ => vec![Retrying],
            };
            job.due = (now + least, now + most);
            match how {
                // A job that its worker hands back may keep its position in the queue.
                How::Uncounted if level < 3 && most == 0 => job.due = (0, now),
                How::Crashed if level < 3 => job.due.0 = 0,
                _ => {}
            }
        }
        let job = &self.jobs[at];
        if job.states == [Available] && job.returns > 0 && job.expires_at().is_some_and(|expires| expires <= now) {
            self.finish(at, Expired);
        }
    }

    /// Moves a job to a terminal state.
    pub fn finish(&mut self, at: usize, state: JobState) {
        let (index, now, keep) = (self.index, self.now, self.keep);
        let job = &mut self.jobs[at];
        job.states = vec![state];
        job.ended = Some(index);
        job.leaves_at = match (keep, state) {
            (0, _) => 0,
            // The history expiry time is rounded up, so that jobs that died at about the same time expire together.
            (_, Dead) => (now + keep).next_multiple_of(1 << (keep / 64).max(1).ilog2()),
            _ => now + keep,
        };
        job.changed = index;
        job.lease = None;
        if state == Cancelled {
            let extras = job.spec.extras.as_ref();
            let mut next = extras.and_then(|extras| extras.on_cancel.as_deref().cloned());
            if let Some(next) = &mut next {
                next.inherit_payload_age(&job.spec, self.level);
            }
            self.followers.extend(next);
        }
        self.leave_order(at, state);
    }
}
