//! Raises the feature level and adjusts the state hash accordingly.

use crate::core::Core;
use crate::level::{Feature, LEVEL_MAX, LEVEL_MIN};
use crate::protocol::command::Command;
use crate::protocol::hash::Effect;
use crate::protocol::reply::{Refusal, Reply, ReportReply};
use crate::storage::stored_text::worded;

impl Command {
    /// Returns the feature level that this command activates, if any.
    pub fn sets_level(&self) -> Option<u32> {
        match self {
            Self::SetLevel { level } => Some(*level),
            Self::Audited { command, .. } => command.sets_level(),
            _ => None,
        }
    }
}

impl Core {
    /// Returns the cluster's active feature level, which determines the behaviour that all replicas use.
    pub fn level(&self) -> u32 {
        self.meta.level.max(LEVEL_MIN)
    }

    /// Returns whether the feature is active at the current level.
    pub fn has(&self, feature: Feature) -> bool {
        feature.is_active_at(self.level())
    }

    /// Rejects a command unless `feature` is active at the cluster's feature level, because older replicas could not
    /// apply it.
    pub(crate) fn needs(&self, feature: Feature) -> Result<(), Refusal> {
        if !self.has(feature) {
            let level = feature.level();
            return Err(super::out_of_range(
                "level",
                self.level(),
                &worded!(
                    self,
                    "from {level}; see muster cluster upgrade",
                    "{level} or higher; run `muster cluster upgrade`"
                ),
            ));
        }
        Ok(())
    }

    pub(super) fn set_level(&mut self, level: u32) -> Result<Reply, Refusal> {
        let current = self.level();
        if level < current {
            return Err(Refusal::LevelFalls { current, asked: level });
        }
        if level > LEVEL_MAX {
            // Not reached in practice, because a node exits before it applies a level that it does not support.
            return Err(super::out_of_range(
                "level",
                level,
                &format!("{LEVEL_MIN} to {LEVEL_MAX}"),
            ));
        }
        let activates = |feature: Feature| !feature.is_active_at(current) && feature.is_active_at(level);
        if activates(Feature::ComparableStateHash) {
            // Reset the hash, because replicas may have computed it with different binaries up to this point.
            self.meta.hash = 0;
        }
        self.meta.level = level;
        if activates(Feature::SafeRollouts) {
            self.upgrade_rollouts();
        }
        if activates(Feature::SystemTenantExemptFromLimits) {
            self.exempt_system_tenant();
        }
        if activates(Feature::FullEviction) {
            self.recharge_pinned_jobs();
        }
        if activates(Feature::FairTimers) {
            self.order_timers_by_tenant();
        }
        self.effects.note(Effect::LevelSet, u64::from(level), 0);
        Ok(Reply::Done)
    }

    /// Includes a log entry's replies in the state hash, so that replicas that reply differently are detected.
    pub(super) fn hash_replies(&mut self, replies: &[Reply]) {
        if !self.has(Feature::RepliesInStateHash) {
            return;
        }
        let mut digest = 0_u64;
        for reply in replies {
            digest = digest.rotate_left(7).wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ code(reply);
        }
        self.effects.note(Effect::Answered, replies.len() as u64, digest);
    }
}

/// Summarises a reply for the state hash, as a number that is just detailed enough to distinguish outcomes.
fn code(reply: &Reply) -> u64 {
    match reply {
        Reply::Done => 1,
        Reply::Refused(_) => 2,
        Reply::Enqueued(enqueued) => 3 + u64::from(enqueued.existed),
        Reply::Reported(reports) => {
            let lost = reports.iter().filter(|report| **report == ReportReply::LeaseLost);
            5 + ((reports.len() as u64) << 32) + ((lost.count() as u64) << 8)
        }
        _ => 6,
    }
}
