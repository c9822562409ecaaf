//! Validates messages from workers.

use std::time::Duration;

use bytes::Bytes;
use muster_core::{
    ANY_KIND, AttemptOutcome, AttemptReport, JobError, JobId, KindVersions, LeaseId, Name, Note, Progress, Success,
    WorkerClass, is_name,
};
use muster_node::{Reconnect, SessionHello, SessionInput};
use muster_proto::v1;
use muster_raft::AbandonedAttempt;

use super::limit::limit_key;
use super::log::new_lines;
use super::{field, signal, step};
use crate::bounds::{
    CHECKPOINT_BYTES_MAX, CREDITS_MAX, ERROR_CLASS_BYTES_MAX, ERROR_DETAILS_BYTES_MAX, ERROR_MESSAGE_BYTES_MAX,
    FETCH_SLOTS_MAX, MESSAGE_BYTES_MAX, PROGRESS_MESSAGE_BYTES_MAX, PROGRESS_UNIT_BYTES_MAX, RESULT_BYTES_MAX,
    RESUMED_LEASES_MAX, SESSION_TTL_DEFAULT, SESSION_TTL_MAX, SESSION_TTL_MIN, SPAN_MAX, WORKER_ATTEMPTS_MAX,
    WORKER_KINDS_MAX, WORKER_MESSAGE_BYTES_DEFAULT, WORKER_MESSAGE_BYTES_MIN, WORKER_NAME_BYTES_MAX, WORKER_NAMES_MAX,
};
use crate::errors::Reason;
use crate::errors::Violation;

/// Validates the hello, the first frame of a worker's stream, which declares the jobs that the worker accepts. `tenant`
/// is the tenant of the call.
pub(crate) fn hello(hello: v1::WorkerHello, tenant: &Name) -> Result<SessionHello, Violation> {
    let name = if hello.name.is_empty() { "worker" } else { &hello.name };
    let mut labels = field::labels("hello.labels", hello.labels)?;
    if hello.reports_signals {
        signal::add_signals_label(&mut labels);
    }
    Ok(SessionHello {
        name: field::text("hello.name", name, WORKER_NAME_BYTES_MAX)?,
        class: WorkerClass {
            tenants: tenants(&hello.tenants, tenant)?,
            queues: queues(&hello.queues)?,
            kinds: kinds(&hello.kinds)?,
            labels,
            slots: field::number("hello.slots", hello.slots, 1, CREDITS_MAX, 1)?,
            sqs_only: false,
        },
        ttl: field::span(
            "hello.session_ttl",
            hello.session_ttl.as_ref(),
            SESSION_TTL_MIN,
            SESSION_TTL_MAX,
            SESSION_TTL_DEFAULT,
        )?,
        // Cap the value at the largest message that the node sends.
        message_bytes_max: MESSAGE_BYTES_MAX.min(field::number(
            "hello.message_bytes_max",
            hello.message_bytes_max,
            WORKER_MESSAGE_BYTES_MIN,
            u32::MAX,
            WORKER_MESSAGE_BYTES_DEFAULT,
        )? as usize),
        confirms_starts: hello.confirms_starts,
        reconnect: reconnect(hello.reconnect_grace.as_ref(), hello.resume)?,
    })
}

fn reconnect(
    grace: Option<&prost_types::Duration>,
    resume: Option<v1::WorkerResume>,
) -> Result<Option<Reconnect>, Violation> {
    let grace = Duration::from_millis(field::span("hello.reconnect_grace", grace, 0, SESSION_TTL_MAX, 0)?);
    let Some(resume) = resume else {
        return Ok((!grace.is_zero()).then(|| Reconnect::new(grace)));
    };
    if grace.is_zero() {
        return Err(field::required(
            "hello.reconnect_grace",
            "more than 0 if hello.resume is set",
        ));
    }
    if resume.sequence == 0 {
        return Err(field::required("hello.resume.sequence", "1 or more"));
    }
    let token = resume.token[..].try_into().map_err(|_| {
        let given = format!("{} bytes", resume.token.len());
        Violation::new(
            Reason::OutOfRange,
            "hello.resume.token",
            given,
            "the 32 bytes of a welcome's resume_token",
        )
    })?;
    field::count("hello.resume.leases", resume.leases.len(), RESUMED_LEASES_MAX)?;
    let leases = resume.leases.iter().map(|held| {
        let job = field::job_id("hello.resume.leases.job_id", &held.job_id)?;
        Ok((LeaseId::from_fence(held.fence), job))
    });
    let leases = leases.collect::<Result<_, Violation>>()?;
    Ok(Some(Reconnect {
        grace,
        token,
        sequence: resume.sequence,
        leases,
    }))
}

