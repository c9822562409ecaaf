//! The ordered jobs of one lane and priority level.

use std::collections::VecDeque;

use crate::collections::refs::JobRef;
use crate::protocol::ids::Timestamp;

/// A job's sort key: its `available_at`, its sequence and its number. The first two are unique, so the number never
/// affects the order.
pub(crate) type FifoKey = (Timestamp, u64, JobRef);

/// The maximum number of keys in a chunk, at 24 bytes each. It bounds how much an insertion or removal in the middle
/// has to move.
const PIECE: usize = 512;

/// A sorted queue that is optimised for jobs that are inserted and removed in order, but supports any order.
///
/// The first key is stored inline, because it is the most frequently read and because most of the many queues contain
/// only one key.
#[derive(Debug, Default)]
pub(crate) struct Fifo {
    first: Option<FifoKey>,
    /// The keys after the first.
    rest: Option<Box<Rest>>,
}

impl Fifo {
    pub(crate) fn len(&self) -> usize {
        usize::from(self.first.is_some()) + self.rest.as_ref().map_or(0, |rest| rest.len)
    }

    pub(crate) fn insert(&mut self, place: FifoKey) {
        let Some(first) = &mut self.first else {
            self.first = Some(place);
            return;
        };
        let later = if place < *first {
            std::mem::replace(first, place)
        } else {
            place
        };
        self.rest.get_or_insert_default().insert(later);
    }

    pub(crate) fn first(&self) -> Option<FifoKey> {
        self.first
    }

    /// Returns the number of keys that sort before `key`.
    pub(crate) fn before(&self, place: FifoKey) -> u64 {
        if self.first.is_none_or(|first| first >= place) {
            return 0;
        }
        1 + self.rest.as_ref().map_or(0, |rest| rest.before(place))
    }

    pub(crate) fn remove(&mut self, place: FifoKey) {
        if self.first != Some(place) {
            if let Some(rest) = &mut self.rest {
                rest.remove(place);
            }
            return;
        }
        self.first = self.rest.as_mut().and_then(|rest| {
            let next = rest.first()?;
            rest.remove(next);
            Some(next)
        });
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = FifoKey> {
        self.first
            .into_iter()
            .chain(self.rest.iter().flat_map(|rest| rest.iter()))
    }
}

/// The keys after the first, stored in chunks. A single list with millions of jobs would stall for tens of milliseconds
/// whenever it was reallocated.
#[derive(Debug, Default)]
struct Rest {
    /// The chunks before `last`, in order. None of them is empty.
    pieces: VecDeque<VecDeque<FifoKey>>,
    /// The final chunk, which in most queues contains all the keys.
    last: VecDeque<FifoKey>,
    len: usize,
}

impl Rest {
    fn insert(&mut self, place: FifoKey) {
        self.len += 1;
        let at = self.piece_for(place);
        let Some(piece) = self.pieces.get_mut(at) else {
            insert(&mut self.last, place);
            if self.last.len() == PIECE {
                let full = std::mem::replace(&mut self.last, VecDeque::with_capacity(PIECE));
                self.pieces.push_back(full);
            }
            return;
        };
        insert(piece, place);
        if piece.len() > PIECE {
            let second = piece.split_off(PIECE / 2);
            piece.shrink_to_fit();
            self.pieces.insert(at + 1, second);
        }
    }

    fn first(&self) -> Option<FifoKey> {
        self.pieces.front().unwrap_or(&self.last).front().copied()
    }

    /// Returns the number of keys that sort before `key`.
    fn before(&self, place: FifoKey) -> u64 {
        let at = self.piece_for(place);
        let earlier: usize = self.pieces.iter().take(at).map(VecDeque::len).sum();
        let piece = self.pieces.get(at).unwrap_or(&self.last);
        (earlier + piece.partition_point(|entry| *entry < place)) as u64
    }

    fn remove(&mut self, place: FifoKey) {
        let at = if self.first() == Some(place) {
            0
        } else {
            self.piece_for(place)
        };
        let piece = self.pieces.get_mut(at).unwrap_or(&mut self.last);
        let Ok(found) = piece.binary_search(&place) else { return };
        piece.remove(found);
        self.len -= 1;
        // Release unused capacity. Keep a little, because most queues repeatedly drain and refill.
        if piece.capacity() > PIECE / 8 && piece.len() < piece.capacity() / 4 {
            piece.shrink_to(piece.capacity() / 2);
        }
        if self.pieces.get(at).is_some_and(VecDeque::is_empty) {
            self.pieces.remove(at);
        }
    }

