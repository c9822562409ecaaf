//! Converts errors to gRPC statuses, and adds a reason to the errors that the gRPC library produces itself.

use muster_core::Refusal;
use muster_service::{DOMAIN, Error, MESSAGE_BYTES_MAX, Reason, StreamError, Violation};
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt};

/// Records an error, and converts it to the status for the client.
pub(crate) fn to_status(error: Error) -> Status {
    error.record();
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
    Status::with_error_details(Code::from(reason.code() as i32), error.to_string(), details)
}

/// Wraps the gRPC status of a failed request stream in the service's error type. [`from_stream_error`] restores the
/// status.
pub(crate) fn to_stream_error(status: Status) -> StreamError {
    StreamError::Transport(std::sync::Arc::new(with_reason(status)))
}

/// Converts the error that ends a stream of responses to a gRPC status.
pub(crate) fn from_stream_error(error: StreamError) -> Status {
    match error {
        StreamError::Call(error) => to_status(error),
        StreamError::Transport(error) => {
            let status = error.downcast_ref::<Status>().cloned();
            status.unwrap_or_else(|| Status::unknown(error.to_string()))
        }
    }
}

/// Adds a machine-readable error reason to a status with which the gRPC library rejected a request. Returns any other
/// status unchanged.
pub(crate) fn with_reason(status: Status) -> Status {
    if !status.details().is_empty() {
        return status;
    }
    let error = match status.code() {
        Code::OutOfRange => {
            let mut numbers = status.message().split(|char: char| !char.is_ascii_digit());
            let size = numbers.find(|number| !number.is_empty()).unwrap_or("more");
            let allowed = format!("at most {MESSAGE_BYTES_MAX} bytes");
            Violation::new(
                Reason::RequestTooLarge,
                "request",
                format!("{size} bytes long"),
                allowed,
            )
            .into()
        }
        Code::Internal => Error::Unreadable(status.message().to_owned()),
        Code::Unimplemented => Error::Unsupported(match status.message() {
            "" => "it may run an older program than the client".to_owned(),
            message => message.to_owned(),
        }),
        _ => return status,
    };
    let mut converted = to_status(error);
    // Preserve the metadata, which may list the supported encodings.
    converted.metadata_mut().clone_from(status.metadata());
    converted
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use muster_core::{ClusterRefusal, JobId, JobState};
    use muster_raft::{ProposeError, Waits};

    use super::*;

    const RETRY_SOON: Duration = Duration::from_millis(100);
    const RETRY_LATER: Duration = Duration::from_secs(1);

    fn check(error: Error, code: Code, reason: &str, retry: bool) {
        let status = to_status(error);
        let details = status.get_error_details();
        let info = details.error_info().expect("every status has an ErrorInfo");
        assert_eq!(
            (status.code(), info.reason.as_str(), info.domain.as_str()),
            (code, reason, DOMAIN)
        );
        assert_eq!(details.retry_info().is_some(), retry, "{reason}");
    }

    #[test]
    fn errors_map_to_declared_statuses() {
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
    fn invalid_field_is_named_in_bad_request_details() {
        let violation = Violation::new(Reason::TooLong, "note", "2000 bytes long", "at most 1024 bytes");
        let status = to_status(Error::from(violation.within("jobs[3]")));
        assert_eq!(status.code(), Code::InvalidArgument);
        let details = status.get_error_details();
        let fields = &details.bad_request().expect("has a bad request").field_violations;
        assert_eq!(fields.len(), 1);
        assert_eq!(fields[0].field, "jobs[3].note");
        assert_eq!(fields[0].description, "is 2000 bytes long; expected at most 1024 bytes");
    }

    #[test]
    fn every_code_has_the_number_of_its_grpc_status() {
        for reason in Reason::ALL {
            let grpc = Code::from(reason.code() as i32);
            assert_eq!(format!("{grpc:?}"), format!("{:?}", reason.code()));
        }
    }

    #[test]
    fn a_transport_error_passes_through_the_service_unchanged() {
        let sent = to_status(Error::Stopping);
        let received = from_stream_error(to_stream_error(sent.clone()));
        assert_eq!((received.code(), received.details()), (sent.code(), sent.details()));
    }
}
