//! Formats jobs as table rows, as detail pages, and as the lines that `job watch` prints for each change.

pub(crate) mod explain;
mod json_output;
mod steps;
pub(crate) mod timeline;

use std::fmt::Write as _;
use std::time::SystemTime;

use muster_client::{JobDetails, JobInfo, JobState, NextJob, OrderingPolicy, Origin};

pub(crate) use self::json_output::{details_json, enqueued, json};
use crate::input::backoff;
use crate::input::unique;
use crate::output::human;
use crate::output::json::rfc3339;
use crate::output::table::{ERROR_CHARS, fact, pairs};
use crate::views::events;

/// The message that is shown in place of a job's payload and result if the cluster did not return them to this caller.
pub(crate) const WITHHELD: &str = "withheld: your role cannot read payloads, or this node has no leader";

/// The maximum number of bytes of a payload or result on a detail page. `job get --payload` prints all of it.
const BLOB_BYTES: usize = 4_096;

pub(crate) const HEADINGS: [&str; 8] = [
    "ID",
    "QUEUE",
    "KIND",
    "STATE",
    "ATTEMPTS",
    "ENQUEUED",
    "NEXT/ENDED",
    "ERROR",
];

pub(crate) fn row(job: &JobInfo, now: SystemTime) -> Vec<String> {
    let at = if job.state.is_terminal() {
        job.ended_at
    } else {
        job.available_at
    };
    let stuck = if job.suspected_stuck { ", stuck?" } else { "" };
    vec![
        job.id.clone(),
        job.queue.clone(),
        job.kind.clone(),
        format!("{}{stuck}", state(job)),
        format!("{}/{}", job.attempts, job.max_attempts),
        human::relative(job.enqueued_at, now),
        human::relative(at, now),
        error(job).unwrap_or_default(),
    ]
}

/// Formats the job's state, as `blocked, suspended` if its handler is waiting for steps.
fn state(job: &JobInfo) -> String {
    let suffix = if job.is_suspended() { ", suspended" } else { "" };
    format!("{}{suffix}", job.state)
}

/// Returns the job's last error, unless the job later succeeded.
fn error(job: &JobInfo) -> Option<String> {
    let failure = job.failure.as_ref().filter(|_| job.state != JobState::Succeeded)?;
    Some(human::shorten(&failure.to_string(), ERROR_CHARS))
}

/// Formats the detail page of a job, with one field per line.
pub(crate) fn page(job: &JobInfo, now: SystemTime) -> String {
    page_with(job, None, now)
}

/// Formats a job's detail page like [`page`], and adds the details that only `job get` requests, such as who enqueued
/// it and its checkpoint.
pub(crate) fn details_page(details: &JobDetails, now: SystemTime) -> String {
    page_with(&details.job, Some(details), now)
}

fn checkpoint(details: &JobDetails) -> Option<String> {
    if let Some(key) = details.checkpoint_key() {
        return Some(encrypted(key));
    }
    let data = &details.checkpoint;
    let text = std::str::from_utf8(data).map_or_else(|_| hex::encode(data), str::to_owned);
    (!data.is_empty()).then(|| format!("{}: {}", human::size(data.len() as u64), human::shorten(&text, 200)))
}

