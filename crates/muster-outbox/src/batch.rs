//! Batches of rows that the relay has read from the outbox table, and the conversion of a row to a job.

use std::collections::HashMap;
use std::sync::LazyLock;
use std::time::{Duration, Instant, SystemTime};

use bytes::Bytes;
use muster_proto::v1;
use prost_reflect::{DescriptorPool, DynamicMessage, MessageDescriptor};
use serde::de::DeserializeSeed;
use tokio_postgres::Row;
use uuid::Uuid;

/// The error reason of an outbox row that was sent but stayed unconfirmed for longer than the cluster retains job ids,
/// so that sending it again could create a second job.
pub(crate) const OUTCOME_UNKNOWN: &str = "OUTCOME_UNKNOWN";
/// The error reason of an outbox row whose text cannot be converted to UTF-8.
pub(crate) const ENCODING_INVALID: &str = "ENCODING_INVALID";
/// The error reason of an outbox row whose `options` column is not valid JSON for a job's options.
const OPTIONS_INVALID: &str = "OPTIONS_INVALID";
/// How long after claiming a batch of outbox rows the relay may still send them. A relay that was frozen must not send
/// rows whose job ids the cluster may have forgotten.
const CLAIM_LIFETIME: Duration = Duration::from_mins(1);
/// How many bytes are retained from each end of a long error message. A message can quote megabytes of an outbox row.
const MESSAGE_END_BYTES: usize = 500;

static JOB_SPEC: LazyLock<Option<MessageDescriptor>> = LazyLock::new(|| {
    let pool = DescriptorPool::decode(muster_proto::DESCRIPTORS).ok()?;
    pool.get_message_by_name("muster.v1.JobSpec")
});

/// The reason why an outbox row was not turned into a job.
#[derive(Clone, Debug)]
pub(crate) struct Failure {
    pub reason: String,
    pub message: String,
}

impl Failure {
    pub(crate) fn new(reason: &str, message: impl Into<String>) -> Self {
        let mut message: String = message.into();
        if message.len() > 2 * MESSAGE_END_BYTES {
            let head = message.floor_char_boundary(MESSAGE_END_BYTES);
            let tail = message.ceil_char_boundary(message.len() - MESSAGE_END_BYTES);
            message = format!("{}…{}", &message[..head], &message[tail..]);
        }
        Self {
            reason: reason.to_owned(),
            message,
        }
    }
}

/// The result of sending one outbox row to the cluster as a job.
#[derive(Clone, Debug)]
pub(crate) enum Outcome {
    /// The cluster has confirmed that the job exists, so the outbox row is deleted.
    Confirmed,
    /// The outbox row can never succeed unchanged. It is marked with the error and not sent again.
    Rejected(Failure),
    /// The cluster did not accept the job, but may do so later.
    Deferred(Failure),
    /// The job may or may not have been enqueued, so the outbox row is sent again with the same job id.
    Unknown(Failure),
    /// The outbox row was not sent, and remains pending.
    Skipped,
}

impl Outcome {
    /// Returns true if the outbox row was confirmed or permanently rejected, so that later rows no longer have to wait
    /// for it.
    pub(crate) fn is_final(&self) -> bool {
        matches!(self, Self::Confirmed | Self::Rejected(_))
    }
}

/// The text columns of a batch's outbox rows, keyed by sequence number (`seq`), if they were read by a separate query.
/// The columns have the same positions as in `claim.sql`.
pub(crate) type Texts = HashMap<i64, Result<Row, Failure>>;

/// An outbox row that the relay has claimed for sending, converted to a job or to the reason why it is invalid.
pub(crate) struct Entry {
    pub seq: i64,
    pub id: Uuid,
    /// The row's `xmin`, which changes if the row is updated or replaced.
    pub version: i64,
    pub tenant: String,
    pub job: Result<v1::JobSpec, Failure>,
}

/// The time just before the relay claimed a batch of outbox rows, which limits how long it may send them. It uses both
/// clocks, because the monotonic clock stops while the machine is suspended, and the wall clock can be set back.
#[derive(Clone, Copy)]
pub(crate) struct ClaimTime(Instant, SystemTime);

impl ClaimTime {
    pub(crate) fn now() -> Self {
        Self(Instant::now(), SystemTime::now())
    }

    pub(crate) fn elapsed(self) -> Duration {
        self.0.elapsed().max(self.1.elapsed().unwrap_or_default())
    }

    pub(crate) fn has_expired(self) -> bool {
        self.elapsed() > CLAIM_LIFETIME
    }
}

/// The outbox rows that the relay has claimed for sending in one query, grouped by tenant and in insertion order within
/// each tenant.
pub(crate) struct Batch {
    pub claim: i64,
    pub claimed_at: ClaimTime,
    pub entries: Vec<Entry>,
}

