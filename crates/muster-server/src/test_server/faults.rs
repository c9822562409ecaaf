//! Injects faults between workers and the log, so that they behave identically for every SDK.
//!
//! A fault uses only commands that a production node also proposes. It is triggered by a worker's own step or report,
//! so its effect does not depend on timing.

use std::collections::{HashMap, HashSet};

use futures::future::BoxFuture;
use muster_core::{AttemptOutcome, AttemptReport, Command, Core, JobId, LeaseId, SessionId, StepCommand, Timestamp};
use muster_raft::{Interceptor, ProposeError, Raft};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::error::ControlError;

const FAULTS_MAX: usize = 100;
const TIMES_MAX: usize = 1_000;
/// The maximum length in bytes of the job kind or step name that a fault selects.
const NAME_BYTES_MAX: usize = 128;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
enum FaultType {
    DuplicateDelivery,
    LostCompletion,
    WorkerCrash,
}

/// A fault that a test asks the test server to inject, which is the body of `POST /faults`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Fault {
    r#type: FaultType,
    kind: Option<String>,
    times: Option<usize>,
    step: Option<String>,
    stored: Option<bool>,
    /// The jobs that the fault has affected.
    #[serde(skip)]
    jobs: Vec<JobId>,
}

impl Fault {
    fn validate(&self) -> Result<(), String> {
        if let Some(times) = self.times.filter(|times| !(1..=TIMES_MAX).contains(times)) {
            return Err(format!("times is {times}; expected 1 to {TIMES_MAX}"));
        }
        for (field, name) in [("kind", &self.kind), ("step", &self.step)] {
            let length = name.as_ref().map(String::len);
            if let Some(length) = length.filter(|length| !(1..=NAME_BYTES_MAX).contains(length)) {
                return Err(format!(
                    "{field} is {length} bytes long; expected 1 to {NAME_BYTES_MAX} bytes"
                ));
            }
        }
        let is_crash = self.r#type == FaultType::WorkerCrash;
        if is_crash && self.step.is_none() {
            return Err("step is required for the type worker_crash".to_owned());
        }
        if !is_crash && (self.step.is_some() || self.stored.is_some()) {
            return Err("step and stored are valid only for the type worker_crash".to_owned());
        }
        Ok(())
    }

    fn remaining(&self) -> usize {
        self.times.unwrap_or(1) - self.jobs.len()
    }
}

/// A running attempt, which still holds its job's lease, that an injected fault may affect.
struct Attempt {
    job: JobId,
    kind: muster_core::Name,
    lease: LeaseId,
    session: SessionId,
}

impl Attempt {
    fn find(raft: &Raft, job: JobId, lease: LeaseId) -> Option<Self> {
        let row = raft.read(|core| core.resident_job(job))?;
        let session = row.lease.filter(|held| held.id == lease)?.session;
        let kind = row.spec.kind.clone();
        Some(Self {
            job,
            kind,
            lease,
            session,
        })
    }
}

/// The faults that a test server is set to inject into workers' reports and steps.
#[derive(Debug, Default)]
pub(super) struct Faults(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    faults: Vec<Fault>,
    /// The leases of the attempts whose outcome an injected fault discards, so that their jobs run again.
    discarded: HashSet<LeaseId>,
    /// For each worker that a fault has disconnected, by name, the number of sessions that it must have again.
    disconnected: HashMap<muster_core::Name, usize>,
    notes_at: Timestamp,
}

impl State {
    /// Returns the first fault that matches the attempt, and counts the job against the number of times that it may
    /// trigger. A fault affects each job at most once, so that the job can finish.
    fn trigger(&mut self, r#type: FaultType, attempt: &Attempt, step: Option<&str>) -> Option<&Fault> {
        let fault = self.faults.iter_mut().find(|fault| {
            fault.r#type == r#type
                && fault.remaining() > 0
                && fault.kind.as_deref().is_none_or(|kind| kind == &*attempt.kind)
                && fault.step.as_deref() == step
                && !fault.jobs.contains(&attempt.job)
        })?;
        fault.jobs.push(attempt.job);
        Some(fault)
    }

