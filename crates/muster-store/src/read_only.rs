//! Identifies the read-only clusters that a restore can create.
//!
//! The mode is part of the cluster id. No node can therefore start without it, and the nodes of a cluster cannot disagree.

/// The upper half of the id of every read-only cluster.
const PREFIX: u128 = u64::from_be_bytes(*b"readonly") as u128;

/// Converts a random cluster id to the id of a read-only cluster.
pub fn read_only_id(random: u128) -> u128 {
    PREFIX << 64 | random >> 64
}

/// Returns whether the cluster with this id rejects all commands.
pub fn is_read_only(cluster: u128) -> bool {
    cluster >> 64 == PREFIX
}
