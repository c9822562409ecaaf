//! Establishes which cluster a node belongs to, and whether its data directory may take part in that cluster.

pub(crate) mod bootstrap;
pub(crate) mod enrol;
pub(crate) mod join;
pub(crate) mod refill;
pub(crate) mod rollback_detection;
pub(crate) mod succession;
pub(crate) mod survey;
