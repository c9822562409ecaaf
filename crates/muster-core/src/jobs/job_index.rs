//! The index from job id to live or recently finished job.
//!
//! Most lookups are for ids that are absent. The index stores only four bytes of each id's hash and the job's table
//! position, so those lookups touch only the index, which is small enough to stay in the CPU cache.

use xxhash_rust::xxh3::xxh3_64;

use crate::collections::refs::KnownRef;
use crate::collections::table::Table;
use crate::core::Core;
use crate::protocol::ids::JobId;

/// Maps the hashes of job ids to the in-memory positions of live and recently finished jobs.
#[derive(Debug, Default)]
pub(crate) struct JobIndex {
    numbers: Table<(), KnownRef>,
}

fn hash(id: JobId) -> u64 {
    xxh3_64(&id.0.to_le_bytes())
}

impl JobIndex {
    /// Returns the in-memory position of the job with this id. `matches` must check whether a candidate position
    /// belongs to `id`; it is rarely called for other jobs.
    fn find(&self, id: JobId, matches: impl Fn(KnownRef) -> bool) -> Option<KnownRef> {
        self.numbers.find(hash(id), |(), number| matches(*number)).copied()
    }

    /// Returns the in-memory position that most likely belongs to the job `id`, without verifying the match. Used for
    /// prefetching.
    pub(crate) fn guess(&self, id: JobId) -> Option<KnownRef> {
        self.find(id, |_| true)
    }

    /// Adds a job id and the job's in-memory position. The id must not be in the index already.
    pub(crate) fn insert(&mut self, id: JobId, number: KnownRef) {
        self.numbers.add(hash(id), (), number);
    }

    /// Changes the in-memory position recorded for a job id that is in the index, for example when the job finishes.
    pub(crate) fn renumber(&mut self, id: JobId, from: KnownRef, to: KnownRef) {
        if let Some(number) = self.numbers.find_mut(hash(id), |(), number| *number == from) {
            *number = to;
        }
    }

    pub(crate) fn remove(&mut self, id: JobId, number: KnownRef) {
        self.numbers.take(hash(id), |(), own| *own == number);
    }

    pub(crate) fn len(&self) -> usize {
        self.numbers.len()
    }
}

impl Core {
    /// Returns the in-memory position of a live or recently finished job.
    pub(crate) fn known_number(&self, id: JobId) -> Option<KnownRef> {
        self.known.find(id, |number| {
            let found = if let Some(number) = number.live() {
                self.jobs.get(number).map(|job| job.spec.id)
            } else {
                number
                    .ended()
                    .and_then(|number| self.ended.get(number))
                    .map(|ended| ended.job)
            };
            found == Some(id)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::collections::refs::Position;

    #[test]
    fn ids_with_colliding_hashes_are_distinguished() {
        let mut known = JobIndex::default();
        let ids: Vec<JobId> = (0..100_000_u128).map(|i| JobId(i << 80 | i)).collect();
        for (id, number) in ids.iter().zip((0..).map(KnownRef::from_raw)) {
            known.insert(*id, number);
        }
        assert_eq!(known.len(), ids.len());
        let number =
            |known: &JobIndex, id: JobId| known.find(id, |number| ids[number.raw() as usize % ids.len()] == id);
        for (id, expected) in ids.iter().zip((0..).map(KnownRef::from_raw)) {
            assert_eq!(number(&known, *id), Some(expected));
        }
        assert_eq!(known.find(ids[5], |_| false), None);
        let [old, new] = [5, 100_005].map(KnownRef::from_raw);
        known.renumber(ids[5], old, new);
        assert_eq!(number(&known, ids[5]), Some(new));
        known.remove(ids[5], old);
        assert_eq!(known.len(), ids.len(), "it has another number");
        known.remove(ids[5], new);
        assert_eq!((known.len(), number(&known, ids[5])), (ids.len() - 1, None));
    }
}
