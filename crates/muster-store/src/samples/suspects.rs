//! Sample values for jobs that are suspected of crashing their workers, a feature of release 0.4; see
//! [`crate::samples`].

use muster_core::*;

use crate::samples;

const LEASE: LeaseId = LeaseId { index: 50, position: 1 };

pub(crate) fn batch() -> CommandBatch {
    let error = JobError {
        class: "ProcessDied".into(),
        message: "killed by SIGSEGV".into(),
        details: "".into(),
    };
    let commands = vec![
        Command::OpenSession(Box::new(SessionSpec {
            confirms_starts: true,
            ..samples::session()
        })),
        Command::from(LeaseCommand::ConfirmStart {
            tenant: "acme".into(),
            job: JobId(7),
            lease: LEASE,
        }),
        Command::Report {
            session: SessionId(9),
            results: vec![AttemptReport {
                job: JobId(7),
                lease: LEASE,
                outcome: AttemptOutcome::Crashed { error },
            }],
            credit_total: 1,
        },
    ];
    CommandBatch {
        stamped_at: 1_700_000_000_000,
        commands,
        memory: None,
    }
}

pub(crate) fn replies() -> Vec<Reply> {
    vec![Reply::StartConfirmed {
        deadline: 1_700_000_600_000,
    }]
}

pub(crate) fn job() -> JobRow {
    JobRow {
        suspect: Some(Suspect {
            worker_lost: true,
            confirmed: Some(LEASE),
        }),
        ..samples::job(1, 60)
    }
}
