//! The errors of the test server's control endpoint.

use axum::http::StatusCode;
use muster_raft::ProposeError;

/// The reason why a request to the test server's control endpoint failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum ControlError {
    #[error("{0}")]
    Invalid(String),
    #[error("no such route; the routes are /status, /drain, /advance, /faults and /leader-change")]
    NotFound,
    #[error("this route does not accept that method")]
    Method,
    #[error("{0}")]
    Unavailable(String),
    #[error("timed out waiting for {0}")]
    Timeout(String),
}

impl ControlError {
    /// Returns the HTTP status and the `code` field of the response.
    pub(super) fn code(&self) -> (StatusCode, &'static str) {
        match self {
            Self::Invalid(_) => (StatusCode::BAD_REQUEST, "invalid_argument"),
            Self::NotFound => (StatusCode::NOT_FOUND, "not_found"),
            Self::Method => (StatusCode::METHOD_NOT_ALLOWED, "method_not_allowed"),
            Self::Unavailable(_) => (StatusCode::SERVICE_UNAVAILABLE, "unavailable"),
            Self::Timeout(_) => (StatusCode::GATEWAY_TIMEOUT, "timeout"),
        }
    }
}

impl From<ProposeError> for ControlError {
    fn from(error: ProposeError) -> Self {
        Self::Unavailable(error.to_string())
    }
}
