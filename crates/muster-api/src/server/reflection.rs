//! The gRPC reflection services. They are built on first use, because their descriptors take megabytes of memory and most
//! nodes never receive a reflection request.

use std::convert::Infallible;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};

use futures::future::{Either, Ready, ready};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::{Request, Response};
use tonic::server::NamedService;
use tonic::service::Routes;
use tonic_reflection::server::{Builder, Error};
use tower::Service;

/// Adds the gRPC reflection services `v1` and `v1alpha` to `routes`.
pub(super) fn add_to(routes: Routes) -> Routes {
    routes
        .add_service(Lazy::new(|| builder().build_v1()))
        .add_service(Lazy::new(|| builder().build_v1alpha()))
}

fn builder() -> Builder<'static> {
    Builder::configure()
        .register_encoded_file_descriptor_set(muster_proto::DESCRIPTORS)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
}

#[derive(Clone)]
struct Lazy<S> {
    build: fn() -> Result<S, Error>,
    built: Arc<OnceLock<Result<S, Error>>>,
}

impl<S> Lazy<S> {
    fn new(build: fn() -> Result<S, Error>) -> Self {
        Self {
            build,
            built: Arc::default(),
        }
    }
}

impl<S: NamedService> NamedService for Lazy<S> {
    const NAME: &'static str = S::NAME;
}

impl<S> Service<Request<Body>> for Lazy<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible> + Clone,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Either<S::Future, Ready<Result<Response<Body>, Infallible>>>;

    /// Reports the service as ready without building it, because generated gRPC servers are always ready.
    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        match self.built.get_or_init(self.build) {
            Ok(service) => Either::Left(service.clone().call(request)),
            Err(error) => Either::Right(ready(Ok(Status::internal(error.to_string()).into_http()))),
        }
    }
}
