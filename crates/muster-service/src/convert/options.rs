//! Converts a job's options to protobuf.

use muster_core::{Backoff, JobDefaults, JobSpec, OnConflict, OptionSet, Start, Unique, Until};
use muster_proto::v1;

use crate::convert::jobs::on_cancel;
use crate::convert::{self, TimeOfDay, millis, pairs, priority, timestamp};

/// Converts the specification of a job that has not been enqueued yet, in a form that can be submitted again.
pub(crate) fn spec(spec: &JobSpec, with_payload: bool) -> v1::JobSpec {
    let options = &spec.options;
    // Omit the options that are left to defaults. If the job were submitted again, they would count as explicitly set.
    let open = spec.unspecified_options();
    let if_explicit = |option: OptionSet, value: u32| if open.has(option) { 0 } else { value };
    v1::JobSpec {
        queue: spec.queue.to_string(),
        kind: spec.kind.to_string(),
        schema_version: spec.schema_version,
        payload: with_payload.then(|| convert::payload(&spec.payload)),
        priority: if open.has(OptionSet::PRIORITY) {
            0
        } else {
            priority(spec.priority)
        },
        delay: match spec.start {
            Start::After(delay) => Some(millis(delay)),
            Start::Available | Start::At(_) => None,
        },
        max_attempts: if_explicit(OptionSet::MAX_ATTEMPTS, options.max_attempts),
        max_crashes: if_explicit(OptionSet::MAX_CRASHES, options.max_crashes),
        backoff: (!open.has(OptionSet::BACKOFF)).then(|| backoff(&options.backoff)),
        attempt_timeout: (!open.has(OptionSet::ATTEMPT_TIMEOUT)).then(|| millis(options.attempt_timeout)),
        fail_on_timeout: (!open.has(OptionSet::FAIL_ON_TIMEOUT)).then_some(options.fail_on_timeout),
        expires_in: (options.expires_in != 0).then(|| millis(options.expires_in)),
        required_labels: pairs(&options.required_labels),
        preferred_labels: pairs(&options.preferred_labels),
        metadata: pairs(&spec.metadata),
        limit_keys: limit_keys(spec),
        cost: options.limits.cost,
        ordering_key: convert::ordering_key(spec),
        ordering_policy: convert::ordering_policy(spec),
        slots: if_explicit(OptionSet::SLOTS, options.slots),
        unique: spec.unique().map(|given| {
            let mut converted = unique(given);
            if open.has(OptionSet::UNIQUE_UNTIL) {
                converted.until = 0;
            }
            if open.has(OptionSet::ON_CONFLICT) {
                converted.on_conflict = 0;
            }
            converted
        }),
        heartbeat_timeout: convert::some_millis(spec.heartbeat_timeout()),
        deadline: convert::some_millis(spec.deadline()),
        on_cancel: on_cancel(spec).map(|next| Box::new(self::spec(next, with_payload))),
        on_failure: spec.on_failure().map(|hook| Box::new(self::spec(hook, with_payload))),
        ..v1::JobSpec::default()
    }
}

/// Converts the job's limit keys and their costs.
pub(crate) fn limit_keys(spec: &JobSpec) -> Vec<v1::LimitKey> {
    let keys = spec.options.limits.keys.iter().map(|key| v1::LimitKey {
        key: key.key.to_string(),
        cost: key.cost,
    });
    keys.collect()
}

pub(crate) fn backoff(backoff: &Backoff) -> v1::Backoff {
    use v1::backoff::Policy;
    let policy = match *backoff {
        Backoff::Fixed { delay } => Policy::Fixed(v1::FixedBackoff {
            delay: Some(millis(delay)),
        }),
        Backoff::Linear { base, cap } => Policy::Linear(v1::LinearBackoff {
            base: Some(millis(base)),
            cap: Some(millis(cap)),
        }),
        Backoff::Exponential {
            base,
            cap,
            jitter_percent,
        } => Policy::Exponential(v1::ExponentialBackoff {
            base: Some(millis(base)),
            cap: Some(millis(cap)),
            jitter_percent: Some(jitter_percent.into()),
        }),
        Backoff::List { ref delays } => Policy::List(v1::ListBackoff {
            delays: delays.iter().copied().map(millis).collect(),
        }),
    };
    v1::Backoff { policy: Some(policy) }
}

/// Converts a job's unique key and conflict policy.
pub(crate) fn unique(unique: &Unique) -> v1::Unique {
    let (until, hold_for) = until(unique.until);
    v1::Unique {
        key: unique.key.to_string(),
        until: until.into(),
        hold_for,
        on_conflict: on_conflict(unique.on_conflict).into(),
        max_wait: super::some_millis(unique.max_wait),
    }
}

fn until(until: Until) -> (v1::UniqueUntil, Option<prost_types::Duration>) {
    match until {
        Until::Finished => (v1::UniqueUntil::Finished, None),
        Until::Started => (v1::UniqueUntil::Started, None),
        Until::For(time) => (v1::UniqueUntil::Unspecified, Some(millis(time))),
    }
}

/// Converts the job defaults of a queue or kind. Returns `None` if no default is set.
pub(crate) fn defaults(defaults: &JobDefaults) -> Option<v1::JobDefaults> {
    if *defaults == JobDefaults::default() {
        return None;
    }
    let (unique_until, unique_hold_for) = defaults.unique_until.map_or_default(until);
    Some(v1::JobDefaults {
        max_attempts: defaults.max_attempts.unwrap_or_default(),
        max_crashes: defaults.max_crashes.unwrap_or_default(),
        backoff: defaults.backoff.as_ref().map(backoff),
        attempt_timeout: defaults.attempt_timeout.map(millis),
        expires_in: defaults.expires_in.map(millis),
        heartbeat_timeout: defaults.heartbeat_timeout.map(millis),
        deadline: defaults.deadline.map(millis),
        priority: defaults.priority.map_or_default(priority),
        slots: defaults.slots.unwrap_or_default(),
        required_labels: pairs(&defaults.required_labels),
        preferred_labels: pairs(&defaults.preferred_labels),
        unique_until: unique_until.into(),
        unique_hold_for,
        on_conflict: defaults.on_conflict.map_or_default(on_conflict).into(),
        retain_steps: defaults.retain_steps == Some(true),
        fail_on_timeout: defaults.fail_on_timeout,
    })
}

fn on_conflict(policy: OnConflict) -> v1::OnConflict {
    match policy {
        OnConflict::Reject => v1::OnConflict::Reject,
        OnConflict::ReturnExisting => v1::OnConflict::ReturnExisting,
        OnConflict::Replace => v1::OnConflict::Replace,
        OnConflict::Debounce => v1::OnConflict::Debounce,
        OnConflict::Supersede => v1::OnConflict::Supersede,
    }
}

/// Returns the job's scheduled start time, if the caller specified a time or a delay.
pub(crate) fn run_at(spec: &JobSpec, time: TimeOfDay) -> Option<prost_types::Timestamp> {
    match spec.start {
        Start::Available => None,
        Start::After(_) => time.of(spec.available_at),
        Start::At(at) => timestamp(at),
    }
}
