//! The simulated handler of a durable function. It follows its job's script from the start in every attempt, as a client
//! library does.

use std::collections::BTreeMap;

use bytes::Bytes;
use muster_core::{
    Activity, Assignment, AttemptOutcome, Command, JobError, JobId, LeaseId, Name, NewStep, NewWait, OpenSteps, Reply,
    Step, StepCommand, StepId, StepReport, StepState, Timestamp,
};

use crate::sim::profile::PROFILE;
use crate::workload::{Join, Rng, Stage, Wait};

/// One attempt of a durable function.
pub(super) struct Handler {
    tenant: Name,
    job: JobId,
    lease: LeaseId,
    script: Vec<Stage>,
    /// The steps that the handler has received with its lease or in replies.
    steps: BTreeMap<StepId, Step>,
    /// The number of the handler's current request. Replies to earlier requests are ignored.
    pub(super) request: u32,
}

/// The next action of a handler.
pub(super) enum Next {
    /// The handler sends this command until it receives a reply.
    Send(Box<Command>),
    /// The attempt ends. At the end of the script, it has a random outcome like any other attempt.
    Finish(Option<AttemptOutcome>),
}

fn error(class: &str) -> JobError {
    JobError {
        class: class.into(),
        message: "as planned".into(),
        details: "".into(),
    }
}

fn failure(class: &str, retryable: bool) -> AttemptOutcome {
    AttemptOutcome::Failed {
        error: error(class),
        retryable,
        retry_after: 0,
    }
}

/// Returns the outcome of an attempt whose request was rejected. Some of these attempts fail, so that the job finishes
/// even if the quota or the memory stays full.
pub(super) fn rejected(rng: &mut Rng) -> AttemptOutcome {
    if rng.percent(30) {
        return failure("Rejected", true);
    }
    AttemptOutcome::Snoozed {
        delay: 1_000,
        why: error("Rejected"),
    }
}

fn step_id((name, wait): &(Name, Wait)) -> StepId {
    StepId {
        signal: if let Wait::Signal { number, .. } = wait {
            *number
        } else {
            0
        },
        name: name.clone(),
    }
}

impl Handler {
    pub(super) fn new(assignment: &Assignment) -> Self {
        Self {
            tenant: assignment.spec.tenant.clone(),
            job: assignment.spec.id,
            lease: assignment.lease,
            script: PROFILE.script(&assignment.spec.payload.data),
            steps: assignment
                .steps
                .iter()
                .filter(|step| !step.is_internal())
                .map(|step| (step.id(), step.clone()))
                .collect(),
            request: 0,
        }
    }

    /// Follows the script up to the first stage that needs a request or ends the attempt.
    pub(super) fn next_action(&self, now: Timestamp) -> Next {
        for stage in &self.script {
            let (ids, join, catches) = match stage {
                Stage::Fail => return Next::Finish(Some(failure("Script", false))),
                Stage::Function { name, fails, catches } => {
                    let id = StepId::named(name.clone());
                    if !self.steps.contains_key(&id) {
                        return Next::Send(Box::new(self.keep(name, *fails)));
                    }
                    (vec![id], Join::All, *catches)
                }
                Stage::Waits { waits, join, catches } => {
                    let ids: Vec<StepId> = waits.iter().map(step_id).collect();
                    if let Some(first) = ids.iter().position(|id| !self.steps.contains_key(id)) {
                        // Half of the attempts open one wait per request.
                        let is_single = self.lease.index.is_multiple_of(2);
                        let requested = if is_single { &waits[first..=first] } else { &waits[..] };
                        return Next::Send(Box::new(self.open(requested, now)));
                    }
                    (ids, *join, *catches)
                }
            };
            if let Some(outcome) = self.wait_for(ids, join, catches) {
                return Next::Finish(Some(outcome));
            }
        }
        Next::Finish(None)
    }

    /// Returns the outcome of the attempt if the handler cannot continue past these known steps.
    fn wait_for(&self, ids: Vec<StepId>, join: Join, catches: bool) -> Option<AttemptOutcome> {
        let count = match join {
            Join::All => ids.len(),
            Join::First => 1,
            Join::Skip => 0,
        };
        let steps = ids.iter().filter_map(|id| self.steps.get(id));
        let mut complete: Vec<&Step> = steps.filter(|step| step.state != StepState::Pending).collect();
        if complete.len() < count {
            let activity = Activity {
                recheck_after: 300,
                ..Activity::default()
            };
            return Some(AttemptOutcome::Suspended {
                steps: ids,
                count: count as u32,
                // A quarter of the suspensions are provisional.
                activity: self.lease.index.is_multiple_of(4).then(|| Box::new(activity)),
            });
        }
        complete.sort_by_key(|step| step.position);
        let failed = complete[..count].iter().filter(|step| step.state == StepState::Failed);
        let steps: Vec<Name> = failed.map(|step| step.name.clone()).collect();
        (!catches && !steps.is_empty()).then(|| AttemptOutcome::StepsFailed {
            error: error("StepFailed"),
            steps,
        })
    }

    fn keep(&self, name: &Name, fails: bool) -> Command {
        let mut step = Step {
            name: name.clone(),
            ..Step::default()
        };
        if fails {
            (step.state, step.error) = (StepState::Failed, Some(Box::new(error("Function"))));
        } else {
            step.result = Bytes::copy_from_slice(&self.lease.fence().to_le_bytes());
        }
        Command::KeepStep(Box::new(StepReport {
            tenant: self.tenant.clone(),
            job: self.job,
            lease: self.lease,
            step,
            after: None,
        }))
    }

    /// Returns the command that opens these waits. As in the API, the children get new ids in every retry.
    fn open(&self, waits: &[(Name, Wait)], now: Timestamp) -> Command {
        let mut ids = Rng::new(self.lease.fence() ^ (u64::from(self.request) << 56));
        let (mut steps, mut children) = (Vec::new(), Vec::new());
        for (name, wait) in waits {
            let wait = match *wait {
                Wait::Sleep(delay) => NewWait::Sleep(delay),
                Wait::Event {
                    name,
                    key,
                    timeout,
                    only_new,
                } => NewWait::Event {
                    name: name.into(),
                    key: key.into(),
                    timeout,
                    only_new,
                    continues: "".into(),
                },
                Wait::Signal { number, timeout } => NewWait::Signal { number, timeout },
                Wait::Child { depth, seed, detached } => {
                    children.push(PROFILE.child(&self.tenant, depth, seed, now, &mut ids));
                    NewWait::Child { detached }
                }
            };
            steps.push(NewStep::new(name.clone(), wait));
        }
        StepCommand::Open(OpenSteps {
            tenant: self.tenant.clone(),
            job: self.job,
            lease: self.lease,
            steps,
            children,
            after: self.steps.values().map(|step| step.position).max().unwrap_or(0),
            with_functions: false,
        })
        .into()
    }

    /// Takes the result of the current request, and returns whether the request was accepted.
    pub(super) fn receive(&mut self, steps: Option<Vec<Step>>) -> bool {
        let Some(steps) = steps else { return false };
        self.request += 1;
        self.steps.extend(steps.into_iter().map(|step| (step.id(), step)));
        true
    }
}

/// Returns the steps that a handler learns from the reply to its command, or `None` if the command was rejected.
pub(super) fn learned_steps(command: &Command, reply: Reply) -> Option<Vec<Step>> {
    match (command, reply) {
        (Command::KeepStep(report), Reply::Done) => Some(vec![report.step.clone()]),
        (_, Reply::Steps(steps)) => Some(steps),
        _ => None,
    }
}
