//! Reads finished jobs in the layout of release 0.1, which is never written. The key is the tenant, the inverted finish
//! index and the inverted sequence, and `ids` maps job ids to it.

use muster_core::{JobId, JobRow, TenantId};
use rocksdb::{IteratorMode, ReadOptions};

use super::super::generation::Generation;
use super::position::HistoryPosition;
use crate::codec::decode_job;
use crate::{Error, Result};

const BY_ID: &str = "history id index";
/// The length, in bytes, of a finished job's key in the layout of release 0.1.
pub(super) const KEY: usize = 24;

pub(super) fn key(tenant: TenantId, position: HistoryPosition) -> Vec<u8> {
    [&tenant.0.to_be_bytes()[..], position.bytes()].concat()
}

/// Decodes an entry of the index by job id into the id and the key of the job's row.
pub(in crate::state) fn decode_id(key: &[u8], value: &[u8]) -> Result<(JobId, [u8; KEY])> {
    let parts = || Some((u128::from_be_bytes(key.try_into().ok()?), value.try_into().ok()?));
    parts().map(|(id, position)| (JobId(id), position)).ok_or_else(|| {
        let sizes = format!("an entry has {} and {} bytes", key.len(), value.len());
        Error::damaged(BY_ID, sizes)
    })
}

pub(super) fn job(state: &Generation, id: JobId) -> Result<Option<JobRow>> {
    let (key, ids) = (id.0.to_be_bytes(), state.ids()?);
    let entry = || state.db.get_cf(ids, key).map_err(Error::database("reading history"));
    let Some(position) = entry()? else {
        return Ok(None);
    };
    let (_, position) = decode_id(&key, &position)?;
    let bytes = state.db.get_cf(state.history()?, position);
    let Some(bytes) = bytes.map_err(Error::database("reading history"))? else {
        return match entry()? {
            // A purge deleted the entry and the row between the two reads.
            None => Ok(None),
            Some(_) => Err(Error::damaged(BY_ID, "it refers to a job that does not exist")),
        };
    };
    let row = decode_job(&bytes)?;
    if row.spec.id != id {
        return Err(Error::damaged(BY_ID, "it refers to the wrong job"));
    }
    Ok(Some(row))
}

/// Iterates over a tenant's finished jobs in the layout of release 0.1, from the given position, most recently finished
/// first.
pub(super) fn from(
    state: &Generation,
    tenant: TenantId,
    position: HistoryPosition,
) -> Result<impl Iterator<Item = Result<(HistoryPosition, JobRow)>>> {
    let mut options = ReadOptions::default();
    options.set_iterate_lower_bound(key(tenant, position));
    options.set_iterate_upper_bound(tenant.0.saturating_add(1).to_be_bytes());
    let jobs = state.db.iterator_cf_opt(state.history()?, options, IteratorMode::Start);
    Ok(jobs.map(|job| {
        let (key, bytes) = job.map_err(Error::database("reading history"))?;
        Ok((
            HistoryPosition::read(key.get(8..).unwrap_or_default())?,
            decode_job(&bytes)?,
        ))
    }))
}
