//! Adds a machine-readable reason to the errors with which the gRPC library rejects requests before they reach a
//! handler, so that clients can distinguish these errors from those of a proxy.

use std::task::{Context, Poll};

use futures::TryFutureExt;
use futures::future::MapOk;
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::{Code, Status};

use crate::server::status::with_reason;

/// Wraps a gRPC service so that the errors that the gRPC library generates also have a machine-readable reason.
#[derive(Clone)]
pub(crate) struct WithReasons<S>(pub(crate) S);

type HttpResponse = http::Response<Body>;

impl<S: Service<http::Request<Body>, Response = HttpResponse>> Service<http::Request<Body>> for WithReasons<S> {
    type Response = HttpResponse;
    type Error = S::Error;
    type Future = MapOk<S::Future, fn(HttpResponse) -> HttpResponse>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.0.poll_ready(context)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        self.0
            .call(request)
            .map_ok(add_reason as fn(HttpResponse) -> HttpResponse)
    }
}

fn add_reason(response: HttpResponse) -> HttpResponse {
    // The headers contain a status only if the response has no messages.
    match Status::from_header_map(response.headers()) {
        Some(status) if status.code() != Code::Ok && status.details().is_empty() => with_reason(status).into_http(),
        _ => response,
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use http_body::Frame;
    use muster_proto::v1;
    use muster_proto::v1::kind_service_server::{KindService, KindServiceServer};
    use muster_service::{Error, MESSAGE_BYTES_MAX};
    use tonic::{Request, Response};
    use tonic_types::StatusExt;

    use super::*;
    use crate::server::status::to_status;

    struct StubService;

    #[tonic::async_trait]
    impl KindService for StubService {
        async fn list_kinds(
            &self,
            _: Request<v1::ListKindsRequest>,
        ) -> Result<Response<v1::ListKindsResponse>, Status> {
            Ok(Response::new(v1::ListKindsResponse::default()))
        }
        async fn pause_kind(
            &self,
            _: Request<v1::PauseKindRequest>,
        ) -> Result<Response<v1::PauseKindResponse>, Status> {
            Err(to_status(Error::Stopping))
        }
        async fn resume_kind(
            &self,
            _: Request<v1::ResumeKindRequest>,
        ) -> Result<Response<v1::ResumeKindResponse>, Status> {
            Err(Status::not_found("as it is"))
        }
        async fn get_kind(&self, _: Request<v1::GetKindRequest>) -> Result<Response<v1::GetKindResponse>, Status> {
            Err(to_status(Error::Stopping))
        }
        async fn set_kind_defaults(
            &self,
            _: Request<v1::SetKindDefaultsRequest>,
        ) -> Result<Response<v1::SetKindDefaultsResponse>, Status> {
            Err(to_status(Error::Stopping))
        }
    }

    /// A request body that consists of a single chunk.
    struct SingleChunkBody(Option<Bytes>);

    impl http_body::Body for SingleChunkBody {
        type Data = Bytes;
        type Error = Status;

        fn poll_frame(
            mut self: std::pin::Pin<&mut Self>,
            _: &mut Context<'_>,
        ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
            Poll::Ready(self.0.take().map(|bytes| Ok(Frame::data(bytes))))
        }
    }

    async fn send(call: &str, body: &[u8]) -> Option<Status> {
        let service = KindServiceServer::new(StubService).max_decoding_message_size(MESSAGE_BYTES_MAX);
        let request = http::Request::builder()
            .uri(format!("http://node/muster.v1.KindService/{call}"))
            .header("content-type", "application/grpc")
            .body(Body::new(SingleChunkBody(Some(Bytes::copy_from_slice(body)))))
            .expect("a request");
        let response = WithReasons(service).call(request).await.expect("an answer");
        Status::from_header_map(response.headers())
    }

    #[tokio::test]
    async fn every_error_has_a_reason() {
        const EMPTY: [u8; 5] = [0; 5];
        let check = async |call, body: &[u8], code, reason: &str, expected_text: &str| {
            let status = send(call, body).await.expect("an error");
            let info = status.get_details_error_info().expect("an ErrorInfo");
            assert_eq!((status.code(), info.reason.as_str()), (code, reason), "{status:?}");
            assert!(status.message().contains(expected_text), "{status:?}");
        };
        assert!(send("ListKinds", &EMPTY).await.is_none(), "done");
        let invalid = Code::InvalidArgument;
        let length = (MESSAGE_BYTES_MAX as u32 + 1).to_be_bytes();
        let large = [&[0], &length[..]].concat();
        let expected_text = "request is 20971521 bytes long; expected at most 20971520 bytes";
        check("ListKinds", &large, invalid, "REQUEST_TOO_LARGE", expected_text).await;
        check(
            "ListKinds",
            &[0, 0, 0, 0, 1, 255],
            invalid,
            "REQUEST_UNREADABLE",
            "could not be decoded",
        )
        .await;
        check(
            "Nothing",
            &EMPTY,
            Code::Unimplemented,
            "CALL_UNSUPPORTED",
            "older program",
        )
        .await;
        check("PauseKind", &EMPTY, Code::Unavailable, "STOPPING", "another node").await;
        let own = send("ResumeKind", &EMPTY).await.expect("an error");
        assert_eq!((own.code(), own.message()), (Code::NotFound, "as it is"));
    }
}
