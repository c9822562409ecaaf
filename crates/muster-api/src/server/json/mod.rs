//! Serves `muster.v1` as JSON over HTTP on the gRPC port, for `curl`, browsers and clients without a gRPC library.
//!
//! It implements the Connect protocol: a call is a POST to a path such as `/muster.v1.JobService/Enqueue`. Each request
//! is translated to gRPC, so both protocols use the same handlers, checks and limits.

mod calls;
mod error_response;
#[cfg(any(test, fuzzing))]
pub(crate) mod fuzz;
mod offload;
mod openapi;
mod parse;
mod payload;
mod request;
mod stream;
#[cfg(test)]
mod tests;
mod unary;

use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::Body;
use futures::future::{BoxFuture, Either};
use muster_service::{Access, ApiOptions, Permits};
use prost_reflect::{DescriptorError, DescriptorPool, MessageDescriptor};
use tonic::Status;
use tonic::codegen::http::{Request, Response, header};
use tower::{Layer, Service, ServiceExt};

use self::calls::{Call, Calls};
use self::request::ResponseFormat;
use crate::server::status::to_status;

/// The path of the OpenAPI description.
const OPENAPI: &str = "/openapi.json";

/// A middleware layer that translates JSON requests to gRPC calls, and their responses back to JSON. Cheap to clone.
#[derive(Clone)]
pub(crate) struct JsonLayer(Arc<JsonGateway>);

struct JsonGateway {
    calls: Calls,
    /// Limits the memory of the requests that may carry new jobs while they are being received and parsed.
    inbound_permits: Permits,
    /// The same limit for all other requests. It is separate, so that a flood of jobs cannot block the cancellations and
    /// reports that relieve it.
    other_permits: Permits,
    /// The timeout for receiving a request.
    receive_timeout: Duration,
    /// Whether browsers are restricted to read-only calls.
    read_only: bool,
    /// Whether to accept unauthenticated requests with any `Host` header, which disables the protection against DNS
    /// rebinding.
    any_host: bool,
}

impl JsonLayer {
    /// Creates the layer that translates JSON requests to gRPC.
    ///
    /// # Errors
    /// Fails if the descriptors built into the binary cannot be decoded, which a test rules out.
    pub(crate) fn new(options: &ApiOptions) -> Result<Self, DescriptorError> {
        Ok(Self(Arc::new(JsonGateway {
            calls: Calls::new()?,
            inbound_permits: Permits::new(
                "bytes of JSON that arrive",
                options.job_bytes_max,
                Duration::from_millis(100),
            ),
            other_permits: Permits::new(
                "bytes of incoming JSON without new jobs",
                options.job_bytes_max,
                Duration::from_millis(100),
            ),
            receive_timeout: options.call_timeout_max,
            read_only: options.dashboard_read_only,
            any_host: options.any_host,
        })))
    }

    /// Returns the request type of the RPC at `path`, or `None` if the RPC is client-streaming or unknown.
    pub(crate) fn request_of(&self, path: &str) -> Option<MessageDescriptor> {
        Some(self.0.calls.get(path)?.input.clone())
    }

    /// Returns the protobuf descriptors of all messages and services of the API.
    pub(crate) fn descriptors(&self) -> &DescriptorPool {
        &self.0.calls.pool
    }

    /// Builds the JSON error response for a rejected request.
    pub(crate) fn error_response(&self, status: &Status) -> Response<Body> {
        error_response::from_status(&self.0.calls, status)
    }
}

impl<S> Layer<S> for JsonLayer {
    type Service = Json<S>;

    fn layer(&self, inner: S) -> Json<S> {
        Json {
            inner,
            gateway: Arc::clone(&self.0),
        }
    }
}

/// A service that accepts both gRPC and JSON requests.
#[derive(Clone)]
pub(crate) struct Json<S> {
    inner: S,
    gateway: Arc<JsonGateway>,
}

/// A gRPC or JSON response.
type HttpResponse = Response<Body>;

impl<S> Service<Request<Body>> for Json<S>
where
    S: Service<Request<Body>, Response = HttpResponse, Error = Infallible> + Clone + Send + 'static,
    S::Future: Send,
{
    type Response = HttpResponse;
    type Error = Infallible;
    type Future = Either<S::Future, BoxFuture<'static, Result<HttpResponse, Infallible>>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        // An authenticated call needs no `Host` check, because a page of another site has no key.
        let is_authenticated = request
            .extensions()
            .get::<Access>()
            .is_some_and(Access::is_authenticated);
        if !is_authenticated
            && !self.gateway.any_host
            && let Err(error) = muster_service::check_host(request.version(), request.headers())
        {
            return respond_immediately(error_response::from_status(&self.gateway.calls, &to_status(error)));
        }
        let kind = request.headers().get(header::CONTENT_TYPE);
        if kind.is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc")) {
            return Either::Left(self.inner.call(request));
        }
        if request.uri().path() == OPENAPI {
            return respond_immediately(self.gateway.calls.openapi());
        }
        let Some(call) = self.gateway.calls.get(request.uri().path()).cloned() else {
            return respond_immediately(error_response::not_found(&self.gateway.calls, request.uri().path()));
        };
        let (gateway, inner) = (Arc::clone(&self.gateway), self.inner.clone());
        Either::Right(Box::pin(async move {
            let response = gateway.serve(call, request, inner).await;
            Ok(response.unwrap_or_else(|status| error_response::from_status(&gateway.calls, &status)))
        }))
    }
}

fn respond_immediately<F>(response: HttpResponse) -> Either<F, BoxFuture<'static, Result<HttpResponse, Infallible>>> {
    Either::Right(Box::pin(std::future::ready(Ok(response))))
}

impl JsonGateway {
    async fn serve<S>(self: &Arc<Self>, call: Call, request: Request<Body>, inner: S) -> Result<HttpResponse, Status>
    where
        S: Service<Request<Body>, Response = HttpResponse, Error = Infallible>,
    {
        let form = ResponseFormat::of(&call, request.method(), request.headers()).map_err(to_status)?;
        if self.read_only && !call.reads {
            request::reject_browsers(request.headers()).map_err(to_status)?;
        }
        let (parts, text, permit) = self.receive(&call, form, request).await.map_err(to_status)?;
        let (gateway, input) = (Arc::clone(self), call.input.clone());
        let message = offload::if_large(text.len(), move || {
            let _permit = permit;
            gateway.calls.read(&input, &text).map_err(to_status)
        });
        let message = message.await?;
        let request = request::grpc(parts, &message).map_err(to_status)?;
        let Ok(response) = inner.oneshot(request).await;
        match form {
            ResponseFormat::One => unary::to_json(Arc::clone(self), call, response).await,
            _ => Ok(stream::to_json_stream(Arc::clone(self), call, form, response)),
        }
    }
}
