//! Hash tables that grow incrementally.
//!
//! Resizing a single table with millions of entries would block `apply` for hundreds of milliseconds. These tables
//! consist of shards that grow independently, and each entry stores four bytes of its hash, so that resizing does not
//! read the keys.

use std::borrow::Borrow;
use std::hash::{BuildHasher, Hash};

use hashbrown::HashTable;

use crate::protocol::hash::FixedState;

const SHARDS: usize = 256;

/// A sharded hash table that can be searched by key or by hash alone.
#[derive(Debug)]
pub(crate) struct Table<K, V> {
    shards: Vec<HashTable<Slot<K, V>>>,
}

#[derive(Debug)]
struct Slot<K, V> {
    tag: u32,
    key: K,
    value: V,
}

/// Spreads the 32 stored bits of a key's hash (its tag) over 64 bits. `HashTable` selects the bucket with the low bits
/// and compares the high bits first, so both must depend on the tag (Fibonacci hashing; Knuth, *The Art of Computer
/// Programming*, volume 3, section 6.4).
fn spread(tag: u32) -> u64 {
    u64::from(tag).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

/// Splits a key's hash into a shard index and a tag, which is the 32 bits that are stored with the entry.
///
/// The shards' shares of the entries increase steadily, and the last shard gets twice as many as the first, so that the
/// shards resize at different times. For `u` from 0 to 1, the shard is at `log2(1 + u)`, approximated as
/// `u × (4 − u) ÷ 3`.
fn shard_and_tag(hash: u64) -> (usize, u32) {
    let u = hash >> 48;
    let shard = u * ((4 << 16) - u) * SHARDS as u64 / (3 << 32);
    (shard as usize, hash as u32)
}

impl<K, V> Default for Table<K, V> {
    fn default() -> Self {
        Self {
            shards: (0..SHARDS).map(|_| HashTable::new()).collect(),
        }
    }
}

impl<K, V> Table<K, V> {
    /// Returns the value with this hash for which `matches` returns true. `matches` is rarely called for other entries.
    pub(crate) fn find(&self, hash: u64, matches: impl Fn(&K, &V) -> bool) -> Option<&V> {
        let (shard, tag) = shard_and_tag(hash);
        let slot = self.shards[shard].find(spread(tag), |slot| slot.tag == tag && matches(&slot.key, &slot.value))?;
        Some(&slot.value)
    }

    pub(crate) fn find_mut(&mut self, hash: u64, matches: impl Fn(&K, &V) -> bool) -> Option<&mut V> {
        let (shard, tag) = shard_and_tag(hash);
        let slot =
            self.shards[shard].find_mut(spread(tag), |slot| slot.tag == tag && matches(&slot.key, &slot.value))?;
        Some(&mut slot.value)
    }

    /// Adds an entry, which must not be in the table already.
    pub(crate) fn add(&mut self, hash: u64, key: K, value: V) {
        let (shard, tag) = shard_and_tag(hash);
        self.shards[shard].insert_unique(spread(tag), Slot { tag, key, value }, |slot| spread(slot.tag));
    }

    pub(crate) fn take(&mut self, hash: u64, matches: impl Fn(&K, &V) -> bool) -> Option<V> {
        let (shard, tag) = shard_and_tag(hash);
        let slot =
            self.shards[shard].find_entry(spread(tag), |slot| slot.tag == tag && matches(&slot.key, &slot.value));
        Some(slot.ok()?.remove().0.value)
    }

    pub(crate) fn len(&self) -> usize {
        self.shards.iter().map(HashTable::len).sum()
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &K> {
        self.shards.iter().flatten().map(|slot| &slot.key)
    }
}

/// Access by key, as in a `HashMap`. Iteration order never affects the state, and hashes are the same on every node.
impl<K: Eq + Hash, V> Table<K, V> {
    /// Returns the value that most likely belongs to `key`, without comparing keys.
    pub(crate) fn guess<Q: ?Sized + Eq + Hash>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.find(hash(key), |_, _| true)
    }

    pub(crate) fn get<Q: ?Sized + Eq + Hash>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.find(hash(key), |own, _| own.borrow() == key)
    }

    /// Inserts a value and returns the previous value for the key, if any.
    pub(crate) fn insert(&mut self, key: K, value: V) -> Option<V> {
        let hash = hash(&key);
        if let Some(own) = self.find_mut(hash, |own, _| *own == key) {
            return Some(std::mem::replace(own, value));
        }
        self.add(hash, key, value);
        None
    }

    pub(crate) fn remove(&mut self, key: &K) -> Option<V> {
        self.take(hash(key), |own, _| own == key)
    }
}

fn hash<K: ?Sized + Hash>(key: &K) -> u64 {
    FixedState::default().hash_one(key)
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use super::*;
    use crate::protocol::ids::Name;

    #[test]
    fn last_shard_is_twice_as_large_as_first() {
        let mut sizes = [0_u32; SHARDS];
        for u in 0..1_u64 << 16 {
            sizes[shard_and_tag(u << 48).0] += 1;
        }
        assert!(
            (185..=195).contains(&sizes[0]) && (375..=390).contains(&sizes[SHARDS - 1]),
            "{sizes:?}"
        );
        assert!(sizes.windows(2).all(|pair| pair[0] <= pair[1] + 1));
    }

    #[test]
    fn behaves_like_hash_map() {
        let (mut table, mut model) = (Table::default(), HashMap::new());
        for step in 0..100_000_u64 {
            let name = Name::from((step.wrapping_mul(0x9e37_79b9) % 20_000).to_string().as_str());
            if step % 3 == 0 {
                assert_eq!(table.remove(&name), model.remove(&name));
            } else {
                table.insert(name.clone(), step);
                model.insert(name.clone(), step);
            }
            assert_eq!((table.get(&name), table.len()), (model.get(&name), model.len()));
        }
        assert!(table.keys().all(|name| model.remove(name).is_some()));
        assert!(model.is_empty());
    }
}
