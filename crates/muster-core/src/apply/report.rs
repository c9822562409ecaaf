//! Ends attempts on a report, a timeout or the loss of the worker.

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::session::{node_lost, waiting, worker_lost};
use crate::attempt::AttemptEnd;
use crate::collections::refs::JobRef;
use crate::core::Core;
use crate::jobs::backoff;
use crate::jobs::finish::LastReport;
use crate::jobs::job::{JobError, JobState};
use crate::jobs::live::Job;
use crate::jobs::prefetch::PREFETCH_GROUP;
use crate::level::Feature;
use crate::notes::Success;
use crate::protocol::command::{AttemptOutcome, AttemptReport};
use crate::protocol::hash;
use crate::protocol::ids::{LeaseId, LogIndex, Millis, Name, NodeId, SessionId, Timestamp};
use crate::protocol::reply::{Refusal, Reply, ReportReply};
use crate::step::{Activity, Continuation, StepId};

/// The way in which an attempt ended, whether the worker reported it or the state machine determined it.
pub(crate) enum Ending {
    Succeeded(Bytes),
    /// The attempt succeeded, and the job's next generation starts.
    Continued(Box<Continuation>),
    /// The attempt succeeded, but the job cannot finish until there is memory for its children.
    SuccessStored,
    Failed {
        error: JobError,
        retryable: bool,
        retry_after: Millis,
    },
    Preempted,
    Snoozed(Millis, JobError),
    Throttled(Throttle, JobError),
    /// The worker reported that the handler stopped because of a cancellation.
    Cancelled,
    Crashed(Crash),
    /// The job was cancelled, and its attempt was still running when the grace period expired.
    GraceOver,
    /// The handler waits for `count` of `steps`.
    Suspended {
        steps: Vec<StepId>,
        count: u32,
        activity: Option<Box<Activity>>,
        /// The log index at which the attempt was leased.
        leased: LogIndex,
    },
    /// An SQS consumer did not delete the message within its visibility timeout.
    VisibilityExpired,
}

/// The fields of [`AttemptOutcome::Throttled`] that determine which jobs wait, and for how long.
pub(crate) struct Throttle {
    pub(super) key: Name,
    pub(super) retry_after: Millis,
    pub(super) shared: bool,
}

/// The cause of an attempt that counts as a crash.
pub(crate) enum Crash {
    /// The worker's session was lost, or the lease of a polling worker expired.
    WorkerLost {
        /// Whether the worker was running no other job when it was lost.
        alone: bool,
    },
    /// The worker reported that the handler's process was lost.
    ProcessLost(JobError),
    /// The node that held the worker's session failed.
    NodeLost(NodeId),
    /// The heartbeat timeout passed while the worker was still connected.
    HeartbeatMissed,
}

impl Ending {
    /// Truncates the attempt's error to save memory, because it stays in memory while the job waits for its next
    /// attempt.
    /// `resource` names the resource that is full.
    fn shorten_error(&mut self, resource: &str) {
        const BYTES_MAX: usize = 128;
        if let Self::Failed { error, .. }
        | Self::Snoozed(_, error)
        | Self::Throttled(_, error)
        | Self::Crashed(Crash::ProcessLost(error)) = self
            && error.message.len() + error.details.len() > BYTES_MAX
        {
            error.details = Name::default();
            let start = &error.message[..error.message.floor_char_boundary(BYTES_MAX)];
            error.message = format!("{start}… (truncated: the cluster's {resource} is full)").into();
        }
    }

