//! Undelivered messages for a worker, and the leases that it holds.
//!
//! The outbox needs no limit of its own: jobs are limited by the worker's free slots, acknowledgements by admitted
//! reports, and stop requests by leases.

use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};

use foldhash::fast::RandomState;
use muster_core::{Assignment, JobId, LeaseId, LogIndex};
use tokio::time::Instant;

use super::size::message_bytes;
use super::types::{ReportAck, SessionOutput, Stop, StopReason};

/// Maximum number of jobs in one message to a worker.
const JOBS_MAX: usize = 1_000;
/// Maximum total size of the jobs in one message to a worker. A larger job is sent alone.
const JOB_BYTES_MAX: usize = 1 << 20;
/// Maximum number of report acknowledgements, and separately of requests to stop a job, in one message to a worker.
const NOTICES_MAX: usize = 10_000;
/// An upper bound on the encoded size of a report acknowledgement or a request to stop a job, in a message to a worker.
const NOTICE_BYTES: usize = 64;
/// An upper bound on the framing overhead of a message.
pub(super) const FRAMING: usize = 64;
/// The number of finished attempts that a session remembers for diagnosis.
const RECENT_MAX: usize = 50;

/// The effects of one log entry on a worker session: new jobs, attempts to stop, and whether the session was closed or
/// drained.
#[derive(Debug, Default)]
pub(crate) struct Delivery {
    pub jobs: Vec<Assignment>,
    pub stops: Vec<Stop>,
    pub closed: bool,
    /// True if an operator has drained the worker, so that it receives no more jobs.
    pub drained: bool,
}

/// A lease that the worker holds.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Held {
    pub job: JobId,
    pub since: Instant,
}

#[derive(Debug)]
pub(crate) struct Outbox {
    /// Maximum encoded size of one message to the worker, excluding its framing.
    bytes_max: usize,
    jobs: VecDeque<Assignment>,
    /// Jobs that exceed this worker's message size limit.
    too_large: Vec<Assignment>,
    acks: VecDeque<ReportAck>,
    stops: VecDeque<Stop>,
    held: HashMap<LeaseId, Held, RandomState>,
    /// The most recently finished attempts, oldest first.
    recent: VecDeque<(JobId, LeaseId)>,
    /// The leases of jobs that could not be delivered to the worker, until the report that ends their attempt is
    /// committed. The worker never learns of these leases.
    unsent: HashSet<LeaseId, RandomState>,
    /// Jobs whose payloads must be downloaded from object storage before they can be sent to the worker.
    to_download: VecDeque<Assignment>,
    /// The leases of the jobs whose payloads are waiting to be downloaded or are being downloaded.
    awaiting_payload: HashSet<LeaseId, RandomState>,
    /// The lease of the job whose payload is being downloaded or is waiting to be sent. There is only one at a time, so
    /// that a slow worker cannot fill the node's memory.
    fetched: Option<LeaseId>,
    /// If true, jobs are sent to the worker strictly in order, so no job overtakes a job whose payload is being
    /// downloaded.
    in_order: bool,
    leave: bool,
    /// `Some` once an operator has drained the worker, so that it receives no more jobs. The value is true until the
    /// worker has been notified.
    drained: Option<bool>,
    /// `Some` if the worker gets a message after each renewal of its session. The value is true while one is due.
    renewed: Option<bool>,
    /// The highest log index of any lease that was sent to the worker.
    sent: LogIndex,
    closed: bool,
}

impl Outbox {
    /// Creates an outbox for a worker that accepts messages of up to `message_bytes_max` bytes.
    pub(crate) fn new(message_bytes_max: usize) -> Self {
        Self {
            bytes_max: message_bytes_max.saturating_sub(FRAMING),
            jobs: VecDeque::new(),
            too_large: Vec::new(),
            acks: VecDeque::new(),
            stops: VecDeque::new(),
            held: HashMap::default(),
            recent: VecDeque::new(),
            unsent: HashSet::default(),
            to_download: VecDeque::new(),
            awaiting_payload: HashSet::default(),
            fetched: None,
            in_order: false,
            leave: false,
            drained: None,
            renewed: None,
            sent: 0,
            closed: false,
        }
    }

