//! I9: attempt counts are accurate, attempt limits hold, and a job dies exactly when it reaches a limit or fails
//! permanently. Checked against the final scan and the log.

use std::collections::HashMap;

use crate::check::{Findings, order};
use crate::facts::{Facts, Fast, LastJob, Line};
use crate::history::{AcceptedJob, Effect, How, Id, JobState, ReportVerdict};

pub(super) fn check(facts: &Facts, findings: &mut Findings) {
    from_outside(facts, findings);
    from_inside(facts, findings);
}

/// What workers observed of a job: the number of accepted failure reports, and whether a handler failed permanently.
#[derive(Clone, Copy, Default)]
struct Told {
    failures: u32,
    for_good: bool,
}

fn from_outside(facts: &Facts, findings: &mut Findings) {
    let mut told = vec![Told::default(); facts.jobs()];
    let attempts = order::by_job(facts);
    let replaced = facts.replaced();
    for job in order::jobs(&attempts).filter(|job| !replaced.contains(&facts.id(job[0].job))) {
        let begun = || job.iter().filter(|attempt| attempt.started.is_some());
        for (one, next) in begun().zip(begun().skip(1)) {
            if next.number < one.number {
                let lines = [one, next].map(|attempt| attempt.started.map_or(0, |stamp| stamp.line));
                findings.refuse(lines, || {
                    format!(
                        "job {}: attempt {} came after {}",
                        facts.id(one.job),
                        next.number,
                        one.number
                    )
                });
            }
        }
        for attempt in job {
            let told = &mut told[attempt.job as usize];
            told.for_good |= attempt.ended.is_some_and(|(_, how)| how == How::FailedForGood);
            let failed = |how| matches!(how, How::Failed { .. } | How::FailedForGood);
            told.failures += u32::from(attempt.accepted_as(failed));
        }
    }
    if findings.needs_scan(facts) {
        let with_deadline = facts.with_deadline();
        for row in facts
            .last
            .jobs
            .iter()
            .filter(|row| !replaced.contains(&facts.id(row.job)))
        {
            findings.judge(1);
            if let Err(why) = row_adds_up(row, told[row.job as usize], with_deadline.contains(&facts.id(row.job))) {
                findings.refuse([row.line], || format!("job {}: {why}", facts.id(row.job)));
            }
        }
    }
}

fn row_adds_up(row: &LastJob, told: Told, has_deadline: bool) -> Result<(), String> {
    // A deadline stops a running attempt in the same way as a cancellation.
    let stopped = row.state == JobState::Cancelled || (row.state == JobState::Expired && has_deadline);
    let ([attempts, failures, crashes], [max_attempts, max_crashes]) = (row.counts, row.budgets);
    let spent = failures >= max_attempts || crashes >= max_crashes;
    let extra = attempts.checked_sub(failures + crashes);
    let right = match row.state {
        JobState::Succeeded | JobState::Running => extra == Some(1),
        // If the job was stopped while running, its last attempt was handed back and counts as neither a failure nor a
        // crash.
        _ if stopped => extra.is_some_and(|extra| extra <= 1),
        _ => extra == Some(0),
    };
    if !right {
        return Err(format!(
            "{:?} with {attempts} attempts, {failures} failures and {crashes} crashes",
            row.state
        ));
    }
    if failures > max_attempts || crashes > max_crashes {
        return Err(format!(
            "{failures} failures of {max_attempts}, {crashes} crashes of {max_crashes}"
        ));
    }
    if row.state == JobState::Dead && !spent && !told.for_good {
        return Err(format!(
            "dead after {failures} failures of {max_attempts}, {crashes} crashes of {max_crashes}"
        ));
    }
    if row.state != JobState::Dead && !stopped && spent {
        return Err(format!("{:?} with its budget used up", row.state));
    }
    if failures < told.failures {
        return Err(format!("{} failures were taken, {failures} are counted", told.failures));
    }
    Ok(())
}

