//! A private network namespace with only loopback, in which packets can be dropped without affecting other processes.

use std::env;
use std::io;
use std::os::unix::process::CommandExt;
use std::process::Command;

use crate::machine::{command_succeeds, is_installed, is_root};

/// The environment variable that marks a process as running in the private namespace.
const NAMESPACE_VARIABLE: &str = "MUSTER_CHAOS_NETWORK";

/// Returns a requirement for creating a namespace and dropping packets that this machine does not meet, if any.
pub(crate) fn missing_requirement() -> Option<&'static str> {
    if !is_root() {
        return Some("root, for a network of its own");
    }
    if !is_installed("nft") {
        return Some("nft (package nftables)");
    }
    if !is_installed("ip") {
        return Some("ip (package iproute2)");
    }
    let works = command_succeeds("unshare", &["--net", "nft", "list", "ruleset"]) == Some(true);
    (!works).then_some("a kernel that allows network namespaces and nftables in them")
}

/// Returns whether this process runs in the private network namespace.
pub(crate) fn in_private_namespace() -> bool {
    env::var_os(NAMESPACE_VARIABLE).is_some()
}

/// Re-executes this process in a private network namespace. If it is already in one, only brings up the loopback
/// interface.
///
/// # Errors
/// Fails if the process cannot be re-executed or the interface cannot be brought up. A successful re-execution does not
/// return.
pub fn enter_private_namespace() -> io::Result<()> {
    if in_private_namespace() {
        let up = command_succeeds("ip", &["link", "set", "lo", "up"]);
        return if up == Some(true) {
            Ok(())
        } else {
            Err(io::Error::other("ip link set lo up failed in a network of its own"))
        };
    }
    let mut command = Command::new("unshare");
    command.arg("--net").arg("--").arg(env::current_exe()?);
    Err(command.args(env::args_os().skip(1)).env(NAMESPACE_VARIABLE, "1").exec())
}
