//! Queries that find a job wherever it is. They do not load cold jobs, and they read the disk only after the caller has
//! released the state.

use std::sync::Arc;

use bytes::Bytes;

use super::buffer::BufferedStore;
use super::key::{self, SortKey};
use super::record::Record;
use super::store::{ColdError, Direction};
use super::summary::ColdTotals;
use crate::collections::refs::TenantRef;
use crate::core::Core;
use crate::jobs::correlation::correlation_hash;
use crate::jobs::job::{JobRow, JobSpec, JobState};
use crate::protocol::ids::{JobId, TenantId};
use crate::protocol::query::{Acceptance, JobFilter};
use crate::step::Step;

/// The result of a query that may need to read cold jobs. It reflects the state at the time of the query, whenever it
/// is resolved.
#[must_use]
pub enum Lookup<T> {
    /// The resident jobs determine the result.
    Ready(T),
    /// The result requires a read from the disk, which blocks.
    Pending(Box<dyn FnOnce() -> Result<T, ColdError> + Send>),
}

impl<T> Lookup<T> {
    /// Returns the result, and blocks if it must be read from the disk.
    pub fn resolve(self) -> Result<T, ColdError> {
        match self {
            Self::Ready(result) => Ok(result),
            Self::Pending(read) => read(),
        }
    }
}

impl<T: Send + 'static> FromIterator<Lookup<T>> for Lookup<Vec<T>> {
    fn from_iter<I: IntoIterator<Item = Lookup<T>>>(lookups: I) -> Self {
        let (mut lookups, mut ready) = (lookups.into_iter(), Vec::new());
        while let Some(lookup) = lookups.next() {
            if let Lookup::Ready(result) = lookup {
                ready.push(result);
                continue;
            }
            let rest: Vec<_> = std::iter::once(lookup).chain(lookups).collect();
            let all = ready.into_iter().map(Ok).chain(rest.into_iter().map(Lookup::resolve));
            return Self::Pending(Box::new(move || all.collect()));
        }
        Self::Ready(ready)
    }
}

/// The rows of a page of jobs, and the position at which the next page starts, if there is one.
type Page = (Vec<Arc<JobRow>>, Option<Acceptance>);

/// A job that a listing has examined, with its row if it matches the filter.
type Examined = (Acceptance, Option<Arc<JobRow>>);

impl Core {
    pub(super) fn defer<T>(
        &self,
        read: impl FnOnce(&BufferedStore) -> Result<T, ColdError> + Send + 'static,
    ) -> Lookup<T> {
        let store = self.cold.store.snapshot();
        Lookup::Pending(Box::new(move || read(&store)))
    }

    /// Returns a live job with its logs and steps.
    pub fn job(&self, id: JobId) -> Lookup<Option<Arc<JobRow>>> {
        if let Some(&cold) = self.steps.cold.get(&id)
            && let Some(mut row) = self.resident_job(id)
        {
            return self.defer(move |store| {
                let steps = &mut Arc::make_mut(&mut row).steps;
                steps.extend(store.steps(id, cold.parts)?.steps);
                steps.sort_by_key(Step::recorded);
                Ok(Some(row))
            });
        }
        if !self.may_be_cold(id) {
            return Lookup::Ready(self.resident_job(id));
        }
        let offset = self.meta.clock_offset;
        self.defer(move |store| {
            Ok(store
                .find_with_steps(id)?
                .map(|record| Arc::new(record.into_full_row(offset))))
        })
    }

    /// Returns the tenant and the state of each of these jobs, or `None` for a job that is not live.
    pub fn job_states(&self, ids: impl IntoIterator<Item = JobId>) -> Lookup<Vec<Option<(TenantId, JobState)>>> {
        let (mut states, mut cold) = (Vec::new(), Vec::new());
        for id in ids {
            if self.may_be_cold(id) {
                cold.push((states.len(), id));
            }
            let job = self.resident_number(id).map(|number| &self.jobs[number]);
            states.push(job.map(|job| (self.dispatch.lanes()[job.lane].tenant.id(), job.state)));
        }
        if cold.is_empty() {
            return Lookup::Ready(states);
        }
        self.defer(move |store| {
            for (at, id) in cold {
                states[at] = store
                    .find(&key::id(id))?
                    .map(|record| (record.row.tenant, record.row.state));
            }
            Ok(states)
        })
    }

