//! Reads finished jobs and audit records, including those that no checkpoint has written yet.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use muster_core::{AuditRecord, GroupId, JobFilter, JobId, JobRow, TenantId};

use super::{DeadGroup, HistoryCursor, KeyHolder, KnownJob, StateStore, audit, history};
use crate::Result;

impl StateStore {
    /// Records of calls with these numbers, at most `limit`: in their order, or the last first. Blocks on the disk.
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

    /// An ended job, until it leaves the history.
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
        Ok(row.and_then(|row| gone.show(row)))
    }

    /// What is known of an ended job as long as its id is not free, also when it has left the history.
    pub fn known_job(&self, id: JobId) -> Result<Option<KnownJob>> {
        if let Some(row) = self.shared.overlay.lock().job(id) {
            return Ok(Some(KnownJob::from(&*row)));
        }
        self.shared.read(history::known(&self.state(), id, self.time()))
    }

    /// The ended job that held an idempotency key last.
    pub fn history_key(&self, tenant: TenantId, key: &str) -> Result<Option<JobId>> {
        Ok(self.history_key_holder(tenant, key)?.map(|holder| holder.job))
    }

    /// The same, with the time from which the key binds.
    pub fn history_key_holder(&self, tenant: TenantId, key: &str) -> Result<Option<KeyHolder>> {
        let in_overlay = self.shared.overlay.lock().holder(tenant, key);
        let on_disk = self.shared.read(history::holder(&self.state(), tenant, key))?;
        Ok([in_overlay, on_disk]
            .into_iter()
            .flatten()
            .max_by_key(|holder| holder.enqueued_at))
    }

    /// Ended jobs of a tenant that match, newest first, from after `page`: at most `limit`, looking at no more than
    /// `budget`. Returns the jobs and, if there is more to look at, where to go on.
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
        // One more than can be looked at, to know whether there is more.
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
        };
        let next = self.shared.read(page.fill(&self.state(), unwritten, from))?;
        Ok((page.rows, next))
    }

    /// The groups of a tenant's dead jobs. False: there are too many, and some are missing. Blocks on the disk.
    pub fn dead_groups(&self, tenant: TenantId) -> Result<(BTreeMap<GroupId, DeadGroup>, bool)> {
        // No checkpoint and no purge: each job is either written or not.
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
