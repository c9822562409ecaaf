//! I27: there is one leader at a time and one entry per index, without gaps, and terms and applied indexes never
//! decrease. Checked against the log.
//!
//! Votes are ordered by term and then by node id, so two nodes can lead in succession within one term, but only in
//! increasing order of id.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use crate::check::Findings;
use crate::facts::{Facts, Fast, Line};

pub(super) fn check(facts: &Facts, findings: &mut Findings) {
    // A node's view of the leader may be slightly stale, so only the first record of each leader in a term counts.
    let mut seen: BTreeSet<(u64, u64)> = BTreeSet::new();
    let mut leaders: BTreeMap<u64, (u64, Line)> = BTreeMap::new();
    for (line, leader) in &facts.leaders {
        findings.count_checked(1);
        let last = leaders.entry(leader.term).or_insert((leader.node, *line));
        if leader.node < last.0 && !seen.contains(&(leader.term, leader.node)) {
            findings.add_violation([last.1, *line], || {
                format!(
                    "node {} came to lead term {} after node {}",
                    leader.node, leader.term, last.0
                )
            });
        }
        if leader.node > last.0 {
            *last = (leader.node, *line);
        }
        seen.insert((leader.term, leader.node));
    }
    if facts.applied.is_empty() {
        findings.skip("no server records");
        return;
    }
    let mut log: BTreeMap<u64, (u64, u64, Line)> = BTreeMap::new();
    let mut last_applied: HashMap<(u64, u32), (u64, Line), Fast> = HashMap::default();
    for (line, applied) in &facts.applied {
        findings.count_checked(1);
        let (term, digest, first) = *log
            .entry(applied.index)
            .or_insert((applied.term, applied.digest, *line));
        if (term, digest) != (applied.term, applied.digest) {
            findings.add_violation([first, *line], || {
                format!(
                    "index {} holds an entry of term {term} and another of term {}",
                    applied.index, applied.term
                )
            });
        }
        if let Some((index, before)) = last_applied.insert((applied.node, applied.life), (applied.index, *line))
            && applied.index <= index
        {
            findings.add_violation([before, *line], || {
                format!("node {} applied index {} after {index}", applied.node, applied.index)
            });
        }
    }
    let mut last: Option<(u64, u64, Line)> = None;
    for (index, (term, _, line)) in log {
        if let Some((passed, before, first)) = last {
            if term < before {
                findings.add_violation([first, line], || {
                    format!("index {index} is of term {term}, an earlier one of term {before}")
                });
            }
            if index != passed + 1 {
                findings.add_violation([first, line], || {
                    format!("no node applied indexes {} to {}", passed + 1, index - 1)
                });
            }
        }
        last = Some((index, term, line));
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
                &|history| history.push(leader(0, 1)),
                &|history| history.push(applied(4, vec![])),
                &|history| change_applied(history, 12, |applied| applied.term = 0),
                &|history| history.push(applied(14, vec![])),
                &|history| {
                    let mut other = applied_by(2, 4);
                    other.digest += 1;
                    history.push(Record::Applied(other));
                },
            ],
        );
    }

    #[test]
    fn higher_node_id_may_lead_same_term_later() {
        accept(super::check, &|history| history.extend([leader(2, 1), leader(1, 1)]));
    }
}
