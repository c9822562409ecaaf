//! Tests of durable steps, and their helpers.

mod children;
mod function;
mod hooks;
mod mailbox;
mod pacing;
mod rechecks;
mod redrive;
mod signals;
mod suspension;

use bytes::Bytes;

use crate::testing::*;
use crate::*;

/// Returns a harness in which `spec`, job 1, runs on a worker with plenty of slots.
fn running(spec: JobSpec) -> Harness {
    running_at(LEVEL_MAX, spec)
}

fn running_at(level: u32, spec: JobSpec) -> Harness {
    let mut bed = Harness::at_level(level);
    bed.open(1, 9_999);
    bed.enqueue(spec);
    bed
}

fn named(name: &str) -> StepId {
    StepId::named(name.into())
}

fn signal_id(name: &str, signal: u32) -> StepId {
    let name = name.into();
    StepId { signal, name }
}

fn receive(number: u32, timeout: Millis) -> NewWait {
    NewWait::Signal { number, timeout }
}

fn event(timeout: Millis) -> NewWait {
    event_after("", "7", timeout)
}

fn event_after(loser: &str, key: &str, timeout: Millis) -> NewWait {
    NewWait::Event {
        name: "paid".into(),
        key: key.into(),
        timeout,
        only_new: false,
        continues: loser.into(),
    }
}

fn payload(data: &str) -> Payload {
    Payload {
        data: Bytes::copy_from_slice(data.as_bytes()),
        ..Payload::default()
    }
}

/// Returns the text of a rejection.
fn error_of(reply: Reply) -> String {
    match reply {
        Reply::Refused(refusal) => refusal.to_string(),
        other => panic!("the command was accepted: {other:?}"),
    }
}

impl Harness {
    fn open_command(&self, job: u128, steps: Vec<(&str, NewWait)>, children: Vec<JobSpec>) -> Command {
        let step = |(name, wait): (&str, NewWait)| NewStep::new(name.into(), wait);
        let open = OpenSteps {
            tenant: "default".into(),
            job: JobId(job),
            lease: self.row(job).lease.expect("the job is running").id,
            steps: steps.into_iter().map(step).collect(),
            children,
            after: 0,
            with_functions: false,
        };
        StepCommand::Open(open).into()
    }

    /// Opens one wait, and returns the steps in the reply.
    fn wait(&mut self, job: u128, name: &str, wait: NewWait) -> Vec<Step> {
        match self.one(self.open_command(job, vec![(name, wait)], Vec::new())) {
            Reply::Steps(steps) => steps,
            other => panic!("{other:?}"),
        }
    }

    fn start(&mut self, job: u128, name: &str, child: JobSpec, detached: bool) -> Reply {
        self.one(self.open_command(job, vec![(name, NewWait::Child { detached })], vec![child]))
    }

    /// Starts a child, and suspends its parent on it.
    fn call(&mut self, job: u128, name: &str, child: JobSpec) {
        let reply = self.start(job, name, child, false);
        assert!(matches!(reply, Reply::Steps(_)), "{reply:?}");
        self.await_steps(job, vec![named(name)], 1);
    }

    fn await_steps(&mut self, job: u128, steps: Vec<StepId>, count: u32) -> ReportReply {
        self.end(
            job,
            AttemptOutcome::Suspended {
                steps,
                count,
                activity: None,
            },
        )
    }

    fn sleep(&mut self, job: u128, name: &str, delay: Millis) {
        self.one(self.open_command(job, vec![(name, NewWait::Sleep(delay))], Vec::new()));
        self.await_steps(job, vec![named(name)], 1);
    }

    fn keep(&mut self, job: u128, name: &str, result: &str) -> Reply {
        self.one(function::report(self, job, name, result))
    }

    fn send(&mut self, job: u128, name: &str, id: &str, data: &str) -> Reply {
        let signal = NewSignal {
            tenant: "default".into(),
            job: JobId(job),
            id: id.into(),
            name: name.into(),
            payload: payload(data),
            history_searched: 0,
        };
        self.one(StepCommand::Signal(signal).into())
    }

    fn publish_paid(&mut self, id: u128, data: &str, keep_for: Millis) -> Reply {
        let call = JobSpec {
            kind: "paid".into(),
            payload: payload(data),
            ..job(id)
        };
        let event = NewEvent::new(id.to_string().into(), "7".into(), keep_for, call);
        self.one(EventCommand::Publish(event).into())
    }

    fn step(&self, job: u128, id: &StepId) -> Step {
        let steps = self.core.steps_of(JobId(job));
        steps
            .into_iter()
            .find(|step| step.id() == *id)
            .expect("the step exists")
    }

    fn step_names(&self, job: u128) -> Vec<String> {
        let steps = self.core.steps_of(JobId(job));
        let of_handler = steps.iter().filter(|step| !step.is_internal());
        of_handler.map(|step| step.name.to_string()).collect()
    }
}
