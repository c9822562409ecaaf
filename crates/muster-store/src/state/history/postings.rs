//! Posting lists, the search index of the history: the positions of the finished jobs that have a search term, such as
//! a queue.
//!
//! Each checkpoint writes one or more lists per term, so a term's lists in an expiry bucket are in checkpoint order and
//! add little to the size of the rows.

use std::collections::BTreeMap;

use muster_core::{BatchJob, GroupId, JobId, JobRow, Origin, TenantId, Timestamp};
use rocksdb::{DBRawIteratorWithThreadMode, ReadOptions, WriteBatch};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::super::generation::{Db, Generation, Snapshot};
use super::bucket::Bucket;
use super::position::{HistoryPosition, posting_key, row_key};
use crate::codec::{decode_job, decode_posting, encode_posting};
use crate::{Error, Result};

/// The maximum number of jobs in one posting list of the history's search index.
const LIST_MAX: usize = 1_000;

/// A property by which the history of finished jobs can be searched.
#[derive(Clone, Copy, Debug)]
pub(super) enum By<'a> {
    Tenant,
    Queue(&'a str),
    Kind(&'a str),
    State(muster_core::JobState),
    Tag(&'a str),
    Correlation(&'a str),
    Group(GroupId),
    Batch(JobId),
    Parent(JobId),
    Origin(Origin),
    UnreadSignals,
}

impl By<'_> {
    /// Returns the search term for a job's origin, or `None` for the API. Most jobs come from the API, so indexing that
    /// origin would add a cost to each of them and filter out almost nothing.
    pub fn origin(origin: Origin) -> Option<Self> {
        (origin != Origin::Api).then_some(Self::Origin(origin))
    }

    /// Returns the hash under which a tenant's jobs with this property are indexed. Searches check the rows themselves,
    /// so a collision only costs time.
    pub fn term(self, tenant: TenantId) -> u64 {
        let (state, group, job);
        let (what, value) = match self {
            Self::Tenant => (0, &[][..]),
            Self::Queue(name) => (1, name.as_bytes()),
            Self::Kind(name) => (2, name.as_bytes()),
            Self::State(of_job) => {
                state = [of_job as u8];
                (3, &state[..])
            }
            Self::Tag(tag) => (4, tag.as_bytes()),
            Self::Correlation(id) => (5, id.as_bytes()),
            Self::Group(id) => {
                group = id.to_le_bytes();
                (6, &group[..])
            }
            Self::Batch(id) => {
                job = id.0.to_le_bytes();
                (7, &job[..])
            }
            Self::Parent(id) => {
                job = id.0.to_le_bytes();
                (8, &job[..])
            }
            Self::Origin(origin) => {
                state = [origin as u8];
                (9, &state[..])
            }
            Self::UnreadSignals => (10, &[][..]),
        };
        xxh3_64_with_seed(value, tenant.0 << 8 | what)
    }
}

/// Returns all search terms of a job.
pub(super) fn terms(row: &JobRow) -> impl Iterator<Item = u64> {
    let spec = &row.spec;
    let all = [
        By::Tenant,
        By::Queue(&spec.queue),
        By::Kind(&spec.kind),
        By::State(row.state),
    ];
    let own = spec.tags().map(By::Tag).chain(spec.correlation().map(By::Correlation));
    let group = (row.group != 0).then_some(By::Group(row.group));
    let batches = spec.batch().into_iter().flat_map(BatchJob::batches).map(By::Batch);
    let source = batches
        .chain(spec.parent().map(By::Parent))
        .chain(By::origin(spec.origin))
        .chain(has_unread_signals(row).then_some(By::UnreadSignals));
    all.into_iter()
        .chain(own)
        .chain(group)
        .chain(source)
        .map(|by| by.term(row.tenant))
}

fn has_unread_signals(row: &JobRow) -> bool {
    row.unread_signals() > 0 && row.successor().is_none()
}

/// Returns whether [`terms`] is certain to be the same for both jobs. It must compare every field that `terms` reads.
fn has_same_terms(a: &JobRow, b: &JobRow) -> bool {
    let (x, y) = (&a.spec, &b.spec);
    (a.tenant, a.state, a.group, x.origin) == (b.tenant, b.state, b.group, y.origin)
        && (x.queue == y.queue && x.kind == y.kind && x.metadata == y.metadata)
        && (x.extras.is_none() && y.extras.is_none())
        && has_unread_signals(a) == has_unread_signals(b)
}

/// The stored form of a posting list: the history positions of finished jobs that share a search term, such as a queue.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Posting {
    /// The earliest finish time of the jobs in the list.
    pub ended_from: Timestamp,
    /// For each job, most recently finished first: the log index of its finish, as a delta from the previous element,
    /// and its sequence number.
    jobs: Vec<(u64, u64)>,
}

impl Posting {
    fn new(ended_from: Timestamp, positions: &[HistoryPosition]) -> Self {
        let mut before = u64::MAX;
        let jobs = positions.iter().map(|position| {
            let index = position.ended_index();
            (std::mem::replace(&mut before, index) - index, position.sequence())
        });
        Self {
            ended_from,
            jobs: jobs.collect(),
        }
    }

    /// Returns a sample posting list of two jobs.
    #[cfg(test)]
    pub fn sample() -> Self {
        Self::new(
            1_700_000_000_900,
            &[HistoryPosition::at(60, 2 << 20), HistoryPosition::at(58, 1 << 20)],
        )
    }

    pub(in crate::state) fn positions(&self) -> impl Iterator<Item = HistoryPosition> {
        self.jobs.iter().scan(u64::MAX, |index, (distance, sequence)| {
            *index = index.saturating_sub(*distance);
            Some(HistoryPosition::at(*index, *sequence))
        })
    }
}

/// The entries that one checkpoint adds to the history's search index: job positions and finish times, by expiry bucket
/// and search term.
#[derive(Default)]
pub(super) struct Postings(BTreeMap<(Bucket, u64), Vec<(HistoryPosition, Timestamp)>>);

impl Postings {
    /// Indexes finished jobs under their search terms, each in its expiry bucket. The terms of consecutive, similar
    /// jobs are computed once.
    pub fn add(&mut self, jobs: &[(Bucket, &JobRow)]) {
        for run in jobs.chunk_by(|a, b| a.0 == b.0 && has_same_terms(a.1, b.1)) {
            let (bucket, first) = run[0];
            for term in terms(first) {
                let positions = run.iter().map(|(_, row)| (HistoryPosition::of(row), row.ended_at));
                self.0.entry((bucket, term)).or_default().extend(positions);
            }
        }
    }

    pub fn write(self, state: &Generation, batch: &mut WriteBatch) -> Result<()> {
        for ((bucket, term), mut jobs) in self.0 {
            jobs.sort_unstable();
            // A job that is added late can fall within the range of an existing list, so late buckets use one list per
            // job.
            let list_max = if bucket.is_late() { 1 } else { LIST_MAX };
            for jobs in jobs.chunks(list_max) {
                let ended_from = jobs.iter().map(|(_, ended_at)| *ended_at).min().unwrap_or_default();
                let positions: Vec<HistoryPosition> = jobs.iter().map(|(position, _)| *position).collect();
                let list = Posting::new(ended_from, &positions);
                batch.put_cf(
                    state.history()?,
                    posting_key(bucket, term, positions[0]),
                    encode_posting(&list)?,
                );
            }
        }
        Ok(())
    }
}

/// Removes a job from the search index if it is in a late bucket (one for jobs added out of finish order), where each
/// posting list has a single job. In other buckets its entries stay until the bucket is deleted.
pub(super) fn remove(state: &Generation, batch: &mut WriteBatch, bucket: Bucket, row: &JobRow) -> Result<()> {
    for term in terms(row).filter(|_| bucket.is_late()) {
        batch.delete_cf(state.history()?, posting_key(bucket, term, HistoryPosition::of(row)));
    }
    Ok(())
}

/// A cursor over the finished jobs that have one search term, across all expiry buckets and most recently finished
/// first.
pub(super) struct TermCursor<'a> {
    buckets: Vec<BucketCursor<'a>>,
    /// Posting lists and rows are read from one RocksDB snapshot, because a checkpoint can move a job to another expiry
    /// bucket during a search.
    snapshot: Snapshot<'a>,
}

