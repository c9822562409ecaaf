//! Updates a batch when a job joins it or finishes.

use std::sync::Arc;

use super::{BatchChange, BatchJob, BatchRow, Entrance};
use crate::collections::refs::{JobRef, TenantRef};
use crate::core::Core;
use crate::jobs::job::{JobSpec, JobState};
use crate::protocol::ids::{JobId, TenantId};
use crate::protocol::reply::Refusal;

impl JobSpec {
    /// Returns whether a running job is adding this job to its own batch.
    pub fn extends_batch(&self) -> bool {
        self.batch()
            .is_some_and(|place| matches!(place.entrance, Entrance::Attempt(_)))
    }

    /// Returns whether the job belongs to this batch or to a batch nested in it.
    pub fn is_in_batch(&self, id: JobId) -> bool {
        self.batch()
            .is_some_and(|membership| membership.batches().any(|own| own == id))
    }
}

impl BatchRow {
    /// Checks that the batch is neither sealed nor cancelled, so that any caller can still add jobs and nested batches
    /// to it.
    pub(super) fn check_open(&self) -> Result<(), Refusal> {
        match (self.cancelled, self.sealed) {
            (true, _) => Err(Refusal::BatchCancelled(self.id)),
            (false, true) => Err(Refusal::BatchSealed(self.id)),
            (false, false) => Ok(()),
        }
    }
}

impl Core {
    /// Checks that a new job may join the batch that it specifies.
    pub(crate) fn check_entrance(&self, tenant: TenantId, spec: &JobSpec) -> Result<(), Refusal> {
        let Some(membership) = spec.batch() else { return Ok(()) };
        if matches!(membership.entrance, Entrance::Revives(_)) {
            // If the batch no longer counts the original job, the redrive runs outside the batch.
            return Ok(());
        }
        let row = self
            .batch(tenant, membership.batch)
            .ok_or(Refusal::UnknownBatch(membership.batch))?;
        if let Entrance::Attempt(lease) = membership.entrance {
            let job = spec.parent().unwrap_or(spec.id);
            let parent = self.resident_number(job).map(|number| &self.jobs[number]);
            let own = parent.filter(|parent| parent.spec.tenant == spec.tenant && parent.spec.is_in_batch(row.id));
            if own
                .and_then(|parent| parent.run.as_ref())
                .is_none_or(|run| run.lease != lease)
            {
                return Err(Refusal::LeaseLost { job, lease });
            }
        }
        if membership.entrance == Entrance::Outside || row.cancelled || row.ended_at != 0 {
            return row.check_open();
        }
        Ok(())
    }

    /// Adds a job that is being accepted to the counts of its batch and the enclosing batches.
    pub(crate) fn join_batch(&mut self, tenant: TenantId, spec: &mut JobSpec) {
        let Some(extras) = &mut spec.extras else { return };
        let Some(membership) = &mut extras.batch else { return };
        let entrance = std::mem::take(&mut membership.entrance);
        if let Entrance::Revives(state) = entrance {
            self.skip_removed_batches(tenant, membership);
            if !self.is_still_counted(tenant, membership, state) {
                extras.batch = None;
                return;
            }
            for id in membership.batches() {
                self.resume_batch(tenant, id);
            }
        }
        let (rows, now) = (&mut self.batches.rows, self.meta.now);
        rows.change(&(tenant, membership.batch), |row| {
            membership.within.clone_from(&row.within);
            row.count_in(entrance, now);
        });
        for id in &membership.within {
            rows.change(&(tenant, *id), |row| row.count_in(entrance, now));
        }
    }

    /// Updates a redriven job's `membership` to the innermost of its nested batches that still exists. An inner batch
    /// can be removed while the enclosing batches continue, and those still count its jobs.
    fn skip_removed_batches(&self, tenant: TenantId, membership: &mut BatchJob) {
        let chain: Vec<JobId> = membership.batches().collect();
        let is_gone = |depth: &usize| {
            let row = self.batch(tenant, chain[*depth]);
            row.is_none_or(|row| row.within != chain[depth + 1..])
        };
        if let Some(gone) = (0..chain.len()).rfind(is_gone)
            && let [batch, within @ ..] = &chain[gone + 1..]
        {
            (membership.batch, membership.within) = (*batch, within.to_vec());
        }
    }

    /// Returns whether all batches of a finished job still count it, so that its redrive can replace it in them. A
    /// batch may have been removed, and its id reused by another batch.
    fn is_still_counted(&self, tenant: TenantId, membership: &BatchJob, state: JobState) -> bool {
        membership.batches().enumerate().all(|(depth, id)| {
            self.batch(tenant, id).is_some_and(|row| {
                let mut counts = row.counts;
                state.is_redrivable()
                    && !row.cancelled
                    && row.within == membership.within[depth..]
                    && *counts.of(state) > 0
            })
        })
    }

    fn resume_batch(&mut self, tenant: TenantId, id: JobId) {
        let Some(row) = self.batch(tenant, id).filter(|row| row.ended_at != 0) else {
            return;
        };
        if let Some(parent) = row.parent() {
            self.batches.change((tenant, parent), |row| row.pending_batches += 1);
        }
        self.batches.change((tenant, id), |row| row.ended_at = 0);
        self.emit_batch_change((tenant, id), BatchChange::Resumed);
    }

    /// Removes a job from a batch that is being cancelled, which counts it as cancelled. The job itself continues,
    /// because an enqueue from outside the batch was merged into it through its unique key.
    pub(super) fn detach_from_batch(&mut self, tenant: TenantRef, number: JobRef) {
        let spec = Arc::clone(&self.jobs[number].spec);
        self.leave_batch(self.tenants[tenant].row.id, &spec, JobState::Cancelled);
        let job = &mut self.jobs[number];
        self.job_bytes -= job.memory();
        Arc::make_mut(&mut job.spec).extras.get_or_insert_default().batch = None;
        self.job_bytes += job.memory();
        self.mark_job(number);
    }

    /// Counts a finished job in its batches. Batch completion and callbacks are processed at the end of the entry.
    pub(crate) fn leave_batch(&mut self, tenant: TenantId, spec: &JobSpec, state: JobState) {
        let Some(membership) = spec.batch() else { return };
        for id in membership.batches() {
            self.batches.rows.change(&(tenant, id), |row| {
                row.count_out(state, self.meta.now);
                if row.is_ready_to_finish() || row.due_callback().is_some() {
                    self.entry.batches.insert((tenant, id));
                }
            });
        }
    }
}
