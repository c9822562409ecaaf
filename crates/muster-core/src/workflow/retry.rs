//! Retrying a workflow from its failed steps.

use std::sync::Arc;

use bytes::Bytes;

use super::apply::{check_jobs, fingerprints};
use super::{NO_JOB, WorkflowRetry};
use crate::apply::out_of_range;
use crate::collections::refs::{JobRef, TenantRef};
use crate::core::Core;
use crate::event::{KeptEventRow, NewEvent, ReceivedEvent};
use crate::jobs::job::{JobSpec, JobState};
use crate::level::Feature;
use crate::memory::Demand;
use crate::protocol::hash::{Effect, text};
use crate::protocol::ids::{JobId, Millis, TenantId};
use crate::protocol::reply::{Refusal, Reply};

/// The event name under which received events are stored ahead of a workflow retry that is too large for one command.
/// It contains a space, so no published event or waiting job has it.
const STAGED: &str = "workflow retry";

impl Core {
    pub(super) fn retry_workflow(&mut self, mut retry: WorkflowRetry) -> Result<Reply, Refusal> {
        let (tenant, of, id) = (self.tenant_number(&retry.tenant)?, self.owner(&retry.tenant)?, retry.id);
        let row = self.workflow(of, id).ok_or(Refusal::UnknownWorkflow(id))?;
        let jobs = retry.jobs.len() as u32;
        if row.retries == retry.retries.saturating_add(1) {
            return Ok(Reply::WorkflowRetried { jobs });
        }
        let live = if row.ended_at == 0 {
            self.live_steps(id)
        } else {
            Vec::new()
        };
        // Steps only ever leave a workflow, so the same number of live steps means the same steps.
        let is_replaced = retry.replaces != 0
            && live.len() == retry.replaces as usize
            && live.iter().all(|number| self.jobs[*number].started_at == 0);
        if (row.ended_at == 0 && !is_replaced) || row.retries != retry.retries {
            return Err(Refusal::WorkflowGoesOn(id));
        }
        if retry.replaces != 0 && row.ended_at != 0 {
            // The steps finished after the API read them.
            return Err(self.stale_search());
        }
        if u64::from(retry.ended.total()) + u64::from(jobs) != u64::from(row.jobs) {
            return Err(out_of_range("jobs", jobs, "all that are to run again"));
        }
        check_jobs(&retry.tenant, id, (row.jobs as usize, row.retries + 1), &retry.jobs)?;
        if live.is_empty() {
            self.check_new(id, &retry.jobs)?;
        } else if retry.jobs.iter().any(|spec| self.is_id_taken(spec.id)) {
            return Err(Refusal::WorkflowConflict(id));
        }
        self.insert_staged_events(of, &mut retry)?;
        for spec in &retry.jobs {
            self.load_key_holders(tenant, spec);
        }
        // The steps are accepted together, so the exemption of one step applies to all of them.
        let is_exempt =
            (retry.jobs.iter().zip(&retry.revives)).any(|(spec, from)| self.is_exempt_from_quota(tenant, spec, *from));
        let is_waived = |refusal: &Refusal| {
            is_exempt
                && matches!(
                    refusal,
                    Refusal::QuotaExceeded { .. } | Refusal::BacklogFull(_) | Refusal::OtherItemRefused { .. }
                )
        };
        let claim = self.claim_of_redrive(tenant, &retry.jobs[0], is_exempt);
        if let Some(refusals) = self.with_claim(claim, |core| core.refuse_all(&retry.jobs))
            && !refusals.iter().all(is_waived)
        {
            return Ok(Reply::EnqueuedMany(refusals.into_iter().map(Err).collect()));
        }
        self.withdraw(&live);
        let mut row = self.workflow(of, id).ok_or(Refusal::UnknownWorkflow(id))?.clone();
        self.workflows.forget_ended(&row);
        (row.ended, row.ended_at, row.retry_window) = (retry.ended, 0, 0);
        row.retries += 1;
        row.reruns = retry.reruns;
        if row.tracks_runs() {
            self.retain_steps(row.steps(), Millis::MAX);
        }
        for (_, key) in retry.staged {
            self.waits.forget(&(of, STAGED.into(), key));
        }
        self.limit_returns(tenant, &mut retry.jobs);
        let own = fingerprints(&retry.jobs);
        self.begin_workflow(row, retry.jobs, &own, &retry.revives);
        for parent in retry.parents.into_iter().filter(|parent| parent.workflow == id) {
            self.store_parent_outcome(parent);
        }
        Ok(Reply::WorkflowRetried { jobs })
    }

