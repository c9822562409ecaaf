//! Error types, and the classification of failed calls by whether they may have taken effect.

use std::collections::BTreeMap;
use std::fmt;
use std::io::ErrorKind;
use std::time::Duration;

use muster_proto::v1;
use tonic::{Code, ConnectError, Status, TimeoutExpired};
use tonic_types::StatusExt;

use crate::jobs::states::JobState;
use crate::jobs::views::JobFailure;

/// The `domain` of Muster's `google.rpc.ErrorInfo`. Only the cluster's nodes set this domain.
const DOMAIN: &str = "muster";

/// A `Result` whose error type defaults to [`Error`].
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// The error type for client operations.
///
/// A call to the cluster has one of three outcomes:
///
/// - `Ok`: the change has been synced to disk on a majority of nodes.
/// - [`Error::NotDone`]: the call had no effect and never will.
/// - [`Error::Unknown`]: the call may have taken effect, or may still do so. Retry it with the same ID to find out.
///
/// The other variants are either local errors, or describe a job rather than the call.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The call had no effect, because the cluster rejected it or it was never sent.
    #[error("not done: {0}")]
    NotDone(Box<Reason>),
    /// The request was sent, but no response arrived before the deadline. It is safe to retry with the same ID: if the
    /// first call took effect, the response has `existed` set.
    #[error("outcome unknown: {}", describe_unknown(.0))]
    Unknown(Box<Reason>),
    /// An argument is invalid. The request was not sent.
    #[error("{field}: {message}")]
    Invalid {
        /// Name of the invalid argument.
        field: &'static str,
        /// Describes the problem and the allowed values.
        message: String,
    },
    /// The job could not be serialised. The request was not sent.
    #[error("cannot encode a job of kind {kind:?}: {source}")]
    Encode {
        /// Kind of the job.
        kind: &'static str,
        /// The serialisation error.
        source: serde_json::Error,
    },
    /// A job's result could not be deserialised as its output type.
    #[error("cannot decode the result of a job of kind {kind:?}: {source}")]
    Decode {
        /// Kind of the job.
        kind: &'static str,
        /// The deserialisation error.
        source: serde_json::Error,
    },
    /// A job's result is encrypted, and the client does not have the key. See [`crate::ClientBuilder::keyring`].
    #[error("the result is encrypted with key {key}, which this client does not have")]
    Encrypted {
        /// ID of the missing key.
        key: String,
    },
    /// The job that the caller was waiting for finished without succeeding.
    #[error("job {id} finished as {state}{}", failure.as_ref().map_or_default(|f| format!(": {f}")))]
    JobEnded {
        /// ID of the job.
        id: String,
        /// The job's terminal state: dead, cancelled or expired.
        state: JobState,
        /// The job's most recent failure, if any.
        failure: Option<JobFailure>,
    },
    /// The job that the caller was waiting for had not finished when the timeout elapsed.
    #[error("job {id} is still {state}")]
    StillLive {
        /// ID of the job.
        id: String,
        /// Current state of the job.
        state: JobState,
    },
}

/// The details of an [`Error::NotDone`] or [`Error::Unknown`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Reason {
    /// The gRPC status code.
    pub code: Code,
    /// A stable, machine-readable identifier of the error, in UPPER_SNAKE_CASE. It comes either from the cluster
    /// (`ErrorInfo.reason`) or from the client, such as `NO_NODE_REACHABLE`, `CONNECTION_BROKEN`, `NO_ANSWER` or
    /// `CLIENT_STOPPED`.
    pub reason: String,
    /// Human-readable description of the error.
    pub message: String,
    /// Path of the invalid field, if the error concerns a field.
    pub field: Option<String>,
    /// How long to wait before retrying. Set if a retry may succeed.
    pub retry_after: Option<Duration>,
    /// Structured details from the cluster (`ErrorInfo.metadata`).
    pub facts: BTreeMap<String, String>,
}

impl Reason {
    /// Returns true if the node's release or the cluster's feature level is too old for the request. The latter has no
    /// reason of its own, but its message names the command that raises the level.
    #[cfg(feature = "worker")]
    pub(crate) fn is_unsupported(&self) -> bool {
        self.code == Code::Unimplemented
            || (self.code == Code::InvalidArgument && self.message.contains("muster cluster upgrade"))
    }

    /// Returns true for authentication and permission errors, which every node would report in the same way.
    pub(crate) fn is_auth_error(&self) -> bool {
        matches!(self.code, Code::Unauthenticated | Code::PermissionDenied)
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.reason)?;
        if let Some(field) = &self.field {
            write!(f, " at {field}")?;
        }
        if !self.message.is_empty() {
            write!(f, ": {}", self.message)?;
        }
        if let Some(after) = self.retry_after {
            write!(f, " (retry after {after:?})")?;
        }
        Ok(())
    }
}

