//! `DeadJobService`: groups dead jobs and redrives them in bulk.

mod driver;
mod groups;
mod merge;
mod order;
mod redrives;
mod replay;

pub(crate) use driver::drive;
