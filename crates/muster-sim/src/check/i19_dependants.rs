//! I19: a workflow job is unblocked, and given its parents' outcomes, in the log entry in which its last parent
//! finishes in the required state. It is cancelled in the entry in which a parent finishes in another state. An
//! `any-failed` step runs exactly if a parent has failed, and a `finally` step runs even if its workflow is cancelled.
//! Checked against the log.

use std::collections::{HashMap, HashSet};

use crate::check::Findings;
use crate::facts::{Facts, Fast};
use crate::history::JobState::{Blocked, Cancelled, Dead, Expired, Succeeded};
use crate::history::{Effect, Id, JobState, Need};

struct Job {
    state: JobState,
    parents: Vec<Id>,
    children: Vec<(Id, Need)>,
    /// The number of parents that have not yet finished in the required state.
    open: usize,
    /// Whether the job can be blocked without a parent, because it has an ordering key or has been suspended.
    may_block: bool,
    /// The job's workflow and its position there.
    place: (Id, u32),
    /// The job's `any-failed` or `finally` condition.
    condition: Option<Need>,
}

fn is_met(need: Need, end: JobState) -> bool {
    matches!(
        (need, end),
        (Need::Ended | Need::AnyFailed | Need::Finally, _)
            | (Need::Succeeded, Succeeded)
            | (Need::Failed, Dead | Expired)
    )
}

