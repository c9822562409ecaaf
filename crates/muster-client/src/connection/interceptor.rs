//! Lets a unit test respond to a client's calls in place of a cluster.

use std::any::{Any, type_name};

use futures_util::future::BoxFuture;
use muster_proto::v1;

use crate::error::{Error, Result};
use crate::jobs::Enqueued;

/// A type-erased request or response of the public API, as passed to the test double that replaces the cluster.
pub(crate) type Message = Box<dyn Any + Send>;

pub(crate) trait Interceptor: Send + Sync {
    fn enqueue<'a>(&'a self, tenant: &'a str, spec: v1::JobSpec) -> BoxFuture<'a, Result<Enqueued>>;

    /// Responds to a client's request in place of the cluster. Returns `None` if this type of request is not supported.
    fn respond<'a>(&'a self, tenant: &'a str, request: Message) -> BoxFuture<'a, Result<Option<Message>>>;
}

impl dyn Interceptor + '_ {
    pub(crate) async fn call<Q: Send + 'static, A: 'static>(&self, tenant: &str, request: Q) -> Result<A> {
        let response = self.respond(tenant, Box::new(request)).await?;
        match response.map(Message::downcast) {
            Some(Ok(response)) => Ok(*response),
            _ => Err(unsupported(type_name::<Q>())),
        }
    }
}

fn unsupported(request_type: &str) -> Error {
    let method = request_type.rsplit("::").next().unwrap_or_default();
    Error::Invalid {
        field: "recorder",
        message: format!(
            "{} is not supported; use a TestServer",
            method.trim_end_matches("Request")
        ),
    }
}
