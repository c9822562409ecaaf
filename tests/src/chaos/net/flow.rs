//! The faults applied to traffic in one direction between two nodes.

use std::iter::Sum;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

/// The network faults that currently apply to the traffic from one node to another.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Mode {
    /// Whether traffic is held until the fault ends, as when a route is lost and TCP retransmits.
    pub(crate) hold: bool,
    /// Whether new connections are closed immediately.
    pub(crate) refuse: bool,
    /// The latency that is added to all traffic.
    pub(crate) delay: Duration,
    /// The maximum random latency that is added on top of `delay`.
    pub(crate) jitter: Duration,
    /// The bandwidth in bytes per second, which all connections share in turn. 0 means unlimited.
    pub(crate) rate: u64,
}

impl Mode {
    /// Returns a mode that silently holds all traffic.
    pub(crate) fn held() -> Self {
        Self {
            hold: true,
            ..Self::default()
        }
    }

    /// Returns a mode that blocks all traffic and closes connections.
    pub(crate) fn severed() -> Self {
        Self {
            hold: true,
            refuse: true,
            ..Self::default()
        }
    }
}

/// Counts the bytes and connections that injected network faults have affected.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Affected {
    /// The number of bytes that were held, delayed or throttled.
    pub(crate) bytes: u64,
    /// The number of connections that were rejected or cut.
    pub(crate) connections: u64,
}

impl Affected {
    /// Returns whether faults have affected more traffic than in the earlier counts `before`.
    pub(crate) fn since(self, before: Self) -> bool {
        self.bytes > before.bytes || self.connections > before.connections
    }
}

impl Sum for Affected {
    fn sum<I: Iterator<Item = Self>>(all: I) -> Self {
        all.fold(Self::default(), |sum, affected| Self {
            bytes: sum.bytes + affected.bytes,
            connections: sum.connections + affected.connections,
        })
    }
}

/// The traffic from one node to another across all their proxied connections, and the network faults that apply to it.
pub(crate) struct Flow {
    mode: watch::Sender<Mode>,
    cuts: watch::Sender<u64>,
    /// The number of bytes that may pass before the connection that carries the next byte is cut. A negative value
    /// disables the cut.
    cut_after: AtomicI64,
    /// The time at which all bytes admitted so far will have been transmitted at the limited rate.
    free_at: Mutex<Option<Instant>>,
    bytes: AtomicU64,
    connections: AtomicU64,
}

/// The number of time slices per second on a link with limited bandwidth. Connections take turns sending one slice of
/// bytes.
const SLICES_PER_SECOND: u64 = 100;

impl Default for Flow {
    fn default() -> Self {
        Self {
            mode: watch::Sender::default(),
            cuts: watch::Sender::default(),
            cut_after: AtomicI64::new(-1),
            free_at: Mutex::default(),
            bytes: AtomicU64::default(),
            connections: AtomicU64::default(),
        }
    }
}

impl Flow {
    /// Sets the network faults for this direction of the link. A mode that rejects connections also closes the open
    /// ones.
    pub(crate) fn set(&self, mode: Mode) {
        self.mode.send_replace(mode);
        if mode.refuse {
            self.cut();
        }
    }

    /// Closes all open connections.
    pub(crate) fn cut(&self) {
        self.cuts.send_modify(|cuts| *cuts += 1);
    }

    /// Closes a connection mid-transfer once another `bytes` bytes have passed.
    pub(crate) fn cut_after(&self, bytes: u32) {
        self.cut_after.store(i64::from(bytes), Ordering::Relaxed);
    }

    /// Returns the traffic that faults have affected so far.
    pub(crate) fn affected(&self) -> Affected {
        Affected {
            bytes: self.bytes.load(Ordering::Relaxed),
            connections: self.connections.load(Ordering::Relaxed),
        }
    }

    pub(super) fn mode(&self) -> Mode {
        *self.mode.borrow()
    }

    pub(super) fn watch_cuts(&self) -> watch::Receiver<u64> {
        self.cuts.subscribe()
    }

    pub(super) fn connection_lost(&self) {
        self.connections.fetch_add(1, Ordering::Relaxed);
    }

    /// Waits until traffic is no longer held.
    pub(super) async fn wait_while_held(&self) {
        let mut mode = self.mode.subscribe();
        // The sender lives as long as the flow.
        let _ = mode.wait_for(|mode| !mode.hold).await;
    }

    /// Returns the number of bytes that a connection may send before it must let other connections use the link's
    /// limited bandwidth.
    pub(super) fn turn(&self) -> usize {
        match self.mode().rate {
            0 => usize::MAX,
            rate => (rate / SLICES_PER_SECOND).max(1) as usize,
        }
    }

    /// Waits for the time that it takes to transmit `bytes` at the link's limited bandwidth.
    pub(super) async fn pass(&self, bytes: usize) {
        let rate = self.mode().rate;
        if rate == 0 {
            return;
        }
        let passed = {
            let mut free_at = self.free_at.lock().unwrap_or_else(PoisonError::into_inner);
            let now = Instant::now();
            let begin = free_at.map_or(now, |at| at.max(now));
            *free_at.insert(begin + Duration::from_secs_f64(bytes as f64 / rate as f64))
        };
        tokio::time::sleep_until(passed).await;
    }

    /// Adds `bytes` to the count of traffic affected by faults, if any fault is active on this link.
    pub(super) fn note(&self, bytes: usize) {
        let mode = self.mode();
        if mode != Mode::default() {
            self.bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        }
    }

    /// Returns how many of the next `bytes` bytes may pass before the connection is cut, or `None` if all of them may.
    pub(super) fn allowed(&self, bytes: usize) -> Option<usize> {
        let left = self.cut_after.load(Ordering::Relaxed);
        if left < 0 {
            return None;
        }
        let after = left - bytes as i64;
        self.cut_after.store(after.max(-1), Ordering::Relaxed);
        (after < 0).then_some(left as usize)
    }
}
