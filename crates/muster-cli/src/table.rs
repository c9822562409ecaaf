//! Results for people: rows of the tables, and the page about one job.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::{Duration, SystemTime};

use muster_client::{
    ClusterStatus, JobDefaults, JobInfo, JobState, JobsMemory, JoinTokenInfo, MemberLevel, MembershipChange, NextJob,
    OrderingPolicy, Origin, QueueInfo, Stale, UpgradeInfo, WorkerInfo,
};

use crate::{backoff, defaults, events, human, json, story, unique};

/// Longest error text in a list.
const ERROR_CHARS: usize = 60;
/// A clock that is off by less is right, in milliseconds.
const CLOCK_OFF_MS: u64 = 1_000;
/// Why a job comes without payload and result.
pub(crate) const WITHHELD: &str = "withheld: your role may not read payloads, or this node has lost its leader";
/// Most of a payload or result on a page. `job get --payload` gives all of it.
const BLOB_BYTES: usize = 4_096;

pub(crate) const JOBS: [&str; 8] = [
    "ID",
    "QUEUE",
    "KIND",
    "STATE",
    "ATTEMPTS",
    "ENQUEUED",
    "NEXT/ENDED",
    "ERROR",
];

pub(crate) fn job(job: &JobInfo, now: SystemTime) -> Vec<String> {
    let at = if job.state.is_terminal() {
        job.ended_at
    } else {
        job.available_at
    };
    vec![
        job.id.clone(),
        job.queue.clone(),
        job.kind.clone(),
        state(job),
        format!("{}/{}", job.attempts, job.max_attempts),
        human::relative(job.enqueued_at, now),
        human::relative(at, now),
        error(job).unwrap_or_default(),
    ]
}

/// `running, stuck?` if it runs for far longer than others of its kind.
fn state(job: &JobInfo) -> String {
    let doubt = if job.suspected_stuck { ", stuck?" } else { "" };
    format!("{}{doubt}", job.state)
}

/// The last error, unless the job succeeded in spite of it.
fn error(job: &JobInfo) -> Option<String> {
    let failure = job.failure.as_ref().filter(|_| job.state != JobState::Succeeded)?;
    Some(human::shorten(&failure.to_string(), ERROR_CHARS))
}

