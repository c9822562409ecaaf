//! Converts between stored rows and the in-memory state.

use std::sync::Arc;

use crate::audit::Audit;
use crate::cold::{ColdStore, MemoryColdStore};
use crate::collections::refs::{JobRef, LaneRef, TenantRef};
use crate::core::Core;
use crate::history::History;
use crate::jobs::job::{JobRow, JobState};
use crate::jobs::live::{Job, Run};
use crate::protocol::ids::TenantId;
use crate::storage::gate_row::{GateRow, SharedGateRow};
use crate::storage::row::{
    EndedRow, FleetKey, FleetRow, KindCostRow, MetaRow, OrderRow, QueueRow, Row, SessionRow, TenantRow,
};
use crate::tenants::limit::{LimitLevel, LimitRule};
use crate::tenants::tenant::Tenant;

/// The error for rows that do not form a consistent state.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the stored rows are inconsistent: {0}")]
pub struct RestoreError(pub String);

pub(crate) fn wrong<T>(text: impl Into<String>) -> Result<T, RestoreError> {
    Err(RestoreError(text.into()))
}

#[derive(Default)]
struct RowsByKind {
    meta: Option<MetaRow>,
    tenants: Vec<TenantRow>,
    queues: Vec<QueueRow>,

    sessions: Vec<SessionRow>,
    ended: Vec<EndedRow>,
    costs: Vec<KindCostRow>,
    limits: Vec<LimitRule>,
    gates: Vec<GateRow>,
    shared_gates: Vec<SharedGateRow>,
    orders: Vec<OrderRow>,
    fleets: Vec<FleetRow>,
}

impl Core {
    /// Rebuilds the state from the rows of a checkpoint that has no cold jobs, in any order. Without any rows, returns
    /// the state before the first entry.
    pub fn restore(rows: impl IntoIterator<Item = Row>) -> Result<Self, RestoreError> {
        let (jobs, others): (Vec<Row>, Vec<Row>) = rows.into_iter().partition(|row| matches!(row, Row::Job(_)));
        Self::restore_streamed(others.into_iter().chain(jobs), Arc::new(MemoryColdStore::default()))
    }

    /// Rebuilds the state from the rows of one checkpoint like [`Core::restore`], but requires the jobs to come last. A
    /// job's row is several times as large as the job, so each row is dropped before the next one is read.
    ///
    /// `cold` contains the cold jobs of the same checkpoint, and must receive the [`crate::ColdChanges`] of later ones.
    pub fn restore_streamed(rows: impl Iterator<Item = Row>, cold: Arc<dyn ColdStore>) -> Result<Self, RestoreError> {
        let mut rows = rows.peekable();
        let unreadable = |error: crate::ColdError| RestoreError(error.0);
        if rows.peek().is_none() {
            let mut core = Self::new();
            core.restore_cold(cold).map_err(unreadable)?;
            return Ok(core);
        }
        let mut core = Self::restore_settings(std::iter::from_fn(|| rows.next_if(|row| !matches!(row, Row::Job(_)))))?;
        let mut jobs = Vec::new();
        for row in rows {
            let Row::Job(row) = row else {
                return wrong(format!("{:?} is stored among the jobs", row.key()));
            };
            jobs.push(core.restore_job(Arc::unwrap_or_clone(row))?);
        }
        // Inserting jobs into lanes is fastest in order of availability.
        jobs.sort_by_cached_key(|number| core.jobs[*number].place(*number));
        for &number in &jobs {
            let job = &core.jobs[number];
            if core.known_number(job.spec.id).is_some() {
                return wrong(format!("job {} is stored twice", job.spec.id));
            }
            core.enter_job(core.dispatch.lanes()[job.lane].tenant, number);
            core.restore_lease(number);
        }
        core.entry.unmarked = Vec::new();
        core.restore_cold_steps(Arc::clone(&cold)).map_err(unreadable)?;
        core.restore_unique_keys()?;
        core.restore_workflows()?;
        core.restore_cold(cold).map_err(unreadable)?;
        core.restore_heads();
        core.restore_notes()?;
        core.restore_steps()?;
        core.restore_leases()?;
        for number in jobs {
            core.recharge(number);
        }
        core.schedules.index().map_err(RestoreError)?;
        Ok(core)
    }

