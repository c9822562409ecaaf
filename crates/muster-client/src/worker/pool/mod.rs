//! Tracks a worker's attempts, leases and pending reports, independently of any stream.

mod admission;
mod effects;
mod prefetch;
mod recovery;
mod resumption;

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::AbortHandle;
use muster_proto::v1;
use muster_proto::v1::attempt_report::Outcome;
use tokio::runtime::Handle;
use tokio::time::Instant;

use self::prefetch::Prefetch;
use super::attempt::Launcher;
use super::builder::{Handlers, Worker};
use super::children::spec_bytes;
use super::context::{Context, StopReason};
use super::failure::JobError;
use super::notes::Notes;
use super::resend::Resender;
use super::state::State as SharedValues;
use super::stats::{Counters, add};
use super::transitions::attempt::State;
use super::{journal, secret};
use crate::client::Client;
use crate::encryption::codec::Codec;
use crate::jobs::id::JobId;

/// Maximum number of attempt outcomes that the worker reports in one message.
const REPORTS_MAX: usize = 10_000;
/// Maximum total size of the attempt outcomes that the worker reports in one message. A node accepts messages of up to
/// 20 MiB. A larger message would close the session, and would be resent on the next one.
const REPORT_BYTES_MAX: usize = 8 << 20;
/// The size of the reports that a new stream resends before it awaits an acknowledgement. A proxy may end every stream
/// after 1 MiB.
const RESENT_BYTES_MAX: usize = 512 << 10;

/// A leased job, from its arrival until its lease is released and its handler has stopped.
struct Attempt {
    state: State,
    context: Context,
    /// The payload, until the attempt's task takes it.
    payload: v1::Payload,
    /// The serial number of the worker session that holds the lease.
    session: u64,
    slots: u32,
    /// The time at which the job arrived, or at which its handler was abandoned.
    since: Instant,
    /// True if the job counts towards a shared concurrency limit and does not have to run alone.
    holds_shared_limit: bool,
    task: Option<AbortHandle>,
    /// True if the attempt's handler runs on a blocking thread, and therefore cannot be interrupted.
    blocking: bool,
    /// The unacknowledged report.
    report: Option<v1::AttemptReport>,
}

impl Attempt {
    /// Aborts the attempt's task if its handler has not started, and returns true if it did.
    fn abort_unstarted(&self) -> bool {
        let Some(task) = self.task.as_ref().filter(|_| self.context.claim()) else {
            return false;
        };
        task.abort();
        true
    }

    /// Asks the handler to stop, and aborts it unless it is a blocking handler.
    fn abort_handler(&self, reason: StopReason) {
        self.context.stop(reason);
        if let Some(task) = self.task.as_ref().filter(|_| !self.blocking) {
            task.abort();
        }
    }
}

pub(super) struct Pool {
    handlers: Arc<Handlers>,
    state: Arc<SharedValues>,
    codec: Codec,
    client: Client,
    counters: Arc<Counters>,
    /// All attempts, by fencing token.
    attempts: BTreeMap<u64, Attempt>,
    /// The fencing token of each job's running attempt on this worker. A job has at most one.
    jobs: HashMap<JobId, u64>,
    /// Number of slots that running attempts occupy, and the total number of slots.
    busy: u32,
    slots: u32,
    /// The fencing tokens of the waiting attempts, in order of arrival.
    start_order: VecDeque<u64>,
    /// The fencing tokens of the jobs that must run alone because they are suspected of crashing workers, from their
    /// arrival until their reports are acknowledged.
    isolated: Vec<u64>,
    /// True while the handlers' runtime is unresponsive.
    blocked: bool,
    /// The abandoned attempts as of the last health check, and whether the current session has yet to receive them.
    abandoned: Vec<v1::AbandonedAttempt>,
    abandoned_unsent: bool,
    launcher: Arc<Launcher>,
    /// The attempt outcomes and the number of freed slots (credits) that have not been sent to the node yet.
    reports: Vec<v1::AttemptReport>,
    credits: i64,
    /// The size of the reports in the next frame, or 0 while resent reports await an acknowledgement.
    report_allowance: usize,
    /// The serial number of the session that receives the credits.
    session: u64,
    prefetch: Prefetch,
    /// The unsent heartbeats, progress reports and checkpoints of running handlers.
    notes: Arc<Notes>,
    resender: Resender,
}

