//! Validates new jobs.

use muster_core::ranges::{BACKOFF_DELAYS, DEADLINE, JITTER_PERCENT, LEASE_FOR};
use muster_core::{
    Backoff, Encoding, Entrance, EventWait, JobExtras, JobId, JobLimits, JobOptions, JobSpec, JobState, LIMIT_KEYS_MAX,
    LimitKey, LogIndex, Millis, Name, OrderingKey, OrderingPolicy, Origin, Payload, Priority, Start, TAGS, TAGS_MAX,
    Timestamp,
};
use muster_proto::v1;

use super::{defaults, field, limit, unique, value};
use crate::bounds::{
    CONTENT_TYPE_BYTES_MAX, DURATION_MAX, EVENT_KEY_BYTES_MAX, IDEMPOTENCY_KEY_BYTES_MAX, METADATA_BYTES_MAX,
    METADATA_PAIRS_MAX, ORDERING_KEY_BYTES_MAX, SPAN_MAX,
};
use crate::errors::Reason;
use crate::errors::Violation;
use crate::ids::IdGenerator;
use crate::validate::large_payload::LargePayloadPolicy;

/// The state shared by the jobs of one call during validation. It caches the last queue and kind, because the jobs of a
/// call usually share them, so that each name is allocated once.
pub(crate) struct Context {
    tenant: Name,
    payload_bytes_max: u32,
    /// How payloads above `payload_bytes_max` are handled.
    pub(crate) large: LargePayloadPolicy,
    /// The timestamp for generated ids.
    pub(crate) now: Timestamp,
    /// The log index that this node had applied before it searched the history for duplicates. It is recorded in each
    /// validated job as `history_searched`.
    pub(crate) applied: LogIndex,
    /// The caller's name, which is recorded in the jobs.
    pub(crate) enqueued_by: Option<Name>,
    queue: Name,
    kind: Name,
    content_type: Name,
    ids: IdGenerator,
}

impl Context {
    /// Creates a context for jobs that are enqueued at `now`. Call [`Self::use_tenant`] to set their tenant.
    pub(crate) fn new(now: Timestamp, applied: LogIndex) -> Self {
        let empty = Name::from("");
        Self {
            tenant: empty.clone(),
            payload_bytes_max: 0,
            large: LargePayloadPolicy::default(),
            now,
            applied,
            enqueued_by: None,
            queue: empty.clone(),
            kind: empty.clone(),
            content_type: empty,
            ids: IdGenerator::new(),
        }
    }

    /// Sets the tenant and the payload size limit for the following jobs.
    pub(crate) fn use_tenant(&mut self, tenant: &Name, payload_bytes_max: u32) {
        self.tenant.clone_from(tenant);
        self.payload_bytes_max = payload_bytes_max;
    }
}

/// Validates one job from a request, and converts it to the state machine's `JobSpec`. Field names in errors are
/// relative to the job.
pub(crate) fn job_spec(mut job: v1::JobSpec, context: &mut Context) -> Result<JobSpec, Violation> {
    let (on_cancel, on_failure) = (job.on_cancel.take(), job.on_failure.take());
    let mut spec = plain_spec(job, context)?;
    if let Some(hook) = on_cancel {
        let allowed = "no value, because the job is enqueued by the cancellation";
        let mut hook = hook_spec(*hook, allowed, context).map_err(|violation| violation.within("on_cancel"))?;
        hook.follow_cancel_of(spec.id);
        spec.extras.get_or_insert_default().on_cancel = Some(Box::new(hook));
    }
    if let Some(hook) = on_failure {
        let allowed = "no value, because the job is enqueued by the failure";
        let hook = hook_spec(*hook, allowed, context).map_err(|violation| violation.within("on_failure"))?;
        spec.extras.get_or_insert_default().on_failure = Some(Box::new(without_identity(hook)));
    }
    Ok(spec)
}

/// Validates a job template, from which the cluster creates jobs later. The result is deterministic, so a retry of the
/// call yields the same template.
pub(crate) fn template(job: v1::JobSpec, context: &mut Context) -> Result<JobSpec, Violation> {
    let given = [
        ("id", !job.id.is_empty()),
        ("tenant", !job.tenant.is_empty() && *job.tenant != *context.tenant),
    ];
    field::absent(&given, "no value, because it is assigned when the job is created")?;
    let spec = job_spec(job, context)?;
    spec.check_template()?;
    Ok(without_identity(spec))
}

