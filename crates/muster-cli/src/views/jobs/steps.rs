//! Formats the steps and signals of a job, for its detail page and for `muster job explain`.

use std::fmt::Write as _;
use std::time::SystemTime;

use muster_client::{JobInfo, JobState, StepInfo, StepState, StepType, StepsWait};
use serde_json::{Value, json};

use crate::output::human;
use crate::output::json::{Json, instant, millis, secret};

/// The maximum length of a step's result or error message on a job's detail page, in characters.
const OUTCOME_CHARS: usize = 100;
/// The number of awaited steps that a one-line summary names.
const NAMED_MAX: usize = 3;

/// Returns one timestamped line for each of the job's steps and signals, in the order in which they were recorded.
pub(super) fn lines(job: &JobInfo, steps: &[StepInfo], now: SystemTime) -> Vec<String> {
    let line = |step: &StepInfo| {
        let at = instant(step.opened_at.or(step.completed_at)).unwrap_or_default();
        let line = format!("{at:24}  {}: {}", title(step), status(job, step, now));
        muster_print::escape_line(&line).into_owned()
    };
    steps.iter().map(line).collect()
}

/// Identifies a step, as in `signal "approval" #1` or `child "pack" (job 0190… of kind pack)`.
fn title(step: &StepInfo) -> String {
    let mut title = format!("{} {:?}", step.step_type.as_str(), step.name);
    if let Some(number) = step.signal_number {
        let _ = write!(title, " #{number}");
    }
    if let Some(event) = &step.event {
        let key = step.event_key.as_ref().map(|key| format!(" with key {key:?}"));
        let _ = write!(title, " ({event}{})", key.unwrap_or_default());
    }
    if let (Some(id), Some(kind)) = (&step.child_id, &step.child_kind) {
        let detached = if step.detached { ", detached" } else { "" };
        let _ = write!(title, " (job {id} of kind {kind}{detached})");
    }
    title
}

/// Describes the state of a step, with its duration and its result or error.
fn status(job: &JobInfo, step: &StepInfo, now: SystemTime) -> String {
    let state = match (step.state, step.step_type) {
        (StepState::Pending, _) if job.state.is_terminal() => return "not completed".to_owned(),
        (StepState::Pending, _) if step.awaited && job.is_suspended() => return format!("awaited{}", due(step, now)),
        (StepState::Pending, _) => return format!("open{}", due(step, now)),
        (StepState::Succeeded, StepType::Timer) => "elapsed",
        (StepState::Succeeded, StepType::Signal) if step.unread || step.opened_at.is_none() => "unread",
        (StepState::Failed, StepType::Function) if step.retried => "try failed",
        (StepState::Succeeded, StepType::Event | StepType::Signal) => "received",
        (StepState::TimedOut, _) => "timed out",
        // A child that succeeded fails its step if the result is too large.
        (state, _) => step
            .child_state
            .filter(|child| *child != JobState::Succeeded)
            .map_or(state.as_str(), JobState::as_str),
    };
    let mut status = state.to_owned();
    let span = step.opened_at.zip(step.completed_at);
    let waited = span.and_then(|(from, to)| to.duration_since(from).ok());
    if let Some(duration) = step.duration.or(waited).filter(|_| !step.unread) {
        let _ = write!(status, " after {}", human::duration(duration));
    }
    if let Some(outcome) = outcome(step) {
        let _ = write!(status, ": {}", human::shorten(&outcome, OUTCOME_CHARS));
    }
    status
}

/// Formats the error or result of a completed step, if it has one.
fn outcome(step: &StepInfo) -> Option<String> {
    if let Some(failure) = &step.failure {
        return Some(failure.to_string());
    }
    if step.result.is_empty() {
        return None;
    }
    Some(match (step.result_key(), std::str::from_utf8(&step.result)) {
        (Some(key), _) => format!("encrypted with key {key}"),
        (None, Ok(text)) => text.to_owned(),
        (None, Err(_)) => format!("{} of binary data", human::size(step.result.len() as u64)),
    })
}

/// Describes when a pending step completes by itself, as in `, times out in 3d`. Empty if it has no time limit.
fn due(step: &StepInfo, now: SystemTime) -> String {
    match (step.until, step.step_type) {
        (None, _) => String::new(),
        (at, StepType::Timer) => format!(", elapses {}", human::relative(at, now)),
        (at, _) => format!(", times out {}", human::relative(at, now)),
    }
}

/// Describes the steps that a suspended job is waiting for, in one line.
pub(super) fn wait(wait: &StepsWait, now: SystemTime) -> String {
    let named = wait.first.iter().take(NAMED_MAX);
    let named: Vec<_> = named.map(|step| format!("{}{}", title(step), due(step, now))).collect();
    let more = if wait.pending as usize > named.len() {
        "; …"
    } else {
        ""
    };
    let (remaining, pending) = (human::count(wait.remaining.into()), human::count(wait.pending.into()));
    let how_many = match wait.pending {
        0 | 1 => String::new(),
        all if all == wait.remaining => format!("{pending} steps: "),
        _ => format!("{remaining} of {pending} steps: "),
    };
    format!("{how_many}{}{more}", named.join("; "))
}

