//! The session state shared by the worker's stream, the apply path and the session actor.
//!
//! Jobs pass from `apply` directly to the outbox. The actor only proposes commands, and finds the whole session here
//! after a restart.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use muster_core::{Assignment, AttemptReport, JobId, LeaseId, LogIndex, SessionId};
use muster_failpoint::failpoint;
use muster_raft::AbandonedAttempt;
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore, watch};
use tokio::time::Instant;

use super::actor::SessionMsg;
use super::inbox::{Inbox, NextProposal};
use super::outbox::{Delivery, Held, Outbox};
use super::parents::with_omitted_results;
use super::payloads::{PayloadSource, with_payload};
use super::reconnect::silence_max;
use super::size::too_large;
use super::types::{ReportAck, SessionEnd, SessionInput, SessionOutput, Stop, StopReason};
use crate::consensus::Consensus;
use crate::mailbox::Mailbox;
use crate::metrics;

/// The longest time between two renewals of a session, which is well below the idle timeouts of common proxies.
const RENEWAL_MAX: Duration = Duration::from_secs(15);

/// When a worker session was first asked to close, and which leases its worker had been sent by then. Determines
/// whether its running attempts count as crashes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Departure {
    pub at: Instant,
    /// The highest log index of any lease that had been sent to the worker.
    pub delivered: LogIndex,
}

#[derive(Debug)]
pub(crate) struct SharedSession {
    pub id: SessionId,
    pub ttl: Duration,
    /// How long the leases survive a broken stream, if the worker can resume.
    pub reconnect_grace: Option<Duration>,
    /// The largest message that the worker accepts.
    message_bytes_max: usize,
    payloads: Option<PayloadSource>,
    consensus: Option<Weak<dyn Consensus>>,
    /// True if the worker runs inside this node.
    pub local: bool,
    /// The actor that proposes this session's commands to Raft, if one is running.
    pub actor: Mailbox<SessionMsg>,
    inbox: Mutex<Inbox>,
    outbox: Mutex<Outbox>,
    ready: Notify,
    /// Limits the worker's unacknowledged outcome reports. Each report holds one permit from `send` until its
    /// acknowledgement is passed to the worker's stream.
    report_permits: Semaphore,
    reports_max: usize,
    /// The number of the worker's messages that are blocked because too many of its reports are unacknowledged. While
    /// there are any, the node is slow and the worker does not count as silent.
    waiting: AtomicUsize,
    poked: AtomicBool,
    created_at: Instant,
    /// When the worker was last seen, in milliseconds since `created_at`. `last_renewed` uses the same unit for the
    /// session's last renewal with the leader.
    last_seen: AtomicU64,
    last_renewed: AtomicU64,
    /// True if the worker has not been notified of the last renewal.
    unannounced: AtomicBool,
    /// True once the session has been committed to the log.
    open: AtomicBool,
    /// The deadline for the worker to move to another node, which is set when this node is drained.
    leave_by: Mutex<Option<Instant>>,
    /// The abandoned attempts that the worker last reported.
    abandoned: Mutex<Vec<AbandonedAttempt>>,
    departure: OnceLock<Departure>,
    end: watch::Sender<Option<SessionEnd>>,
}

impl SharedSession {
    pub(crate) fn new(id: SessionId, ttl: Duration, message_bytes_max: usize, reports_max: usize, local: bool) -> Self {
        Self {
            id,
            ttl,
            reconnect_grace: None,
            message_bytes_max,
            payloads: None,
            consensus: None,
            local,
            actor: Mailbox::default(),
            inbox: Mutex::default(),
            outbox: Mutex::new(Outbox::new(message_bytes_max)),
            ready: Notify::new(),
            report_permits: Semaphore::new(reports_max),
            reports_max,
            waiting: AtomicUsize::new(0),
            poked: AtomicBool::new(false),
            created_at: Instant::now(),
            last_seen: AtomicU64::new(0),
            last_renewed: AtomicU64::new(0),
            unannounced: AtomicBool::new(false),
            open: AtomicBool::new(false),
            leave_by: Mutex::new(None),
            abandoned: Mutex::default(),
            departure: OnceLock::new(),
            end: watch::Sender::new(None),
        }
    }

    /// Sets the sources of the payloads and results that are not in memory.
    pub(crate) fn fetching_from(mut self, payloads: Option<PayloadSource>, consensus: Weak<dyn Consensus>) -> Self {
        (self.payloads, self.consensus) = (payloads, Some(consensus));
        self
    }

    // ---- the worker's side ----

