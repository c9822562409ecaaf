//! Sample values for batches and child jobs; see [`crate::samples`].

use bytes::Bytes;
use muster_core::*;

use crate::samples::spec;

const ID: JobId = JobId(0x0190_0000_0000_7000_8000_0000_0000_0002);
const LEASE: LeaseId = LeaseId { index: 40, position: 2 };

pub(crate) fn row() -> BatchRow {
    BatchRow {
        tenant: TenantId(3),
        id: ID,
        name: "import".into(),
        within: vec![JobId(5)],
        callbacks: vec![Callback {
            on: Occasion::Success,
            job: spec(9).into(),
            made: Some(JobId(6)),
        }],
        fingerprint: 0x0123_4567,
        counts: BatchCounts {
            pending: 1,
            succeeded: 2,
            dead: 3,
            cancelled: 4,
            expired: 5,
            retried: 6,
        },
        pending_batches: 7,
        sealed: true,
        cancelled: true,
        has_failed: true,
        sweep: Some(Sweep {
            from: Acceptance {
                at: 1_700_000_000_100,
                sequence: 8,
            },
            grace: Some(10_000),
        }),
        created_at: 1_700_000_000_000,
        added_at: 1_700_000_000_200,
        ended_at: 1_700_000_000_900,
        pace: [(1_700_000_000_300, 9), (1_700_000_000_400, 10)],
        inner_cancelled: true,
    }
}

pub(crate) fn place() -> BatchJob {
    BatchJob {
        batch: ID,
        within: vec![JobId(5)],
        entrance: Entrance::Attempt(LEASE),
    }
}

pub(crate) fn open() -> Command {
    BatchCommand::Open(NewBatch {
        tenant: "acme".into(),
        id: ID,
        name: "import".into(),
        parent: Some(JobId(5)),
        occasions: vec![Occasion::Complete],
        callbacks: vec![spec(9)],
    })
    .into()
}

pub(crate) fn seal() -> Command {
    BatchCommand::Seal {
        tenant: "acme".into(),
        id: ID,
    }
    .into()
}

pub(crate) fn cancel() -> Command {
    BatchCommand::Cancel {
        tenant: "acme".into(),
        id: ID,
        grace: Some(10_000),
    }
    .into()
}

pub(crate) fn children() -> Command {
    let outcome = AttemptOutcome::SucceededWith {
        result: Bytes::from_static(b"rows"),
        children: vec![spec(9)],
    };
    Command::Report {
        session: SessionId(4),
        results: vec![AttemptReport {
            job: JobId(7),
            lease: LEASE,
            outcome,
        }],
        credit_total: 1,
    }
}
