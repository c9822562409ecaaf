//! Validates and converts schedule definitions from requests.

use muster_core::ranges::{CATCH_UP_WITHIN, EVERY, EXCEPT_MAX, JITTER};
use muster_core::{CatchUp, JobId, JobSpec, Name, Overlap, Payload, ScheduleSpec, Timing};
use muster_proto::v1;

use crate::errors::Reason;
use crate::errors::Violation;
use crate::validate::{self, Context, required};

/// The maximum length of a cron pattern, in bytes.
const CRON_BYTES_MAX: usize = 256;

/// Validates a schedule, and returns its name and definition. Field names in errors are relative to the schedule.
pub(super) fn schedule_spec(given: v1::Schedule, context: &mut Context) -> Result<(Name, ScheduleSpec), Violation> {
    let name = validate::name("name", &given.name)?;
    let Some(job) = given.job else {
        return Err(required("job", "the job to enqueue"));
    };
    let instant = |field, at: Option<&prost_types::Timestamp>| at.map_or(Ok(0), |at| validate::instant(field, at));
    validate::count("except", given.except.len(), EXCEPT_MAX)?;
    let except = given.except.iter().map(|calendar| validate::name("except", calendar));
    let zone = if given.zone.is_empty() { "UTC" } else { &given.zone };
    let spec = ScheduleSpec {
        timing: timing(&given.cron, given.every.as_ref())?,
        zone: validate::text("zone", zone, 64)?,
        starts_at: instant("starts_at", given.starts_at.as_ref())?,
        ends_at: instant("ends_at", given.ends_at.as_ref())?,
        jitter: validate::span("jitter", given.jitter.as_ref(), *JITTER.start(), *JITTER.end(), 0)?,
        except: except.collect::<Result<_, _>>()?,
        overlap: overlap(given.overlap)?,
        catch_up: catch_up(given.catch_up.as_ref())?,
        job: template(job, context).map_err(|violation| violation.within("job"))?,
    };
    spec.check()?;
    Ok((name, spec))
}

fn timing(cron: &str, every: Option<&prost_types::Duration>) -> Result<Timing, Violation> {
    match (cron, every) {
        ("", None) => Err(required(
            "cron",
            "a cron expression such as `0 2 * * *`, or an interval in `every`",
        )),
        ("", every) => Ok(Timing::Every {
            period: validate::span("every", every, *EVERY.start(), *EVERY.end(), 0)?,
        }),
        (pattern, None) => Ok(Timing::Cron {
            pattern: validate::text("cron", pattern.trim(), CRON_BYTES_MAX)?,
            rule_by_times: false,
        }),
        _ => Err(Violation::new(
            Reason::FieldsExclusive,
            "every",
            "set together with cron",
            "only one of the two",
        )),
    }
}

fn overlap(number: i32) -> Result<Overlap, Violation> {
    use v1::OverlapPolicy as Policy;
    match Policy::try_from(number) {
        Ok(Policy::Unspecified | Policy::Skip) => Ok(Overlap::Skip),
        Ok(Policy::BufferOne) => Ok(Overlap::BufferOne),
        Ok(Policy::BufferAll) => Ok(Overlap::BufferAll),
        Ok(Policy::CancelRunning) => Ok(Overlap::CancelRunning),
        Ok(Policy::Allow) => Ok(Overlap::Allow),
        Err(_) => Err(Violation::new(
            Reason::EnumInvalid,
            "overlap",
            number.to_string(),
            "1 (skip) to 5 (allow)",
        )),
    }
}

