//! The [`Context`] through which a handler inspects and reports on its attempt.

use std::any::Any;
use std::collections::HashMap;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use muster_proto::v1;
use parking_lot::Mutex;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::children::Children;
use super::durable::{CheckpointGuard, FailedJob, Linger};
use super::failure::JobError;
use super::log::{self, Lines};
use super::notes::{self, Notes};
use super::state::State;
use super::step::Steps;
use crate::client::Client;
use crate::duration::after;
use crate::events::ReceivedEvent;
use crate::jobs::details::{DEBUG, REPLAY_OF};
use crate::jobs::hooks::LEVEL_6;
use crate::jobs::id::JobId;
use crate::jobs::views::time;
use crate::workflows::ParentResult;

/// The reason why an attempt should stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StopReason {
    /// A client requested cancellation. The handler should return [`crate::JobError::cancelled`]. Any error is now
    /// treated as a cancellation, but a successful result still counts as a success unless a step was left unfinished.
    Cancel,
    /// The lease was lost or the attempt timed out, so the job may be running elsewhere. An asynchronous handler is
    /// dropped at its next `await`, and the result of a blocking handler is ignored.
    LeaseLost,
    /// The worker is shutting down and its drain period has elapsed. The job is about to be handed back.
    Shutdown,
}

/// A handler's view of the current attempt. It is cheap to clone.
#[derive(Clone, Debug)]
pub struct Context {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    id: JobId,
    tenant: String,
    queue: String,
    kind: String,
    schema_version: u32,
    attempt: u32,
    max_attempts: u32,
    fence: u64,
    timeout: Mutex<Option<Timeout>>,
    /// True if the job is suspected of crashing workers, because an earlier attempt was lost with its worker. The
    /// worker must then notify the cluster before it starts the handler.
    suspect: bool,
    claimed: AtomicBool,
    available_at: Option<SystemTime>,
    metadata: HashMap<String, String>,
    limit_keys: Vec<String>,
    ordering_key: String,
    sequence: u64,
    state: Arc<State>,
    notes: Arc<Notes>,
    /// The number of heartbeats, progress reports, checkpoints and log calls so far. Resending does not change it.
    updates: AtomicU64,
    lines: Lines,
    checkpoint: Bytes,
    /// The state that the handler last saved for the next attempt. It is sent again if the worker opens a new session.
    saved_checkpoint: Mutex<Option<Bytes>>,
    /// The latest progress, which is also sent again.
    saved_progress: Mutex<Option<v1::Progress>>,
    /// The latest progress report of a replay, which is sent when the replay ends.
    replayed_progress: Mutex<Option<Box<v1::Progress>>>,
    heartbeat_timeout: Option<Duration>,
    feature_level: u32,
    generation: u32,
    failed_job: Option<Box<FailedJob>>,
    steps: Steps,
    parents: Vec<ParentResult>,
    batch: Option<JobId>,
    event: Option<Box<ReceivedEvent>>,
    children: Mutex<Children>,
    has_warned_of_skip: AtomicBool,
    token: CancellationToken,
    stop: OnceLock<StopReason>,
    /// True once the job has been passed to a handler that processes jobs in groups, and is no longer waiting for its
    /// group to fill.
    in_call: AtomicBool,
}

/// The time at which an attempt times out, on this machine's system clock and monotonic clock.
#[derive(Clone, Copy, Debug)]
struct Timeout {
    deadline: Option<SystemTime>,
    at: Instant,
}

impl Timeout {
    fn after(left: Duration) -> Self {
        Self {
            deadline: SystemTime::now().checked_add(left),
            at: after(Instant::now(), left),
        }
    }
}

