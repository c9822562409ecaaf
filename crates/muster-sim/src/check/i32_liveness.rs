//! I32: after the last injected fault, all jobs finish within a time limit and all nodes reach the same log index.
//! Checked against the scan at the end of the test run.

use crate::check::Findings;
use crate::facts::Facts;

pub(super) fn check(facts: &Facts, findings: &mut Findings) {
    let (Some(bound), Some(healed)) = (facts.header.demands.drained_within_us, facts.healed) else {
        findings.skip("the run did not promise to drain");
        return;
    };
    let Some((scanned, true)) = facts.last.scanned else {
        findings.skip("no complete last scan");
        return;
    };
    findings.count_checked(1);
    let took = scanned.at.saturating_sub(healed);
    if took > bound {
        findings.add_violation([scanned.line], || {
            format!("{took} µs from the last fault to the last scan, promised are {bound}")
        });
    }
    for row in &facts.last.jobs {
        findings.count_checked(1);
        if !row.state.is_terminal() {
            findings.add_violation([row.line], || {
                format!("job {} is still {:?}", facts.id(row.job), row.state)
            });
        }
    }
    for pair in facts.last.nodes.windows(2) {
        findings.count_checked(1);
        let ((one, first), (other, second)) = (&pair[0], &pair[1]);
        if first.index != second.index {
            findings.add_violation([*one, *other], || {
                format!(
                    "node {} is at index {}, node {} at {}",
                    first.node, first.index, second.node, second.index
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
                &|history| change_job(history, A, |job| job.state = JobState::Available),
                &|history| history.push(last_node(3, 11, 11)),
                &|history| {
                    history.push(Record::Scanned(Scanned {
                        at: Micros::MAX,
                        complete: true,
                    }));
                },
            ],
        );
    }
}
