//! The format of a segment: a range of consecutive Raft log entries that is archived as one object.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use jiff::Timestamp;
use muster_core::{ClusterCommand, Command, LogIndex};
use muster_store::{EntryKind, LogEntry, LogPosition};
use serde::{Deserialize, Serialize};

use crate::age::{self, EncryptKey, Encryption};
use crate::chain::Chain;
use crate::error::{Error, Result};
use crate::keys::{SigningKey, Trust};
use crate::manifest::Position;
use crate::sealed::{self, format};
use crate::serde_hex;

/// Maximum uncompressed size of an archived log segment, which bounds the memory that a hostile segment can make a
/// reader allocate. A single entry can be 32 MiB.
const RAW_BYTES_MAX: usize = 96 << 20;
/// Maximum number of log entries in one archived segment; further entries go into the next segment. A search for the
/// segment with a given index therefore has to list only this far back.
pub(crate) const ENTRIES_MAX: u64 = 100_000;
/// An upper bound on the size of an archived log segment's header, including its signature.
pub(crate) const HEAD_BYTES_MAX: u64 = 4 << 10;
const LEVEL: i32 = 1;
/// The size of the header of each log entry in an archived segment: length, term, node and kind.
const ENTRY_HEAD: usize = 4 + 8 + 8 + 1;

/// The header of a segment, which is a range of consecutive Raft log entries archived as one object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SegmentHead {
    pub format: u32,
    #[serde(with = "serde_hex::id")]
    pub cluster: u128,
    /// The log positions of the segment's first entry (`first`) and last entry (`last`).
    pub first: Position,
    pub last: Position,
    /// The state machine's clock before the segment's first entry (`from_ms`) and after its last (`to_ms`), in
    /// milliseconds.
    pub from_ms: u64,
    pub to_ms: u64,
    /// The offset that is added to the state machine's clock (`from_ms` and `to_ms`) to get wall-clock time, in
    /// milliseconds.
    #[serde(default)]
    pub clock_offset: i64,
    /// The running hash of the archived log before the segment's first entry (`chain_before`) and after its last
    /// (`chain_after`).
    #[serde(with = "serde_hex::digest")]
    pub chain_before: [u8; 32],
    #[serde(with = "serde_hex::digest")]
    pub chain_after: [u8; 32],
    /// True if the log archive starts with this segment, or restarts with it after missing entries.
    pub begins: bool,
    /// The node that archived the segment. `created` is the time at which it did so, by its own clock.
    pub node: u64,
    pub created: Timestamp,
    /// The key to which the body is encrypted, or `None` if it is not encrypted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encrypted_to: Option<EncryptKey>,
    /// The uncompressed size of the segment's entries. `packed_bytes` is their stored size, after compression and any
    /// encryption.
    pub raw_bytes: u64,
    pub packed_bytes: u64,
    /// The BLAKE3 hash of the segment's entries as stored, after compression and any encryption.
    #[serde(with = "serde_hex::digest")]
    pub blake3: [u8; 32],
}

impl SegmentHead {
    /// Returns the wall-clock time before the segment's first log entry and after its last, in milliseconds since the
    /// Unix epoch.
    pub(crate) fn times_of_day(&self) -> (u64, u64) {
        let of_day = |ms: u64| ms.saturating_add_signed(self.clock_offset);
        (of_day(self.from_ms), of_day(self.to_ms))
    }
}

/// The position, running hash and time at the end of the archived log, from which the next segment continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ArchiveEnd {
    /// The index of the next entry to archive.
    pub next: LogIndex,
    /// The position of the last archived entry.
    pub last: Option<Position>,
    pub chain: Chain,
    /// The state machine's clock after the last archived entry, in milliseconds.
    pub time_ms: u64,
    /// The offset that is added to the state machine's clock (`time_ms`) to get wall-clock time.
    pub clock_offset: i64,
}

impl ArchiveEnd {
    /// Returns the starting point of a new archive, or of an archive that restarts after a gap.
    pub(crate) fn beginning(cluster: u128, next: LogIndex) -> Self {
        Self {
            next,
            last: None,
            chain: Chain::begin(cluster, next),
            time_ms: 0,
            clock_offset: 0,
        }
    }

    pub(crate) fn after(head: &SegmentHead) -> Self {
        Self {
            next: head.last.index + 1,
            last: Some(head.last),
            chain: Chain(head.chain_after),
            time_ms: head.to_ms,
            clock_offset: head.clock_offset,
        }
    }
}