/// Validates the request of a polling worker, and converts it to the session parameters that a streaming worker sends
/// in its first frame.
pub(crate) fn fetch(request: v1::FetchJobsRequest, tenant: &Name) -> Result<SessionHello, Violation> {
    // Require kinds, so that an empty request does not lease an arbitrary job.
    if request.kinds.is_empty() {
        return Err(field::required(
            "kinds",
            "the job kinds to accept, or a single kind \"*\" for all",
        ));
    }
    let slots = field::number("slots", request.slots, 1, FETCH_SLOTS_MAX, 1)?;
    let worker = v1::WorkerHello {
        name: request.name,
        kinds: request.kinds,
        queues: request.queues,
        labels: request.labels,
        slots,
        message_bytes_max: MESSAGE_BYTES_MAX as u32,
        confirms_starts: request.confirms_starts,
        reports_signals: request.reports_signals,
        ..v1::WorkerHello::default()
    };
    hello(worker, tenant).map_err(|violation| Violation {
        field: violation.field.trim_start_matches("hello.").to_owned(),
        ..violation
    })
}

fn tenants(given: &[String], tenant: &Name) -> Result<Vec<Name>, Violation> {
    field::count("hello.tenants", given.len(), WORKER_NAMES_MAX)?;
    if given.is_empty() {
        return Ok(vec![tenant.clone()]);
    }
    let named = given.iter().filter(|name| *name != "*");
    let mut names = named
        .map(|name| field::name("hello.tenants", name))
        .collect::<Result<Vec<_>, _>>()?;
    if names.len() < given.len() {
        return Ok(Vec::new());
    }
    names.sort_unstable();
    names.dedup();
    Ok(names)
}

fn queues(given: &[String]) -> Result<Vec<Name>, Violation> {
    field::count("hello.queues", given.len(), WORKER_NAMES_MAX)?;
    let mut names = Vec::with_capacity(given.len());
    for pattern in given.iter().filter(|name| *name != "*") {
        let stem = pattern.strip_suffix('*').unwrap_or(pattern);
        if !is_name(stem) {
            let allowed = "1 to 128 characters from A-Z a-z 0-9 . _ -, optionally followed by *";
            return Err(Violation::new(
                Reason::NameInvalid,
                "hello.queues",
                field::shown(pattern),
                allowed,
            ));
        }
        names.push(Name::from(pattern.as_str()));
    }
    // A bare `*` matches all queues, which is represented by an empty list.
    if names.len() < given.len() {
        return Ok(Vec::new());
    }
    names.sort_unstable();
    names.dedup();
    Ok(names)
}

fn kinds(given: &[v1::WorkerKind]) -> Result<Vec<KindVersions>, Violation> {
    if given.is_empty() {
        return Ok(vec![KindVersions::any()]);
    }
    field::count("hello.kinds", given.len(), WORKER_KINDS_MAX)?;
    let mut kinds = Vec::with_capacity(given.len());
    for kind in given {
        let min_version = kind.min_version.max(1);
        let max_version = if kind.max_version == 0 {
            u32::MAX
        } else {
            kind.max_version
        };
        if min_version > max_version {
            return Err(Violation::new(
                Reason::OutOfRange,
                "hello.kinds.min_version",
                min_version.to_string(),
                format!("at most max_version, which is {max_version}"),
            ));
        }
        kinds.push(KindVersions {
            kind: match kind.kind.as_str() {
                ANY_KIND => ANY_KIND.into(),
                named => field::name("hello.kinds.kind", named)?,
            },
            min_version,
            max_version,
        });
    }
    kinds.sort_unstable();
    if let Some(pair) = kinds.windows(2).find(|pair| pair[0].kind == pair[1].kind) {
        let given = format!("{} twice", field::shown(&pair[0].kind));
        return Err(Violation::new(
            Reason::Duplicate,
            "hello.kinds.kind",
            given,
            "no duplicate kinds",
        ));
    }
    Ok(kinds)
}