fn catch_up(given: Option<&v1::CatchUp>) -> Result<CatchUp, Violation> {
    use v1::catch_up::Policy;
    let Some(given) = given else {
        return Ok(CatchUp::default());
    };
    let exclusive = |field: &str, with: &str| {
        let value = "set with a policy that does not use it";
        Violation::new(Reason::FieldsExclusive, format!("catch_up.{field}"), value, with)
    };
    let policy = Policy::try_from(given.policy);
    let is_last = matches!(policy, Ok(Policy::Unspecified | Policy::Last));
    if given.within.is_some() && !is_last {
        return Err(exclusive("within", "the policy `last`"));
    }
    if given.max != 0 && policy != Ok(Policy::All) {
        return Err(exclusive("max", "the policy `all`"));
    }
    match policy {
        Ok(Policy::Unspecified | Policy::Last) => {
            let (least, most) = (*CATCH_UP_WITHIN.start(), *CATCH_UP_WITHIN.end());
            let within = validate::span("catch_up.within", given.within.as_ref(), least, most, 3_600_000)?;
            Ok(CatchUp::Last { within })
        }
        Ok(Policy::None) => Ok(CatchUp::None),
        Ok(Policy::All) => Ok(CatchUp::All { max: given.max }),
        Err(_) => Err(Violation::new(
            Reason::EnumInvalid,
            "catch_up.policy",
            given.policy.to_string(),
            "1 (none) to 3 (all)",
        )),
    }
}

/// Validates the template of the job that a schedule enqueues at each scheduled time, and clears the fields that are
/// specific to one job.
fn template(job: v1::JobSpec, context: &mut Context) -> Result<JobSpec, Violation> {
    for (field, given) in [("id", &job.id), ("tenant", &job.tenant)] {
        if !given.is_empty() {
            let allowed = "no value, because the schedule generates one for each job";
            return Err(Violation::new(
                Reason::FieldsExclusive,
                field,
                validate::shown(given),
                allowed,
            ));
        }
    }
    Ok(JobSpec {
        id: JobId(0),
        seed: 0,
        history_searched: 0,
        ..validate::job_spec(job, context)?
    })
}

/// Compares two job templates. Encrypted payloads are compared by digest, because encrypting the same data twice yields
/// different bytes.
fn same_job(a: &JobSpec, b: &JobSpec) -> bool {
    if a.payload.digest == 0 || a.payload.digest != b.payload.digest {
        return a == b;
    }
    let without_payload = |job: &JobSpec| JobSpec {
        payload: Payload::default(),
        ..job.clone()
    };
    without_payload(a) == without_payload(b)
}