/// A job's counters, recomputed from the log.
struct Replay {
    limits: Box<AcceptedJob>,
    failures: u32,
    crashes: u32,
    for_good: bool,
    /// Whether the handler reported the attempt as cancelled. This counts as a failure unless cancellation was
    /// requested, in which case the job finishes.
    stopped: bool,
    line: Line,
}

fn from_inside(facts: &Facts, findings: &mut Findings) {
    let mut jobs: HashMap<Id, Replay, Fast> = HashMap::default();
    for (index, entry) in &facts.entries {
        for effect in &entry.effects {
            match effect {
                Effect::Accepted(limits) => {
                    let replay = Replay {
                        limits: limits.clone(),
                        failures: 0,
                        crashes: 0,
                        for_good: false,
                        stopped: false,
                        line: entry.line,
                    };
                    jobs.insert(limits.job, replay);
                }
                Effect::Reported {
                    job,
                    how,
                    verdict: ReportVerdict::Accepted,
                    ..
                }
                | Effect::Revoked { job, why: how, .. } => {
                    let Some(replay) = jobs.get_mut(job) else { continue };
                    match how {
                        How::Failed { .. } | How::TimedOut => replay.failures += 1,
                        How::Cancelled => replay.stopped = true,
                        How::FailedForGood => {
                            replay.failures += 1;
                            replay.for_good = true;
                        }
                        How::Crashed => replay.crashes += 1,
                        How::Succeeded | How::Preempted | How::Snoozed | How::Throttled => {}
                    }
                }
                Effect::Replaced { job, attempts: 0, .. } => {
                    if let Some(replay) = jobs.get_mut(job) {
                        (replay.failures, replay.crashes, replay.stopped) = (0, 0, false);
                    }
                }
                Effect::Granted { job, attempt, .. } => {
                    let Some(replay) = jobs.get_mut(job) else { continue };
                    replay.failures += u32::from(std::mem::take(&mut replay.stopped));
                    findings.judge(1);
                    let counted = replay.failures + replay.crashes + 1;
                    if *attempt != counted {
                        findings.refuse([replay.line, entry.line], || {
                            format!("job {job} at index {index}: attempt {attempt}, counted {counted}")
                        });
                    }
                }
                Effect::Ended {
                    job,
                    state,
                    failures,
                    crashes,
                    ..
                } => {
                    let Some(mut replay) = jobs.remove(job) else { continue };
                    findings.judge(1);
                    // Nodes older than the second release count the stopped attempt as a failure even if the job is
                    // cancelled or expires.
                    let counts =
                        !matches!(state, JobState::Cancelled | JobState::Expired) || *failures > replay.failures;
                    replay.failures += u32::from(replay.stopped && counts);
                    let spent = replay.for_good
                        || replay.failures >= replay.limits.max_attempts
                        || replay.crashes >= replay.limits.max_crashes;
                    let counted = (replay.failures, replay.crashes);
                    if (*failures, *crashes) != counted || (*state == JobState::Dead && !spent) {
                        findings.refuse([replay.line, entry.line], || {
                            format!("job {job} {state:?} at index {index} with {failures} failures and {crashes} crashes; counted {counted:?}")
                        });
                    }
                }
                _ => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::check::by_hand::*;

    #[test]
    fn rejects_invalid_histories() {
        prove(
            super::check,
            &[
                &|history| change_job(history, A, |job| job.attempts = 2),
                &|history| change_job(history, B, |job| job.failures = 0),
                &|history| change_job(history, C, |job| job.state = JobState::Dead),
                &|history| change_job(history, B, |job| job.max_attempts = 1),
                &|history| history.push(applied(20, vec![accepted(id(9), 0), granted(id(9), 20 << 24, 2)])),
                &|history| history.push(applied(20, vec![accepted(id(9), 0), ended(id(9), JobState::Dead)])),
            ],
        );
    }
}
