//! Inspects, copies and creates data directories while no node has them open.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use crate::state::{FIRST, generation};
use crate::{Error, Result, files};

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

/// Fails unless the data directory is empty or does not exist.
pub fn require_empty(data: &Path) -> Result<()> {
    let found = match fs::read_dir(data) {
        Ok(mut entries) => entries.next(),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => None,
        Err(error) => return Err(Error::io(format!("listing {}", data.display()))(error)),
    };
    match found {
        None => Ok(()),
        Some(_) => Err(Error::NotEmpty { dir: data.to_owned() }),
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

/// Moves a completed working directory to the path of the data directory. The change is durable on return.
pub fn put_in_place(working: &Path, data: &Path) -> Result<()> {
    // An empty directory may already exist, for example as a mount point or because an operator created it.
    if let Err(error) = fs::remove_dir(data)
        && error.kind() != std::io::ErrorKind::NotFound
    {
        return Err(Error::io(format!("replacing {}", data.display()))(error));
    }
    rename(working, data)
}

/// Renames a directory within its file system. The change is durable on return.
pub fn rename(from: &Path, to: &Path) -> Result<()> {
    fs::rename(from, to).map_err(Error::io(format!("renaming {} to {}", from.display(), to.display())))?;
    match to.parent() {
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

    #[test]
    fn working_directory_replaces_only_empty_directory() {
        let dir = tempfile::tempdir().unwrap();
        let (working, data) = (dir.path().join("w"), dir.path().join("d"));
        for name in ["w", "d"] {
            fs::create_dir(dir.path().join(name)).unwrap();
        }
        fs::write(working.join("x"), "new").unwrap();
        fs::write(data.join("x"), "old").unwrap();
        assert!(put_in_place(&working, &data).is_err());
        assert_eq!(fs::read_to_string(data.join("x")).unwrap(), "old");
        fs::remove_file(data.join("x")).unwrap();
        put_in_place(&working, &data).unwrap();
        assert_eq!(fs::read_to_string(data.join("x")).unwrap(), "new");
    }
}
