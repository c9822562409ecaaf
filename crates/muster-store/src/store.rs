//! Opens and owns a data directory.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use muster_failpoint::failpoint;
use parking_lot::Mutex;

use crate::alarm::{self, Alarm, Failure};
use crate::identity::{self, FORMAT, Ownership};
use crate::log::high_water_mark::{HighWaterMarkFiles, Owner, Refill};
use crate::members;
use crate::refill;
use crate::space::{Space, SpaceGuard, SpaceLevel};
use crate::{Error, Identity, LogPosition, LogStore, Result, StateStore, StoreOptions, files, offline};

/// An open data directory. It is cheap to clone, and the directory is unlocked when the last clone is dropped.
#[derive(Clone, Debug)]
pub struct Store {
    log: LogStore,
    state: StateStore,
    // Declared last, so that the lock outlives the databases.
    dir: Arc<Dir>,
}

struct Dir {
    path: PathBuf,
    identity: Mutex<Option<Identity>>,
    refilling: AtomicBool,
    alarm: Arc<Alarm>,
    space: Arc<SpaceGuard>,
    _lock: File,
}

impl std::fmt::Debug for Dir {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Dir").field("path", &self.path).finish_non_exhaustive()
    }
}

impl Store {
    /// Opens or creates a data directory. Blocks on disk I/O.
    ///
    /// Fails if the directory is in use ([`Error::Locked`]), has a newer format ([`Error::NewerFormat`]), or has lost
    /// the record of its votes ([`Error::MarkLost`]). If [`Error::is_damage`] is true for the error, data is corrupt,
    /// missing or rolled back. Such a node must not vote, and must continue with [`crate::DamagedStore`]. A directory
    /// that is rejected is left unchanged.
    pub fn open(options: StoreOptions) -> Result<Self> {
        files::make_dir(&options.dir)?;
        let lock = files::lock(&options.dir)?;
        Self::open_locked(options, lock)
    }

    pub(crate) fn open_locked(options: StoreOptions, lock: File) -> Result<Self> {
        let dir = &options.dir;
        if dir.join(offline::RESTORING).exists() {
            return Err(Error::RestoreUnfinished { dir: dir.clone() });
        }
        let (files, mut mark) = HighWaterMarkFiles::open(dir)?;
        if let Some(found) = mark
            .as_ref()
            .map(|mark| mark.level)
            .filter(|level| *level > options.level_max)
        {
            return Err(Error::NewerLevel {
                found,
                newest: options.level_max,
            });
        }
        let Ownership { identity, repaired } = identity::owner(dir, mark.as_ref())?;
        if let (Some(reason), None) = (alarm::diverged(dir)?, alarm::refill_reason(dir)?) {
            return Err(Error::Diverged { reason });
        }
        if let Some(reason) = alarm::refill_reason(dir)? {
            return Err(Error::ToRefill { reason });
        }
        if let Some(mark) = &mut mark
            && mark.refill == Refill::Emptying
        {
            refill::empty(dir, &files, mark)?;
        }
        if let (true, Some(identity)) = (repaired, &identity) {
            tracing::warn!(
                dir = %dir.display(),
                "the identity file was corrupt or missing; restored it from the high-water mark"
            );
            identity::save(dir, identity)?;
        }
        let refilling = mark.as_ref().is_some_and(|mark| mark.refill != Refill::No);
        let bound = mark.as_ref().is_some_and(|mark| mark.owner.is_some());
        let alarm = Arc::new(Alarm::new(dir));
        let space = Arc::new(SpaceGuard::new(dir, options.disk_reserve));
        // In a new directory, the databases are created before the high-water mark.
        let state = StateStore::open(&options, mark.is_none(), alarm.clone(), space.clone())?;
        failpoint!("store.open.between_databases", Error::injected);
        let log = LogStore::open(&options, files, mark, alarm.clone())?;
        failpoint!("store.open.before_check", Error::injected);
        check_log_meets_state(&log, &state)?;
        if let (false, Some(identity)) = (bound, &identity) {
            // The process crashed between the two writes of `set_identity`.
            log.bind(owner(identity))?;
        }
        if !refilling {
            refill::remove_aside(dir);
        }
        let dir = Dir {
            path: options.dir,
            identity: Mutex::new(identity),
            refilling: AtomicBool::new(refilling),
            alarm,
            space,
            _lock: lock,
        };
        Ok(Self {
            log,
            state,
            dir: Arc::new(dir),
        })
    }

