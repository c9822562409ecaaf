//! Accepts workflows, and unblocks or cancels a workflow's jobs when the jobs that they depend on finish.

use std::sync::Arc;

use bytes::Bytes;

use super::{EndCounts, Need, Parent, ParentEnd, ParentRow, WorkflowCommand, WorkflowJob, WorkflowRow};
use super::{Graph, MemberEnd, NO_JOB, STORED_RESULTS_MAX, UNKNOWN, capacity, memory, parent_memory};
use crate::apply::out_of_range;
use crate::collections::refs::{JobRef, TenantRef};
use crate::core::Core;
use crate::jobs::job::{JobError, JobRow, JobSpec, JobState, Start};
use crate::jobs::order::{NO_ORDER, place};
use crate::level::Feature;
use crate::protocol::hash::{Effect, digest};
use crate::protocol::ids::{JobId, Millis, Name, TenantId};
use crate::protocol::reply::{Refusal, Reply};
use crate::ranges::{WORKFLOW_EDGES_MAX, WORKFLOW_JOBS_MAX, check_cancel_grace};
use crate::storage::stored_text::worded;

impl Core {
    pub(crate) fn workflow_command(&mut self, command: WorkflowCommand) -> Result<Reply, Refusal> {
        self.needs(Feature::Workflows)?;
        match command {
            WorkflowCommand::Run { tenant, id, name, jobs } => self.run_workflow(&tenant, id, name, jobs),
            WorkflowCommand::Cancel { tenant, id, grace } => self.cancel_workflow(&tenant, id, grace),
            WorkflowCommand::Retry(retry) => self.retry_workflow(*retry),
            WorkflowCommand::Stage(event) => self.stage_event(*event),
        }
    }

    fn run_workflow(&mut self, owner: &Name, id: JobId, name: Name, mut jobs: Vec<JobSpec>) -> Result<Reply, Refusal> {
        let tenant = self.tenant_number(owner)?;
        let tenant_id = self.tenants[tenant].row.id;
        check_jobs(owner, id, (jobs.len(), 0), &jobs)?;
        let own = fingerprints(&jobs);
        let fingerprint = fingerprint(&jobs, &own);
        if let Some(row) = self.workflow(tenant_id, id) {
            return if row.fingerprint == fingerprint {
                Ok(Reply::WorkflowRun { existed: true })
            } else {
                Err(Refusal::WorkflowConflict(id))
            };
        }
        self.check_new(id, &jobs)?;
        for spec in &mut jobs {
            self.apply_defaults(spec);
        }
        if let Some(refusals) = self.refuse_all(&jobs) {
            return Ok(Reply::EnqueuedMany(refusals.into_iter().map(Err).collect()));
        }
        let row = WorkflowRow {
            tenant: tenant_id,
            id,
            name,
            jobs: jobs.len() as u32,
            ended: EndCounts::default(),
            fingerprint,
            created_at: self.meta.now,
            ended_at: 0,
            retries: 0,
            reruns: Vec::new(),
            retry_window: 0,
        };
        self.begin_workflow(row, jobs, &own, &[]);
        Ok(Reply::WorkflowRun { existed: false })
    }

    /// Checks that the workflow and all its jobs are new. Otherwise its id belongs to another tenant's workflow or to a
    /// workflow that is no longer retained, or one of the derived job ids collides with an existing job.
    pub(super) fn check_new(&self, id: JobId, jobs: &[JobSpec]) -> Result<(), Refusal> {
        if self.workflows.graphs.contains_key(&id) || jobs.iter().any(|spec| self.is_id_taken(spec.id)) {
            return Err(Refusal::WorkflowConflict(id));
        }
        Ok(())
    }

    /// Stores a workflow and accepts its jobs. `own` holds the fingerprint of each job, and `revives` the finished job
    /// that each one redrives, if any.
    pub(super) fn begin_workflow(
        &mut self,
        row: WorkflowRow,
        jobs: Vec<JobSpec>,
        own: &[u64],
        revives: &[Option<JobId>],
    ) {
        let tenant = TenantRef::of(row.tenant);
        let (id, tenant_id) = (row.id, row.tenant);
        let what = digest(&(row.jobs, row.ended, row.retries));
        self.effects.note(Effect::WorkflowBegun, row.fingerprint, what);
        self.workflows.graphs.insert(id, Graph::new(tenant_id, row.jobs));
        self.workflows.put(row);
        self.entry.events.reserve(jobs.len());
        for (at, (spec, fingerprint)) in jobs.into_iter().zip(own).enumerate() {
            self.load_key_holders(tenant, &spec);
            let made = self.accept(tenant, spec, *fingerprint, revives.get(at).copied().flatten());
            self.emit_job_made(made);
        }
    }

