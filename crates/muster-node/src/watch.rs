//! Notifies callers that are waiting for a job to change.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use muster_core::{JobId, JobRow, JobState};
use parking_lot::Mutex;
use tokio::sync::watch;

/// A change to a watched job.
#[derive(Clone, Debug)]
pub enum JobChange {
    /// The job changed but is still live.
    State {
        /// The job's state after the change.
        state: JobState,
        /// The number of attempts that the job has started.
        attempts: u32,
    },
    /// The running job reported progress, or a step or signal of the job changed.
    Progress,
    /// The job finished.
    Ended(Arc<JobRow>),
    /// A snapshot replaced the node's state, so the job must be read again.
    StateReplaced,
}

/// The open subscriptions to changes of single jobs, by job id. Costs one atomic read per log entry when there are
/// none.
#[derive(Debug, Default)]
pub(crate) struct JobWatches {
    waiting: AtomicUsize,
    jobs: Mutex<HashMap<JobId, watch::Sender<Option<JobChange>>>>,
}

impl JobWatches {
    pub(crate) fn watch(self: &Arc<Self>, job: JobId) -> JobWatch {
        let mut jobs = self.jobs.lock();
        let changes = jobs.entry(job).or_insert_with(|| watch::Sender::new(None)).subscribe();
        self.waiting.store(jobs.len(), Ordering::Release);
        JobWatch {
            job,
            changes: Some(changes),
            watches: Arc::clone(self),
        }
    }

    /// Returns true if no job is being watched.
    pub(crate) fn is_idle(&self) -> bool {
        self.waiting.load(Ordering::Acquire) == 0
    }

    pub(crate) fn notify(&self, job: JobId, change: impl FnOnce() -> JobChange) {
        if let Some(sender) = self.jobs.lock().get(&job) {
            sender.send_replace(Some(change()));
        }
    }

    pub(crate) fn notify_restored(&self) {
        for sender in self.jobs.lock().values() {
            sender.send_replace(Some(JobChange::StateReplaced));
        }
    }

    /// Closes all watches.
    pub(crate) fn close(&self) {
        self.jobs.lock().clear();
        self.waiting.store(0, Ordering::Release);
    }

    fn unwatch(&self, job: JobId) {
        let mut jobs = self.jobs.lock();
        if jobs.get(&job).is_some_and(|sender| sender.receiver_count() == 0) {
            jobs.remove(&job);
        }
        self.waiting.store(jobs.len(), Ordering::Release);
    }
}

/// A subscription to the changes of one job, starting from the time at which it was created. A slow reader sees only
/// the latest change.
///
/// Start the watch before reading the job, so that no change is missed in between.
#[derive(Debug)]
pub struct JobWatch {
    job: JobId,
    changes: Option<watch::Receiver<Option<JobChange>>>,
    watches: Arc<JobWatches>,
}

impl JobWatch {
    /// Returns the id of the watched job.
    pub fn job(&self) -> JobId {
        self.job
    }

    /// Waits for the next change. Returns `None` when the node stops. Cancel safe.
    pub async fn next(&mut self) -> Option<JobChange> {
        let changes = self.changes.as_mut()?;
        changes.changed().await.ok()?;
        changes.borrow_and_update().clone()
    }
}

impl Drop for JobWatch {
    fn drop(&mut self) {
        // Drop the receiver first, so that `unwatch` does not count it.
        self.changes = None;
        self.watches.unwatch(self.job);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn watch_sees_latest_change_and_is_removed_on_drop() {
        let watches = Arc::new(JobWatches::default());
        assert!(watches.is_idle());
        let job = JobId(7);
        let mut first = watches.watch(job);
        let second = watches.watch(job);
        assert!(!watches.is_idle());
        for attempts in 1..=3 {
            watches.notify(job, || JobChange::State {
                state: JobState::Running,
                attempts,
            });
        }
        let change = first.next().await;
        assert!(
            matches!(change, Some(JobChange::State { attempts: 3, .. })),
            "{change:?}"
        );
        watches.notify_restored();
        assert!(matches!(first.next().await, Some(JobChange::StateReplaced)));
        drop(first);
        assert!(!watches.is_idle());
        drop(second);
        assert!(watches.is_idle());
        assert!(watches.jobs.lock().is_empty());
    }
}
