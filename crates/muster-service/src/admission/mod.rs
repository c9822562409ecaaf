//! The checks on new jobs before they are proposed: duplicates, quotas, memory and payload size.

pub(crate) mod atomic;
pub(crate) mod duplicates;
pub(crate) mod large_payloads;
pub(crate) mod level;
pub(crate) mod owners;
pub(crate) mod pending;
pub(crate) mod quota;
pub(crate) mod search;