/// All about one job, a line per fact.
pub(crate) fn job_page(job: &JobInfo, now: SystemTime) -> String {
    let instant = |at: Option<SystemTime>| {
        let text = json::rfc3339(at?)?;
        Some(format!("{text} ({})", human::relative(at, now)))
    };
    let ran = match (job.started_at, job.ended_at) {
        (Some(from), Some(to)) => to.duration_since(from).ok().map(human::duration),
        _ => None,
    };
    let payload = (!job.payload.is_empty()).then(|| {
        let of = if job.content_type.is_empty() {
            String::new()
        } else {
            format!(" of {}", job.content_type)
        };
        let size = human::size(job.payload.len() as u64);
        if let Some(key) = job.payload_key() {
            return format!("{size}, {}", encrypted(key));
        }
        let packed = job.encoding.as_ref().map(|packed| format!(", packed with {packed}"));
        let packed = packed.unwrap_or_default();
        format!("{size}{of}{packed}:{}", blob(&job.payload, "--payload"))
    });
    let payload = payload.or_else(|| {
        let size = (job.payload_stored > 0).then(|| human::size(job.payload_stored))?;
        Some(format!("{size} in the object store, not fetched"))
    });
    let result = (!job.result.is_empty()).then(|| {
        if let Some(key) = job.result_key() {
            return encrypted(key);
        }
        let shown = blob(&job.result, "--result");
        shown.strip_prefix(' ').map(str::to_owned).unwrap_or(shown)
    });
    let error = match job.state {
        JobState::Dead => "error",
        JobState::Succeeded => "earlier error",
        _ => "last error",
    };
    let tags = job.tags().join(", ");
    let others = job.metadata.iter().filter(|(key, _)| *key != "tags");
    let metadata = pairs(&others.map(|(key, value)| (key.clone(), value.clone())).collect());
    let labels = pairs(&job.required_labels);
    let preferred = pairs(&job.preferred_labels);
    let lines = [
        ("id", Some(job.id.clone())),
        ("tenant", Some(job.tenant.clone())),
        ("queue", Some(job.queue.clone())),
        ("kind", Some(format!("{} (version {})", job.kind, job.schema_version))),
        ("priority", Some(job.priority.to_string())),
        ("state", Some(job.state.to_string())),
        (
            "stuck?",
            job.suspected_stuck
                .then(|| "it runs for over ten times as long as others of its kind".to_owned()),
        ),
        ("attempts", Some(format!("{} of {}", job.attempts, job.max_attempts))),
        (
            "crashes",
            (job.crashes > 0 || job.max_crashes != 3).then(|| format!("{} of {}", job.crashes, job.max_crashes)),
        ),
        ("schedule", scheduled(job)),
        ("enqueued", instant(job.enqueued_at)),
        ("available", instant(job.available_at)),
        ("started", instant(job.started_at)),
        ("ended", instant(job.ended_at)),
        ("last run", ran),
        ("progress", progress(job)),
        ("expected end", instant(job.expected_end)),
        ("lease until", instant(job.lease_until)),
        ("deadline", instant(job.deadline)),
        (error, job.failure.as_ref().map(ToString::to_string)),
        ("last attempt", last_attempt(job)),
        ("key", job.idempotency_key.clone()),
        ("limit keys", limit_keys(job)),
        ("cost", (job.cost > 1).then(|| job.cost.to_string())),
        ("slots", (job.slots > 1).then(|| job.slots.to_string())),
        ("order", order(job)),
        ("labels", (!labels.is_empty()).then_some(labels)),
        ("preferred", (!preferred.is_empty()).then_some(preferred)),
        ("steps done", (!job.steps.is_empty()).then(|| job.steps.join(", "))),
        ("unique", job.unique.as_ref().map(unique::line)),
        ("run at", instant(job.run_at)),
        ("backoff", job.backoff.map(backoff::show)),
        ("timeout", job.attempt_timeout.map(human::duration)),
        ("expires in", job.expires_in.map(human::duration)),
        ("heartbeat", job.heartbeat_timeout.map(human::duration)),
        ("workflow", job.workflow.clone()),
        ("its name there", job.workflow_job.clone()),
        (
            "made by",
            (job.origin != Origin::Api).then(|| job.origin.as_str().to_owned()),
        ),
        ("parent", job.parent.clone().filter(|_| job.cancelled_parent.is_none())),
        ("batch", job.batch.clone()),
        ("needs", job.wait_for.as_deref().map(events::named)),
        ("got event", job.event.as_ref().map(|event| format!("{:?}", event.id))),
        ("redriven from", job.redriven_from.clone()),
        ("redriven as", job.redriven_as.clone()),
        ("group", job.group.clone()),
        ("tags", (!tags.is_empty()).then_some(tags)),
        ("on cancel", job.on_cancel_job.as_deref().map(next_job)),
        ("metadata", (!metadata.is_empty()).then_some(metadata)),
        (
            "payload",
            payload.or_else(|| job.data_withheld.then(|| WITHHELD.to_owned())),
        ),
        ("result", result),
    ];
    let mut page = String::new();
    for (name, value) in lines.into_iter().filter_map(|(name, value)| Some((name, value?))) {
        let _ = writeln!(page, "{name:<14}{value}");
    }
    page.truncate(page.trim_end().len());
    page.push_str("\n\nwhat happened");
    for line in story::lines(job) {
        let _ = write!(page, "\n  {line}");
    }
    page
}

/// `refund in queue mail: {"order":17}`.
fn next_job(next: &NextJob) -> String {
    let mut text = format!("{} in queue {}", next.kind, next.queue);
    if let Some(delay) = next.delay {
        let _ = write!(text, " after {}", human::duration(delay));
    }
    match next.payload_key() {
        Some(key) => drop(write!(text, ", {}", encrypted(key))),
        None if next.payload.is_empty() => {}
        None => drop(write!(text, ":{}", blob(&next.payload, "-o json"))),
    }
    text
}

/// `300 of 1,000 rows (30 %): reading`.
fn progress(job: &JobInfo) -> Option<String> {
    let progress = job.progress.as_ref()?;
    let mut text = human::count(progress.done);
    if progress.total > 0 {
        let _ = write!(text, " of {}", human::count(progress.total));
    }
    if !progress.unit.is_empty() {
        let _ = write!(text, " {}", human::shorten(&progress.unit, ERROR_CHARS));
    }
    if progress.total > 0 {
        let percent = u128::from(progress.done) * 100 / u128::from(progress.total);
        let _ = write!(text, " ({percent} %)");
    }
    match job.progress_key() {
        Some(key) => drop(write!(text, ": {}", encrypted(key))),
        None if progress.message.is_empty() => {}
        None => drop(write!(text, ": {}", human::shorten(&progress.message, ERROR_CHARS))),
    }
    Some(text)
}

