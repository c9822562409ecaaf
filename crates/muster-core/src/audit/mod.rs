//! The audit log: a hash-chained record of each call that changes settings, finishes jobs or reads a payload.
//!
//! A command and its record share one log entry, so neither exists without the other. Actions without a command are
//! reported afterwards by the node that served them. The store holds the records. The core keeps only the end of the
//! chain and the boundaries of its parts, which are the unit of expiry.

mod apply;
mod command;
mod export;
mod row;

pub use command::{AuditCommand, AuditNote, SetAudit};
pub use row::{AuditOutcome, AuditPart, AuditRecord, AuditRow, AuditedCall};

use crate::core::Core;
use crate::storage::row::{Changes, Row};

/// The in-memory state of the audit log's hash chain.
#[derive(Debug, Default)]
pub(crate) struct Audit {
    row: AuditRow,
    /// Whether the audit log's state has a stored row, which is the case once it has been changed or restored.
    has_row: bool,
    /// Whether the audit log's state has changed since the last checkpoint, and must be written to disk.
    changed: bool,
}

impl Audit {
    pub(crate) fn restored(row: AuditRow) -> Self {
        Self {
            row,
            has_row: true,
            changed: false,
        }
    }

    pub(crate) fn changes_len(&self) -> usize {
        usize::from(self.changed)
    }

    pub(crate) fn take_changes(&mut self, changes: &mut Changes) {
        if std::mem::take(&mut self.changed) {
            changes.put.push(Row::Audit(self.row.clone()));
        }
    }

    pub(crate) fn row(&self) -> Option<Row> {
        self.has_row.then(|| Row::Audit(self.row.clone()))
    }

    fn change<T>(&mut self, change: impl FnOnce(&mut AuditRow) -> T) -> T {
        (self.has_row, self.changed) = (true, true);
        change(&mut self.row)
    }
}

impl Core {
    /// Returns the audit log's stored state, which describes the retained records and the retention settings.
    pub fn audit(&self) -> &AuditRow {
        &self.audit.row
    }
}
