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

use super::pulse::Pulse;
use crate::client::Client;
use crate::connection::rpc::MESSAGE_MAX;
use crate::error::{Attempt, is_of_cluster, local, silent};

/// An open session.
pub(super) struct Session {
    pub(super) address: String,
    pub(super) ttl: Duration,
    outgoing: mpsc::Sender<v1::WorkRequest>,
    incoming: Streaming<v1::WorkResponse>,
    pulse: Pulse,
}

/// What comes of a session.
#[derive(Debug)]
pub(super) enum SessionEvent {
    /// The node said something.
    Frame(v1::NodeFrame),
    /// The session is over. What it got may go on until then at most.
    Over { leases_until: Instant },
}

/// Why no session could be opened.
pub(super) struct OpenFailure {
    pub(super) address: String,
    pub(super) attempt: Attempt,
}

/// Opens a session on the node that the client would ask next. Every step has a time limit.
pub(super) async fn open(client: Client, hello: v1::WorkerHello) -> Result<Session, OpenFailure> {
    let members = client.members();
    let pick = members.pick();
    tokio::time::sleep(pick.wait).await;
    let first = pick.address;
    if let Err(reason) = members.refresh(&first).await {
        return Err(OpenFailure {
            address: first,
            attempt: Attempt::unheard(reason),
        });
    }
    let address = members.pick().address;
    let failure = |attempt| OpenFailure {
        address: address.clone(),
        attempt,
    };
    let channel = members
        .channel(&address)
        .await
        .map_err(|reason| failure(Attempt::unheard(reason)))?;
    // One frame in the channel: what ends while it waits forms the next one.
    let (outgoing, frames) = mpsc::channel(1);
    let ttl = hello
        .session_ttl
        .and_then(|ttl| ttl.try_into().ok())
        .unwrap_or(Duration::from_secs(10));
    let greeting = v1::WorkRequest {
        frame: Some(Request::Hello(hello)),
    };
    let limit = members.timing().attempt;
    let begun = Instant::now();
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
        Ok(Err(status)) => return Err(failure(unopened(Attempt::from_status(&status)))),
        Err(_) => return Err(failure(Attempt::Unanswered(silent(limit, &address)))),
    };
    let Some(Response::Welcome(welcome)) = welcome.and_then(|response| response.frame) else {
        let reason = local(tonic::Code::Internal, "BAD_ANSWER", "expected a welcome frame");
        return Err(failure(Attempt::Unanswered(reason)));
    };
    let ttl = welcome.session_ttl.and_then(|ttl| ttl.try_into().ok()).unwrap_or(ttl);
    members.answered(&address);
    Ok(Session {
        pulse: Pulse::new(members.clone(), address.clone(), channel, ttl, begun),
        address,
        ttl,
        outgoing,
        incoming,
    })
}

/// A session whose opening took long can be over before the worker hears of it: given up with its node, or forgotten by
/// the cluster. That says nothing against the worker; another session may be opened.
fn unopened(attempt: Attempt) -> Attempt {
    match attempt {
        Attempt::Refused(reason) if reason.reason == "SESSION_CLOSED" => Attempt::Retry(reason),
        attempt => attempt,
    }
}

impl Session {
    /// What comes next. While the worker is `busy` with jobs of the session, it also looks after their leases: it ends the session
    /// when they must be taken for lost. Cancel-safe.
    pub(super) async fn next(&mut self, busy: bool) -> SessionEvent {
        loop {
            tokio::select! {
                biased;
                message = self.incoming.message() => match message {
                    Ok(Some(response)) => {
                        self.pulse.heard();
                        if let Some(Response::Work(frame)) = response.frame {
                            return SessionEvent::Frame(frame);
                        }
                    }
                    Ok(None) => return self.over(),
                    // The node's own word that the session is over: its leases are as well.
                    Err(status) if is_of_cluster(&status) => {
                        tracing::debug!(address = self.address, %status, "worker session closed by its node");
                        return SessionEvent::Over { leases_until: Instant::now() };
                    }
                    Err(status) => {
                        tracing::debug!(address = self.address, %status, "worker stream broken");
                        return self.over();
                    }
                },
                () = self.pulse.lost(), if busy => return self.over(),
            }
        }
    }

    /// The node did not say that the session is over, so the leases stand for as long as its silence may last.
    fn over(&self) -> SessionEvent {
        SessionEvent::Over {
            leases_until: self.leases_until(),
        }
    }

    /// Until when its leases stand without a further sign of life.
    pub(super) fn leases_until(&self) -> Instant {
        self.pulse.leases_until()
    }

    /// Where to put frames. Room for one means that the one before is on its way.
    pub(super) fn outgoing(&self) -> mpsc::Sender<v1::WorkRequest> {
        self.outgoing.clone()
    }
}

pub(super) fn work(frame: v1::WorkerFrame) -> v1::WorkRequest {
    v1::WorkRequest {
        frame: Some(Request::Work(frame)),
    }
}
