//! Detects the capabilities of the test machine.

use std::fs;
use std::process::{Command, Stdio};

/// Whether this process may do what only root may.
pub fn is_root() -> bool {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mut ids = status.lines().filter_map(|line| line.strip_prefix("Uid:"));
    ids.any(|ids| ids.split_whitespace().nth(1) == Some("0"))
}

/// Whether a program can be started. It gets `-V`, for its version.
pub fn is_installed(program: &str) -> bool {
    starts(program, &["-V"]).is_some()
}

/// Whether a command ends well; `None`: there is no such program.
pub(crate) fn starts(program: &str, arguments: &[&str]) -> Option<bool> {
    let mut command = Command::new(program);
    command
        .args(arguments)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null());
    command.status().ok().map(|status| status.success())
}
