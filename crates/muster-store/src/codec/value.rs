//! The common framing of stored values: a version byte followed by `muster-encoding` data.

use muster_encoding::{FieldCounts, encode_into};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::format_1;
use crate::{Error, Result};

/// The maximum size of a stored value.
pub(super) const VALUE_BYTES_MAX: usize = 64 << 20;

/// The version byte that this binary writes.
pub(super) const VERSION: u8 = 2;
/// The version byte that release 0.1 wrote.
const FIRST_VERSION: u8 = 1;

/// Appends an encoded value to `out`, without a version byte.
pub(super) fn encode_body<T: Serialize>(what: &'static str, value: &T, out: &mut Vec<u8>) -> Result<()> {
    encode_into(value, out).map_err(|err| Error::damaged(what, format!("it cannot be encoded: {err}")))
}

/// Encodes a value, preceded by the version byte.
pub(super) fn encode<T: Serialize>(what: &'static str, value: &T) -> Result<Vec<u8>> {
    // A job with a small payload fits without a reallocation.
    let mut out = Vec::with_capacity(1024);
    out.push(VERSION);
    encode_body(what, value, &mut out)?;
    check_size(what, out.len(), VALUE_BYTES_MAX)?;
    Ok(out)
}

/// Decodes a value that is preceded by a version byte. Trailing bytes are an error.
pub(super) fn decode<T: DeserializeOwned>(what: &'static str, bytes: &[u8]) -> Result<T> {
    let (counts, body) = strip_version(what, bytes)?;
    decode_body(what, counts, body)
}

/// Decodes a value without a version byte. Trailing bytes are an error.
pub(super) fn decode_body<T: DeserializeOwned>(what: &'static str, counts: FieldCounts, bytes: &[u8]) -> Result<T> {
    muster_encoding::decode(bytes, counts).map_err(|err| decode_error(what, err))
}

pub(super) fn decode_error(what: &'static str, error: muster_encoding::Error) -> Error {
    match error {
        muster_encoding::Error::Newer { .. } => Error::NewerValue {
            what,
            detail: error.to_string(),
        },
        muster_encoding::Error::Other(detail) => Error::damaged(what, format!("it cannot be decoded: {detail}")),
    }
}

/// Parses the version byte of a stored value. Returns how that version's decoder finds the number of fields of each
/// struct, and the remaining bytes.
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