impl Error {
    /// Returns the error's details if it came from a call to the cluster.
    pub fn reason(&self) -> Option<&Reason> {
        match self {
            Self::NotDone(reason) | Self::Unknown(reason) => Some(reason),
            _ => None,
        }
    }

    /// Returns the gRPC status code if the error came from a call to the cluster.
    pub fn code(&self) -> Option<Code> {
        self.reason().map(|reason| reason.code)
    }

    /// Returns true if the call may have taken effect.
    pub fn is_unknown(&self) -> bool {
        matches!(self, Self::Unknown(_))
    }

    /// Returns true if the requested object does not exist in this tenant.
    pub fn is_not_found(&self) -> bool {
        self.code() == Some(Code::NotFound)
    }
}

/// The classification of one failed attempt of a call, which determines whether the call is retried.
#[derive(Clone, Debug)]
pub(crate) enum Attempt {
    /// The request was rejected, and another attempt would be rejected too.
    Rejected(Reason),
    /// The attempt definitely had no effect, and may succeed later or on another node.
    Retry(Reason),
    /// No response arrived, so the attempt may have taken effect.
    Unanswered(Reason),
    /// The response came from something other than the cluster, such as a proxy, and a retry would receive the same
    /// response. The outcome of the call is unknown.
    Foreign(Reason),
}

impl Attempt {
    /// Classifies the gRPC status of a failed attempt by whether the call may have taken effect and can be retried.
    /// Only a status that the cluster generated is trusted to report the outcome of a call.
    pub(crate) fn from_status(status: &Status) -> Self {
        let details = status.get_error_details();
        let Some(info) = details.error_info().filter(|info| info.domain == DOMAIN) else {
            return Self::from_transport(status);
        };
        let violation = details.bad_request().and_then(|bad| bad.field_violations.first());
        Self::classify(Reason {
            code: status.code(),
            reason: info.reason.clone(),
            message: status.message().to_owned(),
            field: violation.map(|violation| violation.field.clone()),
            retry_after: details.retry_info().and_then(|info| info.retry_delay),
            facts: info.metadata.clone().into_iter().collect(),
        })
    }

    /// Classifies a status that was generated by the client's transport or by a proxy, not by the cluster.
    fn from_transport(status: &Status) -> Self {
        let message = with_cause(status.message(), status);
        if caused_by::<ConnectError>(status) {
            // Reconnecting failed, so the request was never sent.
            return Self::Retry(local(Code::Unavailable, "NO_NODE_REACHABLE", message));
        }
        if caused_by::<TimeoutExpired>(status) {
            return Self::Unanswered(local(
                Code::DeadlineExceeded,
                "NO_ANSWER",
                "the node did not respond in time",
            ));
        }
        match status.code() {
            // A broken connection produces one of these codes. `RESOURCE_EXHAUSTED` means that the peer closed the
            // connection because of excessive load.
            Code::Unavailable
            | Code::Unknown
            | Code::Cancelled
            | Code::Internal
            | Code::Aborted
            | Code::DeadlineExceeded
            | Code::ResourceExhausted => Self::Unanswered(local(status.code(), "CONNECTION_BROKEN", message)),
            code => {
                let words = [code_name(code), &message].join(" ");
                let message = format!("the response did not come from the cluster: {}", words.trim_end());
                Self::Foreign(local(code, "NO_ANSWER", message))
            }
        }
    }

    /// Classifies an error that occurred before the request was sent, such as a failure to connect.
    pub(crate) fn not_sent(reason: Reason) -> Self {
        if reason.is_auth_error() {
            Self::Rejected(reason)
        } else {
            Self::Retry(reason)
        }
    }

    pub(crate) fn from_item(error: v1::ItemError) -> Self {
        let code = Code::from(error.code);
        Self::classify(Reason {
            code,
            reason: if error.reason.is_empty() {
                code_name(code).to_owned()
            } else {
                error.reason
            },
            message: error.message,
            field: (!error.field.is_empty()).then_some(error.field),
            retry_after: error.retry_after.and_then(|after| after.try_into().ok()),
            facts: error.facts.into_iter().collect(),
        })
    }

    /// Classifies an error that the cluster reported as final, as retryable, or as leaving the call's outcome unknown.
    fn classify(reason: Reason) -> Self {
        match reason.code {
            Code::DeadlineExceeded => Self::Unanswered(reason),
            Code::Unavailable | Code::Aborted => Self::Retry(reason),
            Code::ResourceExhausted if reason.retry_after.is_some() => Self::Retry(reason),
            _ => Self::Rejected(reason),
        }
    }
}

