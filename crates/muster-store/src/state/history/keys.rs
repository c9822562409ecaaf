//! The idempotency keys of finished jobs. A key is valid for a day after its job was accepted, and compaction removes
//! older keys.

use muster_core::{JobId, JobRow, KEPT_KEYS, TenantId, Timestamp};
use rocksdb::WriteBatch;

use super::super::generation::Generation;
use super::super::types::KeyHolder;
use crate::{Error, Result};

fn key_key(tenant: TenantId, key: &str) -> Vec<u8> {
    let mut out = tenant.0.to_be_bytes().to_vec();
    out.extend_from_slice(key.as_bytes());
    out
}

pub(in crate::state) fn encode_holder(holder: &KeyHolder) -> [u8; 24] {
    let mut out = [0; 24];
    out[..16].copy_from_slice(&holder.job.0.to_be_bytes());
    out[16..].copy_from_slice(&holder.enqueued_at.to_be_bytes());
    out
}

pub(in crate::state) fn decode_holder(bytes: &[u8]) -> Result<KeyHolder> {
    let parts = bytes
        .split_first_chunk::<16>()
        .and_then(|(job, at)| Some((job, at.try_into().ok()?)));
    let (job, at) =
        parts.ok_or_else(|| Error::damaged("holder of an idempotency key", format!("it has {} bytes", bytes.len())))?;
    Ok(KeyHolder {
        job: JobId(u128::from_be_bytes(*job)),
        enqueued_at: u64::from_be_bytes(at),
    })
}

/// Returns whether an idempotency key that was acquired at `enqueued_at` has expired at `time`.
pub(in crate::state) fn is_free(enqueued_at: Timestamp, time: Timestamp) -> bool {
    enqueued_at.saturating_add(KEPT_KEYS) <= time
}

pub(in crate::state) fn holder(state: &Generation, tenant: TenantId, key: &str) -> Result<Option<KeyHolder>> {
    let bytes = state.db.get_cf(state.keys()?, key_key(tenant, key));
    let bytes = bytes.map_err(Error::database("reading history"))?;
    bytes.map(|bytes| decode_holder(&bytes)).transpose()
}

/// Stores the idempotency key of a finished job.
pub(super) fn put(state: &Generation, batch: &mut WriteBatch, row: &JobRow) -> Result<()> {
    let Some(key) = &row.spec.idempotency_key else {
        return Ok(());
    };
    // After a key expires, a second job can acquire it and finish before the first job does.
    if holder(state, row.tenant, key)?.is_none_or(|held| held.enqueued_at <= row.enqueued_at) {
        let holder = KeyHolder {
            job: row.spec.id,
            enqueued_at: row.enqueued_at,
        };
        batch.put_cf(state.keys()?, key_key(row.tenant, key), encode_holder(&holder));
    }
    Ok(())
}