    pub(crate) fn deliver(&mut self, jobs: Vec<Assignment>, stops: Vec<Stop>, now: Instant) {
        if self.closed {
            return;
        }
        for job in jobs {
            if self.unsent.contains(&job.lease) {
                continue;
            }
            let held = Held {
                job: job.spec.id,
                since: now,
            };
            // A known lease was already delivered when the session was reconciled with a snapshot, and the worker must
            // receive it only once.
            if self.held.insert(job.lease, held).is_none() {
                self.jobs.push_back(job);
            }
        }
        for stop in stops {
            let known = match stop.reason {
                StopReason::Cancel => self.held.contains_key(&stop.lease),
                StopReason::LeaseLost => self.release(stop.lease).is_some(),
            };
            if known {
                self.stops.push_back(stop);
            }
        }
    }

    /// Records leases whose jobs the worker has already received.
    pub(crate) fn adopt(&mut self, leases: &BTreeMap<LeaseId, JobId>, since: Instant) {
        for (&lease, &job) in leases {
            self.held.insert(lease, Held { job, since });
            self.sent = self.sent.max(lease.index);
        }
    }

    /// Removes a lease that the worker holds, and records its attempt as finished.
    fn release(&mut self, lease: LeaseId) -> Option<Held> {
        let held = self.held.remove(&lease)?;
        if self.recent.len() == RECENT_MAX {
            self.recent.pop_front();
        }
        self.recent.push_back((held.job, lease));
        Some(held)
    }

    /// Returns the most recently finished attempts, newest first.
    pub(crate) fn recent(&self) -> Vec<(JobId, LeaseId)> {
        self.recent.iter().rev().copied().collect()
    }

    /// Queues a request for the worker to stop an attempt whose lease is lost, even if the lease was not delivered
    /// through this session.
    pub(crate) fn notify_lease_lost(&mut self, job: JobId, lease: LeaseId) {
        self.release(lease);
        let reason = StopReason::LeaseLost;
        let stop = Stop { job, lease, reason };
        if !self.closed && !self.stops.contains(&stop) {
            self.stops.push_back(stop);
        }
    }

    /// Queues acknowledgements of the worker's outcome reports, and returns the run time of each attempt that they
    /// finish.
    pub(crate) fn acknowledge(&mut self, acks: Vec<ReportAck>, now: Instant) -> Vec<std::time::Duration> {
        let mut runs = Vec::with_capacity(acks.len());
        for ack in acks {
            if self.unsent.remove(&ack.lease) {
                continue;
            }
            if let Some(held) = self.release(ack.lease) {
                runs.push(now.saturating_duration_since(held.since));
            }
            self.acks.push_back(ack);
        }
        runs
    }

    /// Removes and returns the next message for the worker, limited to a size that the worker accepts, or `None` if
    /// there is nothing to send.
    pub(crate) fn take(&mut self) -> Option<SessionOutput> {
        let mut output = SessionOutput {
            leave: std::mem::take(&mut self.leave),
            drained: self.drained.as_mut().is_some_and(std::mem::take),
            jobs: Vec::with_capacity(self.jobs.len().min(JOBS_MAX)),
            ..SessionOutput::default()
        };
        let mut bytes = 0;
        while output.jobs.len() < JOBS_MAX && (!self.in_order || self.awaiting_payload.is_empty()) {
            let Some(next) = self.jobs.pop_front() else { break };
            let size = message_bytes(&next);
            if size > self.bytes_max {
                self.conceal(next.lease);
                self.too_large.push(next);
                continue;
            }
            let lacks_results = next.parents.iter().any(|parent| parent.left_out) && self.fetched != Some(next.lease);
            if next.spec.bytes_to_fetch() > 0 || lacks_results {
                self.awaiting_payload.insert(next.lease);
                self.to_download.push_back(next);
                continue;
            }
            if bytes > 0 && bytes + size > JOB_BYTES_MAX.min(self.bytes_max) {
                self.jobs.push_front(next);
                break;
            }
            bytes += size;
            self.fetched.take_if(|lease| *lease == next.lease);
            self.sent = self.sent.max(next.lease.index);
            output.jobs.push(next);
        }
        let notices = (self.bytes_max - bytes) / NOTICE_BYTES;
        let acks = self.acks.len().min(NOTICES_MAX).min(notices);
        output.acks.extend(self.acks.drain(..acks));
        // A request to stop a job must not reach the worker before the job itself.
        if self.jobs.is_empty() {
            let stops = NOTICES_MAX.min(notices - acks);
            let mut later = VecDeque::new();
            while output.stops.len() < stops
                && let Some(stop) = self.stops.pop_front()
            {
                if self.awaiting_payload.contains(&stop.lease) {
                    later.push_back(stop);
                } else {
                    output.stops.push(stop);
                }
            }
            later.append(&mut self.stops);
            self.stops = later;
        }
        let renewed = self.renewed.as_mut().is_some_and(std::mem::take);
        (renewed || !output.is_empty()).then_some(output)
    }

