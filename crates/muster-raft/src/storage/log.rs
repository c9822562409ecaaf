//! Implements openraft's log storage on top of the store.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::time::Instant;

use futures::Stream;
use metrics::Histogram;
use muster_failpoint::failpoint;
use muster_store::{LogEntry, Store};
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use openraft::{OptionalSend, RaftLogReader};

use crate::blocking::blocking;
use crate::convert;
use crate::storage::PendingSyncs;
use crate::types::{CommandBytes, Entry, LogId, Payload, TypeConfig, Vote};

/// The number of bytes of entries to read at a time, for one message to a peer or one step of a replay.
const READ_BYTES: usize = 2 << 20;
/// The largest entry that may wait in memory until it is applied. openraft reads about a thousand entries ahead.
const READ_AHEAD_ENTRY_BYTES: usize = 16 << 10;

/// Adapts the store's log to openraft's traits. Cheap to clone.
#[derive(Clone)]
pub(crate) struct LogAdapter {
    store: Store,
    took: Histogram,
    pub(crate) syncs: PendingSyncs,
}

impl LogAdapter {
    pub(crate) fn new(store: Store) -> Self {
        Self {
            store,
            syncs: PendingSyncs::default(),
            took: metrics::histogram!("muster_raft_fsync_seconds"),
        }
    }

    fn read(&self, from: u64, to: u64, bytes_max: usize) -> io::Result<Vec<Entry>> {
        let entries = self.store.log().read(from, to, bytes_max).map_err(io::Error::other)?;
        entries
            .into_iter()
            .map(|entry| convert::entry_from_store(entry).map_err(io::Error::other))
            .collect()
    }

    /// Runs `work` on a blocking thread. Vote changes and truncations wait for a disk sync, and must not delay the
    /// heartbeats that share the Raft thread.
    async fn blocking<R: Send + 'static>(
        &self,
        work: impl FnOnce(&Store) -> muster_store::Result<R> + Send + 'static,
    ) -> io::Result<R> {
        let store = self.store.clone();
        let done = blocking(move || work(&store)).await;
        done.map_err(io::Error::other)?.map_err(io::Error::other)
    }
}

/// Reads the commands of a committed entry, if `entries_stream` has omitted them. An encoded batch is never empty.
pub(super) fn load_commands(store: &Store, entry: &mut Entry) -> io::Result<()> {
    if let Payload::Normal(commands) = &mut entry.payload
        && commands.0.is_empty()
    {
        let index = entry.log_id.index;
        let stored = store
            .log()
            .read(index, index + 1, READ_BYTES)
            .map_err(io::Error::other)?
            .pop();
        commands.0 = stored
            .ok_or_else(|| io::Error::other(format!("could not read log entry {index}")))?
            .data;
    }
    Ok(())
}

fn bounds(range: &impl RangeBounds<u64>) -> (u64, u64) {
    let from = match range.start_bound() {
        Bound::Included(from) => *from,
        Bound::Excluded(before) => before.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let to = match range.end_bound() {
        Bound::Included(last) => last.saturating_add(1),
        Bound::Excluded(to) => *to,
        Bound::Unbounded => u64::MAX,
    };
    (from, to)
}

impl RaftLogReader<TypeConfig> for LogAdapter {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> Result<Vec<Entry>, io::Error>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (from, to) = bounds(&range);
        // openraft expects purged entries to be omitted here.
        let first = self.store.log().bounds().purged.map_or(0, |purged| purged.index + 1);
        let from = from.max(first);
        self.read(from, to, usize::MAX)
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> Result<Vec<Entry>, io::Error> {
        failpoint!("raft.replicate.before_read", io::Error::from);
        self.read(start, end, READ_BYTES)
    }

    /// Reads the entries to apply. openraft collects the whole range, which may not fit in memory. Large entries and those
    /// after the first chunk therefore omit their commands, and [`load_commands`] reads them again when they are applied.
    async fn entries_stream<RB>(&mut self, range: RB) -> impl Stream<Item = Result<Entry, io::Error>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (first, to) = bounds(&range);
        let reader = self.clone();
        let steps = futures::stream::try_unfold((reader, first), move |(reader, from)| async move {
            if from >= to {
                return Ok::<_, io::Error>(None);
            }
            if from > first {
                tokio::task::yield_now().await;
            }
            failpoint!("apply.read.before", io::Error::from);
            let mut entries = reader.read(from, to, READ_BYTES)?;
            if entries.is_empty() {
                let last = reader.store.log().bounds().last.map(|last| last.index);
                return if last < Some(from) {
                    Ok(None)
                } else {
                    Err(io::Error::other(format!("could not read log entry {from}")))
                };
            }
            for entry in &mut entries {
                if let Payload::Normal(commands) = &mut entry.payload
                    && (from > first || commands.0.len() > READ_AHEAD_ENTRY_BYTES)
                {
                    *commands = CommandBytes::default();
                }
            }
            let next = from + entries.len() as u64;
            Ok(Some((
                futures::stream::iter(entries.into_iter().map(Ok)),
                (reader, next),
            )))
        });
        Box::pin(futures::TryStreamExt::try_flatten(steps))
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        let bytes = self.store.log().vote().map_err(io::Error::other)?;
        bytes
            .map(|bytes| convert::vote_from_bytes(bytes).map_err(io::Error::other))
            .transpose()
    }
}

