//! Encrypts payloads, results and error messages before they are sent to the cluster, and decrypts them in responses.

use std::collections::HashMap;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use muster_proto::v1;

use crate::encryption::keyring::Keyring;
use crate::encryption::marker;
use crate::error::{Error, Result};
use crate::truncate::truncate_middle;

/// Maximum length of an error message before encryption. The encrypted message must fit into the 4 KiB that the cluster
/// stores.
const TEXT_BYTES_MAX: usize = 2_900;
/// The longest stack trace that fits into 16 KiB once it is encrypted.
const DETAILS_BYTES_MAX: usize = 12_000;

/// The context to which a ciphertext is bound: the type of data, the tenant and the job kind. Decryption fails in any
/// other context.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Binding<'a> {
    pub what: DataType,
    pub tenant: &'a str,
    pub kind: &'a str,
}

/// The types of job data that the client encrypts.
#[derive(Clone, Copy, Debug)]
pub(crate) enum DataType {
    Payload,
    Result,
    Error,
}

/// The reason why data cannot be decrypted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Encrypted {
    #[error("the data is encrypted with key {key}, but this client has no keyring")]
    NoKeyring { key: String },
    #[error("the data is encrypted with key {key}, which is not in this client's keyring")]
    NoKey { key: String },
    #[error("cannot decrypt with key {key}: the data was modified or belongs to another tenant or kind")]
    Altered { key: String },
}

/// Returns the placeholder job kind under which an event's payload is encrypted, because the jobs that will receive it
/// are not known at encryption time. The result is never a valid kind name.
pub(crate) fn event_kind(name: &str) -> String {
    format!("event:{name}")
}

/// Returns the placeholder job kind under which a signal's payload is encrypted. No event has the same one.
pub(crate) fn signal_kind(name: &str) -> String {
    event_kind(&format!("signal:{name}"))
}

/// Encrypts and decrypts job data. Without a keyring, plaintext passes through unchanged.
#[derive(Clone, Debug, Default)]
pub(crate) struct Codec(Option<Keyring>);

impl Codec {
    pub(crate) fn new(keyring: Option<Keyring>) -> Self {
        Self(keyring)
    }

    pub(crate) fn encrypts(&self) -> bool {
        self.0.is_some()
    }

    /// Encrypts the payloads of a job and of its `on_cancel` and `on_failure` jobs. `tenant` applies if the job
    /// does not specify one.
    pub(crate) fn seal_job(&self, tenant: &str, job: &mut v1::JobSpec) -> Result<()> {
        let (Some(keyring), Some(payload)) = (&self.0, &mut job.payload) else {
            return Ok(());
        };
        let binding = Binding {
            what: DataType::Payload,
            tenant: if job.tenant.is_empty() { tenant } else { &job.tenant },
            kind: &job.kind,
        };
        // This identifier is stable across retries but differs between jobs, so equal payloads of different jobs
        // produce different ciphertexts.
        let call = if job.idempotency_key.is_empty() {
            &job.id
        } else {
            &job.idempotency_key
        };
        let length = u8::try_from(payload.content_type.len()).map_err(|_| Error::Invalid {
            field: "content_type",
            message: format!("must be at most 128 bytes, got {}", payload.content_type.len()),
        })?;
        let plain = [&[length][..], payload.content_type.as_bytes(), &payload.data].concat();
        let sealed = keyring.seal(binding, call, plain).ok_or_else(|| Error::Invalid {
            field: "payload",
            message: "encryption failed".to_owned(),
        })?;
        payload.data = sealed.bytes.into();
        payload.content_type = format!("{}{}", marker::PAYLOAD, keyring.current());
        payload.digest = sealed.digest;
        for next in job.on_cancel.iter_mut().chain(&mut job.on_failure) {
            // The hook has no ID yet, so it is encrypted with this job's ID and tenant.
            next.id.clone_from(&job.id);
            next.tenant.clone_from(&job.tenant);
            self.seal_job(tenant, next)?;
            next.id.clear();
        }
        Ok(())
    }

    /// Returns the HMAC-SHA-256 of `plain` under the key of the payloads' digests, if the client has a keyring.
    #[cfg(feature = "worker")]
    pub(crate) fn keyed_digest(&self, plain: &[u8]) -> Option<[u8; 32]> {
        self.0.as_ref()?.digest(plain)
    }

