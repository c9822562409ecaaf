//! I9: attempt counts are accurate, attempt limits hold, and a job dies exactly when it reaches a limit, fails
//! permanently or times out with `fail_on_timeout`. Checked against the final scan and the log.

use std::collections::HashMap;

use crate::check::{Findings, order};
use crate::facts::{Facts, Fast, Line, ScannedJob};
use crate::history::{AcceptedJob, Effect, How, Id, JobState, ReportVerdict};

pub(super) fn check(facts: &Facts, findings: &mut Findings) {
    check_externally(facts, findings);
    check_against_log(facts, findings);
}

/// The failures of one job as its workers saw them: the number of accepted failure reports, and whether a handler
/// failed permanently.
#[derive(Clone, Copy, Default)]
struct Observed {
    failures: u32,
    failed_permanently: bool,
}

fn check_externally(facts: &Facts, findings: &mut Findings) {
    let mut observed = vec![Observed::default(); facts.jobs()];
    let attempts = order::by_job(facts);
    // Only the log shows when the counts of these jobs were reset.
    let reset = facts.jobs_with(|effect| match effect {
        Effect::Replaced { job, .. } | Effect::JobSuspended { job, .. } => Some(*job),
        _ => None,
    });
    for job in order::jobs(&attempts).filter(|job| !reset.contains(&facts.id(job[0].job))) {
        let begun = || job.iter().filter(|attempt| attempt.started.is_some());
        for (one, next) in begun().zip(begun().skip(1)) {
            if next.number < one.number {
                let lines = [one, next].map(|attempt| attempt.started.map_or(0, |stamp| stamp.line));
                findings.add_violation(lines, || {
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
            let observed = &mut observed[attempt.job as usize];
            observed.failed_permanently |= attempt.ended.is_some_and(|(_, how)| how == How::FailedForGood);
            let failed = |how| matches!(how, How::Failed { .. } | How::FailedForGood);
            observed.failures += u32::from(attempt.accepted_as(failed));
        }
    }
    if findings.needs_scan(facts) {
        let (with_deadline, failing_on_timeout) = (facts.with_deadline(), facts.failing_on_timeout());
        for row in facts.last.jobs.iter().filter(|row| !reset.contains(&facts.id(row.job))) {
            findings.count_checked(1);
            // Only the log shows whether an attempt timed out.
            observed[row.job as usize].failed_permanently |= failing_on_timeout.contains(&facts.id(row.job));
            if let Err(why) = check_row(
                row,
                observed[row.job as usize],
                with_deadline.contains(&facts.id(row.job)),
            ) {
                findings.add_violation([row.line], || format!("job {}: {why}", facts.id(row.job)));
            }
        }
    }
}

fn check_row(row: &ScannedJob, observed: Observed, has_deadline: bool) -> Result<(), String> {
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
    if row.state == JobState::Dead && !spent && !observed.failed_permanently {
        return Err(format!(
            "dead after {failures} failures of {max_attempts}, {crashes} crashes of {max_crashes}"
        ));
    }
    if row.state != JobState::Dead && !stopped && spent {
        return Err(format!("{:?} with its budget used up", row.state));
    }
    if failures < observed.failures {
        return Err(format!(
            "{} failures were taken, {failures} are counted",
            observed.failures
        ));
    }
    Ok(())
}

/// A job's failure and crash counts, recomputed from the log.
struct Counters {
    limits: Box<AcceptedJob>,
    failures: u32,
    crashes: u32,
    failed_permanently: bool,
    /// Whether the handler reported the attempt as cancelled. This counts as a failure unless cancellation was
    /// requested, in which case the job finishes.
    stopped: bool,
    line: Line,
}

fn check_against_log(facts: &Facts, findings: &mut Findings) {
    let mut jobs: HashMap<Id, Counters, Fast> = HashMap::default();
    for (index, entry) in &facts.entries {
        for effect in &entry.effects {
            match effect {
                Effect::Accepted(limits) => {
                    let counters = Counters {
                        limits: limits.clone(),
                        failures: 0,
                        crashes: 0,
                        failed_permanently: false,
                        stopped: false,
                        line: entry.line,
                    };
                    jobs.insert(limits.job, counters);
                }
                Effect::Reported {
                    job,
                    how,
                    verdict: ReportVerdict::Accepted,
                    ..
                }
                | Effect::Revoked { job, why: how, .. } => {
                    let Some(counters) = jobs.get_mut(job) else { continue };
                    match how {
                        How::Failed { .. } => counters.failures += 1,
                        How::TimedOut => {
                            counters.failures += 1;
                            counters.failed_permanently |= counters.limits.extras.fail_on_timeout;
                        }
                        How::Cancelled => counters.stopped = true,
                        How::FailedForGood => {
                            counters.failures += 1;
                            counters.failed_permanently = true;
                        }
                        How::Crashed => counters.crashes += 1,
                        How::Succeeded | How::Preempted | How::Snoozed | How::Throttled | How::Suspended => {}
                    }
                }
                Effect::Replaced { job, attempts: 0, .. } | Effect::JobSuspended { job, .. } => {
                    if let Some(counters) = jobs.get_mut(job) {
                        (counters.failures, counters.crashes, counters.stopped) = (0, 0, false);
                    }
                }
                Effect::Granted { job, attempt, .. } => {
                    let Some(counters) = jobs.get_mut(job) else { continue };
                    counters.failures += u32::from(std::mem::take(&mut counters.stopped));
                    findings.count_checked(1);
                    let counted = counters.failures + counters.crashes + 1;
                    if counters.failed_permanently {
                        findings.add_violation([counters.line, entry.line], || {
                            format!("job {job} starts at index {index} after it has failed permanently")
                        });
                    }
                    if *attempt != counted {
                        findings.add_violation([counters.line, entry.line], || {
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
                    let Some(mut counters) = jobs.remove(job) else { continue };
                    findings.count_checked(1);
                    // Nodes older than the second release count the stopped attempt as a failure even if the job is
                    // cancelled or expires.
                    let counts =
                        !matches!(state, JobState::Cancelled | JobState::Expired) || *failures > counters.failures;
                    counters.failures += u32::from(counters.stopped && counts);
                    let spent = counters.failed_permanently
                        || counters.failures >= counters.limits.max_attempts
                        || counters.crashes >= counters.limits.max_crashes;
                    let counted = (counters.failures, counters.crashes);
                    if (*failures, *crashes) != counted || (*state == JobState::Dead && !spent) {
                        findings.add_violation([counters.line, entry.line], || {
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

    /// Returns the effects of a job with `fail_on_timeout` that is retried after a timeout.
    fn retried_after_timeout() -> Vec<Effect> {
        let (job, fence) = (id(9), 20 << 24);
        vec![
            accepted_as(job, |job| job.extras.fail_on_timeout = true),
            granted(job, fence, 1),
            Effect::Revoked {
                job,
                fence,
                why: How::TimedOut,
            },
            granted(job, fence + 1, 2),
        ]
    }

    #[test]
    fn rejects_invalid_histories() {
        assert_detects(
            super::check,
            &[
                &|history| change_job(history, A, |job| job.attempts = 2),
                &|history| change_job(history, B, |job| job.failures = 0),
                &|history| change_job(history, C, |job| job.state = JobState::Dead),
                &|history| change_job(history, B, |job| job.max_attempts = 1),
                &|history| history.push(applied(20, vec![accepted(id(9), 0), granted(id(9), 20 << 24, 2)])),
                &|history| history.push(applied(20, vec![accepted(id(9), 0), ended(id(9), JobState::Dead)])),
                &|history| history.push(applied(20, retried_after_timeout())),
            ],
        );
    }
}
