//! I18: the delay after a failure follows the job's backoff policy. Checked against the times in the log. As seen by
//! workers, the next attempt must not start before the minimum delay.

use std::collections::HashMap;

use crate::check::{Findings, order};
use crate::facts::{End, Facts, Fast, Line};
use crate::history::{AcceptedJob, Backoff, Effect, How, Id, ReportVerdict};

pub(super) fn check(facts: &Facts, findings: &mut Findings) {
    if !facts.clocks_moved() {
        check_externally(facts, findings);
    }
    check_against_log(facts, findings);
}

fn check_externally(facts: &Facts, findings: &mut Findings) {
    let mut least: Vec<Option<u64>> = vec![None; facts.jobs()];
    for ask in facts.job_requests.iter().filter(|ask| ask.end != End::Fail) {
        let wait = &mut least[ask.job as usize];
        *wait = Some(wait.map_or(ask.wait_min, |wait| wait.min(ask.wait_min)));
    }
    let attempts = order::by_job(facts);
    let mut shortened = facts.replaced();
    shortened.extend(facts.ran_now());
    let retries = attempts.windows(2).filter(|pair| pair[0].job == pair[1].job);
    for pair in retries.filter(|pair| !shortened.contains(&facts.id(pair[0].job))) {
        let (Some((failed, How::Failed { retry_after_ms })), Some(_)) = (pair[0].ended, pair[0].accepted) else {
            continue;
        };
        let (Some(started), Some(least)) = (pair[1].started, least[pair[0].job as usize]) else {
            continue;
        };
        findings.count_checked(1);
        let wait = if retry_after_ms > 0 { retry_after_ms } else { least };
        if (started.at + facts.early_tolerance()).saturating_sub(failed.at) < wait * 1000 {
            findings.add_violation([failed.line, started.line], || {
                let gap = started.at.saturating_sub(failed.at) / 1000;
                format!(
                    "job {} was tried again after {gap} ms, not before {wait} ms allowed",
                    facts.id(pair[0].job)
                )
            });
        }
    }
}

/// The minimum delay of a snoozed job, in milliseconds.
const SNOOZE_MIN: u64 = 1_000;

/// Returns the shortest and the longest delay allowed after failure number `failure`.
fn allowed(backoff: &Backoff, failure: u32) -> (u64, u64) {
    let failure = failure.max(1);
    match *backoff {
        Backoff::Fixed { delay } => (delay, delay),
        Backoff::Linear { base, cap } => {
            let wait = base.saturating_mul(u64::from(failure)).min(cap);
            (wait, wait)
        }
        Backoff::Exponential {
            base,
            cap,
            jitter_percent,
        } => {
            let doubled = (1..failure).take(64).fold(base, |wait, _| wait.saturating_mul(2));
            let wait = doubled.min(cap);
            let span = u64::try_from(u128::from(wait) * u128::from(jitter_percent) / 100).unwrap_or(u64::MAX);
            (wait - span.min(wait), wait.saturating_add(span).min(cap))
        }
        Backoff::List { ref delays } => {
            let wait = delays.iter().take(failure as usize).next_back().copied().unwrap_or(0);
            (wait, wait)
        }
    }
}

/// A job's retry state, recomputed from the log.
struct RetryState {
    job: Box<AcceptedJob>,
    failures: u32,
    crashes: u32,
    /// The time of the job's latest failure, the range of retry delays allowed after it, and its line in the test
    /// history.
    failed: Option<(u64, (u64, u64), Line)>,
}

