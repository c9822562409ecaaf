//! What can be asked of the state.

mod explain;
mod kinds;
mod limits;
mod orders;

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::core::Core;
use crate::defaults::JobDefaults;
use crate::ids::{JobId, Name, RequestId, SessionId, TenantId};
use crate::job::{JobRow, JobSpec};
use crate::limit::LimitLevel;
use crate::query::{Acceptance, JobFilter, LiveCounts, QueueView, SessionView, TenantView};
use crate::quota::{Quota, QuotaUse};
use crate::reply::Reply;
use crate::tenant::{Queue, Tenant};

impl Core {
    /// Identity of a tenant.
    pub fn tenant_id(&self, name: &str) -> Option<TenantId> {
        let number = self.tenant_of.get(name)?;
        Some(self.tenants[*number as usize].row.id)
    }

    pub(crate) fn tenant_by_id(&self, id: TenantId) -> Option<&Tenant> {
        self.tenants.get(usize::try_from(id.0.checked_sub(1)?).ok()?)
    }

    /// One tenant.
    pub fn tenant(&self, id: TenantId) -> Option<TenantView> {
        self.tenant_by_id(id).map(|tenant| self.tenant_view(tenant))
    }

    /// All tenants, in the order in which they were made.
    pub fn tenants(&self) -> Vec<TenantView> {
        let there = self.tenants.iter().filter(|tenant| tenant.row.purged_at == 0);
        there.map(|tenant| self.tenant_view(tenant)).collect()
    }

    fn tenant_view(&self, tenant: &Tenant) -> TenantView {
        let settings = &tenant.row.settings;
        TenantView {
            id: tenant.row.id,
            name: tenant.row.name.clone(),
            settings: settings.clone(),
            totals: tenant.row.totals,
            live: tenant.live,
            quota_use: tenant.quota_use(),
            concurrency: tenant
                .gate
                .map_or(0, |gate| self.dispatch.gates()[gate].limit.concurrency),
            running_slots: tenant.running_slots,
            suspended: self.suspension((tenant.row.id.0 - 1) as u32).cloned(),
        }
    }

    /// A tenant's quota and what is used of it.
    pub fn quota(&self, id: TenantId) -> Option<(Quota, QuotaUse)> {
        let tenant = self.tenant_by_id(id)?;
        Some((tenant.row.settings.quota, tenant.quota_use()))
    }

    /// Whether an administrative request was done and is remembered: a repeat is answered as the first time.
    pub fn has_done(&self, request: RequestId) -> bool {
        self.requests.find(request).is_some()
    }

    /// What an administrative request was answered, if that is remembered.
    pub fn answer_to(&self, request: RequestId) -> Option<&Reply> {
        self.requests.find(request).map(|row| &row.reply)
    }

    /// Whether a job may bring nothing new: it is known, live or lately ended, by its id or as the holder of its idempotency key, or another one
    /// holds its unique key.
    pub fn knows(&self, tenant: TenantId, spec: &JobSpec) -> bool {
        let key = spec.idempotency_key.as_ref();
        self.known_number(spec.id).is_some()
            || key.is_some_and(|key| self.job_of_key(tenant, key).is_some())
            || (spec.unique().is_some() && self.finds_key_taken((tenant.0 - 1) as u32, spec))
    }

    /// Queues of a tenant that have jobs or settings, by name.
    pub fn queues(&self, tenant: TenantId) -> Vec<QueueView> {
        let Some(state) = self.tenant_by_id(tenant) else {
            return Vec::new();
        };
        // One that has defaults alone is not in use.
        let idle = self.names_with_defaults(tenant, LimitLevel::Queue, "");
        let names: BTreeSet<&Name> = state.queues.keys().chain(idle).collect();
        names.into_iter().filter_map(|name| self.queue(tenant, name)).collect()
    }

    /// One queue, whether it has jobs or not; `None`: there is no such tenant.
    pub fn queue(&self, tenant: TenantId, name: &Name) -> Option<QueueView> {
        let state = self.tenant_by_id(tenant)?;
        let defaults = self.defaults(tenant, LimitLevel::Queue, name).cloned();
        let defaults = defaults.unwrap_or_default();
        let Some(number) = state.queues.get(name) else {
            return Some(QueueView {
                name: name.clone(),
                paused: false,
                note: "".into(),
                weight: 0,
                live: LiveCounts::default(),
                oldest_available_at: 0,
                unroutable: 0,
                defaults,
            });
        };
        Some(self.queue_view(&self.queues[*number], defaults))
    }

