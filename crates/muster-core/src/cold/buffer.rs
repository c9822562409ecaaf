//! Buffers the writes to the cold store until a checkpoint has stored them.
//!
//! The buffer is a stack of shared layers. A layer that a reader or a checkpoint holds is never modified, so neither
//! has to copy it while the state is locked.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use muster_encoding::FieldCounts;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::store::{ColdEntries, ColdError, ColdStore, Direction, MemoryColdStore};

/// The first byte of every encoded value.
const VERSION: u8 = 1;
/// The memory of a buffered entry in bytes, in addition to its key and value.
const ENTRY_MEMORY: usize = 96;

/// New values by key. `None` deletes the key.
type Layer = BTreeMap<Vec<u8>, Option<Vec<u8>>>;

/// The writes to the cold store that belong to one checkpoint.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ColdChanges(Vec<Arc<Layer>>);

impl ColdChanges {
    /// Returns the keys and their new values, in the order in which they must be written. `None` deletes the key.
    pub fn iter(&self) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> {
        let entries = self.0.iter().flat_map(|layer| layer.iter());
        entries.map(|(key, value)| (&key[..], value.as_deref()))
    }

    /// Returns whether there is nothing to write.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// A cold store together with the writes that it does not contain yet.
#[derive(Debug)]
pub(super) struct BufferedStore {
    pub(super) disk: Arc<dyn ColdStore>,
    /// The buffered writes, oldest first.
    layers: Vec<Arc<Layer>>,
    /// The number of leading layers that a checkpoint has taken.
    taken: usize,
    /// The approximate memory of the other layers.
    pending_bytes: usize,
}

impl Default for BufferedStore {
    fn default() -> Self {
        Self::new(Arc::new(MemoryColdStore::default()))
    }
}

pub(super) fn encode<T: Serialize>(value: &T, capacity: usize) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(capacity);
    bytes.push(VERSION);
    if let Err(error) = muster_encoding::encode_into(value, &mut bytes) {
        unreachable!("the types of stored values can always be encoded: {error}");
    }
    bytes
}

impl BufferedStore {
    pub(super) fn new(disk: Arc<dyn ColdStore>) -> Self {
        Self {
            disk,
            layers: Vec::new(),
            taken: 0,
            pending_bytes: 0,
        }
    }

    /// Returns a view of the current contents that can be read after the state has been released.
    pub(super) fn snapshot(&self) -> Self {
        Self {
            layers: self.layers.clone(),
            ..Self::new(Arc::clone(&self.disk).snapshot())
        }
    }

    pub(super) fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, ColdError> {
        match self.layers.iter().rev().find_map(|layer| layer.get(key)) {
            Some(value) => Ok(value.clone()),
            None => self.disk.get(key),
        }
    }

    /// Returns the decoded value of a key.
    pub(super) fn read<T: DeserializeOwned>(&self, key: &[u8]) -> Result<Option<T>, ColdError> {
        self.get(key)?.map(|bytes| self.decode(&bytes)).transpose()
    }

    pub(super) fn decode<T: DeserializeOwned>(&self, bytes: &[u8]) -> Result<T, ColdError> {
        let Some((&VERSION, body)) = bytes.split_first() else {
            return Err(self.corrupt(format!(
                "a value has the version {:?}; expected {VERSION}",
                bytes.first()
            )));
        };
        muster_encoding::decode(body, FieldCounts::Written)
            .map_err(|error| self.corrupt(format!("a value cannot be decoded: {error}")))
    }

    pub(super) fn corrupt(&self, detail: impl Into<String>) -> ColdError {
        self.disk.corrupt(detail.into())
    }

    pub(super) fn scan(&self, range: Range<Vec<u8>>, direction: Direction) -> ColdEntries<'_> {
        if range.is_empty() {
            return Box::new(std::iter::empty());
        }
        let stored = self.disk.scan(range.clone(), direction);
        self.layers.iter().fold(stored, |older, layer| {
            overlay(older, direction.of(layer.range(range.clone())), direction)
        })
    }

    /// Returns the decoded values in a range, in order of key.
    pub(super) fn values<T: DeserializeOwned>(
        &self,
        range: Range<Vec<u8>>,
    ) -> impl Iterator<Item = Result<T, ColdError>> {
        self.scan(range, Direction::Ascending)
            .map(|entry| self.decode(&entry?.1))
    }

    /// Sets the value of a key, or deletes the key if `value` is `None`.
    pub(super) fn write(&mut self, key: Vec<u8>, value: Option<Vec<u8>>) {
        self.pending_bytes += ENTRY_MEMORY + key.capacity() + value.as_ref().map_or(0, Vec::capacity);
        // Merge the layers that readers have released, so that their number stays small.
        while let [.., older, newer] = &mut self.layers[self.taken..]
            && let (Some(older), Some(newer)) = (Arc::get_mut(older), Arc::get_mut(newer))
        {
            older.extend(std::mem::take(newer));
            self.layers.pop();
        }
        match self.layers[self.taken..].last_mut().and_then(Arc::get_mut) {
            Some(layer) => drop(layer.insert(key, value)),
            None => self.layers.push(Arc::new(Layer::from([(key, value)]))),
        }
    }

    pub(super) fn pending_len(&self) -> usize {
        self.layers[self.taken..].iter().map(|layer| layer.len()).sum()
    }

    pub(super) fn pending_bytes(&self) -> usize {
        self.pending_bytes
    }

    /// Returns the writes since the last call. They remain readable until `release_taken` is called.
    pub(super) fn take(&mut self) -> ColdChanges {
        self.pending_bytes = 0;
        let first = std::mem::replace(&mut self.taken, self.layers.len());
        ColdChanges(self.layers[first..].to_vec())
    }

    pub(super) fn release_taken(&mut self) -> ColdChanges {
        ColdChanges(self.layers.drain(..std::mem::take(&mut self.taken)).collect())
    }
}

/// Applies the writes in `newer` to the entries in `older`. Both are sorted in `direction`.
fn overlay<'a>(
    older: ColdEntries<'a>,
    newer: impl Iterator<Item = (&'a Vec<u8>, &'a Option<Vec<u8>>)> + 'a,
    direction: Direction,
) -> ColdEntries<'a> {
    let (mut older, mut newer) = (older.peekable(), newer.peekable());
    Box::new(std::iter::from_fn(move || {
        while let Some(&(key, value)) = newer.peek() {
            match older.peek() {
                Some(Err(_)) => break,
                Some(Ok((old, _))) if old == key => drop(older.next()),
                Some(Ok((old, _))) if (old < key) == (direction == Direction::Ascending) => break,
                _ => {}
            }
            newer.next();
            if let Some(value) = value {
                return Some(Ok((key.clone(), value.clone())));
            }
        }
        older.next()
    }))
}
