//! Dead jobs: by group, and revived many at once.

mod driver;
mod groups;
mod merge;
mod order;
mod redrives;

pub(crate) use driver::drive;
