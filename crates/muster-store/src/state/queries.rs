//! Reads finished jobs and audit records, including those that no checkpoint has written yet.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use muster_core::{AuditRecord, GroupId, JobFilter, JobId, JobRow, TenantId};

use super::{DeadGroup, HistoryCursor, KeyHolder, KnownJob, StateStore, audit, history};
use crate::Result;

impl StateStore {
    /// Returns up to `limit` audit records with these numbers, in ascending order or, if `last_first` is set, in
    /// descending order. Blocks on disk I/O.
    pub fn audit(&self, numbers: Range<u64>, last_first: bool, limit: usize) -> Result<Vec<Arc<AuditRecord>>> {
        let (written, mut unwritten) = {
            let overlay = self.shared.overlay.lock();
            let written = overlay.audited.front().map_or(u64::MAX, |record| record.number);
            let wanted = overlay.audited.iter().filter(|record| numbers.contains(&record.number));
            (written, wanted.cloned().collect::<Vec<_>>())
        };
        let on_disk = numbers.start..numbers.end.min(written);
        let read = |limit| self.shared.read(audit::read(&self.state(), on_disk, last_first, limit));
        if last_first {
            unwritten.reverse();
            unwritten.truncate(limit);
            unwritten.extend(read(limit - unwritten.len())?);
            return Ok(unwritten);
        }
        let mut records = read(limit)?;
        records.extend(unwritten);
        records.truncate(limit);
        Ok(records)
    }

    /// Returns a finished job, unless it has expired or been removed.
    pub fn history_job(&self, id: JobId) -> Result<Option<Arc<JobRow>>> {
        let (unwritten, gone) = {
            let mut overlay = self.shared.overlay.lock();
            (overlay.job(id), self.gone(&overlay))
        };
        let row = match unwritten {
            Some(row) => Some(row),
            None => self
                .shared
                .read(history::job(&self.state(), id, gone.time))?
                .map(Arc::new),
        };
        Ok(row.and_then(|row| gone.visible(row)))
    }

    /// Returns the summary of a finished job from the history's index by id. The summary exists for as long as the id
    /// is reserved, even after the job has left the history.
    pub fn known_job(&self, id: JobId) -> Result<Option<KnownJob>> {
        if let Some(row) = self.shared.overlay.lock().job(id) {
            return Ok(Some(KnownJob::from(&*row)));
        }
        self.shared.read(history::known(&self.state(), id, self.time()))
    }

    /// Returns the finished job that most recently held an idempotency key.
    pub fn history_key(&self, tenant: TenantId, key: &str) -> Result<Option<JobId>> {
        Ok(self.history_key_holder(tenant, key)?.map(|holder| holder.job))
    }

    /// Returns the finished job that most recently held an idempotency key, and the time at which it acquired the key.
    pub fn history_key_holder(&self, tenant: TenantId, key: &str) -> Result<Option<KeyHolder>> {
        let in_overlay = self.shared.overlay.lock().holder(tenant, key);
        let on_disk = self.shared.read(history::holder(&self.state(), tenant, key))?;
        Ok([in_overlay, on_disk]
            .into_iter()
            .flatten()
            .max_by_key(|holder| holder.enqueued_at))
    }

    /// Lists a tenant's finished jobs that match `filter`, newest first and starting after `page`. Returns at most
    /// `limit` jobs and examines at most `budget`. Also returns the cursor of the next page, if jobs remain to be
    /// examined.
    pub fn history_list(
        &self,
        tenant: TenantId,
        filter: &JobFilter,
        page: Option<HistoryCursor>,
        limit: usize,
        budget: usize,
    ) -> Result<(Vec<Arc<JobRow>>, Option<HistoryCursor>)> {
        let (limit, budget) = (limit.max(1), budget.max(1));
        let from = page.map_or(history::HistoryPosition::FIRST, HistoryCursor::after);
        // Take one more than the budget, to detect whether more jobs follow.
        let (unwritten, gone) = {
            let mut overlay = self.shared.overlay.lock();
            let unwritten = overlay.from(tenant, from, budget.saturating_add(1));
            (unwritten, self.gone(&overlay))
        };
        let mut page = history::Page {
            tenant,
            filter,
            gone,
            limit,
            budget,
            rows: Vec::new(),
            bytes: 0,
        };
        let next = self.shared.read(page.fill(&self.state(), unwritten, from))?;
        Ok((page.rows, next))
    }

    /// Returns a tenant's dead jobs, summarised in groups with the same error, and whether the result is complete. It
    /// is incomplete if there are too many groups. Blocks on disk I/O.
    pub fn dead_groups(&self, tenant: TenantId) -> Result<(BTreeMap<GroupId, DeadGroup>, bool)> {
        // Block checkpoints and purges, so that each job is counted either on disk or in memory.
        let _writing = self.shared.writing.lock();
        let (unwritten, gone) = {
            let mut overlay = self.shared.overlay.lock();
            let unwritten = overlay.from(tenant, history::HistoryPosition::FIRST, usize::MAX);
            (unwritten, self.gone(&overlay))
        };
        self.shared
            .read(history::groups(&self.state(), tenant, unwritten, &gone))
    }
}
