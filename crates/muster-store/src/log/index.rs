//! The in-memory index of the log: its bounds and most recent entries.

use std::collections::VecDeque;
use std::time::Instant;

use super::disk::Recovered;
use super::extent::Extent;
use super::record::{ChainEnd, Record, Vote};
use super::types::LogBounds;

/// A log entry in the in-memory cache, with the sequence number of the append that added it.
#[derive(Clone, Debug)]
struct CachedRecord {
    record: Record,
    append: u64,
}

/// The in-memory view of the Raft log: its bounds, vote and most recent entries, including queued writes that are not
/// on disk yet.
#[derive(Debug)]
pub(super) struct Index {
    /// The position and hash of the last purged log entry.
    pub purged: Option<ChainEnd>,
    /// The position and hash of the last log entry, or `purged` if the log is empty.
    pub end: Option<ChainEnd>,
    /// The most recently saved vote.
    pub vote: Option<Vote>,
    tail: VecDeque<CachedRecord>,
    tail_bytes: usize,
    /// The sequence numbers of the last append and of the last synced append. Log indexes cannot serve this purpose,
    /// because a truncation reuses them and the new, unsynced entry must stay in memory.
    appends: u64,
    synced: u64,
    /// The size of the log, including entries that are only in memory.
    pub extent: Extent,
}

impl Index {
    /// Creates the index of a recovered log, whose size on disk is `bytes`.
    pub fn new(recovered: Recovered, bytes: u64) -> Self {
        let purged = recovered.purged.map(|link| link.position);
        let end = recovered
            .end
            .map(|link| link.position)
            .filter(|end| Some(*end) != purged);
        let tail_bytes = recovered.tail.iter().map(Record::size).sum();
        let cached = |record| CachedRecord { record, append: 0 };
        Self {
            purged: recovered.purged,
            end: recovered.end,
            vote: recovered.vote,
            tail: recovered.tail.into_iter().map(cached).collect(),
            tail_bytes,
            appends: 0,
            synced: 0,
            extent: Extent::new(end, bytes, Instant::now()),
        }
    }

    pub fn bounds(&self) -> LogBounds {
        LogBounds {
            purged: self.purged.map(|link| link.position),
            last: self.end.map(|link| link.position),
        }
    }

    /// Returns the index that the next entry must have, or `None` if the log has never had an entry and accepts any
    /// index.
    pub fn next(&self) -> Option<u64> {
        self.end.map(|end| end.position.index + 1)
    }

    /// Appends records to the end of the log, and returns the sequence number of this append.
    pub fn push(&mut self, records: &[Record]) -> u64 {
        self.appends += 1;
        let now = Instant::now();
        for record in records {
            self.tail_bytes += record.size();
            self.extent.push(record.entry.position, record.size() as u64, now);
            self.end = Some(record.link());
            self.tail.push_back(CachedRecord {
                record: record.clone(),
                append: self.appends,
            });
        }
        self.appends
    }

    /// Records that the log appends up to the sequence number `append` are synced, and evicts the oldest synced entries
    /// until the cache fits in `bytes_max`.
    pub fn mark_synced(&mut self, append: u64, bytes_max: usize) {
        self.synced = self.synced.max(append);
        while self.tail_bytes > bytes_max
            && let Some(front) = self.tail.front()
            && front.append <= self.synced
        {
            self.pop_front();
        }
    }

    fn pop_front(&mut self) {
        if let Some(front) = self.tail.pop_front() {
            self.tail_bytes -= front.record.size();
        }
    }

    /// Returns the index of the oldest cached entry.
    pub fn tail_first(&self) -> Option<u64> {
        self.tail.front().map(|cached| cached.record.entry.position.index)
    }

    /// Returns the hash of the predecessor of the oldest cached entry.
    pub fn tail_previous(&self) -> Option<u128> {
        self.tail.front().map(|cached| cached.record.previous)
    }

    /// Returns an entry if it is cached.
    pub fn get(&self, index: u64) -> Option<&Record> {
        let offset = index.checked_sub(self.tail_first()?)?;
        self.tail
            .get(usize::try_from(offset).ok()?)
            .map(|cached| &cached.record)
    }

    /// Drops the entries from `index` onwards, so that the log ends at `end`.
    pub fn truncate(&mut self, index: u64, end: Option<ChainEnd>) {
        while self
            .tail
            .back()
            .is_some_and(|cached| cached.record.entry.position.index >= index)
        {
            if let Some(back) = self.tail.pop_back() {
                self.tail_bytes -= back.record.size();
            }
        }
        self.end = end;
        self.extent.truncate(end.map(|end| end.position.index));
    }

    /// Drops entries up to `purged`.
    pub fn purge(&mut self, purged: ChainEnd) {
        while self.tail_first().is_some_and(|first| first <= purged.position.index) {
            self.pop_front();
        }
        self.purged = Some(purged);
        self.extent.purge(purged.position.index);
        if self.end.is_none_or(|end| end.position.index <= purged.position.index) {
            self.end = Some(purged);
        }
    }

    #[cfg(test)]
    pub fn tail_bytes(&self) -> usize {
        self.tail_bytes
    }
}