    /// Queues a message from the worker, waiting while too many of its reports are unacknowledged. Returns false if the
    /// session is closing or closed.
    pub(crate) async fn send(&self, mut input: SessionInput) -> bool {
        self.touch();
        self.announce_renewal();
        self.find_jobs(&mut input.reports);
        while input.reports.len() > self.reports_max {
            let rest = input.reports.split_off(self.reports_max);
            let reports = std::mem::replace(&mut input.reports, rest);
            let part = SessionInput {
                reports,
                ..SessionInput::default()
            };
            if !self.send_part(part).await {
                return false;
            }
        }
        self.send_part(input).await
    }

    async fn send_part(&self, input: SessionInput) -> bool {
        let acquired = {
            let _waiting = Waiting::new(&self.waiting);
            self.report_permits.acquire_many(input.reports.len() as u32).await
        };
        self.touch();
        let Ok(permits) = acquired else {
            return false;
        };
        let has_work = !input.reports.is_empty() || input.credits > 0 || input.quiet || input.bye;
        failpoint!("session.input.received");
        if !self.inbox.lock().take(input) {
            return false;
        }
        // The permits are returned when the acknowledgements are taken.
        permits.forget();
        if has_work {
            self.poke();
        }
        true
    }

    /// Waits for the next message for the worker. Returns `None` once the session is closed and nothing remains to be
    /// sent. Cancel safe.
    pub(crate) async fn next(self: &Arc<Self>) -> Option<SessionOutput> {
        loop {
            let ready = self.ready.notified();
            let (output, too_large, to_download, closed) = {
                let mut outbox = self.outbox.lock();
                let (output, too_large) = (outbox.take(), outbox.take_too_large());
                (output, too_large, outbox.next_to_fetch(), outbox.is_closed())
            };
            if let Some(job) = to_download {
                tokio::spawn(Arc::clone(self).fetch(job));
            }
            if !too_large.is_empty() {
                self.fail_oversized(&too_large);
            }
            if let Some(output) = output {
                failpoint!("session.output.before_send");
                self.report_permits.add_permits(output.acks.len());
                return Some(output);
            }
            if closed {
                return None;
            }
            ready.await;
        }
    }

    /// Loads a job's payload and its parents' results, and queues the job for delivery.
    async fn fetch(self: Arc<Self>, job: Assignment) {
        let (lease, slots) = (job.lease, u64::from(job.spec.options.slots));
        let mut loaded = with_payload(self.payloads.as_ref(), job, self.message_bytes_max).await;
        if let Some(consensus) = self.consensus.as_ref().and_then(Weak::upgrade)
            && let Ok(job) = loaded
        {
            loaded = with_omitted_results(&*consensus, job, self.message_bytes_max).await;
        }
        match loaded {
            Ok(job) => self.outbox.lock().arrive(job),
            Err(report) => {
                if self.outbox.lock().withdraw(lease) {
                    self.end_unsent(vec![report], slots);
                }
            }
        }
        self.ready.notify_one();
    }

    /// Fills in the job id of each report that specifies only its lease.
    fn find_jobs(&self, reports: &mut [AttemptReport]) {
        for report in reports.iter_mut().filter(|report| report.job == JobId(0)) {
            if let Some(held) = self.outbox.lock().held().get(&report.lease) {
                report.job = held.job;
            }
        }
    }

    /// Fails the attempts of jobs that exceed the worker's message size limit. Their slots are announced as free again,
    /// because the worker does not know that they were used.
    fn fail_oversized(&self, jobs: &[Assignment]) {
        let reports = jobs.iter().map(|job| too_large(job, self.message_bytes_max));
        let slots = jobs.iter().map(|job| u64::from(job.spec.options.slots)).sum();
        self.end_unsent(reports.collect(), slots);
    }

    fn end_unsent(&self, reports: Vec<AttemptReport>, slots: u64) {
        self.inbox.lock().queue_undelivered(reports, slots);
        self.poke();
    }

    /// Requests that the session be closed. Pending reports are committed first.
    pub(crate) fn ask_close(&self, end: SessionEnd) {
        self.departure();
        self.inbox.lock().close(end);
        self.poke();
    }

    /// Handles the end of the worker's stream. If the worker can resume, the session receives no more jobs until then.
    pub(crate) fn disconnect(&self) {
        if self.reconnect_grace.is_none() {
            return self.ask_close(SessionEnd::Lost);
        }
        if self.close_as(SessionEnd::Disconnected) == SessionEnd::Disconnected {
            self.touch();
            self.inbox.lock().quieten();
            self.ask_close(SessionEnd::Disconnected);
        }
    }

    /// Ends the stream to the worker after the queued messages, although the session stays open.
    pub(super) fn end_output(&self) {
        self.outbox.lock().close();
        self.ready.notify_one();
    }

    /// Records the leases that the worker received through earlier sessions.
    pub(crate) fn adopt(&self, leases: &BTreeMap<LeaseId, JobId>) {
        self.outbox.lock().adopt(leases, Instant::now());
    }

