//! Isolates the outbox rows that make a statement fail, with a limited number of statements for each tenant.

use std::collections::HashMap;

/// The parts of a list of rows for which a statement has yet to run. Each row is paired with its tenant.
///
/// A tenant's rows are split only as often as it takes to isolate one row. The remaining failing parts are left for the
/// next attempt.
pub(crate) struct Bisection<'a, T> {
    parts: Vec<&'a [(&'a str, T)]>,
    splits_left: HashMap<&'a str, u32>,
}

impl<'a, T> Bisection<'a, T> {
    /// Starts with one part that contains all `rows`, which must be grouped by tenant.
    pub(crate) fn new(rows: &'a [(&'a str, T)]) -> Self {
        let tenants = rows.chunk_by(|a, b| a.0 == b.0);
        Self {
            parts: if rows.is_empty() { Vec::new() } else { vec![rows] },
            splits_left: tenants
                .map(|rows| (rows[0].0, rows.len().next_power_of_two().ilog2()))
                .collect(),
        }
    }

    /// Returns the next part, which is never empty.
    pub(crate) fn next_part(&mut self) -> Option<&'a [(&'a str, T)]> {
        self.parts.pop()
    }

    /// Queues the halves of a part that failed. Returns false if the part is a single row, or if its tenant has no
    /// splits left. In both cases, the part belongs to one tenant.
    pub(crate) fn split(&mut self, part: &'a [(&'a str, T)]) -> bool {
        let tenants: Vec<usize> = part.chunk_by(|a, b| a.0 == b.0).map(<[_]>::len).collect();
        let middle: usize = if tenants.len() > 1 {
            tenants[..tenants.len() / 2].iter().sum()
        } else {
            match self.splits_left.get_mut(part[0].0) {
                Some(left) if *left > 0 && part.len() > 1 => *left -= 1,
                _ => return false,
            }
            part.len() / 2
        };
        let (earlier, later) = part.split_at(middle);
        // With a fixed order, every attempt would spend its splits on the same failing rows.
        let is_reversed: bool = rand::random();
        self.parts.extend(if is_reversed {
            [earlier, later]
        } else {
            [later, earlier]
        });
        true
    }
}
