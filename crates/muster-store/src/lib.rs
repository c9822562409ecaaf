//! Persistent storage: the Raft log, the checkpointed state, the job history, snapshots and the node's identity.
//!
//! This crate is internal to Muster and has no stable API.
//!
//! No other crate uses RocksDB. `log` is the only write-ahead log. `state` has none, and is recovered by replaying the
//! log from its applied position. See `docs/internals/adr` for the reasons.
//!
//! A data directory contains:
//!
//! | Path | Contents |
//! |---|---|
//! | `lock` | Locked while the directory is open |
//! | `identity.json` | Cluster id, node id and format version |
//! | `mark-a`, `mark-b` | Two copies of the high-water mark: node, end of the log, vote and refill state |
//! | `members.json` | The last known member addresses, used during a refill |
//! | `damage.json` | Requests a refill at the next start, with the reason |
//! | `damaged/` | The corrupt data, until the refill is complete |
//! | `.muster-restoring/` | The working directory of an unfinished restore, which prevents a start |
//! | `log/` | RocksDB: entries, vote and purge position; every write is synced |
//! | `state-N/` | RocksDB: rows, history and their indexes; no write-ahead log |
//! | `state.current` | The name of the active state directory |
//! | `snapshots/` | Outgoing snapshots, as hard links, and incoming snapshots |

mod alarm;
pub mod codec;
mod database;
mod error;
mod files;
mod identity;
mod inspect;
mod log;
mod members;
pub mod offline;
mod options;
mod probe;
mod properties;
mod read_only;
mod refill;
mod space;
mod state;
mod store;

#[cfg(test)]
mod fixtures;
#[cfg(any(test, fuzzing))]
#[doc(hidden)]
pub mod fuzz;
#[cfg(test)]
mod samples;

pub use crate::alarm::Failure;
pub use crate::error::{Error, Result};
pub use crate::identity::{FORMAT, Identity};
pub use crate::inspect::{Finding, Inspection, Part, Progress, dump_log, inspect};
pub use crate::log::inspect::LogSummary;
pub use crate::log::{AppendDone, EntryKind, LogBounds, LogEntry, LogPosition, LogStore};
pub use crate::options::StoreOptions;
pub use crate::probe::disk_sync_rate;
pub use crate::properties::DatabaseProperties;
pub use crate::read_only::{is_read_only, read_only_id};
pub use crate::refill::DamagedStore;
pub use crate::space::{Space, SpaceLevel};
pub use crate::state::{
    Checkpoint, CheckpointSize, DeadGroup, HistoryCursor, KeyHolder, KnownJob, Loaded, Moved, Pager, PinnedSnapshot,
    Restored, SnapshotFile, SnapshotInfo, StateCounts, StateStore,
};
pub use crate::store::Store;
