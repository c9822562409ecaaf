//! Opens, seals, cancels and finishes batches.

use std::sync::Arc;

use super::{BatchChange, BatchChanged, BatchCommand, BatchCounts, BatchRow, Callback, Entrance, Key, NewBatch, Sweep};
use crate::apply::out_of_range;
use crate::cold::LOAD_BYTES_MAX;
use crate::collections::refs::TenantRef;
use crate::core::Core;
use crate::jobs::job::{JobSpec, Origin, Payload};
use crate::level::Feature;
use crate::memory::Demand;
use crate::protocol::hash::{Effect, digest};
use crate::protocol::ids::{JobId, Millis, Name, TenantId};
use crate::protocol::query::Acceptance;
use crate::protocol::reply::{Event, Refusal, Reply};
use crate::ranges::{BATCH_DEPTH_MAX, BATCHES_MAX, CANCELS_MAX, check_cancel_grace};
use crate::storage::stored_text::worded;

/// The maximum number of live jobs that one step of a batch cancellation scans.
const SCAN_MAX: usize = 10_000;
/// The maximum number of finished job batches that one log entry removes after their retention period.
const FORGET_MAX: usize = 100;

impl Core {
    pub(crate) fn batch_command(&mut self, command: BatchCommand) -> Result<Reply, Refusal> {
        self.needs(Feature::Batches)?;
        match command {
            BatchCommand::Open(batch) => self.open_batch(batch).map(|()| Reply::Done),
            BatchCommand::Seal { tenant, id } => self.seal_batch(&tenant, id).map(|()| Reply::Done),
            BatchCommand::Cancel { tenant, id, grace } => self.cancel_batch(&tenant, id, grace),
        }
    }

    fn named_batch(&self, tenant: &Name, id: JobId) -> Result<&BatchRow, Refusal> {
        self.batch(self.owner(tenant)?, id).ok_or(Refusal::UnknownBatch(id))
    }

    fn open_batch(&mut self, new: NewBatch) -> Result<(), Refusal> {
        let (tenant, id, now) = (self.owner(&new.tenant)?, new.id, self.meta.now);
        check_callbacks(&new)?;
        let jobs: Vec<u64> = new.callbacks.iter().map(JobSpec::fingerprint).collect();
        let fingerprint = digest(&(&new.name, new.parent, &new.occasions, jobs));
        match self.batch(tenant, id) {
            Some(first) if first.fingerprint == fingerprint => return Ok(()),
            Some(_) => return Err(Refusal::BatchConflict(id)),
            None => {}
        }
        self.check_not_suspended(self.tenant_number(&new.tenant)?)?;
        let within = self.enclosing_batches(&new)?;
        let callbacks: u64 = new.callbacks.iter().map(JobSpec::memory).sum();
        self.check_memory(tenant, Demand::carried(super::BATCH_MEMORY + callbacks))?;
        self.make_room_for_batch(tenant)?;
        let callbacks = new.occasions.iter().zip(new.callbacks);
        let row = BatchRow {
            tenant,
            id,
            name: new.name,
            within,
            callbacks: callbacks
                .map(|(on, job)| Callback {
                    on: *on,
                    job: Arc::new(job),
                    made: None,
                })
                .collect(),
            fingerprint,
            counts: BatchCounts::default(),
            pending_batches: 0,
            sealed: false,
            cancelled: false,
            has_failed: false,
            sweep: None,
            created_at: now,
            added_at: now,
            ended_at: 0,
            pace: [(now, 0); 2],
            inner_cancelled: false,
        };
        self.batches.index.add(&row);
        self.batches.rows.insert(row);
        let (parent, occasions) = (new.parent, new.occasions);
        if let Some(parent) = parent {
            self.batches.change((tenant, parent), |row| row.pending_batches += 1);
        }
        self.emit_batch_change((tenant, id), BatchChange::Opened { parent, occasions });
        Ok(())
    }

    fn enclosing_batches(&self, new: &NewBatch) -> Result<Vec<JobId>, Refusal> {
        let Some(parent) = new.parent else {
            return Ok(Vec::new());
        };
        let row = self.named_batch(&new.tenant, parent)?;
        row.check_open()?;
        if row.within.len() + 1 >= BATCH_DEPTH_MAX {
            let allowed = worded!(
                self,
                "one that leaves batches at most {BATCH_DEPTH_MAX} deep",
                "a parent that keeps batches nested at most {BATCH_DEPTH_MAX} levels deep"
            );
            return Err(out_of_range("parent", parent, &allowed));
        }
        Ok([&[parent], &row.within[..]].concat())
    }