/// Removes the generated values from a job that gets them when the cluster creates it.
fn without_identity(spec: JobSpec) -> JobSpec {
    JobSpec {
        id: JobId(0),
        seed: 0,
        history_searched: 0,
        ..spec
    }
}

/// Validates an `on_cancel` or `on_failure` job. `allowed` is the explanation for the fields that it cannot have.
fn hook_spec(job: v1::JobSpec, allowed: &str, context: &mut Context) -> Result<JobSpec, Violation> {
    let given = [
        ("id", !job.id.is_empty()),
        ("idempotency_key", !job.idempotency_key.is_empty()),
        ("run_at", job.run_at.is_some()),
        ("on_cancel", job.on_cancel.is_some()),
        ("on_failure", job.on_failure.is_some()),
        ("unique", job.unique.is_some()),
        ("batch", !job.batch.is_empty()),
        ("wait_for", job.wait_for.is_some()),
        ("tenant", !job.tenant.is_empty() && *job.tenant != *context.tenant),
    ];
    field::absent(&given, allowed)?;
    // This job is stored in the log with its parent, so it cannot have a large payload.
    let large = std::mem::take(&mut context.large);
    let spec = plain_spec(job, context);
    context.large = large;
    let mut spec = spec?;
    spec.origin = Origin::Cancel;
    Ok(spec)
}

fn plain_spec(job: v1::JobSpec, context: &mut Context) -> Result<JobSpec, Violation> {
    let named = defaults::explicit_options(&job);
    let id = match job.id.as_str() {
        "" => context.ids.job_id(context.now),
        given => field::job_id("id", given)?,
    };
    let queue = cached_name(
        "queue",
        if job.queue.is_empty() { "default" } else { &job.queue },
        &mut context.queue,
    )?;
    if job.kind.is_empty() {
        return Err(field::required("kind", "the name of the job's handler"));
    }
    let kind = cached_name("kind", &job.kind, &mut context.kind)?;
    let options = JobOptions {
        max_attempts: field::or_default_if_zero(job.max_attempts, 20),
        max_crashes: field::or_default_if_zero(job.max_crashes, 3),
        backoff: backoff(job.backoff)?,
        attempt_timeout: field::span("attempt_timeout", job.attempt_timeout.as_ref(), 1, SPAN_MAX, 600_000)?,
        expires_in: field::span("expires_in", job.expires_in.as_ref(), 1, DURATION_MAX, 0)?,
        required_labels: field::labels("required_labels", job.required_labels)?,
        limits: JobLimits {
            cost: field::or_default_if_zero(job.cost, 1),
            keys: limit_keys(&job.limit_keys)?,
        },
        preferred_labels: field::labels("preferred_labels", job.preferred_labels)?,
        slots: field::or_default_if_zero(job.slots, 1),
        enqueued_by: context.enqueued_by.clone(),
        fail_on_timeout: job.fail_on_timeout == Some(true),
    };
    options.check()?;
    let unique = unique::unique(job.unique)?;
    // A large payload is stored under its own job's id, so it cannot replace the payload of another job.
    let large = match &unique {
        Some(unique) if unique.on_conflict.changes_holder() => LargePayloadPolicy::Refused,
        _ => context.large,
    };
    let start = start(job.run_at.as_ref(), job.delay.as_ref())?;
    unique::check_max_wait(unique.as_ref(), start)?;
    let extras = JobExtras {
        unique,
        heartbeat_timeout: field::span(
            "heartbeat_timeout",
            job.heartbeat_timeout.as_ref(),
            *LEASE_FOR.start(),
            *LEASE_FOR.end(),
            0,
        )?,
        deadline: field::span("deadline", job.deadline.as_ref(), *DEADLINE.start(), *DEADLINE.end(), 0)?,
        wait: job.wait_for.map(|wait| event_wait(*wait)).transpose()?.map(Box::new),
        ..JobExtras::default()
    };
    check_deadline(extras.deadline, start)?;
    let mut spec = JobSpec {
        id,
        tenant: context.tenant.clone(),
        queue,
        kind,
        schema_version: job.schema_version.max(1),
        payload: payload(job.payload, large, context)?,
        priority: priority(job.priority)?,
        available_at: 0,
        idempotency_key: idempotency_key(&job.idempotency_key)?,
        options: options.into(),
        ordering: ordering(&job.ordering_key, job.ordering_policy)?,
        metadata: metadata(job.metadata, &job.tags)?,
        seed: match job.nonce {
            0 => context.ids.seed(),
            given => given,
        },
        origin: Origin::Api,
        history_searched: context.applied,
        start,
        extras: (extras != JobExtras::default()).then(|| Box::new(extras)),
    };
    spec.mark_explicit_options(named);
    if let Some(batch) = field::optional_id("batch", &job.batch)? {
        spec.put_in_batch(batch, Entrance::Outside);
    }
    Ok(spec)
}

