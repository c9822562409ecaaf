//! Sample values for workflows; see [`crate::samples`].

use bytes::Bytes;
use muster_core::*;

use crate::samples::spec;

const ID: JobId = JobId(0x0190_0000_0000_7000_8000_0000_0000_0001);

pub(crate) fn workflow() -> WorkflowRow {
    WorkflowRow {
        tenant: TenantId(3),
        id: ID,
        name: "import".into(),
        jobs: 15,
        ended: EndCounts {
            succeeded: 1,
            dead: 2,
            cancelled: 3,
            expired: 4,
            skipped: 5,
        },
        fingerprint: 0x0123_4567,
        created_at: 1_700_000_000_000,
        ended_at: 1_700_000_000_900,
        retries: 2,
        reruns: Vec::new(),
        retry_window: 0,
    }
}

pub(crate) fn parent() -> ParentRow {
    ParentRow {
        workflow: ID,
        position: 7,
        end: ParentEnd {
            name: "fetch".into(),
            job: JobId(7),
            kind: "http".into(),
            state: JobState::Dead,
            result: Bytes::from_static(b"rows"),
            left_out: true,
            error: Some(JobError {
                class: "Timeout".into(),
                message: "no answer".into(),
                details: "".into(),
            }),
        },
    }
}

pub(crate) fn member() -> WorkflowJob {
    WorkflowJob {
        workflow: ID,
        position: 8,
        name: "mend".into(),
        parents: vec![Parent {
            position: 7,
            need: Need::Failed,
        }],
    }
}

/// Returns a sample workflow job that depends on another job.
fn job() -> JobSpec {
    JobSpec {
        extras: Some(Box::new(JobExtras {
            member: Some(Box::new(member())),
            ..JobExtras::default()
        })),
        ..spec(9)
    }
}

pub(crate) fn run() -> Command {
    WorkflowCommand::Run {
        tenant: "acme".into(),
        id: ID,
        name: "import".into(),
        jobs: vec![job()],
    }
    .into()
}

pub(crate) fn cancel() -> Command {
    WorkflowCommand::Cancel {
        tenant: "acme".into(),
        id: ID,
        grace: Some(10_000),
    }
    .into()
}

pub(crate) fn retry() -> Command {
    WorkflowCommand::Retry(Box::new(WorkflowRetry {
        tenant: "acme".into(),
        id: ID,
        retries: 1,
        jobs: vec![job()],
        revives: vec![Some(JobId(7))],
        ended: workflow().ended,
        parents: vec![parent()],
        reruns: Vec::new(),
        replaces: 0,
        staged: Vec::new(),
    }))
    .into()
}
