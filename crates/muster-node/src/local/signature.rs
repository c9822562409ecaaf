//! Signs the requests of `http` workers, in Muster's format and the Standard Webhooks format.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;

use super::handler::JobContext;

/// The prefix of a secret whose key is base64-encoded, as defined by Standard Webhooks.
const BASE64_SECRET_PREFIX: &str = "whsec_";

/// Returns the value of the `muster-signature` header: `t=<unix seconds>,v1=<hex HMAC-SHA256 of "t.body">`.
///
/// The receiver computes the same HMAC over the bytes that it received, compares the two in constant time, and rejects
/// old timestamps.
pub fn signature(secret: &str, unix_seconds: u64, body: &[u8]) -> String {
    let digest = hmac(secret.as_bytes(), &[unix_seconds.to_string().as_bytes(), b".", body]);
    format!("t={unix_seconds},v1={}", hex::encode(digest))
}

/// Returns the value of the `webhook-signature` header: `v1,<base64 HMAC-SHA256 of "id.timestamp.body">`.
pub(super) fn webhook_signature(key: &[u8], id: &str, unix_seconds: u64, body: &[u8]) -> String {
    let head = format!("{id}.{unix_seconds}.");
    format!("v1,{}", STANDARD.encode(hmac(key, &[head.as_bytes(), body])))
}

/// Derives the HMAC key for Standard Webhooks signatures from a secret: the base64-decoded text after `whsec_`, or else
/// the bytes of the secret itself.
pub(super) fn webhook_key(secret: &str) -> Vec<u8> {
    let encoded = secret
        .strip_prefix(BASE64_SECRET_PREFIX)
        .map(|key| key.trim_end_matches('='));
    let key = encoded.and_then(|key| base64::engine::general_purpose::STANDARD_NO_PAD.decode(key).ok());
    key.filter(|key| !key.is_empty())
        .unwrap_or_else(|| secret.as_bytes().to_vec())
}

/// Returns the value of the `webhook-id` header: `job:fence:tenant:kind`. The header is signed, so it reliably
/// identifies the job.
///
/// A dot would let the job's producer choose where the id ends in the signed text, so dots in names are replaced by
/// `~`, which no name can contain.
pub(super) fn webhook_id(job: &JobContext) -> String {
    let spec = &job.job;
    format!("{}:{}:{}:{}", spec.id, job.fence, spec.tenant, spec.kind).replace('.', "~")
}

fn hmac(key: &[u8], parts: &[&[u8]]) -> Vec<u8> {
    // This cannot fail, because HMAC accepts keys of any length.
    let Ok(mut mac) = Hmac::<Sha256>::new_from_slice(key) else {
        return Vec::new();
    };
    for part in parts {
        mac.update(part);
    }
    mac.finalize().into_bytes().to_vec()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signature_matches_openssl() {
        // printf '1700000000.{"a":1}' | openssl dgst -sha256 -hmac topsecret
        assert_eq!(
            signature("topsecret", 1_700_000_000, br#"{"a":1}"#),
            "t=1700000000,v1=6a939b0c71853d606167625a15168ee9188c6a511c773ef4f42d307f3849e50f"
        );
    }

    #[test]
    fn webhook_signature_matches_standard_webhooks_libraries() {
        let key = webhook_key("whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw");
        let body = br#"{"test": 2432232314}"#;
        assert_eq!(
            webhook_signature(&key, "msg_p5jXN8AQM9LWM0D4loKWxJek", 1_614_265_330, body),
            "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE="
        );
    }

    #[test]
    fn key_is_derived_from_encoded_or_plain_secret() {
        assert_eq!(webhook_key("whsec_AAEC"), [0, 1, 2]);
        assert_eq!(webhook_key("whsec_AAECAw=="), [0, 1, 2, 3]);
        assert_eq!(webhook_key("whsec_AAECAw"), [0, 1, 2, 3], "without padding");
        for text in ["topsecret", "whsec_", "whsec_not base64"] {
            assert_eq!(webhook_key(text), text.as_bytes());
        }
    }
}