impl Context {
    pub(super) fn new(id: JobId, job: v1::LeasedJob, state: Arc<State>, notes: Arc<Notes>, client: Client) -> Self {
        let timeout = time_left(&job, SystemTime::now()).map(Timeout::after);
        let linger = Linger::new(&job);
        let failed_job = job
            .failed_job
            .map(|failed| Box::new(FailedJob::decrypt(*failed, &job.tenant, &client)));
        let parents = job.parents.into_iter();
        let parents = parents.map(|parent| ParentResult::decrypt_from_proto(parent, &job.tenant, client.codec()));
        let parents = parents.collect();
        let event = job
            .event
            .map(|event| Box::new(client.codec().open_event(&job.tenant, *event).into()));
        let heartbeat_timeout = job.heartbeat_timeout.and_then(|time| time.try_into().ok());
        if let Some(timeout) = heartbeat_timeout {
            notes.adapt_to_timeout(timeout);
        }
        Self {
            inner: Arc::new(Inner {
                id,
                tenant: job.tenant,
                queue: job.queue,
                kind: job.kind,
                schema_version: job.schema_version,
                attempt: job.attempt,
                max_attempts: job.max_attempts,
                fence: job.fence,
                timeout: Mutex::new(timeout),
                suspect: job.suspect,
                claimed: AtomicBool::new(false),
                available_at: time(job.available_at),
                metadata: job.metadata,
                limit_keys: job.limit_keys,
                ordering_key: job.ordering_key,
                sequence: job.sequence,
                state,
                notes,
                updates: AtomicU64::new(0),
                lines: Lines::default(),
                checkpoint: job.checkpoint,
                saved_checkpoint: Mutex::default(),
                saved_progress: Mutex::default(),
                replayed_progress: Mutex::default(),
                heartbeat_timeout,
                feature_level: job.feature_level,
                generation: job.generation,
                failed_job,
                steps: Steps::new(client, job.steps, job.timeline, linger),
                parents,
                batch: Some(job.batch)
                    .filter(|id| !id.is_empty())
                    .and_then(|id| id.parse().ok()),
                event,
                children: Mutex::default(),
                has_warned_of_skip: AtomicBool::new(false),
                token: CancellationToken::new(),
                stop: OnceLock::new(),
                in_call: AtomicBool::new(false),
            }),
        }
    }

    pub(super) fn children(&self) -> &Mutex<Children> {
        &self.inner.children
    }

    pub(super) fn steps(&self) -> &Steps {
        &self.inner.steps
    }

    pub(super) fn has_level_6(&self) -> bool {
        self.inner.feature_level >= LEVEL_6
    }

    /// Returns the number of existing clones of this context.
    pub(super) fn clones(&self) -> usize {
        Arc::strong_count(&self.inner)
    }

    pub(super) fn is_suspect(&self) -> bool {
        self.inner.suspect
    }

    /// Claims the attempt, and returns true for the first caller only. The attempt's task calls it to start the
    /// handler, and the worker's pool calls it to hand the job back, so a job that was handed back never starts.
    pub(super) fn claim(&self) -> bool {
        !self.inner.claimed.swap(true, Ordering::AcqRel)
    }

    pub(super) fn restart_timeout(&self, left: Option<Duration>) {
        *self.inner.timeout.lock() = left.map(Timeout::after);
    }

    /// Returns the job's ID.
    pub fn job_id(&self) -> JobId {
        self.inner.id
    }

    /// Returns the tenant that owns the job.
    pub fn tenant(&self) -> &str {
        &self.inner.tenant
    }

    /// Returns the name of the job's queue.
    pub fn queue(&self) -> &str {
        &self.inner.queue
    }

    /// Returns the job's kind.
    pub fn kind(&self) -> &str {
        &self.inner.kind
    }

    /// Returns the version of the payload's schema.
    pub fn schema_version(&self) -> u32 {
        self.inner.schema_version
    }

    /// Returns the number of this attempt, starting at 1. It starts at 1 again after each suspension.
    pub fn attempt(&self) -> u32 {
        self.inner.attempt
    }

    /// Returns the number of times that the job has continued with [`Self::continue_with`].
    pub fn generation(&self) -> u32 {
        self.inner.generation
    }

    /// If this is an [`on_failure`](crate::Enqueue::on_failure) job, returns the job that did not succeed.
    pub fn failed_job(&self) -> Option<&FailedJob> {
        self.inner.failed_job.as_deref()
    }

    /// Returns the maximum number of attempts that may fail or time out. If the last attempt fails, the job becomes
    /// dead.
    pub fn max_attempts(&self) -> u32 {
        self.inner.max_attempts
    }

    /// Returns the fencing token, which is greater than that of every earlier attempt of any job.
    ///
    /// Pass it to the services that the job writes to, and have them reject tokens lower than the highest they have
    /// seen.
    pub fn fence(&self) -> u64 {
        self.inner.fence
    }

    /// Returns the time at which the attempt times out, or `None` if it has no timeout. The time is computed from this
    /// machine's clock when the job arrives.
    pub fn deadline(&self) -> Option<SystemTime> {
        (*self.inner.timeout.lock())?.deadline
    }

    /// Returns the time until the attempt times out, or `None` if it has no timeout. It is not affected by changes to
    /// the system clock.
    pub fn time_left(&self) -> Option<Duration> {
        let times_out_at = (*self.inner.timeout.lock())?.at;
        Some(times_out_at.saturating_duration_since(Instant::now()))
    }

    /// Returns the time at which the job became available, from which its start latency is measured.
    pub fn available_at(&self) -> Option<SystemTime> {
        self.inner.available_at
    }

