//! `DeadJobService`: groups dead jobs and redrives them in bulk.

mod groups;
pub(crate) mod merge;
mod redrives;
mod replay;