    /// Marks the data of a stopped node so that the next start discards it and fetches it from the other nodes. Returns
    /// the node's identity.
    pub fn request_refill(options: StoreOptions, reason: &str) -> Result<Identity> {
        refill::request(options, reason)
    }

    /// Returns the cluster and node that own the data directory, or `None` for a new directory.
    pub fn identity(&self) -> Option<Identity> {
        *self.dir.identity.lock()
    }

    /// Returns the path of the data directory.
    pub fn path(&self) -> &Path {
        &self.dir.path
    }

    /// Assigns a new data directory to a node, or checks that it already belongs to that node
    /// ([`Error::OtherIdentity`]). The identity is synced on return.
    pub fn set_identity(&self, identity: Identity) -> Result<()> {
        let mut held = self.dir.identity.lock();
        match *held {
            Some(found) if (found.cluster, found.node) == (identity.cluster, identity.node) => Ok(()),
            Some(found) => Err(Error::OtherIdentity {
                cluster: identity.cluster,
                node: identity.node,
                found_cluster: found.cluster,
                found_node: found.node,
            }),
            None => {
                identity::save(&self.dir.path, &identity)?;
                failpoint!("identity.bind.before_mark", Error::injected);
                self.log.bind(owner(&identity))?;
                failpoint!("identity.bind.after_mark", Error::injected);
                *held = Some(identity);
                Ok(())
            }
        }
    }

    /// Returns the format of the directory's data. A new directory has the current format.
    pub fn format(&self) -> u32 {
        self.dir.identity.lock().map_or(FORMAT, |identity| identity.format)
    }

    /// Upgrades the directory of an earlier release to the current format, after which that release cannot open it. The
    /// change is synced on return.
    pub fn upgrade_format(&self) -> Result<()> {
        let mut held = self.dir.identity.lock();
        if let Some(identity) = held.as_mut().filter(|identity| identity.format < FORMAT) {
            let format = FORMAT;
            identity::save(&self.dir.path, &Identity { format, ..*identity })?;
            identity.format = format;
        }
        Ok(())
    }

    /// Saves the members' addresses for use if this directory becomes corrupt ([`crate::DamagedStore::members`]).
    /// Blocks until they are synced, but is cheap if nothing has changed.
    pub fn save_members(&self, members: &BTreeMap<u64, String>) -> Result<()> {
        members::save(&self.dir.path, members)
    }

    /// Returns the last saved addresses of the members, including this node, or an empty map if they are lost.
    pub fn members(&self) -> BTreeMap<u64, String> {
        members::load(&self.dir.path)
    }

    /// Turns this directory into the first node of a new cluster. The last written state must be at `position`, and the
    /// new log starts after it. All log entries are dropped, so everything needed must already be in the state.
    ///
    /// Use this only on a working copy that no node uses, because a crash partway through leaves the directory
    /// unusable.
    pub fn start_new_cluster(&self, identity: Identity, position: LogPosition, vote: Bytes) -> Result<()> {
        self.state.flush()?;
        if self.state.durable_applied() != Some(position) {
            return Err(Error::damaged(
                "state",
                format!("it is at {:?}; expected {position:?}", self.state.durable_applied()),
            ));
        }
        self.log.purge(position)?;
        self.log.save_vote(vote)?;
        let mut held = self.dir.identity.lock();
        identity::save(&self.dir.path, &identity)?;
        self.log.bind(owner(&identity))?;
        // No peer is left that could complete an unfinished refill.
        self.end_refill()?;
        *held = Some(identity);
        Ok(())
    }

    /// Returns `true` while the data is being refilled from the other nodes. The node must neither vote nor lead during
    /// that time.
    pub fn refilling(&self) -> bool {
        self.dir.refilling.load(Ordering::Acquire)
    }

    /// Completes the repair of a corrupt node from its peers. Once all appends are synced, records that the log again
    /// contains everything that this node may have acknowledged. Then deletes the corrupt data that was moved aside.
    /// The node may vote afterwards.
    pub fn end_refill(&self) -> Result<()> {
        failpoint!("refill.end.before_mark", Error::injected);
        self.log.end_refill()?;
        failpoint!("refill.end.after_mark", Error::injected);
        self.dir.refilling.store(false, Ordering::Release);
        refill::remove_aside(&self.dir.path);
        Ok(())
    }

