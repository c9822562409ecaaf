//! Buffers the lines that a handler logs, for delivery to the cluster.

use std::collections::VecDeque;
use std::time::SystemTime;

use muster_proto::v1;
use parking_lot::Mutex;

/// Maximum size of the log that the cluster retains per attempt. Each line counts as its text plus [`LINE_OVERHEAD`].
const BYTES_MAX: usize = 16 << 10;
/// The fixed number of bytes that each line adds to the size of an attempt's log, in addition to its text.
const LINE_OVERHEAD: usize = 16;
/// Upper bound on the encoded size of the log lines that one update from a running attempt carries.
pub(super) const NOTE_BYTES_MAX: usize = 2 * BYTES_MAX;
/// Maximum length in bytes of a line in an attempt's log.
const LINE_BYTES_MAX: usize = 4 << 10;

/// The most recent log lines of an attempt. Lines are retained after they are sent, because a broken session may lose
/// them. The cluster deduplicates resent lines by line number.
#[derive(Debug, Default)]
pub(super) struct Lines(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// Number of the attempt's older log lines that have been dropped from `kept` to stay within the size limit.
    before: u64,
    kept: VecDeque<v1::LogLine>,
    bytes: usize,
    /// Number of the attempt's log lines that have been sent to the cluster or dropped.
    sent: u64,
}

/// Truncates a line of an attempt's log to the maximum length.
pub(super) fn truncate_line(line: &str) -> &str {
    &line[..line.floor_char_boundary(LINE_BYTES_MAX)]
}

impl Lines {
    pub(super) fn push(&self, text: String) {
        let mut state = self.0.lock();
        state.bytes += LINE_OVERHEAD + text.len();
        state.kept.push_back(v1::LogLine {
            at: Some(SystemTime::now().into()),
            text,
        });
        while state.bytes > BYTES_MAX
            && let Some(oldest) = state.kept.pop_front()
        {
            state.bytes -= LINE_OVERHEAD + oldest.text.len();
            state.before += 1;
        }
    }

    /// Returns the log lines that have not been sent to the cluster, and marks them as sent.
    pub(super) fn take(&self) -> Option<v1::JobLog> {
        let mut state = self.0.lock();
        let from = state.sent.max(state.before);
        let known = usize::try_from(from - state.before).unwrap_or(usize::MAX);
        let lines: Vec<_> = state.kept.iter().skip(known).cloned().collect();
        state.sent = from + lines.len() as u64;
        (!lines.is_empty()).then_some(v1::JobLog {
            before: Some(from),
            lines,
        })
    }

    pub(super) fn retained_bytes(&self) -> usize {
        self.0.lock().bytes
    }

    /// Marks all retained log lines as unsent, so that they are sent to the cluster again. Returns false if there are
    /// none.
    pub(super) fn mark_unsent(&self) -> bool {
        let mut state = self.0.lock();
        state.sent = 0;
        !state.kept.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn taken(lines: &Lines) -> Option<(u64, Vec<String>)> {
        let log = lines.take()?;
        Some((log.before?, log.lines.into_iter().map(|line| line.text).collect()))
    }

    #[test]
    fn lines_are_sent_once_unless_a_session_breaks() {
        let lines = Lines::default();
        assert_eq!(taken(&lines), None);
        lines.push("a".into());
        lines.push("b".into());
        assert_eq!(taken(&lines), Some((0, vec!["a".into(), "b".into()])));
        assert_eq!(taken(&lines), None);
        lines.push("c".into());
        assert_eq!(taken(&lines), Some((2, vec!["c".into()])));
        assert!(lines.mark_unsent());
        assert_eq!(taken(&lines), Some((0, vec!["a".into(), "b".into(), "c".into()])));
    }

    #[test]
    fn oldest_lines_are_dropped_first() {
        let lines = Lines::default();
        for number in 0..100_000 {
            lines.push(number.to_string());
        }
        let (before, kept) = taken(&lines).expect("there are some");
        assert_eq!(before + kept.len() as u64, 100_000);
        assert_eq!(kept[0], before.to_string());
        assert!((700..1_024).contains(&kept.len()), "{}", kept.len());
    }
}
