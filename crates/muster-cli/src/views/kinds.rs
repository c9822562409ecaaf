//! Formats job kinds, and groups of jobs that no connected worker accepts, as text and JSON.

use muster_client::proto::RoutingProblem;
use muster_client::proto::routing_problem::Cause;
use muster_client::{KindInfo, UnroutableJobs};
use serde_json::{Value, json};

use crate::input::defaults;
use crate::output::human;
use crate::output::json::millis;
use crate::output::table;
use crate::views::jobs::explain;

pub(crate) const KINDS: [&str; 7] = ["KIND", "STATE", "AVAILABLE", "RUNNING", "MEAN RUN", "WORKERS", "NOTE"];

pub(crate) fn row(kind: &KindInfo) -> Vec<String> {
    vec![
        kind.name.clone(),
        if kind.paused { "paused" } else { "open" }.to_owned(),
        human::count(kind.available),
        human::count(kind.running),
        kind.mean_run.map_or_else(|| "-".to_owned(), human::duration),
        human::count(kind.workers),
        table::notes([human::shorten(&kind.note, 60), table::defaults(&kind.defaults)]),
    ]
}

pub(crate) fn json(kind: &KindInfo) -> Value {
    json!({
        "name": kind.name,
        "paused": kind.paused,
        "note": kind.note,
        "available": kind.available,
        "running": kind.running,
        "mean_run_ms": kind.mean_run.map(millis),
        "workers": kind.workers,
        "defaults": defaults::json(&kind.defaults),
    })
}

pub(crate) const UNROUTABLE: [&str; 8] = [
    "QUEUE",
    "KIND",
    "VERSION",
    "LABELS",
    "SLOTS",
    "JOBS",
    "OLDEST WAIT",
    "UNMET REQUIREMENT",
];

pub(crate) fn unroutable_row((group, problem): &(UnroutableJobs, Option<RoutingProblem>)) -> Vec<String> {
    vec![
        group.queue.clone(),
        group.kind.clone(),
        group.schema_version.to_string(),
        table::pairs(&group.required_labels),
        group.slots.to_string(),
        human::count(group.jobs),
        human::duration(group.oldest_wait),
        match (
            problem.as_ref().map(RoutingProblem::cause),
            explain::unmet_requirement(&group.workers),
        ) {
            (Some(Cause::OtherQueues), _) => "queue",
            (Some(_), _) => "build",
            // Release 0.3 reports no problem. Every worker has one slot, so only a rollout can have excluded the remaining workers.
            (None, "slots") if group.slots <= 1 => "build",
            (None, lacking) => lacking,
        }
        .to_owned(),
    ]
}

pub(crate) fn unroutable_json((group, problem): &(UnroutableJobs, Option<RoutingProblem>)) -> Value {
    json!({
        "queue": group.queue,
        "kind": group.kind,
        "schema_version": group.schema_version,
        "required_labels": group.required_labels,
        "slots": group.slots,
        "jobs": group.jobs,
        "oldest_wait_ms": millis(group.oldest_wait),
        "workers": explain::workers_json(&group.workers),
        "routing": problem.as_ref().map(super::routing::json),
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::time::Duration;

    use muster_client::{JobDefaults, WorkerMatch};

    use super::*;

    #[test]
    fn formats_kind_row_and_json() {
        let kind = KindInfo {
            name: "send-email".into(),
            paused: true,
            note: "it breaks".into(),
            available: 1_200,
            running: 3,
            mean_run: Some(Duration::from_millis(250)),
            workers: 4,
            defaults: JobDefaults {
                slots: Some(2),
                ..JobDefaults::default()
            },
        };
        assert_eq!(
            row(&kind).join(" | "),
            "send-email | paused | 1,200 | 3 | 250ms | 4 | it breaks; slots 2"
        );
        assert_eq!(KINDS.len(), row(&kind).len());
        assert_eq!(json(&kind)["mean_run_ms"], 250);
    }

    #[test]
    fn formats_unroutable_jobs() {
        let group = UnroutableJobs {
            queue: "media".into(),
            kind: "video".into(),
            schema_version: 2,
            required_labels: BTreeMap::from([("gpu".to_owned(), "a100".to_owned())]),
            jobs: 3,
            oldest_wait: Duration::from_secs(90),
            workers: WorkerMatch {
                open: 2,
                tenant: 2,
                queue: 1,
                ..WorkerMatch::default()
            },
            slots: 4,
        };
        let group = (group, None);
        assert_eq!(
            unroutable_row(&group).join(" | "),
            "media | video | 2 | gpu=a100 | 4 | 3 | 1m30s | kind"
        );
        assert_eq!(UNROUTABLE.len(), unroutable_row(&group).len());
        assert_eq!(unroutable_json(&group)["workers"]["queue"], 1);
    }
}