/// Validates a frame of reports and heartbeats from a worker's stream. A frame is never rejected as a whole, because
/// that would end the stream and interrupt all of the worker's jobs.
pub(crate) fn frame(frame: v1::WorkerFrame) -> SessionInput {
    let mut notes = Vec::with_capacity(frame.notes.len());
    let mut reports: Vec<AttemptReport> = frame.reports.into_iter().map(report).collect();
    for given in frame.notes {
        let (job, lease) = (given.job_id.clone(), given.fence);
        match note(given) {
            Ok(note) => notes.push(note),
            Err(violation) => reports.push(AttemptReport {
                job: field::job_id("job_id", &job).unwrap_or(JobId(0)),
                lease: LeaseId::from_fence(lease),
                outcome: invalid_report(&violation, true),
            }),
        }
    }
    SessionInput {
        notes,
        reports,
        credits: frame.credits.min(CREDITS_MAX),
        quiet: frame.quiet,
        bye: frame.bye,
    }
}

/// Converts the abandoned attempts that a worker reports. Invalid and excess entries are dropped, because an error
/// would end the stream.
pub(crate) fn abandoned(reported: &v1::AbandonedAttempts) -> Vec<AbandonedAttempt> {
    let convert = |given: &v1::AbandonedAttempt| {
        Some(AbandonedAttempt {
            job: given.job_id.parse().ok()?,
            lease: LeaseId::from_fence(given.fence),
            tenant: field::name("tenant", &given.tenant).ok()?,
            kind: field::name("kind", &given.kind).ok()?,
            slots: given.slots.clamp(1, CREDITS_MAX),
        })
    };
    let attempts = reported.attempts.iter().take(WORKER_ATTEMPTS_MAX);
    attempts.filter_map(convert).collect()
}

/// Converts the report of an attempt's outcome from a worker's stream. An invalid report becomes a failed attempt, with
/// the validation error as its error.
fn report(report: v1::AttemptReport) -> AttemptReport {
    use v1::attempt_report::Outcome;
    // Do not retry after an invalid success report. The next attempt would repeat the work, and its result would be
    // rejected too.
    let retryable = !matches!(report.outcome, Some(Outcome::Succeeded(_) | Outcome::Continued(_)));
    AttemptReport {
        // If the id is missing or invalid, the session finds the job by its lease.
        job: field::job_id("job_id", &report.job_id).unwrap_or(JobId(0)),
        lease: LeaseId::from_fence(report.fence),
        outcome: outcome(report.outcome).unwrap_or_else(|violation| invalid_report(&violation, retryable)),
    }
}

/// Validates the attempt report in a `ReportAttempt` call. Unlike a report on a stream, it can be rejected.
pub(crate) fn unary_report(report: Option<v1::AttemptReport>) -> Result<AttemptReport, Violation> {
    let report = report.unwrap_or_default();
    if report.fence == 0 {
        return Err(field::required(
            "report.fence",
            "the lease token that was delivered with the job",
        ));
    }
    Ok(AttemptReport {
        job: field::job_id("report.job_id", &report.job_id)?,
        lease: LeaseId::from_fence(report.fence),
        outcome: outcome(report.outcome).map_err(|violation| violation.within("report"))?,
    })
}

/// Returns the failure that replaces an invalid report.
pub(crate) fn invalid_report(violation: &Violation, retryable: bool) -> AttemptOutcome {
    AttemptOutcome::Failed {
        error: JobError {
            class: "ReportInvalid".into(),
            message: format!("the worker sent an invalid report: {violation}").into(),
            details: "".into(),
        },
        retryable,
        retry_after: 0,
    }
}

/// Validates a running attempt's heartbeat, with its progress, checkpoint and log lines.
pub(crate) fn note(note: v1::JobNote) -> Result<Note, Violation> {
    if note.fence == 0 {
        return Err(field::required(
            "note.fence",
            "the lease token that was delivered with the job",
        ));
    }
    let length = note.checkpoint.as_ref().map_or(0, Bytes::len);
    field::within_bytes("note.checkpoint", length, CHECKPOINT_BYTES_MAX)?;
    Ok(Note {
        job: field::job_id("note.job_id", &note.job_id)?,
        lease: LeaseId::from_fence(note.fence),
        sequence: note.sequence,
        checkpoint_sequence: if note.checkpoint.is_some() { note.sequence } else { 0 },
        // Copy the checkpoint, so that it does not keep the whole frame in memory.
        checkpoint: note.checkpoint.map(|state| Bytes::copy_from_slice(&state)),
        progress: note.progress.map(|progress| Progress {
            done: progress.done,
            total: progress.total,
            unit: Name::from(field::truncate_utf8(&progress.unit, PROGRESS_UNIT_BYTES_MAX)),
            message: Name::from(field::truncate_utf8(&progress.message, PROGRESS_MESSAGE_BYTES_MAX)),
        }),
        lines: note.log.map(new_lines).transpose()?.flatten(),
    })
}

