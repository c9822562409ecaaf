//! Encodes the values of state rows.

use muster_core::Row;

use super::value::{decode, encode};
use crate::Result;

const WHAT: &str = "state row";

/// Encodes a row of the state.
pub fn encode_row(row: &Row) -> Result<Vec<u8>> {
    encode(WHAT, row)
}

/// Decodes a row of the state.
pub fn decode_row(bytes: &[u8]) -> Result<Row> {
    decode(WHAT, bytes)
}
