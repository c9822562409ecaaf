//! An ordered map that stores a single entry inline.
//!
//! Most tenants have one queue, one kind and one job at a time. A tree would cost each of them an allocation and a
//! cache miss.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::ops::RangeBounds;

#[derive(Debug)]
pub(crate) enum SmallMap<K, V> {
    One(Option<(K, V)>),
    /// The representation once the map has had more than one entry. The tree is never empty.
    Many(BTreeMap<K, V>),
}

impl<K, V> Default for SmallMap<K, V> {
    fn default() -> Self {
        Self::One(None)
    }
}

impl<K: Ord, V> SmallMap<K, V> {
    pub(crate) fn len(&self) -> usize {
        match self {
            Self::One(entry) => usize::from(entry.is_some()),
            Self::Many(entries) => entries.len(),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        matches!(self, Self::One(None))
    }

    pub(crate) fn get<Q: ?Sized + Ord>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        match self {
            Self::One(entry) => entry
                .as_ref()
                .filter(|(own, _)| own.borrow() == key)
                .map(|(_, value)| value),
            Self::Many(entries) => entries.get(key),
        }
    }

    /// Sets the value of a key.
    pub(crate) fn insert(&mut self, key: K, value: V) {
        match self {
            Self::Many(entries) => {
                entries.insert(key, value);
            }
            Self::One(entry) => match entry.take() {
                Some((first, before)) if first != key => {
                    *self = Self::Many(BTreeMap::from([(first, before), (key, value)]));
                }
                _ => *entry = Some((key, value)),
            },
        }
    }

    pub(crate) fn remove<Q: ?Sized + Ord>(&mut self, key: &Q)
    where
        K: Borrow<Q>,
    {
        match self {
            Self::One(entry) => {
                entry.take_if(|(own, _)| (*own).borrow() == key);
            }
            Self::Many(entries) => {
                entries.remove(key);
                if entries.is_empty() {
                    *self = Self::One(None);
                }
            }
        }
    }

    pub(crate) fn first(&self) -> Option<(&K, &V)> {
        match self {
            Self::One(entry) => entry.as_ref().map(|(key, value)| (key, value)),
            Self::Many(entries) => entries.first_key_value(),
        }
    }

    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = (&K, &V)> {
        self.range::<K, _>(..)
    }

    pub(crate) fn keys(&self) -> impl DoubleEndedIterator<Item = &K> {
        self.iter().map(|(key, _)| key)
    }

    pub(crate) fn values(&self) -> impl DoubleEndedIterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }

    pub(crate) fn range<Q, R>(&self, range: R) -> impl DoubleEndedIterator<Item = (&K, &V)>
    where
        Q: ?Sized + Ord,
        K: Borrow<Q>,
        R: RangeBounds<Q>,
    {
        let (one, many) = match self {
            Self::One(entry) => (entry.as_ref().filter(|(key, _)| range.contains(key.borrow())), None),
            Self::Many(entries) => (None, Some(entries.range(range))),
        };
        let one = one.map(|(key, value)| (key, value));
        one.into_iter().chain(many.into_iter().flatten())
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Bound::{Excluded, Included, Unbounded};

    use super::*;

    #[test]
    fn behaves_like_btree_map() {
        let (mut map, mut model) = (SmallMap::default(), BTreeMap::new());
        let mut random = 1_u64;
        for step in 0..20_000_u64 {
            random = random
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1_442_695_040_888_963_407);
            let key = (random >> 33) % 5;
            // The map usually has fewer than two entries, and occasionally has all five.
            if random >> 62 == 0 || step % 500 < 20 {
                map.insert(key, step);
                model.insert(key, step);
            } else {
                map.remove(&key);
                model.remove(&key);
            }
            assert_eq!((map.len(), map.is_empty()), (model.len(), model.is_empty()));
            assert_eq!((map.get(&key), map.first()), (model.get(&key), model.first_key_value()));
            assert!(map.iter().eq(&model) && map.iter().rev().eq(model.iter().rev()));
            assert!(map.keys().eq(model.keys()) && map.values().eq(model.values()));
            for range in [
                (Excluded(key), Unbounded),
                (Included(1), Excluded(1 + key)),
                (Unbounded, Included(key)),
            ] {
                assert!(map.range(range).eq(model.range(range)));
            }
        }
    }
}
