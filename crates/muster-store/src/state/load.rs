//! Streams all rows of the state: one thread reads them while another decodes and consumes them.

use std::sync::Arc;
use std::sync::mpsc::{SyncSender, sync_channel};

use bytes::Bytes;
use muster_core::{Core, Row};
use rocksdb::{IteratorMode, ReadOptions};

use super::cold::ColdReader;
use super::generation::Generation;
use super::pager::Pager;
use super::types::{Loaded, Restored};
use crate::codec::{Meta, decode_row, encode_key};
use crate::{Error, Result};

/// The bytes of stored rows that the reading thread passes to the decoding thread at a time while the state is loaded.
const CHUNK_BYTES: usize = 256 << 10;
/// The number of chunks of stored rows that may be read ahead of the decoding thread while the state is loaded.
const AHEAD: usize = 8;

type Raw = Vec<(Box<[u8]>, Box<[u8]>)>;

/// Loads all rows of the checkpointed state into one list, with the checkpoint's applied position and membership.
pub(super) fn all(state: &Generation) -> Result<Loaded> {
    let Meta { applied, membership } = state.meta()?;
    Ok(Loaded {
        rows: rows(state, |rows| rows.collect())?,
        applied,
        membership,
    })
}

/// Rebuilds the state machine from the checkpointed rows as they are read. `pager` keeps the payloads of a large
/// backlog out of memory. Without it, the payloads are replaced by zeros, and the state is only fit to be checked.
pub(super) fn restore(state: &Generation, cold: ColdReader, pager: Option<&Pager>) -> Result<Restored> {
    let reader = Arc::new(cold);
    let cold = Arc::clone(&reader);
    let Meta { applied, membership } = state.meta()?;
    let core = rows(state, |rows| match pager {
        _ if applied.is_none() => Core::restore_streamed(std::iter::empty(), cold),
        Some(pager) => pager.restore(rows, cold),
        None => Core::restore_streamed(without_payloads(rows), cold),
    });
    // The core reports every failed read as an inconsistency, even if the data is intact.
    if let Some(error) = reader.failure().filter(|error| !error.is_damage()) {
        return Err(error);
    }
    Ok(Restored {
        core: core?,
        applied,
        membership,
    })
}

/// Replaces each job's payload by a slice of one shared buffer, which has the same length but needs no memory.
fn without_payloads(rows: impl Iterator<Item = Row>) -> impl Iterator<Item = Row> {
    let mut zeros = Bytes::new();
    rows.map(move |mut row| {
        if let Row::Job(job) = &mut row {
            let payload = &mut Arc::make_mut(&mut Arc::make_mut(job).spec).payload.data;
            if zeros.len() < payload.len() {
                zeros = vec![0; payload.len().next_power_of_two()].into();
            }
            *payload = zeros.slice(..payload.len());
        }
        row
    })
}

/// Passes all rows of the checkpointed state to `consume`, with the job rows last. Fails if a row does not decode or is
/// stored under another row's key.
pub(super) fn rows<T: Send>(
    state: &Generation,
    consume: impl FnOnce(&mut dyn Iterator<Item = Row>) -> T + Send,
) -> Result<T> {
    let (chunks, read) = sync_channel::<Raw>(AHEAD);
    std::thread::scope(|scope| {
        let decoding = scope.spawn(move || {
            let mut fault = None;
            let decoded = read.into_iter().flatten().map(|(key, value)| decode(&key, &value));
            let consumed = consume(
                &mut decoded
                    .map_while(|row| row.map_err(|error| fault = Some(error)).ok())
                    .fuse(),
            );
            fault.map_or(Ok(consumed), Err)
        });
        let outcome = send(state, chunks);
        let consumed = decoding
            .join()
            .unwrap_or_else(|_| Err(Error::damaged("state row", "decoding it panicked")));
        // A decoding error takes precedence, because it also stops the reader.
        let consumed = consumed?;
        outcome.map(|()| consumed)
    })
}

/// Reads all rows and sends them to the decoder in chunks. Returns early if the decoder has stopped.
fn send(state: &Generation, chunks: SyncSender<Raw>) -> Result<()> {
    let (mut chunk, mut bytes) = (Vec::new(), 0);
    let rows = state.rows()?.into_iter().flat_map(|family| {
        let mut options = ReadOptions::default();
        // Each row is read only once, so leave the cache to point lookups.
        options.fill_cache(false);
        options.set_readahead_size(2 << 20);
        state.db.iterator_cf_opt(family, options, IteratorMode::Start)
    });
    for item in rows {
        let (key, value) = item.map_err(Error::database("loading the state"))?;
        bytes += key.len() + value.len();
        chunk.push((key, value));
        if bytes >= CHUNK_BYTES {
            bytes = 0;
            if chunks.send(std::mem::take(&mut chunk)).is_err() {
                return Ok(());
            }
        }
    }
    let _gave_up = chunks.send(chunk);
    Ok(())
}

fn decode(key: &[u8], value: &[u8]) -> Result<Row> {
    let row = decode_row(value)?;
    if *encode_key(&row.key()) != *key {
        return Err(Error::damaged("state row", "it is stored under the key of another row"));
    }
    Ok(row)
}
