//! Sends, receives and deletes SQS messages.

use std::time::Duration;

use bytes::Bytes;
use muster_core::{
    Assignment, Enqueued, HandleOutcome, HandleRequest, HandleRequests, JobId, JobSpec, KindVersions, Millis, Name,
    Refusal, Reply, Right, SessionId, SqsMessage, SqsQueueRow, WorkerClass,
};
use muster_node::{FetchIf, SessionHello};
use muster_proto::v1;
use serde::de::IgnoredAny;
use tokio::time::Instant;

use super::{SqsCall, SqsCallKind};
use crate::admission::pending::{Grouping, Outcome};
use crate::api::unexpected;
use crate::bounds::{MESSAGE_BYTES_MAX, SESSION_TTL_DEFAULT, WORKER_NAME_BYTES_MAX};
use crate::convert;
use crate::errors::{Error, Reason, Violation};
use crate::ids::derive_id;
use crate::service::CallFuture;

/// The lease of a receive whose visibility timeout is 0. It matters only if the node fails before it ends the lease.
const BRIEF_LEASE: Millis = 5_000;

/// A message to send.
pub struct NewMessage {
    /// The body, which becomes the job's payload.
    pub body: String,
    /// The time until the message becomes visible.
    pub delay: Millis,
    /// The attributes, group and deduplication id.
    pub fields: SqsMessage,
}

/// The parameters of a receive.
pub struct ReceiveOptions<'a> {
    /// The maximum number of messages.
    pub messages_max: u32,
    /// The time for which the received messages are invisible. After 0, call [`SqsCall::set_visibility`].
    pub visibility: Millis,
    /// The maximum time to wait for the first message. With `None`, only the messages that this node knows are received.
    pub wait: Option<Duration>,
    /// An id with which a repeated receive returns the same messages while they are invisible.
    pub attempt: Option<&'a str>,
}

impl SqsCall {
    /// Sends all of the messages or none. A duplicate in a FIFO queue is reported as the message that it duplicates.
    pub fn send<'a>(&'a self, queue: &'a SqsQueueRow, messages: Vec<NewMessage>) -> CallFuture<'a, Vec<Enqueued>> {
        Box::pin(async move {
            self.check_kind(SqsCallKind::Send)?;
            self.check_payload_limit(&messages).await?;
            let mut sent = match self.enqueue(queue, &messages, false).await {
                Err(Error::Refused(
                    Refusal::BacklogFull(_)
                    | Refusal::MemoryFull(_)
                    | Refusal::QuotaExceeded { .. }
                    | Refusal::TenantSuspended { .. },
                )) if self.may_resend(queue).await => self.enqueue(queue, &messages, true).await?,
                sent => sent?,
            };
            for duplicate in sent.iter_mut().filter(|job| queue.is_fifo() && job.sequence == 0) {
                let original = self.api.find(self.tenant, duplicate.job, self.caller.deadline).await;
                duplicate.sequence = original.map_or(0, |row| row.sequence);
            }
            Ok(sent)
        })
    }

    async fn enqueue(
        &self,
        queue: &SqsQueueRow,
        messages: &[NewMessage],
        is_resend: bool,
    ) -> Result<Vec<Enqueued>, Error> {
        let jobs = (messages.iter().enumerate()).map(|(position, message)| self.job_of(queue, position, message));
        let amend = |position: usize, spec: &mut JobSpec| {
            spec.extras.get_or_insert_default().sqs = Some(Box::new(SqsMessage {
                is_resend,
                ..messages[position].fields.clone()
            }));
        };
        let (access, deadline) = (&self.caller.access, self.caller.deadline);
        let accept = self
            .api
            .accept_with(access, deadline, jobs.collect(), Grouping::Atomic, amend);
        all_or_cause(accept.await?)
    }

    /// Returns whether the caller can be a consumer that retries a received message by sending it to `queue`.
    async fn may_resend(&self, queue: &SqsQueueRow) -> bool {
        // The receive may have used another node.
        self.caller.access.may(Right::Work, self.tenant)
            && self.catch_up().await.is_ok()
            && (self.api.raft()).read(|core| core.permits_resend(self.tenant, &queue.name))
    }

    /// Rejects a body that would otherwise go to the object store, from which it could not move between queues.
    async fn check_payload_limit(&self, messages: &[NewMessage]) -> Result<(), Error> {
        let owner = self.api.tenant(&self.caller.tenant, self.caller.deadline).await?;
        let most = owner.settings.payload_bytes_max;
        let Some(large) = messages.iter().find(|message| message.body.len() > most as usize) else {
            return Ok(());
        };
        let value = format!("{} bytes long", large.body.len());
        let allowed = format!("at most {most} bytes, the payload_bytes_max of tenant {:?}", owner.name);
        Err(Violation::new(Reason::PayloadTooLarge, "MessageBody", value, allowed).into())
    }

