//! I24: reads are linearizable. Each job is a register versioned by log index, and a read must see at least every
//! version known before it started. With server records, each version must also have the state in the log.
//! `i24_counts.rs` covers counts.

use crate::check::departures::Departures;
use crate::check::timeline::Timelines;
use crate::check::{Findings, i24_counts};
use crate::facts::{End, Facts, JobNo, Line};
use crate::history::{How, JobState, Micros};

/// The facts about a job that responses to clients have revealed so far. A later read must not show an older state.
#[derive(Clone, Copy, Default)]
struct Floor {
    /// The line in the test history of a response that showed that the job exists.
    exists: Option<Line>,
    /// The highest version (log index of the last change) at which the job was read, with the state that was read and
    /// the line in the test history.
    version: Option<(u64, JobState, Line)>,
    /// The final state that the job is known to have reached, and the line in the test history that showed it.
    ended: Option<(JobState, Line)>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum ReadEvent {
    /// A client starts the job read that has this index in `Facts::reads`.
    Begin(u32),
    /// A client receives the response to the job read that has this index in `Facts::reads`.
    Answer(u32),
    /// An enqueue response has shown that the job exists.
    Exists,
    /// The job is known to have finished in this state.
    Ended(JobState),
}

pub(super) fn check(facts: &Facts, findings: &mut Findings) {
    i24_counts::check(facts, findings);
    let log = if facts.reads.is_empty() {
        Timelines::empty()
    } else {
        Timelines::of(facts)
    };
    let departures = Departures::of(facts);
    let mut floors = vec![Floor::default(); facts.jobs()];
    let mut known: Vec<Floor> = vec![Floor::default(); facts.reads.len()];
    for (_, line, job, step) in steps(facts) {
        let floor = &mut floors[job as usize];
        match step {
            ReadEvent::Begin(row) => known[row as usize] = *floor,
            ReadEvent::Exists => floor.exists = floor.exists.or(Some(line)),
            ReadEvent::Ended(state) => floor.ended = Some((state, line)),
            ReadEvent::Answer(row) => {
                findings.count_checked(1);
                let seen = facts.reads[row as usize].seen;
                // For a job that retention or a purge can remove, the retention checker (I22) verifies when it may
                // first be missing.
                if seen.is_some() || !departures.may_be_missing(facts.id(job)) {
                    judge(facts, findings, job, line, seen, &known[row as usize]);
                }
                if let Some((state, _, version)) = seen {
                    floor.exists = floor.exists.or(Some(line));
                    if version > floor.version.map_or(0, |(version, ..)| version) {
                        floor.version = Some((version, state, line));
                    }
                    agrees(facts, findings, &log, job, line, (state, version));
                }
            }
        }
    }
}

/// Returns the starts and responses of all job reads, and the other responses that reveal a job's state, in the order
/// of the test's clock. At equal times, invocations sort before responses.
fn steps(facts: &Facts) -> Vec<(Micros, Line, JobNo, ReadEvent)> {
    let mut steps = Vec::new();
    for (row, read) in facts.reads.iter().enumerate() {
        let call = facts.call(read.call);
        if let (End::Ok, Some(response)) = (call.end, call.completed) {
            steps.push((
                call.invoked.at,
                call.invoked.line,
                read.job,
                ReadEvent::Begin(row as u32),
            ));
            steps.push((response.at, response.line, read.job, ReadEvent::Answer(row as u32)));
        }
    }
    for ask in &facts.job_requests {
        if let (Some((job, ..)), Some(response)) = (ask.answer, facts.call(ask.call).completed) {
            steps.push((response.at, response.line, job, ReadEvent::Exists));
        }
    }
    for cancel in &facts.cancels {
        if let (Some(state), Some(response)) = (cancel.state, facts.call(cancel.call).completed)
            && state.is_terminal()
        {
            steps.push((response.at, response.line, cancel.job, ReadEvent::Ended(state)));
        }
    }
    for attempt in &facts.attempts {
        if let (true, Some(response)) = (attempt.accepted_as(|how| how == How::Succeeded), attempt.accepted) {
            steps.push((
                response.at,
                response.line,
                attempt.job,
                ReadEvent::Ended(JobState::Succeeded),
            ));
        }
    }
    steps.sort_unstable_by_key(|(at, line, _, step)| (*at, !matches!(step, ReadEvent::Begin(_)), *line));
    steps
}

fn judge(
    facts: &Facts,
    findings: &mut Findings,
    job: JobNo,
    line: Line,
    seen: Option<(JobState, u32, u64)>,
    known: &Floor,
) {
    let Some((state, _, version)) = seen else {
        if let Some(response) = known.exists {
            findings.add_violation([response, line], || {
                format!("job {} was there and is not found", facts.id(job))
            });
        }
        return;
    };
    if let Some((before, then, response)) = known.version
        && version > 0
        && (version < before || (version == before && state != then))
    {
        findings.add_violation([response, line], || {
            format!(
                "job {} was {then:?} at version {before} and is read later as {state:?} at {version}",
                facts.id(job)
            )
        });
    }
    if let Some((end, response)) = known.ended
        && end != state
    {
        findings.add_violation([response, line], || {
            format!(
                "job {} had ended as {end:?} and is read later as {state:?}",
                facts.id(job)
            )
        });
    }
}

/// Checks that the job state that a client read matches the job's state in the log at the index `version`.
fn agrees(
    facts: &Facts,
    findings: &mut Findings,
    log: &Timelines,
    job: JobNo,
    line: Line,
    (state, version): (JobState, u64),
) {
    if version == 0 {
        return;
    }
    if let Err(then) = log.agrees(facts.id(job), state, version) {
        findings.add_violation([line], || {
            format!(
                "job {} is read as {state:?} at version {version}, the log says {then:?}",
                facts.id(job)
            )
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
                &|history| history.extend(read(9, 1, A, JobState::Running, 2)),
                &|history| history.extend(read(9, 1, C, JobState::Available, 6)),
                &|history| history.extend(not_found(9, 1, B)),
                &|history| history.extend(read(9, 1, B, JobState::Succeeded, 10)),
            ],
        );
    }
}
