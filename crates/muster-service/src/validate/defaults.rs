//! Validates the defaults of queues and kinds, and determines which options a job sets explicitly.

use muster_core::{JobDefaults, OptionSet};
use muster_proto::v1;

use super::{field, job, unique};
use crate::bounds::{DURATION_MAX, SPAN_MAX};
use crate::errors::Reason;
use crate::errors::Violation;

/// Validates the job defaults of a queue or kind.
pub(crate) fn defaults(given: v1::JobDefaults) -> Result<JobDefaults, Violation> {
    let span = |name, value: Option<prost_types::Duration>, most| {
        let span = value.map(|value| field::span(name, Some(&value), 1, most, 0));
        span.transpose()
    };
    let number = |value: u32| (value != 0).then_some(value);
    let has_backoff = given.backoff.as_ref().is_some_and(|backoff| backoff.policy.is_some());
    let defaults = JobDefaults {
        max_attempts: number(given.max_attempts),
        max_crashes: number(given.max_crashes),
        backoff: has_backoff.then(|| job::backoff(given.backoff)).transpose()?,
        attempt_timeout: span("attempt_timeout", given.attempt_timeout, SPAN_MAX)?,
        expires_in: span("expires_in", given.expires_in, DURATION_MAX)?,
        heartbeat_timeout: span("heartbeat_timeout", given.heartbeat_timeout, SPAN_MAX)?,
        deadline: span("deadline", given.deadline, DURATION_MAX)?,
        priority: (given.priority != 0)
            .then(|| job::priority(given.priority))
            .transpose()?,
        slots: number(given.slots),
        required_labels: field::labels("required_labels", given.required_labels)?,
        preferred_labels: field::labels("preferred_labels", given.preferred_labels)?,
        unique_until: unique::until(
            given.unique_until,
            given.unique_hold_for.as_ref(),
            ["unique_until", "unique_hold_for"],
        )?,
        on_conflict: (given.on_conflict != 0)
            .then(|| unique::on_conflict("on_conflict", given.on_conflict))
            .transpose()?,
        retain_steps: given.retain_steps.then_some(true),
        fail_on_timeout: given.fail_on_timeout,
    };
    defaults.check()?;
    Ok(defaults)
}

/// Parses the names of job options, such as `max_attempts`, into a set.
pub(crate) fn option_names(path: &str, names: &[String]) -> Result<OptionSet, Violation> {
    field::count(path, names.len(), OptionSet::ALL.len())?;
    let mut options = OptionSet::NONE;
    for name in names {
        let Some((_, option)) = OptionSet::ALL.iter().find(|(known, _)| known == name) else {
            let known: Vec<&str> = OptionSet::ALL.iter().map(|(known, _)| *known).collect();
            let (given, allowed) = (field::shown(name), known.join(", "));
            return Err(Violation::new(Reason::EnumInvalid, path, given, allowed));
        };
        options = options.with(*option, true);
    }
    Ok(options)
}

/// Returns the options that a job sets explicitly.
pub(super) fn explicit_options(job: &v1::JobSpec) -> OptionSet {
    let unique = job.unique.as_ref();
    let until = unique.is_some_and(|unique| unique.until != 0 || unique.hold_for.is_some());
    let backoff = job.backoff.as_ref().is_some_and(|backoff| backoff.policy.is_some());
    OptionSet::NONE
        .with(OptionSet::MAX_ATTEMPTS, job.max_attempts != 0)
        .with(OptionSet::MAX_CRASHES, job.max_crashes != 0)
        .with(OptionSet::BACKOFF, backoff)
        .with(OptionSet::ATTEMPT_TIMEOUT, job.attempt_timeout.is_some())
        .with(OptionSet::EXPIRES_IN, job.expires_in.is_some())
        .with(OptionSet::PRIORITY, job.priority != 0)
        .with(OptionSet::FAIL_ON_TIMEOUT, job.fail_on_timeout.is_some())
        .with(OptionSet::SLOTS, job.slots != 0)
        .with(OptionSet::UNIQUE_UNTIL, until)
        .with(
            OptionSet::ON_CONFLICT,
            unique.is_some_and(|unique| unique.on_conflict != 0),
        )
}

#[cfg(test)]
mod tests {
    use muster_core::{Priority, Until};

    use super::*;
    use crate::convert::millis;
    use crate::validate::{Context, job_spec};

    #[test]
    fn only_given_fields_become_defaults() {
        assert_eq!(defaults(v1::JobDefaults::default()), Ok(JobDefaults::default()));
        let given = v1::JobDefaults {
            max_attempts: 5,
            priority: v1::Priority::Normal.into(),
            unique_until: v1::UniqueUntil::Finished.into(),
            ..v1::JobDefaults::default()
        };
        let expected = JobDefaults {
            max_attempts: Some(5),
            priority: Some(Priority::Normal),
            unique_until: Some(Until::Finished),
            ..JobDefaults::default()
        };
        assert_eq!(defaults(given.clone()), Ok(expected.clone()));
        assert_eq!(crate::convert::options::defaults(&expected), Some(given));
    }

    #[test]
    fn defaults_outside_job_limits_are_rejected() {
        let check = |change: fn(&mut v1::JobDefaults), field: &str| {
            let mut given = v1::JobDefaults::default();
            change(&mut given);
            assert_eq!(defaults(given).expect_err(field).field, field);
        };
        check(|given| given.max_attempts = 1_001, "max_attempts");
        check(|given| given.slots = 257, "slots");
        check(|given| given.priority = 9, "priority");
        check(|given| given.attempt_timeout = Some(millis(0)), "attempt_timeout");
        check(|given| given.unique_hold_for = Some(millis(0)), "unique_hold_for");
        check(|given| given.heartbeat_timeout = Some(millis(10)), "heartbeat_timeout");
        check(|given| given.on_conflict = 9, "on_conflict");
        check(
            |given| drop(given.required_labels.insert(String::new(), "x".into())),
            "required_labels",
        );
        let refused = option_names("clear", &["speed".to_owned()]).expect_err("no option");
        assert!(refused.allowed.contains("max_attempts, "), "{refused}");
        let two = ["backoff".to_owned(), "slots".to_owned()];
        assert_eq!(
            option_names("clear", &two),
            Ok(OptionSet::BACKOFF.with(OptionSet::SLOTS, true))
        );
    }

    #[test]
    fn unset_job_options_are_left_to_defaults() {
        let open = |change: fn(&mut v1::JobSpec)| {
            let mut job = v1::JobSpec {
                kind: "k".to_owned(),
                ..v1::JobSpec::default()
            };
            change(&mut job);
            let mut context = Context::new(0, 0);
            context.use_tenant(&"acme".into(), 1);
            let spec = job_spec(job, &mut context).expect("valid");
            (spec.unspecified_options(), spec.extras.is_some())
        };
        let (silent, has_extras) = open(|_| {});
        assert!(silent.has(OptionSet::MAX_ATTEMPTS) && silent.has(OptionSet::PRIORITY) && !has_extras);
        let (named, _) = open(|job| (job.max_attempts, job.priority) = (20, v1::Priority::Normal.into()));
        assert!(
            !named.has(OptionSet::MAX_ATTEMPTS) && !named.has(OptionSet::PRIORITY) && named.has(OptionSet::BACKOFF)
        );
    }
}
