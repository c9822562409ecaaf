//! The compact in-memory representation of a live job.

use std::sync::Arc;

use bytes::Bytes;

use crate::attempt::Attempts;
use crate::collections::fifo::FifoKey;
use crate::collections::refs::{JobRef, LaneRef, OrderRef, SessionRef};
use crate::jobs::job::{JobError, JobRow, JobSpec, JobState, Lease, Returned, Start};
use crate::jobs::lineage::index_of_sequence;
use crate::jobs::timer::{Timer, TimerKind};
use crate::protocol::ids::{JobId, LeaseId, LogIndex, Millis, SessionId, TenantId, Timestamp};
use crate::protocol::query::Acceptance;
use crate::step::{FunctionState, Step};
use crate::suspect::Suspect;

#[derive(Debug)]
pub(crate) struct Job {
    pub(crate) spec: Arc<JobSpec>,
    pub(crate) fingerprint: u64,
    pub(crate) enqueued_at: Timestamp,
    pub(crate) available_at: Timestamp,
    pub(crate) sequence: u64,
    pub(crate) changed_index: LogIndex,
    pub(crate) started_at: Timestamp,
    pub(crate) run: Option<Box<Run>>,
    pub(crate) rare: Option<Box<RareFields>>,
    pub(crate) lane: LaneRef,
    /// The table position of the job's ordering key, or `NO_ORDER` if it has none.
    pub(crate) order: OrderRef,
    pub(crate) attempts: u32,
    pub(crate) failures: u32,
    pub(crate) crashes: u32,
    pub(crate) state: JobState,
    pub(crate) cancel_asked: bool,
    /// Whether the job has changed since a checkpoint last took its row for writing.
    pub(crate) dirty: bool,
    pub(crate) kept: Persistence,
    /// The size of the specification with which the job is counted in the backlog.
    pub(crate) charged_spec: u32,
    /// Whether the job is counted as pinned, which means that no node can evict it even while it waits.
    pub(crate) is_pinned: bool,
    pub(crate) is_charged_as_running: bool,
}

/// Which parts of a job are stored outside memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Persistence {
    Nothing,
    /// A checkpoint has taken the job's row for writing, so the row must be deleted when the job finishes.
    Row,
    /// The job has a stored row, and its payload has also been moved from memory to a mapped file.
    Paged,
}

/// The state of a job's running attempt.
#[derive(Debug)]
pub(crate) struct Run {
    pub(crate) lease: LeaseId,
    pub(crate) deadline: Timestamp,
    pub(crate) charged: Millis,
    /// Whether the attempt started while the tenant was using fewer slots than it is guaranteed.
    pub(crate) guaranteed: bool,
    pub(crate) holder: SessionId,
    pub(crate) session: SessionRef,
    /// The job's position in the session's `leases`.
    pub(crate) held: u32,
    /// When the lease expires unless a heartbeat renews it; 0 if it needs no heartbeats.
    pub(crate) until: Timestamp,
}

/// The fields of a live job that most jobs never use, allocated separately to save memory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RareFields {
    pub(crate) error: Option<JobError>,
    pub(crate) last_report: Option<LeaseId>,
    pub(crate) redriven_from: Option<JobId>,
    /// The hash of the worker's report for the lease in `last_report`, so that a different report for the same lease is
    /// rejected.
    pub(crate) report_digest: u64,
    pub(crate) returned: Option<Returned>,
    /// The job's finished attempts.
    pub(crate) past: Attempts,
    /// The end of the cancellation grace period, when the job loses its lease; 0 if there is none.
    pub(crate) cancel_until: Timestamp,
    /// The steps that were stored below [`crate::Feature::DurableFunctions`]. Later steps have rows of their own.
    pub(crate) steps: Vec<Step>,
    /// Whether the job is waiting for the holder of its unique key.
    pub(crate) awaits_key: bool,
    /// The id of the rollout that selected this job as a canary for a new worker build; 0 for a job routed to the
    /// stable build. A deferred job has the mark of its [`crate::Shortage`] instead.
    pub(crate) canary: LogIndex,
    pub(crate) suspect: Option<Suspect>,
    /// The number of times that the handler has suspended the job.
    pub(crate) suspensions: u32,
    /// The number of steps that must still complete before the job resumes; 0 if it is not suspended.
    pub(crate) awaited_steps: u32,
    pub(crate) function: Option<Box<FunctionState>>,
    /// The size of the errors, attempts, notes and steps with which the job is counted in the backlog.
    pub(crate) charged_growth: u64,
    /// The part of `charged_growth` that nodes can evict although the job is pinned.
    pub(crate) charged_saved_work: u64,
}

