//! Simulated heartbeats, progress, checkpoints and steps.

use bytes::Bytes;
use muster_core::{Command, JobId, LeaseId, Name, Note, Progress, Step, StepReport};

use crate::workload::Rng;

/// Returns a random command from a running attempt whose progress is about `parts`: either a heartbeat, which may carry
/// progress and a checkpoint, or a completed step. Some heartbeats report less progress than before, and some steps are
/// repeated with a different result.
pub(super) fn next_note(
    tenant: &Name,
    (job, lease): (JobId, LeaseId),
    parts: u64,
    said_at: u64,
    rng: &mut Rng,
) -> Command {
    let data = Bytes::copy_from_slice(&rng.word().to_le_bytes());
    if rng.percent(20) {
        let (tenant, name) = (tenant.clone(), rng.pick(&["fetch", "charge", "ship"]).into());
        let step = Step {
            name,
            result: data,
            ..Step::default()
        };
        return Command::KeepStep(Box::new(StepReport {
            tenant,
            job,
            lease,
            step,
            after: None,
        }));
    }
    let progress = Progress {
        done: parts + rng.below(20),
        ..Progress::default()
    };
    let notes = vec![Note {
        checkpoint: rng.percent(60).then_some(data),
        progress: rng.percent(70).then_some(progress),
        ..Note::heartbeat(job, lease)
    }];
    Command::Notes { said_at, notes }
}
