//! Formats queues as text and JSON.

use muster_client::QueueInfo;
use serde_json::{Value, json};

use crate::output::human;
use crate::output::json::millis;
use crate::output::table::{defaults, notes};

pub(crate) const HEADINGS: [&str; 10] = [
    "QUEUE",
    "STATE",
    "WEIGHT",
    "SCHEDULED",
    "BLOCKED",
    "AVAILABLE",
    "RUNNING",
    "RETRYING",
    "OLDEST WAIT",
    "NOTE",
];

pub(crate) fn row(queue: &QueueInfo) -> Vec<String> {
    let unroutable = match queue.unroutable {
        0 => String::new(),
        jobs => format!("{} job(s) with no matching worker", human::count(jobs)),
    };
    vec![
        queue.name.clone(),
        if queue.paused { "paused" } else { "open" }.to_owned(),
        queue.weight.map_or_else(|| "-".to_owned(), |weight| weight.to_string()),
        human::count(queue.scheduled),
        human::count(queue.blocked),
        human::count(queue.available),
        human::count(queue.running),
        human::count(queue.retrying),
        queue.oldest_wait.map_or_else(|| "-".to_owned(), human::duration),
        notes([queue.note.clone(), unroutable, defaults(&queue.defaults)]),
    ]
}

pub(crate) fn json(queue: &QueueInfo) -> Value {
    json!({
        "name": queue.name,
        "paused": queue.paused,
        "note": queue.note,
        "scheduled": queue.scheduled,
        "blocked": queue.blocked,
        "available": queue.available,
        "running": queue.running,
        "retrying": queue.retrying,
        "oldest_wait_ms": queue.oldest_wait.map(millis),
        "unroutable": queue.unroutable,
        "weight": queue.weight,
        "defaults": crate::input::defaults::json(&queue.defaults),
    })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use muster_client::JobDefaults;

    use super::*;

    #[test]
    fn formats_queue_as_json() {
        let info = QueueInfo {
            name: "mail".into(),
            paused: true,
            note: "migration".into(),
            scheduled: 1,
            blocked: 5,
            available: 2,
            running: 3,
            retrying: 4,
            oldest_wait: Some(Duration::from_millis(2_500)),
            unroutable: 0,
            weight: Some(40),
            defaults: JobDefaults::default(),
        };
        assert_eq!(
            json(&info).to_string(),
            r#"{"available":2,"blocked":5,"defaults":null,"name":"mail","note":"migration","oldest_wait_ms":2500,"paused":true,"retrying":4,"running":3,"scheduled":1,"unroutable":0,"weight":40}"#
        );
    }
}
