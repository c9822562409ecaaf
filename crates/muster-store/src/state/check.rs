//! Verifies the whole state database: checksums, decoding, record keys and index entries.

use std::ops::ControlFlow;
use std::sync::Arc;

use muster_core::Row;
use rocksdb::{IteratorMode, ReadOptions};

use super::audit;
use super::generation::{ColumnFamily, Generation};
use super::history;
use super::stats;
use crate::codec::{decode_row, encode_key};
use crate::{Error, Result};

/// The readahead size for a full scan.
const READAHEAD: usize = 2 << 20;

/// The number of records of each type that a verification of the state database read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StateCounts {
    /// The number of rows of the checkpointed state, such as live jobs, tenants and queues.
    pub rows: u64,
    /// The number of cold jobs, which are not included in `rows`.
    pub cold_jobs: u64,
    /// The number of finished jobs in the history.
    pub ended_jobs: u64,
    /// The number of entries in the history's index by job id.
    pub ids: u64,
    /// The number of entries in the history's index by idempotency key.
    pub keys: u64,
    /// The feature level in the state's metadata row.
    pub level: u32,
}

/// A callback that receives each fault found in the state database, and decides whether the verification continues.
pub(crate) type Report<'a> = &'a mut dyn FnMut(Error) -> ControlFlow<()>;

/// A callback that checks one key and its value.
type RecordVisitor<'a> = &'a mut dyn FnMut(&[u8], &[u8]) -> Result<()>;

/// Runs a verification that stops at its first fault, and returns that fault as an error.
pub(super) fn until_fault<T>(verify: impl FnOnce(Report<'_>) -> Result<T>) -> Result<T> {
    let mut fault = None;
    let result = verify(&mut |error| {
        fault.get_or_insert(error);
        ControlFlow::Break(())
    });
    fault.map_or(result, Err)
}

/// Checks that every record in the state database decodes and is stored under its own key, and counts the records.
/// Calls `read` with the running total after every 1,000 records.
pub(super) fn records(state: &Arc<Generation>, report: Report<'_>, read: &mut dyn FnMut(u64)) -> Result<StateCounts> {
    let mut counts = StateCounts::default();
    if let Err(error) = state.meta()
        && report(error).is_break()
    {
        return Ok(counts);
    }
    let mut progress = ProgressCounter { total: 0, read };
    let mut visit = |key: &[u8], value: &[u8]| {
        counts.rows += 1;
        progress.tick();
        let row = decode_row(value)?;
        if let Row::Meta(meta) = &row {
            counts.level = meta.level;
        }
        if *encode_key(&row.key()) != *key {
            return Err(Error::damaged("state row", "it is stored under the key of another row"));
        }
        Ok(())
    };
    let [others, jobs] = state.rows()?;
    let mut flow = scan(state, others, report, &mut visit);
    if flow.is_continue() {
        flow = scan(state, jobs, report, &mut visit);
    }
    if flow.is_continue() {
        match super::cold::verify(state, &mut || progress.tick()) {
            Ok(jobs) => counts.cold_jobs = jobs,
            Err(error) => flow = report(error),
        }
    }
    if flow.is_continue() {
        ended_records(state, report, &mut progress, &mut counts)?;
    }
    Ok(counts)
}

/// Checks the records that [`super::load`] does not read: finished jobs, audit records and statistics.
pub(super) fn ended(state: &Generation, report: Report<'_>) -> Result<()> {
    let mut progress = ProgressCounter {
        total: 0,
        read: &mut |_| {},
    };
    ended_records(state, report, &mut progress, &mut StateCounts::default())
}

/// Counts the records read, and reports progress.
struct ProgressCounter<'a> {
    total: u64,
    read: &'a mut dyn FnMut(u64),
}

impl ProgressCounter<'_> {
    fn tick(&mut self) {
        self.total += 1;
        if self.total.is_multiple_of(1_000) {
            (self.read)(self.total);
        }
    }
}

fn ended_records(
    state: &Generation,
    report: Report<'_>,
    progress: &mut ProgressCounter<'_>,
    counts: &mut StateCounts,
) -> Result<()> {
    let mut flow = scan(state, state.history()?, report, &mut |key, value| {
        progress.tick();
        history::check::record(key, value, counts)
    });
    if flow.is_continue() {
        flow = scan(state, state.ids()?, report, &mut |key, value| {
            counts.ids += 1;
            progress.tick();
            history::decode_id(key, value).map(drop)
        });
    }
    if flow.is_continue() {
        flow = scan(state, state.keys()?, report, &mut |_, value| {
            counts.keys += 1;
            progress.tick();
            history::decode_holder(value).map(drop)
        });
    }
    if flow.is_continue() {
        audit::check(state, report)?;
        if let Err(error) = stats::check(state) {
            let _last = report(error);
        }
    }
    Ok(())
}

/// Checks that every entry of the history's indexes refers to a finished job, and that every finished job has its index
/// entries.
pub(super) fn indexes(state: &Generation, report: Report<'_>) -> Result<()> {
    let time = state.time()?;
    let mut recount = history::check::Recount::default();
    let flow = scan(state, state.history()?, report, &mut |key, value| {
        history::check::links(state, key, value, time, &mut recount)
    });
    if flow.is_break() {
        return Ok(());
    }
    if let Err(error) = recount.end()
        && report(error).is_break()
    {
        return Ok(());
    }
    let flow = scan(state, state.ids()?, report, &mut |key, value| {
        let (id, _) = history::decode_id(key, value)?;
        history::known(state, id, time).map(drop)
    });
    if flow.is_continue() {
        let _last = scan(state, state.keys()?, report, &mut |_, value| {
            let holder = history::decode_holder(value)?;
            if history::is_free(holder.enqueued_at, time) || history::known(state, holder.job, time)?.is_some() {
                return Ok(());
            }
            Err(Error::damaged(
                "history idempotency key index",
                format!("it refers to job {}, which does not exist", holder.job),
            ))
        });
    }
    Ok(())
}

/// Calls `visit` with every key and value of a column family, and passes its errors to `report`. A database error ends
/// the scan of that family.
fn scan(
    state: &Generation,
    family: &ColumnFamily<'_>,
    report: Report<'_>,
    visit: RecordVisitor<'_>,
) -> ControlFlow<()> {
    let mut options = ReadOptions::default();
    options.fill_cache(false);
    options.set_readahead_size(READAHEAD);
    for item in state.db.iterator_cf_opt(family, options, IteratorMode::Start) {
        match item {
            Ok((key, value)) => {
                if let Err(error) = visit(&key, &value) {
                    report(error)?;
                }
            }
            Err(source) => return report(Error::database("reading the state")(source)),
        }
    }
    ControlFlow::Continue(())
}