    /// Returns the outcome and the error or reason to store for the attempt. `reported` is true if the lease holder
    /// reported the outcome.
    fn to_stored(&self, reported: bool, cancel_asked: bool) -> (AttemptEnd, JobError) {
        match self {
            Self::Succeeded(_) | Self::Continued(_) | Self::SuccessStored => {
                (AttemptEnd::Succeeded, JobError::default())
            }
            Self::Failed { error, .. } if reported => (AttemptEnd::Failed, error.clone()),
            Self::Failed { .. } => (AttemptEnd::TimedOut, JobError::default()),
            Self::Preempted if reported => (AttemptEnd::HandedBack, JobError::default()),
            Self::Preempted => (AttemptEnd::WorkerLeft, JobError::default()),
            Self::Snoozed(_, why) => (AttemptEnd::Snoozed, why.clone()),
            Self::Throttled(_, why) => (AttemptEnd::Throttled, why.clone()),
            Self::Cancelled if cancel_asked => (AttemptEnd::Cancelled, JobError::default()),
            Self::Cancelled => (AttemptEnd::Failed, unrequested_cancel_error()),
            Self::Crashed(Crash::WorkerLost { .. } | Crash::HeartbeatMissed) => {
                (AttemptEnd::Crashed, JobError::default())
            }
            Self::Crashed(Crash::ProcessLost(error)) => (AttemptEnd::Crashed, error.clone()),
            Self::Crashed(Crash::NodeLost(node)) => (AttemptEnd::Crashed, node_lost(*node)),
            Self::GraceOver => (AttemptEnd::GraceOver, JobError::default()),
            Self::Suspended { .. } => (AttemptEnd::Suspended, JobError::default()),
            Self::VisibilityExpired => (AttemptEnd::WorkerLeft, visibility_error()),
        }
    }
}

/// Returns the error for a handler that reported a cancellation that was never requested.
fn unrequested_cancel_error() -> JobError {
    JobError {
        class: "cancelled".into(),
        message: "stopped without a cancel being asked for".into(),
        details: "".into(),
    }
}

/// Returns the reason to store for a suspect's attempt whose lease ended before the worker confirmed its start. The
/// worker may still be connected.
fn not_started_error() -> JobError {
    JobError {
        class: "not_started".into(),
        message: "the worker had not started the job, so the attempt does not count".into(),
        details: "".into(),
    }
}

/// Returns the error for an attempt whose handler missed its heartbeat timeout on a connected worker.
fn heartbeat_error() -> JobError {
    JobError {
        class: "crashed".into(),
        message: "the handler sent no heartbeat within the job's heartbeat timeout".into(),
        details: "".into(),
    }
}

/// Returns the reason to store for a receive whose visibility timeout expired.
fn visibility_error() -> JobError {
    JobError {
        class: "visibility_timeout".into(),
        message: "the message was not deleted within its visibility timeout".into(),
        details: "".into(),
    }
}

impl Job {
    /// Returns whether the running attempt is in the second half of its timeout, and at most 2.5 seconds remain.
    fn is_about_to_time_out(&self, now: Timestamp) -> bool {
        let deadline = self.run.as_ref().map_or(0, |run| run.deadline);
        deadline != 0 && deadline.saturating_sub(now) <= (self.spec.options.attempt_timeout / 2).min(2_500)
    }
}

impl Core {
    pub(super) fn report(
        &mut self,
        session: SessionId,
        results: Vec<AttemptReport>,
        credit_total: u64,
    ) -> Result<Reply, Refusal> {
        let open = self.session_of.get(&session).copied();
        if open.is_none() && results.is_empty() {
            return Err(Refusal::SessionClosed);
        }
        let mut replies = Vec::with_capacity(results.len());
        self.entry.events.reserve(results.len());
        let mut results = results.into_iter();
        while !results.as_slice().is_empty() {
            self.prefetch_reports(results.as_slice());
            replies.extend(
                results
                    .by_ref()
                    .take(PREFETCH_GROUP)
                    .map(|result| self.attempt_reported(result)),
            );
        }
        if let Some(number) = open {
            self.add_credits(number, credit_total);
        }
        Ok(Reply::Reported(replies))
    }

