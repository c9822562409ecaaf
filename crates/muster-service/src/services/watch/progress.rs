//! The view of a job, batch or workflow that a watch token reveals. It contains no payload, result, error or name.

use muster_core::{BatchRow, Core, JobRow, JobState, WorkflowRow, instant_text};
use muster_proto::v1::BatchState;
use serde::Serialize;

use crate::services::batches::batch_state;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
enum State {
    #[default]
    Waiting,
    Running,
    Succeeded,
    Failed,
    Cancelled,
}

/// The state and progress of a job, batch or workflow, as the JSON body of a response from `/watch`.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Progress {
    state: State,
    pub(super) finished: bool,
    done: u64,
    total: u64,
    unit: String,
    message: String,
    expected_end: Option<String>,
    pub(super) can_cancel: bool,
}

impl Progress {
    pub(super) fn of_job(row: &JobRow) -> Self {
        let state = match row.state {
            JobState::Running => State::Running,
            JobState::Succeeded => State::Succeeded,
            JobState::Dead | JobState::Expired => State::Failed,
            JobState::Cancelled => State::Cancelled,
            _ => State::Waiting,
        };
        let reported = row.progress.as_deref().cloned().unwrap_or_default();
        // A browser has no key for an encrypted message.
        let message = Some(&*reported.message).filter(|text| !text.starts_with("encrypted;key="));
        let end = crate::convert::TimeOfDay(row.clock_offset).estimate(row.expected_end);
        Self {
            state,
            finished: row.state.is_terminal(),
            done: reported.done,
            total: reported.total,
            unit: reported.unit.to_string(),
            message: message.unwrap_or_default().to_owned(),
            expected_end: end.map(|end| instant_text(end.seconds as u64 * 1_000)),
            can_cancel: false,
        }
    }

    pub(super) fn of_batch(core: &Core, row: &BatchRow) -> Self {
        let (state, counts) = (batch_state(core, row), &row.counts);
        Self::of_group(
            matches!(
                state,
                BatchState::Succeeded | BatchState::Failed | BatchState::Cancelled
            ),
            state == BatchState::Cancelled,
            state == BatchState::Failed,
            counts.jobs() - counts.pending,
            counts.jobs(),
        )
    }

    pub(super) fn of_workflow(row: &WorkflowRow) -> Self {
        let ended = &row.ended;
        let failed = ended.dead + ended.expired;
        let done = ended.succeeded + ended.cancelled + ended.skipped + failed;
        Self::of_group(
            row.ended_at != 0,
            ended.cancelled > 0 && failed == 0,
            failed > 0,
            done.into(),
            row.jobs.into(),
        )
    }

    fn of_group(finished: bool, cancelled: bool, failed: bool, done: u64, total: u64) -> Self {
        let state = match () {
            () if !finished => State::Running,
            () if cancelled => State::Cancelled,
            () if failed => State::Failed,
            () => State::Succeeded,
        };
        Self {
            state,
            finished,
            done,
            total,
            unit: "jobs".to_owned(),
            ..Self::default()
        }
    }
}
