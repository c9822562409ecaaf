//! Converts the objects of the workload to the types of the client library.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use muster_client::{
    Backoff, Batch, ChildJob, Enqueue, Error, Event, JobDefaults, JobId, JobOption, Limit, LimitLevel, LimitSelector,
    Need, NewJob, OnConflict, OrderingPolicy, Priority, PriorityOrder, RateLimit, RawJob, TenantChange, UniqueUntil,
    WaitFor, Workflow, WorkflowCondition,
};
use muster_core::{JobSpec, Occasion, OptionSet, Start, Until};
use muster_sim::history::{Id, digest};
use rand::distr::Alphanumeric;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::PROFILE;

const fn millis(time: u64) -> Duration {
    Duration::from_millis(time)
}

/// Returns the current time in milliseconds since the Unix epoch.
pub(crate) fn now_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.map_or(0, |since| since.as_millis() as u64)
}

/// Converts a client library job id to the type used in a run's recorded history.
pub(crate) fn id(id: JobId) -> Id {
    Id(id.as_uuid().as_u128())
}

/// Converts a client library job id to the state machine's id type, which the workload generator uses.
pub(super) fn core_id(job: JobId) -> muster_core::JobId {
    muster_core::JobId(id(job).0)
}

pub(super) fn job_id(id: muster_core::JobId) -> JobId {
    id.to_string().parse().expect("every job id is a UUID")
}

/// Extends a payload with incompressible text, so that the log grows as it does with real payloads.
pub(super) fn padded(payload: &[u8], bytes: u64) -> Vec<u8> {
    let noise = StdRng::seed_from_u64(digest(payload)).sample_iter(Alphanumeric);
    let bytes = payload.len().max(bytes as usize);
    payload.iter().copied().chain(noise).take(bytes).collect()
}

pub(super) fn raw_job(spec: &JobSpec) -> RawJob {
    let bytes = spec.blob().map_or(PROFILE.payload_bytes, |blob| blob.bytes);
    RawJob::new(&*spec.kind, padded(&spec.payload.data, bytes))
}

/// Converts the options of a generated job, except for its id, to the client library's enqueue options.
pub(super) fn options(spec: &JobSpec) -> Enqueue {
    let own = &*spec.options;
    let mut options = Enqueue::new()
        .queue(&*spec.queue)
        .max_crashes(own.max_crashes)
        .attempt_timeout(millis(own.attempt_timeout))
        .priority(priority(spec.priority))
        .cost(own.limits.cost)
        .slots(own.slots);
    if !spec.unspecified_options().has(OptionSet::MAX_ATTEMPTS) {
        options = options.max_attempts(own.max_attempts);
    }
    if !spec.unspecified_options().has(OptionSet::BACKOFF) {
        options = options.backoff(backoff(&own.backoff));
    }
    if let Start::After(delay) = spec.start {
        options = options.delay(millis(delay));
    } else if spec.available_at > 0 {
        options = options.run_at(UNIX_EPOCH + millis(spec.available_at));
    }
    if own.fail_on_timeout {
        options = options.fail_on_timeout(true);
    }
    if own.expires_in > 0 {
        options = options.expires_in(millis(own.expires_in));
    }
    if let Some(key) = &spec.idempotency_key {
        options = options.idempotency_key(&**key);
    }
    if let Some(ordering) = &spec.ordering {
        let policy = match ordering.policy {
            muster_core::OrderingPolicy::Strict => OrderingPolicy::Strict,
            muster_core::OrderingPolicy::SkipDead => OrderingPolicy::SkipDead,
        };
        options = options.ordered(&*ordering.key, policy);
    }
    for key in &own.limits.keys {
        options = options.limit_key_costing(&*key.key, key.cost);
    }
    for (key, value) in &own.required_labels {
        options = options.required_label(&**key, &**value);
    }
    for (key, value) in &own.preferred_labels {
        options = options.preferred_label(&**key, &**value);
    }
    with_extras(options, spec)
}