/// Returns the named facts about a suspension: when the job runs again without a completed step, and why.
pub(super) fn suspension(wait: &StepsWait, now: SystemTime) -> Vec<(&'static str, String)> {
    let recheck = wait.recheck_at.map(|at| {
        let when = human::relative(Some(at), now);
        format!("the job runs again {when}, even if no step completes")
    });
    let rechecks = (wait.rechecks > 0).then(|| {
        let count = human::count(wait.rechecks.into());
        format!("{count} in a row without a new step")
    });
    let linger = wait.linger.map(|linger| {
        let linger = human::duration(linger);
        format!("a run keeps its slot for {linger} without step activity before it suspends the job")
    });
    let busy = wait.busy.as_deref().map(|busy| {
        let busy = muster_print::escape_line(busy);
        format!("the suspension interrupted work outside steps: {busy}")
    });
    let facts = [
        ("recheck", recheck),
        ("rechecks", rechecks),
        ("linger", linger),
        ("busy", busy),
    ];
    let facts = facts.into_iter().filter_map(|(name, value)| Some((name, value?)));
    facts.collect()
}

/// Returns the commands that complete or explain the steps that [`wait`] names.
pub(super) fn remedies(job: &JobInfo, wait: &StepsWait) -> Vec<String> {
    let mut remedies = Vec::new();
    for remedy in wait.first.iter().take(NAMED_MAX).filter_map(|step| remedy(job, step)) {
        if !remedies.contains(&remedy) {
            remedies.push(remedy);
        }
    }
    remedies
}

fn remedy(job: &JobInfo, step: &StepInfo) -> Option<String> {
    let id = &job.id;
    Some(match step.step_type {
        StepType::Timer => format!("to skip the earliest timer: muster job run-now {id}"),
        StepType::Signal => format!("to send the signal: muster job signal {id} {}", positional(&step.name)),
        StepType::Event => {
            let key = step.event_key.as_deref().map(|key| format!("--key={} ", quote(key)));
            let name = positional(step.event.as_deref()?);
            format!(
                "to publish the event: muster event publish {}{name}",
                key.unwrap_or_default()
            )
        }
        StepType::Child => format!("to inspect the child: muster job explain {}", step.child_id.as_deref()?),
        _ => return None,
    })
}

/// Formats the last positional argument of a command, so that it is not read as an option.
fn positional(text: &str) -> String {
    let separator = if text.starts_with('-') { "-- " } else { "" };
    format!("{separator}{}", quote(text))
}

/// Quotes text for a POSIX shell unless it is a plain word, and escapes control characters.
fn quote(text: &str) -> String {
    if text
        .chars()
        .all(|letter| letter.is_ascii_alphanumeric() || "._-:/".contains(letter))
    {
        return text.to_owned();
    }
    format!("'{}'", muster_print::escape_line(text).replace('\'', r"'\''"))
}

/// Formats a step as JSON, with its result or payload.
pub(super) fn json(step: &StepInfo) -> Json {
    Json::from(fields(step)).with("result", secret(&step.result, step.result_key()))
}

/// Formats the steps that a suspended job is waiting for as JSON.
pub(super) fn wait_json(wait: &StepsWait) -> Value {
    json!({
        "reason": "steps",
        "remaining": wait.remaining,
        "pending": wait.pending,
        "first": wait.first.iter().map(fields).collect::<Value>(),
        "recheck_at": instant(wait.recheck_at),
        "rechecks": wait.rechecks,
        "linger_ms": wait.linger.map(millis),
        "busy": wait.busy,
    })
}

fn fields(step: &StepInfo) -> Value {
    json!({
        "name": step.name,
        "signal_number": step.signal_number,
        "type": step.step_type.as_str(),
        "state": step.state.as_str(),
        "position": step.position,
        "opened_at": instant(step.opened_at),
        "completed_at": instant(step.completed_at),
        "until": instant(step.until),
        "awaited": step.awaited,
        "content_type": (!step.content_type.is_empty()).then_some(&step.content_type),
        "error": step.failure,
        "message_id": step.message_id,
        "event": step.event,
        "event_key": step.event_key,
        "child_id": step.child_id,
        "child_kind": step.child_kind,
        "child_state": step.child_state.map(JobState::as_str),
        "detached": step.detached,
        "duration_ms": step.duration.map(millis),
        "retried": step.retried,
        "unread": step.unread,
    })
}

#[cfg(test)]
mod tests {
    use muster_client::JobFailure;

    use super::*;
    use crate::views::jobs::tests::{at, dead_job};

    fn suspended_job() -> JobInfo {
        JobInfo {
            id: "ID".into(),
            state: JobState::Blocked,
            attempts: 0,
            ..dead_job()
        }
    }

