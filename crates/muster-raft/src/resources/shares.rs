//! Tracks how much of a common capacity each holder, such as a tenant, uses, so that a holder that floods the node
//! cannot exclude the others.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::hash::{BuildHasher, Hash, RandomState};

use parking_lot::Mutex;

/// One holder of a shared capacity, such as a tenant, may use at most this multiple of the capacity that remains free.
/// This is the dynamic threshold scheme for switch buffers (Choudhury and Hahne, 1998). A single holder gets four
/// fifths of the capacity and `n` holders together get `4n/(4n+1)`, so some capacity always remains for small holders.
pub const SHARE: u64 = 4;

/// Identifies a user of a shared capacity, such as a tenant or a forwarding node, by a hash of its name. The hash
/// differs between process starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Shareholder(pub(crate) u64);

/// Tracks how much of `N` shared resources each holder, such as a tenant, uses. Only holders with non-zero usage take
/// up memory.
#[derive(Debug)]
pub struct Shares<const N: usize> {
    held: Mutex<HashMap<Shareholder, [usize; N], foldhash::fast::RandomState>>,
    hasher: RandomState,
}

impl<const N: usize> Default for Shares<N> {
    fn default() -> Self {
        Self {
            held: Mutex::default(),
            hasher: RandomState::new(),
        }
    }
}

impl<const N: usize> Shares<N> {
    /// Returns the key under which the usage of the named holder, such as a tenant, is tracked.
    pub fn holder(&self, name: impl Hash) -> Shareholder {
        Shareholder(self.hasher.hash_one(name))
    }

    /// Adds `more` to a holder's usage and returns its previous usage.
    pub fn add(&self, holder: Shareholder, more: [usize; N]) -> [usize; N] {
        let mut held = self.held.lock();
        let now = held.entry(holder).or_insert([0; N]);
        let before = *now;
        for (now, more) in now.iter_mut().zip(more) {
            *now += more;
        }
        before
    }

    /// Subtracts an amount that was previously added from a holder's usage.
    pub fn subtract(&self, holder: Shareholder, less: [usize; N]) {
        let mut held = self.held.lock();
        let Entry::Occupied(mut now) = held.entry(holder) else {
            return;
        };
        for (now, less) in now.get_mut().iter_mut().zip(less) {
            *now -= less;
        }
        if *now.get() == [0; N] {
            now.remove();
        }
    }
}

/// Checks whether a tenant or other holder that uses `held` of a shared capacity may take `more` while `free` is
/// available. Returns `None` if it may, and otherwise its maximum permitted usage. A holder with no usage may take any
/// amount.
pub fn beyond_share(held: usize, more: usize, free: usize) -> Option<usize> {
    let allowed = free.saturating_mul(SHARE as usize);
    (held > 0 && held.saturating_add(more) > allowed).then_some(allowed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn holder_is_removed_when_usage_returns_to_zero() {
        let shares = Shares::<2>::default();
        let [greedy, quiet] = ["greedy", "quiet"].map(|name| shares.holder(name));
        assert_eq!(shares.add(greedy, [2, 20]), [0, 0]);
        assert_eq!(shares.add(greedy, [1, 10]), [2, 20]);
        assert_eq!(shares.add(quiet, [1, 1]), [0, 0]);
        shares.subtract(greedy, [1, 10]);
        assert_eq!(shares.add(greedy, [0, 0]), [2, 20]);
        shares.subtract(greedy, [2, 20]);
        assert_eq!(shares.held.lock().len(), 1);
    }

    #[test]
    fn holder_may_use_four_times_free_capacity() {
        assert_eq!(beyond_share(70, 10, 20), None);
        assert_eq!(beyond_share(70, 11, 20), Some(80));
        assert_eq!(beyond_share(0, 90, 20), None, "it comes alone");
    }
}
