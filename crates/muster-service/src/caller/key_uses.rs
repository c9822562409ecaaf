//! Tracks when each API key was last used, with a resolution of one hour.

use std::collections::BTreeSet;
use std::time::Duration;

use muster_core::{Command, IdentityCommand, KeyId, Timestamp};
use muster_raft::Raft;
use parking_lot::Mutex;
use tokio::time::Instant;

/// The interval at which the last-use times of API keys are written to the replicated state. Unrecorded uses are lost
/// if the node exits.
const PERIOD: Duration = Duration::from_secs(5);
/// The timeout for committing the last-use times of API keys.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum number of API keys whose use one command records. Any other key is recorded when it is next used.
const KEYS_MAX: usize = 1_000;

/// The API keys whose use in the current hour has not been recorded in the replicated state yet.
#[derive(Default)]
pub(crate) struct Uses(Mutex<BTreeSet<KeyId>>);

impl Uses {
    pub(crate) fn note(&self, key: KeyId) {
        let mut keys = self.0.lock();
        if keys.len() < KEYS_MAX {
            keys.insert(key);
        }
    }

    /// Periodically writes the last-use times of API keys to the replicated state. Never completes.
    pub(crate) async fn record_periodically(&self, raft: &Raft) {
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
            // If the proposal fails, each key is added again when it is next used.
            let _outcome = raft
                .propose(Command::Identity(Box::new(command)), Instant::now() + TIMEOUT)
                .await;
        }
    }
}

/// Rounds a timestamp down to the start of its hour.
pub(crate) fn hour(at: Timestamp) -> Timestamp {
    at - at % 3_600_000
}