pub(super) fn check(facts: &Facts, findings: &mut Findings) {
    if !findings.needs_server(facts) {
        return;
    }
    let mut places: HashMap<(Id, u32), Id, Fast> = HashMap::default();
    let mut jobs: HashMap<Id, Job, Fast> = HashMap::default();
    let requested_cancels: HashSet<Id, Fast> = facts.cancels.iter().map(|cancel| facts.id(cancel.job)).collect();
    let mut cancelled_workflows: HashSet<Id, Fast> = HashSet::default();
    for (index, entry) in &facts.entries {
        // The jobs to check after this entry. The flag is set if a parent finished in a state other than the required
        // one.
        let mut touched: Vec<(Id, bool)> = Vec::new();
        let mut given: &[(Id, JobState)] = &[];
        for effect in &entry.effects {
            match effect {
                Effect::Accepted(job) => {
                    let Some(member) = &job.member else { continue };
                    let mut own = Job {
                        state: job.state,
                        parents: Vec::new(),
                        children: Vec::new(),
                        open: member.parents.len(),
                        may_block: job.claims.ordering_key.is_some(),
                        place: (member.workflow, member.position),
                        condition: job.condition(),
                    };
                    for edge in &member.parents {
                        if let Some(id) = places.get(&(member.workflow, edge.position))
                            && let Some(parent) = jobs.get_mut(id)
                        {
                            parent.children.push((job.job, edge.need));
                            own.parents.push(*id);
                            // In a retried workflow, the parent may already have finished.
                            own.open -= usize::from(parent.state.is_terminal() && is_met(edge.need, parent.state));
                        }
                    }
                    places.insert((member.workflow, member.position), job.job);
                    jobs.insert(job.job, own);
                    touched.push((job.job, false));
                }
                Effect::Entered { job, state } | Effect::Ended { job, state, .. } => {
                    let Some(own) = jobs.get_mut(job) else { continue };
                    own.state = *state;
                    touched.push((*job, false));
                    if state.is_terminal() {
                        for (child, need) in std::mem::take(&mut own.children) {
                            let met = is_met(need, *state);
                            jobs.entry(child).and_modify(|child| child.open -= usize::from(met));
                            touched.push((child, !met));
                        }
                    }
                }
                Effect::JobSuspended { job, .. } => {
                    jobs.entry(*job).and_modify(|own| own.may_block = true);
                }
                Effect::WorkflowCancelled { workflow } => {
                    cancelled_workflows.insert(*workflow);
                }
                Effect::Given(all) => given = &all.parents,
                Effect::Granted { job, .. } => {
                    let parents = jobs.get(job).into_iter().flat_map(|own| &own.parents);
                    let ends: Vec<_> = parents.map(|parent| (*parent, jobs[parent].state)).collect();
                    let given = std::mem::take(&mut given);
                    if given != ends {
                        findings.add_violation([entry.line], || {
                            format!("at index {index} job {job} is told {given:?} of {ends:?}")
                        });
                    }
                }
                _ => {}
            }
        }
        for (job, skipped) in touched {
            findings.count_checked(1);
            let own = &jobs[&job];
            let parent_failed = || {
                own.parents
                    .iter()
                    .any(|parent| is_met(Need::Failed, jobs[parent].state))
            };
            // A retry cancels the steps that it replaces.
            let is_skipped =
                || own.state == Cancelled && !requested_cancels.contains(&job) && places[&own.place] == job;
            let wrong = match *own {
                Job {
                    condition: Some(Need::Finally),
                    ..
                } if is_skipped() => "is a finally step, but is skipped",
                Job {
                    condition: Some(Need::AnyFailed),
                    ..
                } if is_skipped()
                    && !cancelled_workflows.contains(&own.place.0)
                    && (own.open > 0 || parent_failed()) =>
                {
                    "is an any-failed step, but is skipped although a step has failed or may still fail"
                }
                Job { state, .. } if state.is_terminal() => continue,
                _ if skipped => "lives on, and a parent ended otherwise than it demands",
                Job {
                    condition: Some(Need::AnyFailed),
                    open: 0,
                    ..
                } if !parent_failed() => "is an any-failed step, but continues although no step has failed",
                Job {
                    state: Blocked,
                    open: 0,
                    may_block: false,
                    ..
                } => "waits for no parent, and is blocked",
                Job { state: Blocked, .. } | Job { open: 0, .. } => continue,
                _ => "goes on before its parents have ended",
            };
            findings.add_violation([entry.line], || format!("at index {index} job {job} {wrong}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::check::by_hand::*;
    use JobState::{Available, Blocked, Cancelled, Dead, Succeeded};

    /// Adds a workflow in which job 11 needs job 9 to succeed and job 10 to fail. The three jobs then enter `states`.
    fn flow(history: &mut Vec<Record>, states: [JobState; 3]) {
        flow_with(history, [Need::Succeeded, Need::Failed], vec![], states);
    }

    /// Adds a workflow in which job 11 has the `needs` on the jobs 9 and 10. After the effects in `first`, the three
    /// jobs enter `states`.
    fn flow_with(history: &mut Vec<Record>, needs: [Need; 2], mut first: Vec<Effect>, states: [JobState; 3]) {
        let member = |position: u32, needs: &[Need]| {
            accepted_as(id(9 + u128::from(position)), |job| {
                let parents = (0..)
                    .zip(needs)
                    .map(|(position, &need)| Parent { position, need })
                    .collect();
                job.member = Some(Member {
                    workflow: id(8),
                    position,
                    parents,
                });
                job.state = if needs.is_empty() { Available } else { Blocked };
            })
        };
        history.push(applied(20, vec![member(0, &[]), member(1, &[]), member(2, &needs)]));
        first.extend((9..).zip(states).map(|(job, state)| entered(id(job), state)));
        history.push(applied(21, first));
    }

    #[test]
    fn rejects_invalid_histories() {
        assert_detects(
            super::check,
            &[
                &|history| flow(history, [Succeeded, Available, Available]),
                &|history| flow(history, [Succeeded, Dead, Blocked]),
                &|history| flow(history, [Succeeded, Cancelled, Available]),
                &|history| flow(history, [Dead, Available, Blocked]),
                // The job does not receive its parents' outcomes.
                &|history| {
                    flow(history, [Succeeded, Dead, Available]);
                    history.push(applied(22, vec![granted(id(11), 22 << 24, 1)]));
                },
            ],
        );
    }

    #[test]
    fn accepts_valid_histories() {
        accept(super::check, &|history| flow(history, [Succeeded, Dead, Available]));
        accept(super::check, &|history| flow(history, [Dead, Available, Cancelled]));
    }

    const ANY_FAILED: [Need; 2] = [Need::AnyFailed; 2];
    const FINALLY: [Need; 2] = [Need::Finally; 2];
    const CANCEL: Effect = Effect::WorkflowCancelled { workflow: id(8) };

    #[test]
    fn rejects_violated_conditions() {
        assert_detects(
            super::check,
            &[
                &|history| flow_with(history, ANY_FAILED, vec![], [Succeeded, Cancelled, Available]),
                &|history| flow_with(history, ANY_FAILED, vec![], [Succeeded, Dead, Cancelled]),
                &|history| flow_with(history, ANY_FAILED, vec![], [Succeeded, Available, Cancelled]),
                &|history| flow_with(history, ANY_FAILED, vec![], [Dead, Available, Available]),
                &|history| flow_with(history, FINALLY, vec![], [Succeeded, Dead, Blocked]),
                &|history| flow_with(history, FINALLY, vec![CANCEL], [Cancelled, Cancelled, Cancelled]),
            ],
        );
    }

    #[test]
    fn accepts_satisfied_conditions() {
        for (needs, first, states) in [
            (ANY_FAILED, vec![], [Succeeded, Dead, Available]),
            (ANY_FAILED, vec![], [Succeeded, Cancelled, Cancelled]),
            (ANY_FAILED, vec![CANCEL], [Dead, Cancelled, Cancelled]),
            (FINALLY, vec![CANCEL], [Cancelled, Cancelled, Available]),
        ] {
            accept(super::check, &|history| {
                flow_with(history, needs, first.clone(), states);
            });
        }
    }
}
