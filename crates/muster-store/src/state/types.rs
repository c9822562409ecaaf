//! The input and output types of the state store.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use muster_core::{AuditRecord, Changes, Core, JobId, JobRow, LogIndex, Removal, RestoreError, Row, Timestamp};

use crate::log::LogPosition;

/// The contents of the last checkpoint: all stored rows of the state, with the applied position and membership.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Loaded {
    /// All rows, in key order.
    pub rows: Vec<Row>,
    /// The position of the last applied entry, or `None` if nothing was ever saved.
    pub applied: Option<LogPosition>,
    /// The membership of the last checkpoint, which is empty if nothing was ever saved.
    pub membership: Bytes,
}

/// A state machine that was rebuilt from a checkpoint, with the checkpoint's applied position and membership.
#[derive(Debug)]
pub struct Restored {
    /// The rebuilt state machine, or the inconsistency that was found in the stored rows.
    pub core: Result<Core, RestoreError>,
    /// The position of the last applied entry, or `None` if nothing was ever saved.
    pub applied: Option<LogPosition>,
    /// The membership of the last checkpoint, which is empty if nothing was ever saved.
    pub membership: Bytes,
}

/// The changes since the last checkpoint, as of one applied position. They are written atomically.
#[derive(Clone, Debug, Default)]
pub struct Checkpoint {
    /// Changed rows that were copied from the state machine before it reached the checkpoint's position. `changes`
    /// overrides rows with the same keys.
    pub ahead: Vec<Row>,
    /// The changed and deleted rows of the state.
    pub changes: Changes,
    /// The jobs that finished, which move to the history.
    pub ended: Vec<Arc<JobRow>>,
    /// The purges and other changes to jobs in the history, which apply after the jobs in `ended` are added.
    pub removed: Vec<Arc<Removal>>,
    /// The new audit records.
    pub audited: Vec<Arc<AuditRecord>>,
    /// The position of the last applied entry.
    pub applied: Option<LogPosition>,
    /// The cluster's encoded Raft membership as of `applied`. It is opaque to the store.
    pub membership: Bytes,
}

/// Statistics about a written checkpoint.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CheckpointSize {
    /// The number of rows written.
    pub put: usize,
    /// The number of rows deleted.
    pub deleted: usize,
    /// The number of jobs moved to the history.
    pub ended: usize,
    /// The size of the write batch in bytes.
    pub bytes: usize,
    /// Whether the state was flushed, which advances [`crate::StateStore::durable_applied`].
    pub flushed: bool,
    /// The time that the write took.
    pub took: Duration,
}

/// A cursor into a listing of finished jobs, newest first. The next page starts after the job at this position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HistoryCursor {
    /// The log index at which the job finished.
    pub ended_index: LogIndex,
    /// The job's sequence number in order of acceptance, which orders the jobs that finished at the same log index.
    pub sequence: u64,
}

/// The finished job that most recently held an idempotency key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyHolder {
    /// The job's id.
    pub job: JobId,
    /// When the job was accepted. The key is reserved for 24 hours from then.
    pub enqueued_at: Timestamp,
}

/// The metadata of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotInfo {
    /// The position of the last applied entry.
    pub applied: Option<LogPosition>,
    /// The cluster's encoded Raft membership as of `applied`.
    pub membership: Bytes,
    /// The feature level of the data, or 0 if the snapshot was not fully read.
    pub level: u32,
}
