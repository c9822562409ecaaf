//! Builds the records of durable functions for hand-written test histories.

use super::*;

/// The job whose handler uses steps.
pub const HANDLER: Id = id(9);

/// Adds an entry at index 20 that starts [`HANDLER`], and one at index 21 with `effects`.
pub fn run_handler(history: &mut Vec<Record>, effects: Vec<Effect>) {
    let start = vec![
        accepted(HANDLER, 0),
        entered(HANDLER, JobState::Running),
        granted(HANDLER, 20 << 24, 1),
    ];
    history.extend([applied(20, start), applied(21, effects)]);
}

/// Returns a pending timer.
pub fn timer(name: &str, until: u64) -> StepRecord {
    StepRecord {
        key: (name.into(), 0),
        source: StepType::Timer,
        state: StepState::Pending,
        position: 0,
        result: 0,
        bytes: 0,
        until,
        message: None,
    }
}

pub fn completed(step: StepRecord, position: u32) -> StepRecord {
    StepRecord {
        state: StepState::Succeeded,
        position,
        ..step
    }
}

/// Returns the log effect that changes a step of [`HANDLER`].
pub fn changed(step: StepRecord) -> Effect {
    Effect::StepChanged {
        job: HANDLER,
        step: Box::new(step),
    }
}

/// Returns the log effects that accept and store a new signal with the name `approval`.
pub fn signal(job: Id, id: &str, number: u32) -> Vec<Effect> {
    let key: StepKey = ("approval".into(), number);
    let step = Box::new(StepRecord {
        key: key.clone(),
        source: StepType::Signal,
        message: Some(id.into()),
        ..completed(timer("", 0), number)
    });
    let signal = Signalled {
        job,
        id: id.into(),
        key,
        payload: 0,
        existed: false,
    };
    vec![Effect::Signalled(Box::new(signal)), Effect::StepChanged { job, step }]
}
