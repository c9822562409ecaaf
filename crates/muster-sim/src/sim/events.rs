//! Simulated event calls, including concurrent rule changes, duplicate events and waiting jobs.

use muster_core::{EventCommand, EventRule, EventWait, JobId, JobSpec, NewEvent};

use crate::history::OperationKind;
use crate::sim::calls::{Call, TENANTS, enqueue, name, new_id, other, plain};
use crate::sim::rng::Rng;
use crate::sim::world::World;

const EVENTS: [&str; 4] = ["paid", "paid", "paid", "shipped"];
const KEYS: [&str; 2] = ["order-1", "order-2"];
const RULES: [&str; 4] = ["bill", "count", "mail", "pack"];

pub(super) fn call(rng: &mut Rng) -> Call {
    // Few tenants, so that calls meet.
    let tenant = rng.pick(&TENANTS[1..3]);
    let (event, key, rule) = (name(rng.pick(&EVENTS)), name(rng.pick(&KEYS)), rng.pick(&RULES));
    let mut job = plain(tenant, new_id(rng));
    match rng.below(20) {
        0 => other(
            OperationKind::SetEventRule,
            rule,
            EventCommand::DeleteRule {
                tenant: name(tenant),
                name: name(rule),
            }
            .into(),
        ),
        1..6 => {
            let filter = rng.percent(40).then(|| (name("zone"), name(rng.pick(&["eu-*", "us"]))));
            let new = EventRule {
                name: name(rule),
                event,
                filter: filter.into_iter().collect(),
                job: plain(tenant, JobId(0)),
            };
            other(OperationKind::SetEventRule, rule, EventCommand::SetRule(new).into())
        }
        6..10 => {
            let wait = EventWait {
                name: event,
                key,
                timeout: 1_000,
                run_on_timeout: true,
                ..EventWait::default()
            };
            job.extras.get_or_insert_default().wait = Some(Box::new(wait));
            enqueue(job)
        }
        _ => {
            let id = format!("{tenant}-{event}-{}", rng.below(40));
            (job.kind, job.seed) = (event, rng.word());
            job.metadata = vec![(name("zone"), name(rng.pick(&["eu-1", "us"])))];
            let event = NewEvent::new(name(&id), key, rng.pick(&[0, 50]), job);
            other(OperationKind::Publish, id, EventCommand::Publish(event).into())
        }
    }
}

impl World<'_> {
    /// Searches the history for an event, as far as the core may have forgotten it: for the rest the core is to answer itself.
    pub(super) fn was_published(&self, leader: usize, call: &mut JobSpec) -> bool {
        call.history_searched = self.nodes[leader].core.meta().ended_floor;
        let mut forgotten = self
            .merged
            .values()
            .filter(|row| row.changed_index <= call.history_searched);
        forgotten.any(|row| row.spec.idempotency_key == call.idempotency_key)
    }
}
