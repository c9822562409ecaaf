//! Formats schedules as list rows and detail pages.

use std::fmt::Write;
use std::time::SystemTime;

use muster_client::{FinishedRun, ScheduleInfo, TickInfo};

use crate::output::human;
use crate::output::json;

pub(crate) const HEADINGS: [&str; 7] = ["SCHEDULE", "TIMES", "ZONE", "NEXT", "KIND", "LAST RUN", "NOTE"];

pub(crate) fn row(schedule: &ScheduleInfo, now: SystemTime) -> Vec<String> {
    vec![
        schedule.name.clone(),
        times(schedule),
        schedule.zone.clone(),
        next(schedule, now),
        schedule.kind.clone(),
        schedule
            .last_run
            .as_ref()
            .map_or_else(|| "-".to_owned(), |run| outcome(run, now)),
        human::shorten(&schedule.note, 40),
    ]
}

fn outcome(run: &FinishedRun, now: SystemTime) -> String {
    format!("{} {}", run.state, human::relative(run.at, now))
}

/// Returns the schedule's cron pattern or interval.
fn times(schedule: &ScheduleInfo) -> String {
    let every = schedule
        .every
        .map(|every| format!("every {}", muster_text::duration::show(every)));
    schedule.cron.clone().or(every).unwrap_or_default()
}

/// Describes in words when the schedule fires.
pub(crate) fn in_words(schedule: &ScheduleInfo) -> String {
    let description = schedule.cron.as_deref().and_then(muster_cron::describe);
    description.map_or_else(|| times(schedule), |description| description.text)
}

pub(crate) fn next(schedule: &ScheduleInfo, now: SystemTime) -> String {
    match schedule.next {
        _ if schedule.paused => "paused".to_owned(),
        None => "never".to_owned(),
        next => human::relative(next, now),
    }
}

pub(crate) fn page(schedule: &ScheduleInfo, now: SystemTime) -> String {
    let mut page = String::new();
    let mut line = |name: &str, value: Option<String>| {
        if let Some(value) = value.filter(|value| !value.is_empty()) {
            let _ = writeln!(page, "{}", crate::output::table::fact(name, value));
        }
    };
    let instant = |at: Option<SystemTime>| Some(format!("{} ({})", json::rfc3339(at?)?, human::relative(at, now)));
    line("schedule", Some(schedule.name.clone()));
    line("times", Some(times(schedule)));
    line("meaning", schedule.cron.as_ref().map(|_| in_words(schedule)));
    line("zone", Some(schedule.zone.clone()));
    line("starts", instant(schedule.starts_at));
    line("ends", instant(schedule.ends_at));
    line("jitter", schedule.jitter.map(muster_text::duration::show));
    line("except", Some(schedule.except.join(", ")));
    line("overlap", Some(schedule.overlap.clone()));
    line("catch up", Some(schedule.catch_up.clone()));
    line("kind", Some(schedule.kind.clone()));
    line("queue", Some(schedule.queue.clone()));
    line("paused", schedule.paused.then(|| format!("yes: {}", schedule.note)));
    line("next", instant(schedule.next).or_else(|| Some(next(schedule, now))));
    line(
        "last run",
        schedule
            .last_run
            .as_ref()
            .map(|run| format!("{}, job {}", outcome(run, now), run.job_id)),
    );
    line("unfinished", Some(schedule.live.join(", ")));
    line("waiting", (schedule.waiting > 0).then(|| describe_waiting(schedule)));
    for tick in &schedule.ticks {
        line("tick", Some(describe_tick(tick)));
    }
    page.trim_end().to_owned()
}

/// Describes the runs that are due but have not been enqueued. Unless they wait for an unfinished run, they wait for
/// admission.
fn describe_waiting(schedule: &ScheduleInfo) -> String {
    let count = human::count(schedule.waiting.into());
    if schedule.live.is_empty() {
        format!("{count} (the tenant's quota or the cluster is full, or the tenant is suspended)")
    } else {
        count
    }
}

/// Describes the outcome of one scheduled time of a schedule: the job that it enqueued, or the reason why it did not
/// run.
fn describe_tick(tick: &TickInfo) -> String {
    let text = |at: Option<SystemTime>| at.and_then(json::rfc3339).unwrap_or_default();
    let when = if tick.instant == tick.last {
        text(tick.instant)
    } else {
        format!("{} to {}", text(tick.instant), text(tick.last))
    };
    let state = tick
        .job_state
        .map_or("no longer in the history", muster_client::JobState::as_str);
    let outcome = match tick.outcome {
        "fired" => format!("job {}, {state}", tick.job.as_deref().unwrap_or_default()),
        "missed" => "missed: the cluster could not run it in time".to_owned(),
        "overlapped" => "skipped: the previous run had not finished".to_owned(),
        "replaced" => "skipped: replaced by a later tick".to_owned(),
        "paused" => "skipped: the schedule was paused".to_owned(),
        "refused" => format!("rejected: {}", tick.reason),
        other => other.to_owned(),
    };
    let cause = if tick.cause == "tick" {
        String::new()
    } else {
        format!(" ({})", tick.cause)
    };
    let times = if tick.count > 1 {
        format!(", {} times", human::count(tick.count.into()))
    } else {
        String::new()
    };
    format!("{when}{cause}  {outcome}{times}")
}