impl Batch {
    /// Builds a batch from the outbox rows that the query in `claim.sql` returned. Returns `None` if there are no rows.
    pub(crate) fn decode(
        rows: &[Row],
        texts: Option<&Texts>,
        claimed_at: ClaimTime,
    ) -> Result<Option<Self>, tokio_postgres::Error> {
        let Some(first) = rows.first() else { return Ok(None) };
        let mut parsed = (None, Ok(v1::JobSpec::default()));
        let mut entries = Vec::with_capacity(rows.len());
        for row in rows {
            let (seq, id, tenant): (i64, Uuid, String) = (row.try_get(0)?, row.try_get(6)?, row.try_get(7)?);
            let job = match texts.map(|texts| texts.get(&seq)) {
                // The row has been deleted since it was claimed.
                Some(None) => continue,
                _ if row.try_get(9)? => Err(Failure::new(
                    OUTCOME_UNKNOWN,
                    "the row was sent 24 hours ago or more without a confirmation, so sending it again could create a second job",
                )),
                Some(Some(Err(failure))) => Err(failure.clone()),
                Some(Some(Ok(text))) => to_job(text, id, &tenant, &mut parsed),
                None => to_job(row, id, &tenant, &mut parsed),
            };
            entries.push(Entry {
                seq,
                id,
                version: row.try_get(10)?,
                tenant,
                job,
            });
        }
        Ok(Some(Self {
            claim: first.try_get(8)?,
            claimed_at,
            entries,
        }))
    }

    /// Returns the batch's outbox rows, grouped by tenant.
    pub(crate) fn by_tenant(&self) -> impl Iterator<Item = &[Entry]> {
        self.entries.chunk_by(|a, b| a.tenant == b.tenant)
    }
}

/// Converts an outbox row's text columns to a job. `parsed` caches the latest options, because consecutive rows often
/// have the same options.
fn to_job<'a>(
    row: &'a Row,
    id: Uuid,
    tenant: &str,
    parsed: &mut (Option<&'a str>, Result<v1::JobSpec, String>),
) -> Result<v1::JobSpec, Failure> {
    let text = |column: usize| {
        let value = row.try_get::<_, Option<&'a str>>(column);
        value.map_err(|_| Failure::new(ENCODING_INVALID, "the row contains text that is not valid UTF-8"))
    };
    let (kind, queue, ordering_key, payload, options) = (text(1)?, text(2)?, text(3)?, text(4)?, text(5)?);
    if options != parsed.0 {
        *parsed = (options, parse_options(options.unwrap_or("{}")));
    }
    let mut job = parsed.1.clone().map_err(|error| Failure::new(OPTIONS_INVALID, error))?;
    if !job.tenant.is_empty() && job.tenant != tenant {
        let message = format!("options.tenant differs from the tenant column, which is {tenant:?}");
        return Err(Failure::new(OPTIONS_INVALID, message));
    }
    job.id = id.to_string();
    kind.unwrap_or_default().clone_into(&mut job.kind);
    if let Some(queue) = queue {
        queue.clone_into(&mut job.queue);
    }
    if let Some(key) = ordering_key {
        key.clone_into(&mut job.ordering_key);
    }
    if let Some(json) = payload {
        job.payload = Some(v1::Payload {
            data: Bytes::copy_from_slice(json.as_bytes()),
            content_type: "application/json".to_owned(),
            ..v1::Payload::default()
        });
    }
    Ok(job)
}

/// Parses an outbox row's `options` column, which holds a job specification in the API's JSON form.
fn parse_options(json: &str) -> Result<v1::JobSpec, String> {
    let descriptor = JOB_SPEC.clone().ok_or("this build has no descriptor for JobSpec")?;
    let mut track = serde_path_to_error::Track::new();
    let mut input = serde_json::Deserializer::from_str(json);
    let parsed = descriptor.deserialize(serde_path_to_error::Deserializer::new(&mut input, &mut track));
    let message: DynamicMessage = parsed.map_err(|error| {
        let path = track.path().to_string();
        let separator = if path == "." { "" } else { "." };
        let (path, error) = (path.trim_matches('.'), error.to_string());
        // Other values are not quoted, because they may be part of the payload.
        let value = error
            .contains("parse duration")
            .then(|| string_at(json, path))
            .flatten();
        let hint = value.map(|value| format!("; expected seconds such as \"300s\", got {value:?}"));
        format!("options{separator}{path}: {error}{}", hint.unwrap_or_default())
    })?;
    message.transcode_to().map_err(|error| format!("options: {error}"))
}

/// Returns the string at a path such as `a.b[0].c` in a JSON document.
fn string_at(json: &str, path: &str) -> Option<String> {
    let document: serde_json::Value = serde_json::from_str(json).ok()?;
    let pointer = format!("/{}", path.replace(['.', '['], "/").replace(']', ""));
    document.pointer(&pointer)?.as_str().map(str::to_owned)
}
