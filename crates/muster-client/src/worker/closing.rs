//! Keeps a session on a drained node alive until its jobs have finished, while the worker takes new jobs from another
//! node.

use std::time::Duration;

use muster_proto::v1;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, MissedTickBehavior};

use super::session::{Session, SessionEvent, work};

/// For the goodbye to reach the node.
const BYE_TIME: Duration = Duration::from_secs(2);

/// What comes of sessions that are being left.
#[derive(Debug)]
pub(super) enum Left {
    /// The node said something.
    Frame(v1::NodeFrame),
    /// The session is over; its leases stand until then at most.
    Over { session: u64, until: Instant },
}

/// A session that is being left.
#[derive(Debug)]
pub(super) struct ClosingSession {
    /// Which of the worker's sessions it is.
    pub(super) session: u64,
    bye: Option<oneshot::Sender<()>>,
}

impl ClosingSession {
    /// Keeps the session alive in the background until it is said goodbye to.
    pub(super) fn begin(number: u64, session: Session, heard: mpsc::UnboundedSender<Left>) -> Self {
        let (bye, asked) = oneshot::channel();
        tokio::spawn(async move {
            let until = keep(session, asked, &heard).await;
            let _gone = heard.send(Left::Over { session: number, until });
        });
        Self {
            session: number,
            bye: Some(bye),
        }
    }

    /// The cluster knows the end of all that the session started.
    pub(super) fn say_bye(&mut self) {
        if let Some(bye) = self.bye.take() {
            let _over = bye.send(());
        }
    }
}

/// Signs of life out, frames in, until `bye` or the end of the session. Returns until when its leases stand.
async fn keep(mut session: Session, bye: oneshot::Receiver<()>, heard: &mpsc::UnboundedSender<Left>) -> Instant {
    let outgoing = session.outgoing();
    let mut beat = tokio::time::interval(session.ttl / 3);
    beat.set_missed_tick_behavior(MissedTickBehavior::Delay);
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
            // It is kept for the jobs that it still has.
            news = session.next(true) => match news {
                SessionEvent::Frame(frame) => {
                    if heard.send(Left::Frame(frame)).is_err() {
                        return Instant::now();
                    }
                }
                SessionEvent::Over { leases_until } => return leases_until,
            },
            _ = beat.tick() => {
                // A full channel holds a sign of life already.
                let _full = outgoing.try_send(quiet(false));
            }
            asked = &mut bye => {
                if asked.is_ok() && outgoing.send(quiet(true)).await.is_ok() {
                    drop(outgoing);
                    let ending = async { while let SessionEvent::Frame(_) = session.next(false).await {} };
                    let _late = tokio::time::timeout(BYE_TIME, ending).await;
                }
                return Instant::now();
            }
        }
    }
}
