//! What a handler knows about its attempt.

use std::any::Any;
use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use muster_proto::v1;
use parking_lot::Mutex;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::children::Children;
use super::failure::JobError;
use super::log::{self, Lines};
use super::notes::{self, Notes};
use super::state::State;
use super::step::Steps;
use crate::client::Client;
use crate::duration::after;
use crate::events::ReceivedEvent;
use crate::jobs::id::JobId;
use crate::jobs::views::time;
use crate::workflows::ParentResult;

/// Why an attempt should stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StopReason {
    /// A client asked for it. Return [`crate::JobError::cancelled`]; any error counts as that now, a success stays one.
    Cancel,
    /// The lease is gone: the job may be running elsewhere, or the attempt timed out. Asynchronous handlers are dropped at their next
    /// `await`; what a blocking one returns is of no effect.
    LeaseLost,
    /// The worker shuts down and its drain time is over: the job is handed back in a moment.
    Shutdown,
}

/// An attempt, as its handler sees it. Cheap to clone.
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
    /// By this machine's clocks, whatever they show.
    deadline: Option<SystemTime>,
    times_out_at: Option<Instant>,
    available_at: Option<SystemTime>,
    metadata: HashMap<String, String>,
    limit_keys: Vec<String>,
    ordering_key: String,
    sequence: u64,
    state: Arc<State>,
    notes: Arc<Notes>,
    lines: Lines,
    checkpoint: Bytes,
    heartbeat_timeout: Option<Duration>,
    steps: Steps,
    parents: Vec<ParentResult>,
    batch: Option<JobId>,
    event: Option<Box<ReceivedEvent>>,
    children: Mutex<Children>,
    token: CancellationToken,
    stop: OnceLock<StopReason>,
    /// Of a handler that takes jobs in groups: it has this one.
    in_call: AtomicBool,
}

