//! Finds the jobs that a bulk replay skips because of a more recent job: a later run of the same job, or a
//! newer job with the same unique key. It also skips a child whose parent it replays. A redrive with
//! `skip_superseded` compares unique keys in the same way.
//!
//! The result depends only on the history and the replay's stored row, so a new leader reaches the same result.

use std::collections::HashMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use muster_core::{JobFilter, JobId, JobRow, JobState, Redrive};
use muster_store::StateStore;

use crate::errors::Error;

/// The hash of a unique key and of its scope within a tenant, which is the job kind.
pub(super) type Key = u128;

/// Orders the jobs of a unique key from oldest to newest.
pub(super) type Recency = u128;

pub(super) fn key_of(job: &JobRow) -> Option<Key> {
    let (parts, mut hasher) = (
        [&job.spec.kind, &job.spec.unique_or_yielded()?.key],
        blake3::Hasher::new(),
    );
    for part in parts {
        hasher.update(&part.len().to_le_bytes()).update(part.as_bytes());
    }
    let mut bytes = [0; 16];
    hasher.finalize_xof().fill(&mut bytes);
    Some(Key::from_le_bytes(bytes))
}

/// Returns the lowest and the highest recency that a job can have, which differ if the age of its payload is unknown.
///
/// With `skip_superseded`, a job is as old as its payload. A bulk replay compares the jobs' positions instead, and ranks
/// earlier replays below all other jobs.
pub(super) fn recency_of(job: &JobRow, redrive: &Redrive) -> RangeInclusive<Recency> {
    let known = if redrive.skip_superseded {
        job.payload_sequence().map(Recency::from)
    } else {
        Some(Recency::from(!job.spec.is_replay()) << 64 | Recency::from(job.first_sequence()))
    };
    known.unwrap_or(0)..=known.unwrap_or_else(|| job.payload_sequence_max().into())
}

/// The newest job found so far for each of a fixed set of unique keys.
#[derive(Default)]
pub(super) struct Newest(HashMap<Key, (Recency, JobId)>);

impl Newest {
    pub(super) fn insert(&mut self, key: Key, recency: Recency, job: JobId) {
        self.0.insert(key, (recency, job));
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Records `job` if it is the newest so far of one of the keys. Of two runs with the same position in an ordering
    /// key, the first that is found is kept, because the history lists the latest run first.
    pub(super) fn observe(&mut self, job: &JobRow, redrive: &Redrive) {
        if let Some(newest) = key_of(job).and_then(|key| self.0.get_mut(&key)) {
            let recency = *recency_of(job, redrive).start();
            if newest.0 < recency {
                *newest = (recency, job.spec.id);
            }
        }
    }

    /// Returns the reason to skip `job` if a job with its unique key is certainly newer. A newer job does not replace
    /// the signals that the redrive of an entity restores.
    pub(super) fn newer_than(&self, job: &JobRow, redrive: &Redrive) -> Option<Error> {
        let (recency, by) = *self.0.get(&key_of(job)?)?;
        let is_newer = recency > *recency_of(job, redrive).end();
        (is_newer && (redrive.replay || !job.is_entity())).then_some(Error::SupersededByKey { job: job.spec.id, by })
    }
}

/// Returns the filter for the jobs that can supersede others. A job still does so after it has been redriven, so that
/// a repeated redrive skips the same jobs.
pub(super) fn with_redriven(filter: &JobFilter, redrive: &Redrive) -> JobFilter {
    JobFilter {
        unrevived: filter.unrevived && !redrive.skip_superseded,
        ..filter.clone()
    }
}

/// Returns the reason to skip `job` if `filter` also matches a later run of it, or a parent that replaces it.
/// Blocks on the disk.
pub(super) fn other_run(
    store: &StateStore,
    filter: &JobFilter,
    job: &JobRow,
    redrive: &Redrive,
) -> muster_store::Result<Option<Error>> {
    let id = job.spec.id;
    if let Some(by) = later_run(store, filter, job)? {
        return Ok(Some(Error::SupersededByRun { job: id, by }));
    }
    let parent = job
        .spec
        .parent()
        .filter(|_| redrive.replay)
        .map(|id| store.history_job(id));
    // An `on_cancel` job has a parent too, and so has a job that was added to a batch. A replay enqueues neither.
    let is_child = |parent: &Arc<JobRow>| {
        (parent.state == JobState::Succeeded && job.spec.batch().is_none()) || job.spec.parent_step().is_some()
    };
    let Some(parent) = parent.transpose()?.flatten().filter(is_child) else {
        return Ok(None);
    };
    let by = if filter.fits_ended(&parent) {
        Some(parent.spec.id)
    } else {
        later_run(store, filter, &parent)?
    };
    Ok(by.map(|by| Error::SupersededByParent { job: id, by }))
}

/// Follows the redrives of `job`, and returns the first that matches `filter`.
fn later_run(store: &StateStore, filter: &JobFilter, job: &JobRow) -> muster_store::Result<Option<JobId>> {
    let (mut previous, mut next) = (job.spec.id, job.redriven_as);
    while let Some(id) = next {
        // The id of a deleted redrive may have been reused for an unrelated job.
        let Some(run) = store.history_job(id)?.filter(|run| run.redriven_from == Some(previous)) else {
            break;
        };
        if filter.fits_ended(&run) {
            return Ok(Some(id));
        }
        // Reused ids can also form a cycle, which can only lead back to the first job.
        (previous, next) = (id, run.redriven_as.filter(|next| *next != job.spec.id));
    }
    Ok(None)
}
