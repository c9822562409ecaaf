//! A worker stream that uses the raw protocol.

use std::time::Duration;

use muster_client::JobId;
use muster_proto::v1;
use muster_proto::v1::attempt_report::Outcome;
use muster_proto::v1::work_request::Frame as Request;
use muster_proto::v1::work_response::Frame as Response;
use muster_proto::v1::worker_service_client::WorkerServiceClient;
use muster_sim::history::{How, Id};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::MetadataValue;
use tonic::{Status, Streaming};

use super::TTL;
use super::handler::{Attempt, KINDS, SNOOZE};
use crate::chaos::load::{API, id};

/// The timeout for opening a session.
const OPEN_TIMEOUT: Duration = Duration::from_secs(3);

/// A worker's open gRPC stream to a node, used without the client library.
pub(super) struct Session {
    outgoing: mpsc::Sender<v1::WorkRequest>,
    incoming: Streaming<v1::WorkResponse>,
}

impl Session {
    /// Opens a session for all tenants and kinds on the node at `address`. With `resume`, the worker keeps its
    /// leases when it reconnects, and the token of the welcome is stored there.
    pub(super) async fn open(address: &str, name: &str, resume: Option<&mut v1::WorkerResume>) -> Result<Self, Status> {
        let opening = async {
            let service = WorkerServiceClient::connect(address.to_owned()).await;
            let service = service.map_err(|error| Status::unavailable(error.to_string()))?;
            let mut service = service.max_decoding_message_size(64 << 20);
            let (outgoing, frames) = mpsc::channel(64);
            let hello = v1::WorkerHello {
                name: name.to_owned(),
                tenants: vec!["*".into()],
                kinds: KINDS.map(kind).to_vec(),
                session_ttl: TTL.try_into().ok(),
                reconnect_grace: resume.as_ref().and(TTL.try_into().ok()),
                resume: resume.as_deref().filter(|resume| !resume.token.is_empty()).cloned(),
                ..v1::WorkerHello::default()
            };
            let hello = v1::WorkRequest {
                frame: Some(Request::Hello(hello)),
            };
            let _ = outgoing.send(hello).await;
            let mut request = tonic::Request::new(ReceiverStream::new(frames));
            request
                .metadata_mut()
                .insert("muster-tenant", MetadataValue::from_static("heavy"));
            let mut incoming = service.work(request).await?.into_inner();
            let first = incoming.message().await?.and_then(|response| response.frame);
            if let (Some(resume), Some(Response::Welcome(welcome))) = (resume, first) {
                resume.token = welcome.resume_token;
            }
            Ok(Self { outgoing, incoming })
        };
        let opened = tokio::time::timeout(OPEN_TIMEOUT, opening).await;
        opened.unwrap_or_else(|_| Err(Status::deadline_exceeded("no session")))
    }

    /// Sends a frame. Returns `false` if the stream is closed or its buffer is full.
    pub(super) fn send(&self, frame: v1::WorkerFrame) -> bool {
        let frame = v1::WorkRequest {
            frame: Some(Request::Work(frame)),
        };
        self.outgoing.try_send(frame).is_ok()
    }

    /// Returns the node's next message with jobs, acknowledgements or stop requests, or `None` if the stream is closed.
    /// This method is cancel-safe.
    pub(super) async fn next(&mut self) -> Option<v1::NodeFrame> {
        loop {
            match self.incoming.message().await {
                Ok(Some(response)) => {
                    if let Some(Response::Work(frame)) = response.frame {
                        return Some(frame);
                    }
                }
                Ok(None) | Err(_) => return None,
            }
        }
    }
}

fn kind(kind: &str) -> v1::WorkerKind {
    v1::WorkerKind {
        kind: kind.to_owned(),
        ..v1::WorkerKind::default()
    }
}

/// Converts a job that a node delivered to the attempt that the test handler runs. Returns `None` if the job id is
/// invalid.
pub(super) fn attempt(leased: &v1::LeasedJob) -> Option<Attempt> {
    let job: JobId = leased.id.parse().ok()?;
    let payload = leased.payload.as_ref().map_or(&[][..], |payload| &payload.data[..]);
    Some(Attempt {
        job: id(job),
        fence: leased.fence,
        number: leased.attempt,
        kind: leased.kind.clone(),
        argument: Attempt::argument(payload),
    })
}

/// Builds the report for an attempt with the given outcome.
pub(super) fn report(job: Id, fence: u64, how: How) -> v1::AttemptReport {
    let failed = |not_retryable, after: u64| {
        Outcome::Failed(v1::Failed {
            error: Some(v1::JobError {
                class: "Planned".into(),
                message: "as planned".into(),
                details: String::new(),
            }),
            not_retryable,
            retry_after: (after > 0)
                .then(|| Duration::from_millis(after).try_into().ok())
                .flatten(),
            ..v1::Failed::default()
        })
    };
    let outcome = match how {
        How::Succeeded => Outcome::Succeeded(v1::Succeeded::default()),
        How::Failed { retry_after_ms } => failed(false, retry_after_ms),
        How::FailedForGood => failed(true, 0),
        How::Snoozed => Outcome::Snoozed(v1::Snoozed {
            delay: SNOOZE.try_into().ok(),
            error: None,
        }),
        How::Throttled => Outcome::Throttled(v1::Throttled {
            key: API.into(),
            retry_after: SNOOZE.try_into().ok(),
            error: None,
        }),
        How::Preempted => Outcome::Preempted(v1::Preempted {}),
        How::Cancelled | How::TimedOut | How::Crashed => Outcome::Cancelled(v1::AttemptCancelled {}),
        How::Suspended => unreachable!("only the client library suspends jobs"),
    };
    v1::AttemptReport {
        job_id: job.to_string(),
        fence,
        outcome: Some(outcome),
    }
}
