//! The stored format of log entries, which form a hash chain.
//!
//! The key is `e` and the big-endian index. The value is little-endian: version, kind, term, node, predecessor's hash,
//! own hash and data. The own hash is XXH3-128 over the preceding header fields, the index and the XXH3-128 of the
//! data, so it serves as both checksum and chain link. It detects corruption but not forgery.

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_128;

use super::types::{EntryKind, LogEntry, LogPosition};
use crate::{Error, Result};

const VERSION: u8 = 1;
pub(super) const HEADER: usize = 1 + 1 + 8 + 8 + 16 + 16;
const WHAT: &str = "log entry";

pub(super) const KEY_SIZE: usize = 9;
const ENTRY_TAG: u8 = b'e';
/// The database key that stores the position and hash up to which the log was purged.
pub(super) const PURGED_KEY: &[u8] = b"p";
/// The database key that stores the node's Raft vote.
pub(super) const VOTE_KEY: &[u8] = b"v";

/// The position and hash of a log entry, to which the next entry in the hash chain links.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ChainEnd {
    pub position: LogPosition,
    pub hash: u128,
}

/// A log entry as it is stored, with its own hash and the hash of its predecessor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Record {
    pub entry: LogEntry,
    /// The hash of the previous entry, or 0 for the very first entry.
    pub previous: u128,
    pub hash: u128,
}

impl Record {
    /// Creates the stored form of a log entry, with a hash that covers the entry and `previous`, the hash of its
    /// predecessor.
    pub fn new(entry: LogEntry, previous: u128) -> Self {
        let hash = hash(&entry.position, entry.kind, previous, &entry.data);
        Self { entry, previous, hash }
    }

    pub fn link(&self) -> ChainEnd {
        ChainEnd {
            position: self.entry.position,
            hash: self.hash,
        }
    }

    /// Returns the stored size, excluding the key.
    pub fn size(&self) -> usize {
        HEADER + self.entry.data.len()
    }

    pub fn encode_into(&self, out: &mut Vec<u8>) {
        out.clear();
        out.reserve(self.size());
        out.extend([VERSION, self.entry.kind as u8]);
        out.extend(self.entry.position.term.to_le_bytes());
        out.extend(self.entry.position.node.to_le_bytes());
        out.extend(self.previous.to_le_bytes());
        out.extend(self.hash.to_le_bytes());
        out.extend_from_slice(&self.entry.data);
    }

    /// Decodes an entry and verifies its hash.
    pub fn decode(index: u64, bytes: &[u8]) -> Result<Self> {
        let damaged = |detail: String| Error::LogDamaged { index, detail };
        let mut rest = bytes;
        let [version] = take(&mut rest).ok_or_else(|| damaged("it is empty".into()))?;
        if version != VERSION {
            return Err(Error::UnknownVersion {
                what: WHAT,
                found: version,
                newest: VERSION,
            });
        }
        let mut header = || {
            let [kind] = take(&mut rest)?;
            let term = u64::from_le_bytes(take(&mut rest)?);
            let node = u64::from_le_bytes(take(&mut rest)?);
            let previous = u128::from_le_bytes(take(&mut rest)?);
            let hash = u128::from_le_bytes(take(&mut rest)?);
            Some((kind, LogPosition { term, node, index }, previous, hash))
        };
        let (kind, position, previous, stored) =
            header().ok_or_else(|| damaged(format!("it has {} bytes, which is shorter than a header", bytes.len())))?;
        let kind = EntryKind::from_byte(kind).ok_or_else(|| damaged(format!("unknown record type {kind}")))?;
        if hash(&position, kind, previous, rest) != stored {
            return Err(damaged("its hash does not match its content".into()));
        }
        let data = Bytes::copy_from_slice(rest);
        Ok(Self {
            entry: LogEntry { position, kind, data },
            previous,
            hash: stored,
        })
    }

    /// Checks that this entry directly follows `before` in both index and hash.
    pub fn check_follows(&self, before: &ChainEnd) -> Result<()> {
        let index = self.entry.position.index;
        if index != before.position.index + 1 {
            return Err(Error::LogDamaged {
                index: before.position.index + 1,
                detail: format!("it is missing; the next entry is {index}"),
            });
        }
        if self.previous != before.hash {
            return Err(Error::LogDamaged {
                index,
                detail: "it does not follow the previous entry".into(),
            });
        }
        Ok(())
    }
}

