//! The hash chain over all archived log entries.
//!
//! It is separate from the log store's chain, which restarts when a node installs a snapshot. Every node computes the
//! same value for an entry, so segments from different nodes link up even if they overlap.

use muster_store::LogEntry;

/// The running hash of all archived log entries up to a given entry, which links the archive's segments together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Chain(pub(crate) [u8; 32]);

impl Chain {
    /// Returns the initial hash for an archive whose first entry has the log index `first`.
    pub(crate) fn begin(cluster: u128, first: u64) -> Self {
        let mut hasher = blake3::Hasher::new_derive_key("muster backup archive, begin");
        hasher.update(&cluster.to_le_bytes());
        hasher.update(&first.to_le_bytes());
        Self(*hasher.finalize().as_bytes())
    }

    /// Returns the running hash after appending `entry`.
    pub(crate) fn next(self, entry: &LogEntry) -> Self {
        let mut hasher = blake3::Hasher::new_keyed(&self.0);
        for number in [entry.position.term, entry.position.node, entry.position.index] {
            hasher.update(&number.to_le_bytes());
        }
        hasher.update(&[entry.kind as u8]);
        hasher.update(&entry.data);
        Self(*hasher.finalize().as_bytes())
    }
}