impl Run {
    /// Returns the attempt's contribution to the state hash, which covers the lease and its holder.
    pub(crate) fn digest(&self) -> u64 {
        let holder = (self.holder.0 >> 64) as u64 ^ self.holder.0 as u64;
        self.lease.fence() ^ holder.rotate_left(32)
    }
}

impl Job {
    /// Converts a stored row into a job that has no running attempt and is not yet counted in the backlog.
    pub(crate) fn from_row(row: JobRow, lane: LaneRef, order: OrderRef) -> Self {
        let rare = RareFields {
            error: row.error,
            last_report: row.last_report,
            redriven_from: row.redriven_from,
            report_digest: row.report_digest,
            returned: row.returned,
            past: row.past,
            cancel_until: row.cancel_until,
            steps: row.steps,
            awaits_key: row.awaits_key,
            canary: row.canary,
            suspect: row.suspect,
            suspensions: row.suspensions,
            awaited_steps: row.awaited_steps,
            function: row.function,
            charged_growth: 0,
            charged_saved_work: 0,
        };
        let rare = (rare != RareFields::default()).then(|| Box::new(rare));
        Self {
            spec: row.spec,
            fingerprint: row.fingerprint,
            enqueued_at: row.enqueued_at,
            available_at: row.available_at,
            sequence: row.sequence,
            changed_index: row.changed_index,
            started_at: row.started_at,
            run: None,
            rare,
            lane,
            order,
            attempts: row.attempts,
            failures: row.failures,
            crashes: row.crashes,
            state: row.state,
            cancel_asked: row.cancel_asked,
            dirty: false,
            kept: Persistence::Row,
            charged_spec: 0,
            is_pinned: false,
            is_charged_as_running: false,
        }
    }

    pub(crate) fn place(&self, number: JobRef) -> FifoKey {
        (self.available_at, self.sequence, number)
    }

    /// Returns the log index from which the job's sequence number was derived.
    pub(crate) fn accepted_index(&self) -> LogIndex {
        index_of_sequence(self.sequence)
    }

    pub(crate) fn accepted(&self) -> Acceptance {
        Acceptance {
            at: self.enqueued_at,
            sequence: self.sequence,
        }
    }

    /// Returns the wall-clock time at which the job is scheduled to start, if the caller specified one and the job is
    /// still waiting for it.
    pub(crate) fn waits_for(&self) -> Option<Timestamp> {
        match self.spec.start {
            Start::At(at) if self.state == JobState::Scheduled && self.started_at == 0 => Some(at),
            _ => None,
        }
    }

    /// Returns whether the job is waiting for its unique key, its dependencies, its event, its steps or its
    /// cancellation.
    pub(crate) fn is_held_back(&self) -> bool {
        self.awaits_key()
            || self.awaits_parents()
            || self.awaits_event()
            || self.is_suspended()
            || self.awaits_cancellation()
    }

    /// Returns the time at which the job expires if it has not started.
    fn expires_at(&self) -> Option<Timestamp> {
        if self.started_at == 0 {
            let expires_in = self.spec.options.expires_in;
            return (expires_in != 0).then(|| self.spec.available_at.saturating_add(expires_in));
        }
        self.returned_expires_at()
    }

    /// Returns the expiry time of a job that was assigned to a worker, but none of whose attempts produced a result.
    pub(crate) fn returned_expires_at(&self) -> Option<Timestamp> {
        let expires_in = self.spec.options.expires_in;
        let returned = self
            .rare
            .as_ref()
            .is_some_and(|rare| rare.returned.is_some() && rare.suspensions == 0);
        let counts = returned && self.failures == 0 && expires_in != 0 && self.generation() == 0;
        counts.then(|| self.spec.available_at.saturating_add(expires_in))
    }

