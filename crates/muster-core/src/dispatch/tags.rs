//! Start tags for start-time fair queueing, used for tenants, queue lines and guarantees.
//!
//! A tag is the used run time divided by the weight, and the smallest tag is served next. The virtual time is the tag
//! of the latest start. A start is charged an estimate, which is replaced by the actual usage when it ends.

use crate::storage::row::{LineRow, ShareRow};

/// The tag with which somebody's next start begins, at the time of all: whoever was idle continues from there, but for what they are owed.
pub(crate) fn start(tag: u64, owed: u64, time: u64) -> u64 {
    tag.max(time.saturating_sub(owed))
}

/// One competitor's tag, and how far it may lie behind the time of all.
pub(crate) struct Tags<'a> {
    tag: &'a mut u64,
    owed: &'a mut u64,
}

impl Tags<'_> {
    /// Charges a start. Returns the tag with which it begins.
    pub(crate) fn charge(self, time: u64, charge: u64) -> u64 {
        let start = start(*self.tag, *self.owed, time);
        *self.owed = (*self.owed).min(time.saturating_sub(start));
        *self.tag = start.saturating_add(charge);
        start
    }

    /// Replaces what was charged for a start by what it used. Who `waits` for more is owed what was charged too much.
    pub(super) fn settle(self, charge: u64, used: u64, waits: bool) {
        *self.tag = self.tag.saturating_add(used).saturating_sub(charge);
        if waits {
            *self.owed = self.owed.saturating_add(charge.saturating_sub(used));
        }
    }
}

impl ShareRow {
    /// In the fleet.
    pub(super) fn tags(&mut self) -> Tags<'_> {
        Tags {
            tag: &mut self.tag,
            owed: &mut self.owed,
        }
    }

    /// Among starts below guarantees.
    pub(super) fn guarantee_tags(&mut self) -> Tags<'_> {
        Tags {
            tag: &mut self.guarantee_tag,
            owed: &mut self.guarantee_owed,
        }
    }
}

impl LineRow {
    /// Among the lines of the tenant.
    pub(super) fn tags(&mut self) -> Tags<'_> {
        Tags {
            tag: &mut self.tag,
            owed: &mut self.owed,
        }
    }
}
