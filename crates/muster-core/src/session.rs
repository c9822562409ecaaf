//! The in-memory representation of worker sessions.

use std::cmp::Reverse;

use crate::collections::refs::{ClassRef, JobRef, SessionRef};
use crate::dispatch::Ready;
use crate::storage::row::SessionRow;

#[derive(Debug)]
pub(crate) struct Session {
    pub(crate) row: SessionRow,
    pub(crate) class: ClassRef,
    /// The numbers of the jobs that the session is running, in no particular order.
    pub(crate) leases: Vec<JobRef>,
    /// The number of slots that those jobs use.
    pub(crate) held: u64,
    pub(crate) dirty: bool,
    pub(crate) written: bool,
}

impl Session {
    /// Returns whether the worker is draining or shutting down. A polling worker's detached sessions take no jobs
    /// either, but do not count as draining, because its next call does take jobs.
    pub(crate) fn is_draining(&self) -> bool {
        self.row.quiet && !self.row.detached
    }

    /// Returns the number of slots that can still be granted.
    pub(crate) fn free(&self) -> u64 {
        if self.row.quiet {
            0
        } else {
            self.row.credit_total.saturating_sub(self.row.granted_total)
        }
    }

    /// Returns the number of slots that will be free once all running jobs have finished and their credits have been
    /// returned.
    pub(crate) fn reach(&self) -> u64 {
        if self.row.quiet { 0 } else { self.free() + self.held }
    }

    /// Returns the session's sort key among the ready sessions, or `None` if it has no free slots or is reserving them.
    pub(crate) fn ready(&self, number: SessionRef) -> Option<Ready> {
        let free = self.free();
        (free > 0 && self.row.gathers.is_none()).then_some((
            Reverse(free),
            self.row.granted_total,
            self.row.spec.session,
            number,
        ))
    }
}
