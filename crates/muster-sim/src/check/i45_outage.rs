//! I45: an outage of the cluster uses up no attempts of a job. After an outage, no attempt that was running before it
//! times out or misses its heartbeats until its worker has had time to reach the cluster. If no other fault occurred
//! near the outage, the same applies to the loss of the worker's session. Checked against the log.

use std::collections::HashMap;

use crate::check::Findings;
use crate::facts::{Facts, Fast};
use crate::history::{Effect, Fault, FaultKind, How, Id, Micros};

/// The time that a worker must be given to reach the cluster after an outage, in milliseconds. No lease or session in a
/// test run is shorter.
const RECOVERY: u64 = 1_000;
/// The time between another fault and an outage beyond which that fault cannot explain the loss of a worker's session.
const AFTERMATH: Micros = 10_000_000;

pub(super) fn check(facts: &Facts, findings: &mut Findings) {
    if facts.clocks_moved() {
        findings.skip("clocks were moved");
        return;
    }
    let faults = || facts.faults.iter().map(|(_, fault)| fault);
    // By the index of the first entry after each outage: whether the outage was the only fault.
    let mut recoveries: HashMap<u64, bool, Fast> = HashMap::default();
    for outage in faults().filter(|fault| fault.kind == FaultKind::Outage && fault.took_effect) {
        let is_near = |other: &Fault| other.start < outage.end + AFTERMATH && outage.start < other.end + AFTERMATH;
        let alone = faults().all(|other| other.kind == FaultKind::Outage || !is_near(other));
        recoveries.extend(first_after(facts, outage).map(|index| (index, alone)));
    }
    let mut timeouts: HashMap<Id, u64, Fast> = HashMap::default();
    // The index and time of the latest recovery.
    let (mut recovered, mut since, mut alone) = (0, 0, false);
    for (index, entry) in &facts.entries {
        if let Some(only_fault) = recoveries.get(index) {
            (recovered, since, alone) = (*index, entry.now, *only_fault);
            findings.count_checked(1);
        }
        for effect in &entry.effects {
            let (job, allowed) = match *effect {
                Effect::Accepted(ref job) => {
                    timeouts.insert(job.job, job.attempt_timeout);
                    continue;
                }
                Effect::Silent { job } => (job, RECOVERY),
                Effect::Revoked { job, fence, why } if fence >> 24 < recovered => match why {
                    How::TimedOut => (job, timeouts.get(&job).map_or(0, |timeout| RECOVERY.min(*timeout))),
                    How::Crashed if alone => (job, RECOVERY),
                    _ => continue,
                },
                _ => continue,
            };
            let passed = entry.now.saturating_sub(since);
            if recovered != 0 && passed < allowed {
                findings.add_violation([entry.line], || {
                    format!("job {job} loses an attempt at index {index}, only {passed} ms after an outage")
                });
            }
        }
    }
}

/// Returns the index of the first log entry that was created after an outage. Entries from before the outage can be
/// applied after it, so the entry is recognised by the gap in the log's timestamps.
fn first_after(facts: &Facts, outage: &Fault) -> Option<u64> {
    let half = (outage.end - outage.start) / 2;
    let mut pairs = facts.entries.values().zip(facts.entries.iter().skip(1));
    let (before, (index, entry)) = pairs.find(|(before, (_, entry))| {
        entry.at >= outage.start + half
            && (entry.now.saturating_sub(before.now) >= half / 1_000 || before.at > outage.end + half)
    })?;
    (entry.now.saturating_sub(before.now) >= half / 1_000).then_some(*index)
}

#[cfg(test)]
mod tests {
    use crate::check::by_hand::*;

    /// Adds records to a test history in which an attempt is running during an outage of a minute, and `effect` occurs
    /// `wait` ms after the outage.
    fn after_outage(history: &mut Vec<Record>, wait: u64, effect: Effect) {
        history.retain(|record| !matches!(record, Record::Fault(_)));
        let (kind, target) = (FaultKind::Outage, String::new());
        history.push(Record::Fault(Fault {
            kind,
            target,
            start: 0,
            end: 60_000_000,
            took_effect: true,
        }));
        let job = accepted_as(id(9), |job| job.attempt_timeout = 5_000);
        history.push(applied(20, vec![job, granted(id(9), 20 << 24, 1)]));
        history.push(later(21, 60_000, Vec::new()));
        history.push(later(22, 60_000 + wait, vec![effect]));
    }

    fn revoked(why: How) -> Effect {
        Effect::Revoked {
            job: id(9),
            fence: 20 << 24,
            why,
        }
    }

    #[test]
    fn rejects_invalid_histories() {
        assert_detects(
            super::check,
            &[
                &|history| after_outage(history, 0, Effect::Silent { job: id(9) }),
                &|history| after_outage(history, 500, revoked(How::TimedOut)),
                &|history| after_outage(history, 500, revoked(How::Crashed)),
            ],
        );
    }

    #[test]
    fn accepts_valid_histories() {
        accept(super::check, &|history| {
            after_outage(history, 5_000, revoked(How::TimedOut));
        });
    }
}
