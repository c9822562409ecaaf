//! Simulates the API's part of redrives, replays and retries, which read finished jobs from the history. The chaos test
//! covers the real code.

use std::sync::Arc;

use muster_core::{
    Command, DeadCommand, EndCounts, JobFilter, JobId, JobRow, JobSpec, JobState, LEVEL_MAX, LogIndex, Name, Need,
    ParentEnd, ParentRow, Redrive, RedriveRow, RedriveStep, Timestamp, WorkflowCommand, WorkflowRetry,
};

use crate::history::Operation;
use crate::sim::calls::Call;
use crate::sim::world::{Origin, World};
use crate::workload::{Rng, Target};

/// Simulates uploading a job's large payload, if it has one, by dropping the data and leaving only the reference in the
/// job.
pub(super) fn upload(spec: &mut JobSpec, now: Timestamp) {
    if let Some(blob) = spec.extras.as_mut().and_then(|extras| extras.blob.as_mut()) {
        (blob.job, blob.stored_at) = (spec.id, now);
        spec.payload.data.clear();
    }
}

impl World<'_> {
    fn some_dead_job(&self, tenant: &Name, choice: u64) -> Option<&Arc<JobRow>> {
        let dead = self.dead.iter().filter_map(|id| self.ended.get(id));
        let mut own: Vec<_> = dead.filter(|row| row.spec.tenant == *tenant).collect();
        // Few jobs have waits, so one in three redrives prefers such jobs.
        let has_waits = |row: &&Arc<JobRow>| row.steps.iter().any(|step| step.opened_at != 0);
        if (choice >> 32).is_multiple_of(3) && own.iter().any(has_waits) {
            own.retain(has_waits);
        }
        own.get(choice as usize % own.len().max(1)).copied()
    }

    /// Updates the steps of a redrive with the current state of its unsettled children, or of their latest redrives.
    pub(super) fn settle_children(&self, leader: usize, spec: &mut JobSpec) {
        let core = &self.nodes[leader].core;
        let find = |id: JobId| {
            let ended = || self.in_history(leader, id).filter(|row| self.is_retained(core, row));
            core.resident_job(id).or_else(|| ended().cloned().map(Arc::new))
        };
        for child in spec.unsettled_children() {
            let latest = std::iter::successors(find(child), |row| find(row.spec.id.redriven())).last();
            spec.settle_child(child, latest.as_deref(), core.level());
        }
    }

    pub(super) fn redrive(&mut self, tenant: &Name, choice: u64, new_id: Option<JobId>) -> Option<Call> {
        let row = self.some_dead_job(tenant, choice)?;
        let from = row.spec.id;
        let id = new_id.unwrap_or(from.redriven());
        if row.retried_with(id).is_some() {
            return None;
        }
        let mut spec = Box::new(row.redriven(id, choice, 0, LEVEL_MAX));
        let mut rng = Rng::new(choice);
        let first = row.steps.get(rng.below(row.steps.len() as u64) as usize);
        if let Some(first) = first.filter(|_| rng.percent(25)) {
            spec.restart_from_step(&first.name).ok()?;
        }
        self.workload.remember(id, tenant.clone());
        let operation = Operation::Redrive {
            tenant: tenant.clone(),
            from: from.into(),
            job: id.into(),
        };
        Some((operation, Some(Command::Redrive { from, spec, by: 0 })))
    }

    pub(super) fn redrive_group(&mut self, tenant: Name, choice: u64, limit: u64) -> Option<Command> {
        let group = self.some_dead_job(&tenant, choice)?.group;
        let jobs = JobFilter {
            group,
            states: vec![JobState::Dead],
            ..JobFilter::default()
        };
        Some(self.start_redrive(tenant, jobs, limit, false))
    }

    pub(super) fn retry_batch(&mut self, batch: Target) -> Command {
        let states = vec![JobState::Dead, JobState::Expired];
        let jobs = JobFilter {
            batch: Some(batch.id),
            states,
            ..JobFilter::default()
        };
        self.start_redrive(batch.tenant, jobs, 0, false)
    }

    pub(super) fn replay(&self, tenant: &Name, choice: u64) -> Option<Command> {
        let own = self.ended.values().filter(|row| row.spec.tenant == *tenant);
        // Few jobs have the options that replays treat specially, so three in four replays prefer such jobs.
        let lacks = |spec: &JobSpec| {
            let on_cancel = spec.extras.as_ref().is_some_and(|extras| extras.on_cancel.is_some());
            match choice % 4 {
                0 => (false, false),
                1 => (spec.wait().is_none(), false),
                _ => (spec.unique().is_none(), !on_cancel),
            }
        };
        let row = own.min_by_key(|row| (lacks(&row.spec), row.spec.id.replayed(choice)))?;
        let from = row.spec.id;
        let spec = Box::new(row.replayed(from.replayed(choice), choice, 0, LEVEL_MAX));
        Some(Command::Redrive { from, spec, by: 0 })
    }

    pub(super) fn replay_many(&mut self, tenant: Name, queue: Name, limit: u64) -> Command {
        let jobs = JobFilter {
            queue: Some(queue),
            states: vec![JobState::Succeeded, JobState::Dead],
            ..JobFilter::default()
        };
        self.start_redrive(tenant, jobs, limit, true)
    }

    fn start_redrive(&mut self, tenant: Name, jobs: JobFilter, limit: u64, replay: bool) -> Command {
        let id = self.rng.word().max(1);
        DeadCommand::Redrive(Box::new(Redrive {
            id,
            tenant,
            jobs,
            rate: None,
            limit,
            payload: None,
            replay,
            include_older: false,
            keep_steps: false,
            tenants: None,
            skip_superseded: false,
        }))
        .into()
    }

    /// Proposes all jobs of each running bulk redrive in one entry, in their original order. The leader must have applied its whole log.
    pub(super) fn run_redrives(&mut self, leader: usize) {
        let running = self.nodes[leader].core.redrives().filter(|row| row.ended_at == 0);
        let commands = running.take(1).flat_map(|row| self.redrive_commands(leader, row));
        let commands: Vec<_> = commands.map(|command| (command, Origin::Internal)).collect();
        if !commands.is_empty() {
            self.append(commands);
        }
    }

    fn redrive_commands(&self, leader: usize, redrive: &RedriveRow) -> Vec<Command> {
        let (core, what) = (&self.nodes[leader].core, &redrive.what);
        let is_due = |row: &&Arc<JobRow>| {
            let id = what.new_id(row.spec.id);
            row.tenant == redrive.tenant
                && what.jobs.fits_ended(row)
                && row.changed_index <= redrive.seen.ended_index
                && row.retried_with(id).is_none()
                && core.resident_job(id).is_none()
                && !self.ended.contains_key(&id)
                && self.is_retained(core, row)
        };
        let mut rows: Vec<_> = self.ended.values().filter(is_due).collect();
        rows.sort_unstable_by_key(|row| (row.first_sequence(), row.spec.id));
        if what.limit != 0 {
            rows.truncate(what.limit as usize);
        }
        let done = DeadCommand::Advance(Box::new(RedriveStep {
            id: what.id,
            from: redrive.seen,
            to: None,
            tried: rows.len() as u32,
            left: 0,
            waits: "".into(),
            skipped: Vec::new(),
            warnings: Vec::new(),
            tenant: None,
        }));
        let commands = rows.into_iter().map(|row| {
            let from = row.spec.id;
            let (id, searched) = (what.new_id(from), core.meta().applied);
            let mut spec = Box::new(if what.replay {
                row.replayed(id, what.id, searched, LEVEL_MAX)
            } else {
                row.redriven(id, what.id, searched, LEVEL_MAX)
            });
            upload(&mut spec, self.clock(leader));
            self.settle_children(leader, &mut spec);
            Command::Redrive {
                from,
                spec,
                by: what.id,
            }
        });
        commands.chain([done.into()]).collect()
    }

    /// Retries the steps of a finished workflow that did not succeed, and the steps that depend on them.
    pub(super) fn retry_workflow(&self, Target { tenant, id }: Target) -> Option<Command> {
        let core = &self.nodes[self.leader?].core;
        let row = core
            .workflow(core.tenant_id(&tenant)?, id)
            .filter(|row| row.ended_at != 0)?;
        let step = |position| {
            self.ended
                .get(&row.step(position))
                .filter(|step| self.is_retained(core, step))
        };
        let steps: Vec<_> = (0..row.jobs).map(step).collect::<Option<_>>()?;
        let mut retry = WorkflowRetry {
            tenant,
            id,
            retries: row.retries,
            jobs: Vec::new(),
            revives: Vec::new(),
            ended: EndCounts::default(),
            parents: Vec::new(),
            reruns: row.reruns.clone(),
            replaces: 0,
            staged: Vec::new(),
        };
        retry.reruns.resize(steps.len(), 0);
        let mut again: Vec<bool> = Vec::new();
        for (position, step) in steps.iter().enumerate() {
            let member = step.spec.member()?;
            let parents = || member.parents.iter().map(|edge| (edge.position as usize, edge.need));
            let follows = parents().any(|(parent, _)| again[parent]);
            let skipped = parents().any(|(parent, need)| !again[parent] && !need.is_met_by(steps[parent].state))
                || (!follows && member.condition() == Some(Need::AnyFailed));
            let failed = step.state != JobState::Succeeded;
            again.push(!skipped && (follows || failed));
            if !again[position] {
                retry.ended.add(step.state, step.state == JobState::Cancelled);
                retry.parents.push(ParentRow {
                    workflow: id,
                    position: member.position,
                    end: parent_end(step, &member.name),
                });
                continue;
            }
            let mut spec = step.redriven(step.spec.id.retried(), step.spec.seed, LogIndex::MAX, LEVEL_MAX);
            spec.extras.get_or_insert_default().member = Some(Box::new(member.clone()));
            self.settle_children(self.leader?, &mut spec);
            if follows {
                (spec.start, spec.available_at) = (step.spec.start, 0);
            }
            retry.jobs.push(spec);
            retry.revives.push(failed.then_some(step.spec.id));
            retry.reruns[position] += 1;
        }
        (!retry.jobs.is_empty()).then(|| WorkflowCommand::Retry(Box::new(retry)).into())
    }
}

fn parent_end(step: &JobRow, name: &Name) -> ParentEnd {
    ParentEnd {
        name: name.clone(),
        job: step.spec.id,
        kind: step.spec.kind.clone(),
        state: step.state,
        result: step.result.clone(),
        left_out: false,
        error: step.error.clone().filter(|_| step.state != JobState::Succeeded),
    }
}
