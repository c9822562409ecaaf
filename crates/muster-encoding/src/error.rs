//! Encoding and decoding errors.

use std::fmt;

/// An error from encoding or decoding a value.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The value was written by a newer version and has a field or variant that this version does not know.
    #[error("{holder} has {found} {parts}, but this version supports {known}")]
    Newer {
        /// The name of the struct, enum or variant that contains the unknown field or variant.
        holder: &'static str,
        /// The word for the unknown part in the error message: "fields" or "variants".
        parts: &'static str,
        /// The number of fields in the encoded data, or the 1-based number of the unknown variant.
        found: u32,
        /// The number of fields or variants that this version knows.
        known: u32,
    },
    /// The bytes are not a valid value of the type, or the type cannot be encoded.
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