/// Returns an upper bound on the encoded size of the report of an attempt's outcome.
fn report_bytes(report: &v1::AttemptReport) -> usize {
    /// The bytes that are allowed in each attempt report for IDs, and for the class and message of an error.
    const REPORT_OVERHEAD: usize = 5 << 10;
    /// The maximum encoded size of a step's name and number.
    const STEP_ID_BYTES: usize = 144;
    let details = |error: Option<&v1::JobError>| error.map_or(0, |error| error.details.len());
    let children = |jobs: &[v1::JobSpec]| jobs.iter().map(spec_bytes).sum::<usize>();
    let signals = |read: Option<&v1::ReadSignals>| read.map_or(0, |read| STEP_ID_BYTES * read.signals.len());
    match &report.outcome {
        Some(Outcome::Succeeded(succeeded)) => {
            REPORT_OVERHEAD
                + succeeded.result.len()
                + children(&succeeded.children)
                + signals(succeeded.read_signals.as_ref())
        }
        Some(Outcome::Continued(next)) => {
            let payload = next.payload.as_ref().map_or(0, |payload| payload.data.len());
            REPORT_OVERHEAD + payload + children(&next.children) + signals(next.read_signals.as_ref())
        }
        Some(Outcome::Failed(failed)) => {
            REPORT_OVERHEAD + details(failed.error.as_ref()) + STEP_ID_BYTES * failed.failed_steps.len()
        }
        Some(Outcome::Snoozed(v1::Snoozed { error, .. }) | Outcome::Throttled(v1::Throttled { error, .. })) => {
            REPORT_OVERHEAD + details(error.as_ref())
        }
        Some(Outcome::Suspended(suspended)) => REPORT_OVERHEAD + STEP_ID_BYTES * suspended.steps.len(),
        _ => REPORT_OVERHEAD,
    }
}

impl Pool {
    /// Creates the pool that tracks the worker's attempts, and runs their handlers on `runtime`.
    pub(super) fn new(worker: &Worker, runtime: Handle) -> Self {
        Self {
            handlers: Arc::clone(&worker.handlers),
            state: Arc::clone(&worker.state),
            codec: worker.client.codec().clone(),
            client: worker.client.clone(),
            counters: Arc::clone(&worker.counters),
            attempts: BTreeMap::new(),
            jobs: HashMap::new(),
            busy: 0,
            slots: worker.concurrency,
            start_order: VecDeque::new(),
            isolated: Vec::new(),
            blocked: false,
            abandoned: Vec::new(),
            abandoned_unsent: false,
            launcher: Launcher::new(runtime.clone(), Arc::clone(&worker.counters)),
            reports: Vec::new(),
            credits: 0,
            report_allowance: REPORT_BYTES_MAX,
            session: 0,
            prefetch: Prefetch::new(worker.prefetch),
            notes: Arc::default(),
            resender: Resender::new(runtime),
        }
    }

    /// Returns true if no job is waiting to start, and any handlers that are still running have lost their leases or
    /// already had their outcomes reported.
    pub(super) fn is_idle(&self) -> bool {
        self.start_order.is_empty() && !self.attempts.values().any(|attempt| attempt.state.is_launched())
    }

    /// Returns true if the worker holds a lease on any attempt whose outcome the cluster has not yet acknowledged.
    pub(super) fn has_leases(&self) -> bool {
        self.leases().next().is_some()
    }

    /// Returns true if the cluster has acknowledged the outcomes of all finished attempts.
    pub(super) fn is_settled(&self) -> bool {
        self.reports.is_empty() && !self.leases().any(|attempt| attempt.state.awaits_acknowledgement())
    }

