//! Merges small archive segments into larger ones.
//!
//! The leader uploads a segment every two seconds, or 43,200 per day, which makes listing and restoring slow. After
//! merging, the number of segments depends on the amount of data instead of the elapsed time.
//!
//! A merged segment has the ordinary format. Its inputs are deleted after it is written, and a concurrent reader then
//! lists the archive again ([`crate::restore`]).

use bytes::{Bytes, BytesMut};
use futures::StreamExt;
use muster_core::{LogIndex, NodeId};

use crate::age::Encryption;
use crate::catalog::{Segment, segments_after};
use crate::error::{Error, Result};
use crate::keys::{SigningKey, Trust};
use crate::repository::{REMOVED_AT_ONCE, Repository};
use crate::restore::{blocking, fetch_packed};
use crate::segment::{self, Content, ENTRIES_MAX, SegmentHead};

/// Archived log segments of at least this many bytes are not merged with others.
const SMALL: u64 = 1 << 20;
/// Maximum uncompressed size of a merged segment of the archived log, which is held in memory in its entirety.
const RAW_BYTES_MAX: u64 = 8 << 20;
/// The number of archived log segments that are prefetched while merging.
const AHEAD: usize = 4;

/// Merges the small segments of one cluster's archived log into larger ones.
pub(crate) struct Merger {
    pub(crate) repository: Repository,
    pub(crate) key: Option<SigningKey>,
    pub(crate) trust: Trust,
    pub(crate) node: NodeId,
    /// The log index before which no archived segments are left to merge, or 0 if unknown.
    pub(crate) from: LogIndex,
}

impl Merger {
    /// Merges the small log segments that were archived since the last call. Returns the number of segments replaced.
    pub(crate) async fn round(&mut self) -> Result<usize> {
        let mut found = segments_after(&self.repository, self.from).await?;
        found.retain(|segment| segment.first >= self.from);
        // Leave the last segment alone, because a new leader continues from it.
        let Some(last) = found.pop() else { return Ok(0) };
        let mut replaced = 0;
        for run in runs(&found) {
            replaced += self.merge(run).await?;
        }
        self.from = last.first;
        Ok(replaced)
    }

    async fn merge(&self, run: Vec<Segment>) -> Result<usize> {
        let fetch = async |segment: Segment| (segment, self.fetch(segment).await);
        let mut segments = futures::stream::iter(run).map(fetch).buffered(AHEAD);
        let mut group = Group::default();
        let mut replaced = 0;
        while let Some((segment, fetched)) = segments.next().await {
            match fetched {
                Ok((head, content)) => {
                    if !group.can_add(&head) {
                        replaced += self.put(std::mem::take(&mut group)).await?;
                    }
                    group.add(segment, head, &content);
                }
                Err(error @ (Error::ObjectStore { .. } | Error::TimedOut { .. })) => return Err(error),
                // The segment is corrupt or signed with an earlier key, so leave it unmerged.
                Err(_) => replaced += self.put(std::mem::take(&mut group)).await?,
            }
        }
        Ok(replaced + self.put(group).await?)
    }

    /// Fetches a segment's content for merging: its raw entries, or its encrypted body, which this node cannot read.
    async fn fetch(&self, segment: Segment) -> Result<(SegmentHead, Bytes)> {
        let (head, packed) = fetch_packed(&self.repository, segment, &self.trust).await?;
        if head.encrypted_to.is_some() {
            return Ok((head, packed));
        }
        let path = self.repository.segment(segment.first, segment.last);
        blocking(move || {
            let mut raw = BytesMut::new();
            for entry in segment::entries(path.as_ref(), &head, &packed, &Encryption::default())? {
                segment::put_entry(&mut raw, &entry);
            }
            Ok((head, raw.freeze()))
        })
        .await
    }

    /// Writes the group's log segments as one merged segment, and then deletes the originals. Returns the number of
    /// segments replaced.
    async fn put(&self, group: Group) -> Result<usize> {
        let (Some(first), Some(last), [_, _, ..]) = (group.first, group.last, &group.parts[..]) else {
            return Ok(0);
        };
        let path = self.repository.segment(first.first.index, last.last.index);
        let (node, key) = (self.node, self.key.clone());
        let to = self.repository.encryption.to;
        let content = match first.encrypted_to {
            None => Content::Entries(group.content),
            Some(_) => Content::Sealed(group.content, group.raw_bytes),
        };
        let merged = blocking(move || segment::merge(node, first, &last, &content, to, key.as_ref())).await?;
        self.repository.put(&path, merged).await?;
        let parts = group.parts.iter();
        let parts: Vec<_> = parts
            .map(|part| self.repository.segment(part.first, part.last))
            .collect();
        for parts in parts.chunks(REMOVED_AT_ONCE) {
            self.repository.delete_all(parts).await?;
        }
        Ok(parts.len())
    }
}

