//! Support for long-running jobs: heartbeat timeouts, leases without a session, job deadlines and detection of stuck
//! attempts.
//!
//! An ordinary lease lasts until its session ends or its attempt times out. Additional lease state has its own rows, so
//! a heartbeat does not rewrite the job and its payload.

mod command;
mod deadline;
mod fetch;
#[cfg(test)]
mod fetch_tests;
mod lease;
mod outage;
#[cfg(test)]
mod outage_tests;
mod resume;
#[cfg(test)]
mod resume_tests;
mod row;
mod stuck;
#[cfg(test)]
mod tests;

pub use command::LeaseCommand;
pub(crate) use fetch::POLLER_TTL;
use fetch::Pollers;
pub use fetch::poller_id;
pub use lease::Detachment;
pub use outage::OUTAGE_GRACE;
pub use resume::Resumed;
pub use row::LeaseRow;

use crate::apply::End;
use crate::check::same;
use crate::collections::refs::JobRef;
use crate::collections::timer_queue::TimerQueue;
use crate::core::Core;
use crate::jobs::job::JobSpec;
use crate::level::Feature;
use crate::protocol::ids::{Millis, Timestamp};
use crate::protocol::reply::{Refusal, Reply};
use crate::storage::restore::{RestoreError, wrong};
use crate::storage::rows::Rows;

/// The state for long-running jobs that is not stored in the jobs themselves: heartbeat timeouts, the index of
/// deadlines, and the sessions that represent polling workers.
#[derive(Debug, Default)]
pub(crate) struct Long {
    /// The extra lease state of running jobs that have a heartbeat timeout or are past their deadline.
    pub(crate) leases: Rows<LeaseRow>,
    /// The deadline, sequence number and table position of each job that has a deadline, excluding jobs that have
    /// already been asked to stop.
    pub(crate) deadlines: TimerQueue<(Timestamp, u64, JobRef)>,
    pub(crate) pollers: Pollers,
}

impl Long {
    /// Returns when the next job deadline passes, or when the next session that represents a polling worker expires.
    pub(crate) fn first_timer(&self) -> Option<Timestamp> {
        let deadline = self.deadlines.first();
        deadline.into_iter().chain(self.pollers.first_expiry()).min()
    }
}

impl JobSpec {
    /// Returns how long an attempt may go without a heartbeat before it loses its lease, or 0 if it does not need
    /// heartbeats.
    pub fn heartbeat_timeout(&self) -> Millis {
        self.extras.as_ref().map_or(0, |extras| extras.heartbeat_timeout)
    }

    /// Returns the job's maximum lifetime, measured from its acceptance, or 0 if it has no deadline.
    pub fn deadline(&self) -> Millis {
        self.extras.as_ref().map_or(0, |extras| extras.deadline)
    }
}

impl Core {
    pub(crate) fn lease_command(&mut self, command: LeaseCommand) -> Result<Reply, Refusal> {
        self.needs(Feature::LeaseCommands)?;
        match command {
            LeaseCommand::Fetch { session, lease_for } => {
                self.fetch(session, lease_for)?;
                return Ok(Reply::Fetched {
                    index: self.entry.index,
                });
            }
            LeaseCommand::RepeatableFetch { session, lease_for } => {
                self.fetch_repeatably(session, lease_for)?;
                return Ok(Reply::Fetched {
                    index: self.entry.index,
                });
            }
            LeaseCommand::SetEnd {
                tenant,
                job,
                lease,
                time_left,
            } => return self.end_lease_after(&tenant, job, lease, time_left),
            LeaseCommand::Resume { session, leases } => return self.resume_session(session, leases),
            LeaseCommand::Release { session, received } => self.release_session(session, received)?,
            LeaseCommand::AbandonFetch { session } => self.abandon_fetch(session),
            LeaseCommand::ExtendAfterOutage => self.extend_after_outage(),
            LeaseCommand::LoseWithNode { session, .. } if self.is_detached(session) => {}
            LeaseCommand::LoseWithNode { session, received } => {
                return Ok(self.end_session(session, End::NodeLost { received }));
            }
            LeaseCommand::LoseWorker { session, .. }
                if self.has(Feature::DetachedLeasesSurviveWorkerLoss) && self.is_detached(session) => {}
            LeaseCommand::LoseWorker { session, delivered } => {
                return Ok(self.end_session(session, End::WorkerLost { delivered }));
            }
            LeaseCommand::ConfirmStart { tenant, job, lease } => return self.confirm_start(&tenant, job, lease),
        }
        Ok(Reply::Done)
    }

    /// After a restore, sets the heartbeat expiry of each running job from its stored lease row.
    pub(crate) fn restore_leases(&mut self) -> Result<(), RestoreError> {
        let rows: Vec<LeaseRow> = self.long.leases.iter().cloned().collect();
        for row in rows {
            let number = self.resident_number(row.job);
            match number.filter(|number| self.jobs[*number].run.is_some()) {
                Some(number) => self.set_lease_end(number, row.until),
                None => return wrong(format!("job {} has a lease but is not running", row.job)),
            }
        }
        Ok(())
    }

    pub(crate) fn check_long(&self) -> Result<(), String> {
        let mut deadlines = TimerQueue::default();
        for (number, job) in self.jobs.iter() {
            if let Some(at) = job.deadline_at() {
                deadlines.insert(self.timer_owner(number), (at, job.sequence, number));
            }
        }
        same("deadlines", &self.long.deadlines, &deadlines)?;
        let running = self.jobs.iter().filter_map(|(_, job)| Some((job, job.run.as_ref()?)));
        let mut rows = 0;
        for (job, run) in running {
            let row = self.long.leases.get(&job.spec.id);
            rows += usize::from(row.is_some());
            let until = row.map_or(0, |row| row.until);
            same(&format!("lease expiry of job {}", job.spec.id), run.until, until)?;
        }
        same("leases with their own expiry", self.long.leases.len(), rows)?;
        let mut pollers = Pollers::default();
        for (_, session) in self.sessions.iter().filter(|(_, session)| session.row.detached) {
            pollers.add(&session.row);
            same(
                "a detached session must have leases and accept no more",
                session.row.quiet && session.leases.is_empty() == session.row.poller,
                true,
            )?;
        }
        same("pollers", &self.long.pollers, &pollers)
    }
}
