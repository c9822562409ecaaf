//! Sets corrupt data aside so that the node can be refilled from its peers.
//!
//! Only the high-water mark, with the node's identity and vote, must survive. From the moment the data is moved, the
//! mark records that the node must not vote until it has regained everything that it may have acknowledged.
//!
//! The old data is deleted only after the refill completes, because it may be the last copy if several nodes are
//! corrupt. After a crash at any point, the next open resumes the procedure.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::File;
use std::io::ErrorKind;
use std::path::Path;

use muster_failpoint::failpoint;

use crate::identity::{self, Ownership};
use crate::log::high_water_mark::{HighWaterMark, HighWaterMarkFiles, Refill};
use crate::state::{SNAPSHOTS, StateStore, generation};
use crate::{Error, Identity, LogStore, Result, Store, StoreOptions, alarm, files, log, members};

/// The subdirectory to which corrupt data is moved.
const DAMAGED_DIR: &str = "damaged";

/// A locked data directory that [`Store::open`] found to be corrupt. Its contents have not been modified.
#[derive(Debug)]
pub struct DamagedStore {
    options: StoreOptions,
    identity: Identity,
    mark: HighWaterMark,
    files: HighWaterMarkFiles,
    lock: File,
}

impl DamagedStore {
    /// Locks a corrupt data directory and opens its high-water mark, the separate record of the node's identity and
    /// last vote. Nothing else is needed to fetch the data again from the other nodes.
    ///
    /// Returns [`Error::MarkLost`] if the mark is also lost, or if the directory was never assigned to a node.
    pub fn open(options: StoreOptions) -> Result<Self> {
        let lock = files::lock(&options.dir)?;
        let mark = HighWaterMarkFiles::peek(&options.dir)?;
        let Ownership { identity, .. } = identity::owner(&options.dir, mark.as_ref())?;
        let (Some(mark), Some(identity)) = (mark, identity) else {
            return Err(Error::MarkLost {
                detail: "the remaining files do not identify the node and cluster".into(),
            });
        };
        if mark.level > options.level_max {
            return Err(Error::NewerLevel {
                found: mark.level,
                newest: options.level_max,
            });
        }
        let (files, _) = HighWaterMarkFiles::open(&options.dir)?;
        Ok(Self {
            options,
            identity,
            mark,
            files,
            lock,
        })
    }

    /// Returns the cluster and node that own the data directory.
    pub fn identity(&self) -> Identity {
        self.identity
    }

    /// Returns the last known addresses of the members, including this node, or an empty map if they are lost.
    pub fn members(&self) -> BTreeMap<u64, String> {
        members::load(&self.options.dir)
    }

    /// Moves everything except the high-water mark, the identity and the member list into `damaged/`, and opens an
    /// empty store. That store retains the node's last vote and records that the node must not vote
    /// ([`Store::refilling`]).
    ///
    /// Call this only if the cluster can supply the data again.
    pub fn empty(mut self) -> Result<Store> {
        self.mark.refill = Refill::Emptying;
        self.mark.end = None;
        self.mark.sequence += 1;
        failpoint!("refill.begin.before_mark", Error::injected);
        self.files.sync(&self.mark)?;
        failpoint!("refill.begin.after_mark", Error::injected);
        alarm::move_markers_aside(&self.options.dir, &aside(&self.options.dir)?)?;
        Store::open_locked(self.options, self.lock)
    }
}

/// Marks the data directory of a stopped node so that the next start discards its data and fetches it from the other
/// nodes.
pub(crate) fn request(options: StoreOptions, reason: &str) -> Result<Identity> {
    let held = DamagedStore::open(options)?;
    alarm::mark_for_refill(&held.options.dir, reason)?;
    Ok(held.identity)
}