impl RaftLogStorage<TypeConfig> for LogAdapter {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, io::Error> {
        let bounds = self.store.log().bounds();
        Ok(LogState {
            last_purged_log_id: bounds.purged.map(convert::log_id),
            last_log_id: bounds.last.map(convert::log_id),
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        failpoint!("raft.vote.before_save", io::Error::from);
        let vote = convert::vote_bytes(*vote);
        let saved = self.blocking(move |store| store.log().save_vote(vote)).await;
        failpoint!("raft.vote.after_save", io::Error::from);
        saved
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        failpoint!("raft.append.before", io::Error::from);
        let entries: Vec<LogEntry> = entries.into_iter().map(convert::entry_to_store).collect();
        let (begun, took, syncs) = (Instant::now(), self.took.clone(), self.syncs.clone());
        syncs.started(begun);
        let done = move |result: muster_store::Result<()>| {
            took.record(begun.elapsed());
            failpoint!("raft.append.before_completed");
            syncs.completed();
            callback.io_completed(result.map_err(io::Error::other));
            failpoint!("raft.append.after_completed");
        };
        self.store.log().append(entries, Box::new(done));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> Result<(), io::Error> {
        failpoint!("raft.truncate.before", io::Error::from);
        let last = last.map(convert::position);
        let truncated = self.blocking(move |store| store.log().truncate_after(last)).await;
        failpoint!("raft.truncate.after", io::Error::from);
        truncated
    }

    async fn purge(&mut self, upto: LogId) -> Result<(), io::Error> {
        failpoint!("raft.purge.before", io::Error::from);
        // Purge inline. Raft waits for the result and no sync is needed, so switching threads would take longer than
        // the purge itself.
        let purged = self
            .store
            .log()
            .purge(convert::position(upto))
            .map_err(io::Error::other);
        failpoint!("raft.purge.after", io::Error::from);
        purged
    }
}

#[cfg(test)]
mod tests {
    use futures::TryStreamExt;
    use muster_store::{EntryKind, LogPosition, StoreOptions};

    use super::*;

    #[tokio::test]
    async fn long_range_to_apply_holds_one_chunk_and_loses_no_command() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(StoreOptions::new(dir.path())).unwrap();
        let entry = |index| LogEntry {
            position: LogPosition {
                term: 1,
                node: 1,
                index,
            },
            kind: EntryKind::Commands,
            data: vec![index as u8; 1 + index as usize % 4 * 8_000].into(),
        };
        store.log().append((0..1_000).map(entry).collect(), Box::new(drop));
        let mut log = LogAdapter::new(store.clone());
        let read: Vec<Entry> = log.entries_stream(0..1_000).await.try_collect().await.unwrap();
        let held: usize = read
            .iter()
            .map(|entry| convert::entry_to_store(entry.clone()).data.len())
            .sum();
        assert!(
            read.len() == 1_000 && held <= READ_BYTES,
            "{} entries hold {held} bytes",
            read.len()
        );
        for (index, mut read) in (0..).zip(read) {
            load_commands(&store, &mut read).unwrap();
            assert!(convert::entry_to_store(read).data == entry(index).data, "{index}");
        }
        store.close().unwrap();
    }
}
