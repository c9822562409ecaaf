//! I2: every job that is observed or in the log was requested by a call that did not definitely fail. An atomic call is
//! never accepted in part.

use std::collections::HashSet;

use crate::check::Findings;
use crate::facts::{End, Facts, Fast, JobNo, JobRequest, Line};
use crate::history::{BatchEffect, Effect, Id, Micros, OperationKind};

pub(super) fn check(facts: &Facts, findings: &mut Findings) {
    check_jobs_were_requested(facts, findings);
    check_atomic_calls(facts, findings);
}

/// Checks that no all-or-nothing enqueue was partly accepted, according to both the responses and the log. The log
/// check excludes jobs with an idempotency key, because such a job may resolve to an existing one.
fn check_atomic_calls(facts: &Facts, findings: &mut Findings) {
    let mut accepted = vec![false; facts.jobs()];
    for entry in facts.entries.values() {
        for effect in &entry.effects {
            if let Effect::Accepted(job) = effect
                && let Some(job) = facts.job(job.job)
            {
                accepted[job as usize] = true;
            }
        }
    }
    let requests: Vec<&JobRequest> = facts.job_requests.iter().filter(|request| request.whole).collect();
    for call in requests.chunk_by(|one, other| one.call == other.call) {
        findings.count_checked(1);
        let line = facts.call(call[0].call).invoked.line;
        let acknowledged = call.iter().filter(|request| request.answer.is_some()).count();
        let unkeyed = || call.iter().filter(|request| request.key.is_none());
        let known = unkeyed().filter(|request| accepted[request.job as usize]).count();
        let counts = [
            (acknowledged, call.len(), "answered as accepted"),
            (known, unkeyed().count(), "accepted by the log"),
        ];
        for (count, all, how) in counts {
            if count != 0 && count != all {
                findings.add_violation([line], || {
                    format!("{count} jobs of {all} that belong together were {how}")
                });
            }
        }
    }
}

/// Returns the jobs that the cluster created itself, for a schedule, a batch, an event, a parent, a cancellation, an
/// alert, a replay or a bulk retry. Other checkers verify that these jobs should have been created.
fn internally_created(facts: &Facts) -> HashSet<Id, Fast> {
    let mut created = HashSet::default();
    let kinds = [
        OperationKind::RedriveGroup,
        OperationKind::RetryBatch,
        OperationKind::RetryWorkflow,
    ];
    let retried = facts
        .calls
        .iter()
        .any(|call| kinds.contains(&call.kind) && call.end != End::Fail);
    let replayed = facts.calls.iter().any(|call| call.kind == OperationKind::Replay);
    for effect in facts.entries.values().flat_map(|entry| &entry.effects) {
        match effect {
            Effect::Ticked { job, .. } | Effect::Notified { job, .. } => {
                created.insert(*job);
            }
            Effect::Batch(_, what) => {
                if let BatchEffect::CalledBack(_, job) = **what {
                    created.insert(job);
                }
            }
            Effect::Published(event) => created.extend(event.jobs.iter().flatten().map(|(_, job)| *job)),
            Effect::Accepted(job) => {
                created.extend(job.extras.on_cancel);
                created.extend((replayed && job.extras.replays.is_some()).then_some(job.job));
                created.extend((retried && job.extras.retry != 0).then_some(job.job));
            }
            Effect::Children { children, .. } | Effect::StepsOpened { children, .. } => created.extend(children),
            _ => {}
        }
    }
    created
}

fn check_jobs_were_requested(facts: &Facts, findings: &mut Findings) {
    let mut requested_at: Vec<Option<Micros>> = vec![None; facts.jobs()];
    for request in facts.job_requests.iter().filter(|request| request.end != End::Fail) {
        let at = facts.call(request.call).invoked.at;
        let first = &mut requested_at[request.job as usize];
        *first = Some(first.map_or(at, |first| first.min(at)));
    }
    let created = internally_created(facts);
    let redriven = facts.jobs_with(|effect| match effect {
        Effect::Accepted(job) if job.extras.retry != 0 => Some(job.job),
        _ => None,
    });
    let mut unrequested = Vec::new();
    let mut seen = |job: JobNo, at: Micros, line: Line, how: &str| {
        findings.count_checked(1);
        match requested_at[job as usize] {
            None if created.contains(&facts.id(job)) => {}
            // A bulk redrive can create the job that a client requests later.
            Some(_) if redriven.contains(&facts.id(job)) => {}
            None => findings.add_violation([line], || {
                format!("job {} was {how}, but no call that could have made it", facts.id(job))
            }),
            Some(first) if first > at => findings.add_violation([line], || {
                format!(
                    "job {} was {how} at {at} µs and asked for only at {first} µs",
                    facts.id(job)
                )
            }),
            Some(_) => {}
        }
    };
    for (index, entry) in &facts.entries {
        for effect in &entry.effects {
            let Effect::Accepted(accepted) = effect else { continue };
            match facts.job(accepted.job) {
                Some(job) => seen(job, Micros::MAX, entry.line, "accepted by the log"),
                None if created.contains(&accepted.job) => {}
                None => unrequested.push((accepted.job, *index, entry.line)),
            }
        }
    }
    for row in &facts.last.jobs {
        seen(row.job, Micros::MAX, row.line, "in the last scan");
    }
    for attempt in &facts.attempts {
        if let Some(started) = attempt.started {
            seen(attempt.job, started.at, started.line, "run");
        }
    }
    for read in facts.reads.iter().filter(|read| read.seen.is_some()) {
        if let Some(completed) = facts.call(read.call).completed {
            seen(read.job, completed.at, completed.line, "read");
        }
    }
    for (job, index, line) in unrequested {
        findings.add_violation([line], || {
            format!("job {job} was accepted at index {index} and nobody asked for it")
        });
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
                &|history| history.push(last_job(id(99), succeeded_after(1))),
                &|history| history.push(started(50, id(98), 9 << 24, 1)),
                &|history| history.extend(read(8, 1, id(97), JobState::Available, 3)),
                &|history| history.insert(0, started(0, A, 1 << 24, 1)),
                &|history| history.push(last_job(REFUSED, succeeded_after(1))),
                &|history| history.push(applied(20, vec![accepted(REFUSED, 0)])),
                &|history| history.extend(enqueue_atomic(9, 1, [id(60), id(61)], [true, false])),
                &|history| {
                    history.extend(enqueue_atomic(9, 1, [id(60), id(61)], [true, true]));
                    history.push(applied(13, vec![accepted(id(60), 0)]));
                },
                &|history| history.push(applied(20, vec![accepted(id(96), 0)])),
            ],
        );
    }
}