/// Consecutive segments of the archived log that will be merged into one.
#[derive(Default)]
struct Group {
    first: Option<SegmentHead>,
    last: Option<SegmentHead>,
    content: BytesMut,
    /// The total uncompressed size of the log entries in the segments to merge.
    raw_bytes: u64,
    parts: Vec<Segment>,
}

impl Group {
    /// Returns whether the next log segment can be merged with this group: it continues the hash chain, has the same
    /// encryption key and clock offset, and stays within the size limits.
    fn can_add(&self, next: &SegmentHead) -> bool {
        let (Some(first), Some(last)) = (&self.first, &self.last) else {
            return true;
        };
        last.chain_after == next.chain_before
            // A restore to a point in time uses one clock offset for the whole segment.
            && last.clock_offset == next.clock_offset
            && !next.begins
            && last.encrypted_to == next.encrypted_to
            && self.raw_bytes + next.raw_bytes <= RAW_BYTES_MAX
            && next.last.index - first.first.index < ENTRIES_MAX
    }

    fn add(&mut self, segment: Segment, head: SegmentHead, content: &[u8]) {
        self.content.extend_from_slice(content);
        self.raw_bytes += head.raw_bytes;
        self.first.get_or_insert_with(|| head.clone());
        self.last = Some(head);
        self.parts.push(segment);
    }
}

/// Finds runs of small archived log segments that follow each other without a gap or an overlap, and can therefore be
/// merged.
fn runs(segments: &[Segment]) -> Vec<Vec<Segment>> {
    let mut runs: Vec<Vec<Segment>> = Vec::new();
    let mut next = 0;
    for segment in segments {
        let overlaps = segment.first < next;
        next = next.max(segment.last + 1);
        if overlaps || segment.bytes >= SMALL {
            continue;
        }
        match runs.last_mut() {
            Some(run) if run.last().is_some_and(|last| last.last + 1 == segment.first) => run.push(*segment),
            _ => runs.push(vec![*segment]),
        }
    }
    runs.retain(|run| run.len() > 1);
    runs
}

#[cfg(test)]
mod tests {
    use muster_store::{EntryKind, LogEntry, LogPosition};

    use super::*;
    use crate::age::DecryptKey;
    use crate::catalog::Catalog;
    use crate::catalog::tests::base;
    use crate::location::Location;
    use crate::progress::silent;
    use crate::restore::replay::unpack;
    use crate::restore::{Plan, open_state, replay};
    use crate::segment::ArchiveEnd;

    /// The number of log entries in each segment that the tests archive.
    const EACH: u64 = 10;

    fn entry(index: LogIndex) -> LogEntry {
        LogEntry {
            position: LogPosition {
                term: 1,
                node: 1,
                index,
            },
            kind: EntryKind::Blank,
            data: Bytes::new(),
        }
    }

    /// Archives the given number of log segments with blank entries, continuing from `end`, and returns the archive's
    /// new end.
    async fn archive(repository: &Repository, mut end: ArchiveEnd, segments: u64) -> ArchiveEnd {
        for _ in 0..segments {
            let entries: Vec<_> = (end.next..end.next + EACH).map(entry).collect();
            let (head, object) = segment::encode(
                repository.cluster(),
                1,
                &end,
                &entries,
                0,
                repository.encryption.to,
                None,
            )
            .unwrap();
            let path = repository.segment(head.first.index, head.last.index);
            repository.put(&path, object).await.unwrap();
            end = ArchiveEnd::after(&head);
        }
        end
    }

    fn merger(repository: &Repository) -> Merger {
        Merger {
            repository: repository.clone(),
            key: None,
            trust: Trust::Unsigned,
            node: 2,
            from: 0,
        }
    }

    async fn names(repository: &Repository) -> Vec<(u64, u64)> {
        let found = segments_after(repository, 0).await.unwrap();
        found.iter().map(|segment| (segment.first, segment.last)).collect()
    }

    #[tokio::test]
    async fn consecutive_segments_merge_and_keep_their_entries() {
        let repository = Location::in_memory().repository(7);
        let end = archive(&repository, ArchiveEnd::beginning(7, 1), 20).await;
        // Leave a gap, after which the archive starts again.
        let end = archive(&repository, ArchiveEnd::beginning(7, end.next + 5), 5).await;
        let mut merger = merger(&repository);
        assert_eq!(merger.round().await.unwrap(), 24);
        assert_eq!(names(&repository).await, [(1, 200), (206, 245), (246, 255)]);
        let whole = Segment {
            first: 1,
            last: 200,
            bytes: 0,
        };
        let packed = fetch_packed(&repository, whole, &Trust::Unsigned).await.unwrap();
        let (head, entries) = unpack(&repository, packed).await.unwrap();
        assert_eq!(entries, (1..=200).map(entry).collect::<Vec<_>>());
        assert!(head.begins && head.chain_before == ArchiveEnd::beginning(7, 1).chain.0);
        // The next round continues from there.
        archive(&repository, end, 3).await;
        assert_eq!(merger.round().await.unwrap(), 3);
        assert_eq!(names(&repository).await, [(1, 200), (206, 245), (246, 275), (276, 285)]);
        assert_eq!(merger.round().await.unwrap(), 0);
    }

