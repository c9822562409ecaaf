//! Errors of the API, and their conversion to gRPC statuses. `table.rs` declares them.

mod declare;
mod table;
pub(crate) mod transport;

use std::time::Duration;

use muster_core::Refusal;
use muster_core::ranges::OutOfRange;
use muster_proto::v1;
use muster_raft::{ProposeError, ReadError};
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt};

pub(crate) use self::table::Error;
pub use self::table::{DOMAIN, Reason};
use crate::convert;

impl std::error::Error for Error {}

impl From<Violation> for Error {
    fn from(violation: Violation) -> Self {
        Self::Invalid(violation)
    }
}

/// A malformed field: which, what it is, and what it may be.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{field} is {value}; expected {allowed}")]
pub(crate) struct Violation {
    /// Path in the request, as in the proto, e.g. `jobs[3].kind`.
    pub field: String,
    /// The value, shortened.
    pub value: String,
    /// What is allowed.
    pub allowed: String,
    /// For programs.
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

    /// `value` as people should see it.
    pub(crate) fn new(
        reason: Reason,
        field: impl Into<String>,
        value: impl Into<String>,
        allowed: impl Into<String>,
    ) -> Self {
        Self {
            field: field.into(),
            value: value.into(),
            allowed: allowed.into(),
            reason,
        }
    }

    /// The same, with the field below `path`.
    #[must_use]
    pub(crate) fn within(mut self, path: &str) -> Self {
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
    /// The same, with the field that it names below `path`.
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

    /// As one item's result in a call of many jobs.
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

impl From<Error> for Status {
    fn from(error: Error) -> Self {
        let reason = error.reason();
        let mut details = ErrorDetails::with_error_info(reason.as_str(), DOMAIN, error.facts());
        match &error {
            Error::Invalid(violation) => {
                details.add_bad_request_violation(
                    violation.field.clone(),
                    format!("is {}; expected {}", violation.value, violation.allowed),
                );
            }
            Error::Refused(Refusal::OutOfRange { field, value, allowed }) => {
                details.add_bad_request_violation(field.to_string(), format!("is {value}; expected {allowed}"));
            }
            _ => {}
        }
        if let Some(after) = error.retry_after() {
            details.set_retry_info(Some(after));
        }
        let code = reason.code();
        if matches!(code, Code::Internal | Code::DataLoss) {
            tracing::error!(reason = reason.as_str(), error = %error, "a call failed inside the server");
        }
        metrics::counter!("muster_api_errors_total", "reason" => reason.as_str()).increment(1);
        Self::with_error_details(code, error.to_string(), details)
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
            } => Self::TooMuchWaits {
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
            // Commands already handed over may still take effect.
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
            // A session that may have been opened, and that nobody serves, is closed by its time to live.
            muster_node::Error::Propose(ProposeError::Unknown { reason }) => Self::NotDone(reason),
            muster_node::Error::Propose(error) => error.into(),
            other => Self::Internal(other.to_string()),
        }
    }
}

#[cfg(test)]
mod tests {
    use muster_core::{ClusterRefusal, JobId, JobState};
    use muster_raft::Waits;

    use super::table::{RETRY_LATER, RETRY_SOON};
    use super::*;

    fn check(error: Error, code: Code, reason: &str, retry: bool) {
        let status = Status::from(error);
        let details = status.get_error_details();
        let info = details.error_info().expect("every status has an ErrorInfo");
        assert_eq!(
            (status.code(), info.reason.as_str(), info.domain.as_str()),
            (code, reason, DOMAIN)
        );
        assert_eq!(details.retry_info().is_some(), retry, "{reason}");
    }

    #[test]
    fn errors_become_the_statuses_of_the_table() {
        let job = JobId(7);
        check(
            Error::TenantNotFound("x".into()),
            Code::NotFound,
            "TENANT_NOT_FOUND",
            false,
        );
        check(
            Refusal::UnknownTenant("x".into()).into(),
            Code::NotFound,
            "TENANT_NOT_FOUND",
            false,
        );
        check(Refusal::UnknownJob(job).into(), Code::NotFound, "JOB_NOT_FOUND", false);
        check(
            Refusal::TenantExists("x".into()).into(),
            Code::AlreadyExists,
            "TENANT_EXISTS",
            false,
        );
        let conflict = Refusal::Conflict {
            first: job,
            what: "id".into(),
        };
        check(conflict.into(), Code::AlreadyExists, "JOB_CONFLICT", false);
        check(
            Refusal::OtherItemRefused { item: 3 }.into(),
            Code::FailedPrecondition,
            "OTHER_ITEM_REFUSED",
            false,
        );
        check(
            Refusal::SessionClosed.into(),
            Code::FailedPrecondition,
            "SESSION_CLOSED",
            false,
        );
        let again = Refusal::SearchHistoryAgain { searched: 1, needed: 2 };
        check(again.into(), Code::Unavailable, "NOT_DONE", true);
        check(
            ProposeError::DiskFull {
                retry_after: RETRY_SOON,
            }
            .into(),
            Code::ResourceExhausted,
            "DISK_FULL",
            true,
        );
        let memory_full = ProposeError::MemoryFull {
            used: 1,
            limit: 1,
            retry_after: RETRY_LATER,
        };
        check(memory_full.into(), Code::ResourceExhausted, "MEMORY_FULL", true);
        let late = ProposeError::Late {
            waited: RETRY_LATER,
            lag_max: RETRY_LATER,
            retry_after: RETRY_SOON,
        };
        check(late.into(), Code::ResourceExhausted, "OVERLOADED", true);
        check(
            ProposeError::Overloaded {
                what: Waits::Bytes,
                value: 1,
                limit: 1,
                own: true,
                retry_after: RETRY_SOON,
            }
            .into(),
            Code::ResourceExhausted,
            "OVERLOADED",
            true,
        );
        check(
            ProposeError::NotDone {
                reason: "no leader".into(),
            }
            .into(),
            Code::Unavailable,
            "NOT_DONE",
            true,
        );
        let unknown = ProposeError::Unknown { reason: "x".into() };
        check(unknown.into(), Code::DeadlineExceeded, "OUTCOME_UNKNOWN", true);
        check(muster_store::Error::Closed.into(), Code::Unavailable, "STOPPING", true);
        let under_way = ClusterRefusal::ChangeUnderWay {
            id: 5,
            change: "add node 4".into(),
        };
        let under_way = Refusal::Cluster(under_way).into();
        check(under_way, Code::FailedPrecondition, "CHANGE_UNDER_WAY", false);
        check(Error::Drained, Code::Unavailable, "NODE_DRAINED", true);
        let job_not_dead = Error::JobNotDead {
            job,
            state: JobState::Running,
        };
        check(job_not_dead, Code::FailedPrecondition, "JOB_NOT_DEAD", false);
    }

    #[test]
    fn a_malformed_field_is_named_in_a_bad_request() {
        let violation = Violation::new(Reason::TooLong, "note", "2000 bytes long", "at most 1024 bytes");
        let status = Status::from(Error::from(violation.within("jobs[3]")));
        assert_eq!(status.code(), Code::InvalidArgument);
        let details = status.get_error_details();
        let fields = &details.bad_request().expect("has a bad request").field_violations;
        assert_eq!(fields.len(), 1);
        assert_eq!(fields[0].field, "jobs[3].note");
        assert_eq!(fields[0].description, "is 2000 bytes long; expected at most 1024 bytes");
    }
}
