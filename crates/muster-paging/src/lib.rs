//! Stores bytes in memory-mapped files.
//!
//! This crate is internal to Muster and has no stable API.
//!
//! The data is read through ordinary [`Bytes`]. The kernel evicts unused pages under memory pressure and reads ahead
//! for sequential access.
//!
//! The files are unnamed, so a crash leaves nothing behind, and a file is deleted when its last reference is dropped.
//! An unreadable page terminates the process with `SIGBUS`, so callers must keep a durable copy elsewhere.

use std::collections::BTreeMap;
use std::io::{self, BufWriter, Write};
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use memmap2::Mmap;
use parking_lot::Mutex;

/// A set of memory-mapped files in one directory.
#[derive(Clone, Debug)]
pub struct Pages {
    dir: PathBuf,
    files: Arc<Mutex<Files>>,
}

/// Tracks the files that are currently mapped.
#[derive(Debug, Default)]
struct Files {
    /// The length of each mapping, keyed by its start address.
    lengths: BTreeMap<usize, usize>,
    bytes: u64,
}

/// A mapped file, which stays alive while any `Bytes` value refers to it.
struct File {
    map: Mmap,
    files: Arc<Mutex<Files>>,
}

impl AsRef<[u8]> for File {
    fn as_ref(&self) -> &[u8] {
        &self.map
    }
}

impl Drop for File {
    fn drop(&mut self) {
        let mut files = self.files.lock();
        files.lengths.remove(&(self.map.as_ptr() as usize));
        files.bytes -= self.map.len() as u64;
    }
}

impl Pages {
    /// Creates an empty set of files in `dir`. The directory must exist by the time data is written.
    pub fn new(dir: impl Into<PathBuf>) -> Self {
        Self {
            dir: dir.into(),
            files: Arc::default(),
        }
    }

    /// Writes all buffers to one new file and returns equivalent buffers, in the same order, that are backed by that
    /// file. The call may block on disk I/O, but does not sync.
    pub fn write(&self, all: &[Bytes]) -> io::Result<Vec<Bytes>> {
        if all.iter().all(Bytes::is_empty) {
            return Ok(all.to_vec());
        }
        let file = tempfile::tempfile_in(&self.dir)?;
        let mut writer = BufWriter::with_capacity(1 << 20, &file);
        for bytes in all {
            writer.write_all(bytes)?;
        }
        writer.flush()?;
        drop(writer);
        // SAFETY: The file must not be modified while it is mapped. It is unnamed, so no other process can open it, and
        // this function drops the only handle without writing again.
        #[allow(unsafe_code, reason = "see above")]
        let map = unsafe { Mmap::map(&file)? };
        {
            let mut files = self.files.lock();
            files.lengths.insert(map.as_ptr() as usize, map.len());
            files.bytes += map.len() as u64;
        }
        let mut rest = Bytes::from_owner(File {
            map,
            files: Arc::clone(&self.files),
        });
        Ok(all.iter().map(|bytes| rest.split_to(bytes.len())).collect())
    }

    /// Returns the total size of all mapped files, including files that are only partly in use.
    pub fn bytes(&self) -> u64 {
        self.files.lock().bytes
    }

    /// Returns true if `bytes` points into one of the mapped files.
    pub fn holds(&self, bytes: &Bytes) -> bool {
        let at = bytes.as_ptr() as usize;
        let files = self.files.lock();
        let before = files.lengths.range(..=at).next_back();
        !bytes.is_empty() && before.is_some_and(|(begin, length)| at < begin + length)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn written_bytes_round_trip_and_last_reference_frees_file() {
        let dir = tempfile::tempdir().unwrap();
        let pages = Pages::new(dir.path());
        let all: Vec<Bytes> = (0..1_000)
            .map(|i| Bytes::from(vec![b'a' + (i % 26) as u8; i % 700]))
            .collect();
        let mut moved = pages.write(&all).unwrap();
        assert_eq!(moved, all);
        let size: usize = all.iter().map(Bytes::len).sum();
        assert_eq!(pages.bytes(), size as u64);
        assert!(moved.iter().all(|bytes| bytes.is_empty() || pages.holds(bytes)));
        assert!(!all.iter().any(|bytes| pages.holds(bytes)));
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0, "files have no names");
        let last = moved.swap_remove(699);
        drop(moved);
        assert_eq!((pages.bytes(), &last), (size as u64, &all[699]));
        drop(last);
        assert_eq!(pages.bytes(), 0);
    }

    #[test]
    fn empty_buffers_need_no_file_and_missing_directory_fails() {
        let pages = Pages::new("/nowhere/at/all");
        assert_eq!(pages.write(&[Bytes::new(), Bytes::new()]).unwrap().len(), 2);
        assert!(pages.write(&[Bytes::from_static(b"x")]).is_err());
    }
}