fn with_extras(mut options: Enqueue, spec: &JobSpec) -> Enqueue {
    let Some(extras) = &spec.extras else { return options };
    if extras.heartbeat_timeout > 0 {
        options = options.heartbeat_timeout(millis(extras.heartbeat_timeout));
    }
    if extras.deadline > 0 {
        options = options.job_deadline(millis(extras.deadline));
    }
    if let Some(next) = &extras.on_cancel {
        options = options.on_cancel_raw(raw_job(next), self::options(next));
    }
    if let Some(place) = &extras.batch {
        options = options.batch(job_id(place.batch));
    }
    if let Some(wait) = &extras.wait {
        options = options.wait_for(WaitFor::new(&*wait.name, &*wait.key).or_run(millis(wait.timeout)));
    }
    let Some(unique) = &extras.unique else { return options };
    if unique.max_wait > 0 {
        options = options.debounce_max_wait(millis(unique.max_wait));
    }
    let until = match unique.until {
        Until::Finished => UniqueUntil::Finished,
        Until::Started => UniqueUntil::Started,
        Until::For(time) => UniqueUntil::For(millis(time)),
    };
    let on_conflict = match unique.on_conflict {
        muster_core::OnConflict::Reject => OnConflict::Reject,
        muster_core::OnConflict::ReturnExisting => OnConflict::ReturnExisting,
        muster_core::OnConflict::Replace => OnConflict::Replace,
        muster_core::OnConflict::Debounce => OnConflict::Debounce,
        muster_core::OnConflict::Supersede => OnConflict::Supersede,
    };
    options
        .unique(&*unique.key)
        .unique_until(until)
        .on_conflict(on_conflict)
}

/// Converts a generated job to the arguments of a client library enqueue call, including its id and tenant.
pub(super) fn job(spec: &JobSpec) -> (RawJob, Enqueue) {
    (raw_job(spec), options(spec).id(job_id(spec.id)).tenant(&*spec.tenant))
}

/// Converts a generated batch callback or child job to the client library's type.
pub(crate) fn new_job(spec: &JobSpec) -> NewJob {
    NewJob::raw(raw_job(spec), options(spec)).expect("the workload's jobs are valid")
}

/// Converts the generated child job of a step to the client library's type.
pub(crate) fn child_job(spec: &JobSpec) -> ChildJob<Bytes> {
    ChildJob::raw(raw_job(spec), options(spec)).expect("the workload's jobs are valid")
}

pub(super) fn priority(priority: muster_core::Priority) -> Priority {
    Priority::ALL[priority as usize]
}

fn backoff(backoff: &muster_core::Backoff) -> Backoff {
    match *backoff {
        muster_core::Backoff::Fixed { delay } => Backoff::Fixed(millis(delay)),
        muster_core::Backoff::Linear { base, cap } => Backoff::Linear {
            base: millis(base),
            cap: millis(cap),
        },
        muster_core::Backoff::Exponential {
            base,
            cap,
            jitter_percent,
        } => Backoff::Exponential {
            base: millis(base),
            cap: millis(cap),
            jitter_percent: jitter_percent.into(),
        },
        muster_core::Backoff::List { .. } => unreachable!("the workload generates no lists of delays"),
    }
}

pub(super) fn workflow(id: muster_core::JobId, steps: &[JobSpec]) -> Result<Workflow, Error> {
    let mut workflow = Workflow::new("workload").id(job_id(id));
    for (position, spec) in steps.iter().enumerate() {
        workflow = workflow.raw(&format!("step-{position}"), raw_job(spec), options(spec))?;
        for parent in spec.member().iter().flat_map(|member| &member.parents) {
            let name = format!("step-{}", parent.position);
            workflow = match parent.need {
                muster_core::Need::Succeeded => workflow.after(name, Need::Succeeded),
                muster_core::Need::Failed => workflow.after(name, Need::Failed),
                muster_core::Need::Ended => workflow.after(name, Need::Ended),
                // The API derives the dependencies of these steps from their condition.
                muster_core::Need::AnyFailed => workflow.when(WorkflowCondition::AnyFailed),
                muster_core::Need::Finally => workflow.when(WorkflowCondition::Finally),
            };
        }
    }
    Ok(workflow)
}