    /// Returns the timer that the job needs in its current state, if any.
    pub(crate) fn timer(&self, number: JobRef) -> Option<Timer> {
        let (at, what) = match self.state {
            JobState::Scheduled | JobState::Retrying => match self.waits_for() {
                Some(at) => (at, TimerKind::TimeOfDay),
                None => (self.available_at, TimerKind::Due),
            },
            JobState::Blocked if self.cancel_asked => return None,
            JobState::Blocked if let Some(function) = self.function().filter(|function| function.recheck_at != 0) => {
                (function.recheck_at, TimerKind::Recheck)
            }
            JobState::Blocked if self.awaits_event() => (self.waits_until()?, TimerKind::Event),
            JobState::Available | JobState::Blocked => (self.expires_at()?, TimerKind::Expiry),
            JobState::Running => (self.lease_ends(), TimerKind::Timeout),
            _ => return None,
        };
        // A time that is never reached needs no timer. For a timeout, 0 means never.
        (at != u64::MAX && (what != TimerKind::Timeout || at != 0)).then_some(Timer {
            at,
            what,
            order: self.sequence,
            target: number,
        })
    }

    /// Returns the time at which the job loses its lease unless the lease is renewed; 0 means never.
    pub(crate) fn lease_ends(&self) -> Timestamp {
        let Some(run) = &self.run else { return 0 };
        let ends = [run.deadline, run.until, self.cancel_until().unwrap_or(0)];
        ends.into_iter().filter(|end| *end != 0).min().unwrap_or(0)
    }

    /// Returns the end of the cancellation grace period, when the job loses its lease.
    pub(crate) fn cancel_until(&self) -> Option<Timestamp> {
        let until = self.rare.as_ref()?.cancel_until;
        (until != 0).then_some(until)
    }

    pub(crate) fn rare(&mut self) -> &mut RareFields {
        self.rare.get_or_insert_default()
    }

    /// Returns the lease and the hash of the last attempt outcome that a worker reported for this job.
    pub(crate) fn last_report(&self) -> Option<(LeaseId, u64)> {
        let rare = self.rare.as_ref()?;
        Some((rare.last_report?, rare.report_digest))
    }

    /// Builds the job's row for storage and queries.
    pub(crate) fn row(&self, tenant: TenantId) -> JobRow {
        let rare = self.rare.as_deref().cloned().unwrap_or_default();
        JobRow {
            spec: Arc::clone(&self.spec),
            tenant,
            fingerprint: self.fingerprint,
            state: self.state,
            enqueued_at: self.enqueued_at,
            available_at: self.available_at,
            sequence: self.sequence,
            attempts: self.attempts,
            failures: self.failures,
            crashes: self.crashes,
            lease: self.run.as_ref().map(|run| Lease {
                id: run.lease,
                session: run.holder,
                deadline: run.deadline,
                charged: run.charged,
                guaranteed: run.guaranteed,
            }),
            last_report: rare.last_report,
            cancel_asked: self.cancel_asked,
            changed_index: self.changed_index,
            started_at: self.started_at,
            ended_at: 0,
            error: rare.error,
            result: Bytes::new(),
            redriven_from: rare.redriven_from,
            report_digest: rare.report_digest,
            returned: rare.returned,
            clock_offset: 0,
            leaves_at: 0,
            progress: None,
            progress_at: 0,
            expected_end: 0,
            past: rare.past,
            cancel_until: rare.cancel_until,
            steps: rare.steps,
            awaits_key: rare.awaits_key,
            merged_into: None,
            group: 0,
            redriven_as: None,
            logs: Vec::new(),
            sole_worker: None,
            sole_build: None,
            canary: rare.canary,
            suspect: rare.suspect,
            suspensions: rare.suspensions,
            awaited_steps: rare.awaited_steps,
            function: rare.function,
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::{Harness, job};

    #[test]
    fn unreachable_expiry_sets_no_timer() {
        let mut bed = Harness::new();
        let mut spec = job(1);
        spec.options.expires_in = u64::MAX;
        bed.enqueue(spec);
        assert_eq!(bed.core.next_due(), None);
    }
}
