//! Limits the memory held by partially received requests, so that many concurrent large calls cannot exhaust memory
//! before they are decoded and checked.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use http_body::{Body as HttpBody, Frame, SizeHint};
use muster_core::{DEFAULT_TENANT, Name};
use muster_service::{Access, Error, Permit, Permits, count_overload_rejections};
use tokio::time::Sleep;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::{Service, http};

use crate::server::status::to_status;

/// The methods outside `JobService` whose requests carry jobs, job templates or the payload of new jobs.
const METHODS_WITH_JOBS: [&str; 10] = [
    "CopyJob",
    "CreateSchedule",
    "ExtendBatch",
    "OpenBatch",
    "PreviewSchedule",
    "PublishEvent",
    "RunWorkflow",
    "SetEventRule",
    "StoreRecords",
    "UpdateSchedule",
];

/// Returns whether the requests of the RPC at `path` count against the limit. Cancellations and `WorkerService` are
/// exempt, because they relieve an overloaded node.
pub(super) fn is_metered(path: &str) -> bool {
    match path.rsplit_once('/') {
        Some(("/muster.v1.JobService", method)) => !matches!(method, "CancelJob" | "CancelJobs"),
        Some((_, method)) => METHODS_WITH_JOBS.contains(&method),
        None => false,
    }
}

/// A service whose requests must hold permits for their size while they are being received, if [`is_metered`] selects them.
#[derive(Clone)]
pub(crate) struct Metered<S> {
    service: S,
    permits: Permits,
    receive_timeout: Duration,
}

impl<S> Metered<S> {
    /// Wraps a service. `receive_timeout` limits the time to receive one message, regardless of the client's deadline.
    pub(crate) fn new(service: S, permits: Permits, receive_timeout: Duration) -> Self {
        Self {
            service,
            permits,
            receive_timeout,
        }
    }
}

impl<S: Service<http::Request<Body>>> Service<http::Request<Body>> for Metered<S> {
    type Response = S::Response;
    type Error = S::Error;
    type Future = S::Future;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.service.poll_ready(context)
    }

    fn call(&mut self, request: http::Request<Body>) -> S::Future {
        if !is_metered(request.uri().path()) {
            return self.service.call(request);
        }
        let (permits, receive_timeout) = (self.permits.clone(), self.receive_timeout);
        let access = request.extensions().get::<Access>();
        let tenant = access.map_or_else(|| DEFAULT_TENANT.into(), |access| access.tenant().clone());
        self.service.call(request.map(|body| {
            Body::new(MeteredBody {
                body,
                permits,
                tenant,
                receive_timeout,
                messages: MessageBoundaries::default(),
                partial: None,
            })
        }))
    }
}

/// A request body that holds a memory permit for each gRPC message until the message has fully arrived.
struct MeteredBody {
    body: Body,
    permits: Permits,
    tenant: Name,
    receive_timeout: Duration,
    messages: MessageBoundaries,
    /// The message that has been partially received, if any.
    partial: Option<PartialMessage>,
}

/// The memory permit and deadline of a partially received gRPC message. The deadline prevents a stalled client from
/// locking out other clients.
struct PartialMessage {
    _permit: Permit,
    /// The timer for receiving the rest of the message. It starts when this node first waits for the client, because
    /// the client cannot send while the node is not reading.
    end: Option<Pin<Box<Sleep>>>,
}