    fn queue_view(&self, queue: &Queue, defaults: JobDefaults) -> QueueView {
        let lanes = || queue.lanes.iter().map(|lane| &self.dispatch.lanes()[*lane]);
        QueueView {
            defaults,
            name: queue.name.clone(),
            paused: queue.paused,
            note: queue.note.clone(),
            weight: queue.weight,
            live: queue.live,
            oldest_available_at: lanes().filter_map(crate::dispatch::Lane::oldest).min().unwrap_or(0),
            unroutable: lanes()
                .filter(|lane| lane.classes.is_empty())
                .map(|lane| lane.available() as u64)
                .sum(),
        }
    }

    /// Open sessions by id.
    pub fn sessions(&self) -> Vec<SessionView> {
        let view = |number: &u32| {
            let session = &self.sessions[*number];
            SessionView {
                row: session.row.clone(),
                running: session.leases.len() as u32,
            }
        };
        self.session_of.values().map(view).collect()
    }

    /// Slots that an open session has announced and not been given jobs for.
    pub fn free_slots(&self, session: SessionId) -> Option<u64> {
        Some(self.sessions[*self.session_of.get(&session)?].free())
    }

    /// A live job.
    pub fn job(&self, id: JobId) -> Option<Arc<JobRow>> {
        let number = self.live_number(id)?;
        let mut row = self.shown_row(number);
        self.show_logs(number, &mut row);
        Some(Arc::new(row))
    }

    /// As it is persisted.
    pub(crate) fn job_row(&self, number: u32) -> JobRow {
        let job = &self.jobs[number];
        job.row(self.tenants[self.dispatch.lanes()[job.lane].tenant as usize].row.id)
    }

    /// As it is shown: with the times of now.
    pub(crate) fn shown(&self, number: u32) -> Arc<JobRow> {
        Arc::new(self.shown_row(number))
    }

    fn shown_row(&self, number: u32) -> JobRow {
        let mut row = JobRow {
            available_at: self.due_at(&self.jobs[number]),
            clock_offset: self.meta.clock_offset,
            ..self.job_row(number)
        };
        self.show_notes(number, &mut row);
        row
    }

    /// Live jobs of a tenant that match, those accepted last first, from before `before`; looks at no more than `budget` jobs.
    /// Returns the jobs and, if there is more to look at, the place to go on from.
    pub fn jobs(
        &self,
        tenant: TenantId,
        filter: &JobFilter,
        before: Option<Acceptance>,
        limit: usize,
        budget: usize,
    ) -> (Vec<Arc<JobRow>>, Option<Acceptance>) {
        let Some(tenant) = self.tenant_by_id(tenant) else {
            return (Vec::new(), None);
        };
        let upper = before.map_or(std::ops::Bound::Unbounded, std::ops::Bound::Excluded);
        let mut found = Vec::new();
        let mut last = before;
        for (looked, (accepted, number)) in tenant.jobs.range((std::ops::Bound::Unbounded, upper)).rev().enumerate() {
            if looked >= budget || found.len() >= limit {
                return (found, last);
            }
            last = Some(*accepted);
            let job = &self.jobs[*number];
            let stuck = filter.stuck_at == 0 || self.may_be_stuck(*number, filter.stuck_at);
            if stuck && filter.fits(&job.spec, job.state) {
                found.push(self.shown(*number));
            }
        }
        (found, None)
    }

    /// The job that holds an idempotency key, live or lately ended.
    pub fn job_of_key(&self, tenant: TenantId, key: &Name) -> Option<JobId> {
        let number = u32::try_from(tenant.0.checked_sub(1)?).ok()?;
        self.keys.get(&(number, key.clone())).copied()
    }

    /// Live jobs of all tenants.
    pub fn live(&self) -> LiveCounts {
        self.live
    }

    /// Available jobs of all tenants that no open session accepts, in up to `budget` lanes from `from` on; and where to look on if there are more.
    pub fn unroutable(&self, from: u32, budget: usize) -> (u64, Option<u32>) {
        let mut lanes = self.dispatch.lanes().iter_from(from);
        let looked_at = lanes.by_ref().take(budget);
        let unserved = looked_at.filter(|(_, lane)| lane.classes.is_empty());
        let jobs = unserved.map(|(_, lane)| lane.available() as u64).sum();
        (jobs, lanes.next().map(|(number, _)| number))
    }
}