/// Encodes the log entries that follow `end` as an archive segment, and returns its header and the bytes to upload. The
/// segment stops before an entry that changes the offset between the state machine's clock and wall-clock time.
///
/// `clock_offset` is the offset of a state in which all of `entries` have been applied.
pub(crate) fn encode(
    cluster: u128,
    node: u64,
    end: &ArchiveEnd,
    entries: &[LogEntry],
    clock_offset: i64,
    to: Option<EncryptKey>,
    key: Option<&SigningKey>,
) -> Result<(SegmentHead, Bytes)> {
    let (entries, clock_offset) = if clock_offset == end.clock_offset {
        (entries, clock_offset)
    } else {
        prefix_with_one_offset(end, entries)?
    };
    let (Some(first), Some(last)) = (entries.first(), entries.last()) else {
        return Err(Error::Invalid("the log segment has no entries".to_owned()));
    };
    let mut raw = BytesMut::new();
    let (mut chain, mut time) = (end.chain, end.time_ms);
    for entry in entries {
        chain = chain.next(entry);
        time = time.max(stamp(entry)?);
        put_entry(&mut raw, entry);
    }
    let head = SegmentHead {
        format: format(to),
        cluster,
        first: first.position.into(),
        last: last.position.into(),
        from_ms: end.time_ms,
        to_ms: time,
        clock_offset,
        chain_before: end.chain.0,
        chain_after: chain.0,
        begins: end.last.is_none(),
        node,
        created: Timestamp::now(),
        encrypted_to: to,
        raw_bytes: 0,
        packed_bytes: 0,
        blake3: [0; 32],
    };
    pack(head, &raw, key)
}

/// The concatenated contents of the archived log segments that are being merged into one.
pub(crate) enum Content {
    /// The uncompressed log entries of unencrypted segments.
    Entries(BytesMut),
    /// The bodies of encrypted segments, which the merging node cannot read, and the uncompressed size of their
    /// entries.
    Sealed(BytesMut, u64),
}

/// Builds one archived log segment from the consecutive segments `first` to `last`. If `to` is set, unencrypted entries
/// are encrypted to that key.
pub(crate) fn merge(
    node: u64,
    first: SegmentHead,
    last: &SegmentHead,
    content: &Content,
    to: Option<EncryptKey>,
    key: Option<&SigningKey>,
) -> Result<Bytes> {
    let head = SegmentHead {
        last: last.last,
        to_ms: last.to_ms,
        clock_offset: last.clock_offset,
        chain_after: last.chain_after,
        node,
        created: Timestamp::now(),
        ..first
    };
    let packed = match content {
        Content::Sealed(packed, raw_bytes) => finish(head, *raw_bytes, packed, key),
        Content::Entries(raw) => {
            let head = SegmentHead {
                format: format(to),
                encrypted_to: to,
                ..head
            };
            pack(head, raw, key)
        }
    };
    packed.map(|(_, object)| object)
}

fn pack(head: SegmentHead, raw: &[u8], key: Option<&SigningKey>) -> Result<(SegmentHead, Bytes)> {
    let mut packed = zstd::bulk::compress(raw, LEVEL).map_err(Error::io("compressing a log segment"))?;
    if let Some(to) = &head.encrypted_to {
        let sealed = age::seal(to, &packed)?;
        // Prefix the length, so that merged segments can concatenate several encrypted parts.
        packed = [&(sealed.len() as u32).to_le_bytes()[..], &sealed].concat();
    }
    finish(head, raw.len() as u64, &packed, key)
}

/// Fills in the sizes and hash in a log segment's header, signs it if there is a key, and appends the body.
fn finish(head: SegmentHead, raw_bytes: u64, packed: &[u8], key: Option<&SigningKey>) -> Result<(SegmentHead, Bytes)> {
    let head = SegmentHead {
        raw_bytes,
        packed_bytes: packed.len() as u64,
        blake3: *blake3::hash(packed).as_bytes(),
        ..head
    };
    let object = sealed::seal(&head, key, packed)?;
    Ok((head, object))
}

pub(crate) fn put_entry(raw: &mut BytesMut, entry: &LogEntry) {
    raw.put_u32_le(entry.data.len() as u32);
    raw.put_u64_le(entry.position.term);
    raw.put_u64_le(entry.position.node);
    raw.put_u8(entry.kind as u8);
    raw.put_slice(&entry.data);
}

