//! Discards the rest of an HTTP/1 request that was rejected before its body had arrived.
//!
//! Most clients send the whole body before they read the response. If the node closed the connection instead, they
//! would see a broken pipe, and could not tell that the call had no effect or when to retry it.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use http_body::{Body as HttpBody, Frame, SizeHint};
use http_body_util::{BodyExt, Limited};
use tokio::runtime::Handle;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::{Request, Version, header};
use tower::util::MapRequestLayer;

/// The number of bytes and the time after which the node stops discarding a body, and closes the connection.
const DISCARD_BYTES_MAX: usize = 64 << 20;
const DISCARD_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) type DiscardLayer = MapRequestLayer<fn(Request<Body>) -> Request<Body>>;

/// Returns the layer that makes a request's body discard its remaining bytes when it is dropped.
pub(super) fn layer() -> DiscardLayer {
    MapRequestLayer::new(discard_on_drop)
}

fn discard_on_drop(request: Request<Body>) -> Request<Body> {
    // HTTP/2 resets only the stream, and a client that sends `Expect` waits for a response before it sends the body.
    if request.version() > Version::HTTP_11 || request.headers().contains_key(header::EXPECT) {
        return request;
    }
    request.map(|body| Body::new(DiscardOnDrop(body)))
}

struct DiscardOnDrop(Body);

impl HttpBody for DiscardOnDrop {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        Pin::new(&mut self.0).poll_frame(cx)
    }

    fn is_end_stream(&self) -> bool {
        self.0.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.0.size_hint()
    }
}

impl Drop for DiscardOnDrop {
    fn drop(&mut self) {
        if !self.0.is_end_stream()
            && let Ok(runtime) = Handle::try_current()
        {
            let mut rest = Limited::new(std::mem::take(&mut self.0), DISCARD_BYTES_MAX);
            let discard = async move { while let Some(Ok(_)) = rest.frame().await {} };
            runtime.spawn(tokio::time::timeout(DISCARD_TIMEOUT, discard));
        }
    }
}