    /// Restores everything that jobs refer to, from all rows except those of jobs.
    fn restore_settings(rows: impl Iterator<Item = Row>) -> Result<Self, RestoreError> {
        let mut sorted = RowsByKind::default();
        let mut core = Self::empty();

        for row in rows {
            match row {
                Row::Meta(row) => {
                    if sorted.meta.replace(row).is_some() {
                        return wrong("the counters row is stored twice");
                    }
                }
                Row::Tenant(row) => sorted.tenants.push(row),
                Row::Queue(row) => sorted.queues.push(row),
                Row::Job(row) => return wrong(format!("job {} is stored among the other rows", row.spec.id)),
                Row::Session(row) => sorted.sessions.push(row),
                Row::Ended(row) => sorted.ended.push(row),
                Row::KindCost(row) => sorted.costs.push(row),
                Row::Limit(rule) => sorted.limits.push(rule),
                Row::Gate(row) => sorted.gates.push(row),
                Row::SharedGate(row) => sorted.shared_gates.push(*row),
                Row::Order(row) => sorted.orders.push(row),
                Row::Fleet(row) => sorted.fleets.push(row),
                Row::Node(row) => core.cluster.nodes.restore(row).map_err(RestoreError)?,
                Row::JoinToken(row) => core.cluster.tokens.restore(row).map_err(RestoreError)?,
                Row::Changes(row) => core.cluster.changes = row,
                Row::Key(row) => core.identity.restore(row).map_err(RestoreError)?,
                Row::Request(row) => core.requests.restore(row).map_err(RestoreError)?,
                Row::History(row) => core.history = History::restored(row),
                Row::Said(row) => core.notes.restore_progress(row).map_err(RestoreError)?,
                Row::JobCheckpoint(row) => core.notes.restore_checkpoint(row).map_err(RestoreError)?,
                Row::Grace(row) => core.graces.restore(row).map_err(RestoreError)?,
                Row::UniqueKey(row) => core.unique.restore(row).map_err(RestoreError)?,
                Row::DeadGroups(row) => core.dead.groups.restore(row).map_err(RestoreError)?,
                Row::Redrive(row) => core.dead.redrives.restore(row).map_err(RestoreError)?,
                Row::Schedule(row) => core.schedules.rows.restore(row).map_err(RestoreError)?,
                Row::Ticks(row) => core.schedules.ticks.restore(row).map_err(RestoreError)?,
                Row::Calendar(row) => core.schedules.calendars.restore(row).map_err(RestoreError)?,
                Row::Audit(row) => core.audit = Audit::restored(row),
                Row::Defaults(row) => core.defaults.restore(row).map_err(RestoreError)?,
                Row::Lease(row) => core.long.leases.restore(row).map_err(RestoreError)?,
                Row::JobLog(row) => core.notes.restore_log(row).map_err(RestoreError)?,
                Row::Workflow(row) => core.workflows.rows.restore(row).map_err(RestoreError)?,
                Row::WorkflowParent(row) => core.workflows.parents.restore(row).map_err(RestoreError)?,
                Row::Chart(row) => core.charts.restore(row).map_err(RestoreError)?,
                Row::Batch(row) => core.batches.restore(row).map_err(RestoreError)?,
                Row::KeptEvent(row) => core.waits.restore(row).map_err(RestoreError)?,
                Row::EventRule(row) => core.event_rules.restore(row).map_err(RestoreError)?,
                Row::Stats(row) => core.stats.restore(row).map_err(RestoreError)?,
                Row::Alert(row) => core.alerts.restore(row).map_err(RestoreError)?,
                Row::Rollout(row) => core.rollouts.restore(row).map_err(RestoreError)?,
                Row::Debug(row) => core.debug.restore(row).map_err(RestoreError)?,
                Row::Settings(row) => core.settings.restore(row).map_err(RestoreError)?,
                Row::Pause(row) => core.pauses.restore(row).map_err(RestoreError)?,
                Row::Pattern(row) => core.patterns.restore(row).map_err(RestoreError)?,
                Row::HistoryQuota(row) => core.history_quotas.restore(row).map_err(RestoreError)?,
                Row::Step(row) => core.steps.rows.restore(row).map_err(RestoreError)?,
                Row::Orphan(row) => core.steps.orphans.rows.restore(row).map_err(RestoreError)?,
                Row::SqsQueue(row) => core.sqs.restore(row).map_err(RestoreError)?,
                Row::SqsSweep(row) => core.sqs.sweeps.restore(row).map_err(RestoreError)?,
            }
        }

        let Some(meta) = sorted.meta else {
            return wrong("the counters row is missing");
        };
        core.steps.rebuild_index(meta.fair_timers_from);
        core.meta = meta;
        for rule in &sorted.limits {
            core.dirty.limits.restored(rule.selector.clone());
        }
        core.restore_rules(sorted.limits);
        core.restore_tenants(sorted.tenants)?;
        core.restore_charts()?;
        core.restore_costs(sorted.costs)?;
        for row in sorted.gates {
            core.restore_gate(row)?;
        }
        for row in sorted.shared_gates {
            core.restore_shared_gate(row)?;
        }
        core.restore_queues(sorted.queues)?;
        core.restore_orders(sorted.orders)?;
        for row in sorted.fleets {
            core.restore_fleet(row)?;
        }
        core.restore_sessions(sorted.sessions)?;
        core.restore_ended(sorted.ended)?;
        Ok(core)
    }

