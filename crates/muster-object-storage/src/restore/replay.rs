//! Applies archived log entries to a restored state.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures::StreamExt;
use muster_core::LogIndex;
use muster_raft::offline::OfflineState;
use muster_store::{LogEntry, LogPosition};

use super::blocking;
use super::plan::{Plan, Stop};
use crate::catalog::{Catalog, Segment, path, segments_after};
use crate::chain::Chain;
use crate::error::{Error, Result};
use crate::keys::Trust;
use crate::progress::{BackupPhase, Meter, ProgressSink};
use crate::repository::Repository;
use crate::segment::{self, SegmentHead};

/// Limits on prefetching archived log segments during a replay: the target size in stored bytes, and the minimum and
/// maximum number of segments.
const AHEAD_BYTES: u64 = 16 << 20;
const AHEAD_MIN: u64 = 1;
const AHEAD_MAX: u64 = 32;

/// The statistics of replaying the archived log on top of a backup.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Replayed {
    /// The number of archived log entries applied.
    pub(crate) entries: u64,
    /// The number of archived log segments read.
    pub(crate) segments: u64,
    /// The number of other backups whose state hash the replay reproduced.
    pub(crate) met: u64,
}

/// Applies the archived log segments in `plan` to the state from its backup. At the log index of any other backup, the
/// state must have that backup's hash.
pub(crate) async fn replay(
    repository: &Repository,
    catalog: &Catalog,
    plan: &Plan,
    trust: &Trust,
    state: &mut OfflineState,
    progress: &ProgressSink,
) -> Result<Replayed> {
    let from = plan.backup.position.index;
    let to = plan.segments.last().map_or(from, |segment| segment.last);
    let mut replay = Replay {
        stop: plan.stop,
        waypoints: catalog
            .good()
            .map(|backup| (backup.position.index, (backup.id.clone(), backup.state_hash)))
            .collect(),
        state,
        meter: Meter::new(progress, BackupPhase::Replay, to - from),
        chain: None,
        replayed: Replayed::default(),
    };
    let mut segments = plan.segments.clone();
    let mut missed_at = None;
    loop {
        let Err(error) = replay.apply(repository, trust, &segments).await else {
            return Ok(replay.replayed);
        };
        let at = replay.state.applied().map_or(from, |applied| applied.index);
        // The cluster may merge segments while they are being read. List the archive again, at most once per position.
        if !matches!(error, Error::Missing { .. }) || missed_at.replace(at) == Some(at) {
            return Err(error);
        }
        let found = segments_after(repository, at).await?;
        segments = path(&found, at, Some(to)).unwrap_or_default();
        if segments.last().is_none_or(|last| last.last < to) {
            return Err(error);
        }
    }
}

/// A replay of the archived log on top of a backup that is in progress.
struct Replay<'a> {
    stop: Option<Stop>,
    /// The name and state hash of each backup, by log index. The replayed state is checked against a backup's hash when
    /// it reaches that index.
    waypoints: BTreeMap<LogIndex, (String, u64)>,
    state: &'a mut OfflineState,
    meter: Meter<'a>,
    /// The running hash of the archived log after the last segment that was read, and the index of that segment's last
    /// entry.
    chain: Option<(Chain, LogIndex)>,
    replayed: Replayed,
}

