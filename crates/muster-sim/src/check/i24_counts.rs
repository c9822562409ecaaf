//! The part of the checker for linearizable reads (I24) that covers job counts. The counts of a queue or tenant must
//! match the log at the index of the response, and that index must not be older than any response completed before the
//! call started.

use std::collections::BTreeMap;

use crate::check::Findings;
use crate::check::recount::Recount;
use crate::facts::{CountRead, End, Facts, Line};
use crate::history::Counts;

pub(super) fn check(facts: &Facts, findings: &mut Findings) {
    let told = |read: &CountRead| {
        let call = facts.call(read.call);
        Some((call.index?, read.seen?, call.completed?.line))
    };
    let mut reads: BTreeMap<u64, Vec<(&CountRead, Counts, Line)>> = BTreeMap::new();
    for read in &facts.count_reads {
        if let Some((index, seen, line)) = told(read) {
            reads.entry(index).or_default().push((read, seen, line));
        }
    }
    if reads.is_empty() {
        return;
    }
    check_not_stale(facts, findings);
    let mut recount = Recount::default();
    for (index, entry) in &facts.entries {
        entry.effects.iter().for_each(|effect| recount.see(effect));
        for (read, seen, line) in reads.remove(index).unwrap_or_default() {
            findings.count_checked(1);
            let counted = match &read.queue {
                Some(queue) => recount.of_queue(&read.tenant, queue),
                None => recount.of_tenant(&read.tenant),
            };
            if counted != seen {
                findings.add_violation([entry.line, line], || {
                    let (tenant, queue) = (&read.tenant, &read.queue);
                    format!("{tenant:?} {queue:?} is read as {seen:?} at index {index}, the log says {counted:?}")
                });
            }
        }
    }
}

/// Checks that no read of job counts reflects an older log index than a response that completed before the read
/// started.
fn check_not_stale(facts: &Facts, findings: &mut Findings) {
    let mut steps = Vec::new();
    for call in &facts.calls {
        if let (End::Ok, Some(told), Some(index)) = (call.end, call.completed, call.index) {
            steps.push((told.at, true, told.line, index));
        }
    }
    for read in &facts.count_reads {
        let call = facts.call(read.call);
        if let Some(index) = call.index {
            steps.push((call.invoked.at, false, call.invoked.line, index));
        }
    }
    // At equal times, invocations sort before responses.
    steps.sort_unstable();
    let mut last = (0, 0);
    for (_, told, line, index) in steps {
        if told {
            last = last.max((index, line));
        } else if index < last.0 {
            findings.add_violation([last.1, line], || {
                format!("counts are read as of index {index} after index {} was told", last.0)
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::check::by_hand::*;

    fn available(available: u64) -> Counts {
        Counts {
            available,
            ..Counts::default()
        }
    }

    #[test]
    fn rejects_invalid_histories() {
        accept(crate::check::i24_reads::check, &|history| {
            history.extend(count(9, 1, "mail", available(0), 12));
        });
        assert_detects(
            crate::check::i24_reads::check,
            &[
                &|history| history.extend(count(9, 1, "mail", available(1), 12)),
                &|history| history.extend(count(9, 1, "other", available(1), 12)),
                // The counts are correct, but older than an earlier response.
                &|history| history.extend(count(9, 1, "mail", available(1), 9)),
            ],
        );
    }
}
