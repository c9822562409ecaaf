//! Encodes the keys of state rows.

use muster_core::RowKey;

use crate::{Error, Result};

/// Encodes the key of a row.
pub fn encode_key(key: &RowKey) -> Vec<u8> {
    key.encode()
}

/// Decodes the key of a row.
pub fn decode_key(bytes: &[u8]) -> Result<RowKey> {
    RowKey::decode(bytes).map_err(|err| Error::damaged("state row key", err.to_string()))
}
