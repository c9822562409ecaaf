//! I35: an attempt times out when its time limit passes, never earlier, and a tenant's attempts time out in order.
//! Checked against the log's timestamps, and against the run times of the attempts whose reports were accepted.

use std::collections::{BTreeSet, HashMap};

use crate::check::Findings;
use crate::check::clock::Clock;
use crate::check::i49_suspects::Unconfirmed;
use crate::check::timer_order::Owners;
use crate::facts::{Entry, Facts, Fast, Line};
use crate::history::{Effect, How, Id, JobState};

pub(super) fn check(facts: &Facts, findings: &mut Findings) {
    if !facts.clocks_moved() {
        check_externally(facts, findings);
    }
    check_against_log(facts, findings);
}

fn check_externally(facts: &Facts, findings: &mut Findings) {
    let asks = facts.requests_by_job();
    let extended = facts
        .entries
        .values()
        .filter(|entry| entry.effects.contains(&Effect::LeasesExtended));
    let mut extensions: Vec<u64> = extended.map(|entry| entry.at).collect();
    extensions.sort_unstable();
    for attempt in facts.attempts.iter().filter(|attempt| attempt.accepted.is_some()) {
        let (Some(ask), Some(started), Some((ended, _))) = (asks[attempt.job as usize], attempt.started, attempt.ended)
        else {
            continue;
        };
        // An outage extends the attempts that are running.
        let slack = facts.header.slack_us;
        let next = extensions.get(extensions.partition_point(|at| at + slack < started.at));
        let answered = attempt.accepted.map_or(ended.at, |stamp| stamp.at);
        if ask.attempt_timeout == 0 || next.is_some_and(|at| *at <= answered + slack) {
            continue;
        }
        findings.count_checked(1);
        let ran = ended.at.saturating_sub(started.at);
        if ran > ask.attempt_timeout * 1_000 + facts.header.slack_us {
            findings.add_violation([started.line, ended.line], || {
                format!(
                    "the report of job {} under fence {} was taken after {ran} µs, its time was {} ms",
                    facts.id(attempt.job),
                    attempt.fence,
                    ask.attempt_timeout
                )
            });
        }
    }
}

#[derive(Default)]
struct Running {
    /// The attempt timeout of each live job.
    timeouts: HashMap<Id, u64, Fast>,
    /// The time at which each running attempt times out, and the line of its start.
    deadlines: HashMap<Id, (u64, Line), Fast>,
    by_time: BTreeSet<(u64, Id)>,
}

impl Running {
    fn begins(&mut self, job: Id, now: u64, line: Line) {
        if let Some(timeout) = self.timeouts.get(&job).filter(|timeout| **timeout > 0) {
            let deadline = now.saturating_add(*timeout);
            self.deadlines.insert(job, (deadline, line));
            self.by_time.insert((deadline, job));
        }
    }

    fn extend_after_outage(&mut self, now: u64) {
        for (job, (deadline, _)) in &mut self.deadlines {
            self.by_time.remove(&(*deadline, *job));
            *deadline = (*deadline).max(now + self.timeouts[job].min(muster_core::OUTAGE_GRACE));
            self.by_time.insert((*deadline, *job));
        }
    }

    fn ends(&mut self, job: Id) -> Option<(u64, Line)> {
        let known = self.deadlines.remove(&job)?;
        self.by_time.remove(&(known.0, job));
        Some(known)
    }
}

fn check_against_log(facts: &Facts, findings: &mut Findings) {
    let (clock, mut owners) = (Clock::of(facts), Owners::default());
    let (mut running, mut unconfirmed) = (Running::default(), Unconfirmed::default());
    for (index, entry) in &facts.entries {
        for effect in &entry.effects {
            owners.see(effect);
            if let Some(job) = unconfirmed.follow(effect) {
                running.ends(job);
                running.begins(job, entry.now, entry.line);
            }
            match effect {
                Effect::Accepted(job) => {
                    running.timeouts.insert(job.job, job.attempt_timeout);
                }
                Effect::Granted { job, .. } => running.begins(*job, entry.now, entry.line),
                Effect::LeasesExtended => running.extend_after_outage(entry.now),
                Effect::Revoked {
                    job,
                    why: How::TimedOut,
                    ..
                } => {
                    findings.count_checked(1);
                    let Some((deadline, line)) = running.deadlines.get(job).copied() else {
                        findings.add_violation([entry.line], || {
                            format!("job {job} runs out of time at index {index}, and has no timeout or no attempt")
                        });
                        continue;
                    };
                    if entry.now < deadline {
                        findings.add_violation([line, entry.line], || {
                            format!(
                                "job {job} runs out of time at index {index}, {} ms early",
                                deadline - entry.now
                            )
                        });
                    }
                    if let Some((earlier, other)) = owners.overtaken(&running.by_time, *job, deadline) {
                        findings.add_violation([line, entry.line], || {
                            format!("job {job} runs out of time at index {index}, and {other}, whose time was over at {earlier}, runs on")
                        });
                    }
                }
                Effect::Entered { job, state } if *state != JobState::Running => {
                    ended(*job, (*index, entry), &mut running, &clock, findings);
                }
                Effect::Ended { job, .. } => {
                    ended(*job, (*index, entry), &mut running, &clock, findings);
                    running.timeouts.remove(job);
                }
                _ => {}
            }
        }
    }
    for (deadline, job) in running.by_time {
        if clock.is_overdue_at_end(deadline) {
            let line = running.deadlines.get(&job).map_or(1, |(_, line)| *line);
            findings.add_violation([line], || {
                format!("job {job} was out of time at {deadline} and still runs")
            });
        }
    }
}