    /// Returns the metadata with which the job was enqueued.
    pub fn metadata(&self) -> &HashMap<String, String> {
        &self.inner.metadata
    }

    /// Returns the ID of the original job if this job is a replay. A handler can use it to skip side effects that must not
    /// be repeated.
    pub fn replay_of(&self) -> Option<JobId> {
        self.inner.metadata.get(REPLAY_OF)?.parse().ok()
    }

    /// Returns true if this job is a replay of a finished job.
    pub fn is_replay(&self) -> bool {
        self.inner.metadata.contains_key(REPLAY_OF)
    }

    /// Returns true if the job was enqueued in debug mode, in which workers also capture its debug-level log lines.
    pub fn is_debug(&self) -> bool {
        self.inner.metadata.get(DEBUG).is_some_and(|value| value == "true")
    }

    /// If a schedule created the job, returns the time for which it was scheduled, regardless of how late the job runs.
    /// A nightly report can use it to determine which night to cover.
    pub fn scheduled_for(&self) -> Option<SystemTime> {
        let text = self.inner.metadata.get("muster-scheduled-for")?;
        text.parse::<prost_types::Timestamp>().ok()?.try_into().ok()
    }

    /// Returns the job's limit keys, which name the rate-limited resources that it uses. The handler can report one of
    /// them with [`crate::JobError::throttled`].
    pub fn limit_keys(&self) -> &[String] {
        &self.inner.limit_keys
    }

    /// Returns the job's ordering key, if it has one.
    pub fn ordering_key(&self) -> Option<&str> {
        Some(self.inner.ordering_key.as_str()).filter(|key| !key.is_empty())
    }

    /// Returns the job's position among the jobs with its ordering key, or 0 if it has no ordering key.
    ///
    /// The position increases with each job, so a service that stores the highest position for each key can reject late
    /// writes.
    pub fn sequence(&self) -> u64 {
        self.inner.sequence
    }

    /// Returns the outcomes of the workflow jobs that this job depends on, with up to 1 MiB of their results in total.
    pub fn parents(&self) -> &[ParentResult] {
        &self.inner.parents
    }

    /// Returns the outcome of the workflow job called `name` that this job depends on.
    pub fn parent(&self, name: &str) -> Option<&ParentResult> {
        self.inner.parents.iter().find(|parent| parent.name == name)
    }

    /// Returns the ID of the batch that contains the job, if any. If batches are nested, this is the innermost batch.
    pub fn batch(&self) -> Option<JobId> {
        self.inner.batch
    }

    /// Returns the event that the job waited for, or `None` if the job did not wait for an event or the wait timed out.
    pub fn event(&self) -> Option<&ReceivedEvent> {
        self.inner.event.as_deref()
    }

    /// Returns the value of type `T` that was passed to [`crate::WorkerBuilder::state`], such as a connection pool, a
    /// client or settings.
    ///
    /// If there is no such value, returns an error that fails the attempt when propagated with `?`.
    pub fn state<T: Any + Send + Sync>(&self) -> Result<&T, JobError> {
        self.inner.state.get().ok_or_else(|| {
            let message = format!(
                "WorkerBuilder::state received no value of type {}",
                std::any::type_name::<T>()
            );
            JobError::retry(message).with_class("NoState")
        })
    }

    /// Sends a heartbeat for this attempt.
    ///
    /// A job with a heartbeat timeout must send one within each timeout period, or it loses its lease and is
    /// reassigned. Progress reports and checkpoints also count as heartbeats. This call is cheap, because updates are
    /// coalesced and sent about once per second.
    pub fn heartbeat(&self) {
        self.count_update();
        self.inner.notes.update(self.fence(), |_| {});
    }

    fn count_update(&self) {
        self.inner.updates.fetch_add(1, Ordering::Relaxed);
    }

    /// Returns the number of the attempt's next note. The notes must be locked.
    pub(super) fn note_sequence(&self) -> u64 {
        self.inner.updates.load(Ordering::Relaxed)
    }

    /// Returns the maximum time between heartbeats before the attempt loses its lease, or `None` if the job does not
    /// require heartbeats.
    pub fn heartbeat_timeout(&self) -> Option<Duration> {
        self.inner.heartbeat_timeout
    }

