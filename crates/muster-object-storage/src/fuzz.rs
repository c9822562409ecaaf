//! Fuzz targets for the objects in a backup location, which are untrusted. Any input must produce a value or an error,
//! and a value must survive a round trip.

#![allow(clippy::expect_used, reason = "the fuzzer detects panics")]

use std::fmt::Debug;

use bytes::{Bytes, BytesMut};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::age::{self, DecryptKey, Encryption, Opener};
use crate::keys::Trust;
use crate::manifest::Manifest;
use crate::sealed;
use crate::segment::{self, SegmentHead};

/// A fuzz target: its name, and a function that must not panic on any input.
pub type Target = (&'static str, fn(&[u8]));

/// All fuzz targets of this crate.
pub const TARGETS: &[Target] = &[
    ("backup-manifest", document::<Manifest>),
    ("backup-segment", segment),
    ("backup-entries", entries),
    ("backup-age", encrypted),
];

/// Fuzz target for decrypting `age` files. Checks that the result does not depend on how the bytes are split into
/// chunks.
fn encrypted(bytes: &[u8]) {
    let keys = [DecryptKey::for_fuzzing()];
    let (mut opener, mut plain) = (Opener::new("it", &keys), Vec::new());
    let pushed = bytes.chunks(61).try_for_each(|chunk| opener.push(chunk, &mut plain));
    let in_chunks = pushed.and_then(|()| opener.finish(&mut plain));
    let whole = age::open("it", bytes, &keys);
    // The limit on the header's length is checked between chunks.
    if in_chunks.is_ok() || bytes.len() < 8 << 10 {
        assert_eq!(whole.ok(), in_chunks.ok().map(|()| plain));
    }
}

fn document<T: Serialize + DeserializeOwned + Debug + PartialEq>(bytes: &[u8]) {
    let Ok(opened) = sealed::open::<T>("it", &Bytes::copy_from_slice(bytes), &Trust::Unsigned) else {
        return;
    };
    let again = sealed::seal(&opened.document, None, &opened.rest).expect("what was read can be written");
    let again = sealed::open::<T>("it", &again, &Trust::Unsigned).expect("what was written can be read");
    assert_eq!((again.document, again.rest), (opened.document, opened.rest));
}

/// Fuzzes the decoding of a whole segment of the archived log. Its hashes keep the fuzzer from reaching the entries,
/// which therefore have their own target.
fn segment(bytes: &[u8]) {
    document::<SegmentHead>(bytes);
    decode(&Bytes::copy_from_slice(bytes));
}

fn decode(bytes: &Bytes) -> bool {
    let read = segment::packed("it", bytes, 7, &Trust::Unsigned);
    read.is_ok_and(|(head, packed)| segment::entries("it", &head, &packed, &Encryption::default()).is_ok())
}

fn entries(bytes: &[u8]) {
    if let Ok(entries) = segment::take_entries(Bytes::copy_from_slice(bytes), u64::MAX - 1_000) {
        let mut again = BytesMut::new();
        for entry in &entries {
            segment::put_entry(&mut again, entry);
        }
        assert_eq!(again, bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifest::{Jobs, ManifestFile, Member, Position};
    use crate::segment::ArchiveEnd;
    use muster_store::{EntryKind, LogEntry, LogPosition};

    include!("../../../tests/fuzz/replay.rs");

    fn manifest() -> Manifest {
        Manifest {
            format: sealed::FORMAT,
            id: "7-ab".to_owned(),
            cluster: 7,
            node: 1,
            version: "1.0.0".to_owned(),
            store_format: 1,
            position: Position {
                term: 2,
                node: 1,
                index: 7,
            },
            created: jiff::Timestamp::UNIX_EPOCH,
            replicated_time_ms: 1_000,
            clock_offset: 0,
            state_hash: 9,
            members: vec![Member {
                id: 1,
                peer: "127.0.0.1:1".to_owned(),
                api: "127.0.0.1:2".to_owned(),
                voter: true,
            }],
            encrypted_to: None,
            jobs: Jobs::default(),
            bytes: 3,
            files: vec![ManifestFile {
                name: "1.sst".to_owned(),
                bytes: 3,
                blake3: [5; 32],
            }],
        }
    }

    fn seeds() -> Vec<(&'static str, Vec<u8>)> {
        let entry = |index, kind, data: &'static [u8]| LogEntry {
            position: LogPosition {
                term: 2,
                node: 1,
                index,
            },
            kind,
            data: Bytes::from_static(data),
        };
        let entries = [
            entry(5, EntryKind::Blank, b""),
            entry(6, EntryKind::Membership, b"members"),
        ];
        let (head, object) = segment::encode(7, 1, &ArchiveEnd::beginning(7, 5), &entries, 0, None, None).unwrap();
        let (_, packed) = segment::head("it", &object, 7, &Trust::Unsigned).unwrap();
        let created = jiff::Timestamp::UNIX_EPOCH;
        let sealed_segment = sealed::seal(&SegmentHead { created, ..head }, None, &packed).unwrap();
        assert!(decode(&sealed_segment));
        let mut raw = BytesMut::new();
        for entry in &entries {
            segment::put_entry(&mut raw, entry);
        }
        let encrypted = age::seal(&DecryptKey::for_fuzzing().encrypt_key(), b"text").unwrap();
        let stanzas = "-> X25519 AAAA\nAAAA\n-> other a b\n\n".repeat(100);
        let many_recipients = format!("age-encryption.org/v1\n{stanzas}--- AAAA\n0123456789abcdef");
        vec![
            ("backup-age", encrypted),
            ("backup-age", many_recipients.into_bytes()),
            ("backup-manifest", "[".repeat(5_000).into_bytes()),
            ("backup-manifest", sealed::seal(&manifest(), None, b"").unwrap().into()),
            ("backup-segment", sealed_segment.into()),
            ("backup-entries", raw.into()),
        ]
    }

    #[test]
    fn entries_beyond_maximum_index_are_rejected() {
        let mut raw = BytesMut::new();
        for _ in 0..2 {
            raw.extend_from_slice(&[0; 20]);
            raw.extend_from_slice(&[EntryKind::Blank as u8]);
        }
        assert!(segment::take_entries(raw.clone().into(), u64::MAX - 1).is_ok());
        assert!(segment::take_entries(raw.into(), u64::MAX).is_err());
    }

    #[test]
    fn segment_with_too_many_entries_is_rejected() {
        let entries = |count| {
            let one = [&[0; 20][..], &[EntryKind::Blank as u8]].concat();
            segment::take_entries(one.repeat(count).into(), 1)
        };
        let most = usize::try_from(segment::ENTRIES_MAX).unwrap();
        assert_eq!(entries(most).unwrap().len(), most);
        assert!(entries(most + 1).is_err());
    }
}
