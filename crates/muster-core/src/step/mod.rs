//! Durable steps within a job's handler. Their results are stored with the job, so the next attempt resumes after the
//! last completed step.

mod apply;
mod row;

pub use row::{STEP_NAME_MAX, STEPS_BYTES_MAX, STEPS_MAX, Step, StepReport};

#[cfg(test)]
mod tests;