    /// Returns whether the attempt's outcome must be discarded, because of an earlier fault or because a fault of this
    /// type triggers now.
    fn discards(&mut self, r#type: FaultType, attempt: &Attempt) -> bool {
        if !self.discarded.contains(&attempt.lease) && self.trigger(r#type, attempt, None).is_some() {
            self.discarded.insert(attempt.lease);
        }
        self.discarded.contains(&attempt.lease)
    }
}

impl Faults {
    pub(super) fn arm(&self, fault: Fault) -> Result<(), ControlError> {
        fault.validate().map_err(ControlError::Invalid)?;
        let faults = &mut self.0.lock().faults;
        if faults.len() >= FAULTS_MAX {
            let message = format!("the limit of {FAULTS_MAX} faults has been reached; remove them with DELETE /faults");
            return Err(ControlError::Invalid(message));
        }
        faults.push(fault);
        Ok(())
    }

    pub(super) fn clear(&self) {
        self.0.lock().faults.clear();
    }

    /// Returns the configured faults and the jobs that they have affected, as the `faults` field of the test server's
    /// status.
    pub(super) fn describe(&self) -> Value {
        let describe = |fault: &Fault| {
            let jobs: Vec<_> = fault.jobs.iter().map(JobId::to_string).collect();
            json!({"type": fault.r#type, "kind": fault.kind, "step": fault.step, "remaining": fault.remaining(), "jobs": jobs})
        };
        self.0.lock().faults.iter().map(describe).collect()
    }

    /// Records that a fault is about to end a worker's session, so that [`Self::awaits_reconnection`] is true until the
    /// worker has reconnected.
    pub(super) fn expect_reconnection(&self, raft: &Raft, session: SessionId) {
        let worker = raft.read(|core| {
            let row = core.session(session).filter(|view| !view.row.detached)?.row;
            Some((sessions_of(core, &row.spec.worker), row.spec.worker))
        });
        if let Some((sessions, name)) = worker {
            let mut state = self.0.lock();
            let expected = state.disconnected.entry(name).or_default();
            *expected = sessions.max(*expected);
        }
    }

    /// Returns whether a worker that a fault disconnected has yet to reconnect.
    pub(super) fn awaits_reconnection(&self, core: &Core) -> bool {
        let state = self.0.lock();
        let mut expected = state.disconnected.iter();
        expected.any(|(name, sessions)| sessions_of(core, name) < *sessions)
    }

    pub(super) fn forget_disconnections(&self) {
        self.0.lock().disconnected.clear();
    }

    async fn inject(&self, raft: &Raft, command: &mut Command, deadline: Instant) -> Result<(), ProposeError> {
        if let Command::Notes { said_at, .. } = command {
            // Heartbeats and progress reports are ordered by the node's clock, which stands still on a test server, so
            // make their timestamps increase.
            let mut state = self.0.lock();
            state.notes_at = (*said_at).max(state.notes_at + 1);
            *said_at = state.notes_at;
        }
        let is_from_worker = matches!(
            command,
            Command::Notes { .. } | Command::KeepStep(_) | Command::Step(_) | Command::Report { .. }
        );
        if !is_from_worker || self.is_inactive() {
            return Ok(());
        }
        // The worker may have received its lease through another node.
        let caught_up = raft.linearize(deadline).await;
        caught_up.map_err(|error| ProposeError::NotDone {
            reason: error.to_string(),
        })?;
        match command {
            Command::Notes { notes, .. } => {
                for note in notes {
                    let attempt = Attempt::find(raft, note.job, note.lease);
                    if attempt.is_some_and(|attempt| self.discards(FaultType::DuplicateDelivery, &attempt)) {
                        (note.checkpoint, note.progress) = (None, None);
                    }
                }
            }
            Command::KeepStep(report) => {
                let Some(attempt) = Attempt::find(raft, report.job, report.lease) else {
                    return Ok(());
                };
                if self.discards(FaultType::DuplicateDelivery, &attempt) {
                    // Substitute a command that succeeds and changes nothing.
                    *command = Command::Vouch { sessions: Vec::new() };
                } else if let Some(is_stored) = self.crashes(&attempt, &report.step.name) {
                    if is_stored {
                        raft.propose_directly(command.clone(), deadline).await?;
                    }
                    // The step is then rejected because its lease is lost, which stops the handler.
                    let session = attempt.session;
                    self.expect_reconnection(raft, session);
                    raft.propose_directly(Command::LoseSession { session }, deadline)
                        .await?;
                }
            }
            Command::Step(step) => {
                let StepCommand::Open(open) = &**step else {
                    return Ok(());
                };
                // A wait must not outlive the discarded steps that it was computed from, so the attempt ends here.
                let attempt = Attempt::find(raft, open.job, open.lease);
                if let Some(attempt) = attempt.filter(|attempt| self.discards(FaultType::DuplicateDelivery, attempt)) {
                    let report = AttemptReport {
                        job: attempt.job,
                        lease: attempt.lease,
                        outcome: AttemptOutcome::Preempted,
                    };
                    hand_back(raft, attempt.session, vec![report], deadline).await?;
                }
            }
            Command::Report { session, results, .. } => {
                let discarded = results.iter().filter(|report| self.discards_report(raft, report));
                let returned = discarded.map(|report| AttemptReport {
                    outcome: AttemptOutcome::Preempted,
                    ..*report
                });
                let results: Vec<_> = returned.collect();
                if !results.is_empty() {
                    hand_back(raft, *session, results, deadline).await?;
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn is_inactive(&self) -> bool {
        let state = self.0.lock();
        state.faults.is_empty() && state.discarded.is_empty()
    }

    fn discards(&self, r#type: FaultType, attempt: &Attempt) -> bool {
        self.0.lock().discards(r#type, attempt)
    }

    fn discards_report(&self, raft: &Raft, report: &AttemptReport) -> bool {
        let is_success = matches!(
            report.outcome,
            AttemptOutcome::Succeeded { .. } | AttemptOutcome::SucceededWith { .. } | AttemptOutcome::Completed(_)
        );
        Attempt::find(raft, report.job, report.lease).is_some_and(|attempt| {
            self.discards(FaultType::DuplicateDelivery, &attempt)
                || (is_success && self.discards(FaultType::LostCompletion, &attempt))
        })
    }

    /// Triggers a worker crash if one is configured for this step of the attempt. Returns whether the step's result is
    /// stored before the crash, or `None` if there is no crash.
    fn crashes(&self, attempt: &Attempt, step: &str) -> Option<bool> {
        let mut state = self.0.lock();
        let fault = state.trigger(FaultType::WorkerCrash, attempt, Some(step))?;
        Some(fault.stored.unwrap_or(true))
    }
}

/// Proposes reports that make jobs available again. The worker's own commands then find their leases lost.
async fn hand_back(
    raft: &Raft,
    session: SessionId,
    results: Vec<AttemptReport>,
    deadline: Instant,
) -> Result<(), ProposeError> {
    let command = Command::Report {
        session,
        results,
        credit_total: 0,
    };
    raft.propose_directly(command, deadline).await?;
    Ok(())
}

/// Counts the sessions with a worker name. There can be several, because workers in one process have the same default
/// name.
fn sessions_of(core: &Core, worker: &str) -> usize {
    core.attached_sessions()
        .filter(|row| &*row.spec.worker == worker)
        .count()
}

impl Interceptor for Faults {
    fn intercept<'a>(
        &'a self,
        raft: &'a Raft,
        command: &'a mut Command,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<(), ProposeError>> {
        Box::pin(self.inject(raft, command, deadline))
    }
}