    pub(super) fn has_data_to_send(&self) -> bool {
        !self.reports.is_empty() && self.report_allowance > 0
            || self.abandoned_unsent
            || self.credits > 0 && !self.is_paused()
            || self.notes_due_at().is_some_and(|at| at <= Instant::now())
    }

    /// Returns the time at which the running attempts' pending heartbeats and other updates must be sent.
    pub(super) fn notes_due_at(&self) -> Option<Instant> {
        self.notes.due_at().filter(|_| self.report_allowance > 0)
    }

    /// Returns the buffer for the heartbeats, progress reports and checkpoints of running handlers.
    pub(super) fn notes(&self) -> Arc<Notes> {
        Arc::clone(&self.notes)
    }

    pub(super) fn running(&self) -> usize {
        self.jobs.len()
    }

    fn leases(&self) -> impl Iterator<Item = &Attempt> {
        self.attempts.values().filter(|attempt| attempt.state.holds_lease())
    }

    /// Returns the fencing tokens of the matching attempts.
    fn fences(&self, matches: impl Fn(&Attempt) -> bool) -> Vec<u64> {
        let matching = self.attempts.iter().filter(|(_, attempt)| matches(attempt));
        matching.map(|(fence, _)| *fence).collect()
    }

    pub(super) fn has_leases_of(&self, session: u64) -> bool {
        self.leases().any(|attempt| attempt.session == session)
    }

    /// Prepares for a new worker session: offers all free slots to the node, and queues unacknowledged outcomes,
    /// checkpoints and log lines for resending.
    pub(super) fn session_opened(&mut self, session: u64) {
        self.session = session;
        self.abandoned_unsent = !self.abandoned.is_empty();
        let holders = self.attempts.values().filter(|attempt| attempt.state.holds_slots());
        let held: u32 = holders.map(|attempt| attempt.slots).sum();
        self.credits = i64::from(self.slots + self.prefetch.slots()) - i64::from(held);
        self.reports = self.leases().filter_map(|attempt| attempt.report.clone()).collect();
        self.report_allowance = if self.reports.is_empty() {
            REPORT_BYTES_MAX
        } else {
            RESENT_BYTES_MAX
        };
        for attempt in self.leases() {
            if !self.notes.is_diverted(attempt.context.fence()) {
                attempt.context.resend_notes();
            }
        }
        let running = self.leases().filter(|attempt| attempt.report.is_none());
        self.resender
            .divert_excess(&self.notes, running.map(|attempt| &attempt.context));
    }

    /// Builds the worker's next message to the node from the pending attempt outcomes, heartbeats and other updates,
    /// and freed slots.
    pub(super) fn take_frame(&mut self) -> v1::WorkerFrame {
        let mut bytes = 0;
        let fits = self.reports.iter().take(REPORTS_MAX).take_while(|report| {
            // Always include the first report, because a report with many children may exceed the limit by itself.
            let is_first = bytes == 0 && self.report_allowance > 0;
            bytes += report_bytes(report) + self.notes.bytes_of(report.fence);
            is_first || bytes <= self.report_allowance
        });
        let rest = self.reports.split_off(fits.count());
        if self.report_allowance < REPORT_BYTES_MAX {
            self.report_allowance = self.report_allowance.saturating_sub(bytes);
        }
        let reports = std::mem::replace(&mut self.reports, rest);
        // The final notes of the reported attempts come first, followed by other notes.
        let lease = |fence: u64| {
            let attempt = self.attempts.get(&fence)?;
            attempt.state.holds_lease().then_some(&attempt.context)
        };
        let finished = reports.iter().map(|report| report.fence);
        let notes = self.notes.take(finished, self.report_allowance > 0, lease, &self.codec);
        let credits = if self.is_paused() {
            0
        } else {
            u32::try_from(self.credits).unwrap_or(0)
        };
        self.credits -= i64::from(credits);
        v1::WorkerFrame {
            notes,
            reports,
            credits,
            quiet: false,
            bye: false,
            abandoned: std::mem::take(&mut self.abandoned_unsent).then(|| v1::AbandonedAttempts {
                attempts: self.abandoned.clone(),
            }),
        }
    }

