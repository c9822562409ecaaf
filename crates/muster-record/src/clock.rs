//! A clock shared by all processes on one machine.

use rustix::time::{ClockId, clock_gettime};

use crate::Micros;

/// Microseconds since the machine was started. It never goes back, and is right where a test makes a node's wall clock wrong.
pub fn machine_clock() -> Micros {
    let now = clock_gettime(ClockId::Monotonic);
    now.tv_sec as u64 * 1_000_000 + now.tv_nsec as u64 / 1_000
}
