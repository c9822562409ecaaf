//! `HistoryService`: retention and purging of finished jobs.

pub(crate) mod purge;
pub(crate) mod retention;