    /// Hides the lease of an undeliverable job from the worker, which receives no job, stop request or acknowledgement
    /// for it.
    fn conceal(&mut self, lease: LeaseId) {
        self.held.remove(&lease);
        self.stops.retain(|stop| stop.lease != lease);
        self.unsent.insert(lease);
    }

    /// Returns the next job whose payload should be downloaded from object storage now. The caller must then call
    /// [`Self::arrive`] on success or [`Self::withdraw`] on failure.
    pub(crate) fn next_to_fetch(&mut self) -> Option<Assignment> {
        while self.fetched.is_none() && !self.closed {
            let job = self.to_download.pop_front()?;
            if self.held.contains_key(&job.lease) {
                self.fetched = Some(job.lease);
                return Some(job);
            }
            self.forget(job.lease);
        }
        None
    }

    /// Stops tracking the payload download of a job that will not be sent to the worker, and drops its pending stop
    /// requests.
    fn forget(&mut self, lease: LeaseId) {
        self.awaiting_payload.remove(&lease);
        self.fetched.take_if(|fetched| *fetched == lease);
        self.stops.retain(|stop| stop.lease != lease);
    }

    /// Queues a job for the worker after its payload has been downloaded, unless its lease was lost in the meantime.
    pub(crate) fn arrive(&mut self, job: Assignment) {
        if self.held.contains_key(&job.lease) {
            self.awaiting_payload.remove(&job.lease);
            self.jobs.push_front(job);
        } else {
            self.forget(job.lease);
        }
    }

    /// Cancels the delivery of a job whose payload could not be downloaded. Returns true if the caller must end its
    /// attempt.
    pub(crate) fn withdraw(&mut self, lease: LeaseId) -> bool {
        let is_held = self.held.contains_key(&lease);
        self.forget(lease);
        if is_held {
            self.conceal(lease);
        }
        is_held
    }

    /// Returns the jobs that [`Self::take`] found to be too large for the worker. The caller must end their attempts.
    pub(crate) fn take_too_large(&mut self) -> Vec<Assignment> {
        std::mem::take(&mut self.too_large)
    }

    pub(crate) fn keep_order(&mut self, in_order: bool) {
        self.in_order = in_order;
    }

    /// Asks the worker to reconnect to another node.
    pub(crate) fn ask_leave(&mut self) {
        self.leave = true;
    }

    /// Notifies the worker, only once, that an operator has drained it and that it will receive no more jobs.
    pub(crate) fn notify_drained(&mut self) {
        self.drained.get_or_insert(true);
    }

    pub(crate) fn announce_renewals(&mut self) {
        self.renewed = Some(false);
    }

    pub(crate) fn notify_renewed(&mut self) {
        self.renewed = self.renewed.and(Some(true));
    }

    pub(crate) fn close(&mut self) {
        self.closed = true;
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.closed
    }

    pub(crate) fn sent(&self) -> LogIndex {
        self.sent
    }