/// Parses the uncompressed log entries of an archived segment that starts at index `first`. The error describes the
/// defect.
pub(crate) fn take_entries(mut raw: Bytes, first: LogIndex) -> std::result::Result<Vec<LogEntry>, &'static str> {
    const CUT: &str = "its last entry is truncated";
    let mut entries = Vec::new();
    while raw.has_remaining() {
        if entries.len() as u64 == ENTRIES_MAX {
            return Err("it exceeds the maximum number of entries");
        }
        if raw.remaining() < ENTRY_HEAD {
            return Err(CUT);
        }
        let length = raw.get_u32_le() as usize;
        let (term, node) = (raw.get_u64_le(), raw.get_u64_le());
        let kind = EntryKind::from_byte(raw.get_u8()).ok_or("an entry has an unknown type")?;
        if raw.remaining() < length {
            return Err(CUT);
        }
        let index = first.checked_add(entries.len() as u64);
        let index = index.ok_or("its entries exceed the maximum log index")?;
        entries.push(LogEntry {
            position: LogPosition { term, node, index },
            kind,
            data: raw.split_to(length),
        });
    }
    Ok(entries)
}

/// Returns the timestamp that the leader gave to a log entry, or 0 for a blank or membership entry.
pub(crate) fn stamp(entry: &LogEntry) -> Result<u64> {
    match entry.kind {
        EntryKind::Commands => muster_store::codec::batch_stamp(&entry.data)
            .map_err(Error::store(format!("log entry {}", entry.position.index))),
        EntryKind::Blank | EntryKind::Membership => Ok(0),
    }
}

/// Returns the longest prefix of `entries` in which the offset between the state machine's clock and wall-clock time
/// does not change, and that offset. This decodes the entries, so it is used only in the rare case that the offset has
/// changed.
fn prefix_with_one_offset<'a>(end: &ArchiveEnd, entries: &'a [LogEntry]) -> Result<(&'a [LogEntry], i64)> {
    let mut offset = end.clock_offset;
    for (at, entry) in entries.iter().enumerate() {
        if entry.kind != EntryKind::Commands {
            continue;
        }
        let batch = muster_store::codec::decode_batch(&entry.data)
            .map_err(Error::store(format!("log entry {}", entry.position.index)))?;
        match batch.commands.iter().filter_map(clock_set).next_back() {
            Some(set) if at == 0 => offset = set,
            Some(_) => return Ok((&entries[..at], offset)),
            None => {}
        }
    }
    Ok((entries, offset))
}

fn clock_set(command: &Command) -> Option<i64> {
    match command {
        Command::Once { command, .. } | Command::Audited { command, .. } => clock_set(command),
        Command::Cluster(command) => match **command {
            ClusterCommand::SetClock { offset } => Some(offset),
            _ => None,
        },
        _ => None,
    }
}

/// Reads an archived log segment's header, and checks its signature and cluster id. Returns it with the unverified
/// body.
pub(crate) fn head(object: &str, bytes: &Bytes, cluster: u128, trust: &Trust) -> Result<(SegmentHead, Bytes)> {
    let opened = sealed::open::<SegmentHead>(object, bytes, trust)?;
    if opened.document.cluster != cluster {
        return Err(Error::Foreign {
            object: object.to_owned(),
            found: opened.document.cluster,
            expected: cluster,
        });
    }
    if opened.document.last.index == u64::MAX {
        return Err(Error::tampered(object, "its last log index is out of range"));
    }
    Ok((opened.document, opened.rest))
}

/// Reads an archived log segment, and verifies its compressed body against the size and hash in the header.
pub(crate) fn packed(object: &str, bytes: &Bytes, cluster: u128, trust: &Trust) -> Result<(SegmentHead, Bytes)> {
    let (head, packed) = head(object, bytes, cluster, trust)?;
    if packed.len() as u64 != head.packed_bytes || blake3::hash(&packed).as_bytes() != &head.blake3 {
        return Err(Error::tampered(object, "its entries do not match its header"));
    }
    Ok((head, packed))
}

/// Splits the next length-prefixed encrypted part off the body of a log segment. A merged segment has several parts.
fn take_part(rest: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = rest.split_first_chunk()?;
    rest.split_at_checked(u32::from_le_bytes(*length) as usize)
}