fn hash(position: &LogPosition, kind: EntryKind, previous: u128, data: &[u8]) -> u128 {
    let mut header = [0; 1 + 1 + 8 + 8 + 8 + 16 + 16];
    header[0] = VERSION;
    header[1] = kind as u8;
    header[2..10].copy_from_slice(&position.index.to_le_bytes());
    header[10..18].copy_from_slice(&position.term.to_le_bytes());
    header[18..26].copy_from_slice(&position.node.to_le_bytes());
    header[26..42].copy_from_slice(&previous.to_le_bytes());
    header[42..58].copy_from_slice(&xxh3_128(data).to_le_bytes());
    xxh3_128(&header)
}

/// Returns the first link of a new hash chain of log entries, for a log that continues after a snapshot whose entries
/// this node never had.
pub(super) fn begin_at(position: LogPosition) -> ChainEnd {
    ChainEnd {
        position,
        hash: hash(&position, EntryKind::Blank, 0, b"snapshot"),
    }
}

pub(super) fn entry_key(index: u64) -> [u8; KEY_SIZE] {
    let mut key = [ENTRY_TAG; KEY_SIZE];
    key[1..].copy_from_slice(&index.to_be_bytes());
    key
}

/// Returns the index in an entry's key, or `None` for any other key.
pub(super) fn entry_index(key: &[u8]) -> Option<u64> {
    let (tag, index) = key.split_first()?;
    let index = index.try_into().ok()?;
    (*tag == ENTRY_TAG).then(|| u64::from_be_bytes(index))
}

pub(super) fn encode_link(link: &ChainEnd) -> Vec<u8> {
    let mut out = vec![VERSION];
    out.extend(link.position.term.to_le_bytes());
    out.extend(link.position.node.to_le_bytes());
    out.extend(link.position.index.to_le_bytes());
    out.extend(link.hash.to_le_bytes());
    seal(out)
}

pub(super) fn decode_link(bytes: &[u8]) -> Result<ChainEnd> {
    const WHAT: &str = "log purge position";
    let mut rest = unseal(WHAT, bytes)?;
    let mut parts = || {
        let term = u64::from_le_bytes(take(&mut rest)?);
        let node = u64::from_le_bytes(take(&mut rest)?);
        let index = u64::from_le_bytes(take(&mut rest)?);
        let hash = u128::from_le_bytes(take(&mut rest)?);
        let position = LogPosition { term, node, index };
        rest.is_empty().then_some(ChainEnd { position, hash })
    };
    parts().ok_or_else(|| Error::damaged(WHAT, format!("it has {} bytes", bytes.len())))
}

/// The maximum size of a vote. The vote is also stored in the high-water mark, which has a fixed size.
pub(super) const VOTE_BYTES_MAX: usize = 64;

/// A stored vote. Its data is opaque, and its sequence number reveals a lost vote.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Vote {
    /// The sequence number of the vote, starting at 1.
    pub number: u64,
    pub data: Bytes,
}

impl Vote {
    pub fn encode(&self) -> Vec<u8> {
        let mut out = vec![VERSION];
        out.extend(self.number.to_le_bytes());
        out.extend_from_slice(&self.data);
        seal(out)
    }

    pub fn decode(bytes: &[u8]) -> Result<Self> {
        const WHAT: &str = "vote";
        let mut rest = unseal(WHAT, bytes)?;
        let number = take(&mut rest).ok_or_else(|| Error::damaged(WHAT, format!("it has {} bytes", bytes.len())))?;
        Ok(Self {
            number: u64::from_le_bytes(number),
            data: Bytes::copy_from_slice(rest),
        })
    }
}

/// Appends a CRC-32 of all the bytes.
pub(super) fn seal(mut out: Vec<u8>) -> Vec<u8> {
    let crc = crc32fast::hash(&out);
    out.extend(crc.to_le_bytes());
    out
}

/// Verifies the CRC and the version, and returns the bytes between them.
pub(super) fn unseal<'a>(what: &'static str, bytes: &'a [u8]) -> Result<&'a [u8]> {
    let (body, crc) = bytes
        .split_last_chunk::<4>()
        .ok_or_else(|| Error::damaged(what, format!("it has {} bytes", bytes.len())))?;
    if crc32fast::hash(body) != u32::from_le_bytes(*crc) {
        return Err(Error::damaged(what, "its checksum does not match its content"));
    }
    match body.split_first() {
        Some((&VERSION, rest)) => Ok(rest),
        Some((&found, _)) => Err(Error::UnknownVersion {
            what,
            found,
            newest: VERSION,
        }),
        None => Err(Error::damaged(what, "it is empty")),
    }
}

pub(super) fn take<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    let (head, tail) = rest.split_first_chunk::<N>()?;
    *rest = tail;
    Some(*head)
}