    fn attempt_reported(&mut self, report: AttemptReport) -> ReportReply {
        let digest = if self.has(Feature::ReportDigests) {
            hash::report(&report.outcome)
        } else {
            0
        };
        // Release 0.1 did not record the report's digest, so a digest of 0 matches any report.
        let is_duplicate = |(lease, stored_digest): (LeaseId, u64)| {
            lease == report.lease && (stored_digest == 0 || stored_digest == digest)
        };
        let Some(number) = self.live_number(report.job) else {
            let ended = self.recently_finished(report.job);
            let taken = ended.and_then(|ended| Some((ended.lease?, ended.report_digest)));
            return if taken.is_some_and(is_duplicate) {
                ReportReply::Repeated
            } else {
                ReportReply::LeaseLost
            };
        };
        let job = &self.jobs[number];
        if job.run.as_ref().is_none_or(|run| run.lease != report.lease) {
            return if job.last_report().is_some_and(is_duplicate) {
                ReportReply::Repeated
            } else {
                ReportReply::LeaseLost
            };
        }
        match self.accept_report(number, report.outcome, (report.lease, digest)) {
            JobState::Available if self.jobs[number].has_stored_success() => ReportReply::SuccessStored,
            state => ReportReply::Accepted(state),
        }
    }

    /// Ends the current attempt with the outcome that its worker reported, and returns the job's resulting state.
    fn accept_report(&mut self, number: JobRef, outcome: AttemptOutcome, reported: (LeaseId, u64)) -> JobState {
        let failed = |error, retryable, retry_after| Ending::Failed {
            error,
            retryable,
            retry_after,
        };
        let ending = match outcome {
            AttemptOutcome::Succeeded { result } if self.jobs[number].function().is_none() => {
                self.update_reservation(number, &[]);
                Ending::Succeeded(result)
            }
            AttemptOutcome::Succeeded { result } => {
                return self.succeed_with(number, Success::new(result, Vec::new()), reported);
            }
            AttemptOutcome::SucceededWith { result, children } => {
                return self.succeed_with(number, Success::new(result, children), reported);
            }
            AttemptOutcome::Completed(success) => return self.succeed_with(number, *success, reported),
            AttemptOutcome::Failed {
                error,
                retryable,
                retry_after,
            } => failed(error, retryable, retry_after),
            AttemptOutcome::StepsFailed { error, steps } => {
                self.mark_fatal_steps(number, steps);
                failed(error, false, 0)
            }
            AttemptOutcome::Preempted => Ending::Preempted,
            AttemptOutcome::Snoozed { delay, why } => Ending::Snoozed(delay, why),
            AttemptOutcome::Throttled {
                key,
                retry_after,
                why,
                shared,
            } => Ending::Throttled(
                Throttle {
                    key,
                    retry_after,
                    shared,
                },
                why,
            ),
            AttemptOutcome::Cancelled => Ending::Cancelled,
            AttemptOutcome::Crashed { error } => Ending::Crashed(Crash::ProcessLost(error)),
            AttemptOutcome::Suspended { steps, count, activity } => {
                match self.check_suspension(number, &steps, count) {
                    Ok(()) => Ending::Suspended {
                        steps,
                        count,
                        activity,
                        leased: reported.0.index,
                    },
                    Err(error) => failed(error, true, 0),
                }
            }
        };
        self.end_attempt(number, ending, Some(reported))
    }

