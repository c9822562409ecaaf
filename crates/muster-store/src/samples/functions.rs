//! Sample values for the rechecks, hooks and mailboxes of durable functions, a feature of release 0.5; see
//! [`crate::samples`].

use muster_core::*;

use crate::samples;
use crate::samples::steps::{self, JOB, LEASE};

fn function() -> FunctionState {
    FunctionState {
        linger: 2_000,
        recheck_at: 1_700_000_016_000,
        rechecks: 3,
        busy: "orders.py:17".into(),
        generation: 4,
        canary_of: 41,
        restart: Some(Box::new(samples::spec(3))),
        began_with_signals: true,
        successor: Some(JobId(9)),
        retains_steps: true,
        received_events: vec![(77, 1_700_000_600_000)],
        awaits_orphans: true,
        unread_events: vec![UnreadEvent {
            name: "paid".into(),
            key: "17".into(),
            event: ReceivedEvent {
                id: "payment-4".into(),
                payload: samples::spec(4).payload,
            },
        }],
    }
}

fn step() -> Step {
    let mut step = Step {
        ordered: true,
        duration: 120,
        retried: true,
        arguments_digest: 0xfeed_f00d,
        unread: true,
        ..steps::signal()
    };
    step.envelope.get_or_insert_default().has_receipt = true;
    step
}

fn steps() -> Vec<Step> {
    let failed = FailedJob {
        job: JobId(6),
        kind: "charge".into(),
        state: JobState::Expired,
        error: Some(JobError::default()),
        steps: vec![step()],
    };
    let sources = [
        StepSource::FormerChild { job: JobId(8) },
        StepSource::FailedJob(Box::new(failed)),
        StepSource::FormerWait,
    ];
    sources.map(|source| Step { source, ..step() }).into()
}

fn spec() -> JobSpec {
    let extras = JobExtras {
        on_failure: Some(Box::new(samples::spec(2))),
        function: Some(Box::new(function())),
        payload_sequence: 17 << 24,
        yielded_unique: samples::spec_with_extras().unique().cloned().map(Box::new),
        redrive_depth: 3,
        ..JobExtras::default()
    };
    JobSpec {
        extras: Some(Box::new(extras)),
        ..samples::spec(1)
    }
}

fn reports() -> Vec<AttemptReport> {
    let suspended = AttemptOutcome::Suspended {
        steps: vec![step().id()],
        count: 1,
        activity: Some(Box::new(Activity {
            linger: 2_000,
            recheck_after: 16_000,
            busy: "orders.py:17".into(),
        })),
    };
    let completed = AttemptOutcome::Completed(Box::new(Success {
        result: "done".into(),
        children: vec![samples::spec(4)],
        read_signals: Some(vec![step().id()]),
        continuation: Some(Box::new(Continuation {
            payload: samples::spec(1).payload,
            schema_version: 2,
            metadata: vec![("muster-unset".into(), "email".into())],
            unread_events: vec!["paid".into()],
        })),
    }));
    let (job, lease) = (JOB, LEASE);
    [suspended, completed]
        .map(|outcome| AttemptReport { job, lease, outcome })
        .into()
}

pub(crate) fn batch() -> CommandBatch {
    let mut open = steps::open();
    (
        open.with_functions,
        open.steps[0].ordered,
        open.steps[0].arguments_digest,
    ) = (true, true, 0xfeed_f00d);
    let amendments = vec![Amendment {
        job: JOB,
        lease: LEASE,
        is_final: true,
        linger: 2_000,
        busy: "orders.ts:17".into(),
    }];
    let signal = NewSignal {
        tenant: "acme".into(),
        job: JOB,
        id: "click-17".into(),
        name: "approval".into(),
        payload: samples::spec(1).payload,
        history_searched: 49,
    };
    let commands = vec![
        StepCommand::Open(open).into(),
        StepCommand::Amend {
            tenant: "acme".into(),
            amendments,
        }
        .into(),
        StepCommand::SignalWithStart {
            signal,
            job: Box::new(spec()),
        }
        .into(),
        Command::KeepStep(Box::new(StepReport {
            tenant: "acme".into(),
            job: JOB,
            lease: LEASE,
            step: step(),
            after: Some(4),
        })),
        Command::Report {
            session: SessionId(9),
            results: reports(),
            credit_total: 2,
        },
    ];
    CommandBatch {
        stamped_at: 1_700_000_000_000,
        commands,
        memory: None,
    }
}

pub(crate) fn replies() -> Vec<Reply> {
    vec![
        Reply::SignalledHolder {
            job: JOB,
            started: true,
            existed: true,
        },
        Reply::Refused(Refusal::HolderStopping(JOB)),
        Reply::Refused(Refusal::MailboxFull {
            job: JOB,
            signals: 1_000,
            bytes: 40_000,
        }),
    ]
}

pub(crate) fn job() -> JobRow {
    JobRow {
        spec: spec().into(),
        steps: steps(),
        function: Some(Box::new(function())),
        ..samples::job(1, 60)
    }
}