pub(super) fn batch(new: &muster_core::NewBatch) -> Batch {
    let mut batch = Batch::new(&*new.name).id(job_id(new.id));
    if let Some(parent) = new.parent {
        batch = batch.within(job_id(parent));
    }
    for (occasion, callback) in new.occasions.iter().zip(&new.callbacks) {
        batch = match occasion {
            Occasion::Success => batch.on_success(new_job(callback)),
            Occasion::Complete => batch.on_complete(new_job(callback)),
            Occasion::Failure => batch.on_failure(new_job(callback)),
        };
    }
    batch
}

pub(super) fn event(new: &muster_core::NewEvent) -> Event {
    let mut event = Event::new(&*new.call.kind)
        .id(&*new.id)
        .key(&*new.key)
        .payload(new.call.payload.data.clone(), "text/plain");
    if new.keep_for > 0 {
        event = event.keep_for(millis(new.keep_for));
    }
    new.call
        .metadata
        .iter()
        .fold(event, |event, (key, value)| event.metadata(&**key, &**value))
}

/// Converts a generated change of a queue's or kind's default job options to the client library's types: the defaults
/// to set and the options to clear.
pub(super) fn defaults(command: &muster_core::SetDefaults) -> (JobDefaults, Vec<JobOption>) {
    let mut set = JobDefaults::default();
    (set.max_attempts, set.backoff) = (command.set.max_attempts, command.set.backoff.as_ref().map(backoff));
    let options = [
        (OptionSet::MAX_ATTEMPTS, JobOption::MaxAttempts),
        (OptionSet::BACKOFF, JobOption::Backoff),
    ];
    let cleared = options.into_iter().filter(|(option, _)| command.clear.has(*option));
    (set, cleared.map(|(_, option)| option).collect())
}

/// Converts generated tenant settings to a client library update, except for retention, which is fixed when the tenant
/// is created.
pub(super) fn tenant_change(settings: &muster_core::TenantSettings) -> TenantChange {
    TenantChange {
        weight: Some(settings.weight),
        jobs_max: Some(settings.quota.jobs_max),
        bytes_max: Some(settings.quota.bytes_max),
        enqueue_rate: Some(
            settings
                .quota
                .enqueue_rate
                .map_or(RateLimit::per_second(1_000_000), rate),
        ),
        priority_order: Some(match settings.aging {
            0 => PriorityOrder::Fifo,
            muster_core::AGING_STRICT => PriorityOrder::Strict,
            aging => PriorityOrder::Aging(millis(aging)),
        }),
        guaranteed_slots: Some(settings.guaranteed_slots),
        ..TenantChange::default()
    }
}

fn rate(rate: muster_core::RateLimit) -> RateLimit {
    RateLimit {
        count: rate.count,
        period: millis(rate.period),
        burst: rate.burst,
    }
}

pub(super) fn selector(selector: &muster_core::LimitSelector) -> LimitSelector {
    let (tenants, names) = (&*selector.tenants, &*selector.names);
    let (level, tenants, names) = match selector.level {
        muster_core::LimitLevel::Cluster => (LimitLevel::Cluster, "", ""),
        muster_core::LimitLevel::Tenant => (LimitLevel::Tenant, tenants, ""),
        muster_core::LimitLevel::Queue => (LimitLevel::Queue, tenants, names),
        muster_core::LimitLevel::Kind => (LimitLevel::Kind, tenants, names),
        muster_core::LimitLevel::Key => (LimitLevel::Key, tenants, names),
    };
    LimitSelector::new(level, names).of_tenants(tenants)
}

pub(super) async fn set_limit(client: &muster_client::Client, rule: &muster_core::LimitRule) -> Result<(), Error> {
    let mut limit = Limit::new(selector(&rule.selector)).concurrency(rule.concurrency);
    limit.rate = rule.rate.map(rate);
    if rule.selector.shared {
        client.set_shared_limit(&limit).await.map(drop)
    } else {
        client.set_limit(&limit).await.map(drop)
    }
}
