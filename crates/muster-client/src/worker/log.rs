//! Buffers the lines that a handler logs, for delivery to the cluster.

use std::collections::VecDeque;
use std::time::SystemTime;

use muster_proto::v1;
use parking_lot::Mutex;

/// What the cluster keeps of an attempt; a line counts its text and [`LINE`].
const BYTES_MAX: usize = 16 << 10;
/// See there.
const LINE: usize = 16;
/// What the lines of one note take in a frame at most.
pub(super) const NOTE_BYTES_MAX: usize = 2 * BYTES_MAX;
/// Longest line.
const LINE_BYTES_MAX: usize = 4 << 10;

/// The latest lines of an attempt. They are kept after they were sent: a session that breaks may take some along, and the cluster knows those that
/// come again by their number.
#[derive(Debug, Default)]
pub(super) struct Lines(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// So many were left out before those that are kept.
    before: u64,
    kept: VecDeque<v1::LogLine>,
    bytes: usize,
    /// So many were sent or left out.
    sent: u64,
}

/// A line as far as it is kept.
pub(super) fn cut(line: &str) -> &str {
    &line[..line.floor_char_boundary(LINE_BYTES_MAX)]
}

impl Lines {
    pub(super) fn push(&self, text: String) {
        let mut state = self.0.lock();
        state.bytes += LINE + text.len();
        state.kept.push_back(v1::LogLine {
            at: Some(SystemTime::now().into()),
            text,
        });
        while state.bytes > BYTES_MAX
            && let Some(oldest) = state.kept.pop_front()
        {
            state.bytes -= LINE + oldest.text.len();
            state.before += 1;
        }
    }

    /// What is to be sent now.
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

    /// All is to be sent again. False: there is nothing.
    pub(super) fn again(&self) -> bool {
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
        assert!(lines.again());
        assert_eq!(taken(&lines), Some((0, vec!["a".into(), "b".into(), "c".into()])));
    }

    #[test]
    fn the_oldest_lines_leave_first() {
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
