//! Start tags for start-time fair queueing, used for tenants, queue lines and guarantees.
//!
//! A tag is the used run time divided by the weight, and the smallest tag is served next. The virtual time is the tag
//! of the latest start. A start is charged an estimate, which is replaced by the actual usage when it ends.

use crate::storage::row::{LineRow, ShareRow};

/// Returns a competitor's next start tag at the virtual time `time`. A competitor that was idle resumes from the
/// virtual time, less the credit that it is owed.
pub(crate) fn start(tag: u64, owed: u64, time: u64) -> u64 {
    tag.max(time.saturating_sub(owed))
}

/// A competitor's tag, and its credit: how far the tag may lag behind the virtual time.
pub(crate) struct Tags<'a> {
    tag: &'a mut u64,
    owed: &'a mut u64,
}

impl Tags<'_> {
    /// Charges a start and returns its start tag.
    pub(crate) fn charge(self, time: u64, charge: u64) -> u64 {
        let start = start(*self.tag, *self.owed, time);
        *self.owed = (*self.owed).min(time.saturating_sub(start));
        *self.tag = start.saturating_add(charge);
        start
    }

    /// Replaces the charge for a start with the actual usage. If the competitor has more jobs waiting (`waits`), any
    /// overcharge is added to its credit.
    pub(super) fn settle(self, charge: u64, used: u64, waits: bool) {
        *self.tag = self.tag.saturating_add(used).saturating_sub(charge);
        if waits {
            *self.owed = self.owed.saturating_add(charge.saturating_sub(used));
        }
    }
}

impl ShareRow {
    /// Returns the tenant's normal tag and credit in the fleet.
    pub(super) fn tags(&mut self) -> Tags<'_> {
        Tags {
            tag: &mut self.tag,
            owed: &mut self.owed,
        }
    }

    /// Returns the tag and credit for guaranteed starts.
    pub(super) fn guarantee_tags(&mut self) -> Tags<'_> {
        Tags {
            tag: &mut self.guarantee_tag,
            owed: &mut self.guarantee_owed,
        }
    }
}

impl LineRow {
    /// Returns the line's tag and credit within its tenant.
    pub(super) fn tags(&mut self) -> Tags<'_> {
        Tags {
            tag: &mut self.tag,
            owed: &mut self.owed,
        }
    }
}
