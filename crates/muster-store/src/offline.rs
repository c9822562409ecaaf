//! Inspects, copies and creates data directories while no node has them open.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use crate::state::{FIRST, generation};
use crate::{Error, Result, files};

/// The subdirectory in which a restore builds the data. A data directory that contains it cannot be opened.
pub(crate) const RESTORING: &str = ".muster-restoring";
/// The entries that do not count as data. Some file systems have `lost+found` at their root.
const NOT_DATA: [&str; 3] = ["lost+found", files::LOCK, RESTORING];

/// Returns the directory for the state's files in a data directory that is being assembled offline, before
/// [`adopt_state`] and the first open.
pub fn state_dir(data: &Path) -> PathBuf {
    data.join(generation::name(FIRST))
}

/// Makes the state database that was assembled offline in a data directory its active state, which the node opens at
/// startup. The change is durable on return.
pub fn adopt_state(data: &Path) -> Result<()> {
    generation::set_current(data, FIRST)
}

/// Returns the id of the cluster that owns a data directory, if its identity file can be read.
pub fn cluster_of(data: &Path) -> Option<u128> {
    Some(crate::identity::load(data).ok()??.cluster)
}

/// Fails if the data directory contains anything except `lost+found` and the working files of an interrupted restore.
pub fn require_empty(data: &Path) -> Result<()> {
    if data_entries(data)?.is_empty() {
        Ok(())
    } else {
        Err(Error::NotEmpty { dir: data.to_owned() })
    }
}

fn data_entries(dir: &Path) -> Result<Vec<OsString>> {
    let names = fs::read_dir(dir).and_then(|entries| entries.map(|entry| Ok(entry?.file_name())).collect());
    let mut names: Vec<OsString> = match names {
        Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
        names => names.map_err(Error::io(format!("listing {}", dir.display())))?,
    };
    names.retain(|name| !NOT_DATA.iter().any(|other| name == other));
    Ok(names)
}

/// A locked data directory that a restore is filling.
///
/// The data is built in a subdirectory, because the directory itself may be a mount point, which cannot be replaced and
/// whose parent is on another file system. The subdirectory is removed last, so no node starts from a partial restore.
#[derive(Debug)]
pub struct RestoreTarget {
    data: PathBuf,
    existed: bool,
    _lock: File,
}

impl RestoreTarget {
    /// Creates or locks an empty data directory, and removes the working files of an interrupted restore.
    pub fn begin(data: &Path) -> Result<Self> {
        let existed = data.exists();
        files::make_dir(data)?;
        let target = Self {
            data: data.to_owned(),
            existed,
            _lock: files::lock(data)?,
        };
        require_empty(data)?;
        target.remove_working_dir()?;
        files::make_dir(&target.working_dir())?;
        files::sync_dir(data)?;
        if !existed {
            sync_parent(data)?;
        }
        Ok(target)
    }

    /// Returns the directory in which to build the data.
    pub fn working_dir(&self) -> PathBuf {
        self.data.join(RESTORING)
    }

    /// Moves the completed data, which must be closed, into the data directory. The change is durable on return.
    pub fn finish(self) -> Result<()> {
        let working = self.working_dir();
        for name in data_entries(&working)? {
            rename(&working.join(&name), &self.data.join(&name))?;
        }
        files::sync_dir(&working)?;
        self.remove_working_dir()?;
        files::sync_dir(&self.data)
    }

    /// Removes everything that the restore has created.
    pub fn discard(self) -> Result<()> {
        self.remove_working_dir()?;
        files::remove(&self.data.join(files::LOCK))?;
        if self.existed {
            return Ok(());
        }
        fs::remove_dir(&self.data).map_err(Error::io(format!("removing {}", self.data.display())))
    }

    fn remove_working_dir(&self) -> Result<()> {
        let working = self.working_dir();
        match fs::remove_dir_all(&working) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => removed.map_err(Error::io(format!("removing {}", working.display()))),
        }
    }
}

/// Copies a data directory while holding its lock. Changes to the copy never affect the original. Table files are
/// immutable, so they are hard-linked if the file system allows it.
pub fn copy(from: &Path, to: &Path) -> Result<()> {
    let _lock = files::lock(from)?;
    require_empty(to)?;
    copy_dir(from, to)
}

