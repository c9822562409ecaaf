//! Manages the pinned snapshots that this node sends, and the snapshot files that it receives from peers.

use std::ffi::OsString;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use super::pack;
use super::types::SnapshotInfo;
use crate::codec::Meta;
use crate::{Error, Result, files};

/// The time for which an unused snapshot is retained, so that an interrupted transfer can resume.
pub(super) const RETENTION: Duration = Duration::from_mins(10);

/// One database file of a snapshot that this node has created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotFile {
    /// The file's name within the snapshot.
    pub name: String,
    /// The path of the file, which is valid for as long as the snapshot exists.
    pub path: PathBuf,
    /// The file's size in bytes.
    pub bytes: u64,
}

/// A snapshot of the whole state and job history as of one log position. It consists of hard links to the database's
/// files, so nothing is copied. The links are deleted when the snapshot is dropped.
#[derive(Debug)]
pub struct PinnedSnapshot {
    /// An id that is unique among the snapshots of this node.
    pub id: u64,
    /// The snapshot's position and membership.
    pub info: SnapshotInfo,
    /// The size in bytes of the snapshot when it is written as one stream for transfer.
    pub bytes: u64,
    meta: Meta,
    pub(super) dir: PathBuf,
}

impl PinnedSnapshot {
    pub(super) fn new(dir: PathBuf, meta: Meta) -> Result<Self> {
        let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH);
        Ok(Self {
            id: since_epoch.map_or(0, |since| since.as_nanos() as u64),
            info: info(meta.clone()),
            bytes: pack::packed_bytes(&dir, &meta)?,
            meta,
            dir,
        })
    }

    /// Returns the snapshot's files, sorted by name. They are immutable, and most are shared with other snapshots of
    /// this node.
    pub fn files(&self) -> Result<Vec<SnapshotFile>> {
        let file = |(name, bytes): (OsString, u64)| {
            let path = self.dir.join(&name);
            let name = name.into_string();
            let name =
                name.map_err(|name| Error::damaged("snapshot", format!("a file is named {}", name.display())))?;
            Ok(SnapshotFile { name, path, bytes })
        };
        pack::list(&self.dir)?.into_iter().map(file).collect()
    }

    /// Writes the snapshot as one checksummed stream, for transfer to another node. The output is always the same.
    /// Blocks on disk I/O.
    pub fn pack(&self, to: &mut dyn Write) -> Result<()> {
        pack::pack(&self.dir, &self.meta, to)
    }
}

impl Drop for PinnedSnapshot {
    fn drop(&mut self) {
        remove(&self.dir);
    }
}

/// Manages the `snapshots/` directory, which holds the snapshots that this node sends and those that it is receiving.
#[derive(Debug)]
pub(super) struct Snapshots {
    dir: PathBuf,
    number: u64,
    kept: Option<RetainedSnapshot>,
}

/// The latest snapshot created for other nodes, which is retained so that an interrupted transfer can resume with the
/// same bytes.
#[derive(Debug)]
struct RetainedSnapshot {
    snapshot: Arc<PinnedSnapshot>,
    used: Instant,
}

/// The file extension of snapshots that are being received.
const RECEIVED: &str = "received";

fn is_received(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == RECEIVED)
}

impl Snapshots {
    /// Opens the snapshot directory and removes the outgoing snapshots of an earlier process. Partly received files
    /// stay, because the sender may resume them.
    pub fn open(dir: PathBuf) -> Result<Self> {
        files::make_dir(&dir)?;
        let io = || Error::io(format!("listing {}", dir.display()));
        for entry in std::fs::read_dir(&dir).map_err(io())? {
            let path = entry.map_err(io())?.path();
            if !is_received(&path) {
                remove(&path);
            }
        }
        Ok(Self {
            dir,
            number: 0,
            kept: None,
        })
    }

    /// Returns an unused path for the directory of a new outgoing snapshot.
    pub fn next_pin(&mut self) -> PathBuf {
        self.number += 1;
        self.dir.join(format!("{}-pinned", self.number))
    }

    /// Retains a snapshot for later transfers.
    pub fn keep(&mut self, snapshot: &Arc<PinnedSnapshot>) {
        self.kept = Some(RetainedSnapshot {
            snapshot: snapshot.clone(),
            used: Instant::now(),
        });
    }

    /// Releases the retained snapshot, so that the next transfer creates a new one.
    pub fn release(&mut self) {
        self.kept = None;
    }

    /// Returns the snapshot that was retained for transfers, if it includes the log entry at the index `least`.
    pub fn kept(&mut self, least: u64) -> Option<Arc<PinnedSnapshot>> {
        let kept = self.kept.as_mut()?;
        let applied = kept.snapshot.info.applied?;
        kept.used = Instant::now();
        (applied.index >= least).then(|| kept.snapshot.clone())
    }

    /// Releases the snapshots that no transfer is likely to need, because hard links and received files both occupy
    /// disk space. `installing` is a received file that is still needed.
    pub fn expire(&mut self, now: Instant, installing: Option<&Path>) {
        if let Some(kept) = &mut self.kept {
            // A sender holds a reference, and a transfer over a slow link can take hours.
            if Arc::strong_count(&kept.snapshot) > 1 {
                kept.used = now;
            } else if now.duration_since(kept.used) >= RETENTION {
                self.kept = None;
            }
        }
        // Errors are ignored, because this runs again a second later.
        for path in std::fs::read_dir(&self.dir)
            .into_iter()
            .flatten()
            .flatten()
            .map(|entry| entry.path())
        {
            let modified = || path.metadata()?.modified();
            let quiet = |at: SystemTime| at.elapsed().is_ok_and(|quiet| quiet >= RETENTION);
            if is_received(&path) && installing != Some(path.as_path()) && modified().is_ok_and(quiet) {
                remove(&path);
            }
        }
    }

    /// Returns the path at which to receive the snapshot `id` from node `from`. Deletes the files of other snapshots,
    /// because only one transfer is in flight at a time.
    pub fn receiving(&self, from: u64, id: u64) -> Result<PathBuf> {
        let place = self.dir.join(format!("{from}-{id:016x}.{RECEIVED}"));
        let io = || Error::io(format!("listing {}", self.dir.display()));
        for entry in std::fs::read_dir(&self.dir).map_err(io())? {
            let path = entry.map_err(io())?.path();
            if path != place && is_received(&path) {
                remove(&path);
            }
        }
        Ok(place)
    }
}

pub(super) fn info(meta: Meta) -> SnapshotInfo {
    SnapshotInfo {
        applied: meta.applied,
        membership: meta.membership,
        level: 0,
    }
}

/// Removes a file or directory. If that fails, the next open removes it.
pub(super) fn remove(path: &Path) {
    let result = if path.is_dir() {
        std::fs::remove_dir_all(path)
    } else {
        std::fs::remove_file(path)
    };
    if let Err(error) = result
        && error.kind() != std::io::ErrorKind::NotFound
    {
        tracing::warn!(%error, path = %path.display(), "could not remove a snapshot file");
    }
}