    /// Decrypts the payload of an `on_cancel` or `on_failure` job, if the key is available.
    pub(crate) fn open_hook(&self, tenant: &str, hook: &mut v1::JobSpec) {
        if let Some(payload) = &mut hook.payload
            && let Ok(plain) = self.open_payload(tenant, &hook.kind, payload.data.clone(), payload.content_type.clone())
        {
            (payload.data, payload.content_type) = plain;
        }
    }

    /// Decrypts a payload, and returns the data and media type with which it was enqueued. An unencrypted payload is
    /// returned unchanged.
    pub(crate) fn open_payload(
        &self,
        tenant: &str,
        kind: &str,
        data: Bytes,
        content_type: String,
    ) -> Result<(Bytes, String), Encrypted> {
        let Some(key) = marker::payload_key(&content_type) else {
            return Ok((data, content_type));
        };
        let what = DataType::Payload;
        let plain = Bytes::from(self.open(Binding { what, tenant, kind }, key, &data)?);
        let altered = || Encrypted::Altered { key: key.to_owned() };
        let length = usize::from(*plain.first().ok_or_else(altered)?);
        let plain_content_type = plain.get(1..=length).ok_or_else(altered)?;
        let plain_content_type = String::from_utf8_lossy(plain_content_type).into_owned();
        Ok((plain.slice(1 + length..), plain_content_type))
    }

    /// Decrypts a job's payload. If the metadata names an event, the payload may have been encrypted for that event
    /// instead of for the job's kind.
    pub(crate) fn open_job_payload(
        &self,
        tenant: &str,
        kind: &str,
        metadata: &HashMap<String, String>,
        data: Bytes,
        content_type: String,
    ) -> Result<(Bytes, String), Encrypted> {
        let event = marker::payload_key(&content_type).and_then(|_| metadata.get("muster-event"));
        let opened = event.and_then(|name| {
            self.open_payload(tenant, &event_kind(name), data.clone(), content_type.clone())
                .ok()
        });
        // Fall back to the job's kind, because a redrive may have replaced the event's payload.
        opened.map_or_else(|| self.open_payload(tenant, kind, data, content_type), Ok)
    }

    /// Decrypts the payload of the event that a job waited for, if the key is available.
    pub(crate) fn open_event(&self, tenant: &str, mut event: v1::ReceivedEvent) -> v1::ReceivedEvent {
        let kind = event_kind(&event.name);
        if let Some(payload) = &mut event.payload
            && let Ok(plain) = self.open_payload(tenant, &kind, payload.data.clone(), payload.content_type.clone())
        {
            (payload.data, payload.content_type) = plain;
        }
        event
    }

    /// Encrypts a handler's result. `job` is the job's ID.
    pub(crate) fn seal_result(&self, tenant: &str, kind: &str, job: &str, result: Bytes) -> Bytes {
        let Some(keyring) = self.0.as_ref().filter(|_| !result.is_empty()) else {
            return result;
        };
        let what = DataType::Result;
        let sealed = keyring.seal(Binding { what, tenant, kind }, job, result.into());
        let content = sealed.map_or_default(|sealed| sealed.bytes);
        [marker::RESULT, keyring.current().as_bytes(), &[0], &content]
            .concat()
            .into()
    }

    /// Encrypts an error message. Equal messages of the same tenant and kind produce equal ciphertexts, so that dead
    /// jobs can be grouped.
    pub(crate) fn seal_error(&self, tenant: &str, kind: &str, mut text: String) -> String {
        if self.encrypts() {
            text.truncate(text.floor_char_boundary(TEXT_BYTES_MAX));
        }
        self.seal_text(tenant, kind, text)
    }

    /// Encrypts the stack trace of an error.
    pub(crate) fn seal_details(&self, tenant: &str, kind: &str, details: String) -> String {
        self.seal_text(tenant, kind, truncate_middle(details, DETAILS_BYTES_MAX))
    }

    fn seal_text(&self, tenant: &str, kind: &str, text: String) -> String {
        let Some(keyring) = self.0.as_ref().filter(|_| !text.is_empty()) else {
            return text;
        };
        let what = DataType::Error;
        let sealed = keyring.seal(Binding { what, tenant, kind }, "", text.into_bytes());
        let content = BASE64_STANDARD.encode(sealed.map_or_default(|sealed| sealed.bytes));
        format!("{}{};{content}", marker::TEXT, keyring.current())
    }