/// Returns the error details for a request to which the node at `address` did not respond within `time`.
pub(crate) fn no_response(time: Duration, address: &str) -> Reason {
    let message = format!("{address} did not respond within {time:?}");
    local(Code::DeadlineExceeded, "NO_ANSWER", message)
}

/// Returns true if the cluster generated this status.
pub(crate) fn is_from_cluster(status: &Status) -> bool {
    let details = status.get_error_details();
    details.error_info().is_some_and(|info| info.domain == DOMAIN)
}

fn causes<'a>(
    error: &'a (dyn std::error::Error + 'static),
) -> impl Iterator<Item = &'a (dyn std::error::Error + 'static)> {
    std::iter::successors(error.source(), |cause| cause.source())
}

fn caused_by<E: std::error::Error + 'static>(error: &(dyn std::error::Error + 'static)) -> bool {
    causes(error).any(<dyn std::error::Error>::is::<E>)
}

/// Returns true if a connection failed because of a certificate or protocol mismatch, which waiting does not resolve.
pub(crate) fn is_handshake_error(error: &(dyn std::error::Error + 'static)) -> bool {
    let kinds = causes(error).filter_map(|cause| cause.downcast_ref::<std::io::Error>());
    kinds
        .map(std::io::Error::kind)
        .any(|kind| kind == ErrorKind::InvalidData)
}

/// Combines `text` with the root cause of `error`, because tonic's message is often only "transport error".
pub(crate) fn with_cause(text: &str, error: &(dyn std::error::Error + 'static)) -> String {
    match causes(error).last().map(ToString::to_string) {
        Some(cause) if text.is_empty() || text == "transport error" => cause,
        Some(cause) if !text.contains(&cause) => format!("{text}: {cause}"),
        _ => text.to_owned(),
    }
}

/// Creates the details of an error that the client itself detected, rather than received from the cluster.
pub(crate) fn local(code: Code, reason: &str, message: impl Into<String>) -> Reason {
    Reason {
        code,
        reason: reason.to_owned(),
        message: message.into(),
        field: None,
        retry_after: None,
        facts: BTreeMap::new(),
    }
}

/// Returns the error for a call that the cluster is too old to perform. `features` is a plural noun, such as `signals`.
pub(crate) fn needs_upgrade(features: &str) -> Error {
    needs_release(features, "0.4")
}

/// Like [`needs_upgrade`], but for the features of level 6.
pub(crate) fn needs_level_6(features: &str) -> Error {
    needs_release(features, "0.5")
}

fn needs_release(features: &str, release: &str) -> Error {
    let message =
        format!("{features} require release {release}; install it on all nodes and run `muster cluster upgrade`");
    Error::NotDone(Box::new(local(Code::Unimplemented, "CALL_UNSUPPORTED", message)))
}

/// Returns the final error of a call whose last attempt failed with `reason`.
///
/// `maybe_done` is true if an attempt received no response. In that case, only a rejection that depends solely on the
/// request proves that no attempt took effect.
pub(crate) fn final_error(reason: Reason, maybe_done: bool) -> Error {
    let depends_on_request_alone = matches!(reason.code, Code::InvalidArgument | Code::Unimplemented);
    if maybe_done && !depends_on_request_alone {
        Error::Unknown(Box::new(reason))
    } else {
        Error::NotDone(Box::new(reason))
    }
}

/// Formats the message of a call whose outcome is unknown. A rejection of the last attempt claims that nothing was
/// done, but that does not cover the earlier attempt that received no response, so the text mentions both.
fn describe_unknown(last: &Reason) -> String {
    let rejected = matches!(last.code, Code::Unavailable | Code::ResourceExhausted);
    if rejected && !last.reason.starts_with("CONNECTION_") {
        format!("an earlier attempt received no response, and the last attempt was rejected: {last}")
    } else {
        last.to_string()
    }
}

fn code_name(code: Code) -> &'static str {
    match code {
        Code::Ok => "OK",
        Code::Cancelled => "CANCELLED",
        Code::Unknown => "UNKNOWN",
        Code::InvalidArgument => "INVALID_ARGUMENT",
        Code::DeadlineExceeded => "DEADLINE_EXCEEDED",
        Code::NotFound => "NOT_FOUND",
        Code::AlreadyExists => "ALREADY_EXISTS",
        Code::PermissionDenied => "PERMISSION_DENIED",
        Code::ResourceExhausted => "RESOURCE_EXHAUSTED",
        Code::FailedPrecondition => "FAILED_PRECONDITION",
        Code::Aborted => "ABORTED",
        Code::OutOfRange => "OUT_OF_RANGE",
        Code::Unimplemented => "UNIMPLEMENTED",
        Code::Internal => "INTERNAL",
        Code::Unavailable => "UNAVAILABLE",
        Code::DataLoss => "DATA_LOSS",
        Code::Unauthenticated => "UNAUTHENTICATED",
    }
}

#[cfg(test)]
mod tests {
    use tonic_types::ErrorDetails;

    use super::*;

    fn check(status: Status, expected: &str) {
        let name = match Attempt::from_status(&status) {
            Attempt::Rejected(_) => "refused",
            Attempt::Retry(_) => "retry",
            Attempt::Unanswered(_) => "unanswered",
            Attempt::Foreign(_) => "strange",
        };
        assert_eq!(name, expected, "{status:?}");
    }

    fn cluster_status(code: Code, after: Option<Duration>) -> Status {
        let mut details = ErrorDetails::with_error_info("WHY", DOMAIN, std::collections::HashMap::new());
        if after.is_some() {
            details.set_retry_info(after);
        }
        Status::with_error_details(code, "text", details)
    }

    #[test]
    fn only_cluster_status_proves_call_had_no_effect() {
        check(Status::unavailable("tcp reset"), "unanswered");
        check(Status::unknown("h2"), "unanswered");
        check(Status::internal("h2"), "unanswered");
        check(Status::deadline_exceeded(""), "unanswered");
        check(cluster_status(Code::Unavailable, None), "retry");
        check(cluster_status(Code::DeadlineExceeded, None), "unanswered");
        check(
            cluster_status(Code::ResourceExhausted, Some(Duration::from_millis(5))),
            "retry",
        );
        check(cluster_status(Code::ResourceExhausted, None), "refused");
        check(cluster_status(Code::NotFound, None), "refused");
        // HTTP/2 closes a connection with this message, regardless of the outcome of its calls.
        check(Status::resource_exhausted("too_many_resets"), "unanswered");
        // A proxy's 404, 403 and 401.
        check(Status::unimplemented(""), "strange");
        check(Status::permission_denied(""), "strange");
        check(Status::unauthenticated(""), "strange");
        // An `ErrorInfo` from another domain does not come from the cluster.
        let mut details = ErrorDetails::with_error_info("WHY", "googleapis.com", std::collections::HashMap::new());
        details.set_retry_info(Some(Duration::from_millis(5)));
        check(Status::with_error_details(Code::NotFound, "text", details), "strange");
    }

    #[test]
    fn connect_error_is_retried_as_not_sent() {
        let refused = std::io::Error::from(ErrorKind::ConnectionRefused);
        let Attempt::Retry(reason) =
            Attempt::from_status(&Status::from_error(Box::new(ConnectError(Box::new(refused)))))
        else {
            panic!("not a retry");
        };
        assert_eq!(
            (reason.reason.as_str(), reason.message.as_str()),
            ("NO_NODE_REACHABLE", "connection refused")
        );
    }

    #[test]
    fn rejection_after_unanswered_attempt_is_unknown_outcome() {
        assert!(final_error(local(Code::ResourceExhausted, "R", ""), true).is_unknown());
        assert!(!final_error(local(Code::ResourceExhausted, "R", ""), false).is_unknown());
        assert!(!final_error(local(Code::InvalidArgument, "R", ""), true).is_unknown());
    }

    #[test]
    fn unknown_outcome_does_not_claim_call_had_no_effect() {
        let check = |code, reason, expected: &str| {
            let error = final_error(local(code, reason, "words"), true);
            assert_eq!(error.to_string(), format!("outcome unknown: {expected}{reason}: words"));
        };
        let rejected = "an earlier attempt received no response, and the last attempt was rejected: ";
        check(Code::Unavailable, "NOT_DONE", rejected);
        check(Code::ResourceExhausted, "DISK_FULL", rejected);
        check(Code::Unavailable, "CONNECTION_BROKEN", "");
        check(Code::DeadlineExceeded, "NO_ANSWER", "");
    }

    #[test]
    fn reason_and_retry_delay_are_parsed_from_details() {
        let Attempt::Retry(reason) =
            Attempt::from_status(&cluster_status(Code::Unavailable, Some(Duration::from_secs(1))))
        else {
            panic!("not a retry");
        };
        assert_eq!(
            (reason.reason.as_str(), reason.retry_after),
            ("WHY", Some(Duration::from_secs(1)))
        );
    }
}