    fn iter(&self) -> impl Iterator<Item = FifoKey> {
        self.pieces.iter().flatten().chain(&self.last).copied()
    }

    /// Returns the index of the chunk that contains or would contain `key`. The index of `last` is `chunks.len()`.
    fn piece_for(&self, place: FifoKey) -> usize {
        let ends_before = |piece: &VecDeque<FifoKey>| piece.back().is_some_and(|back| *back < place);
        if self.pieces.back().is_none_or(ends_before) {
            return self.pieces.len();
        }
        self.pieces.partition_point(ends_before)
    }
}

fn insert(piece: &mut VecDeque<FifoKey>, place: FifoKey) {
    let at = match piece.back() {
        Some(back) if *back > place => piece.partition_point(|entry| *entry < place),
        _ => piece.len(),
    };
    piece.insert(at, place);
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::collections::refs::Position;

    #[test]
    fn behaves_like_ordered_set() {
        let mut fifo = Fifo::default();
        let mut model = BTreeSet::new();
        let mut random = 1_u64;
        for step in 0..50_000_u64 {
            random = random
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1_442_695_040_888_963_407);
            let pick = (random >> 33) as usize;
            match pick % 5 {
                0 | 1 => {
                    let place = (step / 3, step, JobRef::from_raw(step as u32));
                    fifo.insert(place);
                    model.insert(place);
                }
                2 => {
                    let place = (step / 4, step, JobRef::from_raw(step as u32));
                    fifo.insert(place);
                    model.insert(place);
                }
                3 if !model.is_empty() => {
                    let place = *model.iter().nth(pick % model.len().min(50)).unwrap();
                    fifo.remove(place);
                    model.remove(&place);
                }
                _ => {
                    if let Some(place) = model.pop_first() {
                        fifo.remove(place);
                    }
                }
            }
            assert_eq!(fifo.first(), model.first().copied());
            assert_eq!(fifo.len(), model.len());
            if step % 64 == 0 {
                let place = (step / 8, step / 2, JobRef::FIRST);
                let before = model.range(..place).count() as u64;
                assert_eq!(fifo.before(place), before);
                assert!(fifo.iter().eq(model.iter().copied()));
            }
        }
    }

    #[test]
    fn capacity_is_proportional_to_length() {
        let pieces = |fifo: &Fifo| -> Vec<(usize, usize)> {
            let rest = fifo.rest.as_ref().unwrap();
            let all = rest.pieces.iter().chain([&rest.last]);
            all.map(|piece| (piece.len(), piece.capacity())).collect()
        };
        let mut fifo = Fifo::default();
        let place = |i: u32| (0, i.into(), JobRef::from_raw(i));
        for i in (0..10_000).step_by(2).chain((1..10_000).step_by(2)) {
            fifo.insert(place(i));
        }
        let held = pieces(&fifo);
        assert!(
            held.len() <= 42 && held.iter().all(|(len, _)| *len <= PIECE),
            "{held:?}"
        );
        for i in (0..10_000).filter(|i| i % 10 != 0) {
            fifo.remove(place(i));
        }
        let room: usize = pieces(&fifo).iter().map(|(_, room)| room).sum();
        assert!(room < 4_000, "{room} for {}", fifo.len());
    }

    #[test]
    fn removing_from_back_preserves_front() {
        let mut fifo = Fifo::default();
        let place = |i: u32| (5, i.into(), JobRef::from_raw(i));
        for i in 0..1000_u32 {
            fifo.insert(place(i));
        }
        for i in (1..1000).rev() {
            fifo.remove(place(i));
        }
        assert_eq!(fifo.len(), 1);
        assert_eq!(fifo.iter().count(), 1);
        fifo.insert(place(3));
        assert_eq!(fifo.first(), Some(place(0)));
        fifo.remove(place(0));
        assert_eq!(fifo.first(), Some(place(3)));
    }
}
