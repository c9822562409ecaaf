//! Read-only queries of the state.

mod explain;
mod kinds;
mod limits;
pub(crate) mod load;
mod orders;
mod workers;

use std::collections::{BTreeMap, BinaryHeap};
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

use crate::collections::refs::{ClassRef, JobRef, LaneRef, Position, TenantRef};
use crate::core::Core;

use crate::jobs::job::{JobRow, JobSpec, JobState};
use crate::protocol::ids::{JobId, Name, RequestId, SessionId, TenantId};
use crate::protocol::query::{Acceptance, JobFilter, LiveCounts, QueueListing, QueueView, SessionView, TenantView};
use crate::protocol::reply::Reply;
use crate::storage::row::SessionRow;
use crate::tenants::limit::LimitLevel;
use crate::tenants::quota::{Quota, QuotaUse};
use crate::tenants::tenant::Tenant;

impl Core {
    /// Returns the id of the named tenant.
    pub fn tenant_id(&self, name: &str) -> Option<TenantId> {
        let number = self.tenant_of.get(name)?;
        Some(self.tenants[*number].row.id)
    }

    pub(crate) fn tenant_by_id(&self, id: TenantId) -> Option<&Tenant> {
        self.tenants.get(TenantRef::checked(id)?)
    }

    /// Returns the tenant with this id.
    pub fn tenant(&self, id: TenantId) -> Option<TenantView> {
        self.tenant_by_id(id).map(|tenant| self.tenant_view(tenant))
    }

    /// Returns all tenants that have not been purged, in order of creation.
    pub fn tenants(&self) -> Vec<TenantView> {
        let existing = self.tenants.values().filter(|tenant| tenant.row.purged_at == 0);
        existing.map(|tenant| self.tenant_view(tenant)).collect()
    }