    /// Processes a frame from the node: its acknowledgements, stop requests and new jobs.
    pub(super) fn on_frame(&mut self, session: u64, frame: v1::NodeFrame) {
        for ack in frame.acks {
            self.report_allowance = REPORT_BYTES_MAX;
            self.record_ack(&ack);
            self.acknowledge(ack.fence);
        }
        for stop in frame.stops {
            match stop.reason() {
                v1::stop_attempt::Reason::LeaseLost => self.lose(stop.fence),
                v1::stop_attempt::Reason::Cancel => self.stop(stop.fence, StopReason::Cancel),
                v1::stop_attempt::Reason::Unspecified => {}
            }
        }
        let now = Instant::now();
        for job in frame.jobs {
            self.arrive(session, job, now);
        }
        self.start_waiting();
    }

    fn arrive(&mut self, session: u64, mut job: v1::LeasedJob, arrived_at: Instant) {
        let (fence, slots) = (job.fence, job.slots.max(1));
        if session != self.session {
            // The job takes slots that the worker has also offered to the newer session.
            self.credits -= i64::from(slots);
        }
        let Ok(id) = job.id.parse::<JobId>() else {
            // Only a server that violates the protocol sends such an ID, and no server could process a report for it.
            tracing::error!(id = job.id, "received a job whose ID is not a UUID");
            self.credits += i64::from(slots);
            return;
        };
        if self.attempts.contains_key(&fence) {
            tracing::error!(id = job.id, fence, "received the same lease twice");
            self.credits += i64::from(slots);
            return;
        }
        self.credits += self.prefetch.on_arrival(job.holds_shared_limit, arrived_at);
        // All handlers share this process, so every kind of isolation means running alone.
        let is_isolated = job.isolation != i32::from(v1::Isolation::Unspecified);
        if is_isolated {
            self.isolated.push(fence);
        }
        let holds_shared_limit = job.holds_shared_limit && !is_isolated;
        let payload = job.payload.take().unwrap_or_default();
        job.checkpoint = secret::open_checkpoint(&self.codec, &mut job);
        let (state, notes) = (Arc::clone(&self.state), Arc::clone(&self.notes));
        let context = Context::new(id, job, state, notes, self.client.clone());
        self.stop_earlier_attempts(session, id, fence);
        let attempt = Attempt {
            state: State::Waiting,
            context,
            payload,
            session,
            slots,
            since: arrived_at,
            holds_shared_limit,
            task: None,
            blocking: false,
            report: None,
        };
        self.attempts.insert(fence, attempt);
        self.start_order.push_back(fence);
    }

    /// Stops the earlier attempts of a job. A job has only one lease at a time, so a new lease implies that earlier
    /// leases are lost.
    fn stop_earlier_attempts(&mut self, session: u64, job: JobId, fence: u64) {
        if let Some(earlier) = self.jobs.get(&job).copied().filter(|earlier| *earlier < fence) {
            self.lose(earlier);
        }
        // The cluster revokes a lease without notice only if its session has closed.
        let earlier = self
            .waiting()
            .take_while(|attempt| attempt.session != session)
            .find(|attempt| attempt.context.job_id() == job && attempt.context.fence() < fence)
            .map(|attempt| attempt.context.fence());
        if let Some(earlier) = earlier {
            self.lose(earlier);
        }
    }