    pub(crate) fn held(&self) -> &HashMap<LeaseId, Held, RandomState> {
        &self.held
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bytes::Bytes;
    use muster_core::SessionId;

    use super::*;
    use crate::testing::spec;

    fn assignment(index: u64, payload: usize) -> Assignment {
        let mut spec = spec(u128::from(index), "work");
        spec.payload.data = Bytes::from(vec![0; payload]);
        Assignment {
            session: SessionId(1),
            node: 1,
            lease: LeaseId { index, position: 0 },
            deadline: 0,
            attempt: 1,
            available_at: 0,
            sequence: 0,
            spec: Arc::new(spec),
            clock_offset: 0,
            checkpoint: Bytes::new(),
            steps: Vec::new(),
            suspensions: 0,
            parents: Vec::new(),
            precaution: None,
            function: None,
            level: muster_core::LEVEL_MAX,
            holds_shared_limit: false,
        }
    }

    fn stop(index: u64) -> Stop {
        Stop {
            job: JobId(u128::from(index)),
            lease: LeaseId { index, position: 0 },
            reason: StopReason::LeaseLost,
        }
    }

    #[test]
    fn outputs_are_split_and_stop_never_overtakes_its_job() {
        let mut outbox = Outbox::new(usize::MAX);
        let jobs = (0..5).map(|index| assignment(index, 400 << 10)).collect();
        outbox.deliver(jobs, vec![stop(4)], Instant::now());
        let sizes: Vec<_> = std::iter::from_fn(|| outbox.take())
            .map(|output| (output.jobs.len(), output.stops.len()))
            .collect();
        assert_eq!(sizes, [(2, 0), (2, 0), (1, 1)]);
    }

    #[test]
    fn recent_attempts_are_bounded_and_newest_first() {
        let mut outbox = Outbox::new(usize::MAX);
        let jobs = (1..=61).map(|index| assignment(index, 0)).collect();
        outbox.deliver(jobs, (1..=60).map(stop).collect(), Instant::now());
        let recent: Vec<_> = outbox.recent().iter().map(|(_, lease)| lease.index).collect();
        assert_eq!(recent, (11..=60).rev().collect::<Vec<u64>>());
    }

    #[test]
    fn leave_request_is_sent_once() {
        let mut outbox = Outbox::new(usize::MAX);
        outbox.ask_leave();
        assert!(outbox.take().is_some_and(|output| output.leave));
        assert!(outbox.take().is_none());
    }

    #[test]
    fn drain_notice_is_sent_once() {
        let mut outbox = Outbox::new(usize::MAX);
        assert!(outbox.take().is_none());
        outbox.notify_drained();
        assert!(outbox.take().is_some_and(|output| output.drained));
        outbox.notify_drained();
        assert!(outbox.take().is_none());
    }

    #[test]
    fn job_larger_than_output_limit_is_sent_alone() {
        let mut outbox = Outbox::new(usize::MAX);
        outbox.deliver(vec![assignment(1, 8 << 20)], Vec::new(), Instant::now());
        assert_eq!(outbox.take().map(|output| output.jobs.len()), Some(1));
        assert!(outbox.take().is_none());
    }

    #[test]
    fn outputs_respect_worker_message_limit() {
        const MESSAGE_MAX: usize = 64 << 10;
        let mut outbox = Outbox::new(MESSAGE_MAX);
        let now = Instant::now();
        outbox.deliver(vec![assignment(1, 0)], Vec::new(), now);
        assert!(outbox.take().is_some());
        let ack = |index| ReportAck {
            job: JobId(index),
            lease: LeaseId { index: 1, position: 0 },
            reply: muster_core::ReportReply::Repeated,
        };
        let payloads = [MESSAGE_MAX - 1_000, MESSAGE_MAX, 100, 40_000, 40_000];
        let jobs = payloads
            .into_iter()
            .zip(2..)
            .map(|(payload, index)| assignment(index, payload));
        outbox.deliver(jobs.collect(), vec![stop(2), stop(3)], now);
        outbox.acknowledge((0..2_000).map(ack).collect(), now);
        let outputs: Vec<_> = std::iter::from_fn(|| outbox.take()).collect();
        let jobs = outputs.iter().flat_map(|output| &output.jobs);
        let jobs: Vec<_> = jobs.map(|job| job.lease.index).collect();
        assert_eq!(jobs, [2, 4, 5, 6]);
        for output in &outputs {
            let jobs: usize = output.jobs.iter().map(message_bytes).sum();
            let bytes = jobs + NOTICE_BYTES * (output.acks.len() + output.stops.len());
            assert!(bytes <= MESSAGE_MAX, "{bytes} bytes");
        }
        let acks: usize = outputs.iter().map(|output| output.acks.len()).sum();
        let stops: Vec<_> = outputs.iter().flat_map(|output| &output.stops).collect();
        assert_eq!((acks, stops), (2_000, vec![&stop(2)]));

        // The worker receives nothing about the oversized job: no delivery, stop or acknowledgement.
        let too_large = outbox.take_too_large();
        assert_eq!(too_large.iter().map(|job| job.lease.index).collect::<Vec<_>>(), [3]);
        outbox.deliver(too_large.clone(), vec![stop(3)], now);
        assert!(outbox.take().is_none());
        let ended = ReportAck {
            lease: too_large[0].lease,
            ..ack(3)
        };
        assert!(outbox.acknowledge(vec![ended], now).is_empty());
        assert!(outbox.take().is_none());
    }

    #[test]
    fn payloads_download_one_at_a_time_and_stops_wait() {
        let away = |index: u64| {
            let mut job = assignment(index, 0);
            let blob = muster_core::Blob {
                cluster: 1,
                tenant: muster_core::TenantId(1),
                job: job.spec.id,
                hash: [0; 32],
                bytes: 100,
                stored_at: 0,
                fingerprint: 0,
            };
            Arc::make_mut(&mut job.spec).set_blob(Some(blob));
            job
        };
        let here = |job: &Assignment| Assignment {
            spec: Arc::new(job.spec.with_payload_at(Bytes::from(vec![0; 100]))),
            ..job.clone()
        };
        let cancel = |index| Stop {
            reason: StopReason::Cancel,
            ..stop(index)
        };
        let leases = |output: SessionOutput| -> (Vec<u64>, Vec<u64>) {
            let jobs = output.jobs.iter().map(|job| job.lease.index).collect();
            (jobs, output.stops.iter().map(|stop| stop.lease.index).collect())
        };
        let now = Instant::now();
        let mut outbox = Outbox::new(usize::MAX);
        let jobs = vec![away(1), away(2), away(3), away(4), assignment(5, 0)];
        outbox.deliver(jobs, vec![cancel(1), cancel(5), stop(3)], now);
        // Other jobs do not wait for the download.
        assert_eq!(outbox.take().map(leases), Some((vec![5], vec![5])));
        let first = outbox.next_to_fetch().unwrap();
        assert!(outbox.next_to_fetch().is_none());
        outbox.arrive(here(&first));
        assert!(outbox.next_to_fetch().is_none(), "the worker has not taken the first");
        assert_eq!(outbox.take().map(leases), Some((vec![1], vec![1])));

        // One download fails, and another job loses its lease during the download. The worker receives neither job.
        let second = outbox.next_to_fetch().unwrap();
        assert_eq!(second.lease.index, 2);
        assert!(outbox.withdraw(second.lease));
        let fourth = outbox.next_to_fetch().unwrap();
        assert_eq!(fourth.lease.index, 4);
        outbox.deliver(Vec::new(), vec![stop(4)], now);
        outbox.arrive(here(&fourth));
        assert!(outbox.take().is_none() && outbox.next_to_fetch().is_none());
    }

    #[test]
    fn lease_is_delivered_once_and_unknown_leases_are_not_stopped() {
        let mut outbox = Outbox::new(usize::MAX);
        let now = Instant::now();
        outbox.deliver(vec![assignment(1, 0)], Vec::new(), now);
        outbox.deliver(vec![assignment(1, 0)], vec![stop(2)], now);
        let output = outbox.take().unwrap_or_default();
        assert_eq!((output.jobs.len(), output.stops.len()), (1, 0));
    }
}
