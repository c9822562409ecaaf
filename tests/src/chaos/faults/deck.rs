//! Draws faults like cards from a shuffled deck, so that each occurs early and at about its intended frequency.

use rand::rngs::StdRng;
use rand::seq::SliceRandom;

use super::{Category, Fault};

/// A shuffled deck of faults, which is reshuffled when it runs out.
pub(super) struct Deck {
    faults: Vec<Fault>,
    left: Vec<Fault>,
}

impl Deck {
    pub(super) fn new(faults: &[Fault]) -> Self {
        let faults = faults
            .iter()
            .flat_map(|fault| std::iter::repeat_n(*fault, fault.weight()));
        Self {
            faults: faults.collect(),
            left: Vec::new(),
        }
    }

    /// Draws the next fault. Skips faults for which `busy` reports that another fault of the same category, such as
    /// network faults, is active.
    pub(super) fn draw(&mut self, rng: &mut StdRng, busy: impl Fn(Category) -> bool) -> Option<Fault> {
        for _ in 0..2 {
            if let Some(at) = self.left.iter().rposition(|fault| !busy(fault.sort())) {
                return Some(self.left.remove(at));
            }
            if !self.left.is_empty() && self.left.len() >= self.faults.len() {
                return None;
            }
            // The remaining cards stay on top of the new deck.
            let mut fresh = self.faults.clone();
            fresh.shuffle(rng);
            fresh.append(&mut self.left);
            self.left = fresh;
        }
        None
    }
}