    /// Decrypts every field of a job for which the key is available, and leaves the other fields unchanged.
    pub(crate) fn open_job(&self, job: &mut v1::Job) {
        if !self.encrypts() {
            return;
        }
        let (tenant, kind) = (&*job.tenant, &*job.kind);
        if let Some(payload) = &mut job.payload
            && let Ok(plain) = self.open_job_payload(
                tenant,
                kind,
                &job.metadata,
                payload.data.clone(),
                payload.content_type.clone(),
            )
        {
            (payload.data, payload.content_type) = plain;
        }
        if let Some(hook) = &mut job.on_cancel_job {
            self.open_hook(tenant, hook);
        }
        job.event = job.event.take().map(|event| Box::new(self.open_event(tenant, *event)));
        let binding = |what| Binding { what, tenant, kind };
        if let Ok(plain) = self.open_result(tenant, kind, job.result.clone()) {
            job.result = plain;
        }
        let (mut lines, mut failures) = (Vec::new(), Vec::new());
        for attempt in &mut job.attempt_history {
            failures.extend(&mut attempt.error);
            let log = attempt.log.iter_mut().flat_map(|log| &mut log.lines);
            lines.extend(log.map(|line| &mut line.text));
        }
        for step in &mut job.steps {
            if let Some((key, content)) = marker::result(&step.result)
                && let Ok(plain) = self.open(binding(DataType::Result), key, content)
            {
                step.result = plain.into();
            }
        }
        let errors = job.error.iter_mut().chain(&mut job.attempt_error).chain(failures);
        let progress = job.progress.as_mut().map(|progress| &mut progress.message);
        for text in errors
            .flat_map(|error| [&mut error.message, &mut error.details])
            .chain(progress)
            .chain(lines)
        {
            self.open_text(tenant, kind, text);
        }
    }

    /// Decrypts the result, payload and error of a step of a job of this kind, as far as the keys are available.
    pub(crate) fn open_step(&self, tenant: &str, kind: &str, record: &mut v1::StepRecord) {
        if !self.encrypts() {
            return;
        }
        let kind = match record.r#type() {
            v1::StepType::Child => record.child_kind.clone(),
            v1::StepType::Event => event_kind(&record.event),
            v1::StepType::Signal => signal_kind(&record.name),
            _ => kind.to_owned(),
        };
        if let Ok(plain) = self.open_result(tenant, &kind, record.result.clone()) {
            record.result = plain;
        }
        if let Some(payload) = &mut record.payload
            && let Ok(plain) = self.open_payload(tenant, &kind, payload.data.clone(), payload.content_type.clone())
        {
            (payload.data, payload.content_type) = plain;
        }
        if let Some(error) = &mut record.error {
            self.open_text(tenant, &kind, &mut error.message);
            self.open_text(tenant, &kind, &mut error.details);
        }
    }

    fn open_text(&self, tenant: &str, kind: &str, text: &mut String) {
        let what = DataType::Error;
        if let Some((key, content)) = marker::text(text)
            && let Ok(content) = BASE64_STANDARD.decode(content)
            && let Ok(plain) = self.open(Binding { what, tenant, kind }, key, &content)
        {
            *text = String::from_utf8_lossy(&plain).into_owned();
        }
    }

    /// Decrypts the output of [`Self::seal_result`]. An unencrypted result is returned unchanged.
    pub(crate) fn open_result(&self, tenant: &str, kind: &str, result: Bytes) -> Result<Bytes, Encrypted> {
        let Some((key, content)) = marker::result(&result) else {
            return Ok(result);
        };
        let what = DataType::Result;
        Ok(self.open(Binding { what, tenant, kind }, key, content)?.into())
    }

    fn open(&self, binding: Binding<'_>, key: &str, sealed: &[u8]) -> Result<Vec<u8>, Encrypted> {
        let Some(keyring) = &self.0 else {
            return Err(Encrypted::NoKeyring { key: key.to_owned() });
        };
        keyring.open(binding, key, sealed)
    }
}

#[cfg(feature = "secrets")]
#[cfg(test)]
mod tests {
    use super::*;

    fn keyrings() -> [Codec; 3] {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("keys");
        assert_eq!(Keyring::create(&file).unwrap(), "1");
        let old = Keyring::read(&file).unwrap();
        assert_eq!(Keyring::rotate(&file).unwrap(), "2");
        let new = Keyring::read(&file).unwrap();
        let other = dir.path().join("other");
        Keyring::create(&other).unwrap();
        [old, new, Keyring::read(&other).unwrap()].map(|keyring| Codec::new(Some(keyring)))
    }

