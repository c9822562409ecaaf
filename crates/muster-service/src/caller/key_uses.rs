//! Tracks when each API key was last used, with a resolution of one hour.

use std::collections::BTreeSet;
use std::time::Duration;

use muster_core::{Command, IdentityCommand, KeyId, Timestamp};
use muster_raft::Raft;
use parking_lot::Mutex;
use tokio::time::Instant;

/// How often uses are written down. A node that ends before forgets them.
const PERIOD: Duration = Duration::from_secs(5);
/// Longest time for that.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Keys of one command. The others follow when they are used again.
const KEYS_MAX: usize = 1_000;

/// Keys that were used in an hour of which the cluster does not know it yet.
#[derive(Default)]
pub(crate) struct Uses(Mutex<BTreeSet<KeyId>>);

impl Uses {
    pub(crate) fn note(&self, key: KeyId) {
        let mut keys = self.0.lock();
        if keys.len() < KEYS_MAX {
            keys.insert(key);
        }
    }

    /// Writes them down for as long as it is polled.
    pub(crate) async fn keep(&self, raft: &Raft) {
        loop {
            muster_raft::next_tick(PERIOD).await;
            let ids: Vec<KeyId> = std::mem::take(&mut *self.0.lock()).into_iter().collect();
            if ids.is_empty() {
                continue;
            }
            let command = IdentityCommand::UseKeys {
                ids,
                hour: hour(raft.clock()),
            };
            // If it fails, the next use of the key brings it here again.
            let _outcome = raft
                .propose(Command::Identity(Box::new(command)), Instant::now() + TIMEOUT)
                .await;
        }
    }
}

/// The beginning of the hour.
pub(crate) fn hour(at: Timestamp) -> Timestamp {
    at - at % 3_600_000
}
