//! The rules of earlier feature levels, under which old log entries are applied. They must never change.

#[cfg(test)]
mod backlog_tests;
mod eviction;
mod memory;
#[cfg(test)]
mod memory_tests;
mod timers;

pub(crate) use memory::{BYTES_BEYOND_SHARE, Growth, is_full_quota};