    /// If the tenant has the maximum number of batches, removes the batch that finished first. Fails if none has
    /// finished.
    fn make_room_for_batch(&mut self, tenant: TenantId) -> Result<(), Refusal> {
        let owned = self.batches.index.tenants.get(&tenant);
        let Some(owned) = owned.filter(|owned| owned.tree.len() >= BATCHES_MAX) else {
            return Ok(());
        };
        let Some((_, oldest)) = owned.ended.first() else {
            let allowed = worded!(
                self,
                "at most {BATCHES_MAX} of a tenant that have not ended; seal or cancel others",
                "at most {BATCHES_MAX} unfinished batches per tenant; seal or cancel other batches"
            );
            return Err(out_of_range("batches", BATCHES_MAX + 1, &allowed));
        };
        self.batches.remove((tenant, *oldest));
        Ok(())
    }

    fn seal_batch(&mut self, tenant: &Name, id: JobId) -> Result<(), Refusal> {
        let row = self.named_batch(tenant, id)?;
        if !row.sealed {
            let key = (row.tenant, id);
            self.batches.change(key, |row| row.sealed = true);
            self.entry.batches.insert(key);
            self.emit_batch_change(key, BatchChange::Sealed);
        }
        Ok(())
    }

    fn cancel_batch(&mut self, owner: &Name, id: JobId, grace: Option<Millis>) -> Result<Reply, Refusal> {
        check_cancel_grace(grace)?;
        let tenant = self.owner(owner)?;
        let is_within = |batch| batch == id || self.batch(tenant, batch).is_some_and(|row| row.within.contains(&id));
        for retry in self.retries(tenant, is_within).collect::<Vec<_>>() {
            self.stop_redrive(owner, retry)?;
        }
        let row = self.named_batch(owner, id)?;
        let count = row.counts.pending;
        let from = Acceptance {
            at: row.created_at,
            sequence: 0,
        };
        let is_to_close = |row: &&BatchRow| row.ended_at == 0 && !row.cancelled;
        let mut closing = Vec::new();
        if is_to_close(&row) {
            closing.push(id);
            for outer in row.within.clone() {
                self.batches.change((tenant, outer), |row| row.inner_cancelled = true);
            }
        }
        while let Some(id) = closing.pop() {
            closing.extend(
                self.batches(tenant, Some(id), None)
                    .filter(is_to_close)
                    .map(|row| row.id),
            );
            self.batches
                .change((tenant, id), |row| (row.sealed, row.cancelled) = (true, true));
            self.entry.batches.insert((tenant, id));
            self.emit_batch_change((tenant, id), BatchChange::Cancelled);
        }
        // Sweep again even if the batch was already cancelled, because this call may specify a grace period.
        if count > 0 {
            self.batches
                .change((tenant, id), |row| row.sweep = Some(Sweep { from, grace }));
            self.sweep((tenant, id));
        }
        Ok(Reply::Left { count })
    }

    /// Cancels the next jobs of one of the batches that are being cancelled. The batches take turns.
    pub(crate) fn sweep_next_batch(&mut self) {
        let sweeping = &self.batches.index.sweeping;
        let turn = self.entry.index.checked_rem(sweeping.len() as u64);
        if let Some(key) = turn.and_then(|turn| sweeping.iter().nth(turn as usize)) {
            self.sweep(*key);
        }
    }

    /// Cancels a limited number of the remaining jobs of a batch that is being cancelled. It takes the oldest first,
    /// because they would start next.
    fn sweep(&mut self, key: Key) {
        let Some(row) = self.batches.rows.get(&key) else { return };
        let Some(Sweep { from, grace }) = row.sweep else { return };
        let tenant = TenantRef::of(row.tenant);
        let inspect = |job: &crate::jobs::live::Job| (job.spec.is_in_batch(row.id), self.load_size(job));
        let live = self.scan_jobs(tenant, (from, row.added_at), SCAN_MAX + 1, inspect);
        let mut bytes = 0;
        let (mut own, mut rest) = (Vec::new(), None);
        for (scanned, (from, (is_own, size))) in live.enumerate() {
            if scanned == SCAN_MAX || own.len() == CANCELS_MAX || bytes > LOAD_BYTES_MAX {
                rest = Some(Sweep { from, grace });
                break;
            }
            bytes += size;
            if is_own {
                own.push(from);
            }
        }
        self.batches.change(key, |row| row.sweep = rest);
        for accepted in own {
            let number = self.load_accepted(tenant, accepted);
            let job = &self.jobs[number];
            if job.spec.is_shared() && !job.cancel_asked {
                self.detach_from_batch(tenant, number);
            } else {
                self.cancel_live(tenant, number, grace);
            }
        }
    }