impl Replay<'_> {
    async fn apply(&mut self, repository: &Repository, trust: &Trust, segments: &[Segment]) -> Result<()> {
        let fetch = |segment: &Segment| {
            let (repository, trust, segment) = (repository.clone(), trust.clone(), *segment);
            let fetching = tokio::spawn(async move { fetch_packed(&repository, segment, &trust).await });
            async move {
                fetching
                    .await
                    .map_err(|error| Error::Invalid(format!("the download task failed: {error}")))?
            }
        };
        let mut downloads = futures::stream::iter(segments).map(fetch).buffered(ahead(segments));
        while let Some(download) = downloads.next().await {
            // Only one segment is decompressed at a time, because it can be far larger than its object.
            let (head, entries) = unpack(repository, download?).await?;
            self.chain = Some(check_chain(&head, &entries, self.chain)?);
            self.replayed.segments += 1;
            for entry in entries {
                if !self.apply_entry(entry)? {
                    return Ok(());
                }
            }
            // Yield, so that a long replay does not starve other tasks on this runtime.
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    /// Applies one archived log entry, unless the state already includes it. Returns false if the entry is past the
    /// point to restore to.
    fn apply_entry(&mut self, entry: LogEntry) -> Result<bool> {
        let applied = self.state.applied();
        if let Some(applied) = applied.filter(|applied| entry.position.index <= applied.index) {
            check_same(applied, &entry)?;
            return Ok(true);
        }
        if beyond(self.state, &entry, self.stop)? {
            return Ok(false);
        }
        let index = entry.position.index;
        self.state
            .apply(entry)
            .map_err(Error::raft(format!("applying archived log entry {index}")))?;
        self.replayed.entries += 1;
        self.meter.add(1);
        if let Some((backup, expected)) = self.waypoints.get(&index) {
            let found = self.state.core().meta().hash;
            if found != *expected {
                return Err(Error::Diverged {
                    object: format!("backup {backup}"),
                    index,
                    found,
                    expected: *expected,
                });
            }
            self.replayed.met += 1;
        }
        Ok(true)
    }
}

/// Returns how many archived log segments to prefetch: many if they are small, to hide latency, and few if they are
/// large, to save memory.
fn ahead(segments: &[Segment]) -> usize {
    let largest = segments.iter().map(|segment| segment.bytes).max().unwrap_or(0);
    (AHEAD_BYTES / largest.max(1)).clamp(AHEAD_MIN, AHEAD_MAX) as usize
}

/// Returns whether an archived log entry is past the point to restore to.
fn beyond(state: &mut OfflineState, entry: &LogEntry, stop: Option<Stop>) -> Result<bool> {
    Ok(match stop {
        None => false,
        Some(Stop::Index(index)) => entry.position.index > index,
        Some(Stop::Time(time)) => segment::stamp(entry)?.max(state.core().meta().now) > time,
    })
}

/// Checks that an archived log entry at the last applied index has the same term and leader as the applied entry, so
/// that both belong to the same history.
fn check_same(applied: LogPosition, entry: &LogEntry) -> Result<()> {
    if applied.index == entry.position.index && applied != entry.position {
        return Err(Error::tampered(
            format!("archived log entry {}", entry.position.index),
            format!("it is {:?}, but the backup contains {applied:?}", entry.position),
        ));
    }
    Ok(())
}

/// Checks that an archived log segment continues the running hash of the previous segment, even if the two overlap.
/// Returns the hash and log index at its end.
fn check_chain(
    head: &SegmentHead,
    entries: &[LogEntry],
    before: Option<(Chain, LogIndex)>,
) -> Result<(Chain, LogIndex)> {
    let after = (Chain(head.chain_after), head.last.index);
    // The archive restarts after a gap, so there is no value to compare with.
    let Some((expected, at)) = before.filter(|_| !head.begins) else {
        return Ok(after);
    };
    let overlap = entries.iter().take_while(|entry| entry.position.index <= at);
    let found = overlap.fold(Chain(head.chain_before), Chain::next);
    if found != expected {
        return Err(Error::tampered(
            format!("archived log from entry {}", head.first.index),
            "it does not continue the previous archive segment",
        ));
    }
    Ok(after)
}

/// Decrypts and decodes the entries of a downloaded segment.
pub(crate) async fn unpack(
    repository: &Repository,
    (head, packed): (SegmentHead, Bytes),
) -> Result<(SegmentHead, Vec<LogEntry>)> {
    let (path, encryption) = (
        repository.segment(head.first.index, head.last.index),
        repository.encryption.clone(),
    );
    blocking(move || {
        let entries = segment::entries(path.as_ref(), &head, &packed, &encryption)?;
        Ok((head, entries))
    })
    .await
}

/// Downloads a segment of the archived log and verifies its body, without decrypting or decompressing it.
pub(crate) async fn fetch_packed(
    repository: &Repository,
    segment: Segment,
    trust: &Trust,
) -> Result<(SegmentHead, Bytes)> {
    let path = repository.segment(segment.first, segment.last);
    let bytes = repository.get(&path).await?;
    let (cluster, trust) = (repository.cluster(), trust.clone());
    let (head, packed) = blocking(move || segment::packed(path.as_ref(), &bytes, cluster, &trust)).await?;
    if (head.first.index, head.last.index) != (segment.first, segment.last) {
        return Err(Error::tampered(
            repository.segment(segment.first, segment.last),
            format!("it contains entries {} to {}", head.first.index, head.last.index),
        ));
    }
    Ok((head, packed))
}

#[cfg(test)]
mod tests {
    use muster_store::EntryKind;

    use super::*;
    use crate::segment::ArchiveEnd;

    #[test]
    fn segments_of_different_histories_do_not_chain() {
        let entries = |term: u64| -> Vec<LogEntry> {
            let entry = |index| LogEntry {
                position: LogPosition { term, node: 1, index },
                kind: EntryKind::Blank,
                data: Bytes::new(),
            };
            (1..=20).map(entry).collect()
        };
        let (ours, theirs) = (entries(1), entries(2));
        let encode =
            |end: &ArchiveEnd, entries: &[LogEntry]| segment::encode(7, 1, end, entries, 0, None, None).unwrap().0;
        let begin = ArchiveEnd::beginning(7, 1);
        let first = encode(&begin, &ours[..10]);
        let next = encode(&ArchiveEnd::after(&first), &ours[10..]);
        let chain = check_chain(&first, &ours[..10], None).unwrap();
        assert!(check_chain(&next, &ours[10..], Some(chain)).is_ok());
        // A segment that overlaps by five entries.
        let five = encode(&begin, &ours[..5]);
        let overlapping = encode(&ArchiveEnd::after(&five), &ours[5..]);
        assert!(check_chain(&overlapping, &ours[5..], Some(chain)).is_ok());
        let other_five = encode(&begin, &theirs[..5]);
        let foreign = encode(&ArchiveEnd::after(&other_five), &theirs[5..]);
        assert!(check_chain(&foreign, &theirs[5..], Some(chain)).is_err());
    }
}