    /// Returns when the session started to close and which leases its worker had been sent by then. The first call
    /// records these values.
    pub(crate) fn departure(&self) -> Departure {
        *self.departure.get_or_init(|| Departure {
            at: Instant::now(),
            delivered: self.outbox.lock().sent(),
        })
    }

    /// Asks the worker to move to another node, and stops assigning jobs to it. If the worker stays, its session is
    /// closed at `by`. Later calls only replace the deadline.
    pub(crate) fn ask_leave(&self, by: Instant) {
        if self.leave_by.lock().replace(by).is_some() {
            return;
        }
        self.inbox.lock().quieten();
        self.outbox.lock().ask_leave();
        self.ready.notify_one();
        self.poke();
    }

    /// Returns the time by which the worker must move to another node, or `None` if it was not asked to.
    pub(crate) fn leave_by(&self) -> Option<Instant> {
        *self.leave_by.lock()
    }

    /// Marks the session as closing, like [`SharedSession::ask_close`], but the caller must propose the closing command
    /// itself. Returns the effective reason, which is the first one requested.
    pub(crate) fn close_as(&self, end: SessionEnd) -> SessionEnd {
        let mut inbox = self.inbox.lock();
        inbox.close(end);
        inbox.closing().unwrap_or(end)
    }

    pub(crate) fn is_closing(&self) -> bool {
        self.inbox.lock().is_closing()
    }

    fn poke(&self) {
        if !self.poked.swap(true, Ordering::AcqRel) && !self.actor.cast(SessionMsg::Drive) {
            // No actor is running; the next one checks for work when it starts.
            self.poked.store(false, Ordering::Release);
        }
    }

    // ---- the apply path ----

    pub(crate) fn deliver(&self, delivery: Delivery) {
        let now = Instant::now();
        {
            let mut outbox = self.outbox.lock();
            outbox.deliver(delivery.jobs, delivery.stops, now);
            if delivery.drained {
                outbox.notify_drained();
            }
        }
        self.ready.notify_one();
        if delivery.closed {
            self.closed_by_state();
        }
    }

    /// Ends the session because it does not exist in the replicated state.
    pub(crate) fn closed_by_state(&self) {
        let asked = self.inbox.lock().closing();
        self.finish(asked.unwrap_or(SessionEnd::Lost));
        self.actor.cast(SessionMsg::Over);
    }

    // ---- the actor's side ----

    /// Clears the flag that suppresses duplicate wake-ups of the session's actor. Call this before checking for work,
    /// so that input that arrives during the check wakes the actor again.
    pub(crate) fn unpoke(&self) {
        self.poked.store(false, Ordering::Release);
    }

    pub(crate) fn next_step(&self, batch_max: usize) -> Option<NextProposal> {
        self.inbox.lock().next(batch_max)
    }

    /// Handles the state machine's replies to a batch of outcome reports, and queues the acknowledgements for the
    /// worker.
    pub(crate) fn complete_batch(&self, number: u64, replies: &[muster_core::ReportReply]) {
        failpoint!("report.answer.before");
        let Some(batch) = self.inbox.lock().complete_batch(number) else {
            return;
        };
        // The core replies to every report. If a reply is missing anyway, the worker must not wait forever.
        let replies = replies
            .iter()
            .copied()
            .chain(std::iter::repeat(muster_core::ReportReply::LeaseLost));
        let acks: Vec<_> = batch
            .reports
            .iter()
            .zip(replies)
            .map(|(report, reply)| ReportAck {
                job: report.job,
                lease: report.lease,
                reply,
            })
            .collect();
        metrics::acknowledged(&acks);
        let runs = self.outbox.lock().acknowledge(acks, Instant::now());
        failpoint!("report.answer.after");
        metrics::ran(&runs);
        self.ready.notify_one();
    }

    /// Lets another batch of reports be proposed before this one has been committed.
    pub(crate) fn mark_slow(&self, number: u64) {
        self.inbox.lock().mark_slow(number);
    }

    pub(crate) fn quieted(&self) {
        self.inbox.lock().quieted();
    }

    pub(crate) fn recover(&self) {
        self.inbox.lock().recover();
    }

    /// Ends the session. It accepts no more input or jobs, but the messages that are already queued can still be sent
    /// to the worker.
    pub(crate) fn finish(&self, end: SessionEnd) {
        self.end.send_if_modified(|current| {
            let first = current.is_none();
            if first {
                *current = Some(end);
            }
            first
        });
        self.inbox.lock().close(end);
        self.outbox.lock().close();
        self.report_permits.close();
        self.ready.notify_one();
    }

    pub(crate) fn end(&self) -> Option<SessionEnd> {
        *self.end.borrow()
    }

    pub(crate) fn ended(&self) -> watch::Receiver<Option<SessionEnd>> {
        self.end.subscribe()
    }