fn copy_dir(from: &Path, to: &Path) -> Result<()> {
    let doing = || Error::io(format!("copying {} to {}", from.display(), to.display()));
    files::make_dir(to)?;
    for entry in fs::read_dir(from).map_err(doing())? {
        let entry = entry.map_err(doing())?;
        let (source, target) = (entry.path(), to.join(entry.file_name()));
        let kind = entry.file_type().map_err(doing())?;
        if kind.is_dir() {
            copy_dir(&source, &target)?;
            continue;
        }
        // Skip special files, such as the socket of a node that was killed.
        if !kind.is_file() {
            continue;
        }
        let table = source.extension().is_some_and(|extension| extension == "sst");
        if table && fs::hard_link(&source, &target).is_ok() {
            continue;
        }
        fs::copy(&source, &target).map_err(doing())?;
        File::open(&target).and_then(|file| file.sync_all()).map_err(doing())?;
    }
    files::sync_dir(to)
}

/// Renames a file or directory within its file system. The change is durable on return.
pub fn rename(from: &Path, to: &Path) -> Result<()> {
    fs::rename(from, to).map_err(Error::io(format!("renaming {} to {}", from.display(), to.display())))?;
    sync_parent(to)
}

fn sync_parent(path: &Path) -> Result<()> {
    match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => files::sync_dir(parent),
        _ => files::sync_dir(Path::new(".")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changing_copy_does_not_affect_original() {
        let dir = tempfile::tempdir().unwrap();
        let (from, to) = (dir.path().join("a"), dir.path().join("b"));
        fs::create_dir_all(from.join("log")).unwrap();
        fs::write(from.join("log/1.sst"), "table").unwrap();
        fs::write(from.join("log/2.log"), "entries").unwrap();
        copy(&from, &to).unwrap();
        let again = copy(&from, &to);
        assert!(matches!(again, Err(Error::NotEmpty { .. })), "{again:?}");
        let append = |path: PathBuf| {
            use std::io::Write;
            let mut file = fs::OpenOptions::new().append(true).open(path).unwrap();
            file.write_all(b" and more").unwrap();
        };
        append(to.join("log/2.log"));
        assert_eq!(fs::read_to_string(from.join("log/2.log")).unwrap(), "entries");
        fs::remove_dir_all(&to).unwrap();
        assert_eq!(fs::read_to_string(from.join("log/1.sst")).unwrap(), "table");
    }

    #[test]
    fn directory_in_use_is_not_copied() {
        let dir = tempfile::tempdir().unwrap();
        let from = dir.path().join("a");
        let store = crate::Store::open(crate::StoreOptions::new(&from)).unwrap();
        assert!(matches!(copy(&from, &dir.path().join("b")), Err(Error::Locked { .. })));
        drop(store);
        copy(&from, &dir.path().join("b")).unwrap();
        crate::Store::open(crate::StoreOptions::new(dir.path().join("b"))).unwrap();
    }

    fn open(dir: &Path) -> Result<crate::Store> {
        crate::Store::open(crate::StoreOptions::new(dir))
    }

    /// Starts a restore, and builds the data of cluster 7.
    fn build(data: &Path) -> RestoreTarget {
        let target = RestoreTarget::begin(data).unwrap();
        let store = open(&target.working_dir()).unwrap();
        store.set_identity(crate::Identity::new(7, 1)).unwrap();
        store.close().unwrap();
        target
    }

    #[test]
    fn interrupted_restore_cannot_be_opened_but_can_be_repeated() {
        let dir = tempfile::tempdir().unwrap();
        let data = dir.path();
        fs::create_dir(data.join("lost+found")).unwrap();
        let interrupted = build(data);
        assert!(matches!(RestoreTarget::begin(data), Err(Error::Locked { .. })));
        drop(interrupted);
        assert!(matches!(open(data), Err(Error::RestoreUnfinished { .. })));
        build(data).finish().unwrap();
        assert_eq!(open(data).unwrap().identity().unwrap().cluster, 7);
        assert!(matches!(RestoreTarget::begin(data), Err(Error::NotEmpty { .. })));
        assert!(open(data).is_ok() && data.join("lost+found").exists());
    }

    #[test]
    fn partly_moved_restore_cannot_be_opened() {
        let dir = tempfile::tempdir().unwrap();
        let working = build(dir.path()).working_dir();
        for name in data_entries(&working).unwrap() {
            fs::rename(working.join(&name), dir.path().join(&name)).unwrap();
            assert!(matches!(open(dir.path()), Err(Error::RestoreUnfinished { .. })));
        }
    }

    #[test]
    fn discarded_restore_leaves_nothing() {
        let dir = tempfile::tempdir().unwrap();
        for data in [dir.path(), &dir.path().join("new")] {
            build(data).discard().unwrap();
            assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
        }
    }
}
