//! Formats a job's timeline: its attempts and log lines in chronological order.

use std::fmt::Write as _;
use std::time::SystemTime;

use muster_client::{AttemptEnd, AttemptInfo, CancelOutcome, JobInfo, JobState, LogLine};
use serde_json::{Value, json};

use crate::output::human;
use crate::output::json::{instant, rfc3339};

/// The maximum length of an attempt's error message in a job's timeline, in characters.
const ERROR_CHARS: usize = 200;
/// The number of log lines per attempt on a job's detail page. `muster job logs` shows all of them.
const LOG_LINES: usize = 5;

/// Returns one timestamped line for each event in the job's lifetime.
pub(crate) fn lines(job: &JobInfo) -> Vec<String> {
    let mut entries = Vec::new();
    let mut add_entry = |at: Option<SystemTime>, text: String| {
        entries.push(format!(
            "{}  {text}",
            at.and_then(rfc3339).unwrap_or_else(|| " ".repeat(24))
        ));
    };
    let origin = match (&job.redriven_from, &job.cancelled_parent) {
        (Some(dead), _) => format!(", as a redrive of {dead}"),
        (None, Some(parent)) => format!(", because {parent} did not succeed"),
        (None, None) => job
            .replay_of()
            .map_or_default(|original| format!(", as a replay of {original}")),
    };
    add_entry(job.enqueued_at, format!("accepted{origin}"));
    let mut since = job.enqueued_at;
    // Suspensions are dropped from anywhere in the history, and other attempts only after the first one.
    let has_gaps_anywhere = job.attempts_left_out > 0 && has_suspended(job);
    if has_gaps_anywhere {
        let count = human::count(job.attempts_left_out.into());
        add_entry(
            None,
            format!("{count} attempts between the following ones are not shown"),
        );
    }
    for (position, attempt) in job.attempt_history.iter().enumerate() {
        if has_gaps_anywhere && position > 0 {
            since = None;
        } else if position == 1 && job.attempts_left_out > 0 {
            add_entry(
                None,
                format!("{} more attempts", human::count(job.attempts_left_out.into())),
            );
            since = None;
        }
        add_entry(attempt.started_at, line(job, position, since));
        let more = attempt.log.len().saturating_sub(LOG_LINES);
        let earlier = attempt.log_left_out + more as u64;
        if earlier > 0 {
            let hint = if more > 0 { "; see muster job logs for more" } else { "" };
            add_entry(None, format!("  {}{hint}", omitted_lines(earlier)));
        }
        for line in &attempt.log[more..] {
            add_entry(line.at, format!("  {}", log_text(line)));
        }
        since = attempt.ended_at;
    }
    if job.state.is_terminal() {
        add_entry(job.ended_at, end(job));
    } else if let Some(until) = job.cancel_until {
        add_entry(
            Some(until),
            "the lease will be revoked because the job was cancelled".to_owned(),
        );
    }
    entries
}

fn has_suspended(job: &JobInfo) -> bool {
    job.attempt_history.iter().any(|attempt| attempt.suspended)
}

/// Names the entry at `position` of the job's history. The runs of a durable function share an attempt number until one
/// fails, so they are numbered separately, as in `run 3 (attempt 1)`.
fn title(job: &JobInfo, position: usize) -> String {
    let attempt = job.attempt_history[position].number;
    let mut earlier = job.attempt_history.iter().rev().skip(1);
    let has_continued = earlier.any(|attempt| attempt.end == Some(AttemptEnd::Succeeded));
    if !has_suspended(job) && !has_continued {
        return format!("attempt {attempt}");
    }
    // If runs are missing from the history, only the number of the last run is known.
    if job.attempts_left_out > 0 && position + 1 < job.attempt_history.len() {
        return format!("earlier run (attempt {attempt})");
    }
    let run = position + 1 + job.attempts_left_out as usize;
    format!("run {run} (attempt {attempt})")
}

