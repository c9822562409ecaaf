//! I7: only the holder of a job's active lease can report the outcome of an attempt. As seen by workers, a job succeeds
//! at most once, and a report first sent after a later attempt started is never accepted. In the log, the lease must be
//! active, and the worker must receive the logged decision.

use std::collections::{HashMap, HashSet};

use crate::check::{Findings, order};
use crate::facts::{Attempt, Facts, Fast};
use crate::history::{Effect, How, Id, ReportVerdict};

pub(super) fn check(facts: &Facts, findings: &mut Findings) {
    let attempts = order::by_job(facts);
    for job in order::jobs(&attempts) {
        check_externally(facts, job, findings);
    }
    check_against_log(facts, findings);
}

fn check_externally(facts: &Facts, attempts: &[&Attempt], findings: &mut Findings) {
    let mut later: Option<&Attempt> = None;
    let mut success: Option<&Attempt> = None;
    for attempt in attempts.iter().rev() {
        findings.count_checked(1);
        if let (Some(taken), Some((sent, _))) = (attempt.accepted, attempt.ended) {
            if let Some(newer) = later
                && let Some(started) = newer.started
                && started.at < sent.at
            {
                findings.add_violation([started.line, sent.line, taken.line], || {
                    format!(
                        "job {}: the report under fence {} was sent after the attempt under {} had begun, and taken",
                        facts.id(attempt.job),
                        attempt.fence,
                        newer.fence
                    )
                });
            }
            if attempt.accepted_as(|how| how == How::Succeeded)
                && let Some(other) = success.replace(attempt)
            {
                let line = other.accepted.map_or(0, |stamp| stamp.line);
                findings.add_violation([taken.line, line], || {
                    let job = facts.id(attempt.job);
                    format!(
                        "job {job} succeeded under fence {} and under {}",
                        attempt.fence, other.fence
                    )
                });
            }
        }
        if let Some(started) = attempt.started
            && later
                .and_then(|later| later.started)
                .is_none_or(|first| started.at < first.at)
        {
            later = Some(attempt);
        }
    }
}

/// The time in milliseconds within which the cluster must recognise a worker's resent report as a duplicate. The
/// documented guarantee is one minute.
const REPORT_RETRY_WINDOW: u64 = 30_000;

/// The lease state of one job, as the checker reconstructs it from the log.
#[derive(Default)]
struct Lease {
    /// The fencing token of the active lease.
    held: Option<u64>,
    /// The fencing token and outcome of the last accepted report, and the time until which a retry of it must be
    /// recognised.
    taken: Option<(u64, How, u64)>,
}

fn check_against_log(facts: &Facts, findings: &mut Findings) {
    check_responses(facts, findings);
    let mut leases: HashMap<Id, Lease, Fast> = HashMap::default();
    for (index, entry) in &facts.entries {
        for effect in &entry.effects {
            match effect {
                Effect::Granted { job, fence, .. } => leases.entry(*job).or_default().held = Some(*fence),
                Effect::Revoked { job, .. } => leases.entry(*job).or_default().held = None,
                Effect::Reported {
                    job,
                    fence,
                    how,
                    verdict,
                } => {
                    findings.count_checked(1);
                    let Lease { held, taken } = leases.entry(*job).or_default();
                    // A report with a different outcome is not a retry, even if it has the same lease.
                    let repeated = taken.filter(|(taken, reported_how, _)| (taken, reported_how) == (fence, how));
                    let right = match verdict {
                        ReportVerdict::Accepted => *held == Some(*fence),
                        ReportVerdict::Repeated => repeated.is_some(),
                        ReportVerdict::LeaseLost => {
                            let known = repeated.is_some_and(|(_, _, until)| entry.now < until);
                            // A node that cannot accept the children of a successful attempt snoozes the job instead.
                            // The reason can differ each time, so a retry of that report may go unrecognised.
                            *held != Some(*fence) && (!known || *how == How::Snoozed)
                        }
                    };
                    if !right {
                        let held = *held;
                        findings.add_violation([entry.line], || {
                            format!(
                                "job {job} at index {index}: lease in force {held:?}, report under {fence}: {verdict:?}"
                            )
                        });
                    }
                    if *verdict == ReportVerdict::Accepted {
                        *taken = Some((*fence, *how, entry.now + REPORT_RETRY_WINDOW));
                        *held = None;
                    }
                }
                _ => {}
            }
        }
    }
}

/// Checks the responses that workers received to their attempt reports against the log. An "accepted" response requires
/// an entry that accepted the report, and a "lease lost" response requires that there is none. The second rule covers
/// only a job's last accepted report, because the job does not remember earlier ones.
fn check_responses(facts: &Facts, findings: &mut Findings) {
    if facts.entries.is_empty() {
        return;
    }
    let mut taken: HashSet<(Id, u64), Fast> = HashSet::default();
    let mut last: HashMap<Id, u64, Fast> = HashMap::default();
    for entry in facts.entries.values() {
        for effect in &entry.effects {
            if let Effect::Reported {
                job,
                fence,
                verdict: ReportVerdict::Accepted,
                ..
            } = effect
            {
                taken.insert((*job, *fence));
                last.insert(*job, *fence);
            }
        }
    }
    // Reports are remembered for a period of replicated time, and a clock jump can end that period immediately.
    let clocks_moved = facts.clocks_moved();
    for attempt in &facts.attempts {
        let (job, fence) = (facts.id(attempt.job), attempt.fence);
        if let (Some(response), Some((sent, _))) = (attempt.lost, attempt.ended)
            && !clocks_moved
            && response.at < sent.at + REPORT_RETRY_WINDOW * 1_000
        {
            findings.count_checked(1);
            if last.get(&job) == Some(&fence) {
                findings.add_violation([response.line], || {
                    format!("the report of job {job} under fence {fence} was answered as late, and an entry took it")
                });
            }
        }
        let Some(response) = attempt.accepted else { continue };
        findings.count_checked(1);
        if !taken.contains(&(job, fence)) {
            findings.add_violation([response.line], || {
                format!("the report of job {job} under fence {fence} was answered as taken, and no entry took it")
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
                // A late report of B's first attempt is accepted after the second attempt has started.
                &|history| replace_attempt(history, [30_000, 90_000, 95_000], B, 3 << 24, How::Succeeded),
                // The job succeeds twice.
                &|history| replace_attempt(history, [90_000, 91_000, 92_000], A, 30 << 24, How::Succeeded),
                &|history| history.push(applied(20, vec![reported(A, 2 << 24, ReportVerdict::Accepted)])),
                &|history| history.push(applied(20, vec![reported(B, 3 << 24, ReportVerdict::Repeated)])),
                &|history| history.push(applied(20, vec![reported(A, 2 << 24, ReportVerdict::LeaseLost)])),
                &|history| replace_attempt(history, [70_000, 71_000, 72_000], C, 7 << 24, How::Snoozed),
                &add_lease_lost_response,
            ],
        );
    }

    /// Adds a "lease lost" response to the report for job `A`, although the log accepted that report.
    fn add_lease_lost_response(history: &mut Vec<Record>) {
        history.push(Record::Answered(Answered {
            at: 60_000,
            worker: "w".into(),
            job: A,
            fence: 2 << 24,
            accepted: false,
        }));
    }

    #[test]
    fn clock_jump_may_expire_remembered_reports() {
        accept(super::check, &|history| {
            add_lease_lost_response(history);
            history.push(Record::Fault(Fault {
                kind: FaultKind::ClockJump,
                target: "1".into(),
                start: 30_000,
                end: 31_000,
                took_effect: true,
            }));
        });
    }
}
