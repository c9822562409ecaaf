//! Hides received messages, deletes them, and returns or dead-letters them when their visibility timeout expires.

use std::sync::Arc;

use bytes::Bytes;

use super::command::{HandleOutcome, HandleRequest, HandleRequests};
use super::row::{SqsMessage, SqsQueueRow};
use crate::apply::{Ending, out_of_range};
use crate::collections::refs::JobRef;
use crate::core::Core;
use crate::jobs::job::{JobError, JobState};
use crate::level::Feature;
use crate::protocol::ids::Millis;
use crate::protocol::reply::{Event, Refusal, Reply};
use crate::ranges::{SQS_BATCH_MAX, SQS_VISIBILITY_MAX};

impl Core {
    /// Returns whether a job is a message that an SQS consumer has received and that is still invisible.
    pub(crate) fn is_received(&self, number: JobRef) -> bool {
        let run = self.jobs[number].run.as_ref();
        run.is_some_and(|run| self.sessions[run.session].row.spec.class.sqs_only)
    }

    /// Makes the lease of a received message end after `visibility`, regardless of the job's timeouts.
    pub(crate) fn hide_message(&mut self, number: JobRef, visibility: Millis) {
        self.remove_timer(number);
        if let Some(run) = &mut self.jobs[number].run {
            run.deadline = 0;
        }
        self.add_timer(number);
        self.arm_lease(number, 0, self.meta.now.saturating_add(visibility));
        let now = self.time_of_day();
        if self.jobs[number]
            .spec
            .sqs()
            .is_some_and(|message| message.first_received_at == 0)
        {
            self.change_message(number, |message| message.first_received_at = now);
        }
    }

    /// Modifies fields of a message that do not affect its size.
    fn change_message(&mut self, number: JobRef, change: impl FnOnce(&mut SqsMessage)) {
        if let Some(message) = Arc::make_mut(&mut self.jobs[number].spec).sqs_mut() {
            change(message);
        }
        self.mark_job(number);
    }

    /// Ends the lease of a received message, as if its visibility timeout had expired.
    pub(super) fn end_visibility(&mut self, number: JobRef) {
        let job = &self.jobs[number];
        self.entry
            .events
            .extend(job.run.as_ref().map(|run| Event::LeaseRevoked {
                session: run.holder,
                job: job.spec.id,
                lease: run.lease,
            }));
        self.end_attempt(number, Ending::VisibilityExpired, None);
    }

    /// Returns a message whose visibility timeout has expired to its position in the queue, or moves it to the
    /// dead-letter queue. Returns the job's resulting state.
    pub(crate) fn return_message(&mut self, number: JobRef) -> JobState {
        let queue = self
            .queue_of_message(number)
            .filter(|_| !self.jobs[number].cancel_asked);
        let Some(queue) = queue.cloned() else {
            let state = self.stopped_state(number);
            self.end_job(number, state, Bytes::new(), None);
            return state;
        };
        self.change_message(number, |message| message.receives = message.receives.saturating_add(1));
        let spec = Arc::clone(&self.jobs[number].spec);
        let Some((message, target)) = spec
            .sqs()
            .and_then(|own| Some((own, self.dead_letter_queue(&queue, own)?)))
        else {
            self.move_job(number, JobState::Available, |job| {
                job.attempts = job.attempts.saturating_sub(1);
            });
            return JobState::Available;
        };
        let text = format!(
            "the message reached its maxReceiveCount and moved to the queue {}",
            target.name
        );
        let error = JobError {
            class: "dead_letter".into(),
            message: text.into(),
            details: "".into(),
        };
        self.set_error(number, error);
        self.end_job(number, JobState::Dead, Bytes::new(), None);
        let first_id = message.dead_letter_of.as_ref().map_or(spec.id, |(_, id)| *id);
        let message = SqsMessage {
            dead_letter_of: Some((queue.name.clone(), first_id)),
            ..message.clone()
        };
        self.enqueue_moved(&spec, &target, message);
        JobState::Dead
    }

