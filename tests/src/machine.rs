//! Detects the capabilities of the test machine.

use std::fs;
use std::process::{Command, Stdio};

/// Returns whether this process runs as root.
pub fn is_root() -> bool {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mut ids = status.lines().filter_map(|line| line.strip_prefix("Uid:"));
    ids.any(|ids| ids.split_whitespace().nth(1) == Some("0"))
}

/// Returns whether a program is installed, by running it with `-V`.
pub fn is_installed(program: &str) -> bool {
    command_succeeds(program, &["-V"]).is_some()
}

/// Runs a command and returns whether it succeeded, or `None` if it could not be started.
pub(crate) fn command_succeeds(program: &str, arguments: &[&str]) -> Option<bool> {
    let mut command = Command::new(program);
    command
        .args(arguments)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null());
    command.status().ok().map(|status| status.success())
}
