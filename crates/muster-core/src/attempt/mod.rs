//! A job's attempt history: the worker, timestamps and outcome of each attempt.
//!
//! A successful first attempt is not stored, because the job's row already describes it. Most jobs therefore cost
//! nothing here.

mod apply;
mod row;

pub(crate) use apply::SoleWorker;
pub use row::{Attempt, AttemptEnd, Attempts};

#[cfg(test)]
mod tests;
