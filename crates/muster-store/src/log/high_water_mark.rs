//! The high-water mark: the directory's owner, the synced end of the log, and the last vote.
//!
//! RocksDB silently drops a corrupt tail of its write-ahead log. The mark lets a node detect that it has lost
//! acknowledged entries or a vote. It contains the vote itself, so a node that has lost its log can still be refilled.
//!
//! Two copies are stored in files next to the database:
//!
//! - After every log sync, the active copy is overwritten without a sync. It survives a process crash immediately, and a
//!   power failure once the kernel has written it.
//! - Twice per [`crate::StoreOptions::mark_interval`], and twice after the last entry, the active copy is synced and the
//!   other one becomes active, so that one is always intact. This sync overlaps with the log's next one.
//! - Both are also synced before a vote response, before a truncation, and at each step of a refill.
//!
//! The loss of a vote or of an entry older than the interval is therefore always detected. The loss of a newer entry is
//! detected unless the power fails within the interval. The mark is never ahead of the log.

use std::fs::{File, OpenOptions};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use muster_failpoint::failpoint;

use super::background_sync::BackgroundSync;
use super::record::{ChainEnd, VOTE_BYTES_MAX, Vote, seal, take, unseal};
use super::types::LogPosition;
use crate::{Error, Result, files};

const WHAT: &str = "high-water mark";
const SYNCING: &str = "syncing the high-water mark";
const VERSION: u8 = 1;
const SIZE: usize = 1 + 8 + (16 + 8 + 16 + 16) + 4 + 1 + 1 + (24 + 16) + (8 + 1 + VOTE_BYTES_MAX) + 4;

/// The node that owns a data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Owner {
    pub cluster: u128,
    pub node: u64,
    /// The id of the cluster that this cluster replaced through a recovery or restore.
    pub predecessor: Option<u128>,
    /// A random number that identifies the directory of a node that joined with a token, or 0 for a founding node.
    pub instance: u128,
}

/// The progress of repairing a corrupt node with data from the other nodes. The node must not vote during such a
/// refill.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Refill {
    /// The node's data is not being repaired.
    #[default]
    No = 0,
    /// The corrupt data is being moved aside, and an empty log and state are being created.
    Emptying = 1,
    /// The node is receiving the log and state again from the other nodes.
    Filling = 2,
}

/// The record, stored outside the log's database, of the log's synced end, the last vote and the directory's owner. It
/// lets a node detect that it has lost acknowledged entries or a vote.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct HighWaterMark {
    /// Incremented on every write. Of the two copies, the one with the higher number is current.
    pub sequence: u64,
    /// The cluster and node that own the data directory, or `None` until it is assigned to a node.
    pub owner: Option<Owner>,
    /// The highest feature level of the stored data. A binary that does not support this level must not open the data.
    pub level: u32,
    pub refill: Refill,
    /// The position and hash of the last log entry that is known to be synced.
    pub end: Option<ChainEnd>,
    /// The node's last Raft vote.
    pub vote: Option<Vote>,
}

impl HighWaterMark {
    pub fn encode(&self) -> Vec<u8> {
        let owner = self.owner.unwrap_or(Owner {
            cluster: 0,
            node: 0,
            predecessor: None,
            instance: 0,
        });
        let mut out = Vec::with_capacity(SIZE);
        out.push(VERSION);
        out.extend(self.sequence.to_le_bytes());
        // A cluster id is never 0, so 0 encodes the absence of an owner.
        out.extend(owner.cluster.to_le_bytes());
        out.extend(owner.node.to_le_bytes());
        out.extend(owner.predecessor.unwrap_or(0).to_le_bytes());
        out.extend(owner.instance.to_le_bytes());
        out.extend(self.level.to_le_bytes());
        out.push(self.refill as u8);
        out.push(u8::from(self.end.is_some()));
        let none = LogPosition {
            term: 0,
            node: 0,
            index: 0,
        };
        let (position, hash) = self.end.map_or((none, 0), |end| (end.position, end.hash));
        out.extend(position.term.to_le_bytes());
        out.extend(position.node.to_le_bytes());
        out.extend(position.index.to_le_bytes());
        out.extend(hash.to_le_bytes());
        let (number, data) = self
            .vote
            .as_ref()
            .map_or((0, Bytes::new()), |vote| (vote.number, vote.data.clone()));
        let mut padded = [0; VOTE_BYTES_MAX];
        padded[..data.len()].copy_from_slice(&data);
        out.extend(number.to_le_bytes());
        out.push(data.len() as u8);
        out.extend(padded);
        seal(out)
    }

