//! Adapts the store's snapshots to openraft.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use muster_failpoint::failpoint;
use muster_store::{PinnedSnapshot, SnapshotInfo};
use openraft::{RaftSnapshotBuilder, Snapshot};

use crate::blocking::blocking;
use crate::convert::{self, Malformed};
use crate::storage::checkpoint::CheckpointWriter;
use crate::types::{LeaderId, Membership, SnapshotMeta, TypeConfig};

/// A snapshot of a node's whole state.
#[derive(Debug)]
pub(crate) enum SnapshotData {
    /// This node's own snapshot.
    Own(Arc<PinnedSnapshot>),
    /// The path of a file that contains a peer's packed snapshot.
    Received(PathBuf),
}

pub(crate) type StateSnapshot = Snapshot<LeaderId, Membership, SnapshotData>;

/// Builds a Raft snapshot outside the Raft thread. It flushes the state to disk and hard-links the files, without
/// copying any data.
pub(crate) struct Builder(pub(crate) CheckpointWriter);

impl RaftSnapshotBuilder<TypeConfig> for Builder {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> Result<StateSnapshot, io::Error> {
        failpoint!("snapshot.build.before", io::Error::from);
        let checkpointer = self.0.clone();
        let built = blocking(move || checkpointer.snapshot()).await;
        let pinned = built.map_err(io::Error::other)?.map_err(io::Error::other)?;
        failpoint!("snapshot.build.after", io::Error::from);
        own(pinned).map_err(io::Error::other)
    }
}

/// Wraps a pinned snapshot with the metadata that openraft needs.
pub(crate) fn own(pinned: Arc<PinnedSnapshot>) -> Result<StateSnapshot, Malformed> {
    Ok(Snapshot {
        meta: meta(&pinned.info)?,
        snapshot: SnapshotData::Own(pinned),
    })
}

fn meta(info: &SnapshotInfo) -> Result<SnapshotMeta, Malformed> {
    Ok(SnapshotMeta {
        last_log_id: info.applied.map(convert::log_id),
        last_membership: convert::stored_membership_from_bytes(info.membership.clone())?,
    })
}