fn outcome(outcome: Option<v1::attempt_report::Outcome>) -> Result<AttemptOutcome, Violation> {
    use v1::attempt_report::Outcome;
    Ok(match outcome {
        None => return Err(field::required("outcome", "the outcome of the attempt")),
        Some(Outcome::Succeeded(succeeded)) => {
            field::within_bytes("succeeded.result", succeeded.result.len(), RESULT_BYTES_MAX)?;
            // Copy the result, so that a small result does not keep the whole frame in memory.
            let result = Bytes::copy_from_slice(&succeeded.result);
            match &succeeded.read_signals {
                None => AttemptOutcome::Succeeded { result },
                Some(read) => AttemptOutcome::Completed(Box::new(Success {
                    result,
                    read_signals: Some(signal::read_signals(read).map_err(|violation| violation.within("succeeded"))?),
                    ..Success::default()
                })),
            }
        }
        Some(Outcome::Continued(continued)) => {
            signal::continuation(*continued).map_err(|violation| violation.within("continued"))?
        }
        Some(Outcome::Failed(failed)) if failed.crashed => AttemptOutcome::Crashed {
            error: job_error(failed.error),
        },
        Some(Outcome::Failed(failed)) if !failed.failed_steps.is_empty() => AttemptOutcome::StepsFailed {
            error: job_error(failed.error),
            steps: step::failed_steps(failed.failed_steps),
        },
        Some(Outcome::Failed(failed)) => failed_outcome(failed),
        Some(Outcome::Suspended(suspended)) => step::suspension(suspended)?,
        Some(Outcome::Preempted(_)) => AttemptOutcome::Preempted,
        Some(Outcome::Snoozed(snoozed)) => AttemptOutcome::Snoozed {
            delay: field::span("snoozed.delay", snoozed.delay.as_ref(), 0, SPAN_MAX, 0)?,
            why: job_error(snoozed.error),
        },
        Some(Outcome::Cancelled(_)) => AttemptOutcome::Cancelled,
        Some(Outcome::Throttled(throttled)) => AttemptOutcome::Throttled {
            key: if throttled.key.is_empty() {
                Name::from("")
            } else {
                limit_key("throttled.key", &throttled.key)?
            },
            retry_after: field::span(
                "throttled.retry_after",
                throttled.retry_after.as_ref(),
                1,
                SPAN_MAX,
                1_000,
            )?,
            why: job_error(throttled.error),
            shared: false,
        },
    })
}

/// Converts a worker's report of a failed attempt. An invalid `retry_after` is ignored, so that the handler's own error
/// is preserved.
fn failed_outcome(failed: v1::Failed) -> AttemptOutcome {
    let mut error = failed.error.unwrap_or_default();
    let retry_after = field::span("failed.retry_after", failed.retry_after.as_ref(), 0, SPAN_MAX, 0);
    let retry_after = retry_after.unwrap_or_else(|violation| {
        error.message = format!("{} (ignored: {violation})", error.message);
        0
    });
    AttemptOutcome::Failed {
        error: job_error(Some(error)),
        retryable: !failed.not_retryable,
        retry_after,
    }
}

pub(super) fn job_error(error: Option<v1::JobError>) -> JobError {
    let error = error.unwrap_or_default();
    JobError {
        class: Name::from(field::truncate_utf8(&error.class, ERROR_CLASS_BYTES_MAX)),
        message: Name::from(field::truncate_utf8(&error.message, ERROR_MESSAGE_BYTES_MAX)),
        details: Name::from(field::truncate_utf8(&error.details, ERROR_DETAILS_BYTES_MAX)),
    }
}

#[cfg(test)]
#[path = "worker_tests.rs"]
mod tests;
