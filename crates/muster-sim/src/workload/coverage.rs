//! Counts how often each feature of the workload took effect. A call that is rejected or changes nothing does not count.

use std::collections::{BTreeMap, HashMap};

use crate::facts::{Facts, Fast};
use crate::history::{
    AcceptedJob, Backoff, BatchEffect, Effect, How, Id, JobState, Need, OnConflict, Origin, RolloutChange, StepRecord,
    StepState, StepType,
};

/// The number of times that each product feature, by name, took effect in a test run.
pub type Coverage = BTreeMap<&'static str, u64>;

/// A predicate that is true if an effect of a log entry shows that a feature was exercised.
type Caused = fn(&Effect) -> bool;
/// A predicate that is true if a job uses a feature whose test coverage is counted.
type Uses = fn(&AcceptedJob) -> bool;

/// A predicate that is true if a new or changed step shows that a feature was exercised.
type Shows = fn(&StepRecord) -> bool;

/// The features whose test coverage is counted from the effects of log entries, each with a predicate that recognises
/// its effect.
const EFFECTS: &[(&str, Caused)] = &[
    (
        "batch callback",
        |it| matches!(it, Effect::Batch(_, what) if matches!(**what, BatchEffect::CalledBack(..))),
    ),
    (
        "batch cancellation",
        |it| matches!(it, Effect::Batch(_, what) if **what == BatchEffect::Cancelled),
    ),
    (
        "checkpoint",
        |it| matches!(it, Effect::Given(given) if given.checkpoint != 0),
    ),
    ("debug mode", |it| matches!(it, Effect::Debugged { .. })),
    (
        "duplicate event",
        |it| matches!(it, Effect::Published(event) if event.jobs.is_none()),
    ),
    (
        "duplicate signal",
        |it| matches!(it, Effect::Signalled(signal) if signal.existed),
    ),
    ("gather", |it| matches!(it, Effect::JobSuspended { count: 2.., .. })),
    (
        "race",
        |it| matches!(it, Effect::JobSuspended { steps, count: 1, .. } if steps.len() > 1),
    ),
    ("history quota", |it| {
        matches!(it, Effect::HistoryQuota { bytes_max: 1.., .. })
    }),
    ("kind pause", |it| matches!(it, Effect::KindPaused { paused: true, .. })),
    ("limit change", |it| matches!(it, Effect::LimitGone(_))),
    ("ordering key release", |it| matches!(it, Effect::Released { .. })),
    ("priority change", |it| matches!(it, Effect::Prioritised { .. })),
    ("purge", |it| matches!(it, Effect::Purged(_))),
    ("queue pause", |it| matches!(it, Effect::Paused { paused: true, .. })),
    ("rejected child job", |it| matches!(it, Effect::ChildrenRejected { .. })),
    ("replaced payload", |it| matches!(it, Effect::Replaced { .. })),
    ("rollout", |it| {
        matches!(it, Effect::Rollout(_, RolloutChange::Started(_)))
    }),
    ("rollout change", |it| {
        matches!(it, Effect::Rollout(_, RolloutChange::Changed))
    }),
    ("rollout deletion", |it| {
        matches!(it, Effect::Rollout(_, RolloutChange::Deleted))
    }),
    ("rollout failure", |it| {
        matches!(it, Effect::Rollout(_, RolloutChange::Failed))
    }),
    ("rollout promotion", |it| {
        matches!(it, Effect::Rollout(_, RolloutChange::Promoted))
    }),
    ("rollout rollback", |it| {
        matches!(it, Effect::Rollout(_, RolloutChange::RolledBack))
    }),
    ("rollout wait", |it| {
        matches!(it, Effect::Unserved { canary_only: None, .. })
    }),
    ("resumed lease", |it| matches!(it, Effect::LeaseMoved { .. })),
    ("run-now", |it| matches!(it, Effect::RanNow { .. })),
    ("step", |it| matches!(it, Effect::StepKept { .. })),
    ("isolated suspect", |it| matches!(it, Effect::Isolated { .. })),
    ("confirmed start", |it| matches!(it, Effect::StartConfirmed { .. })),
    (
        "shared limit",
        |it| matches!(it, Effect::Limit(rule) if rule.selector.shared),
    ),
    ("tenant suspension", |it| {
        matches!(it, Effect::Suspended { suspended: true, .. })
    }),
    ("throttling", |it| matches!(it, Effect::Throttled { .. })),
    ("timeout", |it| matches!(it, Effect::Revoked { why: How::TimedOut, .. })),
    ("worker drain", |it| matches!(it, Effect::WorkerDrained { .. })),
];

