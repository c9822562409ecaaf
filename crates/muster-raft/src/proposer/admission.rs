//! Limits the commands waiting to be proposed. Part of the capacity is reserved for reports, cancellations and
//! settings, and no tenant can take all of the rest.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use muster_core::{Command, NodeId};

use crate::error::Waits;
use crate::proposer::Line;
use crate::proposer::call::{Full, has_new_jobs, new_jobs};
use crate::resources::shares::{Shares, beyond_share};

/// Returns the part of a limit that new jobs may use. One eighth is reserved for other commands.
pub(crate) fn for_jobs(max: usize) -> usize {
    max - max / 8
}

/// Counts the commands and bytes that are waiting for a reply on this node.
#[derive(Debug)]
pub(crate) struct Admission {
    commands: AtomicUsize,
    bytes: AtomicUsize,
    commands_max: usize,
    bytes_max: usize,
    /// The waiting commands and bytes that add new jobs, per tenant or forwarding node.
    shares: Shares<2>,
}

/// One call's reservation against the node's limits on waiting commands and bytes. It is released on drop.
#[derive(Debug)]
pub(crate) struct Permit {
    admission: Arc<Admission>,
    commands: usize,
    bytes: usize,
    line: Line,
}

impl Admission {
    pub(crate) fn new(commands_max: usize, bytes_max: usize) -> Self {
        Self {
            commands: AtomicUsize::new(0),
            bytes: AtomicUsize::new(0),
            commands_max,
            bytes_max,
            shares: Shares::default(),
        }
    }

    /// Returns the fair-queueing line for a call with these commands: its tenant's line if it adds new jobs, and
    /// otherwise the line shared by all other commands.
    pub(crate) fn line_of(&self, commands: &[Command]) -> Line {
        // All new jobs in a call belong to the same tenant.
        let tenant = new_jobs(commands).next();
        tenant.map_or(Line::Others, |(tenant, _)| Line::Jobs(self.shares.holder(tenant)))
    }

    /// Returns the fair-queueing line for commands that `node` forwards to the leader. One line per node is enough,
    /// because that node has already ordered its tenants' calls fairly.
    pub(crate) fn line_of_node(&self, node: NodeId, commands: &[Command]) -> Line {
        if has_new_jobs(commands) {
            Line::Jobs(self.shares.holder(node))
        } else {
            Line::Others
        }
    }

    /// Reserves capacity for a call's commands and bytes while they wait to be proposed, or returns the limit that the
    /// call would exceed.
    pub(crate) fn admit(self: &Arc<Self>, commands: usize, bytes: usize, line: Line) -> Result<Permit, Full> {
        let had_commands = self.commands.fetch_add(commands, Ordering::Relaxed);
        let had_bytes = self.bytes.fetch_add(bytes, Ordering::Relaxed);
        let (own, part): ([usize; 2], fn(usize) -> usize) = match line {
            Line::Others => ([0; 2], |max| max),
            Line::Jobs(holder) => (self.shares.add(holder, [commands, bytes]), for_jobs),
        };
        // If a limit is exceeded, dropping the permit undoes the additions.
        let permit = Permit {
            admission: self.clone(),
            commands,
            bytes,
            line,
        };
        for (what, had, own, more, max) in [
            (Waits::Commands, had_commands, own[0], commands, part(self.commands_max)),
            (Waits::Bytes, had_bytes, own[1], bytes, part(self.bytes_max)),
        ] {
            if had + more > max {
                let (value, limit) = (had as u64, max as u64);
                return Err(Full::Waiting { what, value, limit });
            }
            if let Some(allowed) = beyond_share(own, more, max - had) {
                let (value, limit) = (own as u64, allowed as u64);
                return Err(Full::Share { what, value, limit });
            }
        }
        Ok(permit)
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.admission.commands.fetch_sub(self.commands, Ordering::Relaxed);
        self.admission.bytes.fetch_sub(self.bytes, Ordering::Relaxed);
        if let Line::Jobs(holder) = self.line {
            self.admission.shares.subtract(holder, [self.commands, self.bytes]);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proposer::call::testing::enqueue;
    use crate::resources::shares::Shareholder;

    const ONE: Line = Line::Jobs(Shareholder(1));
    const OTHER: Line = Line::Jobs(Shareholder(2));

    #[test]
    fn new_jobs_leave_capacity_for_other_commands() {
        let admission = Arc::new(Admission::new(16, 1_600));
        let jobs: Vec<_> = (0..16)
            .map_while(|tenant| admission.admit(1, 100, Line::Jobs(Shareholder(tenant))).ok())
            .collect();
        assert_eq!(jobs.len(), 14);
        assert!(admission.admit(2, 200, Line::Others).is_ok());
    }

    #[test]
    fn each_tenant_and_node_has_its_own_line() {
        let admission = Admission::new(1, 1);
        let of = |tenant: &str| admission.line_of(&[enqueue(tenant, 0)]);
        assert_eq!(of("acme"), of("acme"));
        assert_ne!(of("acme"), of("other"));
        let of_node = |node| admission.line_of_node(node, &[enqueue("acme", 0)]);
        assert_ne!(of_node(1), of_node(2));
        assert_eq!(admission.line_of(&[Command::Tick]), Line::Others);
        assert_eq!(admission.line_of_node(1, &[Command::Tick]), Line::Others);
    }

    #[test]
    fn largest_line_leaves_capacity_for_others() {
        // One line gets four fifths of the 7,000 bytes or 700 commands that new jobs may use.
        for (commands_max, bytes, expected, what) in [(8_000, 10, 560, Waits::Bytes), (800, 1, 560, Waits::Commands)] {
            let admission = Arc::new(Admission::new(commands_max, 8_000));
            let admit = |line| admission.admit(1, bytes, line);
            let greedy: Vec<_> = (0..1_000).map_while(|_| admit(ONE).ok()).collect();
            assert!(greedy.len().abs_diff(expected) <= 1, "{}", greedy.len());
            let refused = admit(ONE).err();
            assert!(
                matches!(refused, Some(Full::Share { what: of, .. }) if of == what),
                "{refused:?}"
            );
            assert!(admission.admit(100, 1_000, OTHER).is_ok());
        }
    }

    #[test]
    fn capacity_is_limited_by_count_and_bytes_and_released_on_drop() {
        let admission = Arc::new(Admission::new(3, 100));
        let first = admission.admit(2, 50, ONE);
        assert!(first.is_ok());
        let full = |what, value, limit| Some(Full::Waiting { what, value, limit });
        assert_eq!(admission.admit(2, 1, ONE).err(), full(Waits::Commands, 2, 3));
        assert_eq!(admission.admit(1, 51, Line::Others).err(), full(Waits::Bytes, 50, 100));
        let second = admission.admit(1, 50, Line::Others);
        assert!(second.is_ok());
        drop((first, second));
        assert!(admission.admit(3, 100, Line::Others).is_ok());
    }
}