fn event_wait(wait: v1::EventWait) -> Result<EventWait, Violation> {
    if wait.run_on_timeout && wait.timeout.is_none() {
        return Err(field::required(
            "wait_for.timeout",
            "a duration, because run_on_timeout is set",
        ));
    }
    Ok(EventWait {
        name: field::name("wait_for.name", &wait.name)?,
        key: field::text("wait_for.key", &wait.key, EVENT_KEY_BYTES_MAX)?,
        timeout: field::span("wait_for.timeout", wait.timeout.as_ref(), 1, DURATION_MAX, 0)?,
        run_on_timeout: wait.run_on_timeout,
        only_new: wait.only_new,
        ..EventWait::default()
    })
}

/// Validates and converts the list of job states in a filter.
pub(crate) fn states(numbers: &[i32]) -> Result<Vec<JobState>, Violation> {
    // A longer list could only contain duplicates.
    field::count("states", numbers.len(), 16)?;
    numbers.iter().map(|number| state(*number)).collect()
}

fn state(number: i32) -> Result<JobState, Violation> {
    match v1::JobState::try_from(number) {
        Ok(v1::JobState::Scheduled) => Ok(JobState::Scheduled),
        Ok(v1::JobState::Blocked) => Ok(JobState::Blocked),
        Ok(v1::JobState::Available) => Ok(JobState::Available),
        Ok(v1::JobState::Running) => Ok(JobState::Running),
        Ok(v1::JobState::Retrying) => Ok(JobState::Retrying),
        Ok(v1::JobState::Succeeded) => Ok(JobState::Succeeded),
        Ok(v1::JobState::Dead) => Ok(JobState::Dead),
        Ok(v1::JobState::Cancelled) => Ok(JobState::Cancelled),
        Ok(v1::JobState::Expired) => Ok(JobState::Expired),
        Ok(v1::JobState::Unspecified) | Err(_) => Err(Violation::new(
            Reason::EnumInvalid,
            "states",
            number.to_string(),
            "1 (scheduled) to 9 (expired)",
        )),
    }
}

fn cached_name(path: &str, value: &str, last: &mut Name) -> Result<Name, Violation> {
    if **last != *value {
        *last = field::name(path, value)?;
    }
    Ok(last.clone())
}

pub(super) fn payload(
    payload: Option<v1::Payload>,
    large: LargePayloadPolicy,
    context: &mut Context,
) -> Result<Payload, Violation> {
    let mut payload = payload.unwrap_or_default();
    if let Some(json) = payload.json.take() {
        if !payload.data.is_empty() {
            let allowed = "no value when data is set";
            return Err(Violation::new(
                Reason::FieldsExclusive,
                "payload.json",
                "given",
                allowed,
            ));
        }
        payload.data = value::json(json).to_string().into();
        if payload.content_type.is_empty() {
            "application/json".clone_into(&mut payload.content_type);
        }
    }
    let most = context.payload_bytes_max;
    let is_large = payload.data.len() > most as usize;
    if is_large && !matches!(large, LargePayloadPolicy::Stored(most) if payload.data.len() <= most) {
        return Err(Violation::new(
            Reason::PayloadTooLarge,
            "payload.data",
            format!("{} bytes long", payload.data.len()),
            format!(
                "at most {most} bytes, the payload_bytes_max of tenant {:?}{}",
                context.tenant,
                large.advice()
            ),
        ));
    }
    field::within_bytes(
        "payload.content_type",
        payload.content_type.len(),
        CONTENT_TYPE_BYTES_MAX,
    )?;
    if *context.content_type != *payload.content_type {
        context.content_type = Name::from(payload.content_type);
    }
    let encoding = match v1::Encoding::try_from(payload.encoding) {
        Ok(v1::Encoding::Unspecified) => Encoding::Identity,
        Ok(v1::Encoding::Zstd) => Encoding::Zstd,
        Err(_) => {
            let given = payload.encoding.to_string();
            return Err(Violation::new(
                Reason::EnumInvalid,
                "payload.encoding",
                given,
                "0 (uncompressed) or 1 (zstd)",
            ));
        }
    };
    // Copy a small payload, because a slice would keep the whole frame in memory for the lifetime of the job.
    Ok(Payload {
        data: if is_large {
            payload.data
        } else {
            bytes::Bytes::copy_from_slice(&payload.data)
        },
        content_type: context.content_type.clone(),
        encoding,
        digest: payload.digest,
    })
}

