//! Connects a worker's stream to its session on this node.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::{StreamExt, TryStreamExt};
use http::HeaderMap;
use muster_core::{ReportReply, Right, Timestamp};
use muster_node::{SessionEnd, SessionInput, SessionOutput, SessionReceiver, SessionSender, StopReason};
use muster_proto::v1;
use muster_raft::Raft;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::may_need_level;
use crate::api::{Api, WeakApi};
use crate::bounds::MESSAGE_BYTES_MAX;
use crate::caller::access::Access;
use crate::caller::{CallContext, Frames, ResponseStream};
use crate::errors::{Error, Reason, StreamError, Violation};
use crate::services::workers::children;
use crate::{convert, validate};

/// The maximum number of queued acknowledgements for reports on jobs that the caller may not run.
const FOREIGN_ACKS_MAX: usize = 1_000;
/// How long a worker has to send its hello frame after opening a stream.
const HELLO_TIMEOUT: Duration = Duration::from_secs(10);

impl Api {
    #[expect(clippy::unused_async, reason = "all handlers have the same signature")]
    pub(crate) async fn work(
        &self,
        context: CallContext,
        frames: Frames<v1::WorkRequest>,
    ) -> Result<ResponseStream<v1::WorkResponse>, Error> {
        let CallContext { access, headers } = context;
        let permit = self.streams().enter(&access.tenant)?;
        let caller = access.clone();
        let accepts_large_messages = is_rust_client(&headers);
        let api = self.clone();
        // Send the response headers immediately, because some clients wait for them before sending their first frame.
        let opening = async move {
            match api.open(access, accepts_large_messages, frames).await {
                Ok(opened) => opened,
                Err(error) => futures::stream::iter([Err(error)]).boxed(),
            }
        };
        let responses = futures::stream::once(opening).flatten().inspect(move |_| {
            // Hold the permit until the stream is dropped.
            let _ = &permit;
        });
        Ok(caller.while_authorized(responses))
    }

    async fn open(
        &self,
        access: Access,
        accepts_large_messages: bool,
        mut frames: Frames<v1::WorkRequest>,
    ) -> Result<ResponseStream<v1::WorkResponse>, StreamError> {
        let mut hello = match tokio::time::timeout(HELLO_TIMEOUT, frames.try_next()).await {
            Ok(Ok(Some(v1::WorkRequest {
                frame: Some(v1::work_request::Frame::Hello(hello)),
            }))) => hello,
            Ok(Ok(_)) => {
                return Err(unexpected_frame(
                    "a different type of frame",
                    "a hello as the first frame",
                ));
            }
            Ok(Err(error)) => return Err(error),
            Err(_) => return Err(unexpected_frame("missing", "a hello frame within 10 s")),
        };
        if accepts_large_messages && hello.message_bytes_max == 0 {
            hello.message_bytes_max = MESSAGE_BYTES_MAX as u32;
        }
        let hello = validate::hello(hello, &access.tenant).map_err(Error::from)?;
        let deadline = tokio::time::Instant::now() + self.call_timeout();
        if hello.class.tenants.is_empty() {
            access.check_all(Right::Work)?;
        }
        for name in &hello.class.tenants {
            access.check(Right::Work, name)?;
            self.tenant_id(name, deadline).await?;
        }
        let token = hello.reconnect.as_ref().map(|reconnect| reconnect.token.to_vec());
        let session = self.node().open_session(hello).await.map_err(Error::from)?;
        session.announce_renewals();
        let welcome = v1::WorkerWelcome {
            session_id: convert::session_id(session.id.0),
            node_id: self.raft().node(),
            session_ttl: Some(convert::duration(session.ttl())),
            resume_token: token.unwrap_or_default().into(),
            resumed: session.resumed,
        };
        let (sender, receiver) = session.split();
        let failure = Arc::new(OnceLock::new());
        let (foreign_ack_sender, foreign_acks) = mpsc::channel(FOREIGN_ACKS_MAX);
        // Each worker has one reader task, which exits when either the request stream or the session ends.
        tokio::spawn(read(
            self.downgrade(),
            frames,
            sender,
            Arc::clone(&failure),
            access,
            foreign_ack_sender,
        ));
        let first = v1::WorkResponse {
            frame: Some(v1::work_response::Frame::Welcome(welcome)),
        };
        Ok(futures::stream::iter([Ok(first)])
            .chain(futures::stream::select(
                outputs(self.raft().clone(), receiver, failure),
                ReceiverStream::new(foreign_acks).map(|ack| Ok(ack_response(ack))),
            ))
            .boxed())
    }
}

/// The first error in the worker's request stream.
type Failure = Arc<OnceLock<StreamError>>;