    /// Ends the current attempt and returns the job's resulting state. If the lease holder reported the outcome,
    /// `reported` contains the lease and the report's digest.
    pub(crate) fn end_attempt(
        &mut self,
        number: JobRef,
        mut ending: Ending,
        reported: Option<(LeaseId, u64)>,
    ) -> JobState {
        if let Some(resource) = self.error_truncation(number) {
            ending.shorten_error(resource);
        }
        let is_starved = self.is_starved(self.jobs[number].spec.id);
        if let Ending::Failed {
            error, retryable: true, ..
        } = &ending
            && is_starved
        {
            ending = Ending::Snoozed(0, error.clone());
        }
        let job = &self.jobs[number];
        let fails_on_timeout = job.spec.options.fail_on_timeout;
        match &mut ending {
            Ending::Failed { retryable, .. } if reported.is_none() => *retryable &= !fails_on_timeout,
            // A worker reports a handler that blocks its process as crashed, shortly before the attempt would time out.
            Ending::Crashed(Crash::ProcessLost(error))
                if fails_on_timeout && job.is_about_to_time_out(self.meta.now) =>
            {
                ending = Ending::Failed {
                    error: error.clone(),
                    retryable: false,
                    retry_after: 0,
                };
            }
            _ => {}
        }
        let tenant = self.tenant_of_job(number);
        let learn = matches!(
            ending,
            Ending::Succeeded(_)
                | Ending::Continued(_)
                | Ending::SuccessStored
                | Ending::Failed { .. }
                | Ending::Cancelled
                | Ending::Suspended { .. }
        );
        let (end, mut error) = ending.to_stored(reported.is_some(), self.jobs[number].cancel_asked);
        if end == AttemptEnd::WorkerLeft && self.has_not_started(number) {
            error = not_started_error();
        } else if matches!(ending, Ending::Crashed(Crash::HeartbeatMissed)) && self.has(Feature::HeartbeatErrors) {
            error = heartbeat_error();
        }
        self.count_attempt(number, end, &error.class);
        if !(matches!(ending, Ending::Crashed(Crash::NodeLost(_))) && self.has(Feature::SafeRollouts)) {
            self.count_for_rollout(number, end);
        }
        let sole_worker = self.record_attempt(number, end, error, matches!(ending, Ending::Succeeded(_)));
        if fails_on_timeout {
            self.forget_confirmation(number);
        }
        self.stop_attempt(number, learn);
        if let (Some((lease, digest)), false) = (reported, matches!(ending, Ending::Succeeded(_))) {
            let rare = self.jobs[number].rare();
            (rare.last_report, rare.report_digest) = (Some(lease), digest);
        }
        let id = self.jobs[number].spec.id;
        let reported = reported.map(|(lease, digest)| LastReport {
            lease,
            digest,
            sole_worker,
        });
        let state = self.after_attempt(number, ending, reported);
        self.forget_lease(id);
        if is_starved && state == JobState::Scheduled {
            // The job has started in time, so it must not expire like a job that its worker returned.
            self.forget_returns(number);
            self.mark_job(number);
        }
        if !state.is_terminal() {
            self.shrink_if_short(number);
        }
        self.resume_starts(self.tenants[tenant].gate);
        state
    }

    pub(super) fn after_attempt(&mut self, number: JobRef, ending: Ending, reported: Option<LastReport>) -> JobState {
        match ending {
            Ending::Succeeded(result) => {
                self.end_job(number, JobState::Succeeded, result, reported);
                JobState::Succeeded
            }
            Ending::Continued(_) if self.jobs[number].cancel_asked => self.end_stopped_job(number),
            Ending::Continued(next) => self.continue_job(number, *next),
            Ending::SuccessStored => self.defer_success(number),
            Ending::Failed {
                error,
                retryable,
                retry_after,
            } => self.failed(number, error, retryable, retry_after),
            // A reported cancellation counts as a failure unless it was requested. Once it has been requested, every
            // outcome except success stops the job.
            Ending::Cancelled if !self.has(Feature::CancelledOutcome) || !self.jobs[number].cancel_asked => {
                self.failed(number, unrequested_cancel_error(), true, 0)
            }
            Ending::Cancelled | Ending::GraceOver => self.end_stopped_job(number),
            Ending::Crashed(crash) => self.crashed(number, crash),
            Ending::Suspended {
                steps,
                count,
                activity,
                leased,
            } => self.suspend_job(number, (&steps, count), activity, leased),
            Ending::Preempted => self.preempted(number),
            Ending::VisibilityExpired => self.return_message(number),
            Ending::Snoozed(delay, why) => self.snoozed(number, delay, why),
            Ending::Throttled(throttle, why) => self.throttled(number, &throttle, why),
        }
    }

