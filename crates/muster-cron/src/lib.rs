//! The instants of schedules: cron patterns, time zones, intervals, and days that are left out.
//!
//! This runs on the leader, and for previews on any node whose zone rules are those in force; never in `apply`, since programs of another
//! version may have other rules. The zone database is built in, so the machine's own does not count.
//!
//! # Daylight saving
//! A pattern with a fixed hour, such as `0 2 * * *`, runs once a day: where the clocks skip its time, at the next instant that there is; where
//! they show it twice, the first time. One whose hour is `*` or `*/n`, and every interval, follows the time that passes.

mod local;
mod plan;
#[cfg(test)]
mod tests;
mod times;
mod zone;

pub use local::{day_of as day, day_text, local_text};
pub use plan::advance;
pub use times::{Times, check_jitter};
pub use zone::rules;
