//! Formats workers as text and JSON.

use std::time::SystemTime;

use muster_client::{WorkerDetails, WorkerInfo};
use serde_json::{Value, json};

use crate::output::human;
use crate::output::json::instant;
use crate::views::abandoned;

const HEADINGS: [&str; 10] = [
    "WORKER",
    "NODE",
    "TENANTS",
    "QUEUES",
    "KINDS",
    "RUNNING",
    "FREE",
    "STATE",
    "CONNECTED",
    "SESSION",
];

/// Returns the headings and rows of the list of workers. The column `ABANDONED` is present only if a worker has
/// abandoned attempts.
pub(crate) fn table(workers: &[WorkerDetails], now: SystemTime) -> (Vec<&'static str>, Vec<Vec<String>>) {
    let has_abandoned = workers.iter().any(|details| !details.abandoned.is_empty());
    let mut headings = HEADINGS.to_vec();
    headings.extend(has_abandoned.then_some("ABANDONED"));
    let cells = |details: &WorkerDetails| {
        let mut cells = row(&details.worker, now);
        cells.extend(has_abandoned.then(|| abandoned::list(&details.abandoned)));
        cells
    };
    (headings, workers.iter().map(cells).collect())
}

fn row(worker: &WorkerInfo, now: SystemTime) -> Vec<String> {
    let list = |names: &[String]| {
        if names.is_empty() {
            "all".to_owned()
        } else {
            names.join(",")
        }
    };
    vec![
        worker.name.clone(),
        worker.node_id.to_string(),
        list(&worker.tenants),
        list(&worker.queues),
        human::shorten(&list(&worker.kinds), 40),
        worker.running.to_string(),
        free_slots(worker),
        match (worker.drained, worker.quiet) {
            (true, _) => "drained",
            (false, true) => "quiet",
            (false, false) => "open",
        }
        .to_owned(),
        human::relative(worker.opened_at, now),
        worker.session_id.clone(),
    ]
}

fn free_slots(worker: &WorkerInfo) -> String {
    // A worker that prefetches jobs can request more jobs (credits) than it has slots.
    let free = if worker.credits > worker.slots {
        format!("{}, {} at once", worker.credits, worker.slots)
    } else {
        format!("{} of {}", worker.credits, worker.slots)
    };
    match worker.gathers {
        0 => free,
        slots => format!("{free}, reserving {slots}"),
    }
}

pub(crate) fn json(details: &WorkerDetails) -> Value {
    let worker = &details.worker;
    json!({
        "session_id": worker.session_id,
        "name": worker.name,
        "node_id": worker.node_id,
        "tenants": worker.tenants,
        "queues": worker.queues,
        "kinds": worker.kinds,
        "labels": worker.labels,
        "opened_at": instant(worker.opened_at),
        "running": worker.running,
        "credits": worker.credits,
        "quiet": worker.quiet,
        "slots": worker.slots,
        "gathers": worker.gathers,
        "drained": worker.drained,
        "abandoned": abandoned::json(&details.abandoned),
    })
}