/// Validates a priority. 0 means the default.
pub(crate) fn priority(number: i32) -> Result<Priority, Violation> {
    match v1::Priority::try_from(number) {
        Ok(v1::Priority::Unspecified | v1::Priority::Normal) => Ok(Priority::Normal),
        Ok(v1::Priority::Critical) => Ok(Priority::Critical),
        Ok(v1::Priority::High) => Ok(Priority::High),
        Ok(v1::Priority::Low) => Ok(Priority::Low),
        Ok(v1::Priority::Bulk) => Ok(Priority::Bulk),
        Err(_) => Err(Violation::new(
            Reason::EnumInvalid,
            "priority",
            number.to_string(),
            "1 (critical) to 5 (bulk)",
        )),
    }
}

fn start(run_at: Option<&prost_types::Timestamp>, delay: Option<&prost_types::Duration>) -> Result<Start, Violation> {
    match (run_at, delay) {
        (Some(_), Some(_)) => Err(Violation::new(
            Reason::FieldsExclusive,
            "delay",
            "set together with run_at",
            "only one of the two",
        )),
        (Some(run_at), None) => Ok(Start::At(field::instant("run_at", run_at)?)),
        (None, Some(_)) => Ok(Start::After(field::span("delay", delay, 0, DURATION_MAX, 0)?)),
        (None, None) => Ok(Start::Available),
    }
}

/// Rejects a job whose deadline passes during its delay, because it would never run.
///
/// An absolute `run_at` is checked by the state machine instead. This node's clock may lag, and clients take a
/// validation error as proof that no earlier attempt of the call succeeded.
fn check_deadline(deadline: Millis, start: Start) -> Result<(), Violation> {
    let Start::After(wait) = start else { return Ok(()) };
    if deadline == 0 || deadline > wait {
        return Ok(());
    }
    Err(Violation::new(
        Reason::OutOfRange,
        "deadline",
        format!("{deadline} ms"),
        format!("more than the job's initial delay of {wait} ms"),
    ))
}

fn idempotency_key(key: &str) -> Result<Option<Name>, Violation> {
    if key.is_empty() {
        return Ok(None);
    }
    field::text("idempotency_key", key, IDEMPOTENCY_KEY_BYTES_MAX).map(Some)
}

/// Validates limit keys, and sorts them in ascending order.
fn limit_keys(given: &[v1::LimitKey]) -> Result<Vec<LimitKey>, Violation> {
    if given.is_empty() {
        return Ok(Vec::new());
    }
    field::count("limit_keys", given.len(), LIMIT_KEYS_MAX)?;
    let mut keys = Vec::with_capacity(given.len());
    for key in given {
        keys.push(LimitKey {
            key: limit::limit_key("limit_keys.key", &key.key)?,
            cost: field::or_default_if_zero(key.cost, 1),
        });
    }
    keys.sort_unstable();
    if let Some(pair) = keys.windows(2).find(|pair| pair[0].key == pair[1].key) {
        let given = format!("{} twice", field::shown(&pair[0].key));
        return Err(Violation::new(
            Reason::Duplicate,
            "limit_keys.key",
            given,
            "no duplicate keys",
        ));
    }
    Ok(keys)
}

fn ordering(key: &str, policy: i32) -> Result<Option<Box<OrderingKey>>, Violation> {
    let policy = match v1::OrderingPolicy::try_from(policy) {
        Ok(v1::OrderingPolicy::Unspecified | v1::OrderingPolicy::SkipDead) => OrderingPolicy::SkipDead,
        Ok(v1::OrderingPolicy::Strict) => OrderingPolicy::Strict,
        Err(_) => {
            return Err(Violation::new(
                Reason::EnumInvalid,
                "ordering_policy",
                policy.to_string(),
                "1 (skip_dead) or 2 (strict)",
            ));
        }
    };
    match (key, policy) {
        ("", OrderingPolicy::Strict) => Err(field::required(
            "ordering_key",
            "a key, because an ordering policy is set",
        )),
        ("", OrderingPolicy::SkipDead) => Ok(None),
        (key, policy) => Ok(Some(Box::new(OrderingKey {
            key: ordering_key("ordering_key", key)?,
            policy,
        }))),
    }
}

/// Validates a required ordering key.
pub(crate) fn ordering_key(path: &str, key: &str) -> Result<Name, Violation> {
    if key.is_empty() {
        return Err(field::required(path, "an ordering key"));
    }
    field::text(path, key, ORDERING_KEY_BYTES_MAX)
}

