//! The stored and reported forms of the durable steps that a job's handler completes.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::protocol::ids::{JobId, LeaseId, Name};
use crate::ranges::OutOfRange;

/// The maximum number of durable steps whose results a job's handler can save.
pub const STEPS_MAX: usize = 100;
/// The maximum total size of the names and results of a job's steps, in bytes.
pub const STEPS_BYTES_MAX: usize = 64 << 10;
/// The maximum length of a step's name, in bytes.
pub const STEP_NAME_MAX: usize = 128;
/// The memory overhead of a job's saved step in bytes, excluding its name and result.
const STEP_MEMORY: usize = 64;

/// A part of a job's handler that has completed. Its result is saved, so later attempts do not run it again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Step {
    /// The step's name, which is unique within the job.
    pub name: Name,
    /// The step's result.
    pub result: Bytes,
}

impl Step {
    /// Checks the step's name and size, without regard to the job's other steps.
    pub fn check(&self) -> Result<(), OutOfRange> {
        if self.name.is_empty() || self.name.len() > STEP_NAME_MAX {
            let given = format!("{} bytes long", self.name.len());
            return Err(OutOfRange::new(
                "step.name",
                given,
                &format!("1 to {STEP_NAME_MAX} bytes"),
            ));
        }
        if self.bytes() > STEPS_BYTES_MAX {
            let allowed = format!("at most {STEPS_BYTES_MAX} bytes for all steps of a job");
            return Err(OutOfRange::new(
                "step.result",
                format!("{} bytes long", self.result.len()),
                &allowed,
            ));
        }
        Ok(())
    }

    pub(crate) fn bytes(&self) -> usize {
        self.name.len() + self.result.len()
    }

    /// Returns the approximate memory usage in bytes.
    pub(crate) fn memory(&self) -> usize {
        STEP_MEMORY + self.bytes()
    }
}

/// A worker's report that a job's handler has completed a durable step, whose result must be saved.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepReport {
    /// The caller's tenant, taken from its credentials.
    pub tenant: Name,
    /// The job whose handler completed the step.
    pub job: JobId,
    /// The attempt's lease.
    pub lease: LeaseId,
    /// The completed step.
    pub step: Step,
}