    /// Records that data of this feature level is about to be written, and syncs the record. From then on, a binary
    /// that does not support the level cannot open the directory ([`Error::NewerLevel`]).
    pub fn raise_level(&self, level: u32) -> Result<()> {
        failpoint!("level.raise.before_mark", Error::injected);
        self.log.raise_level(level)?;
        failpoint!("level.raise.after_mark", Error::injected);
        Ok(())
    }

    /// Registers `listener` for the first fatal failure, such as corrupt data or a failed write or sync. The listener
    /// is called immediately if one has already occurred, and must not block.
    pub fn on_failure(&self, listener: Box<dyn FnOnce(Failure) + Send>) {
        self.dir.alarm.listen(listener);
    }

    /// Returns whether a fatal failure has occurred.
    pub fn has_failed(&self) -> bool {
        self.dir.alarm.is_raised()
    }

    /// Reports corruption that the caller found in data from this store, such as an entry that cannot be decoded.
    pub fn report_damage(&self, what: &'static str, detail: String) -> Error {
        let error = Error::Damaged { what, detail };
        // This notifies the listeners. The caller receives the error as the return value.
        drop(self.dir.alarm.read::<()>(Err(error.clone())));
        error
    }

    /// Measures the free disk space, and creates or deletes the ballast file that holds space in reserve for a full
    /// disk. Call this several times a second, because the result determines whether the state is flushed.
    pub fn refresh_space(&self) -> Result<Space> {
        self.dir.space.refresh()
    }

    /// Returns the latest measurement of the free disk space.
    pub fn space(&self) -> Space {
        self.dir.space.last()
    }

    /// Returns whether free disk space was sufficient, low or exhausted at the latest measurement.
    pub fn room(&self) -> SpaceLevel {
        self.space().room
    }

    /// Returns whether disk space would be sufficient, low or exhausted after writing `bytes` more.
    pub fn room_for(&self, bytes: u64) -> SpaceLevel {
        self.dir.space.room_for(bytes)
    }

    /// Records that this node's state differs from that of a majority of the nodes. [`Store::open`] then fails until an
    /// operator requests that the data be fetched again from the other nodes.
    pub fn mark_diverged(&self, reason: &str) -> Result<()> {
        alarm::mark_diverged(&self.dir.path, reason)
    }

    /// Returns the Raft log.
    pub fn log(&self) -> &LogStore {
        &self.log
    }

    /// Returns the database with the checkpointed state and the history of finished jobs.
    pub fn state(&self) -> &StateStore {
        &self.state
    }

    /// Syncs the queued log writes, stops the writer thread and flushes the state. Later operations on other clones
    /// fail with [`Error::Closed`].
    pub fn close(self) -> Result<()> {
        let log = self.log.close();
        self.state.flush()?;
        log
    }
}

fn owner(identity: &Identity) -> Owner {
    Owner {
        cluster: identity.cluster,
        node: identity.node,
        predecessor: identity.predecessor,
        instance: identity.instance,
    }
}

