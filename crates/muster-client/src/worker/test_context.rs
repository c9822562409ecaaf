//! A [`Context`] for calling a handler directly in a unit test.

use std::any::Any;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use muster_proto::v1;
use serde::Serialize;
use serde_json::Value;

use super::context::{Context, StopReason};
use super::notes::Notes;
use super::state::State;
use crate::jobs::definition::{JSON, Job};
use crate::jobs::id::JobId;
use crate::jobs::views::Progress;
use crate::testing::{RecordedJob, Recorder, lease, next_fence};

/// One attempt of a job, without a cluster. Pass [`Self::context`] to a handler, and then inspect what the handler did.
///
/// Call the `with_` methods before [`Self::context`]. Those that take a value panic if it cannot be serialised as JSON.
///
/// ```
/// use muster_client::testing::TestContext;
/// use muster_client::{Context, Job, JobError};
/// # #[derive(serde::Serialize, serde::Deserialize)] struct Charge { cents: u32 }
/// # impl Job for Charge { const KIND: &'static str = "charge"; type Output = String; }
///
/// async fn charge(job: Charge, ctx: Context) -> Result<String, JobError> {
///     ctx.step("pay", async || Ok::<_, JobError>(format!("paid {}", job.cents))).await
/// }
///
/// # #[tokio::main(flavor = "current_thread")] async fn main() {
/// let test = TestContext::new::<Charge>();
/// charge(Charge { cents: 950 }, test.context()).await.unwrap();
/// assert_eq!(test.steps()["pay"], "paid 950");
/// # }
/// ```
#[derive(Debug)]
#[must_use]
pub struct TestContext {
    id: JobId,
    job: v1::LeasedJob,
    state: State,
    recorder: Recorder,
    notes: Arc<Notes>,
    context: OnceLock<Context>,
}

impl TestContext {
    /// Creates the first attempt of a job of type `J` in the tenant `default`.
    pub fn new<J: Job>() -> Self {
        let id = JobId::new();
        let spec = v1::JobSpec {
            id: id.to_string(),
            tenant: "default".to_owned(),
            queue: J::QUEUE.to_owned(),
            kind: J::KIND.to_owned(),
            schema_version: J::VERSION,
            ..v1::JobSpec::default()
        };
        Self {
            id,
            job: lease(spec),
            state: State::default(),
            recorder: Recorder::new(),
            notes: Arc::new(Notes::with_history()),
            context: OnceLock::new(),
        }
    }

    /// Sets the attempt's number, and the job's maximum number of attempts. The defaults are 1 and 20.
    pub fn with_attempt(self, attempt: u32, max_attempts: u32) -> Self {
        self.change(|job| (job.attempt, job.max_attempts) = (attempt, max_attempts))
    }

    /// Adds the result of a step as if an earlier attempt had stored it, so that the handler skips that step.
    pub fn with_step(self, name: impl Into<String>, result: impl Serialize) -> Self {
        let (name, result) = (name.into(), json(result));
        self.change(|job| job.steps.push(v1::Step { name, result }))
    }

    /// Sets the checkpoint that an earlier attempt saved.
    pub fn with_checkpoint(self, state: impl Into<Bytes>) -> Self {
        self.change(|job| job.checkpoint = state.into())
    }

    /// Adds a metadata entry to the job.
    pub fn with_metadata(self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.change(|job| drop(job.metadata.insert(key.into(), value.into())))
    }

    /// Adds a workflow job called `name` that this job depends on, and that succeeded with this result.
    pub fn with_parent(self, name: impl Into<String>, result: impl Serialize) -> Self {
        let parent = v1::ParentResult {
            name: name.into(),
            job_id: JobId::new().to_string(),
            state: v1::JobState::Succeeded.into(),
            result: json(result),
            ..v1::ParentResult::default()
        };
        self.change(|job| job.parents.push(parent))
    }

    /// Sets the event that the job waited for.
    pub fn with_event(self, name: impl Into<String>, payload: impl Serialize) -> Self {
        let event = v1::ReceivedEvent {
            name: name.into(),
            id: JobId::new().to_string(),
            payload: Some(v1::Payload {
                data: json(payload),
                content_type: JSON.to_owned(),
                ..v1::Payload::default()
            }),
        };
        self.change(|job| job.event = Some(Box::new(event)))
    }