    /// Returns the queue to which a message must move, if it has had its last permitted receive.
    fn dead_letter_queue(&self, queue: &SqsQueueRow, message: &SqsMessage) -> Option<Arc<SqsQueueRow>> {
        let policy = queue.dead_letter.as_ref()?;
        let is_due = message.receives >= policy.receives_max && policy.queue != queue.name;
        self.sqs_queue(queue.tenant, &policy.queue).filter(|_| is_due).cloned()
    }

    pub(crate) fn handle_requests(&mut self, command: HandleRequests) -> Result<Reply, Refusal> {
        self.needs(Feature::SqsQueues)?;
        let queue = self.sqs_queue(self.tenant_number(&command.tenant)?.id(), &command.queue);
        let queue = queue
            .cloned()
            .ok_or_else(|| Refusal::unknown_sqs_queue(&command.queue))?;
        if command.requests.len() > SQS_BATCH_MAX {
            let allowed = format!("at most {SQS_BATCH_MAX}");
            return Err(out_of_range("requests", command.requests.len(), &allowed));
        }
        let outcomes = command
            .requests
            .into_iter()
            .map(|request| self.handle_request(&queue, request));
        Ok(Reply::Handled(outcomes.collect()))
    }

    fn handle_request(&mut self, queue: &SqsQueueRow, request: HandleRequest) -> HandleOutcome {
        let number = self.live_number(request.job);
        let Some(number) = number.filter(|number| self.jobs[*number].spec.sqs_generation() == queue.generation) else {
            return HandleOutcome::Gone;
        };
        let (job, is_received) = (&self.jobs[number], self.is_received(number));
        let latest = match &job.run {
            Some(run) => is_received.then_some(run.lease),
            None => job.rare.as_ref().and_then(|rare| Some(rare.past.last()?.lease)),
        };
        let is_latest = latest == Some(request.lease);
        if queue.is_fifo() && !(is_latest && is_received) {
            return HandleOutcome::Expired;
        }
        match request.visibility {
            None if is_latest && is_received => {
                self.end_attempt(number, Ending::Succeeded(Bytes::new()), Some((request.lease, 0)));
            }
            None if is_latest => self.end_job(number, JobState::Succeeded, Bytes::new(), None),
            // As on AWS, the handle of an earlier receive also changes the visibility.
            Some(visibility) if latest.is_some_and(|latest| request.lease <= latest) => {
                return self.change_visibility(number, visibility);
            }
            _ => return HandleOutcome::Gone,
        }
        HandleOutcome::Done
    }

    fn change_visibility(&mut self, number: JobRef, visibility: Millis) -> HandleOutcome {
        let (job, until) = (&self.jobs[number], self.meta.now.saturating_add(visibility));
        let last = job
            .rare
            .as_ref()
            .and_then(|rare| rare.past.last())
            .filter(|_| job.run.is_none());
        let received_at = last.map_or(job.started_at, |attempt| attempt.started_at);
        // SQS counts whole seconds, so the maximum is valid during the first second after the receive.
        if visibility != 0 && until >= received_at + SQS_VISIBILITY_MAX + 1_000 {
            return HandleOutcome::TooLong;
        }
        let (id, lane) = (job.spec.id, job.lane);
        match (job.state, visibility) {
            (JobState::Running, 0) => self.end_visibility(number),
            (JobState::Running, _) => self.hide_message(number, visibility),
            (JobState::Available, 0) => {}
            (state @ (JobState::Available | JobState::Scheduled), _) => {
                let next = if visibility == 0 {
                    JobState::Available
                } else {
                    JobState::Scheduled
                };
                self.move_job(number, next, |job| job.available_at = until);
                self.lane_changed(id, lane, lane, state == JobState::Available);
            }
            _ => return HandleOutcome::Gone,
        }
        HandleOutcome::Done
    }
}