    pub fn decode(bytes: &[u8]) -> Result<Self> {
        let mut rest = unseal(WHAT, bytes)?;
        let mut parts = || {
            let sequence = u64::from_le_bytes(take(&mut rest)?);
            let cluster = u128::from_le_bytes(take(&mut rest)?);
            let node = u64::from_le_bytes(take(&mut rest)?);
            let predecessor = u128::from_le_bytes(take(&mut rest)?);
            let instance = u128::from_le_bytes(take(&mut rest)?);
            let level = u32::from_le_bytes(take(&mut rest)?);
            let [refill, some] = take(&mut rest)?;
            let refill = match refill {
                0 => Refill::No,
                1 => Refill::Emptying,
                2 => Refill::Filling,
                _ => return None,
            };
            let term = u64::from_le_bytes(take(&mut rest)?);
            let leader = u64::from_le_bytes(take(&mut rest)?);
            let index = u64::from_le_bytes(take(&mut rest)?);
            let hash = u128::from_le_bytes(take(&mut rest)?);
            let number = u64::from_le_bytes(take(&mut rest)?);
            let [length] = take(&mut rest)?;
            let padded: [u8; VOTE_BYTES_MAX] = take(&mut rest)?;
            let data = Bytes::copy_from_slice(padded.get(..usize::from(length))?);
            let position = LogPosition {
                term,
                node: leader,
                index,
            };
            rest.is_empty().then_some(Self {
                sequence,
                owner: (cluster != 0).then_some(Owner {
                    cluster,
                    node,
                    predecessor: (predecessor != 0).then_some(predecessor),
                    instance,
                }),
                level,
                refill,
                end: (some == 1).then_some(ChainEnd { position, hash }),
                vote: (number > 0).then_some(Vote { number, data }),
            })
        };
        parts().ok_or_else(|| Error::damaged(WHAT, format!("it has {} bytes in an unknown format", bytes.len())))
    }

    /// Checks that the vote read from the log's database is not older than, or different from, the vote in this
    /// high-water mark.
    pub fn check_vote(&self, found: Option<&Vote>) -> Result<()> {
        let Some(expected) = &self.vote else { return Ok(()) };
        let number = found.map_or(0, |vote| vote.number);
        if number < expected.number {
            return Err(Error::VoteBelowMark {
                found: number,
                expected: expected.number,
            });
        }
        // A higher number means that the process crashed between the two writes, before it sent the vote response.
        if number == expected.number && found != Some(expected) {
            return Err(Error::damaged("vote", "it differs from the one that was synced"));
        }
        Ok(())
    }
}

/// The two files, `mark-a` and `mark-b`, that each store a copy of the record of the log's synced end and the last
/// vote.
#[derive(Debug)]
pub(crate) struct HighWaterMarkFiles {
    /// The active copy, followed by the copy that has no unsynced writes.
    copies: [Arc<File>; 2],
    /// Syncs the second copy.
    background: BackgroundSync,
}

impl HighWaterMarkFiles {
    /// Opens or creates both files and reads the current mark, which is `None` if both files are new or empty.
    pub fn open(dir: &Path) -> Result<(Self, Option<HighWaterMark>)> {
        let (a, bytes_a) = open(&dir.join("mark-a"))?;
        let (b, bytes_b) = open(&dir.join("mark-b"))?;
        files::sync_dir(dir)?;
        let (are_equal, mark) = (bytes_a == bytes_b, choose([bytes_a.clone(), bytes_b])?);
        let mut copies = [Arc::new(a), Arc::new(b)];
        if !are_equal {
            // The other copy is older or corrupt, so it is overwritten first. A process crash leaves this one unsynced.
            if HighWaterMark::decode(&bytes_a).ok() == mark {
                copies.swap(0, 1);
            }
            copies[1].sync_data().map_err(Error::io(SYNCING))?;
        }
        let background = BackgroundSync::spawn("log-mark").map_err(Error::io(SYNCING))?;
        Ok((Self { copies, background }, mark))
    }

