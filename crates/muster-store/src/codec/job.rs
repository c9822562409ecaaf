//! Encodes the values of the job history: finished jobs, entries of the id index and the search indexes, removal
//! records, and the counts of dead job groups.

use muster_core::{JobRow, Removal};

use super::value::{decode, encode};
use crate::Result;
use crate::state::{DeadGroup, KnownJob, Posting};

const WHAT: &str = "job row";
const KNOWN: &str = "history id index entry";
const REMOVAL: &str = "history removal record";
const POSTING: &str = "history index";
const GROUP: &str = "dead job count";

/// Encodes a finished job.
pub fn encode_job(row: &JobRow) -> Result<Vec<u8>> {
    encode(WHAT, row)
}

/// Decodes a finished job.
pub fn decode_job(bytes: &[u8]) -> Result<JobRow> {
    decode(WHAT, bytes)
}

pub(crate) fn encode_known(known: &KnownJob) -> Result<Vec<u8>> {
    encode(KNOWN, known)
}

pub(crate) fn decode_known(bytes: &[u8]) -> Result<KnownJob> {
    decode(KNOWN, bytes)
}

pub(crate) fn encode_posting(posting: &Posting) -> Result<Vec<u8>> {
    encode(POSTING, posting)
}

pub(crate) fn decode_posting(bytes: &[u8]) -> Result<Posting> {
    decode(POSTING, bytes)
}

pub(crate) fn encode_group(group: &DeadGroup) -> Result<Vec<u8>> {
    encode(GROUP, group)
}

pub(crate) fn decode_group(bytes: &[u8]) -> Result<DeadGroup> {
    decode(GROUP, bytes)
}

pub(crate) fn encode_removal(removal: &Removal) -> Result<Vec<u8>> {
    encode(REMOVAL, removal)
}

pub(crate) fn decode_removal(bytes: &[u8]) -> Result<Removal> {
    decode(REMOVAL, bytes)
}
