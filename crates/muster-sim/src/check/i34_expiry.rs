//! I34: a job expires only if it has not started in time, and a tenant's jobs expire in order of time. An
//! attempt that ends without a result, such as a snooze or a crash, does not count as a start. Checked against the
//! final scan of all jobs and the log's timestamps. A job also expires when its deadline passes, which the deadline
//! checker (I42) verifies.

use std::collections::{BTreeSet, HashMap};

use crate::check::Findings;
use crate::check::clock::Clock;
use crate::check::deadlines::Deadlines;
use crate::check::timer_order::Owners;
use crate::facts::{Facts, Fast, Line};
use crate::history::{Effect, How, Id, JobState, ReportVerdict};

pub(super) fn check(facts: &Facts, findings: &mut Findings) {
    check_externally(facts, findings);
    check_against_log(facts, findings);
}

fn check_externally(facts: &Facts, findings: &mut Findings) {
    let asks = facts.requests_by_job();
    // Only the log shows a deadline, or the time limit that a job or its redrive received from a replacement.
    let mut exempt = facts.jobs_with(|effect| match effect {
        Effect::Replaced { job, .. } => Some(*job),
        Effect::Accepted(job) if job.redrives.is_some() && job.expires_in > 0 => Some(job.job),
        _ => None,
    });
    exempt.extend(Deadlines::expired(facts));
    for row in facts
        .last
        .jobs
        .iter()
        .filter(|row| !exempt.contains(&facts.id(row.job)))
    {
        let Some(ask) = asks[row.job as usize] else { continue };
        if row.state == JobState::Expired {
            findings.count_checked(1);
            let [attempts, failures, crashes] = row.counts;
            if ask.expires_in == 0 || failures > 0 || attempts != crashes {
                findings.add_violation([facts.call(ask.call).invoked.line, row.line], || {
                    format!(
                        "job {} is expired after {} attempts; its time is {} ms, 0 meaning for ever",
                        facts.id(row.job),
                        row.counts[0],
                        ask.expires_in
                    )
                });
            }
        }
    }
}

/// A job that will expire unless it starts in time, and that has not yet had an attempt succeed or fail.
struct Expiring {
    /// The time at which the job expires. `line` is the record that set it.
    over: u64,
    line: Line,
    runs: bool,
    /// Whether an attempt of the job was preempted, snoozed, throttled or crashed. The job can then be postponed past
    /// its expiry time, and expires when it could start again.
    returned: bool,
}

#[derive(Default)]
struct Waiting {
    jobs: HashMap<Id, Expiring, Fast>,
    /// The jobs that are not running, ordered by expiry time.
    by_time: BTreeSet<(u64, Id)>,
}

impl Waiting {
    fn accepted(&mut self, job: Id, over: u64, line: Line) {
        let expiring = Expiring {
            over,
            line,
            runs: false,
            returned: false,
        };
        self.jobs.insert(job, expiring);
        self.by_time.insert((over, job));
    }

    fn starts(&mut self, job: Id) -> Option<&Expiring> {
        let expiring = self.jobs.get_mut(&job).filter(|expiring| !expiring.runs)?;
        expiring.runs = true;
        self.by_time.remove(&(expiring.over, job));
        Some(expiring)
    }

    fn attempt_ended(&mut self, job: Id, how: How) {
        let Some(expiring) = self.jobs.get_mut(&job) else {
            return;
        };
        if matches!(how, How::Preempted | How::Snoozed | How::Throttled | How::Crashed) {
            (expiring.runs, expiring.returned) = (false, true);
            self.by_time.insert((expiring.over, job));
        } else {
            self.jobs.remove(&job);
        }
    }

    fn waits(&mut self, job: Id, until: u64) {
        if let Some(expiring) = self
            .jobs
            .get_mut(&job)
            .filter(|expiring| expiring.returned && !expiring.runs)
        {
            self.by_time.remove(&(expiring.over, job));
            expiring.over = expiring.over.max(until);
            self.by_time.insert((expiring.over, job));
        }
    }

    fn ran_now(&mut self, job: Id, over: u64) {
        if let Some(expiring) = self.jobs.get_mut(&job).filter(|expiring| !expiring.runs) {
            self.by_time.remove(&(expiring.over, job));
            expiring.over = over;
            self.by_time.insert((over, job));
        }
    }

    fn ended(&mut self, job: Id) -> Option<Expiring> {
        let expiring = self.jobs.remove(&job)?;
        self.by_time.remove(&(expiring.over, job));
        Some(expiring)
    }
}