    pub(crate) fn opened(&self) {
        self.touch();
        self.last_renewed
            .store(self.last_seen.load(Ordering::Acquire), Ordering::Release);
        self.open.store(true, Ordering::Release);
    }

    pub(crate) fn is_open(&self) -> bool {
        self.open.load(Ordering::Acquire)
    }

    // ---- reconciliation ----

    /// Returns the leases of the attempts that the worker holds and whose outcome it has not reported, in sorted order.
    pub(crate) fn held(&self) -> Vec<(LeaseId, Held)> {
        let reported: std::collections::HashSet<_> = self.inbox.lock().reported().collect();
        let outbox = self.outbox.lock();
        let held = outbox.held().iter();
        let held = held.filter(|(lease, _)| !reported.contains(lease));
        let mut held: Vec<_> = held.map(|(lease, held)| (*lease, *held)).collect();
        held.sort_unstable_by_key(|(lease, _)| *lease);
        held
    }

    /// Sets whether jobs are delivered to the worker strictly in order, so that they wait for an earlier job whose
    /// payload is being downloaded.
    pub(crate) fn keep_order(&self, in_order: bool) {
        self.outbox.lock().keep_order(in_order);
    }

    /// Asks the worker to stop an attempt that sent a heartbeat or progress report under a lost lease. The worker may
    /// have received that lease through another session.
    pub(crate) fn lease_lost(&self, job: JobId, lease: LeaseId) {
        self.outbox.lock().notify_lease_lost(job, lease);
        self.ready.notify_one();
    }

    /// Notifies the worker that these leases are lost, so that it stops their attempts. Leases that it no longer holds
    /// are ignored.
    pub(crate) fn revoke(&self, leases: Vec<(LeaseId, Held)>) {
        let stops = leases
            .into_iter()
            .map(|(lease, held)| Stop {
                job: held.job,
                lease,
                reason: StopReason::LeaseLost,
            })
            .collect();
        self.deliver(Delivery {
            stops,
            ..Delivery::default()
        });
    }

    // ---- diagnosis ----

    pub(crate) fn set_abandoned(&self, attempts: Vec<AbandonedAttempt>) {
        *self.abandoned.lock() = attempts;
    }

    /// Returns the abandoned attempts that the worker last reported, each with this session's id.
    pub(crate) fn abandoned(&self) -> Vec<(SessionId, AbandonedAttempt)> {
        let attempts = self.abandoned.lock();
        attempts.iter().map(|attempt| (self.id, attempt.clone())).collect()
    }

    /// Returns the session's most recently finished attempts, newest first.
    pub(crate) fn recent(&self) -> Vec<(JobId, LeaseId)> {
        self.outbox.lock().recent()
    }

    // ---- heartbeats and renewal ----

    pub(super) fn touch(&self) {
        self.last_seen.store(self.age(Instant::now()), Ordering::Release);
    }

    fn age(&self, now: Instant) -> u64 {
        now.saturating_duration_since(self.created_at).as_millis() as u64
    }

    /// Returns the time at which the worker will have been silent for too long.
    pub(crate) fn silent_at(&self) -> Instant {
        if self.waiting.load(Ordering::Acquire) > 0 {
            self.touch();
        }
        self.created_at + Duration::from_millis(self.last_seen.load(Ordering::Acquire)) + self.silence_max()
    }

    pub(crate) fn silence_max(&self) -> Duration {
        silence_max(self.ttl, self.reconnect_grace.is_some())
    }

    /// Returns when the session should next be renewed with the leader.
    pub(crate) fn renew_at(&self) -> Instant {
        self.created_at
            + Duration::from_millis(self.last_renewed.load(Ordering::Acquire))
            + RENEWAL_MAX.min(self.ttl / 3)
    }

    pub(crate) fn vouched(&self, now: Instant) {
        self.last_renewed.store(self.age(now), Ordering::Release);
        self.unannounced.store(true, Ordering::SeqCst);
        // A worker whose heartbeats no longer arrive must notice that, so the announcement waits for the next one.
        if self.silent_at() >= now + self.ttl || self.reconnect_grace.is_none() {
            self.announce_renewal();
        }
    }

    fn announce_renewal(&self) {
        if self.unannounced.swap(false, Ordering::SeqCst) {
            self.outbox.lock().notify_renewed();
            self.ready.notify_one();
        }
    }

    pub(crate) fn announce_renewals(&self) {
        self.outbox.lock().announce_renewals();
    }
}

/// A guard that counts a worker's message as blocked on unacknowledged reports, and stays correct if the waiting future
/// is dropped.
struct Waiting<'a>(&'a AtomicUsize);

impl<'a> Waiting<'a> {
    fn new(count: &'a AtomicUsize) -> Self {
        count.fetch_add(1, Ordering::AcqRel);
        Self(count)
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::AcqRel);
    }
}