pub(super) fn backoff(backoff: Option<v1::Backoff>) -> Result<Backoff, Violation> {
    use v1::backoff::Policy;
    let Some(policy) = backoff.and_then(|backoff| backoff.policy) else {
        return Ok(Backoff::default());
    };
    Ok(match policy {
        Policy::Fixed(fixed) => Backoff::Fixed {
            delay: field::span("backoff.fixed.delay", fixed.delay.as_ref(), 0, SPAN_MAX, 0)?,
        },
        Policy::Linear(linear) => {
            let fields = ["backoff.linear.base", "backoff.linear.cap"];
            let (base, cap) = growth(fields, linear.base.as_ref(), linear.cap.as_ref())?;
            Backoff::Linear { base, cap }
        }
        Policy::Exponential(exponential) => {
            let fields = ["backoff.exponential.base", "backoff.exponential.cap"];
            let (base, cap) = growth(fields, exponential.base.as_ref(), exponential.cap.as_ref())?;
            Backoff::Exponential {
                base,
                cap,
                jitter_percent: jitter(exponential.jitter_percent)?,
            }
        }
        Policy::List(list) => {
            const FIELD: &str = "backoff.list.delays";
            if list.delays.is_empty() {
                return Err(field::required(FIELD, "at least one delay"));
            }
            field::count(FIELD, list.delays.len(), *BACKOFF_DELAYS.end())?;
            let delays = list
                .delays
                .iter()
                .map(|delay| field::span(FIELD, Some(delay), 0, SPAN_MAX, 0));
            Backoff::List {
                delays: delays.collect::<Result<_, _>>()?,
            }
        }
    })
}

/// Validates the base and cap of a backoff. The cap must be at least the base, and an omitted value is adjusted to fit
/// the given one.
fn growth(
    [base_field, cap_field]: [&str; 2],
    base: Option<&prost_types::Duration>,
    cap: Option<&prost_types::Duration>,
) -> Result<(Millis, Millis), Violation> {
    const BASE: Millis = 2_000;
    const CAP: Millis = 3_600_000;
    let longest = field::span(cap_field, cap, 0, SPAN_MAX, SPAN_MAX)?;
    let base = field::span(base_field, base, 0, SPAN_MAX, BASE.min(longest))?;
    let cap = field::span(cap_field, cap, base, SPAN_MAX, CAP.max(base))?;
    Ok((base, cap))
}

fn jitter(percent: Option<u32>) -> Result<u8, Violation> {
    let percent = percent.unwrap_or(20);
    u8::try_from(percent)
        .ok()
        .filter(|percent| JITTER_PERCENT.contains(percent))
        .ok_or_else(|| {
            Violation::new(
                Reason::OutOfRange,
                "backoff.exponential.jitter_percent",
                percent.to_string(),
                format!("{} to {}", JITTER_PERCENT.start(), JITTER_PERCENT.end()),
            )
        })
}

fn metadata(
    mut map: std::collections::HashMap<String, String>,
    tags: &[String],
) -> Result<Vec<(Name, Name)>, Violation> {
    if !tags.is_empty() {
        add_tags(map.entry(TAGS.to_owned()).or_default(), tags)?;
    }
    field::count("metadata", map.len(), METADATA_PAIRS_MAX)?;
    let bytes = map.iter().map(|(key, value)| key.len() + value.len()).sum();
    field::within_bytes("metadata", bytes, METADATA_BYTES_MAX)?;
    let mut pairs: Vec<_> = map
        .into_iter()
        .map(|(key, value)| (Name::from(key), Name::from(value)))
        .collect();
    pairs.sort_unstable();
    Ok(pairs)
}

/// Appends a job's tags to `all`, the comma-separated metadata entry in which workers and older versions expect them.
fn add_tags(all: &mut String, tags: &[String]) -> Result<(), Violation> {
    for tag in tags.iter().map(|tag| tag.trim()) {
        if tag.is_empty() || tag.contains(',') {
            let allowed = "strings without commas";
            return Err(Violation::new(Reason::NameInvalid, "tags", field::shown(tag), allowed));
        }
        if all.split(',').any(|known| known.trim() == tag) {
            continue;
        }
        if !all.is_empty() {
            all.push(',');
        }
        all.push_str(tag);
    }
    field::count("tags", all.split(',').count(), TAGS_MAX)
}

#[cfg(test)]
#[path = "job_tests.rs"]
mod tests;
