//! Records the periods in which this node could not serve its workers, because its process was paused, its state was
//! locked or it had no leader.
//!
//! Workers cannot renew their sessions during such an outage, and they abandon a session whose TTL has passed. Neither is a crash.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::shared::SharedSession;
use crate::consensus::SharedConsensus;

const SAMPLE_EVERY: Duration = Duration::from_millis(250);
/// The shortest period for which a node must be unable to serve its workers to count as an outage.
const OUTAGE_MIN: Duration = Duration::from_secs(1);
/// How long after an outage the node may take to notice the worker streams that were closed during it.
const AFTERMATH: Duration = Duration::from_secs(3);
/// The number of recent outages that a node remembers, to decide whether a worker's disconnection was a crash.
const REMEMBERED: usize = 16;

/// This node's recent outages. The check whether an outage explains a worker's disconnection takes a new sample first,
/// so its result is current even right after a pause.
pub(crate) struct Outages {
    consensus: SharedConsensus,
    /// Whether `watch` is waiting for the state lock, which also holds up workers' reports and status requests.
    is_blocked: AtomicBool,
    log: Mutex<Log>,
    /// When this node last had no leader, however briefly.
    leaderless_at: Mutex<Option<Instant>>,
}

struct Log {
    healthy_at: Instant,
    /// Newest first. The newest is extended for as long as it lasts.
    outages: VecDeque<Range<Instant>>,
}

impl Outages {
    pub(crate) fn new(consensus: SharedConsensus) -> Arc<Self> {
        Arc::new(Self {
            consensus,
            is_blocked: AtomicBool::new(false),
            log: Mutex::new(Log::new(Instant::now())),
            leaderless_at: Mutex::new(None),
        })
    }

    /// Periodically checks for an outage, until the future is dropped.
    pub(crate) async fn watch(self: Arc<Self>) {
        let mut role = self.consensus.role();
        loop {
            tokio::select! {
                () = muster_raft::next_tick(SAMPLE_EVERY) => {}
                // A worker can observe an election that falls between two samples.
                Ok(()) = role.changed() => self.record_leaderless(),
            }
            self.is_blocked.store(true, Ordering::Relaxed);
            self.consensus.with_core(&mut |_| {});
            self.is_blocked.store(false, Ordering::Relaxed);
            self.sample();
        }
    }

    pub(crate) fn sample(&self) {
        let has_leader = self.consensus.has_leader();
        if !has_leader {
            self.record_leaderless();
        }
        let is_healthy = has_leader && !self.is_blocked.load(Ordering::Relaxed);
        self.log.lock().sample(Instant::now(), is_healthy);
    }

    fn record_leaderless(&self) {
        *self.leaderless_at.lock() = Some(Instant::now());
    }

    /// Returns the time until which the last period without a leader extends a resumable session, as of the last check.
    /// A worker that tries to resume restarts its TTL whenever it finds no leader, so the node must do the same.
    pub(crate) fn extension_of(&self, link: &SharedSession) -> Option<Instant> {
        let leaderless_at = link.reconnect_grace.and(*self.leaderless_at.lock())?;
        Some(leaderless_at + link.silence_max())
    }

    /// Returns the end of the last outage that was long enough to affect worker sessions with this TTL, as of the last
    /// check.
    pub(crate) fn last_end(&self, ttl: Duration) -> Option<Instant> {
        self.log.lock().affecting(ttl).next().map(|outage| outage.end)
    }

    /// Returns whether an outage can explain why a worker left its session at the time `left`.
    pub(crate) fn explain(&self, left: Instant, ttl: Duration) -> bool {
        self.sample();
        self.log.lock().explains(left, ttl)
    }
}

impl Log {
    fn new(now: Instant) -> Self {
        Self {
            healthy_at: now,
            outages: VecDeque::new(),
        }
    }

    fn sample(&mut self, now: Instant, is_healthy: bool) {
        if now - self.healthy_at >= OUTAGE_MIN {
            self.outages.retain(|outage| outage.start != self.healthy_at);
            self.outages.push_front(self.healthy_at..now);
            self.outages.truncate(REMEMBERED);
        }
        if is_healthy {
            self.healthy_at = now;
        }
    }

    /// Returns the outages that affect sessions with this TTL. Workers send a heartbeat every third of the TTL, so they
    /// survive an outage of less than half the TTL.
    fn affecting(&self, ttl: Duration) -> impl Iterator<Item = &Range<Instant>> {
        let outages = self.outages.iter();
        outages.filter(move |outage| outage.end - outage.start >= ttl / 2)
    }

    fn explains(&self, left: Instant, ttl: Duration) -> bool {
        self.affecting(ttl)
            .any(|outage| (outage.start..outage.end + AFTERMATH.min(ttl)).contains(&left))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outage_explains_only_departures_during_or_soon_after_it() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut log = Log::new(at(10));
        // The process is paused for six seconds, and then has no leader for another one.
        log.sample(at(16), false);
        log.sample(at(17), true);
        assert_eq!(log.outages, [at(10)..at(17)]);
        let ttl = Duration::from_secs(10);
        let explained = [9, 12, 19, 20].map(|left| log.explains(at(left), ttl));
        assert_eq!(explained, [false, true, true, false]);
        assert!(!log.explains(at(12), ttl * 2), "this session outlasts the outage");
    }
}