    /// Returns whether a cold job has the id of one of these new jobs, or holds one of their keys.
    pub fn has_cold_conflict<'a>(&self, specs: impl Iterator<Item = &'a JobSpec>) -> Lookup<bool> {
        let keys = self.conflict_entries(specs);
        if keys.is_empty() {
            return Lookup::Ready(false);
        }
        self.defer(move |store| {
            keys.iter()
                .try_fold(false, |found, key| Ok(found || store.get(key)?.is_some()))
        })
    }

    /// Returns the keys of the index entries that exist if cold jobs conflict with these new jobs.
    pub(super) fn conflict_entries<'a>(&self, specs: impl Iterator<Item = &'a JobSpec>) -> Vec<Vec<u8>> {
        let mut keys = Vec::new();
        for spec in specs {
            keys.extend(self.may_be_cold(spec.id).then(|| key::id(spec.id)));
            if spec.has_keys()
                && let Some(tenant) = self.cold_tenant_of(spec)
            {
                keys.extend(self.key_holder_entries(tenant, spec).into_iter().flatten());
            }
        }
        keys
    }

    /// Returns the tenant of a new job, if that tenant has cold jobs.
    pub(super) fn cold_tenant_of(&self, spec: &JobSpec) -> Option<TenantRef> {
        self.tenant_of
            .get(&spec.tenant)
            .copied()
            .filter(|tenant| self.cold.has_jobs_of(*tenant))
    }

    /// Returns false if the summaries show that none of the tenant's cold jobs matches `filter`.
    fn cold_jobs_may_match(&self, tenant: TenantRef, filter: &JobFilter) -> bool {
        /// The number of a queue's lanes above which they are not examined.
        const LANES_MAX: usize = 256;
        let has_state = |totals: &ColdTotals| {
            let mut counts = totals.jobs.by_state().into_iter();
            filter.states.is_empty() || counts.any(|(state, jobs)| jobs > 0 && filter.states.contains(&state))
        };
        if !self.cold.has_jobs_of(tenant) || !has_state(&self.cold.totals) {
            return false;
        }
        let Some(queue) = &filter.queue else { return true };
        let lanes = self.lanes_of_queue(&self.tenants[tenant], queue);
        let mut summaries = lanes
            .iter()
            .filter_map(|lane| self.dispatch.lanes()[*lane].cold.as_ref());
        lanes.len() > LANES_MAX || summaries.any(|cold| has_state(&cold.totals))
    }

    /// Returns the checkpoint that an attempt of a live job has saved, which is empty if there is none.
    pub fn checkpoint_of(&self, id: JobId) -> Lookup<Bytes> {
        if let Some(&cold) = self.steps.cold.get(&id) {
            return self.defer(move |store| Ok(store.steps(id, cold.parts)?.checkpoint.map_or_default(|row| row.data)));
        }
        if !self.may_be_cold(id) {
            return Lookup::Ready(self.resident_checkpoint(id));
        }
        self.defer(move |store| {
            let row = store.find_with_steps(id)?.and_then(|record| record.notes.checkpoint);
            Ok(row.map_or_default(|row| row.data))
        })
    }

    /// Returns up to `limit` of a tenant's live jobs that match `filter` and were accepted before `before`, newest
    /// first. It examines at most `budget` jobs, so a page can be short or empty although more jobs follow.
    pub fn jobs(
        &self,
        tenant: TenantId,
        filter: &JobFilter,
        before: Option<Acceptance>,
        limit: usize,
        budget: usize,
    ) -> Lookup<Page> {
        if !TenantRef::checked(tenant).is_some_and(|tenant| self.cold_jobs_may_match(tenant, filter)) {
            return Lookup::Ready(self.resident_jobs(tenant, filter, before, limit, budget));
        }
        // The page cannot extend beyond the job at which a page of only resident jobs would end.
        let (mut resident, mut matches, mut oldest) = (Vec::new(), 0, Acceptance::default());
        for (accepted, number) in self.resident_candidates(TenantRef::of(tenant), filter, before) {
            if resident.len() >= budget || matches >= limit {
                resident.push((accepted, None));
                oldest = accepted;
                break;
            }
            let row = self.fits_filter(number, filter).then(|| self.shown(number));
            matches += usize::from(row.is_some());
            resident.push((accepted, row));
        }
        let (filter, offset) = (filter.clone(), self.meta.clock_offset);
        self.defer(move |store| {
            let range = oldest.into()..before.map_or(SortKey::MAX, SortKey::from);
            let cold = cold_candidates(store, tenant, &filter, range).map(|record| {
                let record = record?;
                let fits = filter.stuck_at == 0 && filter.fits(&record.row.spec, record.row.state);
                Ok((record.row.accepted(), fits.then(|| Arc::new(record.listed_row(offset)))))
            });
            let (mut rows, mut last) = (Vec::new(), before);
            for (examined, job) in newest_first(resident, cold).enumerate() {
                let (accepted, row) = job?;
                if examined >= budget || rows.len() >= limit {
                    return Ok((rows, last));
                }
                last = Some(accepted);
                rows.extend(row);
            }
            Ok((rows, None))
        })
    }
}

/// Returns the tenant's cold jobs in `range` that may match `filter`, newest first.
fn cold_candidates<'a>(
    store: &'a BufferedStore,
    tenant: TenantId,
    filter: &'a JobFilter,
    range: std::ops::Range<SortKey>,
) -> Box<dyn Iterator<Item = Result<Record, ColdError>> + 'a> {
    if let Some(name) = &filter.idempotency_key {
        let holder = store.find(&key::idempotency_key(tenant, name));
        let holder = holder.map(|holder| holder.filter(|record| range.contains(&record.row.accepted().into())));
        return Box::new(holder.transpose().into_iter());
    }
    let prefix = match &filter.correlation {
        Some(id) => key::correlation(tenant, correlation_hash(id)),
        None => key::records(tenant),
    };
    let entries = store.scan(
        range.start.within(prefix.clone())..range.end.within(prefix),
        Direction::Descending,
    );
    Box::new(entries.map(|entry| match filter.correlation {
        Some(_) => store.record(store.decode(&entry?.1)?),
        None => store.decode(&entry?.1),
    }))
}

/// Merges two lists that are sorted newest first.
fn newest_first(
    resident: Vec<Examined>,
    cold: impl Iterator<Item = Result<Examined, ColdError>>,
) -> impl Iterator<Item = Result<Examined, ColdError>> {
    let (mut resident, mut cold) = (resident.into_iter().peekable(), cold.peekable());
    std::iter::from_fn(move || match (resident.peek(), cold.peek()) {
        (Some((own, _)), Some(Ok((other, _)))) if own > other => resident.next().map(Ok),
        (_, Some(_)) => cold.next(),
        (_, None) => resident.next().map(Ok),
    })
}
