//! Purges the log by size and age.
//!
//! Only entries that the flushed state includes are purged. A member that needs a purged entry receives a snapshot.

use super::catch_up::CatchUp;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use muster_core::LogIndex;
use muster_failpoint::{Injected, failpoint};
use muster_store::{LogStore, SpaceLevel};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::blocking::blocking;
use crate::options::RaftOptions;
use crate::peer::Channels;
use crate::status::metrics::CurrentMetrics;
use crate::status::silence::answered;
use crate::time::housekeeping;
use crate::types::{LogId, OpenRaft};

/// The interval between checks of the log size.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The timeout of each step of a log purge: flushing the state to a snapshot, and removing the entries.
const STEP_TIMEOUT: Duration = Duration::from_mins(1);
/// The log is purged once it exceeds `log_keep_bytes` by a quarter, so that each purge removes many entries.
const SLACK_DIVISOR: u64 = 4;
/// A responsive member that lags or is receiving a snapshot delays purging until the log reaches this multiple of
/// `log_keep_bytes`.
const LAGGING_MEMBER_FACTOR: u64 = 4;
/// When disk space is low, `log_keep_bytes` is divided by this number.
const LOW_SPACE_DIVISOR: u64 = 16;

pub(crate) struct Purger {
    pub(crate) raft: OpenRaft,
    pub(crate) store: muster_store::Store,
    pub(crate) channels: Channels,
    pub(crate) options: RaftOptions,
    /// The index of the last log entry that has been copied to the archive, if log archiving is enabled.
    pub(crate) archived: Arc<AtomicU64>,
}

impl Purger {
    pub(crate) async fn run(self, stop: CancellationToken) {
        let mut interval = housekeeping::every(CHECK_INTERVAL);
        let mut purged_at = Instant::now();
        let mut catch_up = CatchUp::default();
        loop {
            tokio::select! {
                _ = interval.tick() => {}
                () = stop.cancelled() => return,
            }
            let store = self.store.clone();
            let tidied = blocking(move || {
                store.state().expire_snapshot();
                store.state().sweep()
            });
            match tidied.await {
                Ok(Ok(_)) => {}
                Ok(Err(error)) => {
                    tracing::warn!(%error, "could not delete expired history; retrying");
                }
                Err(_) => return,
            }
            self.reclaim().await;
            let bytes = self.log().bytes();
            metrics::gauge!("muster_log_bytes").set(bytes as f64);
            let keep = self.keep_bytes();
            catch_up.update(self.channels.sending(), bytes > 2 * keep);
            let large = bytes > keep + keep / SLACK_DIVISOR;
            let old = purged_at.elapsed() > self.options.log_keep / 4;
            let Some(upto) = (large || old).then(|| self.last_purgeable(&catch_up)).flatten() else {
                continue;
            };
            tokio::select! {
                done = self.purge(upto) => match done {
                    Ok(()) => purged_at = Instant::now(),
                    Err(reason) => tracing::warn!(upto, reason, "could not purge the log; retrying"),
                },
                () = stop.cancelled() => return,
            }
        }
    }

    /// Frees the disk space of purged entries. This runs at the next check, a second after the purge, so that Raft does
    /// not wait for it.
    async fn reclaim(&self) {
        let log = self.log().clone();
        if log.is_reclaimable()
            && let Ok(Err(error)) = blocking(move || log.reclaim()).await
        {
            tracing::warn!(%error, "could not delete log files that contain only purged entries; retrying");
        }
    }

    fn log(&self) -> &LogStore {
        self.store.log()
    }

    /// Returns the bytes of log to retain for other members. The amount is reduced when disk space is low.
    fn keep_bytes(&self) -> u64 {
        let keep = self.options.log_keep_bytes;
        match self.store.room() {
            SpaceLevel::Enough => keep,
            SpaceLevel::Low | SpaceLevel::Out => (keep / LOW_SPACE_DIVISOR).max(1 << 20),
        }
    }

    /// Returns the index of the last entry that can be purged, if any.
    fn last_purgeable(&self, catch_up: &CatchUp) -> Option<LogIndex> {
        let keep = self.keep_bytes();
        let point = self.log().purge_point(keep, self.options.log_keep)?;
        let answered = answered(&self.raft, self.options.node, self.options.election_max);
        // The entries after a snapshot must still exist when the member has installed it. Otherwise, the member needs
        // another snapshot.
        let sending = self.channels.sending();
        let allowance = if self.store.room() == SpaceLevel::Enough {
            catch_up.allowance
        } else {
            0
        };
        let metrics = self.raft.current_metrics();
        let applied = metrics.last_applied.as_ref().map_or(0, |id| id.index);
        let mut upto = point.index.min(applied);
        if self.log().bytes() < LAGGING_MEMBER_FACTOR * keep + allowance {
            for (node, matched) in metrics.replication.iter().flatten() {
                if answered.get(node) == Some(&true) || sending.contains_key(node) || catch_up.may_resume(*node) {
                    upto = upto.min(matched.as_ref().map_or(0, |id| id.index));
                }
            }
        }
        // Retain entries that are not archived yet only up to a size limit, so that an unreachable archive cannot fill
        // the disk.
        if self.log().bytes() < self.options.log_hold_bytes {
            upto = upto.min(self.archived.load(Ordering::Relaxed));
        }
        let purged = self.log().bounds().purged.map_or(0, |purged| purged.index);
        (upto > purged).then_some(upto)
    }

    /// Ensures that the state is flushed up to `upto`, and then lets openraft purge the log.
    async fn purge(&self, upto: LogIndex) -> Result<(), String> {
        let started = Instant::now();
        let covered = |id: Option<&LogId>| id.is_some_and(|id| id.index >= upto);
        let flushed = covered(self.raft.current_metrics().snapshot.as_ref());
        if !flushed && self.store.room() == SpaceLevel::Out {
            return Err("not enough disk space to flush the state".to_owned());
        }
        if !flushed {
            failpoint!("purge.flush.before", Injected::into_text);
            let trigger = self.raft.trigger();
            trigger.snapshot().await.map_err(|error| error.to_string())?;
            self.raft
                .wait(Some(STEP_TIMEOUT))
                .metrics(|metrics| covered(metrics.snapshot.as_ref()), "the state is flushed")
                .await
                .map_err(|error| error.to_string())?;
        }
        failpoint!("purge.log.before", Injected::into_text);
        let trigger = self.raft.trigger();
        trigger.purge_log(upto).await.map_err(|error| error.to_string())?;
        // openraft postpones the purge while it is replicating the affected entries.
        self.raft
            .wait(Some(STEP_TIMEOUT))
            .metrics(|metrics| covered(metrics.purged.as_ref()), "the entries are purged")
            .await
            .map_err(|error| error.to_string())?;
        failpoint!("purge.log.after", Injected::into_text);
        let took_ms = started.elapsed().as_millis() as u64;
        tracing::info!(upto, bytes = self.log().bytes(), took_ms, "purged the log");
        Ok(())
    }
}