/// Returns the protobuf names of the fields that differ between two definitions of a schedule.
pub(super) fn changed(before: &ScheduleSpec, after: &ScheduleSpec) -> Vec<&'static str> {
    let cron = |spec: &ScheduleSpec| match &spec.timing {
        Timing::Cron { pattern, .. } => Some(pattern.clone()),
        Timing::Every { .. } => None,
    };
    let every = |spec: &ScheduleSpec| match spec.timing {
        Timing::Every { period } => Some(period),
        Timing::Cron { .. } => None,
    };
    let fields = [
        ("cron", cron(before) != cron(after)),
        ("every", every(before) != every(after)),
        ("zone", before.zone != after.zone),
        ("starts_at", before.starts_at != after.starts_at),
        ("ends_at", before.ends_at != after.ends_at),
        ("jitter", before.jitter != after.jitter),
        ("except", before.except != after.except),
        ("overlap", before.overlap != after.overlap),
        ("catch_up", before.catch_up != after.catch_up),
        ("job", !same_job(&before.job, &after.job)),
    ];
    fields
        .into_iter()
        .filter(|(_, changed)| *changed)
        .map(|(field, _)| field)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn schedule(change: impl FnOnce(&mut v1::Schedule)) -> Result<ScheduleSpec, (String, Reason)> {
        let mut schedule = v1::Schedule {
            name: "nightly".into(),
            cron: "0 2 * * *".into(),
            job: Some(v1::JobSpec {
                kind: "report".into(),
                ..Default::default()
            }),
            ..Default::default()
        };
        change(&mut schedule);
        let mut context = Context::new(0, 0);
        context.use_tenant(&"acme".into(), 1 << 20);
        schedule_spec(schedule, &mut context)
            .map(|(_, spec)| spec)
            .map_err(|violation| (violation.field, violation.reason))
    }

    #[test]
    fn schedule_requires_timing_and_valid_job() {
        let least = schedule(|_| {}).expect("valid");
        assert_eq!(
            (&*least.zone, least.overlap, least.catch_up),
            ("UTC", Overlap::Skip, CatchUp::default())
        );
        // Validating the same schedule again yields an identical definition.
        assert_eq!(schedule(|_| {}), Ok(least));
        let hour = || {
            Some(prost_types::Duration {
                seconds: 3_600,
                nanos: 0,
            })
        };
        let job = |schedule: &mut v1::Schedule, change: fn(&mut v1::JobSpec)| change(schedule.job.as_mut().unwrap());
        for (found, field, reason) in [
            (
                schedule(|schedule| schedule.cron.clear()),
                "cron",
                Reason::FieldRequired,
            ),
            (
                schedule(|schedule| schedule.every = hour()),
                "every",
                Reason::FieldsExclusive,
            ),
            (schedule(|schedule| schedule.job = None), "job", Reason::FieldRequired),
            (
                schedule(|schedule| schedule.overlap = 6),
                "overlap",
                Reason::EnumInvalid,
            ),
            (
                schedule(|schedule| schedule.name = "a b".into()),
                "name",
                Reason::NameInvalid,
            ),
            (
                schedule(|schedule| job(schedule, |job| job.id = "x".into())),
                "job.id",
                Reason::FieldsExclusive,
            ),
            (
                schedule(|schedule| job(schedule, |job| job.idempotency_key = "x".into())),
                "job.idempotency_key",
                Reason::OutOfRange,
            ),
            (
                schedule(|schedule| job(schedule, |job| job.run_at = Some(prost_types::Timestamp::default()))),
                "job.run_at",
                Reason::OutOfRange,
            ),
            (
                schedule(|schedule| job(schedule, |job| job.kind.clear())),
                "job.kind",
                Reason::FieldRequired,
            ),
        ] {
            assert_eq!(found, Err((field.to_owned(), reason)));
        }
    }

    #[test]
    fn catch_up_options_must_match_policy() {
        let check = |policy: v1::catch_up::Policy, within: i64, max, expected: Result<CatchUp, &str>| {
            let given = v1::CatchUp {
                policy: policy.into(),
                within: (within != 0).then_some(prost_types::Duration {
                    seconds: within,
                    nanos: 0,
                }),
                max,
            };
            let found = schedule(|schedule| schedule.catch_up = Some(given)).map(|spec| spec.catch_up);
            assert_eq!(found.map_err(|(field, _)| field), expected.map_err(str::to_owned));
        };
        use v1::catch_up::Policy::*;
        check(Unspecified, 0, 0, Ok(CatchUp::Last { within: 3_600_000 }));
        check(Last, 5, 0, Ok(CatchUp::Last { within: 5_000 }));
        check(None, 0, 0, Ok(CatchUp::None));
        check(All, 0, 7, Ok(CatchUp::All { max: 7 }));
        check(All, 0, 0, Err("catch_up.max"));
        check(None, 5, 0, Err("catch_up.within"));
        check(Last, 0, 5, Err("catch_up.max"));
    }

    #[test]
    fn changed_fields_are_listed() {
        let before = schedule(|_| {}).unwrap();
        let after = schedule(|schedule| {
            schedule.zone = "Europe/Berlin".into();
            schedule.job.as_mut().unwrap().slots = 2;
        });
        assert_eq!(changed(&before, &after.unwrap()), ["zone", "job"]);
        let encrypted = |data: &[u8], digest| {
            let mut spec = before.clone();
            (spec.job.payload.data, spec.job.payload.digest) = (data.to_vec().into(), digest);
            spec
        };
        assert!(changed(&encrypted(b"x", 7), &encrypted(b"y", 7)).is_empty());
        assert_eq!(changed(&encrypted(b"x", 7), &encrypted(b"x", 8)), ["job"]);
    }
}
