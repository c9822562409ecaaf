//! I42: a job does not start after its deadline, and finishes by its deadline or within the grace period that follows.
//! An outage extends the grace period. Checked against the log's timestamps. The expiry checker (I34) verifies that no
//! job expires before its deadline.

use std::collections::{BTreeMap, HashSet};

use crate::check::Findings;
use crate::check::clock::Clock;
use crate::check::deadlines::Deadlines;
use crate::facts::{Facts, Fast, Line};
use crate::history::{Effect, Id, JobState};

/// The time that a running attempt has to stop after its job's deadline, in milliseconds.
const GRACE: u64 = 10_000;

pub(super) fn check(facts: &Facts, findings: &mut Findings) {
    let clock = Clock::of(facts);
    let mut deadlines = Deadlines::default();
    let mut live: BTreeMap<Id, Line> = BTreeMap::new();
    let mut running: HashSet<Id, Fast> = HashSet::default();
    // No grace period ends before this time, because of the last outage.
    let mut extended = 0;
    for (index, entry) in &facts.entries {
        for effect in &entry.effects {
            deadlines.see(effect, entry.now);
            let (job, state) = match *effect {
                Effect::Deadline { job, .. } => {
                    live.insert(job, entry.line);
                    continue;
                }
                Effect::LeasesExtended => {
                    extended = entry.now + muster_core::OUTAGE_GRACE;
                    continue;
                }
                Effect::Entered { job, state } | Effect::Ended { job, state, .. } => (job, state),
                _ => continue,
            };
            let Some(deadline) = deadlines.of(job) else { continue };
            let was_running = running.remove(&job);
            if state == JobState::Running {
                running.insert(job);
            } else if state.is_terminal() {
                live.remove(&job);
            }
            findings.count_checked(1);
            // The grace period starts when the timer fires, which can itself be late.
            let end = if was_running {
                clock.after_slack(deadline).saturating_add(GRACE).max(extended)
            } else {
                deadline
            };
            if clock.is_overdue(end, entry) {
                findings.add_violation([entry.line], || {
                    format!("job {job} becomes {state:?} at index {index}, long after its deadline {deadline}")
                });
            }
        }
    }
    for (job, line) in live {
        let end = deadlines
            .of(job)
            .map(|deadline| clock.after_slack(deadline).saturating_add(GRACE).max(extended));
        if end.is_some_and(|end| clock.is_overdue_at_end(end)) {
            findings.add_violation([line], || format!("job {job} is still live long after its deadline"));
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::check::by_hand::*;

    /// Adds log entries to a test history in which a job has a deadline of one second, and `effects` occur after
    /// `seconds`.
    fn after(history: &mut Vec<Record>, seconds: u64, effects: Vec<Effect>) {
        history.push(applied(
            20,
            vec![
                accepted(id(9), 0),
                Effect::Deadline {
                    job: id(9),
                    after: 1_000,
                },
            ],
        ));
        history.extend((1..seconds).map(|second| later(20 + second, second * 1_000, Vec::new())));
        history.push(later(20 + seconds, seconds * 1_000, effects));
    }

    #[test]
    fn rejects_invalid_histories() {
        assert_detects(
            super::check,
            &[
                &|history| {
                    after(
                        history,
                        60,
                        vec![entered(id(9), JobState::Running), ended(id(9), JobState::Succeeded)],
                    );
                },
                &|history| after(history, 60, vec![ended(id(9), JobState::Expired)]),
                &|history| after(history, 60, Vec::new()),
            ],
        );
    }

    #[test]
    fn accepts_valid_histories() {
        accept(super::check, &|history| {
            after(history, 1, vec![ended(id(9), JobState::Expired)]);
        });
    }
}