    #[tokio::test]
    async fn encrypted_segments_merge_without_decryption_key() {
        let dir = tempfile::tempdir().unwrap();
        let keys = ["a", "b"].map(|name| DecryptKey::create(&dir.path().join(name)).unwrap());
        let location = Location::in_memory();
        let to = |key: &DecryptKey| location.clone().encrypting_to(Some(key.encrypt_key())).repository(7);
        // Archive unencrypted segments, and then segments for two different keys.
        let end = archive(&location.repository(7), ArchiveEnd::beginning(7, 1), 3).await;
        let end = archive(&to(&keys[0]), end, 4).await;
        archive(&to(&keys[1]), end, 5).await;
        assert_eq!(merger(&to(&keys[1])).round().await.unwrap(), 11);
        let reader = location.clone().decrypting_with(keys.to_vec()).repository(7);
        assert_eq!(names(&reader).await, [(1, 30), (31, 70), (71, 110), (111, 120)]);
        let mut read = Vec::new();
        for segment in segments_after(&reader, 0).await.unwrap() {
            let packed = fetch_packed(&reader, segment, &Trust::Unsigned).await.unwrap();
            let (head, entries) = unpack(&reader, packed).await.unwrap();
            assert!(head.encrypted_to.is_some());
            read.extend(entries);
        }
        assert_eq!(read, (1..=120).map(entry).collect::<Vec<_>>());
    }

    #[tokio::test]
    async fn replay_continues_after_concurrent_merge() {
        let repository = Location::in_memory().repository(7);
        archive(&repository, ArchiveEnd::beginning(7, 0), 5).await;
        let catalog = Catalog::load(&repository, &Trust::Unsigned).await.unwrap();
        let backup = base(0);
        let plan = Plan {
            segments: catalog.path(&backup, None).unwrap(),
            backup,
            stop: None,
        };
        assert_eq!(merger(&repository).round().await.unwrap(), 4);
        let dir = tempfile::tempdir().unwrap();
        let mut state = open_state(dir.path()).unwrap();
        let replayed = replay(&repository, &catalog, &plan, &Trust::Unsigned, &mut state, &silent()).await;
        assert_eq!(replayed.unwrap().entries, 50);
        let store = state.store().clone();
        drop(state);
        store.close().unwrap();
    }

    #[tokio::test]
    async fn untrusted_segments_are_not_merged() {
        let repository = Location::in_memory().repository(7);
        archive(&repository, ArchiveEnd::beginning(7, 1), 5).await;
        let dir = tempfile::tempdir().unwrap();
        let key = SigningKey::create(&dir.path().join("key")).unwrap();
        let mut merger = Merger {
            trust: Trust::Keys(vec![key.verify_key()]),
            key: Some(key),
            ..merger(&repository)
        };
        assert_eq!(merger.round().await.unwrap(), 0);
        assert_eq!(names(&repository).await.len(), 5);
    }

    #[test]
    fn overlapping_and_large_segments_are_not_merged() {
        let segment = |first, last, bytes| Segment { first, last, bytes };
        let (a, b, c) = (segment(1, 5, 9), segment(6, 9, 9), segment(10, 12, 9));
        assert_eq!(runs(&[a, b, c]), [vec![a, b, c]]);
        assert_eq!(runs(&[a, segment(6, 9, SMALL), c]), [] as [Vec<Segment>; 0]);
        assert_eq!(runs(&[a, c]), [] as [Vec<Segment>; 0]);
        // An interrupted merge or two concurrent leaders can leave overlaps like this.
        assert_eq!(runs(&[a, segment(1, 9, 9), b, c]), [] as [Vec<Segment>; 0]);
    }

    #[tokio::test]
    async fn only_recent_part_of_long_archive_is_listed() {
        let repository = Location::in_memory().repository(7);
        for at in 0..20_000 {
            let path = repository.segment(at * EACH + 1, at * EACH + EACH);
            repository.put(&path, "x".into()).await.unwrap();
        }
        assert_eq!(names(&repository).await.len(), 20_000);
        // One segment can hold as many entries as ten thousand of these.
        let found = segments_after(&repository, 199_990).await.unwrap();
        assert_eq!(found.len() as u64, ENTRIES_MAX / EACH + 1);
    }
}
