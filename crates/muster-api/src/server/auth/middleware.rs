//! The outermost middleware, which authenticates a call before its body is read.

use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::Body;
use futures::future::{BoxFuture, Either};
use muster_service::{Code, Denied, Error, Guard, Peer, describe_request};
use tonic::codegen::http::{Request, Response, header};
use tower::{Layer, Service, ServiceExt};

use crate::server::json::JsonLayer;
use crate::server::status::to_status;

/// The path prefix of health checks. They skip authentication, because load balancer probes have no key.
const HEALTH: &str = "/grpc.health.v1.Health/";

/// The size and time limits for reading a denied call's request for its audit record.
const DENIED_BYTES_MAX: usize = 64 << 10;
const DENIED_TIMEOUT: Duration = Duration::from_secs(1);
/// The flag and length that precede a gRPC message.
const FRAME_HEADER: usize = 5;

/// A layer that authenticates and authorises calls.
#[derive(Clone)]
pub(crate) struct AuthMiddleware {
    guard: Arc<Guard>,
    json: JsonLayer,
    local: bool,
}

impl AuthMiddleware {
    /// Creates the layer. `json` formats errors for non-gRPC callers. `local` is true for the Unix socket in the data
    /// directory, which only administrators can open.
    pub(crate) fn new(guard: &Arc<Guard>, json: &JsonLayer, local: bool) -> Self {
        Self {
            guard: Arc::clone(guard),
            json: json.clone(),
            local,
        }
    }

    /// Reads a denied call's request and returns its target object and parameters for the audit log. Returns `None` if
    /// the request is a stream, too large, too slow or malformed.
    async fn describe(&self, request: Request<Body>, is_grpc: bool) -> Option<(String, String)> {
        let (parts, body) = request.into_parts();
        let kind = self.json.request_of(parts.uri.path())?;
        let body = tokio::time::timeout(DENIED_TIMEOUT, axum::body::to_bytes(body, DENIED_BYTES_MAX));
        let body = body.await.ok()?.ok()?;
        let encoded = if is_grpc {
            body.get(FRAME_HEADER..)?.to_vec()
        } else {
            self.json.encode_request(&kind, &parts, &body)?
        };
        Some(describe_request(&kind, &encoded))
    }
}

impl<S> Layer<S> for AuthMiddleware {
    type Service = Guarded<S>;

    fn layer(&self, service: S) -> Guarded<S> {
        Guarded {
            auth: self.clone(),
            service,
        }
    }
}

/// A service wrapped by the authentication middleware.
#[derive(Clone)]
pub(crate) struct Guarded<S> {
    auth: AuthMiddleware,
    service: S,
}

impl<S> Service<Request<Body>> for Guarded<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible> + Clone + Send + 'static,
    S::Future: Send,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Either<S::Future, BoxFuture<'static, Result<Response<Body>, Infallible>>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.service.poll_ready(context)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        let path = request.uri().path();
        if path.starts_with(HEALTH) {
            return Either::Left(self.service.call(request));
        }
        let peer = request.extensions().get::<Peer>();
        match self.auth.guard.admit(path, request.headers(), peer, self.auth.local) {
            Ok(access) => {
                request.extensions_mut().insert(access);
                Either::Left(self.service.call(request))
            }
            Err(denied) => {
                let (auth, peer) = (self.auth.clone(), peer.cloned());
                let kind = request.headers().get(header::CONTENT_TYPE);
                let is_grpc = kind.is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"));
                let service = self.service.clone();
                Either::Right(Box::pin(async move {
                    let mut denied = denied;
                    if matches!(
                        *denied.error,
                        Error::KeyInvalid | Error::NotDone(_) | Error::StateMissing
                    ) {
                        let current = auth.guard.catch_up(request.headers()).await.map_err(Denied::from);
                        let (path, headers) = (request.uri().path(), request.headers());
                        match current.and_then(|()| auth.guard.admit(path, headers, peer.as_ref(), auth.local)) {
                            Ok(access) => {
                                request.extensions_mut().insert(access);
                                return service.oneshot(request).await;
                            }
                            Err(now) => denied = now,
                        }
                    }
                    let Denied { error, record } = denied;
                    if let Some(record) = record {
                        let (mut call, tenant) = *record;
                        // A separate task records the call even if the caller disconnects.
                        let auth = auth.clone();
                        let _recorded = tokio::spawn(async move {
                            if let Some((object, detail)) = auth.describe(request, is_grpc).await {
                                (call.object, call.detail) = (object.into(), detail.into());
                            }
                            auth.guard.record(call, tenant);
                        })
                        .await;
                    } else if error.reason().code() == Code::Unauthenticated {
                        let from = auth.guard.address_of(peer.as_ref(), request.headers());
                        auth.guard.slow_down(from).await;
                    }
                    let status = to_status(*error);
                    Ok(if is_grpc {
                        status.into_http()
                    } else {
                        auth.json.error_response(&status)
                    })
                }))
            }
        }
    }
}
