//! A simulated node: its state machine, the rows that it has stored on disk, and its prefix of the log.

use std::collections::HashMap;

use muster_core::{Core, LogIndex, Row, RowKey, StatsRow, StatsScope};

use crate::facts::Fast;
use crate::sim::bug::LogBug;

/// The number of log entries that a simulated node loses in a crash under the deliberate bug `SyncSkipped`.
const UNSYNCED: LogIndex = 8;

type Rows = HashMap<RowKey, Row, Fast>;

pub(crate) struct Node {
    /// Whether the node's process is running.
    pub(crate) up: bool,
    /// Whether the process is frozen.
    pub(crate) frozen: bool,
    /// The node's side of a network partition. Only nodes on the same side can reach each other.
    pub(crate) side: u8,
    /// How far the node's clock is ahead, in milliseconds.
    pub(crate) skew: i64,
    /// The number of times that the process has started.
    pub(crate) life: u32,
    /// The last log index on the node's disk.
    pub(crate) held: LogIndex,
    /// The highest log index that the node knows to be committed.
    pub(crate) committed: LogIndex,
    pub(crate) core: Core,
    /// The node's state as of its last checkpoint, as the rows stored on its simulated disk.
    rows: Rows,
    /// The job statistics of the completed minutes on the node's simulated disk, oldest first.
    minutes: Vec<StatsRow>,
    /// The applied index when the process started.
    pub(crate) applied_at_start: LogIndex,
    bug: Option<LogBug>,
}

impl Node {
    pub(crate) fn new(bug: Option<LogBug>) -> Self {
        Self {
            up: true,
            frozen: false,
            side: 0,
            skew: 0,
            life: 1,
            held: 0,
            committed: 0,
            core: Core::new(),
            rows: Rows::default(),
            minutes: Vec::new(),
            applied_at_start: 0,
            bug,
        }
    }

    pub(crate) fn is_running(&self) -> bool {
        self.up && !self.frozen
    }

    pub(crate) fn applied(&self) -> LogIndex {
        self.core.meta().applied
    }

    /// Writes the changed rows of the node's state to its simulated disk. If `compare` is set, also verifies that the
    /// stored rows equal the state.
    pub(crate) fn checkpoint(&mut self, compare: bool) -> Result<(), String> {
        let changes = self.core.take_changes();
        for minute in &changes.minutes {
            let rows = minute.tenants.iter().cloned();
            self.minutes.extend(rows.map(|row| StatsRow {
                minute: minute.number,
                ..row
            }));
        }
        for key in changes.deleted() {
            self.rows.remove(&key);
        }
        for row in changes.put {
            self.rows.insert(row.key(), row);
        }
        if !compare {
            return Ok(());
        }
        let state: Rows = self.core.rows().into_iter().map(|row| (row.key(), row)).collect();
        if state == self.rows {
            return Ok(());
        }
        let differs = |a: &Rows, b: &Rows| {
            let row = a.iter().find(|(key, row)| b.get(*key) != Some(*row));
            row.map(|(_, row)| format!("{row:?}"))
        };
        Err(format!(
            "written rows are not the state: state {:?}, written {:?}",
            differs(&state, &self.rows),
            differs(&self.rows, &state)
        ))
    }

    /// Returns the node's job statistics for every minute, including the current one, oldest first.
    pub(crate) fn statistics(&self) -> Vec<StatsRow> {
        let stored = self.minutes.last().map_or(0, |row| row.minute);
        let recent = self.core.recent_stats(StatsScope::EveryTenant).after(stored);
        self.minutes.iter().cloned().chain(recent).collect()
    }

    /// Restarts the process from the rows on its disk.
    pub(crate) fn restart(&mut self) -> Result<(), String> {
        self.core = Core::restore(self.rows.values().cloned()).map_err(|fault| fault.to_string())?;
        self.up = true;
        self.life += 1;
        self.applied_at_start = self.applied();
        self.committed = self.applied_at_start;
        Ok(())
    }

    /// Crashes the process, which loses everything that is not on its disk.
    pub(crate) fn crash(&mut self) {
        self.core = Core::new();
        if self.bug == Some(LogBug::SyncSkipped) {
            self.held = self.held.saturating_sub(UNSYNCED).max(self.written());
        }
    }

    /// Returns the applied index of the last checkpoint.
    fn written(&self) -> LogIndex {
        match self.rows.get(&RowKey::Meta) {
            Some(Row::Meta(meta)) => meta.applied,
            _ => 0,
        }
    }

    /// Replaces the node's state with a snapshot from another node.
    pub(crate) fn install(&mut self, rows: Vec<Row>, statistics: Vec<StatsRow>) -> Result<(), String> {
        let open = rows.iter().find_map(|row| match row {
            Row::Stats(row) => Some(row.minute),
            _ => None,
        });
        self.minutes = statistics;
        self.minutes.retain(|row| Some(row.minute) != open);
        let forgets = self.bug == Some(LogBug::SnapshotWithoutEnded);
        let rows = rows.into_iter().filter(|row| !forgets || !matches!(row, Row::Ended(_)));
        self.rows = rows.map(|row| (row.key(), row)).collect();
        self.restart()?;
        self.held = self.held.max(self.applied());
        Ok(())
    }
}