impl HttpBody for MeteredBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let this = self.get_mut();
        let Poll::Ready(frame) = Pin::new(&mut this.body).poll_frame(context) else {
            if let Some(started) = &mut this.partial {
                let receive_timeout = this.receive_timeout;
                let end = started
                    .end
                    .get_or_insert_with(|| Box::pin(tokio::time::sleep(receive_timeout)));
                if end.as_mut().poll(context).is_ready() {
                    this.partial = None;
                    let late = Error::DeadlinePassed("timed out receiving a message");
                    return Poll::Ready(Some(Err(to_status(late))));
                }
            }
            return Poll::Pending;
        };
        if let Some(Ok(frame)) = &frame
            && let Some(data) = frame.data_ref()
        {
            if this.messages.advance(data) {
                this.partial = None;
            }
            if let Some(size) = this.messages.partial_size()
                && this.partial.is_none()
            {
                match this.permits.enter_with_jobs(&this.tenant, size) {
                    Ok(permit) => {
                        this.partial = Some(PartialMessage {
                            _permit: permit,
                            end: None,
                        });
                    }
                    Err(error) => {
                        count_overload_rejections("arriving", 1);
                        return Poll::Ready(Some(Err(to_status(error))));
                    }
                }
            }
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// The length of the header before each gRPC message: a flag byte and the message length.
const HEADER: usize = 5;

/// Tracks where each gRPC message starts and ends in a stream of bytes.
#[derive(Default)]
struct MessageBoundaries {
    header: [u8; HEADER],
    /// The number of bytes received of the current gRPC message's header.
    header_received: usize,
    /// The length of the current message, and the number of its bytes that have not arrived yet.
    size: usize,
    missing: usize,
}

impl MessageBoundaries {
    /// Consumes the next bytes of the stream. Returns `true` if they complete at least one gRPC message.
    fn advance(&mut self, mut bytes: &[u8]) -> bool {
        let mut ended = false;
        while !bytes.is_empty() {
            if self.header_received < HEADER {
                let (header, rest) = bytes.split_at(bytes.len().min(HEADER - self.header_received));
                self.header[self.header_received..self.header_received + header.len()].copy_from_slice(header);
                self.header_received += header.len();
                bytes = rest;
                if self.header_received < HEADER {
                    break;
                }
                let [_, length @ ..] = self.header;
                self.size = u32::from_be_bytes(length) as usize;
                self.missing = self.size;
            }
            let here = bytes.len().min(self.missing);
            bytes = &bytes[here..];
            self.missing -= here;
            if self.missing == 0 {
                self.header_received = 0;
                ended = true;
            }
        }
        ended
    }

    /// Returns the size of the partially received message, once its header is complete.
    fn partial_size(&self) -> Option<usize> {
        (self.header_received == HEADER).then_some(self.size)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures::StreamExt;
    use futures::stream::BoxStream;
    use prost_reflect::{DescriptorPool, Kind, MessageDescriptor};
    use tonic_types::StatusExt;

    use super::*;

    const RECEIVE_TIMEOUT: Duration = Duration::from_secs(30);

    fn message(size: u32) -> Vec<u8> {
        let mut bytes = vec![0];
        bytes.extend(size.to_be_bytes());
        bytes.extend(vec![7; size as usize]);
        bytes
    }

    /// Returns whether a message can contain a `JobSpec` within `depth` levels of nesting.
    fn carries_jobs(message: &MessageDescriptor, depth: u32) -> bool {
        message.name() == "JobSpec"
            || (depth > 0
                && message
                    .fields()
                    .any(|field| matches!(field.kind(), Kind::Message(inner) if carries_jobs(&inner, depth - 1))))
    }

    #[test]
    fn every_rpc_that_carries_jobs_is_metered_except_those_of_workers() {
        let pool = DescriptorPool::decode(muster_proto::BARE_DESCRIPTORS).expect("descriptors");
        for service in pool.services().filter(|service| service.package_name() == "muster.v1") {
            for method in service.methods() {
                let path = format!("/{}/{}", service.full_name(), method.name());
                if service.name() == "WorkerService" || method.name().starts_with("Cancel") {
                    assert!(!is_metered(&path), "{path} must be exempt");
                } else if carries_jobs(&method.input(), 5) {
                    assert!(is_metered(&path), "add {path} to METHODS_WITH_JOBS");
                }
            }
        }
    }

    #[test]
    fn message_boundaries_are_found_regardless_of_chunking() {
        let bytes = [message(3), message(0), message(300)].concat();
        for cut in 1..bytes.len() {
            let mut messages = MessageBoundaries::default();
            let mut ends = 0;
            for part in bytes.chunks(cut) {
                let (before, ended) = (messages.partial_size(), messages.advance(part));
                assert!(
                    ended || before.is_none() || before == messages.partial_size(),
                    "cut after {cut}"
                );
                ends += u32::from(ended);
            }
            assert!(
                messages.partial_size().is_none() && (1..=3).contains(&ends),
                "cut after {cut}"
            );
        }
        let mut messages = MessageBoundaries::default();
        assert!(messages.advance(&bytes[..20]));
        assert_eq!(messages.partial_size(), Some(300));
        assert!(!messages.advance(&bytes[20..30]));
        assert!(messages.advance(&bytes[30..]));
    }

    fn tenant() -> Name {
        Name::from("acme")
    }

    /// Returns a body that yields these parts and then stalls forever.
    fn metered_body(parts: Vec<Vec<u8>>, permits: &Permits) -> MeteredBody {
        let frames = parts.into_iter().map(|part| Ok(Frame::data(Bytes::from(part))));
        MeteredBody {
            body: Body::new(Parts(
                futures::stream::iter(frames).chain(futures::stream::pending()).boxed(),
            )),
            permits: permits.clone(),
            tenant: tenant(),
            receive_timeout: RECEIVE_TIMEOUT,
            messages: MessageBoundaries::default(),
            partial: None,
        }
    }

    struct Parts(BoxStream<'static, Result<Frame<Bytes>, Status>>);

    impl HttpBody for Parts {
        type Data = Bytes;
        type Error = Status;

        fn poll_frame(
            mut self: Pin<&mut Self>,
            context: &mut Context<'_>,
        ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
            self.0.poll_next_unpin(context)
        }
    }

    async fn next(body: &mut MeteredBody) -> Option<Result<Frame<Bytes>, Status>> {
        std::future::poll_fn(|context| Pin::new(&mut *body).poll_frame(context)).await
    }

    #[tokio::test]
    async fn partial_messages_are_limited_and_complete_ones_release_permits() {
        let permits = Permits::new("bytes of calls that arrive", 100, Duration::from_millis(100));
        let whole = message(60);
        let halves = || vec![whole[..30].to_vec(), whole[30..].to_vec()];
        let (mut first, mut second) = (metered_body(halves(), &permits), metered_body(halves(), &permits));
        assert!(matches!(next(&mut first).await, Some(Ok(_))));
        let Some(Err(status)) = next(&mut second).await else {
            panic!("120 bytes are under way");
        };
        let details = status.get_error_details();
        assert_eq!(details.error_info().expect("facts").reason, "OVERLOADED");
        assert!(details.retry_info().is_some());
        assert!(matches!(next(&mut first).await, Some(Ok(_))));
        // The first message is complete, although its body has not been dropped.
        let mut third = metered_body(halves(), &permits);
        assert!(matches!(next(&mut third).await, Some(Ok(_))));
        drop(third);
        assert!(
            permits.enter_with_jobs(&tenant(), 100).is_ok(),
            "nothing is left behind"
        );
    }

    #[tokio::test]
    async fn stalled_client_times_out_and_releases_its_permit() {
        let permits = Permits::new("bytes of calls that arrive", 100, Duration::from_millis(100));
        let receive_timeout = Duration::from_millis(50);
        let mut body = MeteredBody {
            receive_timeout,
            ..metered_body(vec![message(60)[..30].to_vec()], &permits)
        };
        assert!(matches!(next(&mut body).await, Some(Ok(_))));
        assert!(permits.enter_with_jobs(&tenant(), 60).is_err());
        let started = tokio::time::Instant::now();
        let Some(Err(status)) = next(&mut body).await else {
            panic!("nothing more comes");
        };
        assert!(started.elapsed() >= receive_timeout);
        let details = status.get_error_details();
        assert_eq!(details.error_info().expect("facts").reason, "DEADLINE_PASSED");
        assert!(permits.enter_with_jobs(&tenant(), 100).is_ok());
    }
}
