//! I56: a step starts exactly one child job, in the log entry that opens it, and completes in the entry in which that
//! child finishes. When no step waits for a child any more, the child is cancelled, unless it is detached or a redrive
//! adopts it first. A child is otherwise cancelled only by a client. Checked against the log.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use crate::check::Findings;
use crate::check::step_table::StepTable;
use crate::facts::{Facts, Fast};
use crate::history::{AcceptedJob, Effect, Id, JobState, Name, StepRecord, StepState, StepType};

#[derive(Default)]
struct State<'f> {
    table: StepTable<'f>,
    states: HashMap<Id, JobState, Fast>,
    /// The jobs that have a pending step for each child.
    parents: HashMap<Id, BTreeSet<Id>, Fast>,
    /// The children that may be cancelled only by a client or because they are orphans.
    protected: HashSet<Id, Fast>,
    /// The live children whose parents have finished, with the log index at which that happened.
    orphans: BTreeMap<Id, u64>,
    /// The children that the current entry has accepted and that still need their step, with their parent and step name.
    started: BTreeMap<Id, (Id, &'f Name)>,
    /// The children that the current entry has finished or adopted.
    touched: Vec<Id>,
    wrong: Vec<String>,
}

/// Returns the child that a pending step waits for, and whether it is detached.
fn open_child(step: &StepRecord) -> Option<(Id, bool)> {
    match step.source {
        StepType::Child { job, detached } if step.is_pending() => Some((job, detached)),
        _ => None,
    }
}

impl<'f> State<'f> {
    fn accepted(&mut self, job: &'f AcceptedJob) {
        self.states.insert(job.job, job.state);
        if let Some(parent) = &job.extras.parent_step {
            self.started.insert(job.job, (parent.job, &parent.name));
            self.protected.insert(job.job);
        }
        for (child, _) in job.extras.steps.iter().filter_map(open_child) {
            self.parents.entry(child).or_default().insert(job.job);
            self.orphans.remove(&child);
            self.touched.push(child);
        }
    }

    fn step_changed(&mut self, parent: Id, step: &StepRecord) {
        let StepType::Child { job: child, .. } = step.source else {
            return;
        };
        let parents = self.parents.entry(child).or_default();
        let is_right = if step.is_pending() {
            parents.insert(parent);
            let is_new = self.table.get(parent, &step.key).is_none();
            let starter = self.started.remove(&child);
            is_new && starter.is_some_and(|(job, name)| job == parent && *name == step.key.0)
        } else {
            // Results in test runs never exceed the limits on steps.
            let fits = |state: &JobState| {
                state.is_terminal() && (*state == JobState::Succeeded) == (step.state == StepState::Succeeded)
            };
            parents.remove(&parent) && self.states.get(&child).is_some_and(fits)
        };
        if !is_right {
            let state = self.states.get(&child);
            self.wrong
                .push(format!("job {parent} has {step:?}, and the child is {state:?}"));
        }
    }

    fn ended(&mut self, index: u64, job: Id, state: JobState) {
        self.states.insert(job, state);
        self.touched.push(job);
        let (is_orphan, is_protected) = (self.orphans.remove(&job).is_some(), self.protected.remove(&job));
        if state == JobState::Cancelled && is_protected && !is_orphan {
            self.wrong.push(format!(
                "child {job} is cancelled, but is detached or has a live parent"
            ));
        }
        for (child, detached) in self.table.of(job).into_iter().filter_map(open_child) {
            let parents = self.parents.entry(child).or_default();
            parents.remove(&job);
            if parents.is_empty() && !detached {
                self.orphans.insert(child, index);
            }
        }
    }

    fn finish_entry(&mut self, index: u64) {
        for (child, (parent, name)) in std::mem::take(&mut self.started) {
            self.wrong.push(format!(
                "job {parent} starts child {child} without opening the step {name:?}"
            ));
        }
        for child in std::mem::take(&mut self.touched) {
            let is_live = self.states.get(&child).is_some_and(|state| !state.is_terminal());
            if !is_live && let Some(parent) = self.parents.remove(&child).and_then(|mut all| all.pop_first()) {
                self.wrong
                    .push(format!("job {parent} still waits for the finished child {child}"));
            }
        }
        // A parent can finish late in an entry, so the next entry may cancel its children. A running child may continue
        // until its attempt ends.
        for (child, since) in &self.orphans {
            if *since < index && self.states.get(child) != Some(&JobState::Running) {
                self.wrong.push(format!(
                    "child {child} outlives its parent, which finished at index {since}"
                ));
            }
        }
    }
}

