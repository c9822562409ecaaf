//! Encoding and decoding errors.

use std::fmt;

/// Why a value could not be encoded or decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// A newer program wrote it: it has something that this program's type lacks.
    #[error("{holder} has {found} {parts}, but this version supports {known}")]
    Newer {
        /// Name of the struct or enum.
        holder: &'static str,
        /// "fields" or "variants".
        parts: &'static str,
        /// Fields written, or the number of the variant from 1.
        found: u32,
        /// How many this program's type has.
        known: u32,
    },
    /// The bytes are not of this type, or the type cannot be written.
    #[error("{0}")]
    Other(String),
}

impl Error {
    pub(crate) fn other(text: impl Into<String>) -> Self {
        Self::Other(text.into())
    }
}

impl serde::ser::Error for Error {
    fn custom<T: fmt::Display>(text: T) -> Self {
        Self::Other(text.to_string())
    }
}

impl serde::de::Error for Error {
    fn custom<T: fmt::Display>(text: T) -> Self {
        Self::Other(text.to_string())
    }
}
