//! Feature levels. The log, not the binary's version, determines which behaviour is active.
//!
//! A binary supports all levels up to [`LEVEL_MAX`]. New behaviour checks `core.has(feature)`, and
//! [`crate::Command::SetLevel`] activates it at the same log index on all replicas. The caller must never apply an
//! entry of an unsupported level.

/// The level of a log that never set one.
pub const LEVEL_MIN: u32 = 1;
/// The highest level that this binary supports.
pub const LEVEL_MAX: u32 = FOURTH_RELEASE;

/// From this level on the state hash covers what callers are told, too: replicas that answer differently differ.
pub(crate) const ANSWERS_IN_HASH: u32 = 2;

/// The rules of the second release. A cluster of the first release gets this level once it runs the new program; what it logged
/// before is applied by the rules of its time: leases are named by their place in the log, so under other rules a replay would
/// take reports for those of other attempts. State hashes are compared from here on: before, each program had its own.
pub const SECOND_RELEASE: u32 = 3;

/// The rules of release 0.3. Entries that were logged at a lower level replay under the rules of that level, and nothing that
/// release 0.2 cannot read is written before this level is active.
pub const THIRD_RELEASE: u32 = 4;

/// The rules of release 0.4.
const FOURTH_RELEASE: u32 = 5;

/// A replicated behaviour that becomes active at a feature level.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Feature {
    /// A job that was lost with its worker becomes a suspect, and is charged for later losses only if it had started.
    Suspects,
    /// Rollouts ignore draining workers, retry failed canary jobs on the stable build, and can let stable jobs fall back.
    SafeRollouts,
    /// A replay yields its unique key, is compensated only if it started, marks its descendants and repeats an unmet event wait.
    ReplayIsolation,
    /// The redrive of a dead job that blocks other jobs of its ordering key is exempt from the quota.
    UnblockingRedrives,
}

impl Feature {
    /// The lowest level at which the feature is active.
    pub const fn level(self) -> u32 {
        match self {
            Self::Suspects | Self::SafeRollouts | Self::ReplayIsolation | Self::UnblockingRedrives => FOURTH_RELEASE,
        }
    }
}

/// Describes what a level introduced.
pub fn level_means(level: u32) -> &'static str {
    match level {
        0 | LEVEL_MIN => "the behaviour of release 0.1",
        ANSWERS_IN_HASH => "the state hash includes responses to clients",
        SECOND_RELEASE => "the behaviour of release 0.2",
        THIRD_RELEASE => "the behaviour of release 0.3",
        FOURTH_RELEASE => "the behaviour of release 0.4",
        _ => "not supported by this version",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_level_up_to_the_highest_is_explained() {
        let unknown = level_means(LEVEL_MAX + 1);
        assert_eq!(unknown, "not supported by this version");
        assert!((LEVEL_MIN..=LEVEL_MAX).all(|level| level_means(level) != unknown));
    }
}
