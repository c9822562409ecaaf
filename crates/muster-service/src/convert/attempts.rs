//! Converts a job's attempt history to protobuf.

use muster_core::{Attempt, AttemptEnd, CancelOutcome, JobError, JobRow, JobState, LeaseId, LogLine};
use muster_proto::v1;

use crate::convert::{self, TimeOfDay};

/// Returns the job's finished attempts, oldest first.
pub(crate) fn ended(row: &JobRow) -> Vec<v1::Attempt> {
    let time = TimeOfDay(row.clock_offset);
    let mut attempts: Vec<_> = row.past.iter().map(|past| attempt(row, past, time)).collect();
    // A job that succeeds on its first attempt has no attempt history, so build the attempt from the job's own fields.
    if attempts.is_empty() && row.state == JobState::Succeeded {
        let (worker, node_id) = row.sole_worker.clone().unwrap_or_default();
        attempts.push(v1::Attempt {
            number: row.attempts,
            fence: row.last_report.map_or(0, LeaseId::fence),
            worker: worker.to_string(),
            node_id,
            started_at: time.of(row.started_at),
            ended_at: time.of(row.ended_at),
            end: v1::AttemptEnd::Succeeded.into(),
            error: None,
            log: row.last_report.and_then(|lease| logged(row, lease)),
            build: row.sole_build.as_deref().unwrap_or_default().to_owned(),
            suspended: false,
        });
    }
    attempts
}

fn attempt(row: &JobRow, (attempt, error): (&Attempt, &JobError), time: TimeOfDay) -> v1::Attempt {
    use v1::AttemptEnd as End;
    let end = match attempt.end {
        AttemptEnd::Succeeded => End::Succeeded,
        AttemptEnd::Failed => End::Failed,
        AttemptEnd::TimedOut => End::TimedOut,
        AttemptEnd::Crashed => End::Crashed,
        AttemptEnd::HandedBack => End::HandedBack,
        AttemptEnd::Snoozed | AttemptEnd::Suspended => End::Snoozed,
        AttemptEnd::Throttled => End::Throttled,
        AttemptEnd::Cancelled => End::Cancelled,
        AttemptEnd::GraceOver => End::GraceOver,
        AttemptEnd::WorkerLeft => End::WorkerLeft,
    };
    v1::Attempt {
        number: attempt.number,
        fence: attempt.lease.fence(),
        worker: attempt.worker.to_string(),
        node_id: attempt.node,
        started_at: time.of(attempt.started_at),
        ended_at: time.of(attempt.ended_at),
        end: end.into(),
        error: (*error != JobError::default()).then(|| convert::detailed_error(error)),
        log: logged(row, attempt.lease),
        build: attempt.build.as_deref().unwrap_or_default().to_owned(),
        suspended: attempt.end == AttemptEnd::Suspended,
    }
}

/// Returns the lines that the handler logged during the attempt with this lease, in their protobuf form.
pub(crate) fn logged(row: &JobRow, lease: LeaseId) -> Option<v1::JobLog> {
    let log = &row.logs.iter().find(|log| log.lease == lease)?.log;
    let line = |line: &LogLine| v1::LogLine {
        // The timestamp comes from the worker's clock, so no offset is added.
        at: convert::timestamp(line.at),
        text: line.text.to_string(),
    };
    Some(v1::JobLog {
        before: Some(log.before),
        lines: log.lines.iter().map(line).collect(),
    })
}

/// Converts the outcome of the job's cancellation.
pub(crate) fn cancel_outcome(row: &JobRow) -> i32 {
    match row.cancel_outcome() {
        None => v1::CancelOutcome::Unspecified,
        Some(CancelOutcome::Cancelled) => v1::CancelOutcome::Cancelled,
        Some(CancelOutcome::Succeeded) => v1::CancelOutcome::Succeeded,
        Some(CancelOutcome::Unknown) => v1::CancelOutcome::Unknown,
    }
    .into()
}