/// The features whose test coverage is counted each time that a job that uses them starts, each with a predicate that
/// recognises such a job.
const STARTS: &[(&str, Uses)] = &[
    ("any-failed step", |job| job.condition() == Some(Need::AnyFailed)),
    ("batch retry", |job| job.extras.retry != 0 && job.batch.is_some()),
    ("child job", |job| {
        job.origin == Origin::Parent && job.extras.parent_step.is_none()
    }),
    ("detached child", |job| {
        job.extras.parent_step.as_ref().is_some_and(|parent| parent.detached)
    }),
    ("inherited wait", |job| {
        job.extras.steps.iter().any(|step| step.source != StepType::Function)
    }),
    ("defaults", |job| {
        job.extras.uses_defaults && job.backoff != Backoff::default()
    }),
    ("delay", |job| job.state == JobState::Scheduled),
    ("event rule", |job| job.origin == Origin::Event),
    ("event wait", |job| job.wait.is_some()),
    ("finally step", |job| job.condition() == Some(Need::Finally)),
    ("group redrive", |job| {
        job.extras.retry != 0 && job.redrives.is_some() && job.batch.is_none() && job.member.is_none()
    }),
    ("large payload", |job| job.extras.large_payload),
    ("limit key", |job| !job.claims.limit_keys.is_empty()),
    ("on_cancel", |job| job.origin == Origin::Cancel),
    ("ordered bulk replay", |job| {
        job.extras.retry != 0 && job.origin == Origin::Replay && job.claims.ordering_key.is_some()
    }),
    ("ordered bulk retry", |job| {
        job.extras.retry != 0 && job.origin != Origin::Replay && job.claims.ordering_key.is_some()
    }),
    ("redrive", |job| job.redrives.is_some() && job.extras.retry == 0),
    ("replay", |job| job.origin == Origin::Replay && job.extras.retry == 0),
    ("required label", |job| !job.required_labels.is_empty()),
    ("schedule", |job| job.origin == Origin::Schedule),
    ("several slots", |job| job.slots > 1),
    ("workflow dependency", |job| {
        job.member.as_ref().is_some_and(|step| !step.parents.is_empty())
    }),
    ("workflow retry", |job| job.extras.retry != 0 && job.member.is_some()),
];

/// The features of durable functions whose test coverage is counted from the changes to steps.
const STEPS: &[(&str, Shows)] = &[
    ("child result", |step| {
        matches!(step.source, StepType::Child { .. }) && step.state == StepState::Succeeded
    }),
    ("child failure", |step| {
        matches!(step.source, StepType::Child { .. }) && step.state == StepState::Failed
    }),
    ("event step", |step| {
        matches!(step.source, StepType::Event(_)) && step.message.is_some()
    }),
    ("recorded error", |step| {
        step.source == StepType::Function && step.state == StepState::Failed
    }),
    ("signal for a wait", |step| {
        step.source == StepType::Signal && step.message.is_some() && step.until != 0
    }),
    ("timer", |step| {
        step.source == StepType::Timer && step.state == StepState::Succeeded
    }),
    ("wait timeout", |step| step.state == StepState::TimedOut),
];

/// Counts how often each feature took effect in the log of a test run. Features that never took effect have the
/// count 0.
pub fn coverage(facts: &Facts) -> Coverage {
    let names = EFFECTS
        .iter()
        .map(|(name, _)| *name)
        .chain(STARTS.iter().map(|(name, _)| *name))
        .chain(STEPS.iter().map(|(name, _)| *name));
    let mut counts: Coverage = names
        .chain(["deadline", "debounce", "expiry"])
        .map(|name| (name, 0))
        .collect();
    let mut count = |name, happened: bool| *counts.entry(name).or_default() += u64::from(happened);
    let mut jobs: HashMap<Id, &AcceptedJob, Fast> = HashMap::default();
    let with_deadline = facts.with_deadline();
    for entry in facts.entries.values() {
        for effect in &entry.effects {
            for (name, caused) in EFFECTS {
                count(*name, caused(effect));
            }
            match effect {
                Effect::Accepted(job) => {
                    jobs.insert(job.job, job);
                }
                Effect::StepChanged { step, .. } => {
                    for (name, shows) in STEPS {
                        count(*name, shows(step));
                    }
                }
                Effect::Granted { job, .. } => {
                    for (name, uses) in STARTS {
                        count(*name, jobs.get(job).is_some_and(|job| uses(job)));
                    }
                }
                Effect::Ended {
                    job,
                    state: JobState::Expired,
                    ..
                } => {
                    count(
                        "deadline",
                        jobs.get(job).is_some_and(|job| job.expires_in == 0) && with_deadline.contains(job),
                    );
                    count("expiry", !with_deadline.contains(job));
                }
                Effect::Replaced { job, due, .. } => {
                    let unique = jobs.get(job).and_then(|job| job.claims.unique.as_ref());
                    let debounces = unique.is_some_and(|unique| unique.on_conflict == OnConflict::Debounce);
                    count("debounce", debounces && *due > entry.now);
                }
                _ => {}
            }
        }
    }
    counts
}
