//! `ReceiveMessage`.

use std::collections::BTreeMap;
use std::time::Duration;

use muster_core::ranges::SQS_BATCH_MAX;
use muster_core::{Assignment, SqsAttribute, SqsMessage, SqsQueueRow};
use muster_service::ReceiveOptions;
use serde::Serialize;
use serde_json::{Value, json};

use super::Context;
use crate::error::Result;
use crate::handles::receipt_handle;
use crate::message::{self, TRACE_HEADER, attributes_checksum, body_checksum};
use crate::queue_attributes::{VISIBILITY, VISIBILITY_SECONDS_MAX, WAIT, WAIT_SECONDS_MAX};
use crate::request::{Request, number};

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Response {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    messages: Vec<Message>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
#[allow(clippy::struct_field_names, reason = "the names are those of the protocol")]
struct Message {
    message_id: String,
    receipt_handle: String,
    #[serde(rename = "MD5OfBody")]
    body_checksum: String,
    body: String,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    attributes: BTreeMap<&'static str, String>,
    #[serde(rename = "MD5OfMessageAttributes", skip_serializing_if = "Option::is_none")]
    attributes_checksum: Option<String>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    message_attributes: BTreeMap<String, Value>,
}

pub(super) async fn receive(context: &Context<'_>, request: Request) -> Result<Response> {
    let (call, name) = (&context.call, request.queue()?);
    let mut queue = call.queue(name).await?;
    let count = number(
        "MaxNumberOfMessages",
        request.max_number_of_messages,
        1..=SQS_BATCH_MAX as u32,
    )?;
    let wait = number("WaitTimeSeconds", request.wait_time_seconds, 0..=WAIT_SECONDS_MAX)?;
    let visibility = number(
        "VisibilityTimeout",
        request.visibility_timeout,
        0..=VISIBILITY_SECONDS_MAX,
    )?;
    let attempt = request
        .receive_request_attempt_id
        .as_deref()
        .filter(|_| queue.is_fifo());
    let attempt = message::id("ReceiveRequestAttemptId", attempt)?;
    let visibility = |queue: &SqsQueueRow| u64::from(visibility.unwrap_or_else(|| VISIBILITY.number(queue))) * 1_000;
    let options = |queue: &SqsQueueRow, wait| ReceiveOptions {
        messages_max: count.unwrap_or(1),
        visibility: visibility(queue),
        wait,
        attempt: attempt.as_deref(),
    };
    // A receive that finds messages brings this node up to date, which saves a round trip before it.
    let mut jobs = call.receive(&queue, options(&queue, None)).await?;
    if jobs.is_empty() {
        queue = call.current_queue(name).await?;
        let wait = Duration::from_secs(wait.unwrap_or_else(|| WAIT.number(&queue)).into());
        jobs = call.receive(&queue, options(&queue, Some(wait))).await?;
    }
    // The queue may have changed since it was read.
    let (leased_for, queue) = (visibility(&queue), call.known_queue(name).unwrap_or(queue));
    if !jobs.is_empty() && (visibility(&queue) != leased_for || leased_for == 0) {
        call.set_visibility(&queue, &jobs, visibility(&queue)).await?;
    }
    for job in &jobs {
        warn_if_group_is_stuck(&queue, job);
    }
    let messages = jobs.iter().filter_map(|job| message_of(context, &request, &queue, job));
    Ok(Response {
        messages: messages.collect(),
    })
}

/// Logs the 10th, 100th and so on receive of a message that blocks its group until it is deleted or expires.
fn warn_if_group_is_stuck(queue: &SqsQueueRow, job: &Assignment) {
    let receives = job.spec.sqs().map_or(1, |fields| fields.receives.saturating_add(1));
    if queue.is_fifo() && queue.dead_letter.is_none() && receives > 1 && 10_u32.pow(receives.ilog10()) == receives {
        tracing::warn!(
            tenant = &*job.spec.tenant, queue = &*queue.name, job = %job.spec.id, receives,
            "a message that no consumer deletes is blocking its FIFO group; delete it, or give the queue a RedrivePolicy"
        );
    }
}

fn message_of(context: &Context<'_>, request: &Request, queue: &SqsQueueRow, job: &Assignment) -> Option<Message> {
    let fields = job.spec.sqs()?;
    let patterns = request.message_attribute_names.as_deref().unwrap_or_default();
    let is_selected = |attribute: &&SqsAttribute| patterns.iter().any(|pattern| selects(pattern, &attribute.name));
    let selected = || fields.attributes.iter().filter(is_selected);
    let value = |attribute: &SqsAttribute| {
        let key = if message::is_binary(attribute) {
            "BinaryValue"
        } else {
            "StringValue"
        };
        (
            attribute.name.to_string(),
            json!({ "DataType": &*attribute.data_type, key: &*attribute.value }),
        )
    };
    // A redrive can replace the payload with other bytes.
    let body = String::from_utf8_lossy(&job.spec.payload.data).into_owned();
    Some(Message {
        message_id: fields
            .dead_letter_of
            .as_ref()
            .map_or(job.spec.id, |(_, id)| *id)
            .to_string(),
        receipt_handle: receipt_handle(context.call.tenant(), &queue.name, job.spec.id, job.lease),
        body_checksum: body_checksum(&body),
        body,
        attributes: system_attributes(context, request, (queue, job, fields)),
        attributes_checksum: attributes_checksum(selected()),
        message_attributes: selected().map(value).collect(),
    })
}

/// Returns whether an entry of `MessageAttributeNames` selects the attribute with this name.
fn selects(pattern: &str, name: &str) -> bool {
    matches!(pattern, "All" | "*")
        || pattern
            .strip_suffix(".*")
            .map_or(pattern == name, |prefix| name.starts_with(prefix))
}

fn system_attributes(
    context: &Context<'_>,
    request: &Request,
    (queue, job, fields): (&SqsQueueRow, &Assignment, &SqsMessage),
) -> BTreeMap<&'static str, String> {
    let wanted = || {
        [&request.attribute_names, &request.message_system_attribute_names]
            .into_iter()
            .flatten()
            .flatten()
    };
    if wanted().next().is_none() {
        return BTreeMap::new();
    }
    let sender = job.spec.options.enqueued_by.as_deref().filter(|name| !name.is_empty());
    let all = [
        ("SenderId", Some(sender.unwrap_or(&context.options.account).to_owned())),
        ("SentTimestamp", Some(fields.sent_at.to_string())),
        (
            "ApproximateReceiveCount",
            Some(fields.receives.saturating_add(1).to_string()),
        ),
        (
            "ApproximateFirstReceiveTimestamp",
            Some(fields.first_received_at.to_string()),
        ),
        ("MessageGroupId", fields.group.as_deref().map(str::to_owned)),
        (
            "MessageDeduplicationId",
            fields.deduplication_id.as_deref().map(str::to_owned),
        ),
        ("SequenceNumber", queue.is_fifo().then(|| job.sequence.to_string())),
        (TRACE_HEADER, fields.trace_header.as_deref().map(str::to_owned)),
        (
            "DeadLetterQueueSourceArn",
            fields
                .dead_letter_of
                .as_ref()
                .map(|(source, _)| context.options.arn(source)),
        ),
    ];
    let selected = all
        .into_iter()
        .filter(|(name, _)| wanted().any(|wanted| wanted == "All" || wanted == name));
    selected.filter_map(|(name, value)| Some((name, value?))).collect()
}
