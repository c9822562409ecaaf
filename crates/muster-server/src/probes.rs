//! Reports the state of the process to its supervisor: readiness for HTTP probes, and startup for systemd.

use std::sync::{Arc, Mutex, PoisonError};

use muster_raft::Raft;

type Check = Box<dyn Fn() -> bool + Send>;

/// Whether the node can serve requests. A node is not ready before it has started or once it is shutting down.
#[derive(Clone, Default)]
pub(crate) struct Readiness(Arc<Mutex<Option<Check>>>);

impl Readiness {
    /// Marks the node as started. From now on, it is ready whenever it is in contact with a quorum.
    pub(crate) fn started(&self, raft: &Raft) {
        let (role, age) = (raft.role(), raft.age());
        self.set(Some(Box::new(move || muster_api::is_serving(*role.borrow(), age()))));
    }

    pub(crate) fn stopping(&self) {
        self.set(None);
    }

    pub(crate) fn is_ready(&self) -> bool {
        let check = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        check.as_ref().is_some_and(|check| check())
    }

    fn set(&self, check: Option<Check>) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = check;
    }
}

/// Notifies systemd (`Type=notify`) that the service has started. Call it before waiting for peers: the nodes of a new
/// cluster become ready only together, so a tool that starts one unit after another would otherwise never get past the
/// first.
pub(crate) fn notify_started() {
    if let Err(error) = sd_notify::notify(&[sd_notify::NotifyState::Ready]) {
        tracing::warn!(%error, "could not notify systemd through NOTIFY_SOCKET");
    }
}