    fn cancel_workflow(&mut self, owner: &Name, id: JobId, grace: Option<Millis>) -> Result<Reply, Refusal> {
        let tenant = self.tenant_number(owner)?;
        let tenant_id = self.tenants[tenant].row.id;
        check_cancel_grace(grace)?;
        let row = self.workflow(tenant_id, id).ok_or(Refusal::UnknownWorkflow(id))?;
        let jobs = if row.ended_at == 0 { row.jobs } else { 0 };
        let (mut cancelled, mut running) = (0, 0);
        for position in 0..jobs as usize {
            // A finished job leaves the graph immediately, so these are the table positions of live jobs.
            let number = self
                .workflows
                .graphs
                .get(&id)
                .map_or(NO_JOB, |graph| graph.nodes[position].number);
            if number != NO_JOB && self.condition_of(number) != Some(Need::Finally) {
                match self.cancel_live(tenant, number, grace) {
                    JobState::Running => running += 1,
                    _ => cancelled += 1,
                }
            }
        }
        Ok(Reply::WorkflowCancelled { cancelled, running })
    }

    fn condition_of(&self, number: JobRef) -> Option<Need> {
        self.jobs[number].spec.member()?.condition()
    }

    /// Returns whether the job belongs to a workflow that can identify the latest run of each of its jobs, and so
    /// updates their retention in the history when it finishes.
    pub(crate) fn is_step_of_tracked_workflow(&self, tenant: TenantRef, spec: &JobSpec) -> bool {
        let row = |member: &WorkflowJob| self.workflow(self.tenants[tenant].row.id, member.workflow);
        spec.member().and_then(row).is_some_and(WorkflowRow::tracks_runs)
    }

    /// Returns whether a job that is about to be accepted depends on unfinished jobs in its workflow.
    pub(crate) fn has_live_parents(&self, spec: &JobSpec) -> bool {
        let graph = |member: &WorkflowJob| self.workflows.graphs.get(&member.workflow);
        spec.member().is_some_and(|member| {
            graph(member).is_some_and(|graph| member.parents.iter().any(|parent| graph.is_live(parent.position)))
        })
    }

    /// Adds a newly accepted job to its workflow's dependency graph.
    pub(crate) fn join_workflow(&mut self, number: JobRef) {
        let spec = &self.jobs[number].spec;
        if let Some(member) = spec.member()
            && let Some(graph) = self.workflows.graphs.get_mut(&member.workflow)
        {
            graph.nodes[member.position as usize].number = number;
            graph.link(member);
        }
    }

    /// Removes a finished job from its workflow's dependency graph. The jobs that depend on it are unblocked or
    /// cancelled at the end of the log entry.
    pub(crate) fn leave_workflow(&mut self, spec: &Arc<JobSpec>, row: &JobRow) {
        if let Some(member) = spec.member()
            && let Some(graph) = self.workflows.graphs.get_mut(&member.workflow)
        {
            graph.nodes[member.position as usize].number = NO_JOB;
            let failed = row.state != JobState::Succeeded;
            self.entry.member_ends.push_back(MemberEnd {
                spec: Arc::clone(spec),
                state: row.state,
                result: row.result.clone(),
                error: row.error.clone().filter(|_| failed),
                skipped: false,
            });
        }
    }

    /// Unblocks or cancels the workflow jobs that depend on jobs that finished in this log entry. Cancellations cascade
    /// to further descendants.
    pub(crate) fn resolve_dependants(&mut self) {
        while let Some(end) = self.entry.member_ends.pop_front() {
            self.resolve_dependants_of(end);
        }
    }