fn ended(job: Id, (index, entry): (u64, &Entry), running: &mut Running, clock: &Clock, findings: &mut Findings) {
    let Some((deadline, started)) = running.ends(job) else {
        return;
    };
    findings.count_checked(1);
    if clock.is_overdue(deadline, entry) {
        findings.add_violation([started, entry.line], || {
            format!("the attempt of job {job} ends at index {index}, long after {deadline}, when its time was over")
        });
    }
}

#[cfg(test)]
mod tests {
    use crate::check::by_hand::*;

    /// Returns the log effects that record the enqueue of a job and the start of its first attempt.
    fn runs(job: Id, attempt_timeout: u64, fence: u64) -> Vec<Effect> {
        let mut effect = accepted(job, 0);
        if let Effect::Accepted(job) = &mut effect {
            job.attempt_timeout = attempt_timeout;
        }
        vec![effect, entered(job, JobState::Running), granted(job, fence, 1)]
    }

    fn out_of_time(job: Id, fence: u64) -> Vec<Effect> {
        let revoked = Effect::Revoked {
            job,
            fence,
            why: How::TimedOut,
        };
        vec![revoked, entered(job, JobState::Retrying)]
    }

    #[test]
    fn rejects_invalid_histories() {
        assert_detects(
            super::check,
            &[
                // The attempt times out a millisecond early.
                &|history| {
                    history.push(applied(20, runs(id(9), 10, 20 << 24)));
                    history.push(later(21, 9, out_of_time(id(9), 20 << 24)));
                },
                // The attempt has no timeout.
                &|history| {
                    history.push(applied(20, runs(id(9), 0, 20 << 24)));
                    history.push(later(21, 9, out_of_time(id(9), 20 << 24)));
                },
                // Another attempt should have timed out first.
                &|history| {
                    history.push(applied(20, runs(id(9), 10, 20 << 24)));
                    history.push(applied(21, runs(id(10), 11, 21 << 24)));
                    history.push(later(22, 11, out_of_time(id(10), 21 << 24)));
                },
                // The report is accepted although the timeout passed more than the 1 ms tolerance ago.
                &|history| {
                    history.push(applied(20, runs(id(9), 10, 20 << 24)));
                    history.push(later(21, 10, vec![]));
                    history.push(later(22, 12, vec![ended(id(9), JobState::Succeeded)]));
                },
                // The attempt continues past its timeout.
                &|history| {
                    history.push(applied(20, runs(id(9), 10, 20 << 24)));
                    history.push(later(21, 10, vec![]));
                    history.push(later(22, 12, vec![]));
                },
                // Externally: a report is accepted after 20 ms, but the timeout is 10 ms.
                &|history| {
                    let args = JobArgs {
                        attempt_timeout: 10,
                        ..args(id(9), None)
                    };
                    history.extend(enqueue(9, 1, args, Some((id(9), false))));
                    replace_attempt(history, [10_000, 30_000, 31_000], id(9), 20 << 24, How::Succeeded);
                },
            ],
        );
    }

    #[test]
    fn lagging_node_does_not_make_timeout_late() {
        accept(super::check, &|history| {
            history.push(applied(20, runs(id(9), 10, 20 << 24)));
            history.push(later(21, 10, vec![]));
            let in_time = later(22, 10, out_of_time(id(9), 20 << 24));
            let mut caught_up = in_time.clone();
            if let Record::Applied(applied) = &mut caught_up {
                (applied.node, applied.at) = (2, 60_000_000);
            }
            history.extend([caught_up, in_time]);
        });
    }

    #[test]
    fn clock_jump_does_not_make_timeout_late() {
        accept(super::check, &|history| {
            history.push(applied(20, runs(id(9), 10, 20 << 24)));
            history.push(later(21, 10, vec![]));
            let mut jumped = later(22, 60_000, out_of_time(id(9), 20 << 24));
            if let Record::Applied(applied) = &mut jumped {
                applied.at = 10_500;
            }
            history.push(jumped);
        });
    }
}