/// Decrypts and decompresses the body of an archived log segment, and verifies its entries against the running hash in
/// the header.
pub(crate) fn entries(
    object: &str,
    head: &SegmentHead,
    packed: &[u8],
    encryption: &Encryption,
) -> Result<Vec<LogEntry>> {
    let wrong = |reason: &str| Error::tampered(object, reason);
    let size = usize::try_from(head.raw_bytes)
        .ok()
        .filter(|size| *size <= RAW_BYTES_MAX);
    let size = size.ok_or_else(|| wrong("it exceeds the maximum size"))?;
    let unpack = |packed: &[u8], size: usize| {
        zstd::bulk::decompress(packed, size).map_err(|error| wrong(&format!("it cannot be decompressed: {error}")))
    };
    encryption.check(object, head.encrypted_to)?;
    let raw = if head.encrypted_to.is_none() {
        unpack(packed, size)?
    } else {
        let mut raw = Vec::new();
        let mut rest = packed;
        while !rest.is_empty() {
            let (part, later) = take_part(rest).ok_or_else(|| wrong("its last part is truncated"))?;
            raw.extend(unpack(&age::open(object, part, &encryption.keys)?, size - raw.len())?);
            rest = later;
        }
        raw
    };
    let entries = take_entries(raw.into(), head.first.index).map_err(wrong)?;
    let chain = entries.iter().fold(Chain(head.chain_before), Chain::next);
    let ends = entries.first().zip(entries.last());
    let ends = ends.map(|(first, last)| (Position::from(first.position), Position::from(last.position)));
    if ends != Some((head.first, head.last)) || chain.0 != head.chain_after {
        return Err(wrong("its entries do not match the hash chain in its header"));
    }
    Ok(entries)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decode(object: &str, bytes: &Bytes, cluster: u128, trust: &Trust) -> Result<(SegmentHead, Vec<LogEntry>)> {
        let (head, packed) = packed(object, bytes, cluster, trust)?;
        let entries = entries(object, &head, &packed, &Encryption::default())?;
        Ok((head, entries))
    }

    pub(crate) fn entry(index: u64, text: &str) -> LogEntry {
        LogEntry {
            position: LogPosition {
                term: 2,
                node: 1,
                index,
            },
            kind: EntryKind::Membership,
            data: Bytes::copy_from_slice(text.as_bytes()),
        }
    }

    #[test]
    fn segments_from_different_nodes_share_one_chain() {
        let all: Vec<_> = (5..25).map(|index| entry(index, &format!("entry {index}"))).collect();
        let begin = ArchiveEnd::beginning(7, 5);
        let (first, object) = encode(7, 1, &begin, &all[..10], 0, None, None).unwrap();
        let (read, entries) = decode("a", &object, 7, &Trust::Unsigned).unwrap();
        assert_eq!((&read, &entries[..]), (&first, &all[..10]));
        assert!(first.begins);
        // Another node continues from an earlier end, so the segments overlap.
        let (early, _) = encode(7, 2, &begin, &all[..4], 0, None, None).unwrap();
        let (longer, _) = encode(7, 2, &ArchiveEnd::after(&early), &all[4..], 0, None, None).unwrap();
        let (rest, _) = encode(7, 1, &ArchiveEnd::after(&first), &all[10..], 0, None, None).unwrap();
        assert_eq!(longer.chain_after, rest.chain_after);
        assert!(!rest.begins && rest.chain_before == first.chain_after);
    }

    #[test]
    fn modified_segment_is_detected() {
        let entries = [entry(1, "one"), entry(2, "two")];
        let (head, object) = encode(7, 1, &ArchiveEnd::beginning(7, 1), &entries, 0, None, None).unwrap();
        let check = |bytes: Bytes| decode("it", &bytes, 7, &Trust::Unsigned);
        assert!(matches!(
            decode("it", &object, 8, &Trust::Unsigned),
            Err(Error::Foreign { found: 7, .. })
        ));
        let body = object.len() - head.packed_bytes as usize;
        for at in body..object.len() {
            let mut changed = object.to_vec();
            changed[at] ^= 1;
            assert!(check(changed.into()).is_err(), "at {at}");
        }
        assert!(check(object.slice(..object.len() - 1)).is_err());
        // Forge an unsigned header with the chain value of different entries.
        let (other, _) = encode(
            7,
            1,
            &ArchiveEnd::beginning(7, 1),
            &[entry(1, "eno"), entry(2, "two")],
            0,
            None,
            None,
        )
        .unwrap();
        let packed = object.slice(body..);
        let forged = SegmentHead {
            chain_after: other.chain_after,
            ..head
        };
        let forged = sealed::seal(&forged, None, &packed).unwrap();
        assert!(check(forged).unwrap_err().to_string().contains("chain"));
    }
}
