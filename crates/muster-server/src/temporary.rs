//! The temporary data directory of `muster dev` and `muster test-server`.

use std::path::{Path, PathBuf};

use crate::Error;

/// The number of attempts to remove the directory. Nodes can create files while it is being removed.
const REMOVE_ATTEMPTS: usize = 10;

/// A directory that is removed on drop, even if nodes are still using it.
pub(crate) struct TemporaryDir(PathBuf);

impl TemporaryDir {
    pub(crate) fn create(prefix: &str) -> Result<Self, Error> {
        let dir = tempfile::Builder::new().prefix(prefix).tempdir();
        dir.map(|dir| Self(dir.keep())).map_err(|error| Error::Config {
            file: std::env::temp_dir(),
            reason: format!("could not create a temporary directory: {error}; set TMPDIR to a writable directory"),
        })
    }

    pub(crate) fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for TemporaryDir {
    fn drop(&mut self) {
        let _removed = (0..REMOVE_ATTEMPTS).any(|_| std::fs::remove_dir_all(&self.0).is_ok());
    }
}
