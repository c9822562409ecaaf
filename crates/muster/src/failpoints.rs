//! The `muster` binary with failpoints enabled, for tests only. See `docs/internals/testing.md`.

use std::process::ExitCode;

#[path = "main.rs"]
mod muster;

fn main() -> ExitCode {
    muster_failpoint::arm();
    muster::main()
}
