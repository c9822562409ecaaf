//! Validates new messages, and computes the checksums with which SDKs verify them.

use std::collections::BTreeMap;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use md5::{Digest as _, Md5};
use muster_core::{Name, SqsAttribute, SqsMessage, SqsQueueRow};
use muster_service::NewMessage;
use sha2::Sha256;

use crate::error::{Code, Result, invalid, missing, shortened};
use crate::queue_attributes::{CONTENT_DEDUPLICATION, DELAY, DELAY_SECONDS_MAX, SIZE};
use crate::request::{AttributeValue, Request, number};

pub(crate) const TRACE_HEADER: &str = "AWSTraceHeader";
const ATTRIBUTES_MAX: usize = 10;
/// The maximum length of an attribute's name and of its type.
const ATTRIBUTE_NAME_MAX: usize = 256;
const ID_LENGTH_MAX: usize = 128;
const TRACE_HEADER_BYTES_MAX: usize = 1_024;

/// Returns the size of a message as AWS counts it: its body, and the names, types and values of its attributes.
pub(crate) fn size(request: &Request) -> usize {
    let length = |text: &Option<String>| text.as_ref().map_or(0, String::len);
    let attributes = request.message_attributes.iter().flatten().map(|(name, value)| {
        let binary = value.binary_value.as_deref().unwrap_or_default().trim_end_matches('=');
        name.len() + length(&value.data_type) + length(&value.string_value) + binary.len() * 3 / 4
    });
    length(&request.message_body) + attributes.sum::<usize>()
}

/// Checks that a message has the ids that a FIFO queue requires. In a batch, their absence fails the whole request.
pub(crate) fn check_fifo_ids(request: &Request, queue: &SqsQueueRow) -> Result<()> {
    if queue.is_fifo() && request.message_group_id.is_none() {
        return Err(missing("MessageGroupId"));
    }
    if queue.is_fifo() && request.message_deduplication_id.is_none() && CONTENT_DEDUPLICATION.text(queue) != "true" {
        return Err(Code::INVALID_PARAMETER.with(
            "The queue should either have ContentBasedDeduplication enabled or MessageDeduplicationId provided explicitly",
        ));
    }
    Ok(())
}

/// Validates a message. `trace_header` is the trace of the HTTP request, which applies unless the message has its own.
pub(crate) fn parse(request: Request, queue: &SqsQueueRow, trace_header: Option<&str>) -> Result<NewMessage> {
    let most = SIZE.number(queue);
    if size(&request) > most as usize {
        let message = format!("One or more parameters are invalid. Reason: Message must be shorter than {most} bytes.");
        return Err(Code::INVALID_PARAMETER.with(message));
    }
    let body = request.message_body.filter(|body| !body.is_empty());
    let body = body.ok_or_else(|| missing("MessageBody"))?;
    if let Some(problem) = forbidden_character(&body) {
        return Err(Code::INVALID_CONTENTS.with(format!("The message body {problem}")));
    }
    let unsupported = "The request include parameter that is not valid for this queue type.";
    let delay = number("DelaySeconds", request.delay_seconds, 0..=DELAY_SECONDS_MAX).map_err(|_| {
        let reason = format!("DelaySeconds must be >= 0 and <= {DELAY_SECONDS_MAX}.");
        invalid("DelaySeconds", request.delay_seconds.unwrap_or_default(), reason)
    })?;
    let delay = match delay {
        Some(delay @ 1..) if queue.is_fifo() => return Err(invalid("DelaySeconds", delay, unsupported)),
        Some(delay) if !queue.is_fifo() => delay,
        _ => DELAY.number(queue),
    };
    let deduplication_id = match request.message_deduplication_id {
        Some(id) if !queue.is_fifo() => return Err(invalid("MessageDeduplicationId", id, unsupported)),
        None if queue.is_fifo() => Some(hex::encode(Sha256::digest(&body))),
        given => given,
    };
    let own_trace = own_trace_header(request.message_system_attributes.unwrap_or_default())?;
    let trace_header = trace_header.filter(|text| text.len() <= TRACE_HEADER_BYTES_MAX);
    let fields = SqsMessage {
        attributes: attributes(request.message_attributes.unwrap_or_default())?,
        group: id("MessageGroupId", request.message_group_id.as_deref())?,
        deduplication_id: id("MessageDeduplicationId", deduplication_id.as_deref())?,
        trace_header: own_trace.or(trace_header.map(Name::from)),
        ..SqsMessage::default()
    };
    Ok(NewMessage {
        body,
        delay: u64::from(delay) * 1_000,
        fields,
    })
}

/// Validates an optional group, deduplication or attempt id.
pub(crate) fn id(parameter: &str, text: Option<&str>) -> Result<Option<Name>> {
    let Some(text) = text else { return Ok(None) };
    if !(1..=ID_LENGTH_MAX).contains(&text.len()) || !text.bytes().all(|byte| byte.is_ascii_graphic()) {
        let reason =
            format!("{parameter} can only include alphanumeric and punctuation characters. 1 to 128 in length.");
        return Err(invalid(parameter, text, reason));
    }
    Ok(Some(text.into()))
}

