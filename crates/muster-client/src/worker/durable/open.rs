//! Opens waits in the cluster, and decides what a rejection means for the job.

use std::time::Duration;

use muster_proto::v1;
use muster_proto::v1::new_step::Wait;
use muster_proto::v1::worker_service_client::WorkerServiceClient;
use tonic::Code;

use crate::connection::rpc::rpc;
use crate::error::{Error, Result};
use crate::worker::context::Context;
use crate::worker::failure::JobError;

/// The delay before a job runs again after a temporary rejection that specifies no delay, and the shortest such delay.
const POSTPONE_DEFAULT: Duration = Duration::from_secs(5);
const POSTPONE_MIN: Duration = Duration::from_secs(1);

impl Context {
    /// Opens a wait unless the job already has it. `wait` is called only for a new wait. `is_replayed` is false if later
    /// runs may skip the call.
    pub(super) async fn open_wait(
        &self,
        id: &v1::StepId,
        step_type: v1::StepType,
        is_replayed: bool,
        wait: impl FnOnce() -> Result<Wait>,
    ) -> Result<(), JobError> {
        let waits = self.steps().waits();
        waits.check_may_wait()?;
        let mut call = self.start_call(id)?;
        let is_unopened_signal = waits.timeline(|timeline| timeline.is_unopened_signal(id));
        match waits.status(id).map(|(stored, _)| stored) {
            // The cluster must record when the handler reached the signal, because a redrive from that signal discards
            // the steps after this position.
            Some(_) if is_unopened_signal => {}
            Some(stored) if stored == step_type => return Ok(()),
            Some(stored) => return Err(mismatch(&id.name, stored, step_type)),
            None => waits.end_replay(),
        }
        let admitted = self.admit(id.clone()).await?;
        let steps = vec![v1::NewStep {
            name: id.name.clone(),
            wait: Some(wait().map_err(|error| not_opened(&id.name, &error))?),
            // A checkpoint must not skip a wait for a signal, and the flag tells that wait from one of release 0.4.
            ordered: step_type == v1::StepType::Signal || (is_replayed && waits.is_ordered()),
        }];
        if step_type == v1::StepType::Event {
            waits.timeline(|timeline| timeline.event_waits.insert(id.name.clone()));
        }
        call.start_opening();
        let opened = waits.send(Box::pin(self.open_steps(steps))).await;
        admitted.finish(opened.is_ok());
        let error = match opened {
            Ok(records) => {
                waits.change(|state| state.merge(records));
                waits.timeline(|timeline| timeline.mark_signal_opened(id));
                return Ok(());
            }
            Err(error) => error,
        };
        match postponement(&id.name, &error) {
            Some(outcome) => Err(waits.postpone(call, outcome).await),
            None => Err(not_opened(&id.name, &error)),
        }
    }

    async fn open_steps(&self, steps: Vec<v1::NewStep>) -> Result<Vec<v1::StepRecord>> {
        let message = v1::OpenStepsRequest {
            job_id: self.job_id().to_string(),
            fence: self.fence(),
            steps,
            after_position: self.steps().waits().position(),
            with_functions: self.has_level_6(),
            wait: None,
        };
        let client = self.steps().client().with_tenant(self.tenant())?;
        // The jobs that fill a quota may need this worker's slot, so the handler must not wait for the quota.
        let sent = client.call_unless_full(rpc!(WorkerServiceClient::open_steps), message);
        Ok(sent.await?.steps)
    }
}

/// Returns the attempt's outcome if the error does not depend on the handler, which therefore must not see it.
fn postponement(name: &str, error: &Error) -> Option<JobError> {
    let reason = error.reason()?;
    let is_temporary = reason.retry_after.is_some()
        || matches!(reason.code, Code::Unavailable | Code::DeadlineExceeded | Code::Aborted)
        || matches!(
            reason.reason.as_str(),
            "BACKLOG_FULL" | "CONNECTION_BROKEN" | "DISK_FULL" | "LEASE_LOST" | "MEMORY_FULL" | "TENANT_SUSPENDED"
        );
    let delay = reason.retry_after.unwrap_or(POSTPONE_DEFAULT).max(POSTPONE_MIN);
    is_temporary.then(|| {
        JobError::snooze(delay)
            .with_class("StepNotKept")
            .with_message(format!("step {name:?} could not be opened: {error}"))
    })
}

fn not_opened(name: &str, error: &Error) -> JobError {
    let message = format!("step {name:?} could not be opened: {error}");
    let failure = match error.reason() {
        // This client detected that the cluster would ignore an option, and its message names the release.
        Some(reason) if reason.field.as_deref() == Some("on_failure") && reason.code == Code::Unimplemented => {
            JobError::retry(message)
        }
        Some(reason) if reason.is_unsupported() => needs_upgrade(&message),
        Some(reason) if reason.reason == "STEP_MISMATCH" => return JobError::retry(message).with_class("StepMismatch"),
        Some(reason) if reason.code != Code::InvalidArgument && reason.reason != "DEADLOCK" => JobError::retry(message),
        // Every later attempt would send the same invalid request.
        _ => JobError::permanent(message),
    };
    failure.with_class("StepNotKept")
}

/// Returns the retryable error for a cluster that does not support durable functions yet.
pub(in crate::worker) fn needs_upgrade(cause: &str) -> JobError {
    JobError::retry(format!(
        "durable functions need release 0.4 on every node, followed by `muster cluster upgrade`; {cause}"
    ))
}

/// Returns the error for a step name that the job has stored with another type. It is retryable, because a rollback of
/// the handler's code repairs it.
pub(in crate::worker) fn mismatch(name: &str, stored: v1::StepType, requested: v1::StepType) -> JobError {
    let (stored, requested) = (type_name(stored), type_name(requested));
    let message = format!("step {name:?} was stored with the type {stored}, but the handler uses the type {requested}");
    JobError::retry(message).with_class("StepMismatch")
}

pub(super) fn type_name(step_type: v1::StepType) -> &'static str {
    match step_type {
        v1::StepType::Function => "function",
        v1::StepType::Timer => "timer",
        v1::StepType::Event => "event",
        v1::StepType::Child => "child",
        v1::StepType::Signal => "signal",
        v1::StepType::Unspecified => "unknown",
    }
}