    fn job_of(&self, queue: &SqsQueueRow, position: usize, message: &NewMessage) -> v1::JobSpec {
        let NewMessage { body, delay, fields } = message;
        // The contents are part of the id, so that a client that reuses an invocation id does not lose a different message.
        let id = || {
            let (call, position) = (self.id().to_le_bytes(), position.to_le_bytes());
            let ids = [&fields.group, &fields.deduplication_id].map(|id| id.as_deref().unwrap_or_default());
            let attributes = fields
                .attributes
                .iter()
                .flat_map(|attribute| [&*attribute.name, &*attribute.value]);
            let texts = [body.as_str()]
                .into_iter()
                .chain(ids)
                .chain(attributes)
                .map(str::as_bytes);
            derive_id(&[&call[..], &position].into_iter().chain(texts).collect::<Vec<_>>())
        };
        let id = self.is_repeatable.then(|| JobId(id()).to_string());
        let is_json = serde_json::from_str::<IgnoredAny>(body).is_ok();
        let group = fields.group.as_deref().filter(|_| queue.is_fifo());
        v1::JobSpec {
            id: id.unwrap_or_default(),
            queue: queue.name.to_string(),
            kind: queue.name.to_string(),
            payload: Some(v1::Payload {
                // Copy the body, so that the job does not retain the spare capacity of the parser's buffer.
                data: Bytes::copy_from_slice(body.as_bytes()),
                content_type: if is_json { "application/json" } else { "text/plain" }.to_owned(),
                ..v1::Payload::default()
            }),
            delay: convert::some_millis(*delay),
            ordering_key: group.unwrap_or_default().to_owned(),
            ..v1::JobSpec::default()
        }
    }

    /// Receives messages. An empty result is accurate only with a wait and a queue from [`SqsCall::current_queue`]. After
    /// any other result, [`SqsCall::known_queue`] includes every change that was acknowledged before the call.
    pub fn receive<'a>(
        &'a self,
        queue: &'a SqsQueueRow,
        options: ReceiveOptions<'a>,
    ) -> CallFuture<'a, Vec<Assignment>> {
        Box::pin(async move {
            self.check_kind(SqsCallKind::Receive)?;
            let consumer = SessionHello {
                name: self.consumer_name(),
                class: WorkerClass {
                    tenants: vec![self.caller.tenant.clone()],
                    queues: vec![queue.name.clone()],
                    kinds: vec![KindVersions {
                        kind: queue.name.clone(),
                        ..KindVersions::any()
                    }],
                    labels: Vec::new(),
                    slots: options.messages_max,
                    sqs_only: true,
                },
                ttl: SESSION_TTL_DEFAULT,
                message_bytes_max: MESSAGE_BYTES_MAX,
                confirms_starts: false,
                reconnect: None,
            };
            let session = |attempt: &str| SessionId(derive_id(&[&queue.generation.to_le_bytes(), attempt.as_bytes()]));
            let lease_for = Some(options.visibility)
                .filter(|time| *time != 0)
                .unwrap_or(BRIEF_LEASE);
            let (node, repeatable) = (self.api.node(), options.attempt.map(session));
            let fetch = async {
                if let Some(wait) = options.wait {
                    return node.fetch(consumer, lease_for, repeatable, self.started + wait).await;
                }
                if !self.api.is_keeping_up() {
                    return Ok(Vec::new());
                }
                node.try_fetch(
                    &consumer,
                    lease_for,
                    repeatable,
                    FetchIf::JobsAreKnown,
                    self.caller.deadline,
                )
                .await
            };
            let messages = tokio::select! {
                biased;
                error = self.caller.access.clone().credential_invalidated() => return Err(error),
                messages = fetch => match messages {
                    // Celery's worker exits if a receive fails.
                    Err(muster_node::Error::Stopping) => Vec::new(),
                    messages => messages?,
                },
            };
            Ok(messages)
        })
    }

    /// Changes the visibility timeout of messages that this call has received.
    pub fn set_visibility<'a>(
        &'a self,
        queue: &'a SqsQueueRow,
        messages: &[Assignment],
        visibility: Millis,
    ) -> CallFuture<'a, ()> {
        let change = |message: &Assignment| HandleRequest {
            job: message.spec.id,
            lease: message.lease,
            visibility: Some(visibility),
        };
        let (requests, deadline) = (
            messages.iter().map(change).collect(),
            Instant::now() + self.api.call_timeout(),
        );
        Box::pin(async move { self.propose_requests(queue, requests, deadline).await.map(drop) })
    }

    /// Returns the worker name under which the caller appears: `sqs`, followed by the name of its API key.
    fn consumer_name(&self) -> Name {
        let name = format!("sqs {}", self.caller.access.name().map_or("", |name| name));
        name[..name.floor_char_boundary(WORKER_NAME_BYTES_MAX)]
            .trim_end()
            .into()
    }

    /// Deletes received messages or changes their visibility, and returns one outcome per request.
    pub fn handle<'a>(
        &'a self,
        queue: &'a SqsQueueRow,
        requests: Vec<HandleRequest>,
    ) -> CallFuture<'a, Vec<HandleOutcome>> {
        Box::pin(async move {
            self.check_kind(SqsCallKind::Handle)?;
            self.propose_requests(queue, requests, self.caller.deadline).await
        })
    }

    async fn propose_requests(
        &self,
        queue: &SqsQueueRow,
        requests: Vec<HandleRequest>,
        deadline: Instant,
    ) -> Result<Vec<HandleOutcome>, Error> {
        let command = HandleRequests {
            tenant: self.caller.tenant.clone(),
            queue: queue.name.clone(),
            requests,
        };
        match self.api.propose(command.into(), deadline).await? {
            Reply::Handled(outcomes) => Ok(outcomes),
            other => Err(unexpected(&other)),
        }
    }
}

/// Returns the jobs of an atomic enqueue, or the error that caused its rejection.
fn all_or_cause(mut outcomes: Vec<Outcome>) -> Result<Vec<Enqueued>, Error> {
    if outcomes.iter().any(Result::is_err) {
        // Move the errors that only refer to another job to the end.
        outcomes.sort_by_key(|outcome| matches!(outcome, Err(Error::Refused(Refusal::OtherItemRefused { .. }))));
    }
    outcomes.into_iter().collect()
}
