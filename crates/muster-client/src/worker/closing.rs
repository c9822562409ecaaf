//! Keeps a session on a drained node alive until its jobs have finished, while the worker takes new jobs from another
//! node.

use std::time::Duration;

use muster_proto::v1;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, MissedTickBehavior};

use super::session::{Session, SessionEvent, work};

/// How long a closing worker session waits for its final `bye` message to reach the node.
const BYE_TIMEOUT: Duration = Duration::from_secs(2);

/// An event from a worker session that takes no new jobs and is only finishing its running ones.
#[derive(Debug)]
pub(super) enum ClosingEvent {
    /// The node sent a message on the closing session.
    Frame(v1::NodeFrame),
    /// The worker session has closed. The leases of its jobs remain valid until `until` at the latest.
    Over { session: u64, until: Instant },
}

/// A worker session that takes no new jobs and closes once its running jobs have finished.
#[derive(Debug)]
pub(super) struct ClosingSession {
    /// The number that distinguishes this session from the worker's other sessions.
    pub(super) session: u64,
    bye: Option<oneshot::Sender<()>>,
}

impl ClosingSession {
    /// Spawns a task that keeps the session alive until `say_bye` is called.
    pub(super) fn begin(number: u64, session: Session, events: mpsc::UnboundedSender<ClosingEvent>) -> Self {
        let (bye, close_requested) = oneshot::channel();
        tokio::spawn(async move {
            let until = keep_alive(session, close_requested, &events).await;
            let _receiver_dropped = events.send(ClosingEvent::Over { session: number, until });
        });
        Self {
            session: number,
            bye: Some(bye),
        }
    }

    /// Closes the session. Call this once the cluster has received the outcome of every attempt that the session
    /// started.
    pub(super) fn say_bye(&mut self) {
        if let Some(bye) = self.bye.take() {
            let _already_closed = bye.send(());
        }
    }
}

/// Keeps a closing worker session open: sends heartbeats and forwards the node's messages until `bye` fires or the
/// session closes. Returns the time until which the session's leases remain valid.
async fn keep_alive(
    mut session: Session,
    bye: oneshot::Receiver<()>,
    events: &mpsc::UnboundedSender<ClosingEvent>,
) -> Instant {
    let outgoing = session.outgoing();
    let mut heartbeat = tokio::time::interval(session.ttl / 3);
    heartbeat.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let quiet = |bye| {
        work(v1::WorkerFrame {
            quiet: true,
            bye,
            ..v1::WorkerFrame::default()
        })
    };
    tokio::pin!(bye);
    loop {
        tokio::select! {
            // The session is kept open only because it still holds jobs.
            event = session.next(true) => match event {
                SessionEvent::Frame(frame) => {
                    if events.send(ClosingEvent::Frame(frame)).is_err() {
                        return Instant::now();
                    }
                }
                SessionEvent::Over { leases_until } => return leases_until,
            },
            _ = heartbeat.tick() => {
                // If the channel is full, the queued frame serves as the heartbeat.
                let _full = outgoing.try_send(quiet(false));
            }
            close_requested = &mut bye => {
                if close_requested.is_ok() && outgoing.send(quiet(true)).await.is_ok() {
                    drop(outgoing);
                    let ending = async { while let SessionEvent::Frame(_) = session.next(false).await {} };
                    let _timed_out = tokio::time::timeout(BYE_TIMEOUT, ending).await;
                }
                return Instant::now();
            }
        }
    }
}