    fn job(id: &str) -> v1::JobSpec {
        v1::JobSpec {
            id: id.into(),
            kind: "pay".into(),
            payload: Some(v1::Payload {
                data: "{\"card\":4711}".into(),
                content_type: "application/json".into(),
                ..v1::Payload::default()
            }),
            ..v1::JobSpec::default()
        }
    }

    fn sealed(codec: &Codec, mut job: v1::JobSpec) -> v1::Payload {
        codec.seal_job("shop", &mut job).unwrap();
        job.payload.unwrap()
    }

    #[test]
    fn payload_decrypts_only_with_matching_key_tenant_and_kind() {
        let [old, new, other] = keyrings();
        let payload = sealed(&old, job("a"));
        assert_eq!(payload.content_type, "application/vnd.muster.encrypted;key=1");
        assert!(!payload.data.windows(4).any(|part| part == b"4711"));
        let open = |codec: &Codec, tenant, kind| {
            codec.open_payload(tenant, kind, payload.data.clone(), payload.content_type.clone())
        };
        let plain = (Bytes::from("{\"card\":4711}"), "application/json".to_owned());
        assert_eq!(open(&old, "shop", "pay"), Ok(plain.clone()));
        assert_eq!(open(&new, "shop", "pay"), Ok(plain.clone()), "after a rotation");
        let altered = || Err(Encrypted::Altered { key: "1".into() });
        assert_eq!(open(&old, "acme", "pay"), altered());
        assert_eq!(open(&old, "shop", "refund"), altered());
        assert_eq!(open(&other, "shop", "pay"), altered());
        let without = Codec::default();
        assert_eq!(
            open(&without, "shop", "pay"),
            Err(Encrypted::NoKeyring { key: "1".into() })
        );
        let with_new_key = sealed(&new, job("a"));
        let missing_key = old.open_payload("shop", "pay", with_new_key.data, with_new_key.content_type);
        assert_eq!(missing_key, Err(Encrypted::NoKey { key: "2".into() }));
        // An unencrypted payload passes through unchanged.
        assert_eq!(
            new.open_payload("shop", "pay", plain.0.clone(), plain.1.clone()),
            Ok(plain)
        );
    }

    #[test]
    fn digest_survives_rotation_and_differs_between_jobs() {
        let [old, new, _] = keyrings();
        let keyed = |id| v1::JobSpec {
            idempotency_key: "order-17".into(),
            ..job(id)
        };
        let (first, again) = (sealed(&old, job("a")), sealed(&new, job("a")));
        assert!(first.digest == again.digest && first.data != again.data);
        assert_eq!(sealed(&old, keyed("a")).digest, sealed(&new, keyed("b")).digest);
        let other = sealed(&old, job("b"));
        assert!(
            first.digest != other.digest && first.data != other.data,
            "equal payloads look different"
        );
    }

    #[test]
    fn results_and_errors_round_trip_and_equal_errors_encrypt_equally() {
        let [codec, _, other] = keyrings();
        let text = "card 4711 was refused";
        let message = codec.seal_error("shop", "pay", text.into());
        assert_eq!(message, codec.seal_error("shop", "pay", text.into()));
        let long = codec.seal_error("shop", "pay", "x".repeat(4_096));
        assert!(!message.contains("4711") && long.len() <= 4_096, "{}", long.len());
        let encrypted = v1::Job {
            tenant: "shop".into(),
            kind: "pay".into(),
            result: codec.seal_result("shop", "pay", "a", "7".into()),
            attempt_history: vec![v1::Attempt {
                log: Some(v1::JobLog {
                    before: None,
                    lines: vec![v1::LogLine {
                        at: None,
                        text: message.clone(),
                    }],
                }),
                ..v1::Attempt::default()
            }],
            error: Some(v1::JobError {
                class: "Refused".into(),
                message,
                details: String::new(),
            }),
            ..v1::Job::default()
        };
        let (mut plain, mut undecrypted) = (encrypted.clone(), encrypted.clone());
        codec.open_job(&mut plain);
        assert_eq!((&plain.result[..], &*plain.error.unwrap().message), (&b"7"[..], text));
        let log = crate::AttemptInfo::from(plain.attempt_history.remove(0)).log;
        assert_eq!((&*log[0].text, log[0].key()), (text, None));
        other.open_job(&mut undecrypted);
        assert_eq!(undecrypted, encrypted);
        let info = crate::JobInfo::from(undecrypted);
        assert_eq!(info.attempt_history[0].log[0].key(), Some("1"));
        assert_eq!(info.result_key(), Some("1"));
        assert_eq!(info.failure.unwrap().to_string(), "Refused: encrypted with key 1");
    }
}
