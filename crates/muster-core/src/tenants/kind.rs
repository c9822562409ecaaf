//! Per-tenant state of a job kind: its mean run time, job counts and gate.

use std::ops::{Index, IndexMut};

use smallvec::SmallVec;

use crate::collections::refs::{GateRef, KindRef, Position};
use crate::collections::small_map::SmallMap;
use crate::protocol::ids::{Millis, Name, TenantId};
use crate::storage::row::KindCostRow;

/// Most kinds of one tenant whose run times are learned; further ones are charged the least.
pub(crate) const KINDS_MAX: usize = 1024;
/// Unit of `Kind::mean`: parts of a millisecond.
pub(crate) const PARTS: u64 = 256;

#[derive(Debug)]
pub(crate) struct Kind {
    pub(crate) name: Name,
    /// Mean run time in 1/256 ms (`PARTS`); 0 = none ended yet.
    pub(crate) mean: u64,
    /// Lanes with jobs of this kind.
    pub(crate) lanes: u32,
    /// Its gate, if it has one; known here while it has lanes.
    pub(crate) gate: Option<GateRef>,
    pub(crate) running: u64,
    pub(crate) available: u64,
    pub(crate) dirty: bool,
}

/// Kinds that have lanes or a known run time, under numbers that are used again.
#[derive(Debug, Default)]
pub(crate) struct Kinds {
    list: SmallVec<[Kind; 1]>,
    numbers: SmallMap<Name, KindRef>,
    free: Vec<KindRef>,
    /// Kinds with a known run time.
    learned: usize,
}

impl Kinds {
    fn number(&mut self, name: &Name) -> KindRef {
        if let Some(number) = self.numbers.get(name) {
            return *number;
        }
        let kind = Kind {
            name: name.clone(),
            mean: 0,
            lanes: 0,
            gate: None,
            running: 0,
            available: 0,
            dirty: false,
        };
        let number = if let Some(free) = self.free.pop() {
            self.list[free.raw() as usize] = kind;
            free
        } else {
            self.list.push(kind);
            KindRef::from_raw(self.list.len() as u32 - 1)
        };
        self.numbers.insert(name.clone(), number);
        number
    }

    /// Number of a kind, for one more lane.
    pub(crate) fn hold(&mut self, name: &Name) -> KindRef {
        let number = self.number(name);
        self.list[number.raw() as usize].lanes += 1;
        number
    }

    /// One lane less. What is left of a kind without lanes is its run time, if that is known: just what its row tells.
    pub(crate) fn release(&mut self, number: KindRef) {
        let kind = &mut self.list[number.raw() as usize];
        kind.lanes -= 1;
        if kind.lanes == 0 && kind.mean == 0 {
            self.numbers.remove(&kind.name);
            self.free.push(number);
        }
    }

    /// Remembers a run time. False: it is known already, or too many others are.
    pub(crate) fn learn(&mut self, number: KindRef, mean: u64) -> bool {
        let kind = &mut self.list[number.raw() as usize];
        if kind.mean == mean || (kind.mean == 0 && self.learned >= KINDS_MAX) {
            return false;
        }
        self.learned += usize::from(kind.mean == 0);
        kind.mean = mean;
        true
    }

    pub(crate) fn restore_mean(&mut self, name: &Name, mean: u64) {
        let number = self.number(name);
        self.learn(number, mean);
    }

    /// Forgets all run times. Returns whose; their numbers are not used again.
    pub(crate) fn forget_run_times(&mut self) -> Vec<KindRef> {
        let mut forgotten = Vec::new();
        for (number, kind) in (0..).map(KindRef::from_raw).zip(&mut self.list) {
            if kind.mean != 0 {
                kind.mean = 0;
                if kind.lanes == 0 {
                    self.numbers.remove(&kind.name);
                }
                forgotten.push(number);
            }
        }
        self.learned = 0;
        forgotten
    }

    /// Mean run time of a kind, if one of its attempts has ended.
    pub(crate) fn mean_run(&self, number: KindRef) -> Option<Millis> {
        let kind = self.get(number).filter(|kind| kind.mean > 0)?;
        Some((kind.mean / PARTS).max(1))
    }

    pub(crate) fn cost_row(&self, tenant: TenantId, number: KindRef) -> Option<KindCostRow> {
        let kind = self.get(number)?;
        (kind.mean > 0).then(|| KindCostRow {
            tenant,
            kind: kind.name.clone(),
            mean: kind.mean,
        })
    }

    pub(crate) fn cost_rows(&self, tenant: TenantId) -> impl Iterator<Item = KindCostRow> {
        self.iter().filter_map(move |(number, _)| self.cost_row(tenant, number))
    }

    pub(crate) fn get(&self, number: KindRef) -> Option<&Kind> {
        self.list.get(number.raw() as usize)
    }

    /// All, also such as were forgotten: these have neither lanes nor a run time.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (KindRef, &Kind)> {
        (0..).map(KindRef::from_raw).zip(&self.list)
    }

    /// Numbers by name.
    pub(crate) fn numbers(&self) -> &SmallMap<Name, KindRef> {
        &self.numbers
    }
}

/// By a number that a lane has.
impl Index<KindRef> for Kinds {
    type Output = Kind;

    fn index(&self, number: KindRef) -> &Kind {
        &self.list[number.raw() as usize]
    }
}

impl IndexMut<KindRef> for Kinds {
    fn index_mut(&mut self, number: KindRef) -> &mut Kind {
        &mut self.list[number.raw() as usize]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn run_times_are_kept_of_so_many_kinds() {
        let mut kinds = Kinds::default();
        let name = |kind: usize| Name::from(kind.to_string().as_str());
        let numbers: Vec<KindRef> = (0..=KINDS_MAX + 1).map(|kind| kinds.hold(&name(kind))).collect();
        assert_eq!(kinds.hold(&name(7)), numbers[7]);
        assert_eq!(kinds.mean_run(KindRef::from_raw(7)), None, "none has ended");
        let learned = |kinds: &mut Kinds, kind: usize| kinds.learn(numbers[kind], 5 * PARTS);
        assert!((1..=KINDS_MAX).all(|kind| learned(&mut kinds, kind)));
        assert!(!learned(&mut kinds, 0) && !learned(&mut kinds, 1));
        assert!(kinds.learn(numbers[2], 6 * PARTS), "what is known still changes");
        assert_eq!([0, 1].map(|kind| kinds.mean_run(numbers[kind])), [None, Some(5)]);
        for number in &numbers {
            kinds.release(*number);
        }
        assert_eq!(kinds.numbers().len(), KINDS_MAX, "what is not known is forgotten");
        assert_eq!(
            kinds.hold(&"another".into()),
            numbers[KINDS_MAX + 1],
            "its number is used again"
        );
    }
}