pub(super) fn check(facts: &Facts, findings: &mut Findings) {
    if !findings.needs_server(facts) {
        return;
    }
    let requested_cancels: HashSet<Id, Fast> = facts.cancels.iter().map(|cancel| facts.id(cancel.job)).collect();
    let mut state = State::default();
    for (&index, entry) in &facts.entries {
        // Entries without commands cancel no children.
        let mut changes_jobs = false;
        for effect in &entry.effects {
            match effect {
                Effect::Accepted(job) => state.accepted(job),
                Effect::StepChanged { job, step } => state.step_changed(*job, step),
                Effect::Entered { job, state: entered } => {
                    state.states.insert(*job, *entered);
                    if *entered == JobState::Running && state.orphans.get(job).is_some_and(|since| *since < index) {
                        state
                            .wrong
                            .push(format!("child {job} starts after its parent has finished"));
                    }
                }
                Effect::Ended { job, state: end, .. } => {
                    findings.count_checked(1);
                    if requested_cancels.contains(job) {
                        state.protected.remove(job);
                    }
                    state.ended(index, *job, *end);
                }
                Effect::Replaced { .. } => {}
                _ => continue,
            }
            changes_jobs = true;
            state.table.see(effect);
        }
        if changes_jobs {
            state.finish_entry(index);
        }
        for wrong in std::mem::take(&mut state.wrong) {
            findings.add_violation([entry.line], || format!("at index {index} {wrong}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::check::by_hand::*;

    const CHILD: Id = id(10);

    fn step(job: Id, detached: bool) -> StepRecord {
        StepRecord {
            source: StepType::Child { job, detached },
            ..timer("pack", 0)
        }
    }

    fn child(job: Id, detached: bool) -> Effect {
        accepted_as(job, |job| {
            job.extras.parent_step = Some(ParentStep {
                job: HANDLER,
                name: "pack".into(),
                detached,
            });
        })
    }

    /// Adds a job that starts a child, an entry with the effects in `then`, and an entry that accepts another job.
    fn starts(history: &mut Vec<Record>, detached: bool, then: Vec<Effect>) {
        run_handler(history, vec![child(CHILD, detached), changed(step(CHILD, detached))]);
        history.extend([applied(22, then), applied(23, vec![accepted(id(12), 0)])]);
    }

    fn succeeds() -> Effect {
        changed(completed(step(CHILD, false), 2))
    }

    fn parent_dies() -> Effect {
        ended(HANDLER, JobState::Dead)
    }

    fn adopts() -> Effect {
        accepted_as(id(11), |job| job.extras.steps = vec![step(CHILD, false)])
    }

    #[test]
    fn rejects_invalid_histories() {
        let cancelled = || ended(CHILD, JobState::Cancelled);
        assert_detects(
            super::check,
            &[
                &|history| starts(history, false, vec![child(id(11), false)]),
                &|history| starts(history, false, vec![child(id(11), false), changed(step(id(11), false))]),
                &|history| run_handler(history, vec![changed(step(CHILD, false))]),
                &|history| starts(history, false, vec![succeeds()]),
                &|history| starts(history, false, vec![ended(CHILD, JobState::Succeeded)]),
                &|history| starts(history, false, vec![ended(CHILD, JobState::Dead), succeeds()]),
                &|history| starts(history, false, vec![parent_dies()]),
                &|history| starts(history, true, vec![parent_dies(), cancelled()]),
                &|history| starts(history, false, vec![parent_dies(), cancelled(), adopts()]),
            ],
        );
    }

    #[test]
    fn accepts_valid_histories() {
        for (detached, then) in [
            (false, vec![ended(CHILD, JobState::Succeeded), succeeds()]),
            (false, vec![parent_dies(), ended(CHILD, JobState::Cancelled)]),
            (false, vec![entered(CHILD, JobState::Running), parent_dies()]),
            (false, vec![parent_dies(), adopts()]),
            (true, vec![parent_dies()]),
        ] {
            accept(super::check, &|history| starts(history, detached, then.clone()));
        }
    }
}
