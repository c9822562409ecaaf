//! Exit codes. They are stable, so scripts can rely on them.

/// Done.
pub const OK: u8 = 0;
/// Refused by the cluster, or failed.
pub const FAILED: u8 = 1;
/// An argument is wrong; nothing was done. Also clap's code.
pub const USAGE: u8 = 2;
/// No such job, queue or tenant for this tenant.
pub const NOT_FOUND: u8 = 3;
/// No node responded, or there is no leader. The call had no effect.
pub const UNAVAILABLE: u8 = 4;
/// The outcome is unknown because the call timed out, or the result could not be written. Retrying with the same id is safe.
pub const UNKNOWN: u8 = 5;
/// The job waited for ended otherwise than by success.
pub const NOT_SUCCEEDED: u8 = 6;
/// The job waited for is accepted, and its end was not seen in the time given. It must not be enqueued again.
pub const NOT_ENDED: u8 = 7;
