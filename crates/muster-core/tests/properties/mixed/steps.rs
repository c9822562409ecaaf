//! Converts the random actions of durable functions to state machine commands.

use bytes::Bytes;
use muster_core::{
    Activity, Amendment, AttemptOutcome, AttemptReport, Command, Continuation, JobId, JobRow, JobSpec, Name, NewSignal,
    NewStep, NewWait, OnConflict, OpenSteps, OptionSet, OrderingKey, OrderingPolicy, Payload, Step, StepCommand,
    StepId, StepReport, Success, Until,
};

use super::acts::{Shape, Wait};
use super::commands::pick;
use super::{Run, tenant};

const SIGNAL: &str = "approval";

fn new_signal(job: JobId, id: Name) -> NewSignal {
    NewSignal {
        tenant: tenant(),
        job,
        id,
        name: SIGNAL.into(),
        payload: Payload::default(),
        history_searched: u64::MAX,
    }
}

pub(super) fn continuation(children: Vec<JobSpec>) -> AttemptOutcome {
    let first = StepId {
        signal: 1,
        name: SIGNAL.into(),
    };
    AttemptOutcome::Completed(Box::new(Success {
        read_signals: Some(vec![first]),
        continuation: Some(Box::<Continuation>::default()),
        ..Success::new(Bytes::new(), children)
    }))
}

impl Run {
    fn step_name(&mut self) -> Name {
        self.mint().to_string().into()
    }

    /// Returns a child job. Children have an ordering key of their own, because the state machine detects a deadlock
    /// only among a child's ancestors, and other jobs may be waiting for the parent.
    fn child(&mut self, shape: &Shape) -> JobSpec {
        let id = self.mint();
        let shape = Shape {
            unique: shape.unique.map(|(until, _)| (until, OnConflict::Reject)),
            ..shape.clone()
        };
        let mut job = self.job(id, &shape);
        job.ordering = shape.ordering.map(|_| {
            Box::new(OrderingKey {
                key: "children".into(),
                policy: OrderingPolicy::SkipDead,
            })
        });
        job
    }

    /// Returns the command that opens waits for a running job, followed by its suspension if `all` is set. If the waits
    /// are rejected, the suspension is invalid and the attempt fails.
    pub(super) fn open_steps(&mut self, number: usize, waits: &[Wait], all: Option<bool>) -> Vec<Command> {
        let Some((lease, job)) = pick(self.running.clone(), number) else {
            return Vec::new();
        };
        let (mut steps, mut children, mut awaited) = (Vec::new(), Vec::new(), Vec::new());
        for wait in waits {
            let mut id = StepId::named(self.step_name());
            let wait = match *wait {
                Wait::Sleep(delay) => NewWait::Sleep(delay),
                Wait::SleepUntil(delay) => NewWait::SleepUntil(self.now + delay),
                Wait::Event(timeout, only_new) => NewWait::Event {
                    name: "paid".into(),
                    key: "".into(),
                    timeout,
                    only_new,
                    continues: "".into(),
                },
                Wait::Signal(number, timeout) => {
                    (id.name, id.signal) = (SIGNAL.into(), number);
                    NewWait::Signal { number, timeout }
                }
                Wait::Child(ref shape, detached) => {
                    children.push(self.child(shape));
                    NewWait::Child { detached }
                }
            };
            // The state machine does not detect a deadlock through a detached child.
            awaited.extend((wait != NewWait::Child { detached: true }).then(|| id.clone()));
            steps.push(NewStep::new(id.name, wait));
        }
        let open = StepCommand::Open(OpenSteps {
            tenant: tenant(),
            job,
            lease,
            steps,
            children,
            after: 0,
            with_functions: false,
        });
        let Some(all) = all else { return vec![open.into()] };
        self.running.remove(&lease);
        self.freed += 1;
        let outcome = AttemptOutcome::Suspended {
            count: if all { awaited.len() as u32 } else { 1 },
            activity: (number.is_multiple_of(2)).then(|| {
                Box::new(Activity {
                    recheck_after: 1 + 30 * number as u64,
                    ..Activity::default()
                })
            }),
            steps: awaited,
        };
        vec![open.into(), self.report(vec![AttemptReport { job, lease, outcome }])]
    }

    pub(super) fn keep_step(&mut self, number: usize, fails: bool) -> Option<Command> {
        let (lease, job) = pick(self.running.clone(), number)?;
        let step = Step {
            name: self.step_name(),
            result: Bytes::from_static(b"7"),
            error: fails.then(Box::default),
            ..Step::default()
        };
        Some(Command::KeepStep(Box::new(StepReport {
            tenant: tenant(),
            job,
            lease,
            step,
            after: None,
        })))
    }

    pub(super) fn signal(&self, number: usize, id: u8) -> Option<Command> {
        Some(StepCommand::Signal(new_signal(*pick(&self.live, number)?, id.to_string().into())).into())
    }

    pub(super) fn signal_with_start(&mut self, shape: &Shape) -> Command {
        let id = self.mint();
        let shape = Shape {
            unique: Some((Until::Finished, OnConflict::Reject)),
            batch: None,
            ..shape.clone()
        };
        let mut job = Box::new(self.job(id, &shape));
        job.mark_explicit_options(OptionSet::UNIQUE_UNTIL.with(OptionSet::ON_CONFLICT, true));
        let signal = new_signal(id, id.to_string().into());
        StepCommand::SignalWithStart { signal, job }.into()
    }

    pub(super) fn amend(&self, number: usize, is_final: bool) -> Option<Command> {
        let job = *pick(&self.live, number)?;
        let amendments = vec![Amendment {
            job,
            lease: self.core.resident_job(job)?.last_report?,
            is_final,
            linger: 100,
            busy: "".into(),
        }];
        Some(
            StepCommand::Amend {
                tenant: tenant(),
                amendments,
            }
            .into(),
        )
    }

    /// Returns the redrive of a finished job, with its children settled as the API settles them.
    pub(super) fn redrive_of(&self, old: &JobRow, from_step: Option<usize>) -> JobSpec {
        let mut spec = old.redriven(old.spec.id.redriven(), 1, u64::MAX, self.core.level());
        if let Some(step) = from_step.and_then(|number| pick(&old.steps, number)) {
            spec.restart_from_step(&step.name).expect("the job has this step");
        }
        let find = |id: JobId| {
            let finished = || self.replayable.iter().find(|row| row.spec.id == id).cloned();
            self.core.resident_job(id).or_else(finished)
        };
        for child in spec.unsettled_children() {
            let latest = std::iter::successors(find(child), |row| find(row.spec.id.redriven())).last();
            spec.settle_child(child, latest.as_deref(), self.core.level());
        }
        spec
    }
}
