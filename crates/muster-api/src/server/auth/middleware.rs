//! The outermost layer: a call is let in, or refused, before anything of it is read.

use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::body::Body;
use futures::future::{BoxFuture, Either};
use tonic::codegen::http::{Request, Response, header};
use tonic::{Code, Status};
use tower::{Layer, Service, ServiceExt};

use crate::caller::guard::Guard;
use crate::caller::peer::Peer;
use crate::errors::Error;
use crate::server::json::JsonLayer;

/// Probes of load balancers have no key.
const HEALTH: &str = "/grpc.health.v1.Health/";

/// Lets calls in.
#[derive(Clone)]
pub(crate) struct Door {
    guard: Arc<Guard>,
    json: JsonLayer,
    local: bool,
}

impl Door {
    /// `json` words refusals for callers without gRPC. `local`: for the socket in the data directory, which only administrators can open.
    pub(crate) fn new(guard: &Arc<Guard>, json: &JsonLayer, local: bool) -> Self {
        Self {
            guard: Arc::clone(guard),
            json: json.clone(),
            local,
        }
    }
}

impl<S> Layer<S> for Door {
    type Service = Guarded<S>;

    fn layer(&self, service: S) -> Guarded<S> {
        Guarded {
            door: self.clone(),
            service,
        }
    }
}

/// Services behind a door.
#[derive(Clone)]
pub(crate) struct Guarded<S> {
    door: Door,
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
        match self.door.guard.admit(path, request.headers(), peer, self.door.local) {
            Ok(access) => {
                request.extensions_mut().insert(access);
                Either::Left(self.service.call(request))
            }
            Err(error) => {
                let (door, peer) = (self.door.clone(), peer.cloned());
                let kind = request.headers().get(header::CONTENT_TYPE);
                let is_grpc = kind.is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"));
                let service = self.service.clone();
                Either::Right(Box::pin(async move {
                    let mut error = error;
                    if matches!(error, Error::KeyInvalid) && door.guard.catch_up(request.headers()).await {
                        let path = request.uri().path();
                        match door.guard.admit(path, request.headers(), peer.as_ref(), door.local) {
                            Ok(access) => {
                                request.extensions_mut().insert(access);
                                return service.oneshot(request).await;
                            }
                            Err(now) => error = now,
                        }
                    }
                    if error.reason().code() == Code::Unauthenticated {
                        door.guard.failures.slow_down(peer.and_then(|peer| peer.address)).await;
                    }
                    let status = Status::from(error);
                    Ok(if is_grpc {
                        status.into_http()
                    } else {
                        door.json.refuse(&status)
                    })
                }))
            }
        }
    }
}
