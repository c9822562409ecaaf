//! The timestamps of log entries, the checks of the nodes' clocks, and periodic timers.

pub(crate) mod clock;
pub(crate) mod clock_watch;
pub(crate) mod clocks;
pub(crate) mod heartbeats;
pub(crate) mod housekeeping;
