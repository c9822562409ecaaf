//! Detects missing system requirements for faults.

use super::Fault;
use crate::chaos::net;
use crate::machine::{is_installed, is_root};

/// Returns a requirement of the fault that this machine does not meet, if any.
pub(crate) fn missing_requirement(fault: Fault) -> Option<&'static str> {
    if fault.needs_own_network() {
        return net::missing_requirement();
    }
    if (fault.moves_clocks() || fault == Fault::SyncFail) && !is_installed("cc") {
        return Some("cc (package gcc)");
    }
    if !fault.needs_disks() {
        return None;
    }
    if !is_root() {
        return Some("root, to mount file systems");
    }
    let tools = [
        ("mkfs.ext4", "mkfs.ext4 (package e2fsprogs)"),
        ("xfs_io", "xfs_io (package xfsprogs)"),
        ("fallocate", "fallocate (package util-linux)"),
    ];
    tools
        .into_iter()
        .find_map(|(tool, need)| (!is_installed(tool)).then_some(need))
}
