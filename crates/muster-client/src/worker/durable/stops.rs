//! Applies the stop latch to new steps and to the handler's result.

use std::time::Duration;

use muster_proto::v1;

use super::latch::StopLatch;
use super::suspension::{IN_STEP_FUNCTION, Waits};
use crate::worker::capacity::REPORT_TIME;
use crate::worker::context::Context;
use crate::worker::failure::JobError;

/// A guard for a new step, which counts as interrupted if it is dropped before [`Self::finish`].
pub(in crate::worker) struct Admitted<'a> {
    waits: &'a Waits,
    id: Option<v1::StepId>,
}

impl Admitted<'_> {
    pub(in crate::worker) fn finish(mut self, is_stored: bool) {
        match self.id.take() {
            Some(id) if is_stored => self.waits.latch(|latch| latch.complete(&id)),
            Some(id) => self.waits.latch(|latch| latch.fail(&id)),
            None => {}
        }
    }
}

impl Drop for Admitted<'_> {
    fn drop(&mut self) {
        if let Some(id) = &self.id {
            self.waits.latch(|latch| latch.interrupt(id));
        }
    }
}

impl Context {
    /// Fails if a stop request prevents this new step from starting.
    pub(in crate::worker) async fn admit(&self, id: v1::StepId) -> Result<Admitted<'_>, JobError> {
        let waits = self.steps().waits();
        if let Some(error) = waits.latch(|latch| latch.reject(&id)) {
            // A loop that retries the step must not block the runtime.
            tokio::task::yield_now().await;
            return Err(error);
        }
        Ok(Admitted { waits, id: Some(id) })
    }

    /// Records that the handler can see a cancellation. A step's function does not count, because it may ignore it.
    pub(in crate::worker) fn observe_stop(&self) {
        if IN_STEP_FUNCTION.try_with(|_| ()).is_err() {
            self.steps().waits().latch(StopLatch::observe);
        }
    }

    /// Converts the handler's result to that of the attempt. A success first waits for the steps of spawned tasks.
    pub(in crate::worker) async fn conclude<T>(&self, result: Result<T, JobError>) -> Result<T, JobError> {
        let waits = self.steps().waits();
        if waits.calls() == 0 || result.as_ref().is_err_and(|error| error.suspension().is_none()) {
            return result;
        }
        if result.is_ok() && waits.has_calls_in_flight() {
            // Boxed, so that the tasks of other jobs stay small.
            Box::pin(self.finish_spawned_steps()).await;
        }
        let stop = waits.latch(|latch| latch.outcome());
        stop.map_or(result, Err)
    }

    async fn finish_spawned_steps(&self) {
        let limit = self.time_left().unwrap_or(Duration::MAX).saturating_sub(REPORT_TIME);
        let finished = tokio::time::timeout(limit, self.steps().waits().finish_calls()).await;
        if finished.is_err() {
            tracing::warn!(job = %self.job_id(), "abandoning an unawaited step, because the attempt is about to time out");
        }
    }
}
