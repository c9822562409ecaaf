//! `HistoryService`: retention and purging of finished jobs, and records.

pub(crate) mod purge;
pub(crate) mod quota;
mod records;
pub(crate) mod retention;
pub(crate) mod stored_records;
