//! The [`Job`] trait, untyped jobs, and the JSON encoding of payloads and results.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::encryption::marker;
use crate::error::{Error, Result};
use crate::jobs::options::Enqueue;

/// Media type of the payloads of jobs that implement the `Job` trait.
pub(crate) const JSON: &str = "application/json";

/// A kind of job. The type's fields are the job's arguments, and are serialised as JSON.
///
/// ```
/// use serde::{Deserialize, Serialize};
///
/// #[derive(Serialize, Deserialize)]
/// struct SendEmail {
///     to: String,
/// }
///
/// impl muster_client::Job for SendEmail {
///     const KIND: &'static str = "send-email";
///     const QUEUE: &'static str = "mail";
///     type Output = ();
/// }
/// ```
pub trait Job: Serialize + DeserializeOwned + Send + 'static {
    /// Name of the kind, which selects the handler. Must match `[A-Za-z0-9._-]{1,128}`. Do not rename a kind while jobs
    /// of that kind are waiting.
    const KIND: &'static str;
    /// Schema version of the payload, starting at 1. Increase it when older workers would be unable to read the new
    /// format.
    const VERSION: u32 = 1;
    /// The default queue for jobs of this kind.
    const QUEUE: &'static str = "default";
    /// The handler's return type. The value is stored with the job as JSON and is limited to 256 KiB.
    type Output: Serialize + DeserializeOwned + Send + 'static;

    /// Returns the default options for jobs of this kind. Each option can be overridden when a job is enqueued.
    fn options() -> Enqueue {
        Enqueue::new()
    }
}

/// A job without a Rust type, whose payload is arbitrary bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RawJob {
    /// The kind of job, which selects the handler.
    pub kind: String,
    /// Version of the payload's schema. 0 means 1.
    pub schema_version: u32,
    /// The payload. The default limit is 1 MiB and is configurable per tenant.
    pub payload: Bytes,
    /// Media type of the payload, at most 128 bytes. May be empty.
    pub content_type: String,
}

impl RawJob {
    /// Creates a job with the given kind and payload, and schema version 1.
    pub fn new(kind: impl Into<String>, payload: impl Into<Bytes>) -> Self {
        Self {
            kind: kind.into(),
            schema_version: 1,
            payload: payload.into(),
            content_type: String::new(),
        }
    }
}

pub(super) fn json_of<J: Job>(job: &J) -> Result<Bytes> {
    let data = serde_json::to_vec(job).map_err(|source| Error::Encode { kind: J::KIND, source })?;
    Ok(data.into())
}

/// Serialises a handler's output as JSON. `()` and other null values become empty, so that the cluster does not have to
/// store them.
#[cfg(feature = "worker")]
pub(crate) fn encode_output<T: Serialize>(output: &T) -> Result<Bytes, serde_json::Error> {
    let json = serde_json::to_vec(output)?;
    Ok(if json == b"null" { Bytes::new() } else { json.into() })
}

pub(crate) fn decode_output<J: Job>(result: &[u8]) -> Result<J::Output> {
    if let Some((key, _)) = marker::result(result) {
        return Err(Error::Encrypted { key: key.to_owned() });
    }
    let json = if result.is_empty() { b"null" } else { result };
    serde_json::from_slice(json).map_err(|source| Error::Decode { kind: J::KIND, source })
}
