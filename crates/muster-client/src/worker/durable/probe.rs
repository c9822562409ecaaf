//! Detects whether anything except the driver can wake a handler.
//!
//! A pending future must retain the waker of its latest poll, or it could never continue. The futures of step calls are
//! the exception, because the driver polls the handler after each delivery. A handler that retains no clone of a fresh
//! waker therefore waits only for steps. A `FuturesUnordered` always retains one, so it counts as busy.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

/// The state in which a poll has left a handler.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Activity {
    /// The handler can continue immediately.
    Woken,
    /// Something other than a step call can wake the handler.
    Busy,
    Idle,
}

/// The waker for one poll of a handler.
pub(super) struct Probe {
    task: Waker,
    is_woken: AtomicBool,
}

impl Wake for Probe {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.is_woken.store(true, Ordering::Release);
        self.task.wake_by_ref();
    }
}

impl Probe {
    /// Polls the handler once. `announce` first receives the probe's [`address`].
    pub(super) fn poll<F: Future>(
        task: &Waker,
        handler: Pin<&mut F>,
        announce: impl FnOnce(usize),
    ) -> (Poll<F::Output>, Activity) {
        let probe = Arc::new(Self {
            task: task.clone(),
            is_woken: AtomicBool::new(false),
        });
        let waker = Waker::from(Arc::clone(&probe));
        announce(address(&waker));
        let output = handler.poll(&mut Context::from_waker(&waker));
        drop(waker);
        // Another thread sets the flag before it drops its clone, so the flag must be read last.
        let (is_woken, activity) = match Arc::try_unwrap(probe) {
            Ok(probe) => (probe.is_woken.into_inner(), Activity::Idle),
            Err(retained) => (retained.is_woken.load(Ordering::Acquire), Activity::Busy),
        };
        (output, if is_woken { Activity::Woken } else { activity })
    }
}

/// Identifies a waker. Unlike `Waker::will_wake`, comparing addresses has no false negatives.
pub(super) fn address(waker: &Waker) -> usize {
    waker.data().addr()
}
