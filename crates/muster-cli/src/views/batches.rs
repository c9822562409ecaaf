//! Formats batches as list rows and detail pages.

use std::time::SystemTime;

use muster_client::{BatchCallback, BatchInfo, BatchState};

use crate::output::human;
use crate::output::json;

pub(crate) const HEADINGS: [&str; 8] = [
    "ID",
    "NAME",
    "STATE",
    "JOBS",
    "FINISHED",
    "FAILED",
    "OPENED",
    "FINISH TIME",
];

pub(crate) fn row(batch: &BatchInfo, now: SystemTime) -> Vec<String> {
    vec![
        batch.id.clone(),
        human::shorten(&batch.name, 40),
        batch.state.as_str().to_owned(),
        human::count(batch.jobs),
        percent(batch),
        human::count(batch.dead + batch.expired),
        human::relative(batch.created_at, now),
        human::relative(batch.ended_at.or(batch.expected_end), now),
    ]
}

/// Formats the percentage of finished jobs. It is rounded down, so 100% means that no job is pending.
fn percent(batch: &BatchInfo) -> String {
    let percent = (batch.jobs.saturating_sub(batch.pending) * 100).checked_div(batch.jobs);
    percent.map_or_else(|| "-".to_owned(), |percent| format!("{percent}%"))
}

/// Formats the batch's job counts by state, on one line.
pub(crate) fn progress(batch: &BatchInfo) -> String {
    if batch.jobs == 0 {
        return "no jobs".to_owned();
    }
    let counts = [
        ("succeeded", batch.succeeded),
        ("dead", batch.dead),
        ("expired", batch.expired),
        ("cancelled", batch.cancelled),
        ("pending", batch.pending),
    ];
    let counts = counts.iter().filter(|(_, count)| *count > 0);
    let counts: Vec<_> = counts
        .map(|(what, count)| format!("{} {what}", human::count(*count)))
        .collect();
    format!(
        "{} of {}: {}",
        percent(batch),
        human::count(batch.jobs),
        counts.join(", ")
    )
}

/// Returns advice if a batch needs the operator to act: to seal it or its nested batches, or to retry its failed jobs.
pub(crate) fn advice(batch: &BatchInfo) -> Option<String> {
    let id = &batch.id;
    match batch.state {
        BatchState::Open => Some(format!(
            "the batch cannot finish until you run `muster batch seal {id}`"
        )),
        BatchState::Running if batch.pending == 0 && batch.pending_batches > 0 => Some(format!(
            "seal the open nested batches, which `muster batch list --within {id}` shows"
        )),
        BatchState::Failed => Some(format!(
            "list the failures with `muster batch jobs {id} --failed`, then run `muster batch retry {id}`"
        )),
        _ => None,
    }
}

/// Formats the details of a batch. If there is a `retry_obstacle`, it replaces the advice to retry the batch.
pub(crate) fn page(batch: &BatchInfo, retry_obstacle: Option<&str>, now: SystemTime) -> String {
    let no_retry = retry_obstacle.map(|obstacle| format!("the batch cannot be retried: {obstacle}"));
    let instant = |at: Option<SystemTime>| Some(format!("{} ({})", json::rfc3339(at?)?, human::relative(at, now)));
    let callback = |callback: &BatchCallback| match &callback.job {
        Some(job) => format!("{}, job {job}", callback.kind),
        None => format!("{}, not triggered", callback.kind),
    };
    let some = |count: u64| (count > 0).then(|| human::count(count));
    let lines = [
        ("batch", Some(batch.id.clone())),
        (
            "name",
            Some(human::shorten(&batch.name, 128)).filter(|name| !name.is_empty()),
        ),
        ("within", batch.parent.clone()),
        ("state", Some(batch.state.as_str().to_owned())),
        ("progress", Some(progress(batch))),
        ("retried", some(batch.retried)),
        ("sub-batches", some(batch.pending_batches.into())),
        ("opened", instant(batch.created_at)),
        ("expected end", instant(batch.expected_end)),
        ("ended", instant(batch.ended_at)),
        ("on success", batch.on_success.as_ref().map(callback)),
        ("on complete", batch.on_complete.as_ref().map(callback)),
        ("on failure", batch.on_failure.as_ref().map(callback)),
        ("next", no_retry.or_else(|| advice(batch))),
    ];
    let lines = lines
        .into_iter()
        .filter_map(|(name, value)| Some(crate::output::table::fact(name, value?)));
    lines.collect::<Vec<_>>().join("\n")
}