/// Moves a corrupt log and state aside and creates empty ones, which is the [`Refill::Emptying`] step of repairing a
/// node from its peers. Resumes from wherever an earlier attempt stopped.
pub(crate) fn empty(dir: &Path, files: &HighWaterMarkFiles, mark: &mut HighWaterMark) -> Result<()> {
    let place = aside(dir)?;
    let mut names = vec![log::DIR.into(), generation::POINTER.into(), SNAPSHOTS.into()];
    names.extend(
        generation::all(dir)?
            .iter()
            .filter_map(|path| path.file_name().map(OsStr::to_owned)),
    );
    for name in names {
        let from = dir.join(&name);
        let to = place.join(&name);
        if to.exists() {
            // Keep the data from the first corruption. This copy comes from a refill that became corrupt too.
            remove(&from)?;
            continue;
        }
        match std::fs::rename(&from, &to) {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                return Err(Error::io(format!("moving {} aside", from.display()))(error));
            }
            _ => {}
        }
        failpoint!("refill.empty.between_moves", Error::injected);
    }
    failpoint!("refill.empty.before_dir_sync", Error::injected);
    files::sync_dir(&place)?;
    files::sync_dir(dir)?;
    failpoint!("refill.empty.before_state", Error::injected);
    StateStore::make_empty(dir)?;
    failpoint!("refill.empty.before_log", Error::injected);
    LogStore::make_empty(dir, mark.vote.as_ref())?;
    mark.refill = Refill::Filling;
    mark.end = None;
    mark.sequence += 1;
    failpoint!("refill.empty.before_mark", Error::injected);
    files.sync(mark)?;
    failpoint!("refill.empty.after_mark", Error::injected);
    Ok(())
}

/// Returns whether the data directory has a `damaged/` subdirectory, to which corrupt data is moved during a repair.
pub(crate) fn aside_exists(dir: &Path) -> bool {
    dir.join(DAMAGED_DIR).exists()
}

fn aside(dir: &Path) -> Result<std::path::PathBuf> {
    let place = dir.join(DAMAGED_DIR);
    files::make_dir(&place)?;
    Ok(place)
}

fn remove(path: &Path) -> Result<()> {
    let removed = if path.is_dir() {
        std::fs::remove_dir_all(path)
    } else {
        std::fs::remove_file(path)
    };
    match removed {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            Err(Error::io(format!("removing {}", path.display()))(error))
        }
        _ => Ok(()),
    }
}

