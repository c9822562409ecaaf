//! Stores, for each group of dead jobs with the same error, the number of jobs and one sample job.
//!
//! The counters are stored in their jobs' expiry bucket. Each covers jobs with the same expiry, so expired jobs are
//! never counted. A counter is updated in the same batch as the job's row.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use muster_core::{GroupId, JobFilter, JobId, JobRow, JobState, LogIndex, Name, Removal, Removed, TenantId, Timestamp};
use rocksdb::{ReadOptions, WriteBatch};
use serde::{Deserialize, Serialize};

use super::super::generation::Generation;
use super::bucket::Bucket;
use super::id_index::has_expired;
use super::position::{GROUPS, HistoryPosition, key};
use super::postings::{By, TermCursor};
use super::removals::Hidden;
use crate::codec::{decode_group, encode_group};
use crate::{Error, Result};

/// The maximum length, in bytes, of the error message that is stored as the example for a group of dead jobs.
const MESSAGE_MAX: usize = 500;
/// The maximum number of stored counters that one query for the groups of dead jobs reads.
const COUNTERS_MAX: usize = 200_000;
/// The maximum number of jobs that one query for the groups of dead jobs looks up individually, because the stored
/// counters do not reflect their changes yet. A checkpoint occurs before more accumulate.
const LOOKUPS_MAX: usize = 10_000;

/// A group of dead jobs that failed with the same error and have not been redriven.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeadGroup {
    /// The number of dead jobs in the group.
    pub jobs: u64,
    /// When the group's first job died, in the cluster's wall-clock time.
    pub first_at: Timestamp,
    /// When the last job died.
    pub last_at: Timestamp,
    /// The job that died last. Of jobs that died at the same time, it is the one with the highest id.
    pub last: JobId,
    /// The kind of the job that died last.
    pub kind: Name,
    /// The error class of the job that died last.
    pub class: Name,
    /// The error message of the job that died last, which may be truncated.
    pub message: Name,
    /// Whether the jobs are children whose failures were passed to their parents.
    pub children: bool,
}

impl DeadGroup {
    fn of(row: &JobRow) -> Self {
        let died_at = row.ended_at.saturating_add_signed(row.clock_offset);
        let error = row.error.clone().unwrap_or_default();
        let end = error.message.floor_char_boundary(MESSAGE_MAX);
        Self {
            jobs: 1,
            first_at: died_at,
            last_at: died_at,
            last: row.spec.id,
            kind: row.spec.kind.clone(),
            class: error.class,
            message: if end == error.message.len() {
                error.message
            } else {
                error.message[..end].into()
            },
            children: row.is_in_group_of_children(),
        }
    }

    fn add(&mut self, other: Self) {
        let (jobs, first_at) = (self.jobs + other.jobs, self.first_at.min(other.first_at));
        if (other.last_at, other.last) >= (self.last_at, self.last) {
            *self = other;
        }
        (self.jobs, self.first_at) = (jobs, first_at);
    }
}

/// Merges `more` into the group at `key`.
fn merge<K: Ord>(groups: &mut BTreeMap<K, DeadGroup>, key: K, more: DeadGroup) {
    match groups.get_mut(&key) {
        Some(group) => group.add(more),
        None => drop(groups.insert(key, more)),
    }
}

/// The dead jobs that share one stored counter: those with the same tenant, error group and expiry time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Cohort {
    pub tenant: TenantId,
    pub group: GroupId,
    pub leaves_at: Timestamp,
}

impl Cohort {
    pub fn of(row: &JobRow) -> Option<Self> {
        (row.group != 0).then_some(Self {
            tenant: row.tenant,
            group: row.group,
            leaves_at: row.leaves_at,
        })
    }

    fn key(self, bucket: Bucket) -> Vec<u8> {
        let parts = [self.tenant.0, self.group, self.leaves_at].map(u64::to_be_bytes);
        key(bucket, GROUPS, &[&parts[0], &parts[1], &parts[2]])
    }

