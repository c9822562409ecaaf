//! The exit codes of the `muster` command line. They are stable, so scripts can rely on them.

/// The command succeeded.
pub const OK: u8 = 0;
/// The cluster rejected the request, or the command failed.
pub const FAILED: u8 = 1;
/// An argument is invalid, and nothing was done. Clap uses the same code.
pub const USAGE: u8 = 2;
/// The job, queue or tenant does not exist, or is not visible to this tenant.
pub const NOT_FOUND: u8 = 3;
/// No node responded, or there is no leader. The call had no effect.
pub const UNAVAILABLE: u8 = 4;
/// The outcome is unknown because the call timed out, or the result could not be written. Retrying with the same id is safe.
pub const UNKNOWN: u8 = 5;
/// The job that the command waited for finished without succeeding.
pub const NOT_SUCCEEDED: u8 = 6;
/// The job that the command waited for was accepted, but was not seen to finish before the timeout. It must not be
/// enqueued again.
pub const NOT_ENDED: u8 = 7;
