//! Replays entries on the state of a stopped node or an unpacked backup, and turns that state into a new cluster.

use std::ops::Deref;
use std::sync::Arc;

use muster_core::{Core, LEVEL_MAX, LEVEL_MIN, LogIndex, NodeId};
use muster_store::{Identity, LogEntry, LogPosition, Store};
use parking_lot::{Mutex, MutexGuard};

use crate::convert;
use crate::error::Error;
use crate::options::MemberConfig;
use crate::resources::memory::Memory;
use crate::storage::{AppliedState, CheckpointWriter, Decoded, StateFacts};
use crate::types::{LeaderId, LogId, Vote};

/// The number of changed rows and finished jobs at which an offline log replay writes a checkpoint. This limits the
/// memory usage of a long replay.
const WRITE_AFTER: usize = 50_000;
/// The size of the changes at which a checkpoint is written. It is less than a checkpoint evicts.
const WRITE_AFTER_BYTES: u64 = 8 << 20;
/// The number of bytes that an offline replay reads from the log at a time.
const READ_BYTES: usize = 4 << 20;

/// The number of log indexes that a restored or recovered cluster skips after the old cluster's last known index. It is
/// assumed to exceed the number of lost entries: at 10,000 entries per second, it covers 29 hours.
///
/// Fencing tokens contain the log index, so the gap ensures that tokens issued in lost entries are never reused.
pub const INDEX_GAP: LogIndex = 1 << 30;

/// The parameters of a new cluster that a restore or recovery creates from an existing state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewClusterParams {
    /// The new cluster's id.
    pub cluster: u128,
    /// The id of the cluster that the new one replaces, if any. Its nodes are notified that they have been superseded.
    pub predecessor: Option<u128>,
    /// The id of the node that will use this data directory in the new cluster.
    pub node: NodeId,
    /// The members of the new cluster, all of which are voters.
    pub members: Vec<MemberConfig>,
    /// The log index at which the new cluster starts. It must be the same on all of its nodes.
    pub index: LogIndex,
}

/// The applied state of a data directory that is open but not in use by a running node.
pub struct OfflineState {
    store: Store,
    applied: Arc<Mutex<AppliedState>>,
    /// Evicts jobs and moves payloads to files, as on a running node.
    checkpoints: CheckpointWriter,
    /// The approximate size of the changes since the last checkpoint.
    unwritten_bytes: u64,
}

impl OfflineState {
    /// Loads the state machine from the last checkpoint in `store`.
    pub fn open(store: Store) -> Result<Self, Error> {
        let applied = AppliedState::restore(store.state().restore()?)?;
        check_level_supported(applied.core.level(), applied.core.meta().applied)?;
        let applied = Arc::new(Mutex::new(applied));
        Ok(Self {
            checkpoints: CheckpointWriter::new(store.clone(), applied.clone(), Memory::new(0)),
            store,
            applied,
            unwritten_bytes: 0,
        })
    }

    /// Returns the state machine. The exclusive borrow prevents a second attempt to lock it.
    pub fn core(&mut self) -> impl Deref<Target = Core> {
        MutexGuard::map(self.applied.lock(), |applied| &mut applied.core)
    }

    /// Returns a summary of the state, such as its log position, hash and job counts, or `None` before the first log
    /// entry.
    pub fn facts(&self) -> Option<StateFacts> {
        self.applied.lock().facts()
    }

    /// Returns the position of the last applied entry.
    pub fn applied(&self) -> Option<LogPosition> {
        self.applied.lock().last.map(convert::position)
    }

    /// Returns the store of the data directory.
    pub fn store(&self) -> &Store {
        &self.store
    }

