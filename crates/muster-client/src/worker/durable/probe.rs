//! Detects whether anything except the driver can wake a handler.
//!
//! A pending future must retain the waker of its latest poll, or it could never continue. The futures of step calls are
//! the exception, because the driver polls the handler after each delivery. A handler that retains no clone of a fresh
//! waker therefore waits only for steps. A `FuturesUnordered` always retains one, so it counts as busy.

use std::pin::{Pin, pin};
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

/// The waker for one poll of a handler or a request.
pub(super) struct Probe {
    task: Waker,
    is_woken: AtomicBool,
}

impl Wake for Probe {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.mark_woken();
        self.task.wake_by_ref();
    }
}

impl Probe {
    /// Polls a future once with a new probe. `announce` first receives the probe's [`address`].
    pub(super) fn poll<F: Future>(
        task: &Waker,
        future: Pin<&mut F>,
        announce: impl FnOnce(usize),
    ) -> (Poll<F::Output>, Arc<Self>) {
        let probe = Arc::new(Self {
            task: task.clone(),
            is_woken: AtomicBool::new(false),
        });
        let waker = Waker::from(Arc::clone(&probe));
        announce(address(&waker));
        (future.poll(&mut Context::from_waker(&waker)), probe)
    }

    pub(super) fn activity(self: &mut Arc<Self>) -> Activity {
        // Another thread sets the flag before it drops its clone, so the flag must be read last.
        let is_retained = Arc::get_mut(self).is_none();
        match (self.is_woken(), is_retained) {
            (true, _) => Activity::Woken,
            (false, true) => Activity::Busy,
            (false, false) => Activity::Idle,
        }
    }

    pub(super) fn mark_woken(&self) {
        self.is_woken.store(true, Ordering::Release);
    }

    pub(super) fn is_woken(&self) -> bool {
        self.is_woken.load(Ordering::Acquire)
    }
}

/// Distinguishes a busy handler from a handler that has only yielded.
///
/// Tokio retains the waker of a future that yields, and wakes it after other tasks have run. The driver therefore yields
/// too, and both wakers are then woken together.
pub(super) struct Yield {
    handler: Arc<Probe>,
    driver: Arc<Probe>,
}

impl Yield {
    pub(super) fn start(task: &Waker, handler: Arc<Probe>) -> Self {
        let (_, driver) = Probe::poll(task, pin!(tokio::task::yield_now()), drop);
        Self { handler, driver }
    }

    /// Once either has been woken, returns true if the handler can continue.
    pub(super) fn outcome(&self) -> Option<bool> {
        let has_returned = self.driver.is_woken();
        let can_continue = self.handler.is_woken();
        (has_returned || can_continue).then_some(can_continue)
    }
}

/// Identifies a waker. Unlike `Waker::will_wake`, comparing addresses has no false negatives.
pub(super) fn address(waker: &Waker) -> usize {
    waker.data().addr()
}
