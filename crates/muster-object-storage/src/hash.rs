//! Hashes files. The state store's table files are immutable, so each is hashed once per process.

use std::collections::HashMap;
use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use crate::error::{Error, Result};

/// Identifies an unchanged file by its device, inode, size and modification time. Hard links have the same key.
type Key = (u64, u64, u64, i64, i64);

/// A cache of the content hashes of files from earlier backups, so that unchanged files are not read again.
#[derive(Debug, Default)]
pub(crate) struct HashCache {
    known: HashMap<Key, [u8; 32]>,
}

impl HashCache {
    /// Returns a file's hash, and whether the file had to be read. Performs blocking I/O.
    pub(crate) fn hash(&mut self, path: &Path) -> Result<([u8; 32], bool)> {
        let io = || Error::io(format!("hashing {}", path.display()));
        let file = File::open(path).map_err(io())?;
        let meta = file.metadata().map_err(io())?;
        let key = (meta.dev(), meta.ino(), meta.len(), meta.mtime(), meta.mtime_nsec());
        if let Some(hash) = self.known.get(&key) {
            return Ok((*hash, false));
        }
        let mut hasher = blake3::Hasher::new();
        hasher.update_reader(file).map_err(io())?;
        let hash = *hasher.finalize().as_bytes();
        self.known.insert(key, hash);
        Ok((hash, true))
    }

    /// Clears the cache if it holds more than `files` entries, which bounds its memory. Files are hashed again when
    /// needed.
    pub(crate) fn keep_at_most(&mut self, files: usize) {
        if self.known.len() > files {
            self.known.clear();
        }
    }
}
