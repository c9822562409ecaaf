//! I5: every accepted job is live or finished, and the job counts of all tenants and queues equal a recount. Checked
//! against the final scan of all jobs and against the counts that nodes recorded.

use std::collections::BTreeMap;

use crate::check::Findings;
use crate::check::departures::Departures;
use crate::check::recount::{Recount, counter_for};
use crate::facts::{Facts, Line};
use crate::history::{Counts, Effect, JobState, Name, Totals};

pub(super) fn check(facts: &Facts, findings: &mut Findings) {
    check_externally(facts, findings);
    check_against_log(facts, findings);
}

fn check_externally(facts: &Facts, findings: &mut Findings) {
    if !findings.needs_scan(facts) {
        return;
    }
    let mut tenants: BTreeMap<&str, (Counts, Totals)> = BTreeMap::new();
    let mut queues: BTreeMap<(&str, &str), Counts> = BTreeMap::new();
    let mut departed = Departures::of(facts).0;
    for row in &facts.last.jobs {
        departed.remove(&facts.id(row.job));
    }
    let departed = departed
        .values()
        .map(|departed| (&*departed.job.tenant, &*departed.job.queue, departed.state));
    let scanned = facts
        .last
        .jobs
        .iter()
        .map(|row| (facts.name(row.tenant), facts.name(row.queue), row.state));
    for (tenant, queue, state) in scanned.chain(departed) {
        let (live, totals) = tenants.entry(tenant).or_default();
        totals.enqueued += 1;
        match state {
            JobState::Succeeded => totals.succeeded += 1,
            JobState::Dead => totals.dead += 1,
            JobState::Cancelled => totals.cancelled += 1,
            JobState::Expired => totals.expired += 1,
            live_state => {
                for counts in [live, queues.entry((tenant, queue)).or_default()] {
                    if let Some(count) = counter_for(counts, live_state) {
                        *count += 1;
                    }
                }
            }
        }
    }
    for (line, tenant) in &facts.last.tenants {
        findings.count_checked(1);
        let (live, totals) = tenants.get(&*tenant.tenant).copied().unwrap_or_default();
        if tenant.live != live {
            findings.add_violation([*line], || {
                format!(
                    "tenant {:?} shows {:?}, its jobs are {live:?}",
                    tenant.tenant, tenant.live
                )
            });
        }
        if tenant.totals.is_some_and(|shown| shown != totals) {
            findings.add_violation([*line], || {
                format!(
                    "tenant {:?} shows {:?}, its jobs are {totals:?}",
                    tenant.tenant, tenant.totals
                )
            });
        }
    }
    for (line, queue) in &facts.last.queues {
        findings.count_checked(1);
        let live = queues
            .get(&(&*queue.tenant, &*queue.queue))
            .copied()
            .unwrap_or_default();
        if queue.live != live {
            findings.add_violation([*line], || {
                format!("queue {:?} shows {:?}, its jobs are {live:?}", queue.queue, queue.live)
            });
        }
    }
}

fn check_against_log(facts: &Facts, findings: &mut Findings) {
    let mut recount = Recount::default();
    for (index, entry) in &facts.entries {
        for effect in &entry.effects {
            recount.see(effect);
            if let Effect::Counted { tenant, live } = effect {
                findings.count_checked(1);
                let counted = recount.of_tenant(tenant);
                if counted != *live {
                    count_differs(findings, entry.line, *index, tenant, *live, counted);
                }
            }
        }
    }
}

fn count_differs(findings: &mut Findings, line: Line, index: u64, tenant: &Name, reported: Counts, counted: Counts) {
    findings.add_violation([line], || {
        format!("at index {index} tenant {tenant:?} kept {reported:?}, its jobs were {counted:?}")
    });
}

#[cfg(test)]
mod tests {
    use crate::check::by_hand::*;

    #[test]
    fn rejects_invalid_histories() {
        assert_detects(
            super::check,
            &[
                &|history| remove_job(history, A),
                &|history| change_job(history, B, |job| job.state = JobState::Dead),
                &|history| change_job(history, B, |job| job.state = JobState::Running),
                &|history| history.push(applied(20, vec![accepted(id(9), 0), counted(2)])),
            ],
        );
    }
}
