//! Signal handling for graceful and immediate shutdown.

use std::sync::LazyLock;

use tokio::sync::watch;

/// Notified of each signal that arrives after a [`shutdown_signal`] has completed.
static REPEAT_SIGNALS: LazyLock<watch::Sender<()>> = LazyLock::new(|| watch::Sender::new(()));

/// Waits for SIGTERM or SIGINT or, on platforms other than Unix, for Ctrl-C.
///
/// A second signal makes workers that are shutting down hand their jobs back immediately.
pub async fn shutdown_signal() {
    let mut signals = Signals::listen();
    signals.next().await;
    tokio::spawn(async move {
        loop {
            signals.next().await;
            REPEAT_SIGNALS.send_replace(());
        }
    });
}

/// Returns a receiver that is notified of each termination signal after the first.
pub(super) fn subscribe_repeats() -> watch::Receiver<()> {
    REPEAT_SIGNALS.subscribe()
}

/// Waits for a further termination signal after the shutdown has started. Cancel-safe.
pub(super) async fn wait_for_repeat(repeats: &mut watch::Receiver<()>) {
    // The sender is never dropped.
    if repeats.changed().await.is_err() {
        std::future::pending::<()>().await;
    }
}

#[cfg(unix)]
struct Signals {
    terminate: Option<tokio::signal::unix::Signal>,
    interrupt: Option<tokio::signal::unix::Signal>,
}

#[cfg(unix)]
impl Signals {
    fn listen() -> Self {
        use tokio::signal::unix::{SignalKind, signal};
        // If a signal handler cannot be registered, that signal is treated as never arriving.
        Self {
            terminate: signal(SignalKind::terminate()).ok(),
            interrupt: signal(SignalKind::interrupt()).ok(),
        }
    }

    async fn next(&mut self) {
        async fn of(signal: &mut Option<tokio::signal::unix::Signal>) {
            if let Some(signal) = signal
                && signal.recv().await.is_some()
            {
                return;
            }
            std::future::pending::<()>().await;
        }
        tokio::select! {
            () = of(&mut self.terminate) => {}
            () = of(&mut self.interrupt) => {}
        }
    }
}

#[cfg(not(unix))]
struct Signals;

#[cfg(not(unix))]
impl Signals {
    fn listen() -> Self {
        Self
    }

    async fn next(&mut self) {
        if tokio::signal::ctrl_c().await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}