    /// Returns the tenants among the `count` ids after `after`, and the id after which to continue if there are more.
    pub fn tenants_after(&self, after: TenantId, count: usize) -> (Vec<TenantView>, Option<TenantId>) {
        let rest = self.tenants.values().skip(after.0 as usize);
        let existing = rest.clone().take(count).filter(|tenant| tenant.row.purged_at == 0);
        let next = (rest.len() > count).then(|| TenantId(after.0 + count as u64));
        (existing.map(|tenant| self.tenant_view(tenant)).collect(), next)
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
            held_orders: tenant.overhead.held_orders,
            backlog_bytes: tenant.backlog.size.total(),
            suspended: self.suspension(TenantRef::of(tenant.row.id)).cloned(),
        }
    }

    /// Returns a tenant's quota and its current usage.
    pub fn quota(&self, id: TenantId) -> Option<(Quota, QuotaUse)> {
        let tenant = self.tenant_by_id(id)?;
        Some((tenant.row.settings.quota, tenant.quota_use()))
    }

    /// Returns whether an administrative request has been applied and is still recorded, in which case a retry receives
    /// the original reply.
    pub fn has_applied_request(&self, request: RequestId) -> bool {
        self.requests.find(request).is_some()
    }

    /// Returns the reply to an administrative request, if it is still recorded.
    pub fn reply_to_request(&self, request: RequestId) -> Option<&Reply> {
        self.requests.find(request).map(|row| &row.reply)
    }

    /// Returns whether an enqueue might not create a new job: its id or idempotency key belongs to a live or recently
    /// finished job, or another job holds its unique key. [`Core::has_cold_conflict`] covers the cold jobs.
    pub fn knows(&self, tenant: TenantId, spec: &JobSpec) -> bool {
        let key = spec.idempotency_key.as_ref();
        self.known_number(spec.id).is_some()
            || key.is_some_and(|key| self.job_of_key(tenant, key).is_some())
            || (spec.unique().is_some() && self.is_key_held(TenantRef::of(tenant), spec))
    }

    /// Returns a tenant's queues that have jobs or settings, in order of name.
    pub fn queues(&self, tenant: TenantId) -> Vec<QueueView> {
        let mut listing = QueueListing::default();
        self.list_queues(tenant, &mut listing, usize::MAX);
        listing.queues
    }

    /// Continues building the list of a tenant's queues, and returns whether it is complete. Examines up to `budget`
    /// queues and lanes (groups of similar jobs). Lanes count because one queue can have 100,000 of them.
    pub fn list_queues(&self, tenant: TenantId, listing: &mut QueueListing, mut budget: usize) -> bool {
        let Some(state) = self.tenant_by_id(tenant) else {
            return true;
        };
        while budget > 0 {
            if let (Some(view), Some(from)) = (listing.queues.last_mut(), listing.next_lane.take()) {
                let lanes = self.lanes_of_queue(state, &view.name).get(from..).unwrap_or_default();
                let (now, later) = lanes.split_at(lanes.len().min(budget));
                self.add_lanes(view, now);
                budget -= now.len();
                listing.next_lane = (!later.is_empty()).then_some(from + now.len());
                continue;
            }
            let after = listing.queues.last().map_or("", |view| &view.name);
            let in_use = state
                .queues
                .range::<str, _>((Excluded(after), Unbounded))
                .map(|(name, _)| name);
            // A queue that only has defaults is not in use.
            let idle = self.names_with_defaults(tenant, LimitLevel::Queue, after);
            let Some(name) = in_use.take(1).chain(idle.take(1)).min().cloned() else {
                return true;
            };
            listing.queues.extend(self.queue_without_lanes(tenant, &name));
            listing.next_lane = Some(0);
            budget -= 1;
        }
        false
    }

    /// Returns a queue, whether or not it has jobs, or `None` if the tenant does not exist.
    pub fn queue(&self, tenant: TenantId, name: &Name) -> Option<QueueView> {
        let mut view = self.queue_without_lanes(tenant, name)?;
        self.add_lanes(&mut view, self.lanes_of_queue(self.tenant_by_id(tenant)?, name));
        Some(view)
    }

    pub(crate) fn lanes_of_queue(&self, tenant: &Tenant, name: &Name) -> &[LaneRef] {
        tenant
            .queues
            .get(name)
            .map_or(&[][..], |queue| &self.queues[*queue].lanes[..])
    }

    fn add_lanes(&self, view: &mut QueueView, lanes: &[LaneRef]) {
        for lane in lanes.iter().map(|lane| &self.dispatch.lanes()[*lane]) {
            let known = Some(view.oldest_available_at).filter(|at| *at != 0);
            view.oldest_available_at = known.into_iter().chain(lane.oldest()).min().unwrap_or(0);
            if lane.classes.is_empty() {
                view.unroutable += lane.available() as u64;
            }
        }
    }

    fn queue_without_lanes(&self, tenant: TenantId, name: &Name) -> Option<QueueView> {
        let state = self.tenant_by_id(tenant)?;
        let defaults = self.defaults(tenant, LimitLevel::Queue, name).cloned();
        let queue = state.queues.get(name).map(|number| &self.queues[*number]);
        let own_pause = queue.filter(|queue| queue.paused).map(|queue| queue.note.clone());
        let pause = own_pause.or_else(|| self.pattern_pause(LimitLevel::Queue, TenantRef::of(tenant), name));
        Some(QueueView {
            name: name.clone(),
            paused: pause.is_some(),
            note: pause.unwrap_or_default(),
            weight: queue.map_or(0, |queue| queue.weight),
            live: queue.map_or_default(|queue| queue.live),
            oldest_available_at: 0,
            unroutable: 0,
            defaults: defaults.unwrap_or_default(),
        })
    }

    /// Returns the open worker sessions, ordered by id.
    pub fn sessions(&self) -> Vec<SessionView> {
        self.session_of.keys().filter_map(|id| self.session(*id)).collect()
    }

    /// Returns the open worker session with this id.
    pub fn session(&self, id: SessionId) -> Option<SessionView> {
        let session = &self.sessions[*self.session_of.get(&id)?];
        Some(SessionView {
            row: session.row.clone(),
            running: session.leases.len() as u32,
        })
    }

    /// Returns the rows of the worker sessions that are connected to a node, excluding those of polling workers,
    /// without copying them.
    pub fn attached_sessions(&self) -> impl Iterator<Item = &SessionRow> {
        let rows = self.session_of.values().map(|number| &self.sessions[*number].row);
        rows.filter(|row| !row.detached)
    }

    /// Returns one session for each worker, ordered by session id. The sessions of a polling worker are combined into
    /// the session that represents it between calls, if it has one.
    pub fn workers(&self) -> Vec<SessionView> {
        let mut polling: BTreeMap<(ClassRef, &Name), (&SessionRow, u32)> = BTreeMap::new();
        let mut workers = Vec::new();
        for session in self.session_of.values().map(|number| &self.sessions[*number]) {
            let (row, running) = (&session.row, session.leases.len() as u32);
            if !row.detached {
                workers.push((row, running));
                continue;
            }
            let worker = polling.entry((session.class, &row.spec.worker)).or_insert((row, 0));
            *worker = (if row.poller { row } else { worker.0 }, worker.1 + running);
        }
        workers.extend(polling.into_values());
        workers.sort_unstable_by_key(|(row, _)| row.spec.session);
        let view = |(row, running): (&SessionRow, u32)| SessionView {
            row: row.clone(),
            running,
        };
        workers.into_iter().map(view).collect()
    }

    /// Returns the number of slots that an open session has announced and that have not been assigned a job.
    pub fn free_slots(&self, session: SessionId) -> Option<u64> {
        Some(self.sessions[*self.session_of.get(&session)?].free())
    }

    /// Returns a resident job, including its logs and steps. Running jobs are always resident; [`Core::job`] also finds
    /// the others.
    pub fn resident_job(&self, id: JobId) -> Option<Arc<JobRow>> {
        let number = self.resident_number(id)?;
        let mut row = self.shown_row(number);
        self.add_logs_to_row(number, &mut row);
        row.steps = self.steps_of(id);
        Some(Arc::new(row))
    }

    /// Returns a job's row as it is persisted.
    pub(crate) fn job_row(&self, number: JobRef) -> JobRow {
        let job = &self.jobs[number];
        job.row(self.tenants[self.dispatch.lanes()[job.lane].tenant].row.id)
    }

    /// Returns a job's row as it is presented to readers, with its current due time, the current clock offset and its
    /// progress.
    pub(crate) fn shown(&self, number: JobRef) -> Arc<JobRow> {
        Arc::new(self.shown_row(number))
    }

    fn shown_row(&self, number: JobRef) -> JobRow {
        let mut row = JobRow {
            available_at: self.due_at(&self.jobs[number]),
            changed_index: self.last_change(number),
            clock_offset: self.meta.clock_offset,
            ..self.job_row(number)
        };
        self.add_progress_to_row(number, &mut row);
        row
    }

    /// Like [`Core::jobs`], but omits the cold jobs.
    pub fn resident_jobs(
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
        if filter.states == [JobState::Running]
            && self.live.running + (self.sessions.len() as u64) < tenant.live.total()
        {
            return self.running_of(tenant, filter, before, limit);
        }
        let candidates = self.resident_candidates(TenantRef::of(tenant.row.id), filter, before);
        let mut found = Vec::new();
        let mut last = before;
        for (examined, (accepted, number)) in candidates.enumerate() {
            if examined >= budget || found.len() >= limit {
                return (found, last);
            }
            last = Some(accepted);
            if self.fits_filter(number, filter) {
                found.push(self.shown(number));
            }
        }
        (found, None)
    }

    /// Returns the tenant's resident jobs that were accepted before `before` and may match `filter`, newest first.
    pub(crate) fn resident_candidates(
        &self,
        tenant: TenantRef,
        filter: &JobFilter,
        before: Option<Acceptance>,
    ) -> Box<dyn Iterator<Item = (Acceptance, JobRef)> + '_> {
        let before = before.unwrap_or(Acceptance {
            at: u64::MAX,
            sequence: u64::MAX,
        });
        if let Some(id) = &filter.correlation {
            return Box::new(self.correlations.candidates(tenant, id, before));
        }
        let jobs = self.tenants[tenant].jobs.range(..before).rev();
        Box::new(jobs.map(|(accepted, number)| (*accepted, *number)))
    }

    pub(crate) fn fits_filter(&self, number: JobRef, filter: &JobFilter) -> bool {
        let job = &self.jobs[number];
        (filter.stuck_at == 0 || self.may_be_stuck(number, filter.stuck_at)) && filter.fits(&job.spec, job.state)
    }

    /// Lists a tenant's running jobs that match the filter. Unlike [`Core::jobs`], it finds them through the worker
    /// sessions, which is faster if the tenant has a backlog.
    fn running_of(
        &self,
        tenant: &Tenant,
        filter: &JobFilter,
        before: Option<Acceptance>,
        limit: usize,
    ) -> (Vec<Arc<JobRow>>, Option<Acceptance>) {
        let fitting = self.running_jobs().filter_map(|number| {
            let job = &self.jobs[number];
            let is_own = self.dispatch.lanes()[job.lane].tenant.id() == tenant.row.id;
            let fits =
                is_own && before.is_none_or(|before| job.accepted() < before) && self.fits_filter(number, filter);
            fits.then(|| (job.accepted(), number))
        });
        let mut newest: BinaryHeap<_> = fitting.collect();
        let page: Vec<_> = std::iter::from_fn(|| newest.pop()).take(limit).collect();
        let next = page
            .last()
            .map(|(accepted, _)| *accepted)
            .filter(|_| !newest.is_empty());
        (page.into_iter().map(|(_, number)| self.shown(number)).collect(), next)
    }

    /// Returns the resident or recently finished job that holds an idempotency key.
    pub(crate) fn job_of_key(&self, tenant: TenantId, key: &Name) -> Option<JobId> {
        let number = TenantRef::checked(tenant)?;
        self.keys.get(&(number, key.clone())).copied()
    }

    /// Returns the counts of live jobs across all tenants.
    pub fn live(&self) -> LiveCounts {
        self.live
    }

    /// Counts the available jobs of all tenants that no connected worker accepts, examining up to `budget` lanes
    /// (groups of similar jobs) from the position `from`. The second value is the position at which to continue if
    /// there are more.
    pub fn unroutable(&self, from: u32, budget: usize) -> (u64, Option<u32>) {
        let mut lanes = self.dispatch.lanes().iter_from(LaneRef::from_raw(from));
        let examined = lanes.by_ref().take(budget);
        let unserved = examined.filter(|(_, lane)| lane.classes.is_empty());
        let jobs = unserved.map(|(_, lane)| lane.available() as u64).sum();
        (jobs, lanes.next().map(|(number, _)| number.raw()))
    }
}