    /// Saves up to 64 KiB of state for the next attempt, in case this attempt does not succeed.
    ///
    /// The next attempt receives the most recent checkpoint from [`Context::last_checkpoint`]. The checkpoint is queued
    /// when this method returns and is written to the log within about a second. A queued checkpoint is recorded before
    /// the outcome that the attempt reports. While the cluster's job memory is exhausted, the job keeps its earlier
    /// checkpoint instead of a larger one.
    ///
    /// Fails if the handler has listened for a signal since it called [`Context::last_checkpoint`], because every run
    /// must receive all earlier signals again.
    pub fn checkpoint(&self, state: impl Into<Bytes>) -> Result<(), JobError> {
        let state = state.into();
        notes::check_checkpoint(state.len())?;
        let waits = self.steps().waits();
        if waits.checkpoint_guard(CheckpointGuard::before_checkpoint)? {
            self.warn_of_skip(
                "a checkpoint follows `enqueue_on_success` or a received signal, so a retry that skips that call loses \
                the follow-up job or leaves the signal unread; make the call after the last checkpoint, or before \
                `last_checkpoint`",
            );
        }
        self.inner.notes.update(self.fence(), |note| {
            // Count it while the notes are locked, so that an older checkpoint cannot receive its number.
            self.count_update();
            *self.inner.saved_checkpoint.lock() = Some(state.clone());
            note.checkpoint = Some(state);
        });
        Ok(())
    }

    /// Returns the checkpoint that an earlier attempt saved, if any.
    pub fn last_checkpoint(&self) -> Option<&Bytes> {
        self.steps().waits().checkpoint_guard(CheckpointGuard::note_resume);
        Some(&self.inner.checkpoint).filter(|state| !state.is_empty())
    }

    /// Reports the attempt's progress to clients that read or watch the job.
    ///
    /// `done` of `total` units are complete, where a `total` of 0 means unknown. `unit` names what is being counted,
    /// and `message` is a human-readable status line. Progress never decreases: a report with a lower `done` value than
    /// before is ignored. After a suspension, the job keeps its earlier progress until the handler has passed the step at
    /// which it was suspended.
    pub fn progress(&self, done: u64, total: u64, unit: impl Into<String>, message: impl Into<String>) {
        let progress = v1::Progress {
            done,
            total,
            unit: unit.into(),
            message: message.into(),
            at: None,
        };
        if self.steps().waits().is_replaying() {
            *self.inner.replayed_progress.lock() = Some(Box::new(progress));
            return self.heartbeat();
        }
        self.send_replayed_progress();
        self.send_progress(progress);
    }

    /// Sends the progress that was held back during a replay, if the replay has finished.
    pub(super) fn send_replayed_progress(&self) {
        let has_ended = |_: &mut _| !self.steps().waits().is_replaying();
        let progress = self.inner.replayed_progress.lock().take_if(has_ended);
        if let Some(progress) = progress {
            self.send_progress(*progress);
        }
    }

    fn send_progress(&self, progress: v1::Progress) {
        *self.inner.saved_progress.lock() = Some(progress.clone());
        self.count_update();
        self.inner.notes.report_progress(self.fence(), progress);
    }

    /// Appends a line to the attempt's log, which is stored in the cluster.
    ///
    /// `muster job logs` shows the log, even while the job is running. The most recent 16 KiB are retained per attempt.
    /// Multi-line text is split into separate lines, and each line is truncated to 4 KiB. Lines are encrypted if the
    /// client has a keyring.
    ///
    /// This call is cheap. Lines are sent about once per second, and any remaining lines are sent before the attempt's
    /// outcome. After a suspension, lines are dropped until the handler has passed the step at which it was suspended.
    ///
    /// ```
    /// # fn handler(ctx: muster_client::Context, rows: usize) {
    /// ctx.log(format!("{rows} rows read"));
    /// # }
    /// ```
    pub fn log(&self, text: impl AsRef<str>) {
        if !self.inner.steps.waits().is_replaying() {
            self.append_lines(text.as_ref());
        }
    }

    /// Writes a warning to the attempt's log, even during a replay, and to the process log.
    pub(super) fn warn(&self, class: &str, message: &str) {
        // Without a parent span, `LogLayer` does not add the line a second time.
        tracing::warn!(parent: None, job = %self.job_id(), kind = self.kind(), attempt = self.attempt(), class, "{message}");
        self.append_lines(&format!("{class}: {message}"));
    }

    /// Warns once that a retry may skip a call. It does not wait for a failure, because a crash leaves no time to warn.
    pub(super) fn warn_of_skip(&self, message: &str) {
        if !self.inner.has_warned_of_skip.swap(true, Ordering::Relaxed) {
            self.warn("CallMayBeSkipped", message);
        }
    }

