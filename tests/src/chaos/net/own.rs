//! A private network namespace with only loopback, in which packets can be dropped without affecting other processes.

use std::env;
use std::io;
use std::os::unix::process::CommandExt;
use std::process::Command;

use crate::machine::{is_installed, is_root, starts};

/// Set for a process that is in a network of its own.
const MARK: &str = "MUSTER_CHAOS_NETWORK";

/// What a network of one's own, and losing packets in it, need that this machine lacks.
pub(crate) fn lacking() -> Option<&'static str> {
    if !is_root() {
        return Some("root, for a network of its own");
    }
    if !is_installed("nft") {
        return Some("nft (package nftables)");
    }
    if !is_installed("ip") {
        return Some("ip (package iproute2)");
    }
    let works = starts("unshare", &["--net", "nft", "list", "ruleset"]) == Some(true);
    (!works).then_some("a kernel that allows network namespaces and nftables in them")
}

/// Whether this process is in a network of its own.
pub(crate) fn is_own() -> bool {
    env::var_os(MARK).is_some()
}

/// Starts this program again in a network of its own, in place of this process. Nothing is done if it is in one.
///
/// # Errors
/// It does not come back unless that fails.
pub fn enter_own_network() -> io::Result<()> {
    if is_own() {
        let up = starts("ip", &["link", "set", "lo", "up"]);
        return if up == Some(true) {
            Ok(())
        } else {
            Err(io::Error::other("ip link set lo up failed in a network of its own"))
        };
    }
    let mut command = Command::new("unshare");
    command.arg("--net").arg("--").arg(env::current_exe()?);
    Err(command.args(env::args_os().skip(1)).env(MARK, "1").exec())
}