    fn resolve_dependants_of(&mut self, end: MemberEnd) {
        let spec = Arc::clone(&end.spec);
        let Some(member) = spec.member() else { return };
        let Some(graph) = self.workflows.graphs.get(&member.workflow) else {
            return;
        };
        let tenant_id = graph.tenant;
        // A retry runs an `any-failed` step again only together with one of its dependencies.
        let is_blocked_handler = member.condition() == Some(Need::AnyFailed)
            && graph.nodes[member.position as usize].pending > 0
            && self.has(Feature::BlockedHandlersNeedNoRetry);
        for child in graph.waiting_for(member.position) {
            self.parent_ended(member, child, end.state);
        }
        self.store_parent_outcome(ParentRow {
            workflow: member.workflow,
            position: member.position,
            end: ParentEnd {
                name: member.name.clone(),
                job: spec.id,
                kind: spec.kind.clone(),
                state: end.state,
                result: end.result,
                left_out: false,
                error: end.error.map(JobError::without_details),
            },
        });
        self.release_parents(member);
        let now = self.meta.now;
        let needs_retry =
            self.has(Feature::RetentionForRetries) && end.state.is_redrivable() && !end.skipped && !is_blocked_handler;
        let window = if needs_retry {
            self.retention_of(tenant_id, &spec, end.state)
        } else {
            0
        };
        let done = self.workflows.rows.change(&(tenant_id, member.workflow), |row| {
            row.retry_window = row.retry_window.max(window);
            row.ended.add(end.state, end.skipped);
            if row.ended.total() == row.jobs {
                self.workflows.memory.remove(tenant_id, memory(row));
                row.ended_at = now.max(1);
                self.workflows.memory.add(tenant_id, memory(row));
            }
            row.ended_at != 0
        });
        if done == Some(true) {
            self.workflow_ended(tenant_id, member.workflow);
        }
    }

    /// Updates a workflow job (`child`) after one of the jobs that it depends on has finished in `state`: unblocks it,
    /// cancels it, or leaves it waiting for other dependencies.
    fn parent_ended(&mut self, parent: &WorkflowJob, child: u32, state: JobState) {
        let Some(graph) = self.workflows.graphs.get_mut(&parent.workflow) else {
            return;
        };
        let node = &mut graph.nodes[child as usize];
        let number = node.number;
        let parents = self.jobs[number]
            .spec
            .member()
            .map_or(&[][..], |member| &member.parents);
        let edge = parents.binary_search_by_key(&parent.position, |edge| edge.position);
        let need = edge.map_or_default(|edge| parents[edge].need);
        let message = if need.is_met_by(state) {
            node.pending -= 1;
            if node.pending > 0 {
                return;
            }
            let tenant = graph.tenant;
            // The stored outcomes and the counts do not include `parent` yet.
            let has_failed = || Need::Failed.is_met_by(state) || self.has_failed_step(tenant, parent.workflow, parents);
            if need != Need::AnyFailed || has_failed() {
                self.bypass_held_order(tenant, number);
                return self.release_child(number);
            }
            "no step failed".to_owned()
        } else {
            worded!(
                self,
                "{} ended as {}",
                "parent job {} finished in state {}",
                parent.name,
                format!("{state:?}").to_lowercase()
            )
        };
        let why = JobError {
            class: "parent".into(),
            message: message.into(),
            details: "".into(),
        };
        self.set_error(number, why);
        self.end_job(number, JobState::Cancelled, Bytes::new(), None);
        if let Some(own) = self.entry.member_ends.back_mut() {
            own.skipped = true;
        }
    }

    /// Returns whether a failure has been recorded that triggers the `any-failed` step with these dependencies.
    fn has_failed_step(&self, tenant: TenantId, workflow: JobId, parents: &[Parent]) -> bool {
        if !self.has(Feature::AnyFailedCountsOnlyDependencies) {
            return self
                .workflow(tenant, workflow)
                .is_some_and(|row| row.ended.dead + row.ended.expired > 0);
        }
        parents
            .iter()
            .filter_map(|parent| self.parent_end(tenant, workflow, parent.position))
            .any(|end| Need::Failed.is_met_by(end.state))
    }

    /// Lets a workflow job ignore its ordering key if one of its dependencies is dead and blocks that key. The job
    /// exists to react to that failure, and would otherwise wait until the failure is repaired.
    fn bypass_held_order(&mut self, tenant: TenantId, number: JobRef) {
        let job = &self.jobs[number];
        if job.order != NO_ORDER
            && self.has(Feature::WorkflowStepsBypassHeldOrder)
            && let Some((holder, _)) = self.orders[job.order].held
            && let Some(member) = job.spec.member()
            && let Some(row) = self.workflow(tenant, member.workflow)
            && member.parents.iter().any(|parent| row.step(parent.position) == holder)
        {
            let job = &mut self.jobs[number];
            self.orders[job.order].line.remove(place(job, number));
            let order = std::mem::replace(&mut job.order, NO_ORDER);
            Arc::make_mut(&mut job.spec)
                .extras
                .get_or_insert_default()
                .outside_order = true;
            self.load_order_front(order);
        }
    }