    fn append_lines(&self, text: &str) {
        let codec = self.inner.steps.codec();
        for line in text.lines() {
            let line = codec.seal_error(self.tenant(), self.kind(), log::truncate_line(line).to_owned());
            self.inner.lines.push(line);
        }
        self.count_update();
        self.queue_log_lines();
    }

    fn queue_log_lines(&self) {
        self.inner.notes.update(self.fence(), |note| {
            note.log.get_or_insert_default();
        });
    }

    /// Takes the attempt's log lines that have not been sent to the cluster yet.
    pub(super) fn take_lines(&self) -> Option<v1::JobLog> {
        self.inner.lines.take()
    }

    /// Returns the size of the checkpoint and the log lines that [`Self::resend_notes`] queues.
    pub(super) fn retained_note_bytes(&self) -> usize {
        let checkpoint = self.inner.saved_checkpoint.lock().as_ref().map_or(0, Bytes::len);
        checkpoint + self.inner.lines.retained_bytes()
    }

    /// Queues the attempt's log lines, progress and checkpoint for sending again, because a broken stream may have lost
    /// them.
    pub(super) fn resend_notes(&self) {
        if self.inner.lines.mark_unsent() {
            self.queue_log_lines();
        }
        let progress = &self.inner.saved_progress;
        if progress.lock().is_some() {
            self.inner
                .notes
                .update(self.fence(), |note| note.progress.clone_from(&progress.lock()));
        }
        let saved = &self.inner.saved_checkpoint;
        if saved.lock().is_some() {
            // Read the checkpoint while the notes are locked, so that it cannot overwrite a newer checkpoint.
            self.inner
                .notes
                .update(self.fence(), |note| note.checkpoint.clone_from(&saved.lock()));
        }
    }

    /// Records that the job has stopped waiting for other jobs, and has been passed with them to a handler that
    /// processes jobs in groups.
    pub(super) fn begin_call(&self) {
        self.inner.in_call.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_in_call(&self) -> bool {
        self.inner.in_call.load(Ordering::Relaxed)
    }

    /// Returns a token that is cancelled when the attempt should stop. Pass it to the code that the handler calls.
    ///
    /// A handler that calls this method outside a step must act on the token, because a cancellation then rejects none
    /// of its steps.
    pub fn cancellation(&self) -> &CancellationToken {
        self.observe_stop();
        &self.inner.token
    }

    /// Returns the reason why the attempt should stop, or `None` if it should continue.
    pub fn stop_reason(&self) -> Option<StopReason> {
        self.inner.stop.get().copied().inspect(|_| self.observe_stop())
    }

    /// Waits until the attempt should stop, and returns the reason.
    pub async fn cancelled(&self) -> StopReason {
        self.stopped().await;
        self.stop_reason().unwrap_or(StopReason::Cancel)
    }

    /// Like [`Self::cancelled`], but does not count as an observation by the handler.
    pub(super) async fn stopped(&self) {
        let mut cancelled = pin!(self.inner.token.cancelled());
        poll_fn(|cx| {
            let waker = self.steps().waits().idle_waker(cx.waker());
            cancelled.as_mut().poll(&mut std::task::Context::from_waker(&waker))
        })
        .await;
    }

    /// Asks the attempt to stop. The first reason is retained, although [`super::pool`] gives a lost lease precedence
    /// over other reasons.
    pub(super) fn stop(&self, reason: StopReason) {
        self.steps().waits().latch(|latch| {
            latch.stop(reason);
            let _ = self.inner.stop.set(reason);
        });
        self.inner.token.cancel();
        self.steps().waits().wake_driver();
    }
}

/// Returns the attempt's remaining time as reported by the node. Older nodes report only a deadline, which is compared
/// with `now`.
fn time_left(job: &v1::LeasedJob, now: SystemTime) -> Option<Duration> {
    let reported = job.time_left.and_then(|left| left.try_into().ok());
    let computed = || Some(time(job.deadline)?.duration_since(now).unwrap_or_default());
    reported.or_else(computed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reported_time_left_takes_precedence_over_deadline() {
        let now = SystemTime::now();
        let seconds = Duration::from_secs;
        let check = |reported: Option<u64>, deadline: Option<SystemTime>, expected: Option<u64>| {
            let job = v1::LeasedJob {
                deadline: deadline.map(Into::into),
                time_left: reported.map(|reported| seconds(reported).try_into().unwrap()),
                ..v1::LeasedJob::default()
            };
            assert_eq!(time_left(&job, now), expected.map(seconds));
        };
        check(Some(60), Some(now - seconds(600)), Some(60));
        check(None, Some(now + seconds(5)), Some(5));
        check(None, Some(now - seconds(5)), Some(0));
        check(None, None, None);
    }
}