/// Deletes the corrupt data that was moved to `damaged/` during a repair. A failure is harmless, because the next open
/// tries again.
pub(crate) fn remove_aside(dir: &Path) {
    let place = dir.join(DAMAGED_DIR);
    if let Err(error) = remove(&place) {
        tracing::warn!(%error, "could not delete the corrupt data that was moved aside");
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::{EntryKind, LogEntry, LogPosition};

    fn options(dir: &Path) -> StoreOptions {
        StoreOptions::new(dir)
    }

    fn append(store: &Store, range: std::ops::Range<u64>) {
        let entries = range.map(|index| LogEntry {
            position: LogPosition {
                term: 1,
                node: 1,
                index,
            },
            kind: EntryKind::Blank,
            data: Bytes::new(),
        });
        let (done, wait) = std::sync::mpsc::sync_channel(1);
        store
            .log()
            .append(entries.collect(), Box::new(move |result| done.send(result).unwrap()));
        wait.recv().unwrap().unwrap();
    }

    fn addresses() -> BTreeMap<u64, String> {
        BTreeMap::from([(1, "a:1".to_owned()), (6, "f:1".to_owned())])
    }

    /// Returns a directory with entries and a vote, whose log database is corrupt.
    fn damaged() -> tempfile::TempDir {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(options(dir.path())).unwrap();
        store.set_identity(Identity::new(7, 1)).unwrap();
        store.save_members(&addresses()).unwrap();
        append(&store, 0..9);
        store.log().save_vote(Bytes::from_static(b"for 2")).unwrap();
        store.close().unwrap();
        std::fs::write(dir.path().join("log/CURRENT"), "nonsense").unwrap();
        dir
    }

    #[test]
    fn corrupt_directory_is_emptied_and_refilled() {
        let dir = damaged();
        assert!(Store::open(options(dir.path())).unwrap_err().is_damage());
        assert!(!dir.path().join(DAMAGED_DIR).exists(), "a refusal changes nothing");
        let held = DamagedStore::open(options(dir.path())).unwrap();
        assert_eq!((held.identity().cluster, held.identity().node), (7, 1));
        assert_eq!(held.members(), addresses(), "known although log and state are lost");
        assert!(matches!(Store::open(options(dir.path())), Err(Error::Locked { .. })));
        let store = held.empty().unwrap();
        assert!(store.refilling());
        assert_eq!(store.log().bounds().last, None);
        assert_eq!(store.log().vote().unwrap().unwrap(), "for 2");
        assert!(dir.path().join("damaged/log/CURRENT").exists());
        append(&store, 0..4);
        store.close().unwrap();

        // After a restart the refill continues, and the node still must not vote.
        let store = Store::open(options(dir.path())).unwrap();
        assert!(store.refilling());
        assert_eq!(store.log().bounds().last.map(|last| last.index), Some(3));
        append(&store, 4..9);
        store.end_refill().unwrap();
        assert!(!store.refilling() && !dir.path().join(DAMAGED_DIR).exists());
        store.close().unwrap();
        let store = Store::open(options(dir.path())).unwrap();
        assert!(!store.refilling());
        assert_eq!(store.log().vote().unwrap().unwrap(), "for 2");
        store.close().unwrap();
        // The high-water mark now protects the new log.
        std::fs::remove_dir_all(dir.path().join("log")).unwrap();
        assert!(Store::open(options(dir.path())).unwrap_err().is_damage());
    }

    #[test]
    fn emptying_resumes_from_any_step() {
        for step in 0..5 {
            let dir = damaged();
            let (files, mark) = HighWaterMarkFiles::open(dir.path()).unwrap();
            let mut mark = mark.unwrap();
            mark.refill = Refill::Emptying;
            mark.end = None;
            mark.sequence += 1;
            files.sync(&mark).unwrap();
            let place = aside(dir.path()).unwrap();
            let moved = ["log", "state.current", "snapshots", "state-1"];
            for name in moved.iter().take(step) {
                std::fs::rename(dir.path().join(name), place.join(name)).unwrap();
            }
            if step == 4 {
                StateStore::make_empty(dir.path()).unwrap();
            }
            let store = Store::open(options(dir.path())).unwrap();
            assert!(store.refilling(), "{step}");
            assert_eq!(store.log().vote().unwrap().unwrap(), "for 2");
            for name in moved {
                assert!(place.join(name).exists(), "{name} after {step}");
            }
            append(&store, 0..2);
            store.close().unwrap();
        }
    }

    #[test]
    fn corruption_during_refill_restarts_it_and_keeps_original_data() {
        let dir = damaged();
        let store = DamagedStore::open(options(dir.path())).unwrap().empty().unwrap();
        append(&store, 0..4);
        store.close().unwrap();
        std::fs::write(dir.path().join("log/CURRENT"), "other nonsense").unwrap();
        assert!(Store::open(options(dir.path())).unwrap_err().is_damage());
        let store = DamagedStore::open(options(dir.path())).unwrap().empty().unwrap();
        assert!(store.refilling());
        assert_eq!(store.log().bounds().last, None);
        let kept = std::fs::read(dir.path().join("damaged/log/CURRENT")).unwrap();
        assert_eq!(kept, b"nonsense");
    }

    #[test]
    fn refill_request_applies_only_to_next_open() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(options(dir.path())).unwrap();
        let unbound = request(options(dir.path()), "because");
        assert!(matches!(unbound, Err(Error::Locked { .. })), "{unbound:?}");
        store.close().unwrap();
        let unbound = request(options(dir.path()), "because");
        assert!(matches!(unbound, Err(Error::MarkLost { .. })), "{unbound:?}");
        let store = Store::open(options(dir.path())).unwrap();
        store.set_identity(Identity::new(7, 1)).unwrap();
        append(&store, 0..4);
        store.close().unwrap();
        assert_eq!(request(options(dir.path()), "because").unwrap().node, 1);
        let refused = Store::open(options(dir.path())).unwrap_err();
        assert!(
            matches!(&refused, Error::ToRefill { reason } if reason == "because") && refused.is_damage(),
            "{refused}"
        );
        let store = DamagedStore::open(options(dir.path())).unwrap().empty().unwrap();
        assert_eq!(store.log().bounds().last, None);
        assert!(dir.path().join("damaged/damage.json").exists());
        store.close().unwrap();
        assert!(Store::open(options(dir.path())).unwrap().refilling());
    }
}