fn page_with(job: &JobInfo, details: Option<&JobDetails>, now: SystemTime) -> String {
    let delays = details
        .map(|details| &details.backoff_list[..])
        .filter(|delays| !delays.is_empty());
    let compressed = details.and_then(|details| details.compressed_bytes);
    let recorded = details.map_or_default(|details| &details.timeline[..]);
    let count = |field: fn(&JobDetails) -> u32| {
        let count = details.map(field).filter(|count| *count > 0)?;
        Some(human::count(count.into()))
    };
    let instant = |at: Option<SystemTime>| {
        let text = rfc3339(at?)?;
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
        let compression = job
            .encoding
            .as_ref()
            .map(|compression| format!(", compressed with {compression}"));
        let compression = compression.unwrap_or_default();
        format!("{size}{of}{compression}:{}", blob(&job.payload, "--payload"))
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
        ("state", Some(state(job))),
        (
            "stuck?",
            job.suspected_stuck
                .then(|| "running more than ten times as long as is typical for its kind".to_owned()),
        ),
        ("attempts", Some(format!("{} of {}", job.attempts, job.max_attempts))),
        (
            "crashes",
            (job.crashes > 0 || job.max_crashes != 3).then(|| format!("{} of {}", job.crashes, job.max_crashes)),
        ),
        ("suspensions", count(|details| details.suspensions)),
        ("generation", count(|details| details.generation)),
        (
            "unread",
            count(|details| details.unread_signals).map(|count| format!("{count} signal(s)")),
        ),
        ("successor", details.and_then(|details| details.successor.clone())),
        ("schedule", scheduled(job)),
        ("enqueued", instant(job.enqueued_at)),
        ("enqueued by", details.and_then(|details| details.enqueued_by.clone())),
        ("available", instant(job.available_at)),
        ("started", instant(job.started_at)),
        ("ended", instant(job.ended_at)),
        ("last run", ran),
        ("progress", progress(job)),
        ("checkpoint", details.and_then(checkpoint)),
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
        (
            "steps done",
            (recorded.is_empty() && !job.steps.is_empty()).then(|| job.steps.join(", ")),
        ),
        ("unique", job.unique.as_ref().map(unique::line)),
        ("run at", instant(job.run_at)),
        (
            "backoff",
            job.backoff
                .map(backoff::show)
                .or_else(|| delays.map(backoff::show_list)),
        ),
        ("timeout", job.attempt_timeout.map(human::duration)),
        (
            "on timeout",
            details
                .filter(|details| details.fail_on_timeout)
                .map(|_| "fail".to_owned()),
        ),
        ("expires in", job.expires_in.map(human::duration)),
        ("heartbeat", job.heartbeat_timeout.map(human::duration)),
        ("workflow", job.workflow.clone()),
        ("workflow job", job.workflow_job.clone()),
        ("origin", origin(job).map(str::to_owned)),
        ("parent", job.parent.clone()),
        ("parent step", details.and_then(|details| details.parent_step.clone())),
        ("batch", job.batch.clone()),
        ("needs", job.wait_for.as_deref().map(events::named)),
        ("got event", job.event.as_ref().map(|event| format!("{:?}", event.id))),
        ("replay of", job.replay_of().map(str::to_owned)),
        ("redriven from", job.redriven_from.clone()),
        ("redriven as", job.redriven_as.clone()),
        ("group", job.group.clone()),
        ("tags", (!tags.is_empty()).then_some(tags)),
        ("on cancel", job.on_cancel_job.as_deref().map(next_job)),
        (
            "on failure",
            details.and_then(|details| details.on_failure_job.as_deref().map(next_job)),
        ),
        ("failure hook", details.and_then(enqueued_failure_hook)),
        ("metadata", (!metadata.is_empty()).then_some(metadata)),
        (
            "compressed",
            compressed.map(|bytes| format!("to {} with zstd", human::size(bytes))),
        ),
        (
            "payload",
            payload.or_else(|| job.data_withheld.then(|| WITHHELD.to_owned())),
        ),
        ("result", result),
    ];
    let mut page = String::new();
    for (name, value) in lines.into_iter().filter_map(|(name, value)| Some((name, value?))) {
        let _ = match name {
            // These fields come last and are printed verbatim, so that they can be copied.
            "payload" | "result" => writeln!(page, "{name:<14}{value}"),
            _ => writeln!(page, "{}", fact(name, value)),
        };
    }
    page.truncate(page.trim_end().len());
    page.push_str("\n\ntimeline");
    for line in timeline::lines(job) {
        let _ = write!(page, "\n  {line}");
    }
    if !recorded.is_empty() {
        page.push_str("\n\nsteps");
        for line in steps::lines(job, recorded, now) {
            let _ = write!(page, "\n  {line}");
        }
    }
    page
}

fn origin(job: &JobInfo) -> Option<&'static str> {
    match job.origin {
        Origin::Api => None,
        Origin::Cancel => Some("on-cancel or on-failure hook"),
        other => Some(other.as_str()),
    }
}

/// Returns the id of the job's `on_failure` job if the job has finished in a state that enqueues it.
fn enqueued_failure_hook(details: &JobDetails) -> Option<String> {
    let is_enqueued = match details.job.state {
        JobState::Dead | JobState::Expired => true,
        JobState::Cancelled => details.job.on_cancel.is_none(),
        _ => false,
    };
    details.on_failure.clone().filter(|_| is_enqueued)
}

/// Formats a job's `on_cancel` or `on_failure` job, such as `refund in queue mail: {"order":17}`.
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

/// Formats the job's progress, such as `300 of 1,000 rows (30%): reading`.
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
        let percent = u128::from(progress.done.min(progress.total)) * 100 / u128::from(progress.total);
        let _ = write!(text, " ({percent}%)");
    }
    match job.progress_key() {
        Some(key) => drop(write!(text, ": {}", encrypted(key))),
        None if progress.message.is_empty() => {}
        None => drop(write!(text, ": {}", human::shorten(&progress.message, ERROR_CHARS))),
    }
    Some(text)
}

/// Describes an attempt failure that the job's own error does not show: why the job was requeued, or what failed before
/// it succeeded.
pub(crate) fn last_attempt(job: &JobInfo) -> Option<String> {
    let failure = job.attempt_failure.as_ref()?;
    match job.returns {
        _ if job.state == JobState::Succeeded => Some(format!("succeeded; an earlier attempt failed: {failure}")),
        0 => None,
        1 => Some(format!("requeued: {failure}")),
        times => Some(format!("requeued {times} times in a row: {failure}")),
    }
}