    /// Reads the current mark without modifying the directory.
    pub fn peek(dir: &Path) -> Result<Option<HighWaterMark>> {
        let read = |name| Ok(files::read_small(&dir.join(name))?.unwrap_or_default());
        choose([read("mark-a")?, read("mark-b")?])
    }

    /// Returns the names of the high-water mark's files that are missing or cannot be decoded.
    pub fn damaged_copies(dir: &Path) -> Result<Vec<&'static str>> {
        let mut damaged = Vec::new();
        for name in ["mark-a", "mark-b"] {
            let bytes = files::read_small(&dir.join(name))?.unwrap_or_default();
            if HighWaterMark::decode(&bytes).is_err() {
                damaged.push(name);
            }
        }
        Ok(damaged)
    }

    /// Writes the mark to the active copy without a sync. That survives a process crash, but not necessarily a power
    /// failure.
    pub fn write_unsynced(&mut self, mark: &HighWaterMark) -> Result<()> {
        self.finish_sync()?;
        failpoint!("mark.note.before_write", Error::injected);
        self.copies[0]
            .write_all_at(&mark.encode(), 0)
            .map_err(Error::io("writing the high-water mark"))
    }

    /// Writes the mark to the active copy, starts to sync that copy on another thread, and activates the other copy.
    pub fn start_sync(&mut self, mark: &HighWaterMark) -> Result<()> {
        self.write_unsynced(mark)?;
        self.copies.swap(0, 1);
        self.background.start(&self.copies[1]).map_err(Error::io(SYNCING))
    }

    /// Waits for the result of [`Self::start_sync`].
    pub fn finish_sync(&mut self) -> Result<()> {
        self.background.finish().map_err(Error::io(SYNCING))
    }

    /// Writes the mark to both of its files and syncs them one after the other, so that one copy is always intact. No
    /// other sync may be in progress.
    pub fn sync(&self, mark: &HighWaterMark) -> Result<()> {
        let bytes = mark.encode();
        failpoint!("mark.sync.before_write", Error::injected);
        for file in &self.copies {
            file.write_all_at(&bytes, 0)
                .and_then(|()| file.sync_data())
                .map_err(Error::io(SYNCING))?;
            failpoint!("mark.sync.after_copy", Error::injected);
        }
        Ok(())
    }
}

/// Decodes the two stored copies of the high-water mark and returns the newer one. A corrupt copy is ignored, and the
/// next write repairs it.
fn choose(copies: [Vec<u8>; 2]) -> Result<Option<HighWaterMark>> {
    let mut newest: Option<HighWaterMark> = None;
    let mut damage = None;
    for copy in copies.iter().filter(|copy| !copy.is_empty()) {
        match HighWaterMark::decode(copy) {
            Ok(mark) if newest.as_ref().is_none_or(|newest| newest.sequence < mark.sequence) => newest = Some(mark),
            Ok(_) => {}
            // The checksum is valid, so a newer binary wrote this copy.
            Err(Error::UnknownVersion { found, newest, .. }) => {
                return Err(Error::NewerFormat {
                    found: found.into(),
                    newest: newest.into(),
                });
            }
            Err(error) => damage = Some(error),
        }
    }
    match (newest, damage) {
        (None, Some(damage)) => Err(Error::MarkLost {
            detail: damage.to_string(),
        }),
        (newest, _) => Ok(newest),
    }
}

