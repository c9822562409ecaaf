//! The caller of a request: its identity, rights, tenant and deadline, and what the audit log records about it.

pub(crate) mod access;
pub(crate) mod audit_context;
pub(crate) mod audit_notes;
pub(crate) mod deadline;
pub(crate) mod failures;
pub(crate) mod guard;
pub(crate) mod host;
pub(crate) mod key;
pub(crate) mod key_uses;
#[cfg(test)]
mod manual;
pub(crate) mod options;
pub(crate) mod peer;
pub(crate) mod providers;
pub(crate) mod request_id;
pub(crate) mod sqs_credentials;
pub(crate) mod tenant;

use futures::Stream;
use http::HeaderMap;
use muster_core::{Name, RequestId};
use tokio::time::Instant;

use crate::caller::access::Access;
use crate::errors::StreamError;

/// A stream of responses.
pub type ResponseStream<T> = std::pin::Pin<Box<dyn Stream<Item = Result<T, StreamError>> + Send>>;

/// A stream of requests.
pub type Frames<T> = ResponseStream<T>;

/// The information that a front end passes with each request.
pub struct CallContext {
    /// The result of [`Guard::admit`](guard::Guard::admit) for this RPC.
    pub access: Access,
    /// The optional headers `grpc-timeout`, `muster-request-id`, `muster-divisible` and `user-agent`. Others are ignored.
    pub headers: HeaderMap,
}

/// The tenant, permissions, deadline and request id of an API call.
pub(crate) struct Caller {
    pub(crate) tenant: Name,
    pub(crate) access: Access,
    pub(crate) deadline: Instant,
    /// Identifies a call that changes state. A retry can carry the same id.
    pub(crate) request: RequestId,
    /// True if the caller allows `EnqueueMany` to store its jobs in several log entries.
    pub(crate) is_divisible: bool,
}
