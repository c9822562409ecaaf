//! Computes the tick times of schedules from cron patterns, time zones, intervals and excluded days.
//!
//! This crate is internal to Muster and has no stable API.
//!
//! This code runs on the leader, and for previews on any node that has the cluster's active time zone rules. It never
//! runs in `apply`, because other versions may have different rules. The time zone database is built in, so the
//! system's database is not used.
//!
//! # Daylight saving
//! A pattern that fires every hour, or several times within an hour, follows elapsed time, and so does every interval.
//! Any other pattern, such as `0 2 * * *`, fires once per local time: at the end of the gap if the clocks skip that
//! time, and at the first occurrence if they repeat it. Patterns stored by release 0.2 follow elapsed time if their
//! hour is written `*`, `*/n` or `0-23`.

#[cfg(any(test, fuzzing))]
#[doc(hidden)]
pub mod fuzz;
mod local;
mod pattern;
mod plan;
#[cfg(test)]
mod tests;
mod times;
mod zone;

pub use local::{calendar_days, day_of as day, day_text, local_text};
pub use muster_core::ranges::CALENDARS_MAX;
pub use pattern::{Description, describe, needs_third_release};
pub use plan::advance;
pub use times::{Times, check_jitter};
pub use zone::rules;