    /// Provides a value for [`Context::state`].
    pub fn with_state<T: Any + Send + Sync>(mut self, value: T) -> Self {
        self.state.insert(value);
        self.change(|_| {})
    }

    /// Uses this recorder for the handler's calls, for example because the handler's state contains its client.
    pub fn with_recorder(mut self, recorder: &Recorder) -> Self {
        self.recorder = recorder.clone();
        self.change(|_| {})
    }

    fn change(mut self, change: impl FnOnce(&mut v1::LeasedJob)) -> Self {
        assert!(
            self.context.get().is_none(),
            "a TestContext cannot be configured after it has been used"
        );
        change(&mut self.job);
        self
    }

    /// Returns the context to pass to the handler.
    pub fn context(&self) -> Context {
        let create = || {
            let (state, notes) = (Arc::new(self.state.clone()), Arc::clone(&self.notes));
            Context::new(self.id, self.job.clone(), state, notes, self.recorder.client())
        };
        let context = self.context.get_or_init(create).clone();
        // A test may call its handler again to check that completed steps are skipped.
        context.steps().free_names();
        context
    }

    /// Asks the handler to stop, as a cancellation, a lost lease or a shutdown would.
    pub fn stop(&self, reason: StopReason) {
        self.context().stop(reason);
    }

    /// Returns the job's next attempt, which receives this attempt's steps and checkpoint.
    pub fn retry(&self) -> Self {
        let steps = self.context().steps().results().into_iter();
        Self {
            id: self.id,
            job: v1::LeasedJob {
                attempt: self.job.attempt.saturating_add(1),
                fence: next_fence(),
                steps: steps.map(|(name, result)| v1::Step { name, result }).collect(),
                checkpoint: self.checkpoint().unwrap_or_default(),
                ..self.job.clone()
            },
            state: self.state.clone(),
            recorder: self.recorder.clone(),
            notes: Arc::new(Notes::with_history()),
            context: OnceLock::new(),
        }
    }

    /// Returns every progress report of this attempt, in order.
    pub fn progress(&self) -> Vec<Progress> {
        let reports = self.notes.progress_history().into_iter();
        let progress = |report: v1::Progress| Progress {
            done: report.done,
            total: report.total,
            unit: report.unit,
            message: report.message,
            at: None,
        };
        reports.map(progress).collect()
    }

    /// Returns the results of the job's stored steps by name, including those of earlier attempts.
    pub fn steps(&self) -> BTreeMap<String, Value> {
        let steps = self.context().steps().results().into_iter();
        steps
            .map(|(name, result)| (name, serde_json::from_slice(&result).unwrap_or_default()))
            .collect()
    }

    /// Returns the checkpoint that the next attempt would receive.
    pub fn checkpoint(&self) -> Option<Bytes> {
        let saved = self.notes.unsent_checkpoint(self.job.fence);
        Some(saved.unwrap_or_else(|| self.job.checkpoint.clone())).filter(|state| !state.is_empty())
    }

    /// Returns the jobs that the cluster would enqueue if this attempt succeeded.
    pub fn children(&self) -> Vec<RecordedJob> {
        let specs = self.context().children().lock().jobs.clone();
        specs
            .into_iter()
            .map(|spec| RecordedJob::new(&self.job.tenant, spec))
            .collect()
    }

    /// Returns the lines of the attempt's log.
    pub fn log(&self) -> Vec<String> {
        let context = self.context();
        context.resend_notes();
        let lines = context.take_lines().unwrap_or_default().lines;
        lines.into_iter().map(|line| line.text).collect()
    }

    /// Returns the recorder that receives the jobs of [`Context::extend_batch`].
    pub fn recorder(&self) -> &Recorder {
        &self.recorder
    }
}

fn json(value: impl Serialize) -> Bytes {
    match serde_json::to_vec(&value) {
        Ok(json) => json.into(),
        Err(error) => panic!("the value cannot be serialised as JSON: {error}"),
    }
}
