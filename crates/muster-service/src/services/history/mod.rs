//! `HistoryService`: retention and purging of finished jobs.

pub(crate) mod purge;
pub(crate) mod quota;
pub(crate) mod retention;
