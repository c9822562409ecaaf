//! A collection of rows that are held in their stored form, with dirty flags. It suits rows that are few or change
//! rarely.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use crate::TenantId;
use crate::storage::row::{Changes, Row, RowKey};
use crate::tenancy::Owner;

/// A type that is persisted as one kind of row of the state. `row_kinds!` generates the implementations.
pub(crate) trait Stored: Clone {
    /// The key that identifies a row of this kind.
    type Key: Ord + Clone;
    fn key(&self) -> Self::Key;
    fn owner(&self) -> Owner;
    fn into_row(self) -> Row;
    fn row_key(key: Self::Key) -> RowKey;
}

#[derive(Debug)]
struct TrackedRow<R> {
    row: R,
    /// Whether a checkpoint has taken the row for writing, so that removing the row requires a deletion on disk.
    written: bool,
}

/// An in-memory table of all stored rows of one kind, which tracks the changes since the last checkpoint.
#[derive(Debug)]
pub(crate) struct Rows<R: Stored> {
    rows: BTreeMap<R::Key, TrackedRow<R>>,
    /// The keys of the rows that the next checkpoint must write, or must delete because they were removed after being
    /// written.
    changed: BTreeSet<R::Key>,
}

impl<R: Stored> Default for Rows<R> {
    fn default() -> Self {
        Self {
            rows: BTreeMap::new(),
            changed: BTreeSet::new(),
        }
    }
}

impl<R: Stored> Rows<R> {
    pub(crate) fn get(&self, key: &R::Key) -> Option<&R> {
        self.rows.get(key).map(|tracked| &tracked.row)
    }

    pub(crate) fn contains(&self, key: &R::Key) -> bool {
        self.rows.contains_key(key)
    }

    pub(crate) fn len(&self) -> usize {
        self.rows.len()
    }

    /// Returns the rows in key order.
    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = &R> {
        self.rows.values().map(|tracked| &tracked.row)
    }

    /// Returns the rows whose keys are greater than `key`, or all rows if it is `None`.
    pub(crate) fn after(&self, key: Option<R::Key>) -> impl Iterator<Item = &R> {
        let from = key.map_or(Bound::Unbounded, Bound::Excluded);
        self.rows
            .range((from, Bound::Unbounded))
            .map(|(_, tracked)| &tracked.row)
    }

    /// Returns the rows with keys in `from..to`.
    pub(crate) fn between(&self, from: R::Key, to: R::Key) -> impl DoubleEndedIterator<Item = &R> {
        self.rows.range(from..to).map(|(_, tracked)| &tracked.row)
    }

    /// Adds a row, or replaces the one with its key.
    pub(crate) fn insert(&mut self, row: R) {
        let key = row.key();
        // A key that is marked as changed but has no row belongs to a row that was written and then removed.
        let before = self.rows.get(&key).map(|tracked| tracked.written);
        let written = before.unwrap_or_else(|| self.changed.contains(&key));
        self.changed.insert(key.clone());
        self.rows.insert(key, TrackedRow { row, written });
    }

    /// Modifies a row, or returns `None` if it does not exist. `change` must not modify the key.
    pub(crate) fn change<T>(&mut self, key: &R::Key, change: impl FnOnce(&mut R) -> T) -> Option<T> {
        let tracked = self.rows.get_mut(key)?;
        self.changed.insert(key.clone());
        Some(change(&mut tracked.row))
    }

    pub(crate) fn remove(&mut self, key: &R::Key) -> Option<R> {
        let tracked = self.rows.remove(key)?;
        if tracked.written {
            self.changed.insert(key.clone());
        } else {
            // The row was never written, so there is nothing to delete.
            self.changed.remove(key);
        }
        Some(tracked.row)
    }

    /// Removes the rows that name this tenant's id as their owner.
    pub(crate) fn remove_owned_by(&mut self, tenant: TenantId) {
        let owned = self.iter().filter(|row| row.owner() == Owner::Tenant(tenant));
        for key in owned.map(Stored::key).collect::<Vec<_>>() {
            self.remove(&key);
        }
    }

    pub(crate) fn remove_first(&mut self) -> Option<R> {
        let first = self.rows.first_key_value()?.0.clone();
        self.remove(&first)
    }

    /// Adds a row that was read from disk.
    pub(crate) fn restore(&mut self, row: R) -> Result<(), String> {
        let key = row.key();
        match self.rows.insert(key.clone(), TrackedRow { row, written: true }) {
            None => Ok(()),
            Some(_) => Err(format!("{:?} is stored twice", R::row_key(key))),
        }
    }

    /// Returns the number of changes that [`Rows::take_changes`] would produce.
    pub(crate) fn changes_len(&self) -> usize {
        self.changed.len()
    }

    pub(crate) fn take_changes(&mut self, changes: &mut Changes) {
        for key in std::mem::take(&mut self.changed) {
            if let Some(tracked) = self.rows.get_mut(&key) {
                tracked.written = true;
                changes.put.push(tracked.row.clone().into_row());
            } else {
                changes.delete.push(R::row_key(key));
            }
        }
    }

    /// Returns all rows in their stored form.
    pub(crate) fn rows(&self) -> impl Iterator<Item = Row> + '_ {
        self.iter().cloned().map(R::into_row)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::{Member, NodeRow};

    fn node(node: u64) -> NodeRow {
        let member = Member {
            node,
            peer: "p".into(),
            api: "a".into(),
            voter: true,
        };
        NodeRow::of(&member, 0, 0)
    }

    fn taken(rows: &mut Rows<NodeRow>) -> (usize, Vec<RowKey>) {
        let mut changes = Changes::default();
        assert_eq!(rows.changes_len(), {
            rows.take_changes(&mut changes);
            changes.put.len() + changes.delete.len()
        });
        (changes.put.len(), changes.delete)
    }

    #[test]
    fn only_written_rows_are_deleted() {
        let mut rows = Rows::default();
        rows.insert(node(1));
        rows.insert(node(2));
        assert!(rows.remove(&2).is_some() && rows.remove(&2).is_none());
        assert_eq!(taken(&mut rows), (1, vec![]), "the second came and went");
        rows.remove(&1);
        rows.insert(node(1));
        assert_eq!(taken(&mut rows), (1, vec![]));
        rows.remove(&1);
        rows.insert(node(1));
        rows.remove(&1);
        assert_eq!(taken(&mut rows), (0, vec![RowKey::Node(1)]), "it is still on the disk");
        assert_eq!(taken(&mut rows), (0, vec![]));
    }

    #[test]
    fn restored_row_is_rewritten_when_changed() {
        let mut rows = Rows::default();
        rows.restore(node(1)).unwrap();
        assert!(rows.restore(node(1)).is_err());
        assert_eq!(taken(&mut rows), (0, vec![]));
        rows.change(&1, |row| row.drained = true).unwrap();
        assert_eq!(rows.change(&2, |_| ()), None);
        assert_eq!(taken(&mut rows), (1, vec![]));
        rows.remove(&1);
        assert_eq!(taken(&mut rows), (0, vec![RowKey::Node(1)]));
    }
}