fn open(path: &Path) -> Result<(File, Vec<u8>)> {
    let doing = || format!("opening {}", path.display());
    let file = OpenOptions::new()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .open(path)
        .map_err(Error::io(doing()))?;
    let mut bytes = vec![0; SIZE];
    let mut filled = 0;
    while filled < SIZE {
        match file.read_at(&mut bytes[filled..], filled as u64) {
            Ok(0) => break,
            Ok(read) => filled += read,
            // Treat an unreadable copy, such as one on a bad sector, as corrupt.
            Err(error) => {
                tracing::warn!(%error, path = %path.display(), "could not read one copy of the high-water mark");
                return Ok((file, vec![0; SIZE]));
            }
        }
    }
    bytes.truncate(filled);
    Ok((file, bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mark(sequence: u64) -> HighWaterMark {
        let position = LogPosition {
            term: 2,
            node: 1,
            index: 7 + sequence,
        };
        HighWaterMark {
            sequence,
            owner: Some(Owner {
                cluster: 77,
                node: 3,
                predecessor: Some(76),
                instance: 0xfeed,
            }),
            level: 6,
            refill: Refill::Filling,
            end: Some(ChainEnd { position, hash: 99 }),
            vote: Some(Vote {
                number: 3,
                data: Bytes::from_static(b"for node 2"),
            }),
        }
    }

    #[test]
    fn survives_corruption_of_one_copy() {
        for damaged in ["mark-a", "mark-b"] {
            for at in 0..SIZE {
                let dir = tempfile::tempdir().unwrap();
                let (files, found) = HighWaterMarkFiles::open(dir.path()).unwrap();
                assert_eq!(found, None);
                files.sync(&mark(5)).unwrap();
                let path = dir.path().join(damaged);
                let mut bytes = std::fs::read(&path).unwrap();
                assert_eq!(bytes.len(), SIZE);
                bytes[at] ^= 1;
                std::fs::write(&path, &bytes).unwrap();
                let found = HighWaterMarkFiles::open(dir.path()).unwrap().1;
                assert_eq!(found, Some(mark(5)), "{damaged} at {at}");
                assert_eq!(HighWaterMarkFiles::peek(dir.path()).unwrap(), Some(mark(5)));
            }
        }
    }

    #[test]
    fn newer_copy_wins_and_two_corrupt_copies_fail() {
        let dir = tempfile::tempdir().unwrap();
        let (mut files, _) = HighWaterMarkFiles::open(dir.path()).unwrap();
        files.sync(&mark(5)).unwrap();
        files.write_unsynced(&mark(6)).unwrap();
        assert_eq!(HighWaterMarkFiles::open(dir.path()).unwrap().1, Some(mark(6)));
        for name in ["mark-a", "mark-b"] {
            let path = dir.path().join(name);
            let bytes = std::fs::read(&path).unwrap();
            std::fs::write(&path, &bytes[..SIZE - 1]).unwrap();
        }
        assert!(matches!(
            HighWaterMarkFiles::open(dir.path()),
            Err(Error::MarkLost { .. })
        ));
    }

    #[test]
    fn synced_copy_is_not_overwritten_until_the_other_is_synced() {
        let dir = tempfile::tempdir().unwrap();
        let (mut files, _) = HighWaterMarkFiles::open(dir.path()).unwrap();
        let read = |name| {
            HighWaterMark::decode(&std::fs::read(dir.path().join(name)).unwrap())
                .unwrap()
                .sequence
        };
        files.start_sync(&mark(1)).unwrap();
        files.write_unsynced(&mark(2)).unwrap();
        assert_eq!(["mark-a", "mark-b"].map(read), [1, 2]);
        files.start_sync(&mark(3)).unwrap();
        files.write_unsynced(&mark(4)).unwrap();
        assert_eq!(["mark-a", "mark-b"].map(read), [4, 3]);
        let (mut files, _) = HighWaterMarkFiles::open(dir.path()).unwrap();
        files.write_unsynced(&mark(5)).unwrap();
        assert_eq!(["mark-a", "mark-b"].map(read), [4, 5]);
    }

    #[test]
    fn default_mark_round_trips() {
        let mark = HighWaterMark::default();
        assert_eq!(HighWaterMark::decode(&mark.encode()).unwrap(), mark);
    }
}