    /// Finishes the batches that were completed in this entry and any enclosing batches that are then complete. Also
    /// enqueues due callbacks and removes expired batches.
    pub(crate) fn settle_batches(&mut self) {
        let now = self.meta.now;
        while let Some(key) = self.entry.batches.pop_first() {
            if let Some(row) = self.batches.rows.get(&key).filter(|row| row.is_ready_to_finish()) {
                let (parent, counts) = (row.parent(), row.counts);
                self.batches
                    .change(key, |row| (row.ended_at, row.sweep) = (now.max(1), None));
                self.emit_batch_change(key, BatchChange::Ended(counts));
                if let Some(parent) = parent {
                    self.batches.change((key.0, parent), |row| row.pending_batches -= 1);
                    self.entry.batches.insert((key.0, parent));
                }
            }
            while let Some(due) = self.batches.rows.get(&key).and_then(BatchRow::due_callback) {
                self.enqueue_callback(key, due);
            }
            // A batch that has succeeded cannot be resumed, so it will never need its failure callback.
            if self.has(Feature::ColdJobs) && self.batches.rows.get(&key).is_some_and(BatchRow::has_succeeded) {
                self.batches.change(key, |row| {
                    for callback in &mut row.callbacks {
                        Arc::make_mut(&mut callback.job).payload = Payload::default();
                    }
                });
            }
        }
        for _ in 0..FORGET_MAX {
            let Some((_, key)) = self.batches.index.leaving.first().filter(|(at, _)| *at <= now) else {
                break;
            };
            self.batches.remove(*key);
        }
    }

    /// Enqueues the batch's callback job at index `due`. Quotas do not apply, because the job was admitted when the
    /// batch was opened.
    fn enqueue_callback(&mut self, key: Key, due: usize) {
        let Some(row) = self.batches.rows.get(&key) else { return };
        let Callback { on, job, .. } = &row.callbacks[due];
        let (on, counts) = (*on, row.counts);
        let mut spec = self.job_from(job, Origin::Callback, digest(&(key, on)));
        spec.add_metadata(
            [
                ("muster-batch", row.id.to_string()),
                ("muster-batch-jobs", counts.jobs().to_string()),
                ("muster-batch-succeeded", counts.succeeded.to_string()),
                ("muster-batch-failed", counts.failed().to_string()),
            ]
            .map(|(key, value)| (key.into(), value.into())),
        );
        if counts.retried > 0 {
            spec.descend_from_redrive(0, self.level());
        }
        let parent = row.parent().and_then(|parent| self.batch(row.tenant, parent));
        if let Some(parent) = parent.filter(|parent| !parent.cancelled) {
            spec.put_in_batch(parent.id, Entrance::Inside);
        }
        let id = spec.id;
        self.batches.change(key, |row| {
            let callback = &mut row.callbacks[due];
            callback.made = Some(id);
            Arc::make_mut(&mut callback.job).payload = Payload::default();
        });
        self.accept_promised(spec);
        self.emit_batch_change(key, BatchChange::CalledBack(on, id));
    }

    pub(super) fn emit_batch_change(&mut self, key: Key, change: BatchChange) {
        let hashed_fields = |row: &BatchRow| (row.fingerprint, row.counts, row.sealed, row.cancelled, row.ended_at);
        self.effects.note(
            Effect::BatchChanged,
            digest(&key),
            digest(&self.batches.rows.get(&key).map(hashed_fields)),
        );
        let (tenant, batch) = key;
        self.entry
            .events
            .push(Event::BatchChanged(Box::new(BatchChanged { tenant, batch, change })));
    }
}

fn check_callbacks(new: &NewBatch) -> Result<(), Refusal> {
    if new.occasions.len() != new.callbacks.len() || !new.occasions.is_sorted_by(|a, b| a < b) {
        return Err(out_of_range(
            "callbacks",
            new.callbacks.len(),
            "one for each occasion, in order",
        ));
    }
    for (on, job) in new.occasions.iter().zip(&new.callbacks) {
        job.check_template().map_err(|error| error.within(on.as_str()))?;
        if job.tenant != new.tenant || job.unique().is_some() {
            return Err(out_of_range(
                on.as_str(),
                &job.kind,
                "a job of the same tenant, without a unique key",
            ));
        }
    }
    Ok(())
}
