//! Errors of the API. `table.rs` declares them.

mod code;
mod declare;
mod table;

use std::sync::Arc;
use std::time::Duration;

use muster_core::Refusal;
use muster_core::ranges::OutOfRange;
use muster_oidc::LoginError;
use muster_proto::v1;
use muster_raft::{ProposeError, ReadError};

pub use self::code::Code;
pub use self::table::{DOMAIN, Error, Reason};
use crate::convert;

impl std::error::Error for Error {}

impl From<Violation> for Error {
    fn from(violation: Violation) -> Self {
        Self::Invalid(violation)
    }
}

/// The error that ends a stream.
#[derive(Clone, Debug)]
pub enum StreamError {
    /// The call failed.
    Call(Error),
    /// The protocol layer, such as gRPC, could not read the stream of requests. The service returns this error to that
    /// layer unchanged.
    Transport(Arc<dyn std::error::Error + Send + Sync>),
}

impl From<Error> for StreamError {
    fn from(error: Error) -> Self {
        Self::Call(error)
    }
}

/// An invalid request field, with its value and the allowed values.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{field} is {value}; expected {allowed}")]
pub struct Violation {
    /// The field's protobuf path in the request, such as `jobs[3].kind`.
    pub field: String,
    /// The field's invalid value, truncated if it is long.
    pub value: String,
    /// A description of the allowed values.
    pub allowed: String,
    /// The machine-readable reason.
    pub reason: Reason,
}

impl Violation {
    fn facts(&self) -> [(&'static str, String); 3] {
        [
            ("field", self.field.clone()),
            ("value", self.value.clone()),
            ("allowed", self.allowed.clone()),
        ]
    }

    /// Creates a violation. `value` must already be formatted for display.
    pub fn new(reason: Reason, field: impl Into<String>, value: impl Into<String>, allowed: impl Into<String>) -> Self {
        Self {
            field: field.into(),
            value: value.into(),
            allowed: allowed.into(),
            reason,
        }
    }

    /// Prefixes the invalid field's path with `path`, the location of its enclosing message in the request.
    #[must_use]
    pub fn within(mut self, path: &str) -> Self {
        self.field = format!("{path}.{}", self.field);
        self
    }
}

impl From<OutOfRange> for Violation {
    fn from(fault: OutOfRange) -> Self {
        Self::new(Reason::OutOfRange, fault.field, fault.value, fault.allowed)
    }
}

impl Error {
    /// Prefixes the path of the error's field, if any, with `path`.
    #[must_use]
    pub(crate) fn within(self, path: &str) -> Self {
        match self {
            Self::Invalid(violation) => Self::Invalid(violation.within(path)),
            Self::Refused(Refusal::OutOfRange { field, value, allowed }) => Self::Refused(Refusal::OutOfRange {
                field: format!("{path}.{field}").into(),
                value,
                allowed,
            }),
            other => other,
        }
    }

    /// Counts the error in `muster_api_errors_total`, and logs it if the server is at fault.
    pub fn record(&self) {
        let reason = self.reason();
        if matches!(reason.code(), Code::Internal | Code::DataLoss) {
            tracing::error!(reason = reason.as_str(), error = %self, "a call failed inside the server");
        }
        metrics::counter!("muster_api_errors_total", "reason" => reason.as_str()).increment(1);
    }

    /// Converts the error to the result of one item in a call with many jobs.
    pub(crate) fn item(&self) -> v1::ItemError {
        let reason = self.reason();
        v1::ItemError {
            code: reason.code() as i32,
            reason: reason.as_str().to_owned(),
            message: self.to_string(),
            field: match self {
                Self::Invalid(violation) => violation.field.clone(),
                Self::Refused(Refusal::OutOfRange { field, .. }) => field.to_string(),
                Self::Refused(Refusal::QuotaExceeded { excess, .. }) => format!("quota.{}", excess.bound.as_str()),
                _ => String::new(),
            },
            retry_after: self.retry_after().map(convert::duration),
            facts: self.facts(),
        }
    }
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::UnknownTenant(name) => Self::TenantNotFound(name),
            Refusal::UnknownJob(job) => Self::JobNotFound(job),
            other => Self::Refused(other),
        }
    }
}

impl From<ProposeError> for Error {
    fn from(error: ProposeError) -> Self {
        match error {
            ProposeError::NotDone { reason } => Self::NotDone(reason),
            ProposeError::Unknown { reason } => Self::Unknown(reason),
            ProposeError::Overloaded {
                what,
                value,
                limit,
                own,
                retry_after,
            } => Self::ProposalQueueFull {
                what,
                value,
                limit,
                own,
                retry_after,
            },
            ProposeError::DiskFull { retry_after } => Self::DiskFull { retry_after },
            ProposeError::MemoryFull {
                used,
                limit,
                retry_after,
            } => Self::MemoryFull {
                used,
                limit,
                retry_after,
            },
            ProposeError::Late {
                waited,
                lag_max,
                retry_after,
            } => Self::LeaderLate {
                waited,
                lag_max,
                retry_after,
            },
            ProposeError::ReadOnly => Self::ReadOnly,
            // Commands that were already submitted may still take effect.
            ProposeError::Stopped => Self::Unknown("the node is shutting down".to_owned()),
        }
    }
}

impl From<ReadError> for Error {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Stopped => Self::Stopping,
            ReadError::Behind { .. } => Self::Behind(error),
            ReadError::Unconfirmed { .. } => Self::NotDone(error.to_string()),
        }
    }
}

impl From<muster_store::Error> for Error {
    fn from(error: muster_store::Error) -> Self {
        match error {
            muster_store::Error::Closed => Self::Stopping,
            other => Self::Storage(other.to_string()),
        }
    }
}

impl From<muster_object_storage::Error> for Error {
    fn from(error: muster_object_storage::Error) -> Self {
        Self::Backup(error)
    }
}

impl From<muster_node::Error> for Error {
    fn from(error: muster_node::Error) -> Self {
        match error {
            muster_node::Error::Stopping => Self::Stopping,
            muster_node::Error::Drained => Self::Drained,
            muster_node::Error::TooManySessions { limit } => Self::Overloaded {
                what: "worker sessions",
                value: limit,
                limit,
                retry_after: Duration::from_secs(1),
            },
            muster_node::Error::Refused(refusal) => refusal.into(),
            // If the session was opened after all, nothing serves it, so it closes when its TTL expires.
            muster_node::Error::Propose(ProposeError::Unknown { reason }) => Self::NotDone(reason),
            muster_node::Error::Propose(error) => error.into(),
            other => Self::Internal(other.to_string()),
        }
    }
}

impl From<LoginError> for Error {
    fn from(error: LoginError) -> Self {
        match error {
            LoginError::Refused(_) => Self::TokenRefused(error.to_string()),
            LoginError::Unusable(_) => Self::NotDone(error.to_string()),
        }
    }
}

impl From<muster_core::ColdError> for Error {
    /// The node stops after a failed read, so the caller should try another node.
    fn from(_: muster_core::ColdError) -> Self {
        Self::Stopping
    }
}