/// Forwards the worker's frames to its session until either ends. Dropping the sender without a `bye` signals to the
/// session that the worker has disappeared.
async fn read(
    api: WeakApi,
    mut frames: Frames<v1::WorkRequest>,
    sender: SessionSender,
    failure: Failure,
    access: Access,
    foreign_ack_sender: mpsc::Sender<v1::ReportAck>,
) {
    loop {
        let frame = tokio::select! {
            frame = frames.try_next() => frame,
            _ = sender.ended() => return,
        };
        let (mut input, children) = match frame {
            Ok(Some(frame)) => match input(frame, &sender) {
                Ok(input) => input,
                Err(error) => {
                    let _ = failure.set(error.into());
                    return;
                }
            },
            // The worker closed its side of the stream without a `bye`.
            Ok(None) => return,
            // The connection was lost, or the frame cannot be decoded.
            Err(error) => {
                let _ = failure.set(error);
                return;
            }
        };
        if input.reports.iter().any(may_need_level) {
            let Some(api) = api.upgrade() else { return };
            api.adapt_reports_to_level(&mut input.reports);
            access.extend_throttles(api.raft(), &mut input.reports);
        }
        if !children.is_empty() {
            let Some(api) = api.upgrade() else { return };
            api.add_all_children(&access, &mut input.reports, children).await;
        }
        for report in access.take_foreign(&mut input.reports) {
            // Drop the acknowledgement if the queue is full. A caller that sends so many reports on jobs that it may
            // not run does not need a response to each.
            let _full =
                foreign_ack_sender.try_send(convert::ack(report.job, report.lease.fence(), ReportReply::LeaseLost));
        }
        access.drop_foreign_notes(&mut input.notes);
        let bye = input.bye;
        if sender.send(input).await.is_err() || bye {
            // Stop reading after a `bye`. The session ends once all reports are durable.
            return;
        }
    }
}

/// Builds a response frame for a worker that contains only `ack`. Used for a report that was not passed to the worker's
/// session.
fn ack_response(ack: v1::ReportAck) -> v1::WorkResponse {
    let frame = v1::NodeFrame {
        acks: vec![ack],
        ..v1::NodeFrame::default()
    };
    v1::WorkResponse {
        frame: Some(v1::work_response::Frame::Work(frame)),
    }
}

/// Converts a worker's frame to the input of its session. Abandoned attempts are stored in the session immediately,
/// because they are not replicated.
fn input(frame: v1::WorkRequest, session: &SessionSender) -> Result<(SessionInput, children::FrameChildren), Error> {
    match frame.frame {
        Some(v1::work_request::Frame::Work(mut work)) => {
            if let Some(abandoned) = &work.abandoned {
                session.set_abandoned(validate::abandoned(abandoned));
            }
            let children = children::take_all(&mut work);
            Ok((validate::frame(work), children))
        }
        Some(v1::work_request::Frame::Hello(_)) => Err(Violation::new(
            Reason::FrameInvalid,
            "frame",
            "a second hello frame",
            "only work frames after the first frame",
        )
        .into()),
        // An unknown frame type from a newer client still counts as a heartbeat.
        None => Ok(Default::default()),
    }
}

/// Returns the stream of frames for the worker, followed by the error that ended the session, if any.
fn outputs(raft: Raft, receiver: SessionReceiver, failure: Failure) -> ResponseStream<v1::WorkResponse> {
    futures::stream::unfold(Some((raft, receiver, failure)), |open| async move {
        let (raft, mut receiver, failure) = open?;
        if let Some(output) = receiver.next().await {
            let frame = v1::WorkResponse {
                frame: Some(v1::work_response::Frame::Work(frame(&output, raft.clock()))),
            };
            return Some((Ok(frame), Some((raft, receiver, failure))));
        }
        if let Some(error) = failure.get() {
            return Some((Err(error.clone()), None));
        }
        let error = match receiver.end() {
            Some(SessionEnd::Bye) => return None,
            Some(SessionEnd::Shutdown) => Error::Stopping,
            Some(SessionEnd::Drained) => Error::Drained,
            Some(SessionEnd::Failed) => Error::NotDone("the session failed on this node; open a new one".to_owned()),
            Some(SessionEnd::Lost | SessionEnd::Disconnected) | None => {
                Error::Refused(muster_core::Refusal::SessionClosed)
            }
        };
        Some((Err(error.into()), None))
    })
    .boxed()
}

/// Converts the jobs, acknowledgements and stop requests from a worker's session to a protobuf frame. `now` is the time
/// on the cluster's clock.
fn frame(output: &SessionOutput, now: Timestamp) -> v1::NodeFrame {
    use v1::stop_attempt::Reason as Why;
    v1::NodeFrame {
        jobs: output.jobs.iter().map(|job| convert::leased(job, now)).collect(),
        acks: output
            .acks
            .iter()
            .map(|ack| convert::ack(ack.job, ack.lease.fence(), ack.reply))
            .collect(),
        stops: output
            .stops
            .iter()
            .map(|stop| v1::StopAttempt {
                job_id: stop.job.to_string(),
                fence: stop.lease.fence(),
                reason: match stop.reason {
                    StopReason::Cancel => Why::Cancel,
                    StopReason::LeaseLost => Why::LeaseLost,
                }
                .into(),
            })
            .collect(),
        go_elsewhere: output.leave,
        drained: output.drained,
    }
}

/// Returns whether the worker uses the Rust client. That client accepts large messages, even in versions that predate
/// `message_bytes_max`.
fn is_rust_client(metadata: &HeaderMap) -> bool {
    let agent = metadata.get("user-agent").and_then(|agent| agent.to_str().ok());
    agent.is_some_and(|agent| agent.contains("tonic/"))
}

fn unexpected_frame(given: &str, allowed: &str) -> StreamError {
    Error::from(Violation::new(Reason::FrameInvalid, "frame", given, allowed)).into()
}
