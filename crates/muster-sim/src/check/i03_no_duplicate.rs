//! I3: one id or idempotency key creates one job, regardless of retries. Checked against the responses to clients and
//! the final scan of all jobs.

use std::collections::HashMap;

use crate::check::Findings;
use crate::facts::{End, Facts, Fast, JobNo, Line, NameNo, Stamp};
use crate::history::Micros;

/// How long an idempotency key remains unique.
const KEY_WINDOW: Micros = 24 * 3600 * 1_000_000;

pub(super) fn check(facts: &Facts, findings: &mut Findings) {
    let roots = roots(facts);
    let root = |job: JobNo| roots[job as usize];
    // For each id: the job in the first response, and the response that reported the job as new.
    let mut first_responses: Vec<Option<(JobNo, Line)>> = vec![None; facts.jobs()];
    let mut new: Vec<Option<Line>> = vec![None; facts.jobs()];
    let mut keys: HashMap<(NameNo, NameNo), (JobNo, Stamp), Fast> = HashMap::default();
    for request in facts.job_requests.iter().filter(|request| request.end == End::Ok) {
        let (Some((job, existed, _)), Some(response)) = (request.answer, facts.call(request.call).completed) else {
            continue;
        };
        findings.count_checked(1);
        let (first, line) = *first_responses[request.job as usize].get_or_insert((job, response.line));
        if root(first) != root(job) {
            findings.add_violation([line, response.line], || {
                let [id, first, job] = [request.job, first, job].map(|job| facts.id(job));
                format!("calls for job {id} were answered with {first} and with {job}")
            });
        }
        if !existed && let Some(line) = new[job as usize].replace(response.line) {
            findings.add_violation([line, response.line], || format!("job {} was new twice", facts.id(job)));
        }
        if let Some(key) = request.key {
            let held = keys.entry((request.tenant, key)).or_insert((job, response));
            if response.at.saturating_sub(held.1.at) > KEY_WINDOW {
                *held = (job, response);
            } else if root(held.0) != root(job) {
                let (first, before) = *held;
                findings.add_violation([before.line, response.line], || {
                    let [first, job] = [first, job].map(|job| facts.id(job));
                    format!("key {:?} was answered with {first} and with {job}", facts.name(key))
                });
            }
        }
    }
    let mut last: HashMap<(NameNo, NameNo), (JobNo, Line), Fast> = HashMap::default();
    for row in &facts.last.jobs {
        let Some(key) = row.key else { continue };
        findings.count_checked(1);
        let (job, line) = *last.entry((row.tenant, key)).or_insert((row.job, row.line));
        if root(job) != root(row.job) {
            findings.add_violation([line, row.line], || {
                let [first, job] = [job, row.job].map(|job| facts.id(job));
                format!("key {:?} made {first} and {job}", facts.name(key))
            });
        }
    }
}

/// Returns, for each job, the original job at the start of its redrive chain, or the job itself. A redriven job may
/// take over the dead job's key.
fn roots(facts: &Facts) -> Vec<JobNo> {
    let mut roots: Vec<JobNo> = (0..facts.jobs() as JobNo).collect();
    for request in &facts.job_requests {
        if let Some(from) = request.redrives {
            roots[request.job as usize] = roots[from as usize];
        }
    }
    for row in &facts.last.jobs {
        if let Some(from) = row.redriven_from {
            roots[row.job as usize] = roots[from as usize];
        }
    }
    roots
}

#[cfg(test)]
mod tests {
    use crate::check::by_hand::*;

    #[test]
    fn rejects_invalid_histories() {
        assert_detects(
            super::check,
            &[
                // The same id returns a different job.
                &|history| history.extend(enqueue(9, 1, args(A, None), Some((B, true)))),
                // The same id is reported as new twice.
                &|history| history.extend(enqueue(9, 1, args(A, None), Some((A, false)))),
                // The same key returns a different job.
                &|history| history.extend(enqueue(9, 1, args(id(50), Some("key")), Some((id(50), false)))),
                &|history| change_job(history, A, |job| job.key = Some("key".into())),
            ],
        );
    }
}
