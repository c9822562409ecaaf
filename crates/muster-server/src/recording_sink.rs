//! Records every applied entry for the test checkers.

use std::path::Path;
use std::sync::Arc;

use muster_core::{NodeId, SessionId};
use muster_node::NodeHub;
use muster_raft::{AppliedEntry, ApplyObserver, ApplySink, ObservedEntry, SessionAttempts};
use muster_record::{Applied, AppliedLog, machine_clock};
use tracing::error;

/// The environment variable that names the directory in which a node records every entry that it applies. For tests
/// only.
pub const RECORD_APPLIED: &str = "MUSTER_RECORD_APPLIED";

/// A receiver of applied log entries that records each one for the test checkers, and forwards all notifications to the
/// node's runtime.
pub(crate) struct RecordingSink {
    hub: Arc<NodeHub>,
    log: AppliedLog,
}

impl RecordingSink {
    /// Creates a sink that records the node's applied log entries in a new file in `dir`.
    pub(crate) fn create(hub: Arc<NodeHub>, dir: &Path, node: NodeId) -> std::io::Result<Self> {
        let log = AppliedLog::create(dir, node)?;
        Ok(Self { hub, log })
    }
}

impl ApplySink for RecordingSink {
    fn applied(&self, applied: &AppliedEntry) {
        self.hub.applied(applied);
    }

    fn restored(&self) {
        self.hub.restored();
    }

    fn vouched(&self, from: NodeId, sessions: &[SessionId]) {
        self.hub.vouched(from, sessions);
    }

    fn session_attempts(&self, session: Option<SessionId>) -> SessionAttempts {
        self.hub.session_attempts(session)
    }

    fn witness(&self) -> Option<&dyn ApplyObserver> {
        Some(self)
    }
}

impl ApplyObserver for RecordingSink {
    fn applied(&self, entry: &ObservedEntry<'_>) {
        let record = Applied {
            at: machine_clock(),
            node: self.log.node(),
            life: self.log.life(),
            ..Applied::of(entry.core, entry.term, &entry.data, entry.commands, entry.applied)
        };
        if let Err(error) = self.log.append(&record) {
            error!(%error, index = entry.index, "stopped recording applied entries");
        }
    }
}

#[cfg(test)]
mod tests {
    use muster_core::{Command, CommandBatch, Core};
    use muster_record::{AppliedReader, digest};

    use super::*;

    #[test]
    fn entry_is_recorded_with_hash_and_digest() {
        let dir = tempfile::tempdir().unwrap();
        let sink = RecordingSink::create(NodeHub::new(), dir.path(), 3).unwrap();
        let mut core = Core::new();
        let commands = vec![Command::Bootstrap {
            cluster: 5,
            history: None,
        }];
        let batch = CommandBatch {
            stamped_at: 7,
            commands: commands.clone(),
            memory: None,
        };
        let applied = core.apply(1, batch);
        let entry = ObservedEntry {
            index: 1,
            term: 4,
            data: "bytes".into(),
            commands: &commands,
            applied: &applied,
            core: &core,
        };
        ApplyObserver::applied(&sink, &entry);
        let read: Vec<_> = AppliedReader::open(dir.path(), 3).map(Result::unwrap).collect();
        assert_eq!(read.len(), 1);
        assert_eq!((read[0].index, read[0].term, read[0].now), (1, 4, 7));
        assert_eq!(read[0].hash, core.meta().hash);
        assert_eq!(read[0].digest, digest(b"bytes"));
    }
}