/// A cursor over the finished jobs that have one search term, within one expiry bucket of the history.
struct BucketCursor<'a> {
    bucket: Bucket,
    term: u64,
    lists: DBRawIteratorWithThreadMode<'a, Db>,
    /// The history positions of the jobs in the posting list that was read last.
    positions: Vec<HistoryPosition>,
    at: usize,
    ended_from: Timestamp,
    /// Whether the cursor has passed the last posting list of its search term.
    exhausted: bool,
}

impl<'a> TermCursor<'a> {
    pub fn open(state: &'a Generation, term: u64) -> Result<Self> {
        // A bucket is registered before it is written, so the set that is read afterwards covers the snapshot.
        let snapshot = state.db.snapshot();
        let open = |bucket: &Bucket| {
            let mut options = ReadOptions::default();
            options.set_snapshot(&snapshot);
            options.set_iterate_lower_bound(posting_key(*bucket, term, HistoryPosition::FIRST));
            let mut end = posting_key(*bucket, term, HistoryPosition::at(0, 0));
            end.push(0);
            options.set_iterate_upper_bound(end);
            Ok(BucketCursor {
                bucket: *bucket,
                term,
                lists: state.db.raw_iterator_cf_opt(state.history()?, options),
                positions: Vec::new(),
                at: 0,
                ended_from: 0,
                exhausted: false,
            })
        };
        let buckets = state.buckets().iter().map(open).collect::<Result<_>>()?;
        Ok(Self { buckets, snapshot })
    }