    pub(crate) fn number_of(&self, id: TenantId, what: &str) -> Result<TenantRef, RestoreError> {
        match self.tenant_by_id(id) {
            Some(_) => Ok(TenantRef::of(id)),
            None => wrong(format!("{what} of tenant {}, which does not exist", id.0)),
        }
    }

    fn restore_tenants(&mut self, mut rows: Vec<TenantRow>) -> Result<(), RestoreError> {
        rows.sort_by_key(|row| row.id);
        for (number, row) in rows.into_iter().enumerate() {
            if row.id.0 != number as u64 + 1 {
                return wrong(format!(
                    "found tenant {} where tenant {} was expected",
                    row.id.0,
                    number + 1
                ));
            }
            let number = TenantRef::of(row.id);
            if self.tenant_of.insert(row.name.clone(), number).is_some() {
                return wrong(format!("two tenants are named {:?}", row.name));
            }
            self.tenants.push(Tenant::new(row));
            self.find_gate(LimitLevel::Tenant, number, &"".into());
        }
        if self.meta.next_tenant != self.tenants.len() as u64 + 1 {
            return wrong(format!(
                "{} tenants, next id {}",
                self.tenants.len(),
                self.meta.next_tenant
            ));
        }
        Ok(())
    }

    fn restore_costs(&mut self, rows: Vec<KindCostRow>) -> Result<(), RestoreError> {
        for row in rows {
            let tenant = self.number_of(row.tenant, "a run time")?;
            self.tenants[tenant].kinds.restore_mean(&row.kind, row.mean);
        }
        Ok(())
    }

    fn restore_queues(&mut self, rows: Vec<QueueRow>) -> Result<(), RestoreError> {
        for row in rows {
            let tenant = self.number_of(row.tenant, "a queue")?;
            let number = self.queue_number(tenant, &row.queue);
            if row.paused {
                self.set_queue_paused(number, true, row.note);
            }
            if row.weight != 0 {
                self.apply_queue_weight(number, row.weight);
            }
            self.dirty.queues.restored((tenant, row.queue));
        }
        Ok(())
    }

    fn restore_orders(&mut self, rows: Vec<OrderRow>) -> Result<(), RestoreError> {
        for row in rows {
            let tenant = self.number_of(row.tenant, "an ordering key")?;
            let queue = self.queue_number(tenant, &row.queue);
            self.queues[queue].held_orders.insert(row.key.clone());
            self.change_overhead(tenant, |overhead| overhead.held_orders += 1);
            let order = self.order_number(queue, &row.key);
            self.orders[order].held = Some((row.held_by, row.sequence));
            self.dirty.orders.restored((tenant, row.queue, row.key));
        }
        Ok(())
    }

    fn restore_sessions(&mut self, mut rows: Vec<SessionRow>) -> Result<(), RestoreError> {
        rows.sort_by_key(|row| row.spec.session);
        for row in rows {
            if self.session_of.contains_key(&row.spec.session) {
                return wrong(format!("session {:032x} is stored twice", row.spec.session.0));
            }
            if !self.dispatch.fleets().is_in_use(&FleetKey::of(&row.spec.class)) {
                return wrong(format!("session {:032x} has no fleet", row.spec.session.0));
            }
            let (gathers, id) = (row.gathers, row.spec.session);
            let number = self.add_session(row, true);
            if let Some(gathers) = gathers {
                self.number_of(gathers.tenant, "a session that reserves slots")?;
                if !self.restore_gather(self.sessions[number].class, number, gathers) {
                    return wrong(format!(
                        "session {:032x} reserves slots at the same time as another session",
                        id.0
                    ));
                }
            }
        }
        Ok(())
    }

    fn restore_ended(&mut self, mut rows: Vec<EndedRow>) -> Result<(), RestoreError> {
        rows.sort_by_key(|row| row.index);
        for row in rows {
            for job in row.jobs {
                let tenant = self.number_of(job.tenant, "a finished job")?;
                if let Some(key) = &job.idempotency_key {
                    self.keys.insert((tenant, key.clone()), job.job);
                }
                let id = job.job;
                let number = self.ended.push(row.index, row.at, job);
                if self.known_number(id).is_some() {
                    return wrong(format!("job {id} finished twice"));
                }
                self.known.insert(id, number.into());
            }
        }
        self.ended.take_fresh(usize::MAX);
        Ok(())
    }

