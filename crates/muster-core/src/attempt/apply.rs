//! Records attempts when they end.

use super::row::{Attempt, AttemptEnd};
use crate::collections::refs::JobRef;
use crate::core::Core;
use crate::jobs::job::JobError;
use crate::level::Feature;
use crate::protocol::ids::{Name, NodeId};

/// The worker that ran a job whose first attempt succeeded. It is recorded instead of a full attempt history.
pub(crate) struct SoleWorker {
    pub(crate) name: Name,
    pub(crate) node: NodeId,
    pub(crate) build: Option<Name>,
}

impl Core {
    /// Adds the current attempt, with this outcome, to the job's history. Must be called before the attempt is removed
    /// from the job.
    ///
    /// A first attempt with which the job succeeds is not stored. Only its worker is returned, because the job's row
    /// contains the other details.
    pub(crate) fn record_attempt(
        &mut self,
        number: JobRef,
        end: AttemptEnd,
        error: JobError,
        job_succeeds: bool,
    ) -> Option<SoleWorker> {
        let job = &self.jobs[number];
        let run = job.run.as_ref().filter(|_| self.has(Feature::AttemptHistory))?;
        let session = &self.sessions[run.session].row.spec;
        let build = session
            .class
            .build()
            .filter(|_| self.has(Feature::AttemptBuilds))
            .cloned();
        if job_succeeds && job.rare.as_ref().is_none_or(|rare| rare.past.is_empty()) {
            return Some(SoleWorker {
                name: session.worker.clone(),
                node: session.node,
                build,
            });
        }
        let attempt = Attempt {
            number: job.attempts,
            lease: run.lease,
            worker: session.worker.clone(),
            node: session.node,
            started_at: job.started_at,
            ended_at: self.meta.now,
            end,
            error,
            again: false,
            build,
        };
        self.change_rare_fields(number, |rare| rare.past.push(attempt));
        None
    }
}