    /// Advances to the first job at or after `to`, and returns that job's position.
    pub fn seek(&mut self, to: HistoryPosition) -> Result<Option<HistoryPosition>> {
        for part in &mut self.buckets {
            part.seek(to)?;
        }
        Ok(self.buckets.iter().filter_map(BucketCursor::position).min())
    }

    /// Returns the row at the current position. A job whose retention changed may also be listed in the bucket that it
    /// was moved from.
    pub fn row(&self, state: &Generation, position: HistoryPosition) -> Result<Option<JobRow>> {
        for part in self.buckets.iter().filter(|part| part.position() == Some(position)) {
            let bytes = self.snapshot.get_cf(state.history()?, row_key(part.bucket, position));
            if let Some(bytes) = bytes.map_err(Error::database("reading history"))? {
                return decode_job(&bytes).map(Some);
            }
        }
        Ok(None)
    }

    /// Returns the first position that can have a job that finished before `time`.
    pub fn ended_before(&mut self, time: Timestamp) -> Result<HistoryPosition> {
        let Some(first) = self.seek(HistoryPosition::FIRST)? else {
            return Ok(HistoryPosition::FIRST);
        };
        // Binary search. All jobs that finished at or after the log index `late` are too recent.
        let (mut early, mut late) = (0, first.ended_index().saturating_add(1));
        while early + 1 < late {
            let middle = early + (late - early) / 2;
            self.buckets.iter_mut().for_each(BucketCursor::rewind);
            self.seek(HistoryPosition::at(middle, u64::MAX))?;
            let next = self.buckets.iter().filter(|part| part.position().is_some());
            match next.min_by_key(|part| part.position()) {
                Some(part) if part.ended_from >= time => {
                    late = part
                        .positions
                        .last()
                        .map_or(middle, |last| last.ended_index())
                        .min(middle);
                }
                _ => early = middle,
            }
        }
        self.buckets.iter_mut().for_each(BucketCursor::rewind);
        Ok(HistoryPosition::at(early, u64::MAX))
    }
}

impl BucketCursor<'_> {
    fn position(&self) -> Option<HistoryPosition> {
        self.positions.get(self.at).copied()
    }

    fn rewind(&mut self) {
        self.positions.clear();
        self.exhausted = false;
    }

    fn seek(&mut self, to: HistoryPosition) -> Result<()> {
        if self.exhausted || self.position().is_some_and(|at| at >= to) {
            return Ok(());
        }
        if self.positions.last().is_none_or(|last| *last < to) {
            // The list that would contain `to` starts at or before it.
            self.lists.seek_for_prev(posting_key(self.bucket, self.term, to));
            if !self.lists.valid() {
                self.lists.seek_to_first();
            }
            self.read()?;
            if self.positions.last().is_some_and(|last| *last < to) {
                self.lists.next();
                self.read()?;
            }
        }
        self.at = self.positions.partition_point(|position| *position < to);
        Ok(())
    }

    fn read(&mut self) -> Result<()> {
        self.positions.clear();
        if let Some(bytes) = self.lists.value() {
            let list = decode_posting(bytes)?;
            self.positions.extend(list.positions());
            self.ended_from = list.ended_from;
        } else {
            self.lists.status().map_err(Error::database("reading history"))?;
            self.exhausted = true;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn posting_list_round_trips() {
        let positions = [(9, 5), (9, 3), (7, 8), (0, 0)].map(|(index, sequence)| HistoryPosition::at(index, sequence));
        let list = Posting::new(70, &positions);
        assert_eq!(list.positions().collect::<Vec<_>>(), positions);
        assert_eq!(decode_posting(&encode_posting(&list).unwrap()).unwrap(), list);
    }
}
