//! The classes of API errors, which correspond to gRPC status codes.

/// The class of an error, from which a front end derives its status. The names and numbers are those of `google.rpc.Code`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Code {
    /// The request is invalid, whatever the state of the cluster.
    InvalidArgument = 3,
    /// The deadline passed; the operation may have taken effect.
    DeadlineExceeded = 4,
    /// The object does not exist.
    NotFound = 5,
    /// A conflicting object exists.
    AlreadyExists = 6,
    /// The caller is not permitted to make this call.
    PermissionDenied = 7,
    /// A quota or capacity limit was reached.
    ResourceExhausted = 8,
    /// The current state does not allow the operation.
    FailedPrecondition = 9,
    /// The operation was aborted.
    Aborted = 10,
    /// The call is not supported.
    Unimplemented = 12,
    /// The server has a defect.
    Internal = 13,
    /// The node cannot serve the call at present.
    Unavailable = 14,
    /// Stored data is corrupt or unreadable.
    DataLoss = 15,
    /// The credential is missing or invalid.
    Unauthenticated = 16,
}
