//! Tracks a worker's attempts, leases and pending reports, independently of any stream.

mod admission;
mod recovery;

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures_util::future::AbortHandle;
use muster_proto::v1;
use muster_proto::v1::attempt_report::Outcome;
use tokio::runtime::Handle;
use tokio::time::Instant;

use super::attempt::Launcher;
use super::builder::{Handlers, Worker};
use super::children::spec_bytes;
use super::context::{Context, StopReason};
use super::notes::Notes;
use super::state::State;
use super::stats::{Counters, add};
use super::{journal, secret};
use crate::client::Client;
use crate::encryption::codec::Codec;
use crate::jobs::id::JobId;

/// Maximum number of attempt outcomes that the worker reports in one message.
const REPORTS_MAX: usize = 10_000;
/// Maximum total size of the attempt outcomes that the worker reports in one message. A node accepts messages of up to
/// 20 MiB. A larger message would close the session, and would be resent on the next one.
const REPORT_BYTES_MAX: usize = 8 << 20;

/// A leased job that is waiting for a free slot, or for an earlier attempt of the same job to stop.
struct Waiting {
    context: Context,
    payload: v1::Payload,
    session: u64,
    slots: u32,
    arrived_at: Instant,
}

struct Running {
    context: Context,
    task: AbortHandle,
    /// True if the attempt's handler runs on a blocking thread, and therefore cannot be interrupted.
    blocking: bool,
    /// The serial number of the worker session through which the job was leased.
    session: u64,
    /// Number of slots that the attempt occupies.
    slots: u32,
    /// The time since which the handler's result is ignored, because the attempt's lease is lost or its outcome was
    /// already reported.
    abandoned_at: Option<Instant>,
}

impl Running {
    /// Asks the handler to stop, aborts it unless it is a blocking handler, and ignores its result from now on. The
    /// attempt keeps its slots until the handler has actually stopped.
    fn abandon(&mut self, reason: StopReason) {
        self.abandoned_at.get_or_insert_with(Instant::now);
        self.context.stop(reason);
        if !self.blocking {
            self.task.abort();
        }
    }

    fn is_abandoned(&self) -> bool {
        self.abandoned_at.is_some()
    }
}

/// An attempt that is leased to this worker and whose outcome the cluster has not acknowledged yet.
struct Lease {
    session: u64,
    context: Context,
}

pub(super) struct Pool {
    handlers: Arc<Handlers>,
    state: Arc<State>,
    codec: Codec,
    client: Client,
    counters: Arc<Counters>,
    /// The worker's running attempts, by fencing token.
    running: BTreeMap<u64, Running>,
    /// The fencing token of each job's running attempt on this worker. A job has at most one.
    jobs: HashMap<JobId, u64>,
    /// Number of slots that running attempts occupy, and the total number of slots.
    busy: u32,
    slots: u32,
    /// Jobs that are leased to this worker but have not started, oldest first.
    waiting: VecDeque<Waiting>,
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
    credits: u32,
    /// Attempt outcomes that were sent to the node but not yet acknowledged, by fencing token.
    unacknowledged: BTreeMap<u64, v1::AttemptReport>,
    /// The attempts that are leased to this worker and have no acknowledged outcome yet, by fencing token.
    leases: HashMap<u64, Lease>,
    session: u64,
    /// The worker's closed sessions by serial number, each with the latest time until which its leases remain valid.
    closed_sessions: BTreeMap<u64, Instant>,
    /// Maximum number of slots that running and waiting jobs may hold: the concurrency plus the prefetch.
    capacity: u32,
    /// The unsent heartbeats, progress reports and checkpoints of running handlers.
    notes: Arc<Notes>,
}

