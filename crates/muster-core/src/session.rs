//! The in-memory representation of worker sessions.

use std::cmp::Reverse;

use crate::collections::refs::{ClassRef, JobRef, SessionRef};
use crate::dispatch::Ready;
use crate::storage::row::SessionRow;

#[derive(Debug)]
pub(crate) struct Session {
    pub(crate) row: SessionRow,
    pub(crate) class: ClassRef,
    /// The job table positions of the jobs that the session is running, in no particular order.
    pub(crate) leases: Vec<JobRef>,
    /// The number of worker slots that the session's running jobs occupy.
    pub(crate) held: u64,
    pub(crate) dirty: bool,
    pub(crate) written: bool,
}

impl Session {
    /// Returns whether the worker is draining or shutting down. The sessions that only hold a polling worker's leases
    /// take no jobs either, but do not count as draining, because the worker's next call does take jobs.
    pub(crate) fn is_draining(&self) -> bool {
        self.row.quiet && !self.row.detached
    }

    /// Returns the number of the worker's slots to which jobs can still be assigned.
    pub(crate) fn free(&self) -> u64 {
        if self.row.quiet {
            0
        } else {
            self.row.credit_total.saturating_sub(self.row.granted_total)
        }
    }

    /// Returns the number of slots that the session will have free once all its running jobs have finished and the
    /// worker has offered their slots again.
    pub(crate) fn reach(&self) -> u64 {
        if self.row.quiet { 0 } else { self.free() + self.held }
    }

    /// Returns the key that orders this session among the sessions with free slots, most free slots first. Returns
    /// `None` if it has none or is reserving them for a multi-slot job.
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