    /// Converts a stored job row into a live job without indexing it, and returns its table position.
    fn restore_job(&mut self, row: JobRow) -> Result<JobRef, RestoreError> {
        let id = row.spec.id;
        let tenant = self.number_of(row.tenant, "a job")?;

        if !matches!(
            row.state,
            JobState::Scheduled | JobState::Blocked | JobState::Available | JobState::Running | JobState::Retrying
        ) {
            return wrong(format!("live job {id} is {:?}", row.state));
        }
        if row.lease.is_some() != (row.state == JobState::Running) {
            return wrong(format!("job {id} is {:?}, but its lease is {:?}", row.state, row.lease));
        }
        let run = match &row.lease {
            None => None,
            Some(lease) => {
                let Some(session) = self.session_of.get(&lease.session).copied() else {
                    return wrong(format!("job {id} is leased to a session that is not open"));
                };

                Some(Box::new(Run {
                    lease: lease.id,
                    deadline: lease.deadline,
                    charged: lease.charged,
                    guaranteed: lease.guaranteed,
                    holder: lease.session,
                    session,
                    held: 0,
                    until: 0,
                }))
            }
        };
        let lane = self.lane_number(tenant, &row.spec, row.canary);
        let job = self.job_from_row(tenant, lane, row);
        Ok(self.jobs.insert(Job { run, ..job }))
    }

    /// Converts a stored row into a job of `lane`, and creates the job's ordering key if necessary.
    pub(crate) fn job_from_row(&mut self, tenant: TenantRef, lane: LaneRef, mut row: JobRow) -> Job {
        let spec = Arc::make_mut(&mut row.spec);
        let order = self.join_order(lane, spec);
        self.share_names(tenant, lane, spec);
        Job::from_row(row, lane, order)
    }

    /// Returns all rows of the state except those of cold jobs, in the form that `restore` accepts.
    pub fn rows(&self) -> Vec<Row> {
        let mut rows = vec![Row::Meta(self.meta.clone())];
        rows.extend(self.dispatch.rule_set().rules().cloned().map(Row::Limit));
        rows.extend(self.gate_rows());
        rows.extend(
            self.orders
                .iter()
                .filter_map(|(order, _)| self.order_row(order))
                .map(Row::Order),
        );
        rows.extend(self.dispatch.fleets().rows().into_iter().map(Row::Fleet));
        for tenant in self.tenants.values() {
            rows.push(Row::Tenant(tenant.row()));
            rows.extend(tenant.kinds.cost_rows(tenant.row.id).map(Row::KindCost));
            let queues = tenant
                .queues
                .values()
                .map(|queue| &self.queues[*queue])
                .filter(|queue| queue.has_row());
            rows.extend(queues.map(|queue| Row::Queue(queue.row(tenant.row.id))));
            rows.extend(tenant.jobs.values().map(|job| Row::Job(Arc::new(self.job_row(*job)))));
        }
        rows.extend(
            self.session_of
                .values()
                .map(|session| Row::Session(self.sessions[*session].row.clone())),
        );
        rows.extend(self.ended.rows().map(Row::Ended));
        rows.extend(self.cluster.rows());
        rows.extend(self.identity.keys.rows());
        rows.extend(self.requests.rows.rows());
        rows.extend(self.history.row());
        rows.extend(self.notes.rows());
        rows.extend(self.graces.rows());
        rows.extend(self.unique.timed.rows());
        rows.extend(self.dead.groups.rows());
        rows.extend(self.dead.redrives.rows());
        rows.extend(self.schedules.stored());
        rows.extend(self.audit.row());
        rows.extend(self.defaults.rows());
        rows.extend(self.long.leases.rows());
        rows.extend(self.workflows.rows.rows());
        rows.extend(self.workflows.parents.rows());
        rows.extend(self.charts.stored());
        rows.extend(self.batches.rows.rows());
        rows.extend(self.waits.kept.rows());
        rows.extend(self.event_rules.rows.rows());
        rows.extend(self.stats.rows());
        rows.extend(self.alerts.rows());
        rows.extend(self.rollouts.rows.rows());
        rows.extend(self.debug.rows());
        rows.extend(self.settings.rows());
        rows.extend(self.pauses.rows());
        rows.extend(self.patterns.rows());
        rows.extend(self.history_quotas.rows());
        rows.extend(self.steps.rows.rows());
        rows.extend(self.steps.orphans.rows.rows());
        rows.extend(self.sqs.queues.rows());
        rows.extend(self.sqs.sweeps.rows());
        rows
    }
}