/// Describes the schedule that created the job and the time for which it was scheduled. Returns `None` if no schedule
/// created it.
fn scheduled(job: &JobInfo) -> Option<String> {
    let instant = job.scheduled_for.and_then(rfc3339).unwrap_or_default();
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
    format!("encrypted with key {key}; use --keyring FILE to decrypt it")
}

/// Formats a payload or result verbatim, starting on a new line if it has several lines. Text with control characters
/// is escaped, and binary data is shown in hexadecimal.
fn blob(data: &[u8], option: &str) -> String {
    let is_control = |letter: char| letter.is_control() && !matches!(letter, '\n' | '\t');
    let is_printable = |text: &&str| !text.split("\r\n").any(|part| part.contains(is_control));
    let text = std::str::from_utf8(data).ok();
    let Some(text) = text.filter(is_printable) else {
        let shown = match text {
            Some(text) => format!("{text:?}"),
            None => hex::encode(&data[..data.len().min(BLOB_BYTES)]),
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

/// Formats a change to a job as one line for `job watch`.
pub(crate) fn change(job: &JobInfo, now: SystemTime) -> String {
    let mut line = format!("{}  {:<9}", rfc3339(now).unwrap_or_default(), job.state.as_str());
    let _ = write!(line, "  attempts {}/{}", job.attempts, job.max_attempts);
    if job.is_suspended() {
        line.push_str("  suspended");
    }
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

/// Formats a change to a job as one line that includes the job's id, queue and kind, for watching several jobs.
pub(crate) fn change_with_id(job: &JobInfo, now: SystemTime) -> String {
    let line = change(job, now);
    let (time, rest) = line.split_once("  ").unwrap_or(("", &line));
    format!("{time}  {}  {}/{}  {rest}", job.id, job.queue, job.kind)
}

#[cfg(test)]
pub(crate) mod tests {
    use std::collections::BTreeMap;
    use std::time::Duration;

    use muster_client::{Backoff, JobFailure, OnConflict, Priority, Unique, UniqueUntil};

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
    fn tags_are_shown_separately_from_metadata() {
        let pairs = [("tags", "vip, urgent"), ("trace", "7")];
        let job = JobInfo {
            metadata: pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).into(),
            ..dead_job()
        };
        let page = page(&job, at(200));
        assert!(
            page.contains("tags          vip, urgent\nmetadata      trace=7\n"),
            "{page}"
        );
    }

    #[test]
    fn describes_outcome_of_last_attempt() {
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
            Some("succeeded; an earlier attempt failed: Timeout: no answer"),
        );
        check(JobState::Scheduled, 1, Some("requeued: Timeout: no answer"));
        check(
            JobState::Available,
            7,
            Some("requeued 7 times in a row: Timeout: no answer"),
        );
    }

    #[test]
    fn formats_job_row() {
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(225);
        assert_eq!(
            row(&dead_job(), now).join(" | "),
            "0190a5d2-0000-7000-8000-000000000001 | mail | send-email | dead | 3/3 | 2m5s ago | 1m ago | Timeout: no answer"
        );
        assert_eq!(HEADINGS.len(), row(&dead_job(), now).len());
    }

    #[test]
    fn blocked_job_is_shown_as_suspended_only_if_it_has_started() {
        let mut job = JobInfo {
            state: JobState::Blocked,
            attempts: 0,
            ..dead_job()
        };
        assert_eq!(row(&job, at(225))[3], "blocked, suspended");
        assert!(change(&job, at(225)).contains("attempts 0/3  suspended"));
        job.started_at = None;
        assert_eq!(row(&job, at(225))[3], "blocked");
    }

    #[test]
    fn formats_job_page() {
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

timeline
  1970-01-01T00:01:40.000Z  accepted
  1970-01-01T00:02:45.000Z  dead";
        assert_eq!(page(&dead_job(), now), expected);
    }

    #[test]
    fn payloads_are_shown_verbatim() {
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
    fn job_that_succeeded_after_error_does_not_look_failed() {
        let mut info = dead_job();
        info.state = JobState::Succeeded;
        assert!(page(&info, at(225)).contains("\nearlier error Timeout: no answer\n"));
        assert_eq!(row(&info, at(225))[7], "");
        assert!(!change(&info, at(225)).contains("Timeout"));
    }

    #[test]
    fn formats_change_line() {
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(162);
        let mut info = dead_job();
        info.state = JobState::Retrying;
        info.available_at = Some(at(166));
        assert_eq!(
            change(&info, now),
            "1970-01-01T00:02:42.000Z  retrying   attempts 3/3  next in 4s  Timeout: no answer"
        );
    }
}
