//! Validates the log lines that handlers send.

use std::time::{SystemTime, UNIX_EPOCH};

use muster_core::{LOG_BYTES_MAX, Log, LogLine, Name, NewLines, Timestamp};
use muster_proto::v1;

use super::field;
use crate::bounds::LOG_LINE_BYTES_MAX;
use crate::errors::Violation;

/// Validates the log lines that a worker sent for a running attempt. Returns `None` if there are none. If the lines
/// exceed the log's size limit, only the latest are validated and retained.
pub(super) fn new_lines(log: v1::JobLog) -> Result<Option<Box<NewLines>>, Violation> {
    let mut bytes = 0;
    let fits = log.lines.iter().rev().take_while(|line| {
        let fits = bytes <= LOG_BYTES_MAX;
        bytes += LogLine::BASE + line.text.len().min(LOG_LINE_BYTES_MAX);
        fits
    });
    let skipped = log.lines.len() - fits.count();
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let now = u64::try_from(now.as_millis()).unwrap_or(u64::MAX);
    let lines: Vec<LogLine> = log.lines[skipped..]
        .iter()
        .map(|line| new_line(line, now))
        .collect::<Result<_, _>>()?;
    let new = NewLines {
        counted: log.before.is_some(),
        log: Log {
            before: log.before.unwrap_or(0).saturating_add(skipped as u64),
            lines,
        },
    };
    Ok((!new.log.lines.is_empty()).then(|| Box::new(new)))
}

fn new_line(line: &v1::LogLine, now: Timestamp) -> Result<LogLine, Violation> {
    let at = line.at.as_ref().map(|at| field::instant("note.log.lines.at", at));
    Ok(LogLine {
        at: at.transpose()?.unwrap_or(now),
        text: Name::from(field::truncate_utf8(&line.text, LOG_LINE_BYTES_MAX)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::errors::Reason;

    fn line(text: String) -> v1::LogLine {
        v1::LogLine { at: None, text }
    }

    #[test]
    fn oldest_lines_are_dropped_and_long_lines_truncated() {
        let lines = (0..100_000).map(|number| line(number.to_string())).collect();
        let new = new_lines(v1::JobLog { before: Some(5), lines }).unwrap().unwrap();
        assert!(new.counted && new.log.end() == 100_005 && new.log.lines.len() < 1_000);
        assert_eq!(&*new.log.lines.last().unwrap().text, "99999");
        assert!(new.log.lines[0].at > 0, "without a time: now");
        let long = v1::JobLog {
            before: None,
            lines: vec![line("é".repeat(5_000))],
        };
        let new = new_lines(long).unwrap().unwrap();
        assert!(!new.counted && new.log.lines[0].text.len() == LOG_LINE_BYTES_MAX);
        assert_eq!(new_lines(v1::JobLog::default()).unwrap(), None);
    }

    #[test]
    fn invalid_timestamp_is_rejected() {
        let line = v1::LogLine {
            at: Some(prost_types::Timestamp { seconds: 0, nanos: -1 }),
            text: "x".into(),
        };
        let log = v1::JobLog {
            before: None,
            lines: vec![line],
        };
        let violation = new_lines(log).expect_err("nanos are never negative");
        assert_eq!(
            (violation.reason, &*violation.field),
            (Reason::OutOfRange, "note.log.lines.at")
        );
    }
}