/// Returns an upper bound on the encoded size of the report of an attempt's outcome.
fn report_bytes(report: &v1::AttemptReport) -> usize {
    /// The bytes that are allowed in each attempt report for IDs, and for the class and message of an error.
    const REPORT_OVERHEAD: usize = 5 << 10;
    /// The maximum encoded size of a step's name and number.
    const STEP_ID_BYTES: usize = 144;
    let details = |error: Option<&v1::JobError>| error.map_or(0, |error| error.details.len());
    match &report.outcome {
        Some(Outcome::Succeeded(succeeded)) => {
            REPORT_OVERHEAD + succeeded.result.len() + succeeded.children.iter().map(spec_bytes).sum::<usize>()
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
            running: BTreeMap::new(),
            jobs: HashMap::new(),
            busy: 0,
            slots: worker.concurrency,
            waiting: VecDeque::new(),
            isolated: Vec::new(),
            blocked: false,
            abandoned: Vec::new(),
            abandoned_unsent: false,
            launcher: Launcher::new(runtime, Arc::clone(&worker.counters)),
            reports: Vec::new(),
            credits: 0,
            unacknowledged: BTreeMap::new(),
            leases: HashMap::new(),
            session: 0,
            closed_sessions: BTreeMap::new(),
            capacity: worker.concurrency + worker.prefetch,
            notes: Arc::default(),
        }
    }

    /// Returns true if no job is waiting to start, and any handlers that are still running have lost their leases or
    /// already had their outcomes reported.
    pub(super) fn is_idle(&self) -> bool {
        self.waiting.is_empty() && self.running.values().all(Running::is_abandoned)
    }

    /// Returns true if the worker holds a lease on any attempt whose outcome the cluster has not yet acknowledged.
    pub(super) fn has_leases(&self) -> bool {
        !self.leases.is_empty()
    }

    /// Returns true if the cluster has acknowledged the outcomes of all finished attempts.
    pub(super) fn is_settled(&self) -> bool {
        self.reports.is_empty() && self.unacknowledged.is_empty()
    }

    pub(super) fn has_data_to_send(&self) -> bool {
        !self.reports.is_empty()
            || self.abandoned_unsent
            || self.credits > 0 && !self.is_paused()
            || self.notes.due_at().is_some_and(|at| at <= Instant::now())
    }

    /// Returns the time at which the running attempts' pending heartbeats and other updates must be sent.
    pub(super) fn notes_due_at(&self) -> Option<Instant> {
        self.notes.due_at()
    }

    /// Returns the buffer for the heartbeats, progress reports and checkpoints of running handlers.
    pub(super) fn notes(&self) -> Arc<Notes> {
        Arc::clone(&self.notes)
    }

    pub(super) fn running(&self) -> usize {
        self.running.len()
    }

    /// Returns the earliest time at which the leases of a closed session expire.
    pub(super) fn leases_end(&self) -> Option<Instant> {
        self.closed_sessions.values().min().copied()
    }

    /// Returns the serial number of the worker's most recently opened session.
    pub(super) fn session(&self) -> u64 {
        self.session
    }

    /// Returns true if an attempt that was leased through the session with this serial number, or an earlier one, has
    /// no acknowledged outcome yet.
    pub(super) fn has_leases_up_to(&self, session: u64) -> bool {
        self.leases.values().any(|lease| lease.session <= session)
    }

    /// Prepares for a new worker session: offers all free slots to the node, and queues unacknowledged outcomes,
    /// checkpoints and log lines for resending.
    pub(super) fn session_opened(&mut self) {
        self.session += 1;
        self.abandoned_unsent = !self.abandoned.is_empty();
        let waiting: u32 = self.waiting.iter().map(|waiting| waiting.slots).sum();
        self.credits = self.capacity.saturating_sub(self.busy + waiting);
        self.reports
            .extend(std::mem::take(&mut self.unacknowledged).into_values());
        for lease in self.leases.values() {
            lease.context.resend_notes();
        }
    }

    /// Records that a session has closed. Its leases are no longer renewed and expire at `leases_until`.
    pub(super) fn session_closed(&mut self, session: u64, leases_until: Instant) {
        if !self.is_idle() {
            self.closed_sessions.insert(session, leases_until);
        }
    }

    /// Builds the worker's next message to the node from the pending attempt outcomes, heartbeats and other updates,
    /// and freed slots.
    pub(super) fn take_frame(&mut self) -> v1::WorkerFrame {
        let mut bytes = 0;
        let fits = self.reports.iter().take(REPORTS_MAX).take_while(|report| {
            // Always include the first report, because a report with many children may exceed the limit by itself.
            let is_first = bytes == 0;
            bytes += report_bytes(report) + self.notes.bytes_of(report.fence);
            is_first || bytes <= REPORT_BYTES_MAX
        });
        let rest = self.reports.split_off(fits.count());
        let reports = std::mem::replace(&mut self.reports, rest);
        for report in &reports {
            self.unacknowledged.insert(report.fence, report.clone());
        }
        // The final notes of the reported attempts come first, followed by other notes.
        let lease = |fence| self.leases.get(&fence).map(|lease| &lease.context);
        let notes = self
            .notes
            .take(reports.iter().map(|report| report.fence), lease, &self.codec);
        let credits = if self.is_paused() {
            0
        } else {
            std::mem::take(&mut self.credits)
        };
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
    pub(super) fn on_frame(&mut self, frame: v1::NodeFrame) {
        for ack in frame.acks {
            self.on_ack(&ack);
        }
        for stop in frame.stops {
            match stop.reason() {
                v1::stop_attempt::Reason::LeaseLost => self.lease_lost(stop.fence),
                v1::stop_attempt::Reason::Cancel => {
                    if let Some(context) = self.withdraw(stop.fence) {
                        self.report(&context, Outcome::Cancelled(v1::AttemptCancelled {}));
                    } else if let Some(running) = self.running.get(&stop.fence) {
                        running.context.stop(StopReason::Cancel);
                    }
                }
                v1::stop_attempt::Reason::Unspecified => {}
            }
        }
        let now = Instant::now();
        for job in frame.jobs {
            self.arrive(job, now);
        }
        self.start_waiting();
    }

    fn arrive(&mut self, mut job: v1::LeasedJob, arrived_at: Instant) {
        let (fence, slots) = (job.fence, job.slots.max(1));
        let Ok(id) = job.id.parse::<JobId>() else {
            // Only a server that violates the protocol sends such an ID, and no server could process a report for it.
            tracing::error!(id = job.id, "received a job whose ID is not a UUID");
            self.credits += slots;
            return;
        };
        // All handlers share this process, so every kind of isolation means running alone.
        if job.isolation != i32::from(v1::Isolation::Unspecified) {
            self.isolated.push(fence);
        }
        let payload = job.payload.take().unwrap_or_default();
        job.checkpoint = secret::open_checkpoint(&self.codec, &mut job);
        let (state, notes) = (Arc::clone(&self.state), Arc::clone(&self.notes));
        let context = Context::new(id, job, state, notes, self.client.clone());
        self.stop_earlier_attempts(id, fence);
        let lease = Lease {
            session: self.session,
            context: context.clone(),
        };
        self.leases.insert(fence, lease);
        self.waiting.push_back(Waiting {
            context,
            payload,
            session: self.session,
            slots,
            arrived_at,
        });
    }

    /// Stops the earlier attempts of a job. A job has only one lease at a time, so a new lease implies that earlier
    /// leases are lost.
    fn stop_earlier_attempts(&mut self, job: JobId, fence: u64) {
        if let Some(earlier) = self.jobs.get(&job).copied().filter(|earlier| *earlier < fence) {
            self.lease_lost(earlier);
        }
        // The cluster revokes a lease without notice only if its session has closed.
        if !self.closed_sessions.is_empty() {
            let is_earlier_attempt =
                |waiting: &&Waiting| waiting.context.job_id() == job && waiting.context.fence() < fence;
            let earlier: Vec<_> = self
                .waiting
                .iter()
                .filter(is_earlier_attempt)
                .map(|waiting| waiting.context.fence())
                .collect();
            for fence in earlier {
                self.lease_lost(fence);
            }
        }
    }

    fn on_ack(&mut self, ack: &v1::ReportAck) {
        let lease = self.leases.remove(&ack.fence);
        let Some(report) = self.unacknowledged.remove(&ack.fence) else {
            return;
        };
        if ack.result() == v1::report_ack::Result::LeaseLost {
            add(&self.counters.leases_lost);
            if let Some(lease) = lease {
                journal::too_late(&lease.context);
            }
            return;
        }
        match report.outcome {
            Some(Outcome::Succeeded(done))
                if !done.children.is_empty()
                    && !matches!(ack.state(), v1::JobState::Succeeded | v1::JobState::Unspecified) =>
            {
                add(&self.counters.failed);
                if let Some(lease) = lease {
                    journal::child_job_rejected(&lease.context);
                }
            }
            Some(Outcome::Succeeded(_)) => add(&self.counters.succeeded),
            Some(Outcome::Failed(_)) => {
                add(&self.counters.failed);
                if let Some(lease) = lease.filter(|_| ack.state() == v1::JobState::Dead) {
                    journal::dead(&lease.context);
                }
            }
            Some(Outcome::Snoozed(_)) => add(&self.counters.snoozed),
            Some(Outcome::Throttled(_)) => add(&self.counters.throttled),
            Some(Outcome::Suspended(_)) => add(&self.counters.suspended),
            Some(Outcome::Cancelled(_)) => add(&self.counters.cancelled),
            Some(Outcome::Preempted(_)) => add(&self.counters.preempted),
            None => {}
        }
    }

    fn count_running(&self) {
        let running = self.running.len() as u64;
        self.counters.running.store(running, Ordering::Relaxed);
    }

    /// Waits until an attempt has finished. Cancel-safe.
    pub(super) async fn wait_for_finished(&self) {
        self.launcher.wait_for_finished().await;
    }

    /// Removes an attempt whose handler has stopped or will never start, and frees its slots.
    fn take_running(&mut self, fence: u64) -> Option<Running> {
        let running = self.running.remove(&fence)?;
        self.jobs.remove(&running.context.job_id());
        self.credits += running.slots;
        self.busy -= running.slots;
        self.count_running();
        Some(running)
    }

    /// Collects the attempts whose handlers have finished, queues their outcomes for reporting, and starts waiting jobs
    /// in the freed slots.
    pub(super) fn take_finished(&mut self) {
        for finished in self.launcher.take_finished() {
            let Some(running) = self
                .take_running(finished.fence)
                .filter(|running| !running.is_abandoned())
            else {
                continue;
            };
            let stop = running.context.stop_reason();
            let outcome = match finished.result {
                None => {
                    self.leases.remove(&finished.fence);
                    add(&self.counters.leases_lost);
                    continue;
                }
                Some(Ok(result)) => Outcome::Succeeded(v1::Succeeded {
                    result,
                    result_json: None,
                    children: std::mem::take(&mut running.context.children().lock().jobs),
                }),
                Some(Err(_)) if stop == Some(StopReason::Cancel) => Outcome::Cancelled(v1::AttemptCancelled {}),
                Some(Err(error)) if stop == Some(StopReason::Shutdown) && error.suspension().is_none() => {
                    Outcome::Preempted(v1::Preempted {})
                }
                Some(Err(error)) => error.into_outcome(running.context.limit_keys()),
            };
            self.report(&running.context, outcome);
        }
        self.start_waiting();
    }

    fn report(&mut self, context: &Context, outcome: Outcome) {
        journal::attempt_finished(context, &outcome);
        let job_id = context.job_id().to_string();
        let outcome = secret::seal(
            &self.codec,
            (context.tenant(), context.kind()),
            context.limit_keys(),
            &job_id,
            outcome,
        );
        self.reports.push(v1::AttemptReport {
            job_id,
            fence: context.fence(),
            outcome: Some(outcome),
        });
    }

    /// Removes or stops the attempt with this fencing token, because its lease is lost. No outcome is reported for it.
    fn lease_lost(&mut self, fence: u64) {
        if self.withdraw(fence).is_some() {
            self.leases.remove(&fence);
            add(&self.counters.leases_lost);
        }
        if let Some(running) = self.running.get_mut(&fence)
            && !running.is_abandoned()
        {
            self.leases.remove(&fence);
            add(&self.counters.leases_lost);
            running.abandon(StopReason::LeaseLost);
            journal::lease_lost(&running.context, running.blocking);
        }
    }

    /// Stops the attempts of closed sessions whose leases have expired.
    pub(super) fn expire_leases(&mut self, now: Instant) {
        if self.leases_end().is_none_or(|end| end > now) {
            return;
        }
        let expired = self.closed_sessions.iter().filter(|(_, until)| **until <= now);
        let expired: Vec<u64> = expired.map(|(session, _)| *session).collect();
        self.closed_sessions.retain(|_, until| *until > now);
        let running = self.running.iter().map(|(fence, running)| (*fence, running.session));
        let waiting = self
            .waiting
            .iter()
            .map(|waiting| (waiting.context.fence(), waiting.session));
        let gone = running.chain(waiting).filter(|(_, session)| expired.contains(session));
        let gone: Vec<u64> = gone.map(|(fence, _)| fence).collect();
        for fence in gone {
            self.lease_lost(fence);
        }
        self.start_waiting();
    }

    /// Asks all attempts to stop because the worker is shutting down.
    pub(super) fn ask_to_stop(&self) {
        for running in self.running.values() {
            running.context.stop(StopReason::Shutdown);
        }
    }

    /// Hands all waiting and running jobs back to the cluster, and stops their handlers.
    pub(super) fn preempt_all(&mut self) {
        self.return_waiting();
        for context in self.abandon_all(StopReason::Shutdown) {
            self.report(&context, Outcome::Preempted(v1::Preempted {}));
        }
    }

    /// Stops all running handlers and ignores their results from now on. Returns the contexts of the attempts whose
    /// outcome must still be reported.
    fn abandon_all(&mut self, reason: StopReason) -> Vec<Context> {
        let active = self.running.values_mut().filter(|running| !running.is_abandoned());
        let abandoned = active.map(|running| {
            running.abandon(reason);
            running.context.clone()
        });
        abandoned.collect()
    }
}

impl Drop for Pool {
    /// Stops the remaining attempts, because nothing renews their leases any more.
    fn drop(&mut self) {
        self.withdraw_launched(|_| true);
        self.abandon_all(StopReason::LeaseLost);
    }
}

#[cfg(test)]
mod tests;