/// What is not told by the job's own error: why it came back, or what went wrong before it succeeded.
pub(crate) fn last_attempt(job: &JobInfo) -> Option<String> {
    let failure = job.attempt_failure.as_ref()?;
    match job.returns {
        _ if job.state == JobState::Succeeded => Some(format!("succeeded; one before it failed: {failure}")),
        0 => None,
        1 => Some(format!("came back: {failure}")),
        times => Some(format!("came back, {times} times in a row: {failure}")),
    }
}

/// `gpu=a100, zone=1`.
pub(crate) fn pairs(pairs: &BTreeMap<String, String>) -> String {
    let pairs = pairs.iter().map(|(key, value)| format!("{key}={value}"));
    pairs.collect::<Vec<_>>().join(", ")
}

/// Which schedule made it, and for which instant.
fn scheduled(job: &JobInfo) -> Option<String> {
    let instant = job.scheduled_for.and_then(json::rfc3339).unwrap_or_default();
    job.schedule
        .as_ref()
        .map(|schedule| format!("{schedule} for {instant}"))
}

fn limit_keys(job: &JobInfo) -> Option<String> {
    let keys = job.limit_keys.iter().map(|(key, cost)| match cost {
        0 | 1 => key.clone(),
        cost => format!("{cost}*{key}"),
    });
    let keys = keys.collect::<Vec<_>>().join(", ");
    (!keys.is_empty()).then_some(keys)
}

fn order(job: &JobInfo) -> Option<String> {
    let strict = match job.ordering_policy {
        Some(OrderingPolicy::Strict) => ", strict",
        _ => "",
    };
    let key = job.ordering_key.as_ref()?;
    Some(format!("{key} at {}{strict}", job.sequence))
}

fn encrypted(key: &str) -> String {
    format!("encrypted with key {key}; --keyring FILE shows it")
}

/// Text as it was sent, on lines of its own if it has several. What would confuse a terminal is shown in another form.
fn blob(data: &[u8], option: &str) -> String {
    let is_control = |letter: char| letter.is_control() && !matches!(letter, '\n' | '\t');
    let harmless = |text: &&str| !text.split("\r\n").any(|part| part.contains(is_control));
    let text = std::str::from_utf8(data).ok();
    let Some(text) = text.filter(harmless) else {
        let shown = match text {
            Some(text) => format!("{text:?}"),
            None => json::hex(&data[..data.len().min(BLOB_BYTES)]),
        };
        return format!(
            " {} (muster job get {option} writes the bytes)",
            human::shorten(&shown, 400)
        );
    };
    let before = if text.trim_end().contains('\n') { "\n" } else { " " };
    if text.len() <= BLOB_BYTES {
        return format!("{before}{text}");
    }
    let begin = &text[..text.floor_char_boundary(BLOB_BYTES)];
    format!("{before}{begin}…\n(muster job get {option} writes all of it)")
}

/// A change of a job, for `job watch`.
pub(crate) fn change(job: &JobInfo, now: SystemTime) -> String {
    let mut line = format!("{}  {:<9}", json::rfc3339(now).unwrap_or_default(), job.state.as_str());
    let _ = write!(line, "  attempts {}/{}", job.attempts, job.max_attempts);
    if !job.state.is_terminal() && job.available_at.is_some_and(|at| at > now) {
        let _ = write!(line, "  next {}", human::relative(job.available_at, now));
    }
    if let Some(progress) = progress(job).filter(|_| !job.state.is_terminal()) {
        let _ = write!(line, "  {progress}");
    }
    if job.expected_end.is_some() {
        let _ = write!(line, "  ends {}", human::relative(job.expected_end, now));
    }
    if let Some(error) = error(job) {
        let _ = write!(line, "  {error}");
    }
    line
}

/// The same among changes of other jobs.
pub(crate) fn change_of(job: &JobInfo, now: SystemTime) -> String {
    let line = change(job, now);
    let (time, rest) = line.split_once("  ").unwrap_or(("", &line));
    format!("{time}  {}  {}/{}  {rest}", job.id, job.queue, job.kind)
}

