//! The job that a failure hook cleans up after.

use muster_proto::v1;
use serde::de::DeserializeOwned;

use crate::client::Client;
use crate::jobs::id::JobId;
use crate::jobs::states::JobState;
use crate::jobs::steps::{StepInfo, StepState};
use crate::jobs::views::JobFailure;
use crate::worker::failure::JobError;
use crate::worker::step::{encrypted, unreadable};

/// A job that did not succeed, as it was when it finished. See [`crate::Context::failed_job`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FailedJob {
    /// ID of the job.
    pub id: JobId,
    /// Kind of the job.
    pub kind: String,
    /// The job's terminal state: dead, cancelled or expired.
    pub state: JobState,
    /// The job's last error, if it has one.
    pub error: Option<JobFailure>,
    /// The job's steps and signals. A function may also have had its effect without being stored.
    pub steps: Vec<StepInfo>,
}

impl FailedJob {
    pub(in crate::worker) fn decrypt(failed: v1::FailedJob, tenant: &str, client: &Client) -> Self {
        let functions = failed.steps.iter().map(|step| v1::StepRecord {
            name: step.name.clone(),
            r#type: v1::StepType::Function.into(),
            state: v1::StepState::Succeeded.into(),
            position: step.position,
            ..v1::StepRecord::default()
        });
        let mut timeline: Vec<v1::StepRecord> = functions.chain(failed.timeline).collect();
        timeline.sort_by_key(|record| (record.state() == v1::StepState::Pending, record.position));
        let mut job = v1::Job {
            tenant: tenant.to_owned(),
            kind: failed.kind,
            error: failed.error,
            steps: failed.steps,
            timeline,
            ..v1::Job::default()
        };
        let steps = client.take_timeline(&mut job);
        job.steps.clear();
        client.codec().open_job(&mut job);
        Self {
            id: failed.id.parse().unwrap_or_default(),
            kind: job.kind,
            state: JobState::from_proto(failed.state),
            error: job.error.map(JobFailure::from),
            steps,
        }
    }

    /// Returns the step with this name. Signals have their own namespace, and are found only in [`Self::steps`].
    pub fn step(&self, name: &str) -> Option<&StepInfo> {
        let mut steps = self.steps.iter().filter(|step| step.signal_number.is_none());
        steps.find(|step| step.name == name)
    }

    /// Returns the JSON result of the step with this name, or `None` if the job has no such step that succeeded.
    pub fn result<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>, JobError> {
        let Some(step) = self.step(name).filter(|step| step.state == StepState::Succeeded) else {
            return Ok(None);
        };
        if let Some(key) = step.result_key() {
            return Err(encrypted(
                name,
                &format!("this worker cannot decrypt it with key {key}"),
            ));
        }
        let json: &[u8] = if step.result.is_empty() { b"null" } else { &step.result };
        let result = serde_json::from_slice(json).map_err(|error| unreadable(name, &error))?;
        Ok(Some(result))
    }
}
