//! Validates the steps and suspensions of a handler.

use bytes::Bytes;
use muster_core::ranges::{STEP_NAME_MAX, STEP_WAIT_MAX, STEPS_MAX};
use muster_core::{Activity, Amendment, AttemptOutcome, LeaseId, Name, NewStep, NewWait, Step, StepId};
use muster_proto::v1;

use super::field;
use super::worker::job_error;
use crate::bounds::{BUSY_BYTES_MAX, EVENT_KEY_BYTES_MAX, SPAN_MAX};
use crate::errors::Violation;

/// The maximum number of amendments in one call.
const AMENDMENTS_MAX: usize = 1_000;

/// Validates the outcome of a function step. If there is an error, the result is ignored, whatever its size.
pub(crate) fn function_step(request: v1::KeepStepRequest) -> Result<Step, Violation> {
    let given = request
        .step
        .ok_or_else(|| field::required("step", "a step with a name"))?;
    let mut step = Step {
        name: given.name.into(),
        ordered: given.ordered,
        // The duration is only displayed, so an invalid one must not lose the result.
        duration: field::span("duration", request.duration.as_ref(), 0, SPAN_MAX, 0).unwrap_or(0),
        retried: request.retried && request.error.is_some(),
        ..Step::default()
    };
    if request.error.is_some() {
        step.error = Some(Box::new(job_error(request.error).without_details()));
    } else {
        // Copy the result, because a slice would keep the whole message in memory for the lifetime of the job.
        step.result = Bytes::copy_from_slice(&given.result);
    }
    step.check()?;
    Ok(step)
}

/// The child jobs in a request to open steps, each with the index of its step. They are not validated yet.
pub(crate) type StepChildren = Vec<(usize, v1::JobSpec)>;

/// Validates the waits that a handler opens, and separates their child jobs from them.
pub(crate) fn new_steps(given: Vec<v1::NewStep>) -> Result<(Vec<NewStep>, StepChildren), Violation> {
    check_count("steps", given.len())?;
    let (mut steps, mut children) = (Vec::with_capacity(given.len()), Vec::new());
    for (at, step) in given.into_iter().enumerate() {
        let (step, child) = new_step(step).map_err(|violation| violation.within(&format!("steps[{at}]")))?;
        steps.push(step);
        children.extend(child.map(|child| (at, child)));
    }
    Ok((steps, children))
}

fn new_step(step: v1::NewStep) -> Result<(NewStep, Option<v1::JobSpec>), Violation> {
    use v1::new_step::Wait;
    let name = step_name("name", &step.name)?;
    let (mut job, mut arguments_digest) = (None, 0);
    let wait = match step.wait {
        None => return Err(field::required("wait", "one of timer, event, child and signal")),
        Some(Wait::Timer(timer)) => timer_wait(timer)?,
        Some(Wait::Event(event)) => NewWait::Event {
            name: field::name("event.name", &event.name)?,
            key: field::text("event.key", &event.key, EVENT_KEY_BYTES_MAX)?,
            timeout: field::span("event.timeout", event.timeout.as_ref(), 1, STEP_WAIT_MAX, 0)?,
            only_new: event.only_new,
            continues: field::text("event.continues", &event.continues, STEP_NAME_MAX)?,
        },
        Some(Wait::Child(child)) => {
            job = Some(child.job.ok_or_else(|| field::required("child.job", "a job"))?);
            arguments_digest = child.arguments_digest;
            NewWait::Child { detached: child.detach }
        }
        Some(Wait::Signal(signal)) if signal.number == 0 => {
            return Err(field::required("signal.number", "1 for the first signal of this name"));
        }
        Some(Wait::Signal(signal)) => NewWait::Signal {
            number: signal.number,
            timeout: field::span("signal.timeout", signal.timeout.as_ref(), 1, STEP_WAIT_MAX, 0)?,
        },
    };
    let ordered = step.ordered;
    Ok((
        NewStep {
            name,
            wait,
            ordered,
            arguments_digest,
        },
        job,
    ))
}

