//! Per-tenant state of a job kind: its mean run time, job counts and limiter.

use std::ops::{Index, IndexMut};

use smallvec::SmallVec;

use crate::collections::refs::{GateRef, KindRef, Position};
use crate::collections::small_map::SmallMap;
use crate::protocol::ids::{Millis, Name, TenantId};
use crate::storage::row::KindCostRow;

/// The maximum number of job kinds per tenant whose mean run times are tracked. For further kinds, fair sharing
/// estimates the minimum run time.
pub(crate) const KINDS_MAX: usize = 1024;
/// The number of units per millisecond in which a job kind's mean run time (`Kind::mean`) is stored.
pub(crate) const MEAN_UNITS_PER_MS: u64 = 256;

#[derive(Debug)]
pub(crate) struct Kind {
    pub(crate) name: Name,
    /// The mean run time in units of 1/256 ms (`MEAN_UNITS_PER_MS`); 0 if no attempt has finished yet.
    pub(crate) mean: u64,
    /// The reference count: the number of lanes (groups of similar live jobs) that have this kind.
    pub(crate) lanes: u32,
    /// The kind's rate and concurrency limiter, if it has one. Valid only while the kind has live jobs.
    pub(crate) gate: Option<GateRef>,
    pub(crate) running: u64,
    pub(crate) available: u64,
    /// The number of scheduled, retrying and blocked jobs.
    pub(crate) delayed: u64,
    pub(crate) dirty: bool,
}

/// A tenant's table of job kinds that have live jobs or a known mean run time. Positions in the table are reused.
#[derive(Debug, Default)]
pub(crate) struct Kinds {
    list: SmallVec<Kind, 1>,
    numbers: SmallMap<Name, KindRef>,
    free: Vec<KindRef>,
    /// The number of job kinds whose mean run time is known.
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
            delayed: 0,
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

    /// Increments a job kind's reference count for a new lane of jobs, adding the kind if necessary, and returns its
    /// table position.
    pub(crate) fn hold(&mut self, name: &Name) -> KindRef {
        let number = self.number(name);
        self.list[number.raw() as usize].lanes += 1;
        number
    }

    /// Decrements a job kind's reference count when a lane of its jobs is removed. An unreferenced kind is retained
    /// only if its mean run time is known, which matches what its row stores.
    pub(crate) fn release(&mut self, number: KindRef) {
        let kind = &mut self.list[number.raw() as usize];
        kind.lanes -= 1;
        if kind.lanes == 0 && kind.mean == 0 {
            self.numbers.remove(&kind.name);
            self.free.push(number);
        }
    }

    /// Sets a kind's mean run time. Returns false if the value is unchanged or too many kinds are already tracked.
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

    /// Clears the mean run times of all job kinds, and returns the table positions of the affected kinds. These
    /// positions are not reused.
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

    /// Returns a kind's mean run time, or `None` if none of its attempts has finished.
    pub(crate) fn mean_run(&self, number: KindRef) -> Option<Millis> {
        let kind = self.get(number).filter(|kind| kind.mean > 0)?;
        Some((kind.mean / MEAN_UNITS_PER_MS).max(1))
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

    /// Returns all entries of the table of job kinds, including freed ones, which have neither jobs nor a mean run
    /// time.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (KindRef, &Kind)> {
        (0..).map(KindRef::from_raw).zip(&self.list)
    }

    /// Returns the map from the names of job kinds to their table positions.
    pub(crate) fn numbers(&self) -> &SmallMap<Name, KindRef> {
        &self.numbers
    }
}

/// The index must be the position of a kind that a lane of jobs still references.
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
    fn run_times_are_tracked_for_limited_number_of_kinds() {
        let mut kinds = Kinds::default();
        let name = |kind: usize| Name::from(kind.to_string().as_str());
        let numbers: Vec<KindRef> = (0..=KINDS_MAX + 1).map(|kind| kinds.hold(&name(kind))).collect();
        assert_eq!(kinds.hold(&name(7)), numbers[7]);
        assert_eq!(kinds.mean_run(KindRef::from_raw(7)), None, "none has ended");
        let learned = |kinds: &mut Kinds, kind: usize| kinds.learn(numbers[kind], 5 * MEAN_UNITS_PER_MS);
        assert!((1..=KINDS_MAX).all(|kind| learned(&mut kinds, kind)));
        assert!(!learned(&mut kinds, 0) && !learned(&mut kinds, 1));
        assert!(
            kinds.learn(numbers[2], 6 * MEAN_UNITS_PER_MS),
            "what is known still changes"
        );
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
