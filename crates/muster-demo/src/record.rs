//! Records the demo's enqueue acknowledgements and job executions, with the times at which this process observed them.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use muster_client::{Context, JobId};

use crate::tenants::PULSES;

/// Records the demo's enqueue acknowledgements and job executions. Producers and workers share it.
#[derive(Clone)]
pub struct Record {
    /// The origin of all recorded times.
    started: Instant,
    events: Arc<Mutex<Events>>,
}

/// The enqueue acknowledgements, job executions and retries that the demo has recorded.
#[derive(Clone, Debug, Default)]
pub struct Events {
    pub acknowledged: Vec<Acknowledged>,
    pub executions: Vec<Execution>,
    /// The number of calls that the demo retried with the same id, because their outcome was unknown or no node
    /// responded.
    pub retries: u64,
    /// The time of the last enqueue acknowledgement, or start or end of an execution: first for the periodic probe jobs
    /// (pulses), then for all other jobs.
    last_progress: [Duration; 2],
}

impl Events {
    fn note_progress(&mut self, tenant: &str, at: Duration) {
        self.last_progress[usize::from(tenant != PULSES)] = at;
    }
}

/// An enqueue that the cluster acknowledged.
#[derive(Clone, Debug)]
pub struct Acknowledged {
    pub job: JobId,
    pub tenant: String,
    pub at: Duration,
}

/// One run of a job's handler, as recorded by the demo's workers.
#[derive(Clone, Debug)]
pub struct Execution {
    pub job: JobId,
    pub tenant: String,
    pub from: Duration,
    /// The end time, or `None` if the handler was dropped because its lease was lost.
    pub to: Option<Duration>,
}

impl Record {
    pub fn new(begun: Instant) -> Self {
        Self {
            started: begun,
            events: Arc::default(),
        }
    }

    pub fn now(&self) -> Duration {
        self.started.elapsed()
    }

    pub fn acknowledged(&self, job: JobId, tenant: &str) {
        let at = self.now();
        let mut events = self.lock();
        events.note_progress(tenant, at);
        events.acknowledged.push(Acknowledged {
            job,
            tenant: tenant.to_owned(),
            at,
        });
    }

    pub fn record_retry(&self) {
        self.lock().retries += 1;
    }

    /// Records that a job's handler has started, and returns the index to pass to [`Self::record_end`].
    pub fn record_start(&self, context: &Context) -> usize {
        let from = self.now();
        let mut events = self.lock();
        events.note_progress(context.tenant(), from);
        events.executions.push(Execution {
            job: context.job_id(),
            tenant: context.tenant().to_owned(),
            from,
            to: None,
        });
        events.executions.len() - 1
    }

    pub fn record_end(&self, number: usize) {
        let to = self.now();
        let mut events = self.lock();
        if let Some(execution) = events.executions.get_mut(number) {
            execution.to = Some(to);
            let tenant = execution.tenant.clone();
            events.note_progress(&tenant, to);
        }
    }

    /// Returns the time since the last enqueue acknowledgement, or start or end of a job execution. The periodic probe
    /// jobs (pulses) count only if `with_pulses` is set.
    pub fn time_since_progress(&self, with_pulses: bool) -> Duration {
        let [pulses, work] = self.lock().last_progress;
        let last = if with_pulses { pulses.max(work) } else { work };
        self.now().saturating_sub(last)
    }

    /// Returns the time at which the cluster last acknowledged an enqueue.
    pub fn last_acknowledged(&self) -> Option<Duration> {
        self.lock()
            .acknowledged
            .iter()
            .map(|acknowledged| acknowledged.at)
            .max()
    }

    /// Returns a copy of the events recorded so far.
    pub fn events(&self) -> Events {
        self.lock().clone()
    }

    /// Locks the events, ignoring poisoning: the lists remain valid if a thread panics between two pushes.
    fn lock(&self) -> MutexGuard<'_, Events> {
        self.events.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