    fn live_steps(&self, id: JobId) -> Vec<JobRef> {
        let nodes = self.workflows.graphs.get(&id).map_or(&[][..], |graph| &graph.nodes);
        nodes
            .iter()
            .map(|node| node.number)
            .filter(|number| *number != NO_JOB)
            .collect()
    }

    /// Returns the error that makes the API read the workflow again and resubmit the retry.
    fn stale_search(&self) -> Refusal {
        Refusal::SearchHistoryAgain {
            searched: 0,
            needed: self.meta.applied,
        }
    }

    /// Finishes a workflow by cancelling the steps that a retry replaces. Their `on_cancel` jobs are not enqueued,
    /// because the retry still runs those steps.
    fn withdraw(&mut self, steps: &[JobRef]) {
        if steps.is_empty() {
            return;
        }
        let others = std::mem::take(&mut self.entry.followers);
        for number in steps {
            self.end_job(*number, JobState::Cancelled, Bytes::new(), None);
        }
        self.entry.followers = others;
        self.resolve_dependants();
    }

    /// Decides which jobs of a workflow retry return to their original positions in ordering keys that dead jobs hold:
    /// all of them up to the first job that cannot. That job and all later ones go to the end of their keys, so that no
    /// job waits for a dependency behind it.
    fn limit_returns(&self, tenant: TenantRef, jobs: &mut [JobSpec]) {
        let mut previous = Some(0);
        for spec in jobs.iter_mut().filter(|spec| spec.ordering.is_some()) {
            let (first, is_held) = (spec.first_sequence(), self.held_order_of(tenant, spec).is_some());
            previous = previous
                .filter(|previous| is_held && *previous < first)
                .and(Some(first));
            if let (None, Some(extras)) = (previous, &mut spec.extras) {
                extras.first_sequence = 0;
            }
        }
    }

    pub(super) fn stage_event(&mut self, event: NewEvent) -> Result<Reply, Refusal> {
        self.needs(Feature::StagedWorkflowRetries)?;
        let tenant = self.owner(&event.call.tenant)?;
        self.check_not_suspended(self.tenant_number(&event.call.tenant)?)?;
        self.check_memory(tenant, Demand::carried(event.call.memory()))?;
        self.effects
            .note(Effect::EventPublished, text(&event.key), event.fingerprint());
        self.waits.keep(KeptEventRow {
            tenant,
            name: STAGED.into(),
            key: event.key,
            event: Arc::new(ReceivedEvent {
                id: event.id,
                payload: event.call.payload,
            }),
            until: self.meta.now.saturating_add(event.keep_for),
        });
        Ok(Reply::Done)
    }

    fn insert_staged_events(&self, tenant: TenantId, retry: &mut WorkflowRetry) -> Result<(), Refusal> {
        for (index, key) in &retry.staged {
            let row = self.waits.kept.get(&(tenant, STAGED.into(), key.clone()));
            let event = Arc::clone(&row.ok_or_else(|| self.stale_search())?.event);
            let extras = retry
                .jobs
                .get_mut(*index as usize)
                .and_then(|spec| spec.extras.as_mut());
            if let Some(wait) = extras.and_then(|extras| extras.wait.as_mut()) {
                wait.event = Some(event);
            }
        }
        Ok(())
    }
}
