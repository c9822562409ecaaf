//! The handlers of the simulated workers. A job's kind names its handler.

use bytes::Bytes;
use muster_core::*;

use crate::plain::plain_job;

/// Each kind other than `plain`, `follow` and `subscribe` stores a step, waits as its name specifies, and stores another step.
/// The kind `stages` sleeps between four steps, and `recursive` does so too, but its last wait is for a child of its own kind.
pub(super) const KINDS: [&str; 10] = [
    "recursive",
    "stages",
    "plain",
    "follow",
    "sleep",
    "event",
    "signal",
    "child",
    "grandchild",
    "subscribe",
];

pub(super) enum Action {
    /// A command after which the attempt continues. Like an SDK, the handler repeats it if it is rejected.
    Store(Command),
    /// A command that opens a wait. Like an SDK, the handler snoozes the job if it is rejected.
    Open(Command),
    End(AttemptOutcome),
}

pub(super) fn with_limit_key(mut spec: JobSpec, key: JobId) -> JobSpec {
    spec.options.limits.keys = vec![LimitKey {
        key: key.to_string().into(),
        cost: 1,
    }];
    spec
}

pub(super) fn after_rejected_wait() -> AttemptOutcome {
    AttemptOutcome::Snoozed {
        delay: 1_000,
        why: JobError::default(),
    }
}

/// Returns the next action of a running job that has these steps. `id` is unused so far.
pub(super) fn next_action(run: &Assignment, steps: &[Step], id: JobId) -> Action {
    let (tenant, own, lease) = (run.spec.tenant.clone(), run.spec.id, run.lease);
    let child = |id: JobId, kind: &str| JobSpec {
        kind: kind.into(),
        ..with_limit_key(plain_job(id), id)
    };
    let done = Action::End(AttemptOutcome::Succeeded {
        result: Bytes::from_static(&[0; 300]),
    });
    let (wait, children) = match &*run.spec.kind {
        "follow" => {
            let mut second = child(id.redriven(), "plain");
            if id.0.is_multiple_of(16) {
                second.payload.data = vec![0; 17_000].into();
            }
            return Action::End(AttemptOutcome::SucceededWith {
                result: Bytes::new(),
                children: vec![child(id, "plain"), second],
            });
        }
        "subscribe" => {
            let mut waiter = plain_job(id);
            waiter.payload.data = vec![0; 1_000].into();
            waiter.extras.get_or_insert_default().wait = Some(Box::new(EventWait {
                name: "paid".into(),
                ..EventWait::default()
            }));
            return Action::End(AttemptOutcome::SucceededWith {
                result: Bytes::new(),
                children: vec![waiter],
            });
        }
        "recursive" if run.spec.parent().is_none() && steps.len() == 5 => {
            (NewWait::Child { detached: false }, vec![child(id, "recursive")])
        }
        "sleep" | "stages" | "recursive" => (NewWait::Sleep(1_000), vec![]),
        "event" => (
            NewWait::Event {
                name: "paid".into(),
                key: "".into(),
                timeout: 0,
                only_new: true,
                continues: "".into(),
            },
            vec![],
        ),
        "signal" => (NewWait::Signal { number: 1, timeout: 0 }, vec![]),
        "child" => (NewWait::Child { detached: false }, vec![child(id, "plain")]),
        "grandchild" => (NewWait::Child { detached: false }, vec![child(id, "child")]),
        _ => return done,
    };
    let waits = if matches!(&*run.spec.kind, "stages" | "recursive") {
        3
    } else {
        1
    };
    match steps {
        [.., wait] if wait.state == StepState::Pending => Action::End(AttemptOutcome::Suspended {
            steps: vec![wait.id()],
            count: 1,
            activity: None,
        }),
        [_, Step { error: Some(error), .. }] => Action::End(AttemptOutcome::Failed {
            error: JobError::clone(error),
            retryable: false,
            retry_after: 0,
        }),
        _ if steps.len().is_multiple_of(2) => {
            let step = Step {
                name: steps.len().to_string().into(),
                result: Bytes::from_static(&[0; 300]),
                ..Step::default()
            };
            Action::Store(Command::KeepStep(Box::new(StepReport {
                tenant,
                job: own,
                lease,
                step,
                after: None,
            })))
        }
        _ if steps.len() < 2 * waits => Action::Open(
            StepCommand::Open(OpenSteps {
                tenant,
                job: own,
                lease,
                steps: vec![NewStep {
                    name: steps.len().to_string().into(),
                    wait,
                    arguments_digest: 0,
                    ordered: false,
                }],
                children,
                after: 0,
                with_functions: false,
            })
            .into(),
        ),
        _ => done,
    }
}