    /// Applies the next entry. After an error, the directory must not be used.
    pub fn apply(&mut self, entry: LogEntry) -> Result<(), Error> {
        let next = self.applied().map_or(0, |last| last.index + 1);
        if entry.position.index != next {
            return Err(Error::Storage(format!(
                "log entry {} cannot follow entry {}",
                entry.position.index,
                next.saturating_sub(1)
            )));
        }
        let corrupt = |error: String| Error::Storage(format!("log entry {next}: {error}"));
        let entry_bytes = entry.data.len() as u64;
        let entry = convert::entry_from_store(entry).map_err(|error| corrupt(error.to_string()))?;
        let entry = Decoded::new(entry, None).map_err(|error| corrupt(error.to_string()))?;
        check_level_supported(entry.sets_level().unwrap_or(LEVEL_MIN), next)?;
        let mut applied = self.applied.lock();
        let memory = applied.core.memory();
        applied.apply(entry).map_err(|error| corrupt(error.to_string()))?;
        // A small entry can create or finish large jobs, and a large one can leave the memory unchanged.
        self.unwritten_bytes += entry_bytes.max(applied.core.memory().abs_diff(memory));
        let is_due = applied.ended.len() + applied.core.changes_len() >= WRITE_AFTER
            || self.unwritten_bytes >= WRITE_AFTER_BYTES
            || applied.core.loaded_memory() >= WRITE_AFTER_BYTES;
        drop(applied);
        if is_due {
            self.write()?;
        }
        Ok(())
    }

    /// Applies all entries of the directory's own log that the state does not include yet, even those not known to be
    /// committed. Returns the number of entries applied.
    pub fn replay(&mut self) -> Result<u64, Error> {
        let mut replayed = 0;
        loop {
            let from = self.applied().map_or(0, |last| last.index + 1);
            let entries = self.store.log().read(from, LogIndex::MAX, READ_BYTES)?;
            if entries.is_empty() {
                return Ok(replayed);
            }
            replayed += entries.len() as u64;
            for entry in entries {
                self.apply(entry)?;
            }
        }
    }

    /// Writes a checkpoint of the state.
    pub fn write(&mut self) -> Result<(), Error> {
        self.unwritten_bytes = 0;
        self.checkpoints.write().map(drop)
    }

    /// Turns the state into the initial state of a new cluster: all worker sessions are closed, and their running jobs
    /// return to the queue. Closes the data directory, after which the node can start on it.
    pub fn refound(mut self, params: &NewClusterParams) -> Result<(), Error> {
        let mut applied = self.applied.lock();
        let last = applied
            .last
            .ok_or_else(|| Error::Storage("the state is empty and cannot be used to start a cluster".to_owned()))?;
        if params.index <= last.index {
            return Err(Error::Options(format!(
                "a new cluster cannot start at log index {}, because the state is at index {}",
                params.index, last.index
            )));
        }
        // The new term must also exceed any term in which this node voted without logging an entry.
        let voted = self.store.log().vote()?.map(convert::vote_from_bytes).transpose();
        let voted = voted.map_err(|error| Error::Storage(error.to_string()))?;
        let term = last.leader_id.term.max(voted.map_or(0, |vote| vote.leader_id.term)) + 1;
        let leader_id = LeaderId { term, node_id: 0 };
        let begin = LogId::new(leader_id, params.index);
        let membership =
            convert::voting_members(&params.members, begin).map_err(|error| Error::Options(error.to_string()))?;
        let members = convert::core_members(membership.membership());
        let events = applied.core.refound(params.index, params.cluster, &members).events;
        applied.note_ended(&events);
        applied.last = Some(begin);
        applied.membership = membership;
        let level = applied.core.level();
        drop(applied);
        self.write()?;
        let identity = Identity {
            predecessor: params.predecessor,
            ..Identity::new(params.cluster, params.node)
        };
        // This vote makes the new cluster's first election use a higher term than any that is known from the old
        // cluster.
        let vote = convert::vote_bytes(Vote {
            leader_id,
            committed: false,
        });
        self.store.raise_level(level)?;
        self.store.start_new_cluster(identity, convert::position(begin), vote)?;
        self.store.close()?;
        Ok(())
    }
}

/// Fails if this version does not support feature level `needed`.
fn check_level_supported(needed: u32, index: LogIndex) -> Result<(), Error> {
    if needed > LEVEL_MAX {
        return Err(Error::Options(format!(
            "log index {index} requires feature level {needed}, but this version supports levels up to {LEVEL_MAX}; \
             use a newer version of Muster"
        )));
    }
    Ok(())
}

/// Returns true if a log that ends at `a` is more up to date than one that ends at `b`, by Raft's election rule.
pub fn is_more_up_to_date(a: Option<LogPosition>, b: Option<LogPosition>) -> bool {
    let rank = |position: Option<LogPosition>| position.map(|position| (position.term, position.node, position.index));
    rank(a) > rank(b)
}
