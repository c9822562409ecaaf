//! One worker stream to one node, from the handshake until it closes.

use std::time::Duration;

use muster_proto::v1;
use muster_proto::v1::work_request::Frame as Request;
use muster_proto::v1::work_response::Frame as Response;
use muster_proto::v1::worker_service_client::WorkerServiceClient;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use super::pulse::{Pulse, Silence};
use super::transitions::session::Event;
use crate::client::Client;
use crate::connection::rpc::MESSAGE_MAX;
use crate::error::{Attempt, Reason, is_from_cluster, local, no_response};

/// The longest interval between two frames, which keeps proxies from closing a quiet stream.
const HEARTBEAT_INTERVAL_MAX: Duration = Duration::from_secs(15);

/// A worker's open stream to one node, over which it receives jobs and reports their outcomes.
pub(super) struct Stream {
    pub(super) address: String,
    /// The time by which the worker must send its next frame.
    pub(super) heartbeat_at: Instant,
    /// True once the node has been asked to send no more jobs.
    pub(super) quiet_sent: bool,
    pub(super) welcome: v1::WorkerWelcome,
    pub(super) ttl: Duration,
    outgoing: mpsc::Sender<v1::WorkRequest>,
    incoming: Streaming<v1::WorkResponse>,
    pub(super) pulse: Pulse,
}

/// An event on a worker's stream to its node.
pub(super) enum StreamEvent {
    Opened(Box<Stream>),
    NotOpened(Box<OpenFailure>),
    /// The node sent a message with new jobs, acknowledgements or stop requests.
    Frame(v1::NodeFrame),
    /// A resumable session has shown no sign of life for half of its TTL.
    Silent,
    /// The stream has closed or timed out, with this consequence for its session.
    Ended(Event),
}

/// The reason why a worker could not open a session on the node at `address`.
pub(super) struct OpenFailure {
    pub(super) address: String,
    pub(super) attempt: Attempt,
}

/// Opens a worker session on the leader, or on another node if the leader is unknown or is being avoided. `delay`
/// replaces the client's backoff, and `limit` is the timeout of each step.
#[expect(clippy::result_large_err, reason = "it is called once per connection")]
pub(super) async fn open(
    client: Client,
    hello: v1::WorkerHello,
    delay: Option<Duration>,
    limit: Option<Duration>,
) -> Result<Stream, OpenFailure> {
    let members = client.members();
    let pick = members.pick();
    tokio::time::sleep(delay.unwrap_or(pick.wait)).await;
    let first = pick.address;
    let status = connect_within(limit, &first, members.refresh(&first)).await;
    status.map_err(|attempt| OpenFailure {
        address: first.clone(),
        attempt,
    })?;
    let address = members.pick().address;
    let failure = |attempt| OpenFailure {
        address: address.clone(),
        attempt,
    };
    let channel = connect_within(limit, &address, members.channel(&address))
        .await
        .map_err(failure)?;
    // The channel holds one frame, so attempts that finish while it is queued are batched into the next frame.
    let (outgoing, frames) = mpsc::channel(1);
    let ttl = hello
        .session_ttl
        .and_then(|ttl| ttl.try_into().ok())
        .unwrap_or(Duration::from_secs(10));
    let greeting = v1::WorkRequest {
        frame: Some(Request::Hello(hello)),
    };
    let limit = limit.unwrap_or(members.timing().attempt);
    let started = Instant::now();
    let opening = async {
        if outgoing.send(greeting).await.is_err() {
            return Err(Status::unavailable("the stream ended"));
        }
        let request = client.caller().request(ReceiverStream::new(frames));
        let mut service = WorkerServiceClient::new(channel.clone()).max_decoding_message_size(MESSAGE_MAX);
        let mut incoming = service.work(request).await?.into_inner();
        let welcome = incoming.message().await?;
        Ok((incoming, welcome))
    };
    let (incoming, welcome) = match tokio::time::timeout(limit, opening).await {
        Ok(Ok(opened)) => opened,
        Ok(Err(status)) => return Err(failure(retry_if_session_closed(Attempt::from_status(&status)))),
        Err(_) => return Err(failure(Attempt::Unanswered(no_response(limit, &address)))),
    };
    let Some(Response::Welcome(welcome)) = welcome.and_then(|response| response.frame) else {
        let reason = local(tonic::Code::Internal, "BAD_ANSWER", "expected a welcome frame");
        return Err(failure(Attempt::Unanswered(reason)));
    };
    let ttl = welcome.session_ttl.and_then(|ttl| ttl.try_into().ok()).unwrap_or(ttl);
    members.mark_responsive(&address);
    let is_resumable = !welcome.resume_token.is_empty();
    Ok(Stream {
        heartbeat_at: Instant::now() + heartbeat_interval(ttl),
        quiet_sent: false,
        pulse: Pulse::new(members.clone(), address.clone(), channel, ttl, started, is_resumable),
        welcome,
        address,
        ttl,
        outgoing,
        incoming,
    })
}

