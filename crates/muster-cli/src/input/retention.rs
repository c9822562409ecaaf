//! Parses and formats retention rules for finished jobs: `succeeded=24h`, `mail:dead=forever`.

use std::fmt::Write;

use muster_client::{HistoryInfo, JobState, Retention};
use serde_json::{Value, json};

use crate::output::human;

const FOREVER: &str = "forever";
const ANY: &str = "any";

/// Parses a retention rule for finished jobs, of the form `[QUEUE/][KIND:]STATE=TIME`.
pub(crate) fn rule(text: &str) -> Result<Retention, String> {
    let wrong = |why: &str| format!("{text:?} is not a rule like dead=14d or mail:any=1h: {why}");
    let (what, time) = text.split_once('=').ok_or_else(|| wrong("the = is missing"))?;
    if what.starts_with('/') {
        return Err(wrong("the queue name before the / is missing"));
    }
    let (queue, what) = what.split_once('/').unwrap_or(("", what));
    let (kind, state) = what.split_once(':').unwrap_or(("", what));
    if what.starts_with(':') {
        return Err(wrong("the kind before the : is missing"));
    }
    let state = match state {
        ANY => None,
        state => match state.parse::<JobState>() {
            Ok(state) if state.is_terminal() => Some(state),
            _ => {
                return Err(wrong("the state must be succeeded, dead, cancelled, expired or any"));
            }
        },
    };
    let time = match time {
        FOREVER => None,
        time => Some(muster_text::duration::parse(time).map_err(|error| wrong(&error))?),
    };
    Ok(Retention {
        queue: queue.to_owned(),
        kind: kind.to_owned(),
        state,
        time,
    })
}

/// Formats a retention rule for finished jobs in the syntax that `rule` accepts.
pub(crate) fn text(rule: &Retention) -> String {
    let state = rule.state.map_or(ANY, JobState::as_str);
    let time = rule
        .time
        .map_or_else(|| FOREVER.to_owned(), muster_text::duration::show);
    let slash = if rule.queue.is_empty() { "" } else { "/" };
    let colon = if rule.kind.is_empty() { "" } else { ":" };
    format!("{}{slash}{}{colon}{state}={time}", rule.queue, rule.kind)
}

/// Formats a tenant's retention rules as a comma-separated list, or as `cluster default` if it has none.
pub(crate) fn list(rules: &[Retention]) -> String {
    if rules.is_empty() {
        return "cluster default".to_owned();
    }
    rules.iter().map(text).collect::<Vec<_>>().join(",")
}

pub(crate) fn json(history: &HistoryInfo) -> Value {
    json!({
        "keep": history.retention.iter().map(text).collect::<Vec<_>>(),
        "disk_percent": history.disk_percent,
        "bytes_max": history.bytes_max,
        "stopped_at": history.stopped_at.and_then(crate::output::json::rfc3339),
        "bytes": history.bytes,
    })
}

pub(crate) fn page(history: &HistoryInfo) -> String {
    let mut page = String::new();
    let mut line = |name: &str, value: String| {
        let _ = writeln!(page, "{name:<14}{value}");
    };
    if history.retention.is_empty() {
        line("keep", FOREVER.to_owned());
    }
    for rule in &history.retention {
        line("keep", text(rule));
    }
    if history.disk_percent > 0 {
        line(
            "disk",
            format!("at most {}% of the smallest node's disk", history.disk_percent),
        );
    }
    if history.bytes_max > 0 {
        line("bytes max", human::size(history.bytes_max));
    }
    line("bytes", human::size(history.bytes));
    if let Some(since) = history.stopped_at.and_then(crate::output::json::rfc3339) {
        line(
            "stopped",
            format!("deletion has been suspended since the restore at {since}; run `muster history set` to resume it"),
        );
    }
    page.truncate(page.trim_end().len());
    page
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rules_round_trip_through_text() {
        for good in [
            "dead=14d",
            "mail:any=1h",
            "mail.v2:succeeded=forever",
            "any=1m",
            "bulk/any=1m",
            "bulk/mail:dead=1d",
        ] {
            assert_eq!(text(&rule(good).unwrap()), good);
        }
        for wrong in [
            "",
            "dead",
            "running=1h",
            "dead=",
            "dead=5",
            ":dead=1h",
            "mail=1h",
            "/any=1h",
        ] {
            assert!(rule(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn page_shows_history_settings() {
        let mut history = HistoryInfo::default();
        assert_eq!(page(&history), "keep          forever\nbytes         0 B");
        history.retention = vec![rule("dead=14d").unwrap()];
        history.disk_percent = 25;
        let shown = page(&history);
        assert!(
            shown.starts_with("keep          dead=14d\ndisk          at most 25% of the smallest node's disk\n"),
            "{shown}"
        );
    }
}