    /// Returns a step that was opened at second 100, and that completed at second 103 unless it is pending.
    fn step(step_type: StepType, name: &str, state: StepState) -> StepInfo {
        let mut step = StepInfo::default();
        (step.step_type, step.name, step.state) = (step_type, name.to_owned(), state);
        step.signal_number = (step_type == StepType::Signal).then_some(1);
        step.opened_at = (step_type != StepType::Function).then(|| at(100));
        step.completed_at = (state != StepState::Pending).then(|| at(103));
        if step_type == StepType::Child {
            (step.child_id, step.child_kind) = (Some("CHILD".into()), Some("pack".into()));
        }
        step
    }

    fn waiting_for(remaining: u32, first: Vec<StepInfo>) -> StepsWait {
        let mut awaited = StepsWait::default();
        (awaited.remaining, awaited.pending) = (remaining, first.len() as u32);
        awaited.first = first;
        awaited
    }

    #[test]
    fn each_step_is_one_line_with_its_outcome() {
        let mut function = step(StepType::Function, "ask\nagain", StepState::Succeeded);
        function.result = "red \x1b[31m".into();
        let mut child = step(StepType::Child, "box", StepState::Failed);
        child.child_state = Some(JobState::Dead);
        child.failure = Some(JobFailure {
            class: "Jam".into(),
            message: "no tape".into(),
        });
        let mut event = step(StepType::Event, "paid", StepState::TimedOut);
        (event.event, event.event_key) = (Some("order.paid".into()), Some("7".into()));
        let mut timer = step(StepType::Timer, "limit", StepState::Pending);
        (timer.until, timer.awaited) = (Some(at(260)), true);
        let signal = step(StepType::Signal, "approval", StepState::Pending);
        let steps = [function, child, event, timer, signal];
        let expected = r#"1970-01-01T00:01:43.000Z  function "ask\nagain": succeeded: red \u001b[31m
1970-01-01T00:01:40.000Z  child "box" (job CHILD of kind pack): dead after 3s: Jam: no tape
1970-01-01T00:01:40.000Z  event "paid" (order.paid with key "7"): timed out after 3s
1970-01-01T00:01:40.000Z  timer "limit": awaited, elapses in 1m
1970-01-01T00:01:40.000Z  signal "approval" #1: open"#;
        assert_eq!(lines(&suspended_job(), &steps, at(200)).join("\n"), expected);
        assert!(lines(&dead_job(), &steps, at(200))[3].ends_with("timer \"limit\": not completed"));
    }

    #[test]
    fn signal_without_a_wait_is_unread() {
        let mut signal = step(StepType::Signal, "aproval", StepState::Succeeded);
        assert!(status(&suspended_job(), &signal, at(200)).starts_with("received"));
        signal.opened_at = None;
        assert!(status(&suspended_job(), &signal, at(200)).starts_with("unread"));
    }

    #[test]
    fn wait_names_steps_and_how_many_must_complete() {
        let mut signal = step(StepType::Signal, "approval", StepState::Pending);
        signal.until = Some(at(260));
        let timer = step(StepType::Timer, "t", StepState::Pending);
        let check = |remaining, first, expected: &str| {
            assert_eq!(wait(&waiting_for(remaining, first), at(200)), expected);
        };
        check(1, vec![signal.clone()], r#"signal "approval" #1, times out in 1m"#);
        check(
            1,
            vec![signal, timer.clone()],
            r#"1 of 2 steps: signal "approval" #1, times out in 1m; timer "t""#,
        );
        check(4, vec![timer; 4], r#"4 steps: timer "t"; timer "t"; timer "t"; …"#);
    }

    #[test]
    fn remedies_are_commands_with_quoted_names() {
        let check = |first: Vec<StepInfo>, command: &str| {
            let found = remedies(&suspended_job(), &waiting_for(1, first));
            assert!(found.len() == 1 && found[0].ends_with(command), "{found:?}");
        };
        let pending = |step_type, name: &str| step(step_type, name, StepState::Pending);
        check(vec![pending(StepType::Timer, "t"); 2], "muster job run-now ID");
        check(vec![pending(StepType::Child, "box")], "muster job explain CHILD");
        check(vec![pending(StepType::Signal, "ok")], "muster job signal ID ok");
        check(
            vec![pending(StepType::Signal, "-it's $5")],
            r"muster job signal ID -- '-it'\''s $5'",
        );
        let mut event = pending(StepType::Event, "paid");
        (event.event, event.event_key) = (Some("order.paid".into()), Some("order 7".into()));
        check(vec![event], "muster event publish --key='order 7' order.paid");
    }

    #[test]
    fn json_contains_verbatim_result_or_its_key() {
        let mut signal = step(StepType::Signal, "approval", StepState::Succeeded);
        signal.result = r#"{"z":1.50,"a":1}"#.into();
        let text = serde_json::to_string(&json(&signal)).unwrap();
        assert!(text.contains(r#""result":{"z":1.50,"a":1},"#), "{text}");
        signal.content_type = "application/vnd.muster.encrypted;key=3".into();
        let text = serde_json::to_string(&json(&signal)).unwrap();
        assert!(text.contains(r#""result":{"encrypted_with":"3"}"#), "{text}");
    }
}
