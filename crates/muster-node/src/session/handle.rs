//! The channel endpoints through which a worker's stream uses its session.

use std::sync::Arc;
use std::time::Duration;

use muster_core::SessionId;
use muster_raft::AbandonedAttempt;

use super::shared::SharedSession;
use super::types::{SessionEnd, SessionInput, SessionOutput};
use crate::context::Context;
use crate::notes::{NoteRecipient, queue_note};

/// The error returned when a worker's message is not accepted, because its session is closing or has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the worker session has ended")]
pub struct SessionOver;

/// An open worker session. If it is dropped before the worker has requested a graceful close (`bye`), the worker is
/// considered lost.
#[derive(Debug)]
pub struct SessionHandle {
    /// The session's id.
    pub id: SessionId,
    /// Whether the session has replaced the worker's earlier sessions.
    pub resumed: bool,
    sender: SessionSender,
    receiver: SessionReceiver,
}

/// The half of a worker session that accepts the worker's messages. If it is dropped before the worker has requested a
/// graceful close (`bye`), the worker is considered lost.
#[derive(Debug)]
pub struct SessionSender {
    link: Arc<SharedSession>,
    context: Arc<Context>,
}

/// The half of a worker session that yields messages for the worker. If it is dropped before the worker has requested a
/// graceful close (`bye`), the worker is considered lost.
#[derive(Debug)]
pub struct SessionReceiver {
    link: Arc<SharedSession>,
}

impl SessionHandle {
    pub(crate) fn new(link: Arc<SharedSession>, context: Arc<Context>, resumed: bool) -> Self {
        Self {
            id: link.id,
            resumed,
            sender: SessionSender {
                link: Arc::clone(&link),
                context,
            },
            receiver: SessionReceiver { link },
        }
    }

    /// Accepts a message from the worker, which also counts as a heartbeat. See [`SessionSender::send`].
    pub async fn send(&self, input: SessionInput) -> Result<(), SessionOver> {
        self.sender.send(input).await
    }

    /// Returns the next message for the worker, or `None` when the session has ended. See [`SessionReceiver::next`].
    pub async fn next(&mut self) -> Option<SessionOutput> {
        self.receiver.next().await
    }

    /// Returns why the session ended, or `None` while it is open. See [`SessionReceiver::end`].
    pub fn end(&self) -> Option<SessionEnd> {
        self.receiver.end()
    }

    /// Sets whether jobs are delivered to the worker strictly in order, so that they wait for an earlier job whose
    /// payload is being downloaded.
    pub(crate) fn keep_order(&self, in_order: bool) {
        self.sender.link.keep_order(in_order);
    }

    /// Makes the session yield a message, if necessary an empty one, whenever the leader has renewed it. This keeps
    /// proxies from closing the stream. A timer would not do, because workers take any message as proof that their
    /// leases are valid.
    pub fn announce_renewals(&self) {
        self.sender.link.announce_renewals();
    }

    /// Requests a graceful close, which takes effect even if the handle is then dropped.
    pub(crate) fn leave(&self) {
        self.sender.link.ask_close(SessionEnd::Bye);
    }

    /// Returns how long the worker can be silent before the session is lost.
    pub fn ttl(&self) -> Duration {
        self.sender.link.ttl
    }

    /// Splits the handle into halves that separate tasks can use.
    pub fn split(self) -> (SessionSender, SessionReceiver) {
        (self.sender, self.receiver)
    }
}

impl SessionSender {
    /// Accepts a frame (one message) from the worker. Every frame also counts as a heartbeat.
    ///
    /// Waits while too many outcome reports are unacknowledged, or too much progress and log data is pending; the
    /// caller should not read the stream in the meantime. Returns once the frame is queued. Acknowledgements arrive
    /// later in the outputs.
    ///
    /// # Cancel safety
    /// Not cancel safe for a frame with reports, because part of the frame may already have been accepted.
    pub async fn send(&self, mut input: SessionInput) -> Result<(), SessionOver> {
        // Queue the progress and log lines before the outcome reports, which may end the same attempts.
        for note in std::mem::take(&mut input.notes) {
            queue_note(&self.context, note, NoteRecipient::Session(self.link.id)).await;
        }
        if self.link.send(input).await {
            Ok(())
        } else {
            Err(SessionOver)
        }
    }

    /// Replaces the worker's abandoned attempts, which this node stores in memory for diagnosis.
    pub fn set_abandoned(&self, attempts: Vec<AbandonedAttempt>) {
        self.link.set_abandoned(attempts);
    }

    /// Completes when the session has ended.
    pub async fn ended(&self) -> SessionEnd {
        ended(&self.link).await
    }
}

impl SessionReceiver {
    /// Returns the next frame (one message) for the worker, or `None` when the session has ended. Cancel safe.
    ///
    /// A frame holds at most 1,000 jobs with about 1 MiB of payloads, or a single larger job, and at most 10,000
    /// acknowledgements of reports and 10,000 requests to stop a job.
    pub async fn next(&mut self) -> Option<SessionOutput> {
        self.link.next().await
    }

    /// Returns why the session ended, or `None` while it is open.
    pub fn end(&self) -> Option<SessionEnd> {
        self.link.end()
    }
}

async fn ended(link: &SharedSession) -> SessionEnd {
    let mut end = link.ended();
    match end.wait_for(Option::is_some).await.map(|end| *end) {
        Ok(Some(end)) => end,
        Ok(None) | Err(_) => SessionEnd::Failed,
    }
}

impl Drop for SessionSender {
    fn drop(&mut self) {
        self.link.disconnect();
    }
}

impl Drop for SessionReceiver {
    fn drop(&mut self) {
        self.link.disconnect();
    }
}
