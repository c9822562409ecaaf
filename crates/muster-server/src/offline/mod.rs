//! Commands that work on the data directory of a stopped node.

pub(crate) mod dump;
pub(crate) mod fsck;
pub(crate) mod rebuild;
pub(crate) mod recover;
pub(crate) mod restore;