    /// Decodes the tenant, error group and expiry time from the part of a counter's key after the bucket and the record
    /// type.
    pub fn read(bytes: &[u8]) -> Result<Self> {
        let part = |at: usize| Some(u64::from_be_bytes(bytes.get(8 * at..8 * at + 8)?.try_into().ok()?));
        let cohort = || {
            let (tenant, group, leaves_at) = (TenantId(part(0)?), part(1)?, part(2)?);
            let cohort = Self {
                tenant,
                group,
                leaves_at,
            };
            (bytes.len() == 24).then_some(cohort)
        };
        cohort().ok_or_else(|| Error::damaged("dead job count", format!("its key ends with {} bytes", bytes.len())))
    }
}

/// The changes that one write batch makes to the stored counts of dead jobs per error group.
#[derive(Default)]
pub(in crate::state) struct Counts {
    /// For each stored counter: the number of dead jobs to subtract, and a summary of the dead jobs to add.
    changes: BTreeMap<(Bucket, Cohort), (u64, Option<DeadGroup>)>,
    /// For each removal in this batch that drops whole expiry buckets early: its log index, and the expiry time up to
    /// which it drops them.
    cuts: Vec<(LogIndex, Timestamp)>,
}

impl Counts {
    pub fn with(removals: &[Arc<Removal>]) -> Self {
        let cut = |removal: &Arc<Removal>| match removal.jobs {
            Removed::Next { until } => Some((removal.index, until)),
            _ => None,
        };
        Self {
            cuts: removals.iter().filter_map(cut).collect(),
            ..Self::default()
        }
    }

    fn is_cut(&self, bucket: Bucket, ended: LogIndex) -> bool {
        let cut = |(index, until): &(LogIndex, Timestamp)| ended < *index && bucket.is_expired(*until);
        self.cuts.iter().any(cut)
    }

    /// Adds a job that is written to an expiry bucket to the count of its error group, if it is a dead job that belongs
    /// to one.
    pub(super) fn add(&mut self, bucket: Bucket, row: &JobRow) {
        if let Some(cohort) = Cohort::of(row)
            && !self.is_cut(bucket, row.changed_index)
        {
            let (_, more) = self.changes.entry((bucket, cohort)).or_default();
            let one = DeadGroup::of(row);
            match more {
                Some(more) => more.add(one),
                None => *more = Some(one),
            }
        }
    }

    /// Subtracts a stored dead job from the count of its error group, because it leaves its expiry bucket or the group.
    pub(super) fn take(&mut self, bucket: Bucket, row: &JobRow) {
        if let Some(cohort) = Cohort::of(row) {
            self.changes.entry((bucket, cohort)).or_default().0 += 1;
        }
    }

    pub fn write(self, state: &Generation, batch: &mut WriteBatch) -> Result<()> {
        let history = state.history()?;
        for ((bucket, cohort), (gone, more)) in &self.changes {
            let key = cohort.key(*bucket);
            // All stored jobs finished before the removals in this batch, so the counters of an affected bucket restart
            // from zero.
            let before = if self.is_cut(*bucket, 0) {
                None
            } else {
                let bytes = state.db.get_cf(history, &key);
                let bytes = bytes.map_err(Error::database("reading history"))?;
                bytes.map(|bytes| decode_group(&bytes)).transpose()?
            };
            let left = before.map(|mut group| {
                group.jobs = group.jobs.saturating_sub(*gone);
                group
            });
            let left = left.filter(|group| group.jobs > 0);
            let after = match (left, more.clone()) {
                (Some(mut left), Some(more)) => {
                    left.add(more);
                    Some(left)
                }
                (left, more) => left.or(more),
            };
            match after {
                Some(group) => batch.put_cf(history, key, encode_group(&group)?),
                None => batch.delete_cf(history, key),
            }
        }
        Ok(())
    }
}

/// Returns the key range of the counters of dead jobs in one expiry bucket.
pub(super) fn range(bucket: Bucket) -> (Vec<u8>, Vec<u8>) {
    (key(bucket, GROUPS, &[]), bucket.after())
}

