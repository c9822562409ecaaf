//! Tracks the log's size in coarse segments, to decide how far it can be purged.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use super::types::LogPosition;

/// The size at which a segment, a run of log entries whose size is tracked as a unit, is closed. A segment is also
/// closed after `SEGMENT_TIME`.
const SEGMENT_BYTES: u64 = 1 << 20;
const SEGMENT_TIME: Duration = Duration::from_secs(10);

/// A run of consecutive log entries whose size and age are tracked as a unit.
#[derive(Clone, Copy, Debug)]
struct Segment {
    /// The position of the last entry.
    last: LogPosition,
    bytes: u64,
    first_at: Instant,
    last_at: Instant,
}

/// The size and age of the Raft log's entries, tracked in coarse segments to decide how far the log can be purged.
#[derive(Debug, Default)]
pub(super) struct Extent {
    segments: VecDeque<Segment>,
    bytes: u64,
}

impl Extent {
    /// Treats the entries that exist at startup as one closed segment, because their individual sizes are unknown.
    pub fn new(end: Option<LogPosition>, bytes: u64, now: Instant) -> Self {
        let mut extent = Self::default();
        if let Some(end) = end {
            extent.push(end, bytes.max(SEGMENT_BYTES), now);
        }
        extent
    }

    /// Returns the total size of all entries.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Adds the size of an appended log entry to the newest segment, or starts a new segment if that one is full or
    /// old.
    pub fn push(&mut self, position: LogPosition, bytes: u64, now: Instant) {
        self.bytes += bytes;
        match self.segments.back_mut() {
            Some(open) if open.bytes < SEGMENT_BYTES && now.duration_since(open.first_at) < SEGMENT_TIME => {
                open.last = position;
                open.bytes += bytes;
                open.last_at = now;
            }
            _ => self.segments.push_back(Segment {
                last: position,
                bytes,
                first_at: now,
                last_at: now,
            }),
        }
    }

    /// Stops counting the log entries after the index `last`, which have been truncated. A segment that is only partly
    /// truncated is dropped entirely, because its remainder is small.
    pub fn truncate(&mut self, last: Option<u64>) {
        while self
            .segments
            .back()
            .is_some_and(|segment| last.is_none_or(|last| segment.last.index > last))
        {
            if let Some(segment) = self.segments.pop_back() {
                self.bytes -= segment.bytes;
            }
        }
    }

    /// Stops counting the segments of the log that end at or before the purged index `purged`.
    pub fn purge(&mut self, purged: u64) {
        while self
            .segments
            .front()
            .is_some_and(|segment| segment.last.index <= purged)
        {
            if let Some(segment) = self.segments.pop_front() {
                self.bytes -= segment.bytes;
            }
        }
    }

    /// Returns the position up to which the log may be purged: the end of the newest segment that is followed by at
    /// least `keep_bytes`, or is at least `keep_for` old.
    pub fn purge_point(&self, keep_bytes: u64, keep_for: Duration, now: Instant) -> Option<LogPosition> {
        let mut above = 0;
        for segment in self.segments.iter().rev() {
            if above >= keep_bytes || now.duration_since(segment.last_at) >= keep_for {
                return Some(segment.last);
            }
            above += segment.bytes;
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_hours(1);

    fn position(index: u64) -> LogPosition {
        LogPosition {
            term: 1,
            node: 1,
            index,
        }
    }

    /// Returns an extent with entries 1 to 100, of 100 KiB each and one second apart.
    fn extent(start: Instant) -> Extent {
        let mut extent = Extent::new(None, 0, start);
        for index in 1..=100 {
            extent.push(position(index), 100 << 10, start + Duration::from_secs(index));
        }
        extent
    }

    fn point(extent: &Extent, keep_bytes: u64, keep_for: Duration, now: Instant) -> Option<u64> {
        extent.purge_point(keep_bytes, keep_for, now).map(|at| at.index)
    }

    #[test]
    fn purge_point_overshoots_by_at_most_one_segment() {
        let start = Instant::now();
        let (extent, now) = (extent(start), start + Duration::from_secs(100));
        for kept in [1_u64, 30, 77] {
            let purged = point(&extent, kept * (100 << 10), HOUR, now).expect("more is there");
            assert!((100 - purged) >= kept && (100 - purged) < kept + 12, "{kept}: {purged}");
        }
        assert_eq!(point(&extent, 100 * (100 << 10), HOUR, now), None);
        let old = point(&extent, u64::MAX, Duration::from_secs(50), now).expect("half is older");
        assert!((40..=50).contains(&old), "{old}");
    }

    #[test]
    fn purged_and_truncated_entries_are_not_counted() {
        let start = Instant::now();
        let (mut extent, now) = (extent(start), start + Duration::from_secs(100));
        extent.purge(50);
        assert!(extent.bytes() <= 60 * (100 << 10) && extent.bytes() >= 50 * (100 << 10));
        extent.truncate(Some(80));
        assert!(extent.bytes() <= 40 * (100 << 10) && point(&extent, 1, HOUR, now).is_some_and(|at| at <= 80));
        extent.truncate(None);
        assert_eq!((extent.bytes(), point(&extent, 0, HOUR, now)), (0, None));
    }

    #[test]
    fn entries_from_before_startup_are_purged_together() {
        let now = Instant::now();
        let mut extent = Extent::new(Some(position(9)), 5 << 20, now);
        assert_eq!(point(&extent, 1, HOUR, now), None);
        extent.push(position(10), 2 << 20, now);
        extent.push(position(11), 2 << 20, now);
        assert_eq!(point(&extent, 3 << 20, HOUR, now), Some(9));
        assert_eq!(extent.bytes(), 9 << 20);
    }
}
