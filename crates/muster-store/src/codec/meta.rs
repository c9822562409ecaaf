//! Encodes the metadata of checkpoints and snapshots.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::value::{decode, encode};
use crate::{LogPosition, Result};

const WHAT: &str = "checkpoint position";

/// The applied position and the membership of a saved state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Meta {
    pub applied: Option<LogPosition>,
    pub membership: Bytes,
}

pub(crate) fn encode_meta(meta: &Meta) -> Result<Vec<u8>> {
    encode(WHAT, meta)
}

pub(crate) fn decode_meta(bytes: &[u8]) -> Result<Meta> {
    decode(WHAT, bytes)
}
