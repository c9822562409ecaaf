//! Errors in loading, using or issuing certificates.

use std::path::{Path, PathBuf};

/// Names the file or the value.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// A file is missing or has something else in it.
    #[error("{file}: {reason}", file = .file.display())]
    File {
        /// The file.
        file: PathBuf,
        /// What is wrong, and what to do.
        reason: String,
    },
    /// A value that no certificate can have.
    #[error("{field} is {value:?}, {allowed}")]
    Value {
        /// What it was given for.
        field: &'static str,
        /// What was given.
        value: String,
        /// What can be given.
        allowed: String,
    },
    /// A certificate could not be made.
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
