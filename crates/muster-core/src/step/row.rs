//! The stored and reported forms of steps.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::protocol::ids::{JobId, LeaseId, Name};
use crate::ranges::OutOfRange;

/// Steps of a job.
pub const STEPS_MAX: usize = 100;
/// Bytes of their names and results together.
pub const STEPS_BYTES_MAX: usize = 64 << 10;
/// Bytes of a step's name.
pub const STEP_NAME_MAX: usize = 128;
/// Memory of a step besides.
const STEP_MEMORY: usize = 64;

/// Something that a handler has done.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Step {
    /// Its name, once in a job.
    pub name: Name,
    /// What it gave.
    pub result: Bytes,
}

impl Step {
    /// Whether it may be kept with a job that has no others.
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

    /// Bytes of memory, about.
    pub(crate) fn memory(&self) -> usize {
        STEP_MEMORY + self.bytes()
    }
}

/// A step that an attempt has done.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepReport {
    /// Owner, as the caller's credential has it.
    pub tenant: Name,
    /// The job.
    pub job: JobId,
    /// The lease under which it runs.
    pub lease: LeaseId,
    /// What was done.
    pub step: Step,
}
