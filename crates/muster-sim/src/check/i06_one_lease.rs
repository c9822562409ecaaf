//! I6: a job has at most one active lease, and fencing tokens are unique and increasing. Checked against the attempts
//! that workers started, and against the log, which must have granted each of them.

use std::collections::HashMap;

use crate::check::Findings;
use crate::facts::{Attempt, Facts, Fast, Line};
use crate::history::{Effect, Id, ReportVerdict};

pub(super) fn check(facts: &Facts, findings: &mut Findings) {
    check_externally(facts, findings);
    check_against_log(facts, findings);
}

fn check_externally(facts: &Facts, findings: &mut Findings) {
    let mut attempts: Vec<&Attempt> = facts
        .attempts
        .iter()
        .filter(|attempt| attempt.started.is_some())
        .collect();
    attempts.sort_unstable_by_key(|attempt| attempt.fence);
    findings.count_checked(attempts.len() as u64);
    for attempt in &attempts {
        if let (Some(first), Some(again)) = (attempt.started, attempt.started_again) {
            findings.add_violation([first.line, again.line], || {
                format!(
                    "job {} was begun twice under fence {}",
                    facts.id(attempt.job),
                    attempt.fence
                )
            });
        }
    }
    for pair in attempts.windows(2) {
        if pair[0].fence == pair[1].fence
            && let (Some(one), Some(other)) = (pair[0].started, pair[1].started)
        {
            findings.add_violation([one.line, other.line], || {
                let [one, other] = [pair[0], pair[1]].map(|attempt| facts.id(attempt.job));
                format!("jobs {one} and {other} share fence {}", pair[0].fence)
            });
        }
    }
}

fn check_against_log(facts: &Facts, findings: &mut Findings) {
    check_attempts_were_granted(facts, findings);
    // For each job: the latest fencing token, whether that lease is active, and the line of the grant.
    let mut leases: HashMap<Id, (u64, bool, Line), Fast> = HashMap::default();
    let mut highest = 0;
    for (index, entry) in &facts.entries {
        for effect in &entry.effects {
            match effect {
                Effect::Granted { job, fence, .. } => {
                    findings.count_checked(1);
                    let before = leases.insert(*job, (*fence, true, entry.line));
                    if let Some((other, true, line)) = before {
                        findings.add_violation([line, entry.line], || {
                            format!("job {job} got fence {fence} at index {index} while {other} was in force")
                        });
                    }
                    if *fence <= highest {
                        findings.add_violation([entry.line], || {
                            format!("fence {fence} was given to job {job} after {highest} had been given")
                        });
                    }
                    highest = highest.max(*fence);
                }
                Effect::Reported {
                    job,
                    fence,
                    verdict: ReportVerdict::Accepted,
                    ..
                }
                | Effect::Revoked { job, fence, .. } => {
                    if let Some((current, active, _)) = leases.get_mut(job)
                        && current == fence
                    {
                        *active = false;
                    }
                }
                _ => {}
            }
        }
    }
}

/// Checks that the log granted every attempt that a worker started, with the same fencing token and attempt number.
fn check_attempts_were_granted(facts: &Facts, findings: &mut Findings) {
    if facts.entries.is_empty() {
        return;
    }
    let mut granted: HashMap<(Id, u64), u32, Fast> = HashMap::default();
    for entry in facts.entries.values() {
        for effect in &entry.effects {
            if let Effect::Granted {
                job, fence, attempt, ..
            } = effect
            {
                granted.insert((*job, *fence), *attempt);
            }
        }
    }
    for attempt in &facts.attempts {
        let Some(started) = attempt.started else { continue };
        findings.count_checked(1);
        let (job, fence) = (facts.id(attempt.job), attempt.fence);
        let number = granted.get(&(job, fence)).copied();
        if number != Some(attempt.number) {
            findings.add_violation([started.line], || {
                format!(
                    "a worker began job {job} under fence {fence} as attempt {}, granted was {number:?}",
                    attempt.number
                )
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::check::by_hand::*;

    #[test]
    fn rejects_invalid_histories() {
        assert_detects(
            super::check,
            &[
                &|history| history.push(started(90, A, 2 << 24, 1)),
                &|history| history.push(started(90, B, 2 << 24, 1)),
                &|history| history.push(applied(20, vec![granted(B, 2 << 24, 2)])),
                &|history| history.push(started(70_000, A, 9 << 24, 2)),
                &|history| history.push(applied(20, vec![granted(B, 20 << 24, 2), granted(B, 20 << 24 | 1, 3)])),
            ],
        );
    }
}
