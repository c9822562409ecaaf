//! Buffers a worker's outcome reports, free slots and requests until they are committed.
//!
//! They are stored outside the session's actor, so a restarted actor can continue with them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use muster_core::AttemptReport;
use muster_raft::PIPELINE_DEPTH;

use super::types::{SessionEnd, SessionInput};

/// Maximum number of concurrent Raft proposals with one worker's outcome reports, except for slow proposals. The second
/// keeps the log busy while the first awaits its reply.
const IN_FLIGHT_MAX: usize = 2;
/// Maximum size of the outcome reports that a worker session proposes in one command, unless a single report is larger.
/// Child jobs make reports large and slow to apply.
const BATCH_BYTES_MAX: usize = 2 << 20;

/// The contents of one proposal of a worker session: outcomes of attempts, and the total number of free slots (credits)
/// announced so far.
#[derive(Clone, Debug)]
pub(crate) struct ReportBatch {
    /// The sequence number of this batch of reports within its worker session.
    pub number: u64,
    pub reports: Arc<Vec<AttemptReport>>,
    pub credit_total: u64,
}

/// A worker session's uncommitted input: outcome reports, free slots (credits), and requests to stop receiving jobs or
/// to close.
#[derive(Debug, Default)]
pub(crate) struct Inbox {
    reports: Vec<AttemptReport>,
    credit_total: u64,
    credit_proposed: u64,
    in_flight: BTreeMap<u64, ReportBatch>,
    /// The batches in flight whose commit is slow, and for which later batches do not wait.
    slow: BTreeSet<u64>,
    next_batch_number: u64,
    quiet: Option<Progress>,
    close: Option<(SessionEnd, Progress)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Progress {
    Requested,
    InFlight,
    Done,
}

/// The next command that a worker session must propose: a batch of reports, a request to stop receiving jobs, or its
/// close.
#[derive(Clone, Debug)]
pub(crate) enum NextProposal {
    Report(ReportBatch),
    Quiet,
    Close(SessionEnd),
}

impl Inbox {
    /// Queues a message from the worker. Returns false if the session is closing and the message was not accepted.
    pub(crate) fn take(&mut self, input: SessionInput) -> bool {
        if self.close.is_some() {
            return false;
        }
        self.reports.extend(input.reports);
        self.credit_total = self.credit_total.saturating_add(u64::from(input.credits));
        if input.quiet {
            self.quieten();
        }
        if input.bye {
            self.close(SessionEnd::Bye);
        }
        true
    }

    /// Queues the reports that end attempts that were never delivered to the worker, and announces their slots as free
    /// again.
    pub(crate) fn queue_undelivered(&mut self, reports: Vec<AttemptReport>, slots: u64) {
        self.reports.extend(reports);
        self.credit_total = self.credit_total.saturating_add(slots);
    }

    /// Requests that the session receive no more jobs. Its running jobs continue.
    pub(crate) fn quieten(&mut self) {
        self.quiet.get_or_insert(Progress::Requested);
    }

    /// Requests that the session be closed. The first request determines the reason.
    pub(crate) fn close(&mut self, end: SessionEnd) {
        self.close.get_or_insert((end, Progress::Requested));
    }

    pub(crate) fn is_closing(&self) -> bool {
        self.close.is_some()
    }

    /// Returns the reason for closing, if a close was requested.
    pub(crate) fn closing(&self) -> Option<SessionEnd> {
        self.close.map(|(end, _)| end)
    }

    /// Returns the next command that the session should propose now, if any, and marks it as in flight.
    pub(crate) fn next(&mut self, batch_max: usize) -> Option<NextProposal> {
        if let Some(batch) = self.next_batch(batch_max) {
            return Some(NextProposal::Report(batch));
        }
        if self.quiet == Some(Progress::Requested) {
            self.quiet = Some(Progress::InFlight);
            return Some(NextProposal::Quiet);
        }
        let (end, progress) = self.close?;
        // Commit the worker's remaining reports before its leases are revoked.
        if progress != Progress::Requested || !self.in_flight.is_empty() || !self.reports.is_empty() {
            return None;
        }
        self.close = Some((end, Progress::InFlight));
        Some(NextProposal::Close(end))
    }

    fn next_batch(&mut self, batch_max: usize) -> Option<ReportBatch> {
        // Announcing free slots for a closing session would only attract jobs that no worker runs.
        let new_credit = self.credit_total > self.credit_proposed && self.close.is_none();
        let in_flight_max = PIPELINE_DEPTH.min(IN_FLIGHT_MAX + self.slow.len());
        if self.in_flight.len() >= in_flight_max || (self.reports.is_empty() && !new_credit) {
            return None;
        }
        let mut bytes = 0;
        let fitting = self
            .reports
            .iter()
            .take(batch_max)
            .enumerate()
            .take_while(|(at, report)| {
                bytes += report.outcome.encoded_bytes();
                *at == 0 || bytes <= BATCH_BYTES_MAX
            });
        let rest = self.reports.split_off(fitting.count());
        let reports = std::mem::replace(&mut self.reports, rest);
        if new_credit {
            self.credit_proposed = self.credit_total;
        }
        let batch = ReportBatch {
            number: self.next_batch_number,
            reports: Arc::new(reports),
            credit_total: self.credit_proposed,
        };
        self.next_batch_number += 1;
        self.in_flight.insert(batch.number, batch.clone());
        Some(batch)
    }

    /// Removes an in-flight batch of reports after its reply has arrived. Returns `None` if the batch was already
    /// removed.
    pub(crate) fn complete_batch(&mut self, number: u64) -> Option<ReportBatch> {
        self.slow.remove(&number);
        self.in_flight.remove(&number)
    }

