//! I47: on every node, the metered jobs, attempts, slot time and payload bytes of each tenant and kind equal the totals
//! of the log. The usage that each node reports at the end of the test run is checked against the log.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use crate::check::Findings;
use crate::facts::{Facts, Fast};
use crate::history::{AcceptedJob, Effect, Id, Name, ReportVerdict, Usage};

type Totals<'f> = BTreeMap<(&'f Name, &'f Name), Usage>;

pub(super) fn check(facts: &Facts, findings: &mut Findings) {
    if !findings.needs_server(facts) {
        return;
    }
    let mut nodes: BTreeMap<u64, (u64, Totals<'_>)> = BTreeMap::new();
    for (line, row) in &facts.last.usage {
        let (_, metered) = nodes.entry(row.node).or_insert((*line, Totals::new()));
        metered.insert((&row.tenant, &row.kind), row.usage);
    }
    for (node, (line, metered)) in nodes {
        let state = facts.last.nodes.iter().find(|(_, state)| state.node == node);
        let logged = totals(facts, state.map_or(u64::MAX, |(_, state)| state.index));
        for key in metered.keys().chain(logged.keys()).collect::<BTreeSet<_>>() {
            findings.count_checked(1);
            let [metered, logged] = [&metered, &logged].map(|totals| totals.get(key).copied().unwrap_or_default());
            if metered != logged {
                findings.add_violation([line], || {
                    format!("node {node} has metered {metered:?} for {key:?}, but the log has {logged:?}")
                });
            }
        }
    }
}

/// Computes the usage of each tenant and kind from the recorded log, up to and including the entry at the index `last`.
fn totals(facts: &Facts, last: u64) -> Totals<'_> {
    let mut totals = Totals::new();
    // Each job, with the start of its running attempt.
    let mut jobs: HashMap<Id, (&AcceptedJob, Option<u64>), Fast> = HashMap::default();
    for entry in facts.entries.range(..=last).map(|(_, entry)| entry) {
        for effect in &entry.effects {
            let (id, starts) = match effect {
                Effect::Accepted(job) => {
                    jobs.insert(job.job, (job, None));
                    let usage = totals.entry((&job.tenant, &job.kind)).or_default();
                    usage.jobs += 1;
                    usage.payload_bytes += job.payload_bytes;
                    continue;
                }
                Effect::Undelivered { job } => {
                    jobs.entry(*job).and_modify(|(_, started)| *started = None);
                    continue;
                }
                Effect::Granted { job, .. } => (job, true),
                Effect::Revoked { job, .. }
                | Effect::Reported {
                    job,
                    verdict: ReportVerdict::Accepted,
                    ..
                } => (job, false),
                _ => continue,
            };
            let Some((job, started)) = jobs.get_mut(id) else {
                continue;
            };
            let usage = totals.entry((&job.tenant, &job.kind)).or_default();
            if starts {
                usage.attempts += 1;
                *started = Some(entry.now);
            } else if let Some(since) = started.take() {
                usage.slot_ms += entry.now.saturating_sub(since) * u64::from(job.slots);
            }
        }
    }
    totals
}

#[cfg(test)]
mod tests {
    use crate::check::by_hand::*;

    fn change(history: &mut [Record], change: impl Fn(&mut FinalUsage)) {
        for record in history {
            if let Record::Usage(row) = record {
                change(row);
            }
        }
    }

    #[test]
    fn rejects_invalid_histories() {
        assert_detects(
            super::check,
            &[
                &|history| change(history, |row| row.usage.jobs += 1),
                &|history| change(history, |row| row.usage.attempts -= 1),
                &|history| change(history, |row| row.usage.slot_ms += 1),
                &|history| change(history, |row| row.usage.payload_bytes = 0),
                &|history| change(history, |row| row.kind = "other".into()),
            ],
        );
    }
}
