//! I1: every acknowledged job appears exactly once, with its tenant, in the scan of all jobs at the end of a test run.
//! If the log was recorded, the job must also be in the log, and every job in the log must be in the scan. The
//! retention checker (I22) covers jobs that may have been removed from the job history.

use crate::check::Findings;
use crate::check::departures::Departures;
use crate::facts::{End, Facts, Line};
use crate::history::Effect;

pub(super) fn check(facts: &Facts, findings: &mut Findings) {
    let departures = Departures::of(facts);
    check_against_log(facts, &departures, findings);
    check_externally(facts, &departures, findings);
}

fn check_externally(facts: &Facts, departures: &Departures<'_>, findings: &mut Findings) {
    if !findings.needs_scan(facts) {
        return;
    }
    let mut scanned: Vec<(Line, u32)> = vec![(0, 0); facts.jobs()];
    for row in &facts.last.jobs {
        let slot = &mut scanned[row.job as usize];
        if slot.0 != 0 {
            findings.add_violation([slot.0, row.line], || {
                format!("job {} stands twice in the last scan", facts.id(row.job))
            });
        }
        *slot = (row.line, row.tenant);
    }
    for request in facts.job_requests.iter().filter(|request| request.end == End::Ok) {
        let Some((job, ..)) = request.answer else { continue };
        findings.count_checked(1);
        let call = facts.call(request.call);
        let response_line = call.completed.map_or(call.invoked.line, |stamp| stamp.line);
        let (line, tenant) = scanned[job as usize];
        if line == 0 && departures.may_be_missing(facts.id(job)) {
            continue;
        }
        if line == 0 {
            findings.add_violation([response_line], || {
                format!("job {} was acknowledged and is not in the last scan", facts.id(job))
            });
        } else if tenant != request.tenant {
            findings.add_violation([response_line, line], || {
                format!(
                    "job {} of {:?} belongs to {:?}",
                    facts.id(job),
                    facts.name(request.tenant),
                    facts.name(tenant)
                )
            });
        }
    }
}

fn check_against_log(facts: &Facts, departures: &Departures<'_>, findings: &mut Findings) {
    if facts.entries.is_empty() {
        return;
    }
    let mut accepted: Vec<Option<(u64, Line)>> = vec![None; facts.jobs()];
    for (index, entry) in &facts.entries {
        for effect in &entry.effects {
            if let Effect::Accepted(job) = effect
                && let Some(job) = facts.job(job.job)
            {
                accepted[job as usize] = Some((*index, entry.line));
            }
        }
    }
    for request in facts.job_requests.iter().filter(|request| request.end == End::Ok) {
        let Some((job, ..)) = request.answer else { continue };
        let call = facts.call(request.call);
        let response_line = call.completed.map_or(call.invoked.line, |stamp| stamp.line);
        findings.count_checked(1);
        match accepted[job as usize] {
            None => findings.add_violation([response_line], || {
                format!("job {} was acknowledged and is not in the log", facts.id(job))
            }),
            Some((index, line)) if call.index.is_some_and(|known| known < index) => {
                findings.add_violation([response_line, line], || {
                    format!(
                        "job {} was acknowledged as of an index before {index}, where it was accepted",
                        facts.id(job)
                    )
                });
            }
            Some(_) => {}
        }
    }
    if !facts.last.complete() {
        return;
    }
    for row in &facts.last.jobs {
        accepted[row.job as usize] = None;
    }
    for (job, lost) in accepted.iter().enumerate() {
        if let Some((index, line)) = lost
            && !departures.may_be_missing(facts.id(job as u32))
        {
            findings.add_violation([*line], || {
                let id = facts.id(job as u32);
                format!("job {id} was accepted at index {index} and is not in the last scan")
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
                &|history| remove_job(history, A),
                &|history| remove_job(history, B),
                &|history| repeat_last_job(history, A),
                &|history| change_job(history, B, |job| job.tenant = "other".into()),
                &|history| history.extend(enqueue(9, 1, args(id(50), None), Some((id(50), false)))),
                &|history| {
                    // The call's outcome is unknown, but the log accepted the job, which is then missing from the scan.
                    history.extend(enqueue(9, 1, args(id(9), None), None).into_iter().take(1));
                    history.push(applied(13, vec![accepted(id(9), 0)]));
                },
            ],
        );
    }
}