    fn record_ack(&self, ack: &v1::ReportAck) {
        let Some(Attempt {
            context,
            report: Some(report),
            ..
        }) = self.attempts.get(&ack.fence)
        else {
            return;
        };
        // A resumption may already have handed back a job that the worker reports as preempted.
        if ack.result() == v1::report_ack::Result::LeaseLost && !matches!(report.outcome, Some(Outcome::Preempted(_))) {
            add(&self.counters.leases_lost);
            journal::too_late(context);
            return;
        }
        match &report.outcome {
            Some(Outcome::Succeeded(done))
                if !done.children.is_empty()
                    && !matches!(ack.state(), v1::JobState::Succeeded | v1::JobState::Unspecified) =>
            {
                add(&self.counters.failed);
                journal::child_job_rejected(context);
            }
            Some(Outcome::Succeeded(_)) => add(&self.counters.succeeded),
            Some(Outcome::Failed(_)) => {
                add(&self.counters.failed);
                if ack.state() == v1::JobState::Dead {
                    journal::dead(context);
                }
            }
            Some(Outcome::Snoozed(_)) => add(&self.counters.snoozed),
            Some(Outcome::Throttled(_)) => add(&self.counters.throttled),
            Some(Outcome::Suspended(_)) => add(&self.counters.suspended),
            Some(Outcome::Continued(_)) => add(&self.counters.continued),
            Some(Outcome::Cancelled(_)) => add(&self.counters.cancelled),
            Some(Outcome::Preempted(_)) => add(&self.counters.preempted),
            None => {}
        }
    }

    /// Waits until an attempt has finished. Cancel-safe.
    pub(super) async fn wait_for_finished(&self) {
        self.launcher.wait_for_finished().await;
    }

    /// Collects the attempts whose handlers have finished, queues their outcomes for reporting, and starts waiting jobs
    /// in the freed slots.
    pub(super) fn take_finished(&mut self) {
        for finished in self.launcher.take_finished() {
            let attempt = self
                .attempts
                .get(&finished.fence)
                .filter(|attempt| attempt.state.is_launched());
            let outcome = attempt
                .zip(finished.result)
                .map(|(attempt, result)| outcome_of(&attempt.context, result));
            if outcome.is_none() {
                self.lose(finished.fence);
            }
            self.finish(finished.fence, outcome);
        }
        self.start_waiting();
    }

    /// Stops the attempts of a session that has expired.
    pub(super) fn lose_leases(&mut self, session: u64) {
        for fence in self.fences(|attempt| attempt.session == session) {
            self.lose(fence);
        }
        self.start_waiting();
    }

    /// Asks all running attempts to stop because the worker is shutting down.
    pub(super) fn ask_to_stop(&mut self) {
        for fence in self.fences(|attempt| attempt.state.is_launched()) {
            self.stop(fence, StopReason::Shutdown);
        }
    }

    /// Hands all waiting and running jobs back to the cluster, and stops their handlers.
    pub(super) fn preempt_all(&mut self) {
        for fence in self.fences(|_| true) {
            self.give_up(fence, StopReason::Shutdown, None);
        }
    }
}

/// Converts a handler's result to the outcome of its attempt.
fn outcome_of(context: &Context, result: Result<Bytes, JobError>) -> Outcome {
    if result.as_ref().is_err_and(JobError::is_continuation)
        && let Some(next) = context.children().lock().take_continuation()
    {
        return Outcome::Continued(next);
    }
    match (result, context.stop_reason()) {
        (Ok(result), _) => Outcome::Succeeded(v1::Succeeded {
            result,
            result_json: None,
            children: std::mem::take(&mut context.children().lock().jobs),
            read_signals: context.steps().waits().read_signals(),
        }),
        (Err(_), Some(StopReason::Cancel)) => Outcome::Cancelled(v1::AttemptCancelled {}),
        (Err(error), Some(StopReason::Shutdown)) if error.suspension().is_none() => {
            Outcome::Preempted(v1::Preempted {})
        }
        (Err(error), _) => error.into_outcome(context.limit_keys()),
    }
}

impl Drop for Pool {
    /// Stops the remaining attempts, because nothing renews their leases any more.
    fn drop(&mut self) {
        self.hand_back_unstarted();
        for attempt in self.attempts.values().filter(|attempt| attempt.state.is_launched()) {
            attempt.abort_handler(StopReason::LeaseLost);
        }
    }
}

#[cfg(test)]
mod tests;