fn check_against_log(facts: &Facts, findings: &mut Findings) {
    let (clock, mut owners) = (Clock::of(facts), Owners::default());
    let mut waiting = Waiting::default();
    let mut deadlines = Deadlines::default();
    // The expiry period of a job with parents starts when they release it.
    let mut dependants: HashMap<Id, u64, Fast> = HashMap::default();
    for (index, entry) in &facts.entries {
        for effect in &entry.effects {
            owners.see(effect);
            deadlines.see(effect, entry.now);
            match effect {
                Effect::Accepted(job) if job.expires_in > 0 => {
                    // The parents of a retried step may have finished already.
                    if job.state == JobState::Blocked
                        && job.member.as_ref().is_some_and(|member| !member.parents.is_empty())
                    {
                        dependants.insert(job.job, job.expires_in);
                        continue;
                    }
                    let over = job.due.max(entry.now).saturating_add(job.expires_in);
                    waiting.accepted(job.job, over, entry.line);
                }
                Effect::Entered {
                    job,
                    state: JobState::Running,
                } => {
                    let Some(Expiring { over, line, .. }) = waiting.starts(*job) else {
                        continue;
                    };
                    findings.count_checked(1);
                    if clock.is_overdue(*over, entry) {
                        findings.add_violation([*line, entry.line], || {
                            format!("job {job} starts at index {index}, long after {over}, when it was to expire")
                        });
                    }
                }
                Effect::Starved { job, .. }
                | Effect::Revoked {
                    job, why: How::Snoozed, ..
                } => {
                    waiting.ended(*job);
                }
                Effect::Reported {
                    job,
                    how,
                    verdict: ReportVerdict::Accepted,
                    ..
                }
                | Effect::Revoked { job, why: how, .. } => waiting.attempt_ended(*job, *how),
                Effect::Replaced {
                    job,
                    expires_at,
                    started,
                    ..
                } => {
                    waiting.ended(*job);
                    if *expires_at != 0 {
                        waiting.accepted(*job, *expires_at, entry.line);
                    }
                    if *started {
                        waiting.starts(*job);
                    }
                }
                Effect::RanNow { job, expires_at } => waiting.ran_now(*job, (*expires_at).max(entry.now)),
                Effect::Waits { job, until } => match dependants.remove(job) {
                    Some(time) => waiting.accepted(*job, until.saturating_add(time), entry.line),
                    None => waiting.waits(*job, *until),
                },
                Effect::Ended { job, state, .. } => {
                    let known = waiting.ended(*job);
                    if *state != JobState::Expired || deadlines.has_passed(*job, entry.now) {
                        continue;
                    }
                    findings.count_checked(1);
                    let Some(Expiring {
                        over, line, returned, ..
                    }) = known.filter(|expiring| !expiring.runs)
                    else {
                        findings.add_violation([entry.line], || {
                            format!("job {job} expires at index {index}: it has no time, or was started before")
                        });
                        continue;
                    };
                    if entry.now < over {
                        findings.add_violation([line, entry.line], || {
                            format!("job {job} expires at index {index}, {} ms early", over - entry.now)
                        });
                    }
                    let earlier = owners.overtaken(&waiting.by_time, *job, over).filter(|_| !returned);
                    if let Some((earlier, other)) = earlier {
                        findings.add_violation([line, entry.line], || {
                            format!("job {job} expires at index {index}, and {other}, whose time was over at {earlier}, does not")
                        });
                    }
                }
                _ => {}
            }
        }
    }
    for (over, job) in waiting.by_time {
        if clock.is_overdue_at_end(over) {
            let line = waiting.jobs.get(&job).map_or(1, |expiring| expiring.line);
            findings.add_violation([line], || format!("job {job} was to expire at {over} and never did"));
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::check::by_hand::*;

    /// Returns the log effect that records the enqueue of a job that expires after `expires_in` milliseconds.
    fn expiring(job: Id, expires_in: u64) -> Effect {
        let mut effect = accepted(job, 0);
        if let Effect::Accepted(job) = &mut effect {
            job.expires_in = expires_in;
        }
        effect
    }

    fn expired(job: Id) -> Effect {
        Effect::Ended {
            job,
            state: JobState::Expired,
            attempts: 0,
            failures: 0,
            crashes: 0,
        }
    }

    #[test]
    fn rejects_invalid_histories() {
        assert_detects(
            super::check,
            &[
                // The job expires a millisecond early.
                &|history| {
                    history.push(applied(20, vec![expiring(id(9), 10)]));
                    history.push(later(21, 9, vec![expired(id(9))]));
                },
                // The job has no expiry time.
                &|history| history.push(applied(20, vec![accepted(id(9), 0), expired(id(9))])),
                // The job has already started.
                &|history| {
                    let runs = entered(id(9), JobState::Running);
                    let waits = entered(id(9), JobState::Available);
                    history.push(applied(20, vec![expiring(id(9), 10), runs, waits]));
                    history.push(later(21, 10, vec![expired(id(9))]));
                },
                // An attempt of the job has already failed.
                &|history| {
                    let runs = entered(id(9), JobState::Running);
                    let failed = Effect::Revoked {
                        job: id(9),
                        fence: 20 << 24,
                        why: How::TimedOut,
                    };
                    history.push(applied(20, vec![expiring(id(9), 10), runs, failed]));
                    history.push(later(21, 10, vec![expired(id(9))]));
                },
                // Another job should have expired first.
                &|history| {
                    history.push(applied(20, vec![expiring(id(9), 10), expiring(id(10), 11)]));
                    history.push(later(21, 11, vec![expired(id(10))]));
                },
                // The job starts although its expiry time passed more than the 1 ms tolerance ago.
                &|history| {
                    history.push(applied(20, vec![expiring(id(9), 10)]));
                    history.push(later(21, 10, vec![]));
                    history.push(later(22, 12, vec![entered(id(9), JobState::Running)]));
                },
                // The job neither starts nor expires.
                &|history| {
                    history.push(applied(20, vec![expiring(id(9), 10)]));
                    history.push(later(21, 10, vec![]));
                    history.push(later(22, 12, vec![]));
                },
                // The final scan shows an expired job that has no expiry time.
                &|history| change_job(history, C, |row| row.state = JobState::Expired),
            ],
        );
    }

    #[test]
    fn attempt_without_result_does_not_count_as_start() {
        accept(super::check, &|history| {
            let runs = entered(id(9), JobState::Running);
            let lost = Effect::Revoked {
                job: id(9),
                fence: 20 << 24,
                why: How::Crashed,
            };
            history.push(applied(20, vec![expiring(id(9), 10), runs]));
            history.push(later(
                21,
                12,
                vec![lost, entered(id(9), JobState::Available), expired(id(9))],
            ));
        });
    }
}
