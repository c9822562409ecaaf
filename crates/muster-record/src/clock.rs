//! A clock shared by all processes on one machine.

use rustix::time::{ClockId, clock_gettime};

use crate::Micros;

/// Returns the microseconds since the machine booted. This clock is monotonic, and is unaffected when a test skews a
/// node's wall clock.
pub fn machine_clock() -> Micros {
    let now = clock_gettime(ClockId::Monotonic);
    now.tv_sec as u64 * 1_000_000 + now.tv_nsec as u64 / 1_000
}
