//! Adds messages to SQS queues, and moves them between queues.

use std::sync::Arc;

use super::row::{SqsMessage, SqsQueueRow};
use crate::collections::refs::{JobRef, TenantRef};
use crate::core::Core;
use crate::jobs::job::{JobExtras, JobOptions, JobSpec, Origin, Start};
use crate::protocol::hash::Effect;
use crate::protocol::ids::{JobId, Millis, Name};
use crate::unique::{OnConflict, Unique, Until};

/// The time for which a FIFO queue drops messages with the same deduplication id.
const DEDUPLICATION_WINDOW: Millis = 300_000;
/// The prefix of the unique keys that implement deduplication ids.
pub(crate) const DEDUPLICATION_PREFIX: &str = "sqs:";

impl SqsMessage {
    /// Returns the message as it would be if it were sent to its queue again.
    pub(super) fn resent(&self) -> Self {
        Self {
            sent_at: 0,
            first_received_at: 0,
            receives: 0,
            is_resend: false,
            ..self.clone()
        }
    }

    /// Returns the unique key that implements the deduplication id. It includes the generation, so a purge forgets all ids.
    fn unique(&self, per_group: bool) -> Option<Unique> {
        let group = self.group.as_deref().filter(|_| per_group).unwrap_or_default();
        // Neither value can contain a space.
        let scope = format!("{} {group} {}", self.generation, self.deduplication_id.as_ref()?);
        Some(Unique {
            key: format!(
                "{DEDUPLICATION_PREFIX}{}",
                &blake3::hash(scope.as_bytes()).to_hex()[..32]
            )
            .into(),
            until: Until::For(DEDUPLICATION_WINDOW),
            on_conflict: OnConflict::ReturnExisting,
            max_wait: 0,
        })
    }
}

impl Core {
    /// Applies the settings of its SQS queue to a message that is being enqueued, after the defaults of its queue and
    /// kind. The generation is 0 if the queue does not exist. Other jobs are unchanged.
    pub(crate) fn bind_message(&self, spec: &mut JobSpec) {
        let Some(extras) = &mut spec.extras else { return };
        let Some(message) = &mut extras.sqs else { return };
        let queue = self
            .tenant_id(&spec.tenant)
            .and_then(|id| self.sqs_queue(id, &spec.queue));
        let is_sent = spec.origin == Origin::Api;
        if !is_sent {
            **message = message.resent();
        }
        message.generation = queue.map_or(0, |queue| queue.generation);
        message.sent_at = self.time_of_day();
        let per_group = queue.is_some_and(|queue| queue.is_deduplicating_per_group(self.meta.now));
        extras.unique = message.unique(per_group).filter(|_| is_sent);
        (extras.payload_sequence, extras.yielded_unique) = (0, None);
        extras.deadline = queue.map_or(0, |queue| queue.retention);
        // These defaults would hide the message from SQS consumers, or expire it before its retention period ends.
        let options = &*spec.options;
        if options.expires_in != 0 || options.slots != 1 || !options.required_labels.is_empty() {
            spec.options = JobOptions {
                expires_in: 0,
                slots: 1,
                required_labels: Vec::new(),
                ..options.clone()
            }
            .into();
        }
    }

    /// Postpones the deadline of a message whose queue's retention period has been raised since the message was sent.
    /// Returns whether it did. The caller has removed the deadline from the index.
    pub(crate) fn extend_retention(&mut self, number: JobRef) -> bool {
        let deadline = self.jobs[number].spec.deadline();
        let queue = self.queue_of_message(number).filter(|queue| queue.retention > deadline);
        let Some(retention) = queue.map(|queue| queue.retention) else {
            return false;
        };
        let job = &mut self.jobs[number];
        Arc::make_mut(&mut job.spec).extras.get_or_insert_default().deadline = retention;
        self.effects.note(Effect::RetentionExtended, job.sequence, retention);
        self.add_deadline(number);
        self.mark_job(number);
        true
    }

    /// Returns the SQS queue of a job, unless the job is not a message or has been purged.
    pub(super) fn queue_of_message(&self, number: JobRef) -> Option<&Arc<SqsQueueRow>> {
        let job = &self.jobs[number];
        let generation = job.spec.sqs()?.generation;
        let queue = self.sqs_queue(self.dispatch.lanes()[job.lane].tenant.id(), &job.spec.queue);
        queue.filter(|queue| queue.generation == generation)
    }

    /// Enqueues `message` in `queue` as the redrive of `original`, a message that has just finished. Quotas do not
    /// apply, because the number of jobs stays the same.
    pub(super) fn enqueue_moved(&mut self, original: &JobSpec, queue: &SqsQueueRow, mut message: SqsMessage) {
        let tenant = TenantRef::of(queue.tenant);
        let mut id: JobId = original.id.redriven();
        while self.is_id_taken(id) {
            id = id.retried();
        }
        message.generation = queue.generation;
        let name: Name = queue.name.clone();
        let spec = JobSpec {
            id,
            queue: name.clone(),
            kind: name,
            available_at: 0,
            start: Start::Available,
            origin: Origin::Redrive,
            history_searched: self.entry.index,
            extras: Some(Box::new(JobExtras {
                heartbeat_timeout: original.heartbeat_timeout(),
                deadline: queue.retention,
                sqs: Some(Box::new(message)),
                ..JobExtras::default()
            })),
            ..original.clone()
        };
        self.charge_copies(spec.payload.data.len() as u64);
        let (fingerprint, tokens) = (spec.fingerprint(), self.tenants[tenant].row.enqueue_arrival);
        let made = self.accept(tenant, spec, fingerprint, Some(original.id));
        self.tenants[tenant].row.enqueue_arrival = tokens;
        self.emit_job_made(made);
    }
}
