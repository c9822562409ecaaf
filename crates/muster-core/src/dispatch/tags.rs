//! Start tags for start-time fair queueing, used to order tenants, a tenant's weighted queues, and starts under slot
//! guarantees.
//!
//! A tag is the used run time divided by the weight, and the smallest tag is served next. The virtual time is the tag
//! of the latest start. A start is charged an estimate, which is replaced by the actual usage when it ends.

use crate::storage::row::{LineRow, ShareRow};

/// Returns the next fair-queueing start tag of a tenant or queue at the virtual time `time`. After being idle, it
/// resumes from the virtual time, less the credit that it is owed.
pub(crate) fn start(tag: u64, owed: u64, time: u64) -> u64 {
    tag.max(time.saturating_sub(owed))
}

/// The fair-queueing tag of a tenant or queue, and its credit: how far the tag may lag behind the virtual time.
pub(crate) struct Tags<'a> {
    tag: &'a mut u64,
    owed: &'a mut u64,
}

impl Tags<'_> {
    /// Advances the fair-queueing tag by the estimated cost `charge` of a job that starts at the virtual time `time`.
    /// Returns the job's start tag.
    pub(crate) fn charge(self, time: u64, charge: u64) -> u64 {
        let start = start(*self.tag, *self.owed, time);
        *self.owed = (*self.owed).min(time.saturating_sub(start));
        *self.tag = start.saturating_add(charge);
        start
    }

    /// Replaces an attempt's estimated cost in the fair-queueing tag with its actual usage. If the tenant or queue has
    /// more jobs waiting (`waits`), any overcharge is added to its credit.
    pub(super) fn settle(self, charge: u64, used: u64, waits: bool) {
        *self.tag = self.tag.saturating_add(used).saturating_sub(charge);
        if waits {
            *self.owed = self.owed.saturating_add(charge.saturating_sub(used));
        }
    }
}

impl ShareRow {
    /// Returns the tenant's fair-queueing tag and credit in this fleet of workers.
    pub(super) fn tags(&mut self) -> Tags<'_> {
        Tags {
            tag: &mut self.tag,
            owed: &mut self.owed,
        }
    }

    /// Returns the tenant's separate fair-queueing tag and credit for jobs that start under its slot guarantee.
    pub(super) fn guarantee_tags(&mut self) -> Tags<'_> {
        Tags {
            tag: &mut self.guarantee_tag,
            owed: &mut self.guarantee_owed,
        }
    }
}

impl LineRow {
    /// Returns the fair-queueing tag and credit that order this line (a weighted queue, or all unweighted queues
    /// together) within its tenant.
    pub(super) fn tags(&mut self) -> Tags<'_> {
        Tags {
            tag: &mut self.tag,
            owed: &mut self.owed,
        }
    }
}