/// Returns a tenant's groups of dead jobs according to the stored counters, without expired jobs. The flag is `false`
/// if there were too many counters to read.
fn written(
    state: &Generation,
    tenant: TenantId,
    gone: impl Fn(Bucket, Timestamp) -> bool,
) -> Result<(BTreeMap<GroupId, DeadGroup>, bool)> {
    let mut groups = BTreeMap::new();
    let mut budget = COUNTERS_MAX;
    for bucket in state.buckets().iter() {
        let mut options = ReadOptions::default();
        options.set_iterate_lower_bound(key(*bucket, GROUPS, &[&tenant.0.to_be_bytes()]));
        options.set_iterate_upper_bound(key(*bucket, GROUPS, &[&tenant.0.saturating_add(1).to_be_bytes()]));
        let counts = state
            .db
            .iterator_cf_opt(state.history()?, options, rocksdb::IteratorMode::Start);
        for count in counts {
            if budget == 0 {
                return Ok((groups, false));
            }
            budget -= 1;
            let (key, bytes) = count.map_err(Error::database("reading history"))?;
            let cohort = Cohort::read(key.get(9..).unwrap_or_default())?;
            if !gone(*bucket, cohort.leaves_at) {
                merge(&mut groups, cohort.group, decode_group(&bytes)?);
            }
        }
    }
    Ok((groups, true))
}

/// Returns the groups of a tenant's dead jobs. `unwritten` contains the tenant's jobs that finished since the last
/// checkpoint. The flag is `false` if some groups are missing because there are too many.
pub(in crate::state) fn all(
    state: &Generation,
    tenant: TenantId,
    unwritten: Vec<(HistoryPosition, Arc<JobRow>)>,
    gone: &Hidden,
) -> Result<(BTreeMap<GroupId, DeadGroup>, bool)> {
    let has_left = |bucket, leaves_at| has_expired(leaves_at, gone.time) || gone.covers_bucket(bucket);
    let (mut groups, complete) = written(state, tenant, has_left)?;
    subtract_redriven(state, tenant, gone, &mut groups)?;
    for purge in gone.removals.iter() {
        subtract_purged(state, tenant, purge, gone, &mut groups)?;
    }
    replace_stale_samples(state, tenant, gone, &mut groups)?;
    let unwritten = unwritten.into_iter().filter_map(|(_, row)| gone.visible(row));
    for row in unwritten.filter(|row| row.group != 0) {
        merge(&mut groups, row.group, DeadGroup::of(&row));
    }
    Ok((groups, complete))
}

/// Replaces each sample job that has left its group with the remaining job that died last. A counter keeps its sample
/// when that job is redriven or deleted. After [`LOOKUPS_MAX`] reads, the other groups keep their stored samples.
fn replace_stale_samples(
    state: &Generation,
    tenant: TenantId,
    gone: &Hidden,
    groups: &mut BTreeMap<GroupId, DeadGroup>,
) -> Result<()> {
    let mut budget = LOOKUPS_MAX;
    for (id, group) in groups {
        if budget == 0 {
            break;
        }
        budget -= 1;
        let member = |row: JobRow| {
            gone.visible(Arc::new(row))
                .filter(|row| row.tenant == tenant && row.group == *id)
        };
        if super::job(state, group.last, gone.time)?.and_then(member).is_some() {
            continue;
        }
        let mut cursor = TermCursor::open(state, By::Group(*id).term(tenant))?;
        let (mut latest, mut from) = (None::<DeadGroup>, HistoryPosition::FIRST);
        while budget > 0
            && let Some(position) = cursor.seek(from)?
        {
            (budget, from) = (budget - 1, position.next());
            let Some(row) = cursor.row(state, position)? else {
                continue;
            };
            let sample = DeadGroup::of(&row);
            if latest.as_ref().is_some_and(|latest| sample.last_at < latest.last_at) {
                break;
            }
            if member(row).is_some() && latest.as_ref().is_none_or(|latest| sample.last > latest.last) {
                latest = Some(sample);
            }
        }
        if let Some(latest) = latest {
            *group = DeadGroup {
                jobs: group.jobs,
                first_at: group.first_at,
                ..latest
            };
        }
    }
    Ok(())
}