/// Runs a step that connects to a node. The step has a timeout of its own, which `limit` shortens.
async fn connect_within<T>(
    limit: Option<Duration>,
    address: &str,
    step: impl Future<Output = Result<T, Reason>>,
) -> Result<T, Attempt> {
    let limit = limit.unwrap_or(Duration::MAX);
    match tokio::time::timeout(limit, step).await {
        Ok(result) => result.map_err(Attempt::not_sent),
        Err(_) => Err(Attempt::Unanswered(no_response(limit, address))),
    }
}

fn heartbeat_interval(ttl: Duration) -> Duration {
    (ttl / 3).min(HEARTBEAT_INTERVAL_MAX)
}

/// Makes `SESSION_CLOSED` retryable. If the handshake is slow, the cluster may close the session, because it lost the
/// node or the session expired, before the worker receives the welcome. This is not a rejection of the worker, so it
/// can open another session.
fn retry_if_session_closed(attempt: Attempt) -> Attempt {
    match attempt {
        Attempt::Rejected(reason) if reason.reason == "SESSION_CLOSED" => Attempt::Retry(reason),
        attempt => attempt,
    }
}

impl Stream {
    /// Waits for the node's next message or for the session to close. If the session is resumable or `busy` with
    /// leases, it is treated as closed once the node has been silent for the session's TTL. Cancel-safe.
    pub(super) async fn next(&mut self, busy: bool) -> StreamEvent {
        loop {
            tokio::select! {
                biased;
                message = self.incoming.message() => match message {
                    Ok(Some(response)) => {
                        self.pulse.record_alive(Instant::now());
                        if let Some(Response::Work(frame)) = response.frame {
                            return StreamEvent::Frame(frame);
                        }
                    }
                    Ok(None) => return StreamEvent::Ended(self.end_event()),
                    // The node itself reported that the session is closed, so its leases are no longer valid.
                    Err(status) if is_from_cluster(&status) && !self.is_resumable() => {
                        tracing::debug!(address = self.address, %status, "worker session closed by its node");
                        return StreamEvent::Ended(Event::Expire);
                    }
                    Err(status) => {
                        tracing::debug!(address = self.address, %status, "worker stream broken");
                        return StreamEvent::Ended(self.end_event());
                    }
                },
                silence = self.pulse.silence(), if busy || self.is_resumable() => return match silence {
                    Silence::HalfTtl => StreamEvent::Silent,
                    Silence::WholeTtl => StreamEvent::Ended(Event::Expire),
                },
            }
        }
    }

    pub(super) fn is_resumable(&self) -> bool {
        !self.welcome.resume_token.is_empty()
    }

    /// Returns the event that the end of this stream causes in its session.
    pub(super) fn end_event(&self) -> Event {
        if self.is_resumable() {
            Event::Interrupt
        } else {
            Event::Disconnect
        }
    }

    pub(super) fn heartbeat_interval(&self) -> Duration {
        heartbeat_interval(self.ttl)
    }

    pub(super) fn record_sent(&mut self, quiet: bool) {
        self.heartbeat_at = Instant::now() + self.heartbeat_interval();
        self.quiet_sent = quiet;
    }

    /// Sends a frame that asks for no jobs. Returns false if an earlier frame is still queued, which then serves as the
    /// heartbeat.
    pub(super) fn try_send_quiet(&mut self, bye: bool) -> bool {
        let frame = v1::WorkerFrame {
            quiet: true,
            bye,
            ..v1::WorkerFrame::default()
        };
        let is_sent = self.outgoing.try_send(work(frame)).is_ok();
        if is_sent {
            self.record_sent(true);
        }
        is_sent
    }

    /// Returns the time at which the worker must assume that this session's leases have expired, unless the node shows
    /// that it is alive.
    pub(super) fn leases_until(&self) -> Instant {
        self.pulse.leases_until()
    }

    /// Returns the sender for the worker's messages to the node. It has capacity once the transport has taken the
    /// previous message.
    pub(super) fn outgoing(&self) -> mpsc::Sender<v1::WorkRequest> {
        self.outgoing.clone()
    }
}

pub(super) fn work(frame: v1::WorkerFrame) -> v1::WorkRequest {
    v1::WorkRequest {
        frame: Some(Request::Work(frame)),
    }
}
