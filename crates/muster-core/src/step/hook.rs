//! Enqueues the `on_failure` job of a job that did not succeed.

use super::row::{FailedJob, Step, StepSource};
use crate::core::Core;
use crate::jobs::job::{JobError, JobRow, JobSpec, JobState, Payload};
use crate::protocol::ids::JobId;

impl JobSpec {
    /// Returns the job that is enqueued if this job does not succeed. It gets its id only then.
    pub fn on_failure(&self) -> Option<&JobSpec> {
        self.extras.as_ref()?.on_failure.as_deref()
    }

    /// Replaces the job's payload, and that of its `on_failure` job if they were the same.
    pub fn replace_payload(&mut self, payload: Payload) {
        if let Some(hook) = self.hook_with_same_payload() {
            hook.payload = payload.clone();
        }
        self.payload = payload;
    }

    pub(super) fn hook_with_same_payload(&mut self) -> Option<&mut Self> {
        let hook = self.extras.as_mut()?.on_failure.as_deref_mut();
        hook.filter(|hook| hook.payload == self.payload)
    }

    /// Returns the error with which the job dies instead of continuing, if its hook could be left with an outdated payload.
    /// A ciphertext is bound to its kind, and reveals only its length.
    pub(crate) fn outdated_hook_error(&self) -> Option<JobError> {
        let (own, hook) = (&self.payload, &self.on_failure()?.payload);
        (own.digest != 0 && hook != own && hook.data.len() == own.data.len()).then(|| JobError {
            class: "HookArguments".into(),
            message: "an encrypted job cannot continue if its on_failure job may have the same arguments, because the \
                      cluster cannot update them; give the on_failure job other arguments"
                .into(),
            details: "".into(),
        })
    }
}

impl JobRow {
    /// Returns whether the job has finished in a way that enqueues its `on_failure` job. A replay that no worker received
    /// has nothing to undo.
    pub fn has_enqueued_failure_hook(&self) -> bool {
        let Some(extras) = self.spec.extras.as_ref().filter(|extras| extras.on_failure.is_some()) else {
            return false;
        };
        self.state.is_redrivable()
            && !(self.state == JobState::Cancelled && extras.on_cancel.is_some())
            && !(self.spec.is_replay() && self.past.is_empty())
    }

    /// Returns the job that cleans up after a finished job with an `on_failure` job: that job, or the `on_cancel` job
    /// that replaced it.
    pub fn enqueued_hook(&self) -> Option<JobId> {
        let extras = self.spec.extras.as_ref().filter(|extras| extras.on_failure.is_some())?;
        match &extras.on_cancel {
            Some(hook) if self.state == JobState::Cancelled => Some(hook.id),
            _ => self.has_enqueued_failure_hook().then(|| self.spec.id.failure_hook()),
        }
    }

    /// Returns whether the job's `on_failure` job may have undone steps that a redrive would skip.
    pub fn may_have_undone_steps(&self) -> bool {
        self.has_enqueued_failure_hook() && self.steps.iter().any(|step| step.opened != 0)
    }
}

impl Core {
    /// Arranges for the `on_failure` job of a job that has just finished to be enqueued at the end of the log entry.
    pub(crate) fn schedule_failure_hook(&mut self, row: &JobRow) {
        let Some(hook) = row.spec.on_failure().filter(|_| row.has_enqueued_failure_hook()) else {
            return;
        };
        let failed = FailedJob {
            job: row.spec.id,
            kind: row.spec.kind.clone(),
            state: row.state,
            error: row.error.clone().map(JobError::without_details),
            steps: row.steps.iter().filter(|step| !step.is_internal()).cloned().collect(),
        };
        let mut hook = JobSpec {
            id: row.spec.id.failure_hook(),
            tenant: row.spec.tenant.clone(),
            seed: row.spec.seed,
            ..hook.clone()
        };
        self.inherit_replay_mark(&row.spec, &mut hook);
        hook.inherit_payload_age(&row.spec, self.level());
        let extras = hook.extras.get_or_insert_default();
        extras.parent = Some(row.spec.id);
        extras.steps = vec![Step {
            source: StepSource::FailedJob(Box::new(failed)),
            ..Step::default()
        }];
        self.entry.followers.push(hook);
    }
}