fn check_against_log(facts: &Facts, findings: &mut Findings) {
    let mut jobs: HashMap<Id, RetryState, Fast> = HashMap::default();
    for (index, entry) in &facts.entries {
        // `Waits` has the time after the whole entry, which a later replacement in that entry may have changed.
        let replaced: Vec<Id> = (entry.effects.iter())
            .filter_map(|effect| match effect {
                Effect::Replaced { job, .. } => Some(*job),
                _ => None,
            })
            .collect();
        for effect in &entry.effects {
            match effect {
                Effect::Accepted(job) => {
                    let retry = RetryState {
                        job: job.clone(),
                        failures: 0,
                        crashes: 0,
                        failed: None,
                    };
                    jobs.insert(job.job, retry);
                }
                Effect::Reported {
                    job,
                    how,
                    verdict: ReportVerdict::Accepted,
                    ..
                }
                | Effect::Revoked { job, why: how, .. } => {
                    if let Some(retry) = jobs.get_mut(job) {
                        retry.failed = retry.after(*how).map(|wait| (entry.now, wait, entry.line));
                    }
                }
                Effect::RanNow { job, .. } => {
                    jobs.entry(*job).and_modify(|retry| retry.failed = None);
                }
                Effect::Waits { job, until } if !replaced.contains(job) => {
                    let Some((at, (least, most), line)) = jobs.get(job).and_then(|retry| retry.failed) else {
                        continue;
                    };
                    findings.count_checked(1);
                    let wait = until.saturating_sub(at);
                    if !(least..=most).contains(&wait) {
                        findings.add_violation([line, entry.line], || {
                            format!("job {job} at index {index} waits {wait} ms, its policy says {least} to {most}")
                        });
                    }
                }
                Effect::Replaced { job, attempts: 0, .. } | Effect::JobSuspended { job, .. } => {
                    if let Some(retry) = jobs.get_mut(job) {
                        (retry.failures, retry.crashes, retry.failed) = (0, 0, None);
                    }
                }
                Effect::Ended { job, .. } => {
                    jobs.remove(job);
                }
                _ => {}
            }
        }
    }
}

impl RetryState {
    /// Counts an attempt's outcome and returns the range of delays allowed after it, or `None` if backoff does not
    /// apply.
    fn after(&mut self, how: How) -> Option<(u64, u64)> {
        match how {
            How::Failed { retry_after_ms } => {
                self.failures += 1;
                Some(match retry_after_ms {
                    0 => allowed(&self.job.backoff, self.failures),
                    given => (given, given),
                })
            }
            How::TimedOut | How::Cancelled => {
                self.failures += 1;
                Some(allowed(&self.job.backoff, self.failures))
            }
            How::Crashed => {
                self.crashes += 1;
                // The first crash may be the machine's fault, so the job is retried immediately.
                Some(if self.crashes == 1 {
                    (0, 0)
                } else {
                    allowed(&self.job.backoff, self.crashes)
                })
            }
            How::Snoozed => Some((SNOOZE_MIN, u64::MAX)),
            How::Succeeded | How::FailedForGood | How::Preempted | How::Throttled | How::Suspended => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::check::by_hand::*;

    #[test]
    fn rejects_invalid_histories() {
        let failed = |until| {
            let reported = Effect::Reported {
                job: id(9),
                fence: 19 << 24,
                how: How::Failed { retry_after_ms: 0 },
                verdict: ReportVerdict::Accepted,
            };
            vec![accepted(id(9), 0), reported, Effect::Waits { job: id(9), until }]
        };
        assert_detects(
            super::check,
            &[
                &|history| history.push(applied(20, failed(NOW + WAIT - 1))),
                &|history| history.push(applied(20, failed(NOW + WAIT + 1))),
                &|history| {
                    let snoozed = Effect::Reported {
                        job: id(9),
                        fence: 19 << 24,
                        how: How::Snoozed,
                        verdict: ReportVerdict::Accepted,
                    };
                    let until = NOW + 999;
                    let waits = Effect::Waits { job: id(9), until };
                    history.push(applied(20, vec![accepted(id(9), 0), snoozed, waits]));
                },
                &|history| {
                    replace_attempt(
                        history,
                        [30_000, 31_000, 32_000],
                        B,
                        3 << 24,
                        How::Failed { retry_after_ms: 60_000 },
                    );
                },
            ],
        );
    }
}