/// Checks that the state covers all purged log entries, because their effects exist nowhere else.
fn check_log_meets_state(log: &LogStore, state: &StateStore) -> Result<()> {
    let applied = state.durable_applied();
    match log.bounds().purged {
        Some(purged) if applied.is_none_or(|applied| applied.index < purged.index) => {
            Err(Error::StateBelowLog { applied, purged })
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{EntryKind, LogEntry, LogPosition};

    fn open(dir: &Path) -> Result<Store> {
        Store::open(StoreOptions::new(dir))
    }

    fn entry(index: u64) -> LogEntry {
        LogEntry {
            position: position(index),
            kind: EntryKind::Blank,
            data: Bytes::new(),
        }
    }

    fn position(index: u64) -> LogPosition {
        LogPosition {
            term: 1,
            node: 1,
            index,
        }
    }

    #[test]
    fn directory_is_locked_and_belongs_to_one_node() {
        let dir = tempfile::tempdir().unwrap();
        let store = open(dir.path()).unwrap();
        assert!(matches!(open(dir.path()), Err(Error::Locked { .. })));
        assert_eq!(store.identity(), None);
        let identity = Identity::new(7, 1);
        store.set_identity(identity).unwrap();
        store.set_identity(identity).unwrap();
        let other = store.set_identity(Identity::new(7, 2));
        assert!(matches!(
            other,
            Err(Error::OtherIdentity {
                node: 2,
                found_node: 1,
                ..
            })
        ));
        store.close().unwrap();
        let store = open(dir.path()).unwrap();
        assert_eq!(store.identity(), Some(identity));
    }

    #[test]
    fn newer_feature_level_is_rejected() {
        let dir = tempfile::tempdir().unwrap();
        let store = open(dir.path()).unwrap();
        store.raise_level(3).unwrap();
        store.raise_level(2).unwrap();
        store.close().unwrap();
        let mut options = StoreOptions::new(dir.path());
        options.level_max = 3;
        Store::open(options.clone()).unwrap().close().unwrap();
        options.level_max = 2;
        let refused = Store::open(options).unwrap_err();
        assert!(matches!(refused, Error::NewerLevel { found: 3, newest: 2 }) && !refused.is_damage());
    }

    #[test]
    fn directory_can_start_new_cluster() {
        let dir = tempfile::tempdir().unwrap();
        let store = open(dir.path()).unwrap();
        store.set_identity(Identity::new(7, 1)).unwrap();
        let position = |term, index| LogPosition { term, node: 1, index };
        let entry = |index| LogEntry {
            position: position(1, index),
            kind: EntryKind::Blank,
            data: Bytes::new(),
        };
        let (done, synced) = std::sync::mpsc::channel();
        let done = Box::new(move |result| done.send(result).unwrap());
        store.log().append((0..5).map(entry).collect(), done);
        synced.recv().unwrap().unwrap();
        let begin = position(2, 1_000);
        let identity = Identity {
            predecessor: Some(7),
            ..Identity::new(8, 1)
        };
        let early = store.start_new_cluster(identity, begin, Bytes::from_static(b"vote"));
        assert!(
            matches!(early, Err(Error::Damaged { .. })),
            "the state must reach there: {early:?}"
        );
        store
            .state()
            .write(crate::Checkpoint {
                applied: Some(begin),
                ..crate::Checkpoint::default()
            })
            .unwrap();
        store
            .start_new_cluster(identity, begin, Bytes::from_static(b"vote"))
            .unwrap();
        store.close().unwrap();

        let store = open(dir.path()).unwrap();
        assert_eq!(store.identity(), Some(identity));
        let bounds = store.log().bounds();
        assert_eq!((bounds.purged, bounds.last), (Some(begin), Some(begin)));
        assert_eq!(store.log().vote().unwrap(), Some(Bytes::from_static(b"vote")));
        assert!(matches!(store.log().read(3, 5, 1), Err(Error::Purged { .. })));
        let (done, synced) = std::sync::mpsc::channel();
        let next = LogEntry {
            position: position(3, 1_001),
            ..entry(0)
        };
        store
            .log()
            .append(vec![next], Box::new(move |result| done.send(result).unwrap()));
        synced.recv().unwrap().unwrap();
        store.close().unwrap();
        assert_eq!(open(dir.path()).unwrap().log().bounds().last, Some(position(3, 1_001)));
    }

    #[test]
    fn gap_between_state_and_log_fails_open() {
        let dir = tempfile::tempdir().unwrap();
        let store = open(dir.path()).unwrap();
        store.log().append((0..5).map(entry).collect(), Box::new(|_| {}));
        store.log().purge(position(3)).unwrap();
        store.close().unwrap();
        assert!(matches!(
            open(dir.path()),
            Err(Error::StateBelowLog { applied: None, .. })
        ));
    }

    #[test]
    fn directory_without_marks_is_not_treated_as_new() {
        for (what, gone) in [
            (
                "all but the identity",
                &["mark-a", "mark-b", "log", "state-1", "state.current"][..],
            ),
            ("the marks", &["mark-a", "mark-b"]),
            ("marks and log", &["mark-a", "mark-b", "log"]),
            ("marks and identity", &["mark-a", "mark-b", "identity.json"]),
        ] {
            let dir = tempfile::tempdir().unwrap();
            let store = open(dir.path()).unwrap();
            store.set_identity(Identity::new(7, 1)).unwrap();
            store.log().append(vec![entry(0)], Box::new(|_| {}));
            store.close().unwrap();
            for name in gone {
                let path = dir.path().join(name);
                let removed = if path.is_dir() {
                    std::fs::remove_dir_all(path)
                } else {
                    std::fs::remove_file(path)
                };
                removed.unwrap();
            }
            let refused = open(dir.path()).unwrap_err();
            assert!(matches!(refused, Error::MarkLost { .. }), "{what}: {refused}");
        }
    }
}
