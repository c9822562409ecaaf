//! Recognises the retry of a signal that no live job stores any longer.
//!
//! A *receipt* is the record of a merged enqueue whose id is derived from the signal's, so the history retains it like
//! the id of a finished job. A signal-with-start gets one immediately. Any other signal gets one when its job continues.

use xxhash_rust::xxh3::xxh3_128;

use super::command::NewSignal;
use super::row::Step;
use crate::collections::refs::{JobRef, TenantRef};
use crate::core::Core;
use crate::jobs::job::{JobSpec, Payload};
use crate::protocol::ids::{JobId, TenantId};
use crate::protocol::reply::Refusal;

/// Returns the id of the receipt for the signal that these parts identify.
fn receipt_id(parts: &[&[u8]]) -> JobId {
    let mut text = Vec::new();
    for part in parts {
        text.extend((part.len() as u64).to_le_bytes());
        text.extend(*part);
    }
    JobId(xxh3_128(&text)).scattered()
}

fn receipt_of_job(job: JobId, signal: &str) -> JobId {
    receipt_id(&[&job.0.to_le_bytes(), signal.as_bytes()])
}

impl NewSignal {
    /// Returns the id of the receipt that the signal has once its job has read it and continued.
    pub fn receipt(&self) -> JobId {
        receipt_of_job(self.job, &self.id)
    }

    /// Returns the id of the receipt of a signal-with-start for the unique key of `job`.
    pub fn receipt_for_key(&self, tenant: TenantId, job: &JobSpec) -> JobId {
        let key = job.unique().map_or("", |unique| &unique.key);
        receipt_id(&[
            &tenant.0.to_le_bytes(),
            job.kind.as_bytes(),
            key.as_bytes(),
            self.id.as_bytes(),
        ])
    }

    /// Checks that this signal is a retry of the one with the same id, which has this fingerprint.
    pub fn check_retry_of(&self, fingerprint: u64) -> Result<(), Refusal> {
        let is_retry = fingerprint == self.fingerprint();
        is_retry.then_some(()).ok_or(Refusal::SignalConflict(self.id.clone()))
    }
}

impl Core {
    /// Returns whether a resident job has continued, so that the receipts of its signals must be searched.
    pub fn has_continued(&self, job: JobId) -> bool {
        self.resident_number(job)
            .is_some_and(|number| self.jobs[number].generation() > 0)
    }

    /// Returns the job that has already received this signal, according to its receipt.
    pub(super) fn find_receipt(&self, receipt: JobId, signal: &NewSignal) -> Result<Option<JobId>, Refusal> {
        if let Some(known) = self.recently_finished(receipt) {
            signal.check_retry_of(known.fingerprint)?;
            return Ok(self.merged_into(receipt));
        }
        if signal.history_searched < self.meta.ended_floor {
            return Err(Refusal::SearchHistoryAgain {
                searched: signal.history_searched,
                needed: self.meta.ended_floor,
            });
        }
        Ok(None)
    }

    /// Records that `job` has received the signal with this receipt and fingerprint.
    pub(super) fn store_receipt(&mut self, tenant: TenantRef, receipt: JobId, fingerprint: u64, job: &JobSpec) {
        let record = JobSpec {
            id: receipt,
            tenant: job.tenant.clone(),
            queue: job.queue.clone(),
            kind: job.kind.clone(),
            payload: Payload::default(),
            idempotency_key: None,
            options: job.options.clone(),
            ordering: None,
            metadata: Vec::new(),
            extras: None,
            ..*job
        };
        self.remember_merged(tenant, record, fingerprint, job.id);
    }

    /// Stores receipts for the signals that a job discards when it continues.
    pub(super) fn store_receipts(&mut self, number: JobRef, signals: &[Step]) {
        let (tenant, job) = (self.tenant_of_job(number), self.jobs[number].spec.clone());
        let envelopes = signals.iter().filter_map(|signal| signal.envelope.as_deref());
        for envelope in envelopes.filter(|envelope| !envelope.has_receipt) {
            let receipt = receipt_of_job(job.id, &envelope.id);
            if self.known_number(receipt).is_none() {
                self.store_receipt(tenant, receipt, envelope.fingerprint, &job);
            }
        }
    }
}
