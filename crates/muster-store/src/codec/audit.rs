//! Encodes audit records.

use muster_core::AuditRecord;

use super::value::{decode, encode};
use crate::Result;

const WHAT: &str = "audit log record";

pub(crate) fn encode_audit(record: &AuditRecord) -> Result<Vec<u8>> {
    encode(WHAT, record)
}

pub(crate) fn decode_audit(bytes: &[u8]) -> Result<AuditRecord> {
    decode(WHAT, bytes)
}