    /// Unblocks a workflow job whose dependencies have all finished with the required outcome. Its delay, if any,
    /// starts now.
    fn release_child(&mut self, number: JobRef) {
        let spec = &self.jobs[number].spec;
        let available_at = match spec.start {
            Start::Available => self.meta.now,
            Start::After(_) | Start::At(_) => self.start_of_released(spec),
        };
        let state = if available_at > self.meta.now {
            JobState::Scheduled
        } else if self.jobs[number].awaits_event() {
            JobState::Blocked
        } else {
            self.order_state(number)
        };
        self.move_job(number, state, |job| {
            job.available_at = available_at;
            Arc::make_mut(&mut job.spec).available_at = available_at;
        });
    }

    fn start_of_released(&self, spec: &JobSpec) -> u64 {
        let at = self.start_of(spec);
        debug_assert_ne!(at, UNKNOWN, "a delay that never ends");
        at
    }

    /// Stores the outcome of a finished workflow job if unfinished jobs depend on it, so that they can receive it when
    /// they start.
    pub(super) fn store_parent_outcome(&mut self, mut row: ParentRow) {
        let bytes = row.end.bytes();
        let tenant = self.workflows.graphs.get(&row.workflow).map(|graph| graph.tenant);
        let fits = tenant.is_some_and(|tenant| self.has_room_for_workflow_result(tenant, bytes as u64));
        let kept_max = if fits { STORED_RESULTS_MAX } else { 0 };
        let Some(graph) = self.workflows.graphs.get_mut(&row.workflow) else {
            return;
        };
        if graph
            .nodes
            .get(row.position as usize)
            .is_none_or(|node| node.children == 0)
        {
            return;
        }
        row.end.fit(&mut kept_max.saturating_sub(graph.kept));
        graph.kept += row.end.bytes();
        self.workflows.memory.add(graph.tenant, parent_memory(&row));
        self.workflows.parents.insert(row);
    }

    /// Returns a workflow job's part of the memory for its dependencies' results. Only the last job that needs a result
    /// frees it, but the others must be able to finish first. Their parts add up to less than the result.
    pub(crate) fn share_of_parent_results(&self, member: &WorkflowJob) -> u64 {
        let share = |parent: &Parent| {
            let graph = self.workflows.graphs.get(&member.workflow)?;
            let row = self.workflows.parents.get(&(member.workflow, parent.position))?;
            let is_last = graph.nodes[parent.position as usize].children == 1;
            Some((row.end.bytes() / if is_last { 1 } else { graph.nodes.len() }) as u64)
        };
        member.parents.iter().filter_map(share).sum()
    }

    /// After a workflow job has finished, removes the stored outcomes of its dependencies that no other unfinished job
    /// needs.
    fn release_parents(&mut self, member: &WorkflowJob) {
        let Some(graph) = self.workflows.graphs.get_mut(&member.workflow) else {
            return;
        };
        for parent in &member.parents {
            let node = &mut graph.nodes[parent.position as usize];
            node.children -= 1;
            if node.children == 0
                && let Some(row) = self.workflows.parents.remove(&(member.workflow, parent.position))
            {
                graph.kept -= row.end.bytes();
                self.workflows.memory.remove(graph.tenant, parent_memory(&row));
            }
        }
    }

    fn workflow_ended(&mut self, tenant: TenantId, id: JobId) {
        self.workflows.graphs.remove(&id);
        let Some(row) = self.workflow(tenant, id) else { return };
        let list = row.list();
        if self.has(Feature::RetentionForRetries) && row.tracks_runs() {
            self.retain_steps(row.steps(), row.retry_window);
        }
        let ended = self.workflows.ended.entry(list).or_default();
        ended.insert((self.meta.now.max(1), id));
        if ended.len() > capacity(list)
            && let Some((_, oldest)) = ended.pop_first()
        {
            self.workflows.remove(tenant, oldest);
        }
    }