    /// Finishes a job that was asked to stop and did not succeed, and returns its final state.
    pub(crate) fn end_stopped_job(&mut self, number: JobRef) -> JobState {
        let state = self.stopped_state(number);
        self.end_job(number, state, Bytes::new(), None);
        state
    }

    fn failed(&mut self, number: JobRef, error: JobError, retryable: bool, retry_after: Millis) -> JobState {
        let job = &mut self.jobs[number];
        job.failures = job.failures.saturating_add(1);
        let failures = job.failures;
        let exhausted = !retryable || failures >= job.spec.options.max_attempts;
        let lane = job.lane;
        let wait = if retry_after > 0 {
            retry_after
        } else {
            self.backoff(number, failures)
        };
        let tenant = self.dispatch.lanes()[lane].tenant;
        self.tenants[tenant].row.totals.failures += 1;
        self.chart(tenant, |counts| counts.failed += 1);
        self.mark_tenant(tenant);
        self.forget_returns(number);
        self.set_error(number, error);
        self.after_failure(number, exhausted, wait)
    }

    fn crashed(&mut self, number: JobRef, crash: Crash) -> JobState {
        let job = &mut self.jobs[number];
        job.crashes = job.crashes.saturating_add(1);
        let crashes = job.crashes;
        let exhausted = crashes >= job.spec.options.max_crashes;
        let lane = job.lane;
        // The first crash may be the machine's fault, so only later ones delay the job.
        let wait = if crashes == 1 { 0 } else { self.backoff(number, crashes) };
        let tenant = self.dispatch.lanes()[lane].tenant;
        self.tenants[tenant].row.totals.crashes += 1;
        self.chart(tenant, |counts| counts.failed += 1);
        self.mark_tenant(tenant);
        let error = match crash {
            Crash::WorkerLost { alone } => {
                self.mark_suspect(number, true);
                worker_lost(self, crashes, alone)
            }
            Crash::ProcessLost(error) => {
                self.mark_suspect(number, false);
                error
            }
            Crash::NodeLost(node) => node_lost(node),
            Crash::HeartbeatMissed if self.has(Feature::HeartbeatErrors) => heartbeat_error(),
            Crash::HeartbeatMissed => worker_lost(self, crashes, false),
        };
        self.set_error(number, error.clone());
        if !self.has(Feature::CrashBackoff) {
            return self.after_failure(number, exhausted, wait);
        }
        self.record_return(number, error);
        let state = self.after_failure(number, exhausted, wait);
        self.unless_expired(number, state)
    }

    /// Returns the job's backoff delay after `times` unsuccessful attempts.
    pub(super) fn backoff(&self, number: JobRef, times: u32) -> Millis {
        let spec = &self.jobs[number].spec;
        let within_cap = self.has(Feature::JitterWithinCap);
        let seed = self.jitter_seed.map_or(spec.seed, |seed| {
            xxh3_64_with_seed(&spec.payload.data, xxh3_64_with_seed(spec.kind.as_bytes(), seed))
        });
        backoff::wait(&spec.options.backoff, times, seed, within_cap)
    }

    fn after_failure(&mut self, number: JobRef, exhausted: bool, wait: Millis) -> JobState {
        let end = match (self.jobs[number].cancel_asked, exhausted) {
            (true, _) => Some(self.stopped_state(number)),
            (false, true) => Some(JobState::Dead),
            (false, false) => None,
        };
        if let Some(state) = end {
            self.end_job(number, state, Bytes::new(), None);
            return state;
        }
        let available_at = self.meta.now.saturating_add(wait);
        let state = waiting(available_at, self.meta.now, JobState::Retrying);
        self.move_job(number, state, |job| job.available_at = available_at);
        state
    }
}