    /// Lets another batch be proposed before this one has been committed.
    pub(crate) fn mark_slow(&mut self, number: u64) {
        self.slow.extend(self.in_flight.contains_key(&number).then_some(number));
    }

    pub(crate) fn quieted(&mut self) {
        self.quiet = Some(Progress::Done);
    }

    /// Requeues the reports and requests that were in flight when the session's actor crashed. Nothing is counted
    /// twice, because reports are identified by their lease and free slots are announced as a running total.
    pub(crate) fn recover(&mut self) {
        let mut reports = Vec::new();
        for batch in std::mem::take(&mut self.in_flight).into_values() {
            reports.extend(batch.reports.iter().cloned());
        }
        reports.append(&mut self.reports);
        self.reports = reports;
        self.slow.clear();
        self.credit_proposed = 0;
        if self.quiet == Some(Progress::InFlight) {
            self.quiet = Some(Progress::Requested);
        }
        if let Some((_, progress)) = &mut self.close {
            *progress = Progress::Requested;
        }
    }

    /// Returns the leases of the attempts whose outcome the worker has reported, but which are not yet committed.
    pub(crate) fn reported(&self) -> impl Iterator<Item = muster_core::LeaseId> {
        let in_flight = self.in_flight.values().flat_map(|batch| batch.reports.iter());
        in_flight.chain(&self.reports).map(|report| report.lease)
    }
}

#[cfg(test)]
mod tests {
    use muster_core::{AttemptOutcome, JobId, LeaseId};

    use super::*;

    fn report(index: u64) -> AttemptReport {
        AttemptReport {
            job: JobId(u128::from(index)),
            lease: LeaseId { index, position: 0 },
            outcome: AttemptOutcome::Preempted,
        }
    }

    fn frame(reports: std::ops::Range<u64>, credits: u32) -> SessionInput {
        SessionInput {
            reports: reports.map(report).collect(),
            credits,
            ..SessionInput::default()
        }
    }

    fn expect_batch(inbox: &mut Inbox) -> ReportBatch {
        match inbox.next(100) {
            Some(NextProposal::Report(batch)) => batch,
            other => panic!("expected a flight, not {other:?}"),
        }
    }

    #[test]
    fn frames_merge_while_two_batches_are_in_flight() {
        let mut inbox = Inbox::default();
        inbox.take(frame(0..2, 5));
        let first = expect_batch(&mut inbox);
        assert_eq!((first.reports.len(), first.credit_total), (2, 5));
        inbox.take(frame(2..3, 1));
        let second = expect_batch(&mut inbox);
        assert_eq!((second.reports.len(), second.credit_total), (1, 6));
        inbox.take(frame(3..5, 2));
        inbox.take(frame(5..9, 4));
        assert!(inbox.next(100).is_none());
        assert!(inbox.complete_batch(first.number).is_some());
        assert!(inbox.complete_batch(first.number).is_none());
        let third = expect_batch(&mut inbox);
        assert_eq!((third.reports.len(), third.credit_total), (6, 12));
    }

    #[test]
    fn slow_batches_are_not_waited_for_until_the_pipeline_is_full() {
        let mut inbox = Inbox::default();
        inbox.take(frame(0..100, 0));
        let mut batches = 0;
        while let Some(NextProposal::Report(batch)) = inbox.next(1) {
            inbox.mark_slow(batch.number);
            batches += 1;
        }
        assert_eq!(batches, PIPELINE_DEPTH);
        (0..batches as u64).for_each(|number| drop(inbox.complete_batch(number)));
        assert_eq!(std::iter::from_fn(|| inbox.next(1)).count(), IN_FLIGHT_MAX);
    }

    #[test]
    fn batches_are_bounded_and_preserve_order() {
        let mut inbox = Inbox::default();
        inbox.take(frame(0..5, 0));
        let mut sizes = Vec::new();
        while let Some(NextProposal::Report(batch)) = inbox.next(2) {
            sizes.push(batch.reports.iter().map(|r| r.lease.index).collect::<Vec<_>>());
            inbox.complete_batch(batch.number);
        }
        assert_eq!(sizes, [vec![0, 1], vec![2, 3], vec![4]]);
    }

    #[test]
    fn bye_waits_for_reports_and_rejects_later_frames() {
        let mut inbox = Inbox::default();
        inbox.take(SessionInput {
            bye: true,
            ..frame(0..1, 3)
        });
        assert!(!inbox.take(frame(1..2, 0)));
        let last = expect_batch(&mut inbox);
        assert_eq!(last.credit_total, 0, "a session that closes asks for no jobs");
        assert!(inbox.next(100).is_none());
        inbox.complete_batch(last.number);
        assert!(matches!(inbox.next(100), Some(NextProposal::Close(SessionEnd::Bye))));
        assert!(inbox.next(100).is_none());
    }

    #[test]
    fn recovery_resends_everything_in_flight() {
        let mut inbox = Inbox::default();
        inbox.take(SessionInput {
            quiet: true,
            ..frame(0..2, 4)
        });
        let _lost = expect_batch(&mut inbox);
        assert!(matches!(inbox.next(100), Some(NextProposal::Quiet)));
        inbox.take(frame(2..3, 1));
        inbox.recover();
        assert_eq!(inbox.reported().count(), 3);
        let again = expect_batch(&mut inbox);
        assert_eq!((again.reports.len(), again.credit_total), (3, 5));
        assert!(matches!(inbox.next(100), Some(NextProposal::Quiet)));
        inbox.quieted();
        inbox.complete_batch(again.number);
        inbox.take(SessionInput {
            bye: true,
            ..SessionInput::default()
        });
        assert!(matches!(inbox.next(100), Some(NextProposal::Close(_))));
        inbox.recover();
        assert!(matches!(inbox.next(100), Some(NextProposal::Close(_))));
    }
}
