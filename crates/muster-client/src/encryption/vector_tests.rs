//! Checks the encryption test vectors that the clients in all languages share.

#![allow(clippy::unwrap_used, reason = "test helpers")]

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use muster_proto::v1;
use serde_json::Value;

use super::codec::{Codec, Encrypted};
use crate::Keyring;

/// Returns a codec with the keyring of the shared encryption test vectors, and the vectors in the section `name`.
fn section(name: &str) -> (Codec, Vec<Value>) {
    let vectors = include_str!("../../../../sdks/conformance/encryption-vectors.json");
    let vectors: Value = serde_json::from_str(vectors).unwrap();
    let entries = vectors[name].as_array().unwrap().clone();
    assert!(!entries.is_empty());
    (
        Codec::new(Some(Keyring::parse(&vectors["keyring"].to_string()).unwrap())),
        entries,
    )
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap()
}

fn bytes(value: &Value) -> Bytes {
    BASE64_STANDARD.decode(text(value)).unwrap().into()
}

fn payload(value: &Value) -> (Bytes, String) {
    (bytes(&value["data"]), text(&value["content_type"]).to_owned())
}

fn decrypt(codec: &Codec, entry: &Value) -> Result<(Bytes, String), Encrypted> {
    let (data, content_type) = payload(&entry["encrypted"]);
    codec.open_payload(text(&entry["tenant"]), text(&entry["kind"]), data, content_type)
}

#[test]
fn payloads_encrypt_to_the_expected_bytes() {
    let (codec, entries) = section("payloads");
    for entry in entries {
        let (data, content_type) = payload(&entry);
        let mut job = v1::JobSpec {
            kind: text(&entry["kind"]).into(),
            idempotency_key: text(&entry["call"]).into(),
            payload: Some(v1::Payload {
                data,
                content_type,
                ..v1::Payload::default()
            }),
            ..v1::JobSpec::default()
        };
        codec.seal_job(text(&entry["tenant"]), &mut job).unwrap();
        let sealed = job.payload.unwrap();
        assert_eq!(
            sealed.digest.to_string(),
            text(&entry["encrypted"]["digest"]),
            "{entry}"
        );
        assert_eq!(
            (sealed.data, sealed.content_type),
            payload(&entry["encrypted"]),
            "{entry}"
        );
    }
}

#[test]
fn payloads_decrypt_or_are_rejected() {
    for (codec, entries) in [section("payloads"), section("decrypt_only_payloads")] {
        for entry in entries {
            assert_eq!(decrypt(&codec, &entry), Ok(payload(&entry)), "{entry}");
        }
    }
    let (codec, entries) = section("rejected_payloads");
    for entry in entries {
        let error = match decrypt(&codec, &entry).unwrap_err() {
            Encrypted::Altered { .. } => "altered",
            Encrypted::NoKey { .. } | Encrypted::NoKeyring { .. } => "unknown_key",
        };
        assert_eq!(error, entry["error"], "{entry}");
    }
}

#[cfg(feature = "worker")]
#[test]
fn signals_decrypt_by_the_name_of_their_step() {
    let (codec, entries) = section("signals");
    for entry in entries {
        let (data, content_type) = payload(&entry["encrypted"]);
        let mut record = v1::StepRecord {
            name: text(&entry["signal"]).into(),
            r#type: v1::StepType::Signal.into(),
            payload: Some(v1::Payload {
                data,
                content_type,
                ..v1::Payload::default()
            }),
            ..v1::StepRecord::default()
        };
        codec.open_step(text(&entry["tenant"]), "order", &mut record);
        let plain = record.payload.unwrap();
        assert_eq!((plain.data, plain.content_type), payload(&entry), "{entry}");
    }
}

#[test]
fn results_and_texts_encrypt_to_the_expected_bytes() {
    let (codec, entries) = section("results");
    for entry in entries {
        let (tenant, kind, plain) = (text(&entry["tenant"]), text(&entry["kind"]), bytes(&entry["data"]));
        let sealed = codec.seal_result(tenant, kind, text(&entry["call"]), plain.clone());
        assert_eq!(sealed, bytes(&entry["encrypted"]), "{entry}");
        assert_eq!(codec.open_result(tenant, kind, sealed), Ok(plain), "{entry}");
    }
    for entry in section("texts").1 {
        let sealed = codec.seal_error(
            text(&entry["tenant"]),
            text(&entry["kind"]),
            text(&entry["text"]).into(),
        );
        assert_eq!(sealed, text(&entry["encrypted"]), "{entry}");
    }
}
