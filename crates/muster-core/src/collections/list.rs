//! An append-only list with typed positions.

use std::marker::PhantomData;
use std::ops::{Index, IndexMut};

use super::refs::Position;

/// A `Vec` that is indexed by `P`. Values are never removed, so their positions remain valid.
#[derive(Debug)]
pub(crate) struct List<P, T> {
    values: Vec<T>,
    position: PhantomData<P>,
}

impl<P, T> Default for List<P, T> {
    fn default() -> Self {
        Self {
            values: Vec::new(),
            position: PhantomData,
        }
    }
}

impl<P: Position, T> List<P, T> {
    pub(crate) fn push(&mut self, value: T) -> P {
        let at = P::from_raw(self.values.len() as u32);
        self.values.push(value);
        at
    }

    pub(crate) fn get(&self, at: P) -> Option<&T> {
        self.values.get(at.raw() as usize)
    }

    pub(crate) fn get_mut(&mut self, at: P) -> Option<&mut T> {
        self.values.get_mut(at.raw() as usize)
    }

    pub(crate) fn len(&self) -> usize {
        self.values.len()
    }

    pub(crate) fn values(&self) -> std::slice::Iter<'_, T> {
        self.values.iter()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (P, &T)> {
        (0..).map(P::from_raw).zip(&self.values)
    }

    /// Returns a list in which each position holds `derive` applied to this list's value at that position.
    pub(crate) fn map<U>(&self, derive: impl FnMut(&T) -> U) -> List<P, U> {
        List {
            values: self.values.iter().map(derive).collect(),
            position: PhantomData,
        }
    }
}

impl<P: Position, T> Index<P> for List<P, T> {
    type Output = T;

    fn index(&self, at: P) -> &T {
        &self.values[at.raw() as usize]
    }
}

impl<P: Position, T> IndexMut<P> for List<P, T> {
    fn index_mut(&mut self, at: P) -> &mut T {
        &mut self.values[at.raw() as usize]
    }
}
