//! Fuzz targets for the state store.

#![allow(clippy::expect_used, reason = "the fuzzer detects panics")]

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use super::{history, pack};
use crate::fuzz::round_trip;

/// Fuzzes the unpacking of a snapshot stream, using a scratch directory.
///
/// If the first byte is odd, the rest is a list of parts, each with a tag, a length and a body, to which valid
/// checksums are added. If it is even, the rest is the raw stream.
pub(crate) fn snapshot(bytes: &[u8]) {
    let Some((choice, rest)) = bytes.split_first() else {
        return;
    };
    let stream = if choice & 1 == 1 {
        pack::fuzz::stream(rest)
    } else {
        rest.to_vec()
    };
    let place = ScratchDirectory::make();
    std::fs::write(place.0.join("packed"), stream).expect("the temporary directory is writable");
    let to = place.0.join("unpacked");
    drop(pack::unpack(&place.0.join("packed"), &to));
    // No file name in the input may escape the target directory.
    let outside = std::fs::read_dir(&place.0).expect("just made").count();
    assert!(outside <= 2, "a file was unpacked elsewhere");
}

/// Fuzzes the decoders of the history's index entries: the holder of an idempotency key, and an id entry whose first 16
/// bytes are the key.
pub(crate) fn indexes(bytes: &[u8]) {
    round_trip(bytes, history::decode_holder, |holder| {
        Ok(history::encode_holder(holder))
    });
    let (key, value) = bytes.split_at(bytes.len().min(16));
    if let Ok((id, place)) = history::decode_id(key, value) {
        assert_eq!((&id.0.to_be_bytes()[..], &place[..]), (key, value));
    }
}

/// A directory that is deleted on drop. It is on a memory file system if one is available, because every input needs a
/// new directory.
struct ScratchDirectory(PathBuf);

impl ScratchDirectory {
    fn make() -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        let memory = Path::new("/dev/shm");
        let base = if memory.is_dir() {
            memory.to_owned()
        } else {
            std::env::temp_dir()
        };
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        let place = base.join(format!("muster-fuzz-{}-{number}", std::process::id()));
        std::fs::create_dir(&place).expect("the temporary directory is writable");
        Self(place)
    }
}

impl Drop for ScratchDirectory {
    fn drop(&mut self) {
        drop(std::fs::remove_dir_all(&self.0));
    }
}

/// Returns seed inputs for fuzzing snapshot unpacking: a valid snapshot as a raw stream, and as a list of parts without
/// checksums.
#[cfg(test)]
pub(crate) fn seeds(meta: &crate::codec::Meta) -> impl Iterator<Item = Vec<u8>> {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("CURRENT"), b"MANIFEST-000001").unwrap();
    std::fs::write(dir.path().join("000007.sst"), [7; 300]).unwrap();
    let mut packed = vec![0];
    pack::pack(dir.path(), meta, &mut packed).unwrap();
    let head = crate::codec::encode_meta(meta).unwrap();
    let mut parts = vec![1];
    let mut part = |tag: u8, body: &[u8]| {
        parts.extend([tag, body.len() as u8]);
        parts.extend_from_slice(body);
    };
    part(b'h', &head);
    part(b'f', &[&3_u64.to_le_bytes()[..], b"CURRENT"].concat());
    part(b'd', b"abc");
    part(b'e', &[]);
    [packed, parts].into_iter()
}
