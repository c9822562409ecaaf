//! The common framing of stored values: a version byte followed by `muster-encoding` data.

use muster_encoding::{FieldCounts, encode_into};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::format_1;
use crate::{Error, Result};

/// No stored value is larger.
pub(super) const VALUE_BYTES_MAX: usize = 64 << 20;

/// Of what is written.
pub(super) const VERSION: u8 = 2;
/// Of what the first release wrote.
const FIRST_VERSION: u8 = 1;

/// Appends the bytes of a value, without a version.
pub(super) fn encode_body<T: Serialize>(what: &'static str, value: &T, out: &mut Vec<u8>) -> Result<()> {
    encode_into(value, out).map_err(|err| Error::damaged(what, format!("it cannot be encoded: {err}")))
}

/// A version byte and the bytes of a value.
pub(super) fn encode<T: Serialize>(what: &'static str, value: &T) -> Result<Vec<u8>> {
    // A job with a small payload fits without a reallocation.
    let mut out = Vec::with_capacity(1024);
    out.push(VERSION);
    encode_body(what, value, &mut out)?;
    check_size(what, out.len(), VALUE_BYTES_MAX)?;
    Ok(out)
}

/// Decodes a value that takes all of the bytes after its version.
pub(super) fn decode<T: DeserializeOwned>(what: &'static str, bytes: &[u8]) -> Result<T> {
    let (counts, body) = strip_version(what, bytes)?;
    decode_body(what, counts, body)
}

/// Decodes a value that takes all of the bytes.
pub(super) fn decode_body<T: DeserializeOwned>(what: &'static str, counts: FieldCounts, bytes: &[u8]) -> Result<T> {
    muster_encoding::decode(bytes, counts).map_err(|err| not_decoded(what, err))
}

pub(super) fn not_decoded(what: &'static str, error: muster_encoding::Error) -> Error {
    match error {
        muster_encoding::Error::Newer { .. } => Error::NewerValue {
            what,
            detail: error.to_string(),
        },
        muster_encoding::Error::Other(detail) => Error::damaged(what, format!("it cannot be decoded: {detail}")),
    }
}

/// How the value is encoded, and its bytes after the version.
pub(super) fn strip_version<'a>(what: &'static str, bytes: &'a [u8]) -> Result<(FieldCounts, &'a [u8])> {
    match bytes.split_first() {
        None => Err(Error::damaged(what, "it is empty")),
        Some((&VERSION, rest)) => Ok((FieldCounts::Written, rest)),
        Some((&FIRST_VERSION, rest)) => Ok((FieldCounts::Known(format_1::fields), rest)),
        Some((0, _)) => Err(Error::damaged(what, "its version byte is 0")),
        Some((found, _)) => Err(Error::UnknownVersion {
            what,
            found: *found,
            newest: VERSION,
        }),
    }
}

pub(super) fn check_size(what: &'static str, size: usize, max: usize) -> Result<()> {
    if size > max {
        return Err(Error::TooLarge { what, size, max });
    }
    Ok(())
}
