//! Adds a reason to the errors that the gRPC library produces itself.

use tonic::{Code, Status};

use crate::bounds::MESSAGE_BYTES_MAX;
use crate::errors::Reason;
use crate::errors::{Error, Violation};

/// The status with a reason, if it is one that the gRPC library gives for a request.
pub(crate) fn reasoned(status: Status) -> Status {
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
    let mut reasoned = Status::from(error);
    // It may say what is supported.
    reasoned.metadata_mut().clone_from(status.metadata());
    reasoned
}