impl Context {
    pub(super) fn new(id: JobId, job: v1::LeasedJob, state: Arc<State>, notes: Arc<Notes>, client: Client) -> Self {
        let now = SystemTime::now();
        let left = time_left(&job, now);
        let parents = job.parents.into_iter();
        let parents = parents.map(|parent| ParentResult::opened(parent, &job.tenant, client.codec()));
        let parents = parents.collect();
        let event = job
            .event
            .map(|event| Box::new(client.codec().open_event(&job.tenant, *event).into()));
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
                deadline: left.and_then(|left| now.checked_add(left)),
                times_out_at: left.map(|left| after(Instant::now(), left)),
                available_at: time(job.available_at),
                metadata: job.metadata,
                limit_keys: job.limit_keys,
                ordering_key: job.ordering_key,
                sequence: job.sequence,
                state,
                notes,
                lines: Lines::default(),
                checkpoint: job.checkpoint,
                heartbeat_timeout: job.heartbeat_timeout.and_then(|time| time.try_into().ok()),
                steps: Steps::new(client, job.steps),
                parents,
                batch: Some(job.batch)
                    .filter(|id| !id.is_empty())
                    .and_then(|id| id.parse().ok()),
                event,
                children: Mutex::default(),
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

    /// The job.
    pub fn job_id(&self) -> JobId {
        self.inner.id
    }

    /// Its owner.
    pub fn tenant(&self) -> &str {
        &self.inner.tenant
    }

    /// Its queue.
    pub fn queue(&self) -> &str {
        &self.inner.queue
    }

    /// Its kind.
    pub fn kind(&self) -> &str {
        &self.inner.kind
    }

    /// Version of its payload's schema.
    pub fn schema_version(&self) -> u32 {
        self.inner.schema_version
    }

    /// Number of this attempt, from 1.
    pub fn attempt(&self) -> u32 {
        self.inner.attempt
    }

    /// Failures and timeouts allowed. On the last attempt a failure makes the job dead.
    pub fn max_attempts(&self) -> u32 {
        self.inner.max_attempts
    }

    /// Fencing token: greater than that of every earlier attempt of any job. Give it to the services the job writes to,
    /// and let them refuse lower ones than they have seen.
    pub fn fence(&self) -> u64 {
        self.inner.fence
    }

    /// When the attempt times out, by this machine's clock as it was when the job came; `None`: never.
    pub fn deadline(&self) -> Option<SystemTime> {
        self.inner.deadline
    }

    /// Time until the attempt times out, whatever becomes of the clock; `None`: it never does.
    pub fn time_left(&self) -> Option<Duration> {
        let times_out_at = self.inner.times_out_at?;
        Some(times_out_at.saturating_duration_since(Instant::now()))
    }

    /// When the job became available: its wait counts from here.
    pub fn available_at(&self) -> Option<SystemTime> {
        self.inner.available_at
    }

    /// The pairs given at the enqueue.
    pub fn metadata(&self) -> &HashMap<String, String> {
        &self.inner.metadata
    }

    /// The instant for which a schedule made the job: the night of a nightly report, however late it runs.
    pub fn scheduled_for(&self) -> Option<SystemTime> {
        let text = self.inner.metadata.get("muster-scheduled-for")?;
        text.parse::<prost_types::Timestamp>().ok()?.try_into().ok()
    }

    /// Its limit keys; one of them can be reported with [`crate::JobError::throttled`].
    pub fn limit_keys(&self) -> &[String] {
        &self.inner.limit_keys
    }

    /// Its ordering key, if it has one.
    pub fn ordering_key(&self) -> Option<&str> {
        Some(self.inner.ordering_key.as_str()).filter(|key| !key.is_empty())
    }

    /// Its place among the jobs of its ordering key, growing from job to job; 0 without a key. Services that keep the
    /// highest one they have seen of a key can refuse what comes late.
    pub fn sequence(&self) -> u64 {
        self.inner.sequence
    }

    /// Of a job of a workflow: how the jobs ended that it waited for, with up to 1 MiB of their results.
    pub fn parents(&self) -> &[ParentResult] {
        &self.inner.parents
    }

    /// The same of one of them, by its name in the workflow.
    pub fn parent(&self, name: &str) -> Option<&ParentResult> {
        self.inner.parents.iter().find(|parent| parent.name == name)
    }

    /// The innermost batch that the job is of.
    pub fn batch(&self) -> Option<JobId> {
        self.inner.batch
    }

    /// The event that the job waited for; `None`: it did not wait, or in vain.
    pub fn event(&self) -> Option<&ReceivedEvent> {
        self.inner.event.as_deref()
    }

    /// What was given to [`crate::WorkerBuilder::state`]: a pool of connections, a client, settings. An error if nothing of this type
    /// was, so that `?` fails the attempt.
    pub fn state<T: Any + Send + Sync>(&self) -> Result<&T, JobError> {
        self.inner.state.get().ok_or_else(|| {
            let message = format!("WorkerBuilder::state was given no {}", std::any::type_name::<T>());
            JobError::retry(message).with_class("NoState")
        })
    }

    /// Says that the attempt lives. Jobs with a heartbeat timeout must say something that often, or they run elsewhere; progress and checkpoints
    /// count as well. Costs little: what an attempt says goes out about once a second.
    pub fn heartbeat(&self) {
        self.inner.notes.say(self.fence(), |_| {});
    }

    /// How often the attempt must say something, or lose its lease; `None`: it need not.
    pub fn heartbeat_timeout(&self) -> Option<Duration> {
        self.inner.heartbeat_timeout
    }

    /// Keeps `state` for the next attempt, should this one not end well: it receives the last one as [`Context::last_checkpoint`]. At most 64
    /// KiB. It is on its way when this returns, and in the log within about a second; what an attempt says before it ends is heard before its end.
    pub fn checkpoint(&self, state: impl Into<Bytes>) -> Result<(), JobError> {
        let state = state.into();
        notes::check_checkpoint(state.len())?;
        self.inner.notes.say(self.fence(), |note| note.checkpoint = Some(state));
        Ok(())
    }

    /// What an earlier attempt kept for this one.
    pub fn last_checkpoint(&self) -> Option<&Bytes> {
        Some(&self.inner.checkpoint).filter(|state| !state.is_empty())
    }

    /// Says how far the attempt is, for everybody who looks at the job or watches it: `done` parts of `total` (0: nobody knows) in some `unit`,
    /// and a line for people. `done` never goes back: less than before is passed over.
    pub fn progress(&self, done: u64, total: u64, unit: impl Into<String>, message: impl Into<String>) {
        let progress = v1::Progress {
            done,
            total,
            unit: unit.into(),
            message: message.into(),
            at: None,
        };
        self.inner
            .notes
            .say(self.fence(), |note| note.progress = Some(progress));
    }

    /// Adds a line to the log that the cluster keeps with the attempt: `muster job logs` shows it, also while the job runs. Of an attempt the
    /// latest 16 KiB are kept. A line has at most 4 KiB, and a text of several lines becomes several. Encrypted if the client has a keyring.
    ///
    /// Costs little: lines go out about once a second, and the last ones before the end of the attempt.
    ///
    /// ```
    /// # fn handler(ctx: muster_client::Context, rows: usize) {
    /// ctx.log(format!("{rows} rows read"));
    /// # }
    /// ```
    pub fn log(&self, text: impl AsRef<str>) {
        let codec = self.inner.steps.codec();
        for line in text.as_ref().lines() {
            let line = codec.seal_error(self.tenant(), self.kind(), log::cut(line).to_owned());
            self.inner.lines.push(line);
        }
        self.say_lines();
    }

    fn say_lines(&self) {
        self.inner.notes.say(self.fence(), |note| {
            note.log.get_or_insert_default();
        });
    }

    /// What was logged and is to be sent.
    pub(super) fn take_lines(&self) -> Option<v1::JobLog> {
        self.inner.lines.take()
    }

    /// A session broke, which may have taken lines along.
    pub(super) fn say_lines_again(&self) {
        if self.inner.lines.again() {
            self.say_lines();
        }
    }

    /// It waits no longer for others that are to form a group with it.
    pub(super) fn begin_call(&self) {
        self.inner.in_call.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_in_call(&self) -> bool {
        self.inner.in_call.load(Ordering::Relaxed)
    }

    /// Cancelled when the attempt should stop. To be handed to what the handler calls.
    pub fn cancellation(&self) -> &CancellationToken {
        &self.inner.token
    }

    /// Why the attempt should stop; `None`: it should not.
    pub fn stop_reason(&self) -> Option<StopReason> {
        self.inner.stop.get().copied()
    }

    /// Ends when the attempt should stop.
    pub async fn cancelled(&self) -> StopReason {
        self.inner.token.cancelled().await;
        self.stop_reason().unwrap_or(StopReason::Cancel)
    }

    /// The first reason given stays, except that a lost lease outweighs the others in [`super::pool`].
    pub(super) fn stop(&self, reason: StopReason) {
        let _ = self.inner.stop.set(reason);
        self.inner.token.cancel();
    }
}

/// The time that an attempt has as the node sent it. Older nodes say only when it ends.
fn time_left(job: &v1::LeasedJob, now: SystemTime) -> Option<Duration> {
    let told = job.time_left.and_then(|left| left.try_into().ok());
    let computed = || Some(time(job.deadline)?.duration_since(now).unwrap_or_default());
    told.or_else(computed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_attempt_has_the_time_that_the_node_says_whatever_the_clock_shows() {
        let now = SystemTime::now();
        let seconds = Duration::from_secs;
        let check = |told: Option<u64>, deadline: Option<SystemTime>, expected: Option<u64>| {
            let job = v1::LeasedJob {
                deadline: deadline.map(Into::into),
                time_left: told.map(|told| seconds(told).try_into().unwrap()),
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
