//! Holds finished jobs and audit records in memory until a checkpoint writes them.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;

use muster_core::{AuditRecord, JobId, JobRow, Name, TenantId};

use super::generation::Generation;
use super::history::{HistoryPosition, Removals};
use super::types::KeyHolder;
use crate::Result;

type Key = (TenantId, HistoryPosition);

fn key_of(row: &JobRow) -> Key {
    (row.tenant, HistoryPosition::of(row))
}

#[derive(Debug, Default)]
pub(super) struct Overlay {
    /// The most recently finished jobs, in the order in which they finished. Most are written to disk before any read
    /// occurs, so they are indexed lazily.
    unindexed: VecDeque<Arc<JobRow>>,
    jobs: BTreeMap<Key, Arc<JobRow>>,
    ids: HashMap<JobId, Key>,
    keys: HashMap<(TenantId, Name), KeyHolder>,
    /// The purges and other removals of finished jobs that have not been applied on disk yet. Readers hide the affected
    /// jobs.
    pub removals: Removals,
    /// The audit records that no checkpoint has written yet, in order.
    pub audited: VecDeque<Arc<AuditRecord>>,
}

impl Overlay {
    pub fn add(&mut self, row: Arc<JobRow>) {
        self.unindexed.push_back(row);
    }

    fn index_pending(&mut self) {
        for row in std::mem::take(&mut self.unindexed) {
            self.index(row);
        }
    }

    fn index(&mut self, row: Arc<JobRow>) {
        let key = key_of(&row);
        if let Some(name) = &row.spec.idempotency_key {
            let holder = KeyHolder {
                job: row.spec.id,
                enqueued_at: row.enqueued_at,
            };
            let held = self.keys.entry((row.tenant, name.clone())).or_insert(holder);
            if held.enqueued_at <= holder.enqueued_at {
                *held = holder;
            }
        }
        self.ids.insert(row.spec.id, key);
        self.jobs.insert(key, row);
    }

    /// Drops the in-memory copy of a finished job that a checkpoint has written to disk. Jobs must be removed oldest
    /// first. A later job with the same id stays.
    pub fn remove(&mut self, row: &Arc<JobRow>) {
        if self.unindexed.front().is_some_and(|first| Arc::ptr_eq(first, row)) {
            self.unindexed.pop_front();
            return;
        }
        let key = key_of(row);
        if self.jobs.remove(&key).is_none() {
            return;
        }
        if self.ids.get(&row.spec.id) == Some(&key) {
            self.ids.remove(&row.spec.id);
        }
        if let Some(name) = &row.spec.idempotency_key {
            let place = (row.tenant, name.clone());
            if self.keys.get(&place).is_some_and(|holder| holder.job == row.spec.id) {
                self.keys.remove(&place);
            }
        }
    }

    pub fn job(&mut self, id: JobId) -> Option<Arc<JobRow>> {
        self.index_pending();
        self.jobs.get(self.ids.get(&id)?).cloned()
    }

    pub fn holder(&mut self, tenant: TenantId, key: &str) -> Option<KeyHolder> {
        self.index_pending();
        self.keys.get(&(tenant, Name::from(key))).copied()
    }

    /// Returns up to `limit` of a tenant's finished jobs that are not on disk yet, starting at the history position
    /// `place`.
    pub fn from(
        &mut self,
        tenant: TenantId,
        place: HistoryPosition,
        limit: usize,
    ) -> Vec<(HistoryPosition, Arc<JobRow>)> {
        self.index_pending();
        let jobs = self.jobs.range((tenant, place)..);
        let own = jobs.take_while(|((owner, _), _)| *owner == tenant);
        own.take(limit)
            .map(|((_, place), row)| (*place, Arc::clone(row)))
            .collect()
    }

    /// Creates the in-memory part of the history for a newly opened state database. It contains only the unfinished
    /// purges.
    pub fn begin(state: &Generation) -> Result<Self> {
        Ok(Self {
            removals: Removals::load(state)?,
            ..Self::default()
        })
    }
}