/// Formats an attempt, such as `attempt 2, after 5s, by worker mailer-1 on node 2: failed after 3s: Timeout: no
/// answer`.
fn line(job: &JobInfo, position: usize, since: Option<SystemTime>) -> String {
    let attempt = &job.attempt_history[position];
    let mut line = title(job, position);
    let waited = since.and_then(|since| attempt.started_at?.duration_since(since).ok());
    if let Some(waited) = waited.filter(|waited| waited.as_millis() > 0) {
        let _ = write!(line, ", after {}", human::duration(waited));
    }
    if let Some(worker) = &attempt.worker {
        let _ = write!(line, ", by worker {worker}");
    }
    if let Some(build) = &attempt.build {
        let _ = write!(line, " (build {build})");
    }
    if let Some(node) = attempt.node_id {
        let _ = write!(line, " on node {node}");
    }
    let ran = attempt.started_at.zip(attempt.ended_at);
    let ran = ran.and_then(|(from, to)| to.duration_since(from).ok());
    let end = match attempt.end {
        None => "runs",
        Some(AttemptEnd::Succeeded) if position + 1 < job.attempt_history.len() => "continued with a new payload",
        Some(AttemptEnd::Succeeded) => "succeeded",
        Some(AttemptEnd::Failed) => "failed",
        Some(AttemptEnd::TimedOut) => "timed out",
        Some(AttemptEnd::Crashed) if attempt.failure.is_some() => "lost",
        Some(AttemptEnd::Crashed) => "worker crashed or lost its connection",
        Some(AttemptEnd::HandedBack) => "returned by the worker",
        Some(AttemptEnd::Snoozed) if attempt.suspended => "suspended",
        Some(AttemptEnd::Snoozed) => "snoozed by the handler",
        Some(AttemptEnd::Throttled) => "throttled by an external service",
        Some(AttemptEnd::Cancelled) => "stopped on cancellation",
        Some(AttemptEnd::GraceOver) => "ignored the cancellation and lost its lease",
        Some(AttemptEnd::WorkerLeft) => "lease ended without a report",
        Some(_) => "ended",
    };
    let _ = write!(line, ": {end}");
    if let Some(ran) = ran {
        let _ = write!(line, " after {}", human::duration(ran));
    }
    if let Some(failure) = &attempt.failure {
        let _ = write!(line, ": {}", human::shorten(&failure.to_string(), ERROR_CHARS));
    }
    line
}

fn end(job: &JobInfo) -> String {
    let mut end = job.state.to_string();
    match job.cancel_outcome {
        Some(CancelOutcome::Succeeded) => end.push_str(", despite a cancellation request"),
        Some(CancelOutcome::Unknown) => end.push_str("; the outcome of the last attempt is unknown"),
        _ => {}
    }
    if let Some(next) = job.on_cancel.as_ref().filter(|_| job.state == JobState::Cancelled) {
        let _ = write!(end, "; enqueued on-cancel job {next}");
    }
    if let Some(new_job) = &job.redriven_as {
        let _ = write!(end, "; redriven as {new_job}");
    }
    end
}

/// Formats a placeholder for log lines that are not shown, such as `(3 lines omitted)`.
pub(crate) fn omitted_lines(lines: u64) -> String {
    let plural = if lines == 1 { "" } else { "s" };
    format!("({} line{plural} omitted)", human::count(lines))
}

/// Formats a line that a handler logged, with control characters escaped.
pub(crate) fn log_text(line: &LogLine) -> String {
    if let Some(key) = line.key() {
        return format!("encrypted with key {key}");
    }
    muster_print::escape_line(&line.text).into_owned()
}

/// Formats a log line as JSON.
pub(crate) fn log_line(line: &LogLine) -> Value {
    match line.key() {
        Some(key) => json!({ "at": instant(line.at), "encrypted_with": key }),
        None => json!({ "at": instant(line.at), "text": line.text }),
    }
}

/// Formats the job's attempts as JSON.
pub(crate) fn attempts(job: &JobInfo) -> Value {
    let attempt = |attempt: &AttemptInfo| {
        json!({
            "number": attempt.number,
            "fence": attempt.fence,
            "worker": attempt.worker,
            "build": attempt.build,
            "node_id": attempt.node_id,
            "started_at": instant(attempt.started_at),
            "ended_at": instant(attempt.ended_at),
            "end": attempt.end.map(AttemptEnd::as_str),
            "suspended": attempt.suspended,
            "error": attempt.failure.as_ref().map(|failure| json!({
                "class": failure.class,
                "message": failure.message,
            })),
            "log": attempt.log.iter().map(log_line).collect::<Value>(),
            "log_left_out": attempt.log_left_out,
        })
    };
    job.attempt_history.iter().map(attempt).collect()
}