    /// If a dead job that has released its ordering key is the latest run of a workflow step, retains it for as long as
    /// the other steps. Earlier changes to the workflow's retention did not affect the job, because it had no expiry.
    pub(crate) fn retain_released_step(&mut self, tenant: TenantId, job: JobId) {
        if !self.has(Feature::ReleasedStepsRetained) {
            return;
        }
        let time = match self.workflow_of_dead_step(tenant, job) {
            None => return,
            Some(row) if row.ended_at == 0 => Millis::MAX,
            Some(row) => row
                .retry_window
                .saturating_sub(self.meta.now.saturating_sub(row.ended_at)),
        };
        self.retain_steps(vec![job], time);
    }

    /// Returns the workflow of which the dead job `job` is the latest run of a step.
    fn workflow_of_dead_step(&self, tenant: TenantId, job: JobId) -> Option<&WorkflowRow> {
        // A first run has the timestamp of its workflow's id. The id of a rerun is derived and has no timestamp.
        const AFTER_TIMESTAMP: u128 = (1 << 80) - 1;
        let first = (tenant, JobId(job.0 & !AFTER_TIMESTAMP));
        let end = (tenant, JobId((job.0 | AFTER_TIMESTAMP).saturating_add(1)));
        let found = self
            .workflows
            .rows
            .between(first, end)
            .find(|row| row.has_first_run(job));
        if found.is_some() || !job.is_derived() {
            return found;
        }
        self.workflows(tenant, None)
            .find(|row| (row.ended_at == 0 || row.ended.dead > 0) && row.has_rerun(job))
    }

    /// Removes the workflows of a tenant that is being purged and has no live jobs left.
    pub(crate) fn forget_workflows_of(&mut self, tenant: TenantId) {
        for retryable in [false, true] {
            for (_, id) in self.workflows.ended.remove(&(tenant, retryable)).unwrap_or_default() {
                self.workflows.remove(tenant, id);
            }
        }
    }
}

pub(super) fn fingerprints(jobs: &[JobSpec]) -> Vec<u64> {
    jobs.iter().map(JobSpec::fingerprint).collect()
}

/// Returns the hash that distinguishes a duplicate submission of a workflow from a different workflow with the same id.
/// `own` holds the fingerprint of each job.
fn fingerprint(jobs: &[JobSpec], own: &[u64]) -> u64 {
    let parts = jobs.iter().map(JobSpec::member).zip(own);
    digest(&parts.collect::<Vec<_>>())
}

/// Checks that these jobs are valid steps of the workflow. `all` is the workflow's total number of jobs, and `retries`
/// is how often a step may have been retried.
pub(super) fn check_jobs(
    tenant: &Name,
    id: JobId,
    (all, retries): (usize, u32),
    jobs: &[JobSpec],
) -> Result<(), Refusal> {
    if !(1..=WORKFLOW_JOBS_MAX).contains(&jobs.len()) {
        return Err(out_of_range("jobs", jobs.len(), "1 to 10,000 jobs"));
    }
    let (mut edges, mut next) = (0, 0);
    for spec in jobs {
        let Some(member) = spec
            .member()
            .filter(|member| member.workflow == id && spec.tenant == *tenant)
        else {
            return Err(out_of_range("jobs", spec.id, "jobs of this workflow and its tenant"));
        };
        if member.position < next || member.position as usize >= all {
            return Err(out_of_range(
                "jobs.position",
                member.position,
                "each position once, in order",
            ));
        }
        next = member.position + 1;
        let run_ids = std::iter::successors(Some(id.member(member.position)), |id| Some(id.retried()));
        if !run_ids.take(retries as usize + 1).any(|id| id == spec.id) {
            return Err(out_of_range(
                "jobs.id",
                spec.id,
                "an id that follows from the workflow's",
            ));
        }
        let sorted = member.parents.is_sorted_by(|a, b| a.position < b.position);
        if !sorted
            || member
                .parents
                .last()
                .is_some_and(|last| last.position >= member.position)
        {
            let allowed = "each parent once, before its children";
            return Err(out_of_range("jobs.after", &member.name, allowed));
        }
        if spec.unique().is_some() || spec.idempotency_key.is_some() {
            let allowed = "no job with a key that another job may have";
            return Err(out_of_range("jobs", &member.name, allowed));
        }
        edges += member.parents.len();
    }
    if edges > WORKFLOW_EDGES_MAX {
        return Err(out_of_range("jobs.after", edges, "at most 100,000 in all"));
    }
    Ok(())
}
