//! Unit tests of individual rules. The property tests cover their combinations.

mod attempts;
mod clock;
mod enqueues;
mod entries;
mod estimates;
mod explain;
mod guarantees;
mod hash;
mod kinds;
mod limits;
mod lines;
mod orders;
mod patterns;
mod priorities;
mod quotas;
mod reports;
mod restore;
mod returns;
mod sessions;
mod settings;
mod shares;
mod slots;
mod system_limits;
mod timers;
mod views;

use crate::testing::*;
use crate::*;

fn enqueue(spec: JobSpec) -> Command {
    Command::Enqueue(Box::new(spec))
}

fn refused(reply: Reply) -> Refusal {
    match reply {
        Reply::Refused(refusal) => refusal,
        other => panic!("accepted: {other:?}"),
    }
}

fn keyed(id: u128, key: &str) -> JobSpec {
    JobSpec {
        idempotency_key: Some(key.into()),
        ..job(id)
    }
}

fn of(tenant: &str, spec: JobSpec) -> JobSpec {
    JobSpec {
        tenant: tenant.into(),
        ..spec
    }
}

fn in_queue(queue: &str, spec: JobSpec) -> JobSpec {
    JobSpec {
        queue: queue.into(),
        ..spec
    }
}

fn other_payload(spec: JobSpec) -> JobSpec {
    JobSpec {
        schema_version: 2,
        ..spec
    }
}
