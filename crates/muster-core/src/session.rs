//! The in-memory representation of worker sessions.

use std::cmp::Reverse;

use crate::collections::refs::{ClassRef, JobRef, SessionRef};
use crate::dispatch::Ready;
use crate::storage::row::SessionRow;

#[derive(Debug)]
pub(crate) struct Session {
    pub(crate) row: SessionRow,
    pub(crate) class: ClassRef,
    /// Jobs it runs, in no order.
    pub(crate) leases: Vec<JobRef>,
    /// Slots that they take.
    pub(crate) held: u64,
    pub(crate) dirty: bool,
    pub(crate) written: bool,
}

impl Session {
    /// Whether its worker is draining or shutting down. The sessions of a polling worker take no jobs either, but its next call does.
    pub(crate) fn is_draining(&self) -> bool {
        self.row.quiet && !self.row.detached
    }

    /// Slots that may yet be granted.
    pub(crate) fn free(&self) -> u64 {
        if self.row.quiet {
            0
        } else {
            self.row.credit_total.saturating_sub(self.row.granted_total)
        }
    }

    /// Slots that it has free once all that it runs has ended and been made room for again.
    pub(crate) fn reach(&self) -> u64 {
        if self.row.quiet { 0 } else { self.free() + self.held }
    }

    /// Its place among the ready ones, if it has room and does not gather it.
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
