//! I25: a client sees its own writes and its reads are monotonic, regardless of which node responds. Checked against
//! the responses that clients recorded.

use std::collections::HashMap;

use crate::check::Findings;
use crate::check::departures::Departures;
use crate::facts::{Call, End, Facts, Fast, JobNo, Stamp};

pub(super) fn check(facts: &Facts, findings: &mut Findings) {
    check_indexes(facts, findings);
    check_versions(facts, findings);
}

/// Checks that the log indexes in the responses to a client never decrease.
fn check_indexes(facts: &Facts, findings: &mut Findings) {
    let mut last: HashMap<u32, (u64, Stamp), Fast> = HashMap::default();
    for call in facts.calls.iter().filter(|call| call.end == End::Ok) {
        let (Some(index), Some(response)) = (call.index, call.completed) else {
            continue;
        };
        findings.count_checked(1);
        let before = last.entry(call.process).or_insert((index, response));
        if before.1.at <= call.invoked.at && index < before.0 {
            let (known, stamp) = *before;
            findings.add_violation([stamp.line, response.line], || {
                format!("client {} was told of index {known} and then of {index}", call.process)
            });
        }
        if index >= before.0 {
            *before = (index, response);
        }
    }
}

/// Checks that a client finds every job that it has already seen, and that the job's version never decreases.
fn check_versions(facts: &Facts, findings: &mut Findings) {
    let mut known: HashMap<(u32, JobNo), (u64, Stamp), Fast> = HashMap::default();
    let departures = Departures::of(facts);
    let mut asks = facts.job_requests.iter().peekable();
    let mut reads: Vec<_> = facts
        .reads
        .iter()
        .filter(|read| facts.call(read.call).end == End::Ok)
        .collect();
    reads.sort_by_key(|read| read.call);
    for read in reads {
        while let Some(ask) = asks.next_if(|ask| ask.call < read.call) {
            let call = facts.call(ask.call);
            if let (Some((job, ..)), Some(response)) = (ask.answer, call.completed) {
                known.entry((call.process, job)).or_insert((0, response));
            }
        }
        let call: &Call = facts.call(read.call);
        let Some(response) = call.completed else { continue };
        findings.count_checked(1);
        let before = known.get(&(call.process, read.job)).copied();
        let before = before.filter(|(_, stamp)| stamp.at <= call.invoked.at);
        match (before, read.seen) {
            (_, None) if departures.may_be_missing(facts.id(read.job)) => {}
            (Some((_, stamp)), None) => findings.add_violation([stamp.line, response.line], || {
                format!(
                    "client {} knew job {} and does not find it",
                    call.process,
                    facts.id(read.job)
                )
            }),
            (Some((version, stamp)), Some((.., seen))) if seen > 0 && seen < version => {
                findings.add_violation([stamp.line, response.line], || {
                    format!(
                        "client {} saw job {} at version {version} and then at {seen}",
                        call.process,
                        facts.id(read.job)
                    )
                });
            }
            (_, Some((.., seen))) => {
                known.insert((call.process, read.job), (seen, response));
            }
            (None, None) => {}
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
                // Process 0 enqueued A and B.
                &|history| history.extend(not_found(0, 90, A)),
                &|history| history.extend(pause(0, 90, "calm", true, 2)),
                // Process 3 has read A at version 4.
                &|history| history.extend(read(3, 90, A, JobState::Running, 2)),
            ],
        );
    }
}
