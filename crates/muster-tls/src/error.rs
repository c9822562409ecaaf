//! Errors in loading, using or issuing certificates.

use std::path::{Path, PathBuf};

/// A certificate error, which identifies the file or value that caused it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// A file cannot be read or written, or its contents are invalid.
    #[error("{file}: {reason}", file = .file.display())]
    File {
        /// The path of the file.
        file: PathBuf,
        /// A description of the problem and how to fix it.
        reason: String,
    },
    /// A setting or argument has an invalid value.
    #[error("{field} is {value:?}, {allowed}")]
    Value {
        /// The name of the setting or argument.
        field: &'static str,
        /// The invalid value.
        value: String,
        /// The rest of the error message, which describes the valid values.
        allowed: String,
    },
    /// A certificate could not be created.
    #[error("could not create the certificate: {0}")]
    Make(String),
}

impl Error {
    pub(crate) fn file(file: &Path, reason: impl ToString) -> Self {
        Self::File {
            file: file.to_owned(),
            reason: reason.to_string(),
        }
    }

    pub(crate) fn make(reason: impl ToString) -> Self {
        Self::Make(reason.to_string())
    }
}
