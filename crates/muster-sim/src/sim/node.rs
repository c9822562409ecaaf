//! A simulated node: a core, its stored rows and its prefix of the log.

use std::collections::HashMap;

use muster_core::{Core, LogIndex, Row, RowKey, StatsRow, StatsScope};

use crate::facts::Fast;
use crate::sim::bug::LogBug;

/// Entries that a node loses in a crash if it does not sync.
const UNSYNCED: LogIndex = 8;

type Rows = HashMap<RowKey, Row, Fast>;

pub(crate) struct Node {
    /// Its process runs.
    pub(crate) up: bool,
    /// Its process runs and does nothing.
    pub(crate) frozen: bool,
    /// Side of the network; nodes reach each other on the same side.
    pub(crate) side: u8,
    /// Its clock is ahead by this, in milliseconds.
    pub(crate) skew: i64,
    /// Lives of the process so far.
    pub(crate) life: u32,
    /// Entries of the log on its disk.
    pub(crate) held: LogIndex,
    /// Entries that it knows to be committed.
    pub(crate) committed: LogIndex,
    pub(crate) core: Core,
    /// As on its disk.
    rows: Rows,
    /// The statistics of the closed minutes on its disk, oldest first.
    minutes: Vec<StatsRow>,
    /// Applied index at which its process began.
    pub(crate) began_at: LogIndex,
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
            began_at: 0,
            bug,
        }
    }

    pub(crate) fn works(&self) -> bool {
        self.up && !self.frozen
    }

    pub(crate) fn applied(&self) -> LogIndex {
        self.core.meta().applied
    }

    /// Writes what changed. `compare`: afterwards the rows must be the state.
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

    /// The statistics of all minutes, including the open one, oldest first.
    pub(crate) fn statistics(&self) -> Vec<StatsRow> {
        let stored = self.minutes.last().map_or(0, |row| row.minute);
        let recent = self.core.recent_stats(StatsScope::EveryTenant).after(stored);
        self.minutes.iter().cloned().chain(recent).collect()
    }

    /// The process begins again with what is on its disk.
    pub(crate) fn restart(&mut self) -> Result<(), String> {
        self.core = Core::restore(self.rows.values().cloned()).map_err(|fault| fault.to_string())?;
        self.up = true;
        self.life += 1;
        self.began_at = self.applied();
        self.committed = self.began_at;
        Ok(())
    }

    /// The process ends, and what is not on its disk is lost.
    pub(crate) fn crash(&mut self) {
        self.core = Core::new();
        if self.bug == Some(LogBug::SyncSkipped) {
            self.held = self.held.saturating_sub(UNSYNCED).max(self.written());
        }
    }

    /// Applied index of the last checkpoint.
    fn written(&self) -> LogIndex {
        match self.rows.get(&RowKey::Meta) {
            Some(Row::Meta(meta)) => meta.applied,
            _ => 0,
        }
    }

    /// Replaces everything by another node's state.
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