/// Subtracts from the groups of dead jobs the jobs that were redriven since the last checkpoint, and the jobs that were
/// deleted by id but are still on disk.
fn subtract_redriven(
    state: &Generation,
    tenant: TenantId,
    gone: &Hidden,
    groups: &mut BTreeMap<GroupId, DeadGroup>,
) -> Result<()> {
    let revived = gone.removals.iter().filter_map(|removal| match &removal.jobs {
        Removed::Revived(revived) => Some(revived),
        _ => None,
    });
    let deleted = gone.removals.iter().filter_map(|removal| match &removal.jobs {
        Removed::Matching(purge) if purge.tenant == tenant => Some(purge),
        _ => None,
    });
    let deleted = deleted.flat_map(|purge| purge.only.iter().filter(|job| !purge.except.contains(job)));
    let jobs = revived.flatten().map(|revived| revived.job).chain(deleted.copied());
    let jobs: BTreeSet<JobId> = jobs.take(LOOKUPS_MAX).collect();
    for job in jobs {
        let row = super::job(state, job, gone.time)?.filter(|row| row.tenant == tenant);
        let Some(group) = row.map(|row| row.group) else {
            continue;
        };
        if let Some(counted) = groups.get_mut(&group) {
            counted.jobs = counted.jobs.saturating_sub(1);
            if counted.jobs == 0 {
                groups.remove(&group);
            }
        }
    }
    Ok(())
}

/// Adjusts the counts of dead jobs for a purge of whole error groups that is still in progress, so that only the jobs
/// that it spares are counted.
fn subtract_purged(
    state: &Generation,
    tenant: TenantId,
    removal: &Removal,
    gone: &Hidden,
    groups: &mut BTreeMap<GroupId, DeadGroup>,
) -> Result<()> {
    let Removed::Matching(purge) = &removal.jobs else {
        return Ok(());
    };
    let filter = &purge.filter;
    let of_groups = JobFilter {
        group: filter.group,
        states: filter.states.clone(),
        as_of: filter.as_of,
        ..JobFilter::default()
    };
    let spared_from = match filter.as_of {
        0 => removal.index,
        as_of => removal.index.min(as_of.saturating_add(1)),
    };
    let of_dead = filter.states.is_empty() || filter.states.contains(&JobState::Dead);
    if purge.tenant != tenant || *filter != of_groups || !of_dead || !purge.only.is_empty() {
        return Ok(());
    }
    let purged: Vec<GroupId> = match filter.group {
        0 => groups.keys().copied().collect(),
        group => vec![group],
    };
    for group in purged {
        groups.remove(&group);
        let left = purge
            .except
            .iter()
            .filter_map(|job| super::job(state, *job, gone.time).transpose());
        let mut left = left.collect::<Result<Vec<_>>>()?;
        left.extend(since(state, tenant, group, spared_from)?);
        for row in left.into_iter().filter_map(|row| gone.visible(Arc::new(row))) {
            if row.group == group {
                merge(groups, group, DeadGroup::of(&row));
            }
        }
    }
    Ok(())
}

/// Returns the stored dead jobs of one error group that died at or after a log index.
fn since(state: &Generation, tenant: TenantId, group: GroupId, index: LogIndex) -> Result<Vec<JobRow>> {
    let mut list = TermCursor::open(state, By::Group(group).term(tenant))?;
    let (mut rows, mut from) = (Vec::new(), HistoryPosition::FIRST);
    while rows.len() < LOOKUPS_MAX
        && let Some(position) = list.seek(from)?
        && position.ended_index() >= index
    {
        rows.extend(list.row(state, position)?);
        from = position.next();
    }
    Ok(rows)
}
