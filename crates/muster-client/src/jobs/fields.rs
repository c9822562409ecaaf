//! Converts optional arguments to protobuf fields, in which zero or an empty string means "unset".

use crate::error::{Error, Result};

/// Converts an optional number, rejecting 0 because the cluster would read it as unset.
pub(crate) fn number(field: &'static str, value: Option<u32>) -> Result<u32> {
    match value {
        None => Ok(0),
        Some(0) => Err(Error::Invalid {
            field,
            message: "must be at least 1, got 0".to_owned(),
        }),
        Some(value) => Ok(value),
    }
}

/// Converts an optional string, rejecting an empty one because the cluster would read it as unset.
pub(crate) fn text(field: &'static str, value: Option<String>) -> Result<String> {
    match value {
        None => Ok(String::new()),
        Some(value) if value.is_empty() => Err(Error::Invalid {
            field,
            message: "must not be empty; omit it to leave it unset".to_owned(),
        }),
        Some(value) => Ok(value),
    }
}
