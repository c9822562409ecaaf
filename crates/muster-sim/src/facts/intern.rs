//! Interns repeated names as small integers.

use std::borrow::Borrow;
use std::collections::HashMap;
use std::hash::{BuildHasherDefault, Hash, Hasher};

/// A fast hasher for ids and short names. It is suitable only for trusted input.
#[derive(Default)]
pub struct FoldHasher(u64);

/// The hasher builder for the checkers' hash maps and sets, which uses `FoldHasher`.
pub type Fast = BuildHasherDefault<FoldHasher>;

impl FoldHasher {
    fn add(&mut self, word: u64) {
        let product = u128::from(self.0 ^ word ^ 0x9e37_79b9_7f4a_7c15) * u128::from(0xff51_afd7_ed55_8ccd_u64);
        self.0 = (product as u64) ^ ((product >> 64) as u64);
    }
}

impl Hasher for FoldHasher {
    fn write(&mut self, bytes: &[u8]) {
        self.add(xxhash_rust::xxh3::xxh3_64(bytes));
    }
    fn write_u8(&mut self, value: u8) {
        self.add(u64::from(value));
    }
    fn write_u32(&mut self, value: u32) {
        self.add(u64::from(value));
    }
    fn write_u64(&mut self, value: u64) {
        self.add(value);
    }
    fn write_usize(&mut self, value: usize) {
        self.add(value as u64);
    }
    fn write_u128(&mut self, value: u128) {
        self.add((value >> 64) as u64);
        self.add(value as u64);
    }
    fn finish(&self) -> u64 {
        self.0
    }
}

/// Assigns consecutive numbers to values in the order in which they are first seen.
pub struct Interner<T> {
    of: HashMap<T, u32, Fast>,
    all: Vec<T>,
}

impl<T> Default for Interner<T> {
    fn default() -> Self {
        Self {
            of: HashMap::default(),
            all: Vec::new(),
        }
    }
}

impl<T: Eq + Hash + Clone> Interner<T> {
    /// Returns the number of a value, assigning the next number if the value is new.
    pub fn number(&mut self, what: &T) -> u32 {
        if let Some(number) = self.of.get(what) {
            return *number;
        }
        let number = self.all.len() as u32;
        self.of.insert(what.clone(), number);
        self.all.push(what.clone());
        number
    }

    /// Returns the number of a value, if it has one.
    pub fn find<Q: Eq + Hash + ?Sized>(&self, what: &Q) -> Option<u32>
    where
        T: Borrow<Q>,
    {
        self.of.get(what).copied()
    }

    /// Returns the value that has this number.
    pub fn get(&self, number: u32) -> Option<&T> {
        self.all.get(number as usize)
    }

    /// Returns the number of distinct values.
    pub fn len(&self) -> usize {
        self.all.len()
    }

    /// Returns `true` if no value has been interned.
    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }
}