pub(crate) const QUEUES: [&str; 10] = [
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

pub(crate) fn queue(queue: &QueueInfo) -> Vec<String> {
    let unroutable = match queue.unroutable {
        0 => String::new(),
        jobs => format!("{} without a worker that accepts them", human::count(jobs)),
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

/// Those that say something.
pub(crate) fn notes(notes: impl IntoIterator<Item = String>) -> String {
    let notes = notes.into_iter().filter(|note| !note.is_empty());
    notes.collect::<Vec<_>>().join("; ")
}

/// What a queue or kind gives to its jobs, as lists have it.
pub(crate) fn defaults(defaults: &JobDefaults) -> String {
    human::shorten(&defaults::text(defaults), ERROR_CHARS)
}

/// All about one queue or kind, a line per fact: its row in lists, and instead of the notes there, `more`.
pub(crate) fn settings(
    head: &[&str],
    row: Vec<String>,
    more: impl IntoIterator<Item = (&'static str, String)>,
) -> String {
    let columns = head[..head.len() - 1].iter().map(|name| name.to_lowercase());
    let more = more.into_iter().map(|(name, value)| (name.to_owned(), value));
    let lines = columns.zip(row).chain(more).filter(|(_, value)| !value.is_empty());
    let lines = lines.map(|(name, value)| format!("{name:<14}{value}"));
    lines.collect::<Vec<_>>().join("\n")
}

pub(crate) const WORKERS: [&str; 10] = [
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

pub(crate) fn worker(worker: &WorkerInfo, now: SystemTime) -> Vec<String> {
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
    // One that fetches jobs ahead takes more than it runs at once.
    let free = if worker.credits > worker.slots {
        format!("{}, {} at once", worker.credits, worker.slots)
    } else {
        format!("{} of {}", worker.credits, worker.slots)
    };
    match worker.gathers {
        0 => free,
        slots => format!("{free}, gathers {slots}"),
    }
}

/// How old a stale answer may be.
pub(crate) fn stale<T>(stale: &Stale<T>) -> String {
    let age = stale.age.map_or_else(
        || "of unknown age".to_owned(),
        |age| format!("at most {} old", human::duration(age)),
    );
    let index = human::count(stale.applied_index);
    format!("as node {} knew it, {age}: log index {index}", stale.node_id)
}

pub(crate) const TOKENS: [&str; 4] = ["NODE", "EXPIRES", "AS", "REPLACES"];

pub(crate) fn token(token: &JoinTokenInfo, now: SystemTime) -> Vec<String> {
    vec![
        token.node_id.to_string(),
        human::relative(token.expires_at, now),
        if token.learner { "learner" } else { "voter" }.to_owned(),
        token
            .replaces
            .map_or_else(|| "-".to_owned(), |node| format!("node {node}")),
    ]
}

pub(crate) const MEMBERS: [&str; 8] = ["NODE", "ROLE", "REACHABLE", "LOG", "WORKERS", "API", "PEER", "NOTE"];

pub(crate) fn members(status: &ClusterStatus) -> Vec<Vec<String>> {
    let row = |member: &muster_client::MemberInfo| {
        let matched = member
            .matched_index
            .or((member.node_id == status.node_id).then_some(status.last_log_index));
        vec![
            member.node_id.to_string(),
            member.role.to_owned(),
            match member.reachable {
                Some(true) => "yes",
                Some(false) => "no",
                None if member.node_id == status.node_id => "yes",
                None => "?",
            }
            .to_owned(),
            matched.map_or_else(|| "?".to_owned(), human::count),
            human::count(member.worker_sessions.into()),
            member.api_address.clone(),
            member.peer_address.clone(),
            match (member.drained, member.drain_note.as_str()) {
                (false, _) => String::new(),
                (true, "") => "drained".to_owned(),
                (true, note) => format!("drained: {}", human::shorten(note, 40)),
            },
        ]
    };
    status.members.iter().map(row).collect()
}

pub(crate) const LEVELS: [&str; 4] = ["NODE", "VERSION", "UNDERSTANDS", "IN FORCE"];

pub(crate) fn levels(info: &UpgradeInfo) -> Vec<Vec<String>> {
    let row = |member: &MemberLevel| {
        let (version, level) = member.understands.as_ref().map_or_else(
            || ("?".to_owned(), "not heard of lately".to_owned()),
            |(version, level)| (version.clone(), format!("levels up to {level}")),
        );
        vec![member.node_id.to_string(), version, level, info.level.to_string()]
    };
    info.members.iter().map(row).collect()
}

/// The lines above the members of `cluster status`.
pub(crate) fn status(status: &ClusterStatus) -> String {
    let mut lines = vec![
        ("cluster", status.cluster_id.clone()),
        ("leader", leader(status)),
        ("to do", without_majority(status)),
        (
            "answered by",
            format!("node {}, version {}", status.node_id, status.version),
        ),
        (
            "log",
            format!(
                "last {}, committed {}, applied {}",
                human::count(status.last_log_index),
                human::count(status.committed_index),
                human::count(status.applied_index)
            ),
        ),
        (
            "live jobs",
            format!(
                "{} scheduled, {} blocked, {} available, {} running, {} retrying",
                human::count(status.scheduled),
                human::count(status.blocked),
                human::count(status.available),
                human::count(status.running),
                human::count(status.retrying)
            ),
        ),
        ("durability", status.durability.clone()),
        ("disk", disk(status)),
        ("memory", memory(&status.memory)),
        ("clocks", clocks(status)),
    ];
    if status.storage.refilling {
        lines.push((
            "data",
            "was damaged, is being got anew from the other nodes; this node does not vote".to_owned(),
        ));
    }
    if let Some(change) = &status.change {
        lines.push(("change", under_way(change, status.joint)));
    } else if status.joint {
        lines.push((
            "change",
            "the membership is half-way; the next leader completes it".to_owned(),
        ));
    }
    if let Some(change) = &status.last_change {
        let reason = if change.reason.is_empty() {
            String::new()
        } else {
            format!(" ({})", change.reason)
        };
        lines.push(("last change", format!("{}: {}{reason}", change.change, change.outcome)));
    }
    lines.push(("next node", status.next_node_id.to_string()));
    let mut text = String::new();
    for (name, value) in lines.into_iter().filter(|(_, value)| !value.is_empty()) {
        let _ = writeln!(text, "{name:<12}{value}");
    }
    text
}

/// The way out for a cluster that has no majority; empty: it has one.
fn without_majority(status: &ClusterStatus) -> String {
    let voters = status.members.iter().filter(|member| member.role != "learner");
    let (silent, answer): (Vec<_>, Vec<_>) = voters.partition(|member| member.reachable == Some(false));
    if silent.is_empty() || silent.len() < answer.len() {
        return String::new();
    }
    let silent: Vec<_> = silent.iter().map(|member| member.node_id.to_string()).collect();
    format!(
        "start nodes {}. If their disks are gone for good, `muster cluster recover` makes a cluster of what is left",
        silent.join(", ")
    )
}

fn leader(status: &ClusterStatus) -> String {
    let Some(id) = status.leader_id else {
        return format!(
            "none known in term {}: NOTHING CAN BE WRITTEN until a majority of the nodes runs",
            status.term
        );
    };
    let voters = status.members.iter().filter(|member| member.role != "learner");
    let (answer, silent): (Vec<_>, Vec<_>) = voters.partition(|member| member.reachable != Some(false));
    let warning = if silent.len() >= answer.len() {
        ": NO MAJORITY ANSWERS, nothing can be written"
    } else {
        ""
    };
    format!("node {id} in term {}{warning}", status.term)
}

fn disk(status: &ClusterStatus) -> String {
    let storage = &status.storage;
    format!(
        "{} free of node {}, {} in reserve{}",
        human::size(storage.disk_free_bytes),
        status.node_id,
        human::size(storage.disk_reserve_bytes),
        match storage.room {
            "low" => ": NEARLY FULL",
            "out" => ": FULL, it accepts no entries",
            _ => "",
        }
    )
}

/// Which clocks are off, and whether the cluster's time is.
fn clocks(status: &ClusterStatus) -> String {
    let off = |what: String, ahead: Option<i64>| {
        let ahead = ahead.filter(|ahead| ahead.unsigned_abs() >= CLOCK_OFF_MS)?;
        let by = human::duration(Duration::from_millis(ahead.unsigned_abs()));
        Some(format!("{what} is {by} {}", if ahead > 0 { "AHEAD" } else { "BEHIND" }))
    };
    let clocks = status.members.iter();
    let mut lines: Vec<String> = clocks
        .filter_map(|member| off(format!("that of node {}", member.node_id), member.clock_ahead_ms))
        .collect();
    lines.extend(off("the cluster's time".to_owned(), status.time_ahead_ms));
    match (lines.is_empty(), status.time_ahead_ms) {
        (false, _) => lines.join(", "),
        (true, Some(_)) => "agree".to_owned(),
        (true, None) => "not known: the nodes have not heard of each other yet".to_owned(),
    }
}

/// What live jobs take of memory.
fn memory(memory: &JobsMemory) -> String {
    let JobsMemory {
        used_bytes,
        limit_bytes,
    } = *memory;
    if limit_bytes == 0 {
        return format!("{} of live jobs, not bounded", human::size(used_bytes));
    }
    let part = u128::from(used_bytes) * 100 / u128::from(limit_bytes);
    format!(
        "{} of {} for live jobs, {part}%{}",
        human::size(used_bytes),
        human::size(limit_bytes),
        match part {
            100.. => ": FULL, new jobs are refused",
            80.. => ": NEARLY FULL, the greediest tenants are refused",
            _ => "",
        }
    )
}

fn under_way(change: &MembershipChange, joint: bool) -> String {
    let mut text = format!("{}: {}", change.change, change.outcome);
    if !change.stage.is_empty() {
        let _ = write!(text, ", {}", change.stage);
    }
    if joint {
        text.push_str(", half-way");
    }
    text
}

#[cfg(test)]
pub(crate) mod tests {
    use std::time::Duration;

    use muster_client::{Backoff, JobFailure, MemberInfo, OnConflict, Priority, Unique, UniqueUntil};

    use super::*;

    pub(crate) fn at(s: u64) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_secs(s)
    }

    pub(crate) fn dead_job() -> JobInfo {
        JobInfo {
            id: "0190a5d2-0000-7000-8000-000000000001".into(),
            tenant: "docs".into(),
            queue: "mail".into(),
            kind: "send-email".into(),
            schema_version: 1,
            payload: br#"{"to":"ada"}"#.to_vec().into(),
            payload_stored: 0,
            data_withheld: false,
            content_type: "application/json".into(),
            encoding: None,
            priority: Priority::Normal,
            state: JobState::Dead,
            enqueued_at: Some(at(100)),
            available_at: Some(at(100)),
            started_at: Some(at(160)),
            ended_at: Some(at(165)),
            attempts: 3,
            max_attempts: 3,
            crashes: 0,
            max_crashes: 3,
            failure: Some(JobFailure {
                class: "Timeout".into(),
                message: "no answer".into(),
            }),
            result: Vec::new().into(),
            redriven_from: None,
            redriven_as: None,
            group: None,
            idempotency_key: Some("order-17".into()),
            metadata: BTreeMap::new(),
            changed_index: 42,
            limit_keys: BTreeMap::from([("api".to_owned(), 1), ("disk".to_owned(), 3)]),
            cost: 1,
            ordering_key: Some("account:7".into()),
            ordering_policy: Some(OrderingPolicy::Strict),
            sequence: 77,
            required_labels: BTreeMap::from([("gpu".to_owned(), "a100".to_owned())]),
            preferred_labels: BTreeMap::from([("zone".to_owned(), "eu".to_owned())]),
            slots: 4,
            attempt_failure: None,
            returns: 0,
            progress: None,
            expected_end: None,
            attempt_history: Vec::new(),
            attempts_left_out: 0,
            cancel_asked: false,
            cancel_until: None,
            cancel_outcome: None,
            on_cancel: None,
            on_cancel_job: None,
            cancelled_parent: None,
            workflow: None,
            workflow_job: None,
            origin: Origin::Api,
            parent: None,
            batch: None,
            wait_for: None,
            event: None,
            steps: Vec::new(),
            backoff: Some(Backoff::Linear {
                base: Duration::from_secs(2),
                cap: Duration::from_secs(90),
            }),
            attempt_timeout: Some(Duration::from_mins(10)),
            expires_in: None,
            run_at: Some(at(90)),
            unique: Some(Unique {
                key: "user:17".into(),
                until: UniqueUntil::Started,
                on_conflict: OnConflict::Debounce,
            }),
            schedule: None,
            scheduled_for: None,
            heartbeat_timeout: None,
            deadline: None,
            suspected_stuck: false,
            lease_until: None,
        }
    }

    #[test]
    fn tags_have_a_line_of_their_own() {
        let pairs = [("tags", "vip, urgent"), ("trace", "7")];
        let job = JobInfo {
            metadata: pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).into(),
            ..dead_job()
        };
        let page = job_page(&job, at(200));
        assert!(
            page.contains("tags          vip, urgent\nmetadata      trace=7\n"),
            "{page}"
        );
    }

    #[test]
    fn a_queue_or_kind_with_its_settings() {
        let row = ["mail", "open", "in short"].map(str::to_owned).to_vec();
        let more = [("note", String::new()), ("defaults", "slots 2".to_owned())];
        let page = settings(&["QUEUE", "STATE", "NOTE"], row, more);
        assert_eq!(page, "queue         mail\nstate         open\ndefaults      slots 2");
    }

    #[test]
    fn what_the_last_attempt_came_to() {
        let check = |state, returns, expected: Option<&str>| {
            let job = JobInfo {
                state,
                returns,
                attempt_failure: dead_job().failure,
                ..dead_job()
            };
            assert_eq!(last_attempt(&job).as_deref(), expected);
        };
        check(JobState::Dead, 0, None);
        check(
            JobState::Succeeded,
            2,
            Some("succeeded; one before it failed: Timeout: no answer"),
        );
        check(JobState::Scheduled, 1, Some("came back: Timeout: no answer"));
        check(
            JobState::Available,
            7,
            Some("came back, 7 times in a row: Timeout: no answer"),
        );
    }

    #[test]
    fn a_job_in_a_list() {
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(225);
        assert_eq!(
            job(&dead_job(), now).join(" | "),
            "0190a5d2-0000-7000-8000-000000000001 | mail | send-email | dead | 3/3 | 2m5s ago | 1m ago | Timeout: no answer"
        );
        assert_eq!(JOBS.len(), job(&dead_job(), now).len());
    }

    #[test]
    fn memory_that_runs_out_is_said() {
        let say = |used_bytes, limit_bytes| {
            memory(&JobsMemory {
                used_bytes,
                limit_bytes,
            })
        };
        assert_eq!(say(512, 0), "512 B of live jobs, not bounded");
        assert_eq!(say(1 << 30, 4 << 30), "1 GiB of 4 GiB for live jobs, 25%");
        assert!(say(82, 100).ends_with("82%: NEARLY FULL, the greediest tenants are refused"));
        assert!(say(100, 100).ends_with("100%: FULL, new jobs are refused"));
    }

    #[test]
    fn a_job_on_its_page() {
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(225);
        let expected = "\
id            0190a5d2-0000-7000-8000-000000000001
tenant        docs
queue         mail
kind          send-email (version 1)
priority      normal
state         dead
attempts      3 of 3
enqueued      1970-01-01T00:01:40.000Z (2m5s ago)
available     1970-01-01T00:01:40.000Z (2m5s ago)
started       1970-01-01T00:02:40.000Z (1m5s ago)
ended         1970-01-01T00:02:45.000Z (1m ago)
last run      5s
error         Timeout: no answer
key           order-17
limit keys    api, 3*disk
slots         4
order         account:7 at 77, strict
labels        gpu=a100
preferred     zone=eu
unique        user:17 until started, on conflict debounce
run at        1970-01-01T00:01:30.000Z (2m15s ago)
backoff       linear:2s:1m30s
timeout       10m
payload       12 B of application/json: {\"to\":\"ada\"}

what happened
  1970-01-01T00:01:40.000Z  accepted
  1970-01-01T00:02:45.000Z  dead";
        assert_eq!(job_page(&dead_job(), now), expected);
    }

    #[test]
    fn payloads_are_shown_as_they_were_sent() {
        let check = |data: &[u8], expected: &str| assert_eq!(blob(data, "--payload"), expected);
        let sent = r#"{"price": 12.10, "id":9007199254740993123, "b":1, "a":1, "a":2}"#;
        check(sent.as_bytes(), &format!(" {sent}"));
        check(b"{\r\n\t\"a\": 1\r\n}", "\n{\r\n\t\"a\": 1\r\n}");
        check(
            b"red \x1b[31m",
            r#" "red \u{1b}[31m" (muster job get --payload writes the bytes)"#,
        );
        check(&[0xff, 0], " ff00 (muster job get --payload writes the bytes)");
        let long = "é".repeat(3_000);
        let shown = blob(long.as_bytes(), "--result");
        assert!(shown.starts_with(" éé") && shown.ends_with("é…\n(muster job get --result writes all of it)"));
    }

    #[test]
    fn a_job_that_succeeded_after_an_error_does_not_look_failed() {
        let mut info = dead_job();
        info.state = JobState::Succeeded;
        assert!(job_page(&info, at(225)).contains("\nearlier error Timeout: no answer\n"));
        assert_eq!(job(&info, at(225))[7], "");
        assert!(!change(&info, at(225)).contains("Timeout"));
    }

    #[test]
    fn a_change_while_watching() {
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(162);
        let mut info = dead_job();
        info.state = JobState::Retrying;
        info.available_at = Some(at(166));
        assert_eq!(
            change(&info, now),
            "1970-01-01T00:02:42.000Z  retrying   attempts 3/3  next in 4s  Timeout: no answer"
        );
    }

    #[test]
    fn a_change_under_way_is_told() {
        let status_with = |stage: &str, joint| ClusterStatus {
            change: Some(MembershipChange {
                change: "add node 4".into(),
                outcome: "under way",
                stage: stage.into(),
                ..MembershipChange::default()
            }),
            joint,
            ..ClusterStatus::default()
        };
        let text = status(&status_with(
            "waiting for node 4 to catch up, 120 entries are missing",
            false,
        ));
        assert!(
            text.contains(
                "change      add node 4: under way, waiting for node 4 to catch up, 120 entries are missing\n"
            ),
            "{text}"
        );
        assert!(status(&status_with("", true)).contains("add node 4: under way, half-way\n"));
    }

    #[test]
    fn a_cluster_without_a_majority_says_what_to_do() {
        let status_with = |silent: &[u64]| ClusterStatus {
            members: (1..=3)
                .map(|node_id| MemberInfo {
                    node_id,
                    role: "follower",
                    reachable: Some(!silent.contains(&node_id)),
                    ..MemberInfo::default()
                })
                .collect(),
            ..ClusterStatus::default()
        };
        let text = status(&status_with(&[2, 3]));
        assert!(
            text.contains("to do       start nodes 2, 3.") && text.contains("muster cluster recover"),
            "{text}"
        );
        assert!(!status(&status_with(&[3])).contains("to do"));
    }

    #[test]
    fn clocks_that_are_off_are_named() {
        let check = |cluster: Option<i64>, nodes: [Option<i64>; 2], expected: &str| {
            let member = |(node_id, clock_ahead_ms)| MemberInfo {
                node_id,
                clock_ahead_ms,
                ..MemberInfo::default()
            };
            let text = status(&ClusterStatus {
                members: (1..).zip(nodes).map(member).collect(),
                time_ahead_ms: cluster,
                ..ClusterStatus::default()
            });
            assert!(text.contains(&format!("clocks      {expected}\n")), "{text}");
        };
        check(Some(0), [Some(0), Some(-999)], "agree");
        check(
            None,
            [None, None],
            "not known: the nodes have not heard of each other yet",
        );
        check(
            Some(90_000),
            [Some(-3_600_000), None],
            "that of node 1 is 1h BEHIND, the cluster's time is 1m30s AHEAD",
        );
    }

    #[test]
    fn members_as_the_leader_sees_them() {
        let member = |node_id, role, matched_index, reachable| MemberInfo {
            node_id,
            role,
            matched_index,
            reachable,
            api_address: format!("127.0.0.1:700{node_id}"),
            peer_address: format!("127.0.0.1:710{node_id}"),
            worker_sessions: 3,
            clock_ahead_ms: None,
            drained: node_id == 2,
            drain_note: if node_id == 2 {
                "new disk".to_owned()
            } else {
                String::new()
            },
        };
        let status = ClusterStatus {
            node_id: 1,
            last_log_index: 1_500,
            members: vec![
                member(1, "leader", None, None),
                member(2, "follower", Some(1_499), Some(false)),
            ],
            ..ClusterStatus::default()
        };
        let rows = members(&status);
        assert_eq!(rows[0].join(" "), "1 leader yes 1,500 3 127.0.0.1:7001 127.0.0.1:7101 ");
        assert_eq!(
            rows[1].join(" "),
            "2 follower no 1,499 3 127.0.0.1:7002 127.0.0.1:7102 drained: new disk"
        );
        assert_eq!(MEMBERS.len(), rows[0].len());
    }
}