fn timer_wait(timer: v1::TimerStep) -> Result<NewWait, Violation> {
    let Some(at) = &timer.at else {
        return field::span("timer.delay", timer.delay.as_ref(), 0, STEP_WAIT_MAX, 0).map(NewWait::Sleep);
    };
    field::absent(&[("timer.delay", timer.delay.is_some())], "no value when at is set")?;
    // In a stored step, 0 means "never".
    Ok(NewWait::SleepUntil(field::instant("timer.at", at)?.max(1)))
}

/// Validates the size of a report that suspends a job. The state machine checks it against the job's steps.
pub(super) fn suspension(suspended: v1::Suspended) -> Result<AttemptOutcome, Violation> {
    check_count("suspended.steps", suspended.steps.len())?;
    let steps = step_ids("suspended.steps.name", &suspended.steps)?;
    let all = steps.len() as u32;
    let count = field::number("suspended.count", suspended.count, 1, all, all)?;
    let recheck_after = suspended.recheck_after.as_ref();
    let activity = Activity {
        linger: field::span("suspended.linger", suspended.linger.as_ref(), 0, SPAN_MAX, 0)?,
        recheck_after: field::span("suspended.recheck_after", recheck_after, 1, STEP_WAIT_MAX, 0)?,
        busy: field::truncate_utf8(&suspended.busy, BUSY_BYTES_MAX).into(),
    };
    let activity = (activity != Activity::default()).then(|| Box::new(activity));
    Ok(AttemptOutcome::Suspended { steps, count, activity })
}

/// Validates what a worker has learned about the handlers of the jobs that it has suspended.
pub(crate) fn amendments(given: &[v1::SuspensionAmendment]) -> Result<Vec<Amendment>, Violation> {
    if given.is_empty() {
        return Err(field::required(
            "amendments",
            &format!("1 to {AMENDMENTS_MAX} amendments"),
        ));
    }
    field::count("amendments", given.len(), AMENDMENTS_MAX)?;
    let amendment = |given: &v1::SuspensionAmendment| {
        Ok::<_, Violation>(Amendment {
            job: field::job_id("job_id", &given.job_id)?,
            lease: LeaseId::from_fence(given.fence),
            is_final: given.is_final,
            linger: field::span("linger", given.linger.as_ref(), 0, SPAN_MAX, 0)?,
            busy: field::truncate_utf8(&given.busy, BUSY_BYTES_MAX).into(),
        })
    };
    let all = given.iter().enumerate();
    all.map(|(at, given)| amendment(given).map_err(|violation| violation.within(&format!("amendments[{at}]"))))
        .collect()
}

pub(super) fn step_ids(name_field: &str, given: &[v1::StepId]) -> Result<Vec<StepId>, Violation> {
    let id = |step: &v1::StepId| {
        let name = step_name(name_field, &step.name)?;
        let signal = step.signal_number;
        Ok(StepId { signal, name })
    };
    given.iter().map(id).collect()
}

/// Converts the names of the steps whose failure a handler did not handle. Names that no step can have are dropped, so
/// that the handler's own error is preserved.
pub(super) fn failed_steps(names: Vec<String>) -> Vec<Name> {
    let valid = names.into_iter().filter(|name| name.len() <= STEP_NAME_MAX);
    valid.take(STEPS_MAX).map(Name::from).collect()
}

pub(super) fn step_name(field: &str, name: &str) -> Result<Name, Violation> {
    if name.is_empty() {
        return Err(field::required(field, &format!("1 to {STEP_NAME_MAX} bytes")));
    }
    field::text(field, name, STEP_NAME_MAX)
}

fn check_count(field: &str, steps: usize) -> Result<(), Violation> {
    if steps == 0 {
        return Err(field::required(field, &format!("1 to {STEPS_MAX} steps")));
    }
    field::count(field, steps, STEPS_MAX)
}
