//! Encodes the job statistics of completed time intervals for storage.

use muster_core::StatsRow;

use super::value::{decode, encode};
use crate::Result;

const WHAT: &str = "statistics interval";

pub(crate) fn encode_stats(row: &StatsRow) -> Result<Vec<u8>> {
    encode(WHAT, row)
}

pub(crate) fn decode_stats(bytes: &[u8]) -> Result<StatsRow> {
    decode(WHAT, bytes)
}