/// Describes the first character of the text that SQS does not allow, as the end of a sentence.
fn forbidden_character(text: &str) -> Option<String> {
    let is_allowed = |char: &char| matches!(char, '\t' | '\n' | '\r' | ' '..='\u{fffd}' | '\u{10000}'..);
    let code = u32::from(text.chars().find(|char| !is_allowed(char))?);
    Some(format!(
        "contains the invalid character #x{code:X}. The allowed characters are #x9 | #xA | #xD | #x20 to #xD7FF | #xE000 \
         to #xFFFD | #x10000 to #x10FFFF."
    ))
}

fn own_trace_header(system_attributes: BTreeMap<String, AttributeValue>) -> Result<Option<Name>> {
    let mut trace = None;
    for SqsAttribute { name, data_type, value } in attributes(system_attributes)? {
        if &*name != TRACE_HEADER || &*data_type != "String" || value.len() > TRACE_HEADER_BYTES_MAX {
            let reason = format!(
                "The only system attribute is {TRACE_HEADER}, a String of at most {TRACE_HEADER_BYTES_MAX} bytes."
            );
            return Err(invalid("MessageSystemAttributes", name, reason));
        }
        trace = Some(value);
    }
    Ok(trace)
}

fn attributes(given: BTreeMap<String, AttributeValue>) -> Result<Vec<SqsAttribute>> {
    if given.len() > ATTRIBUTES_MAX {
        let count = given.len();
        let message = format!("Number of message attributes [{count}] exceeds the allowed maximum [{ATTRIBUTES_MAX}].");
        return Err(Code::INVALID_PARAMETER.with(message));
    }
    let check = |(name, value): (String, _)| {
        attribute(&name, value).map_err(|problem| {
            Code::INVALID_PARAMETER.with(format!("The message attribute '{}' {problem}", shortened(&name)))
        })
    };
    given.into_iter().map(check).collect()
}

/// Validates one attribute. The error is the end of a sentence about it.
fn attribute(name: &str, given: AttributeValue) -> std::result::Result<SqsAttribute, String> {
    let is_word =
        |word: &str| !word.is_empty() && word.chars().all(|char| char.is_alphanumeric() || "_-".contains(char));
    let is_reserved = name
        .split_once('.')
        .is_some_and(|(first, _)| ["aws", "amazon"].contains(&&*first.to_lowercase()));
    if name.chars().count() > ATTRIBUTE_NAME_MAX || !name.split('.').all(is_word) || is_reserved {
        return Err(format!(
            "has an invalid name. A name has at most {ATTRIBUTE_NAME_MAX} letters, digits, hyphens, underscores and single \
             inner periods, and does not start with 'AWS.' or 'Amazon.'."
        ));
    }
    let data_type = given.data_type.unwrap_or_default();
    let base_type = data_type.split('.').next().unwrap_or_default();
    let is_readable = data_type.len() <= ATTRIBUTE_NAME_MAX && forbidden_character(&data_type).is_none();
    let value = match base_type {
        "String" | "Number" if is_readable => given.string_value,
        "Binary" if is_readable => given.binary_value,
        _ => {
            return Err(format!(
                "has an invalid message attribute type, the set of supported type prefixes is Binary, Number, and String. \
                 A type has at most {ATTRIBUTE_NAME_MAX} bytes."
            ));
        }
    };
    let value = value.filter(|value| !value.is_empty());
    let value = value.ok_or_else(|| format!("must contain a non-empty value of type '{base_type}'."))?;
    let problem = match base_type {
        "Binary" => BASE64_STANDARD
            .decode(&value)
            .is_err()
            .then(|| "is not valid base64.".to_owned()),
        "Number" => (!value.parse().is_ok_and(f64::is_finite)).then(|| "is not a number.".to_owned()),
        _ => forbidden_character(&value),
    };
    problem.map_or(Ok(()), Err)?;
    Ok(SqsAttribute {
        name: name.into(),
        data_type: data_type.into(),
        value: value.into(),
    })
}

pub(crate) fn is_binary(attribute: &SqsAttribute) -> bool {
    attribute.data_type.starts_with("Binary")
}

pub(crate) fn body_checksum(body: &str) -> String {
    hex::encode(Md5::digest(body))
}

/// Returns the checksum of attributes that are sorted by name, or `None` if there are none.
pub(crate) fn attributes_checksum<'a>(attributes: impl IntoIterator<Item = &'a SqsAttribute>) -> Option<String> {
    fn add(hash: &mut Md5, bytes: &[u8]) {
        hash.update((bytes.len() as u32).to_be_bytes());
        hash.update(bytes);
    }
    let mut hash = None;
    for attribute in attributes {
        let hash = hash.get_or_insert_with(Md5::new);
        add(hash, attribute.name.as_bytes());
        add(hash, attribute.data_type.as_bytes());
        if is_binary(attribute) {
            hash.update([2]);
            add(hash, &BASE64_STANDARD.decode(&*attribute.value).unwrap_or_default());
        } else {
            hash.update([1]);
            add(hash, attribute.value.as_bytes());
        }
    }
    hash.map(|hash| hex::encode(hash.finalize()))
}
