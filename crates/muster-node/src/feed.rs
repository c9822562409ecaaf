//! Change feeds for a tenant's jobs.
//!
//! A subscriber receives the ids of changed jobs and then reads those jobs. The apply path never waits: if a feed is
//! full, changes are dropped and the subscriber is notified of the gap.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use muster_core::{Event, JobFilter, JobId, JobRow, TenantId};
use muster_raft::AppliedEntry;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// Limits on the job changes buffered for one subscriber: their number, and the total size of the finished jobs among
/// them.
const CHANGES_MAX: usize = 20_000;
const BYTES_MAX: usize = 8 << 20;
/// The approximate size of a finished job, excluding its payload and result.
const ROW_BYTES: usize = 1 << 10;
/// Maximum number of job changes that a subscriber receives at once.
const BATCH_MAX: usize = 500;

/// A change to one job, as delivered to a subscriber of a tenant's job changes.
#[derive(Clone, Debug)]
pub enum FollowedJob {
    /// The job may have changed. It can belong to any tenant and be in any state, so the subscriber must read it.
    Changed(JobId),
    /// The job has finished and matches the subscriber's filter.
    Ended(Arc<JobRow>),
}

/// The job changes that a subscriber receives in one read of its feed.
#[derive(Clone, Debug, Default)]
pub struct JobChanges {
    /// The changes, in the order in which they were applied.
    pub jobs: Vec<FollowedJob>,
    /// True if some earlier changes were dropped, because the subscriber was too slow or a snapshot replaced the state.
    pub missed: bool,
}

/// The open subscriptions to job changes on this node. Costs one atomic read per log entry when there are none.
#[derive(Debug, Default)]
pub(crate) struct JobFeeds {
    open: AtomicUsize,
    feeds: Mutex<Vec<Arc<Feed>>>,
}

#[derive(Debug)]
struct Feed {
    tenant: TenantId,
    filter: JobFilter,
    queue: Mutex<Queue>,
    ready: Notify,
}

#[derive(Debug, Default)]
struct Queue {
    changes: VecDeque<FollowedJob>,
    bytes: usize,
    missed: bool,
    closed: bool,
}

impl JobFeeds {
    pub(crate) fn follow(self: &Arc<Self>, tenant: TenantId, filter: JobFilter) -> JobFeed {
        let feed = Arc::new(Feed {
            tenant,
            filter,
            queue: Mutex::default(),
            ready: Notify::new(),
        });
        let mut feeds = self.feeds.lock();
        feeds.push(Arc::clone(&feed));
        self.open.store(feeds.len(), Ordering::Release);
        JobFeed {
            feed,
            feeds: Arc::clone(self),
        }
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.open.load(Ordering::Acquire) == 0
    }

    pub(crate) fn on_applied(&self, applied: &AppliedEntry) {
        if !self.is_idle() {
            self.feeds.lock().iter().for_each(|feed| feed.on_applied(applied));
        }
    }

    /// Notifies every subscriber that it has missed changes. Called when a snapshot replaces the state, because the
    /// individual changes are then unknown.
    pub(crate) fn notify_restored(&self) {
        for feed in self.feeds.lock().iter() {
            feed.queue.lock().missed = true;
            feed.ready.notify_one();
        }
    }

    /// Closes all feeds.
    pub(crate) fn close(&self) {
        for feed in self.feeds.lock().iter() {
            feed.queue.lock().closed = true;
            feed.ready.notify_one();
        }
    }
}

impl Feed {
    fn on_applied(&self, applied: &AppliedEntry) {
        let mut queue = self.queue.lock();
        let before = (queue.changes.len(), queue.missed);
        for job in &applied.accepted {
            queue.add(FollowedJob::Changed(*job), 0);
        }
        for event in &applied.events {
            match event {
                Event::JobChanged { tenant, job, .. }
                | Event::PriorityChanged { tenant, job, .. }
                | Event::JobReplaced { tenant, job, .. }
                    if *tenant == self.tenant =>
                {
                    queue.add(FollowedJob::Changed(*job), 0);
                }
                Event::ProgressMade { job } => queue.add(FollowedJob::Changed(*job), 0),
                Event::JobMade { spec, .. } => queue.add(FollowedJob::Changed(spec.id), 0),
                Event::Ticked(ticked) if ticked.tenant == self.tenant => {
                    if let Some((spec, _)) = &ticked.job {
                        queue.add(FollowedJob::Changed(spec.id), 0);
                    }
                }
                Event::JobEnded(row) if row.tenant == self.tenant && self.filter.fits(&row.spec, row.state) => {
                    let steps: usize = row.steps.iter().map(|step| size_of_val(step) + step.bytes()).sum();
                    let bytes = ROW_BYTES + row.spec.payload.data.len() + row.result.len() + steps;
                    queue.add(FollowedJob::Ended(Arc::clone(row)), bytes);
                }
                _ => {}
            }
        }
        if before != (queue.changes.len(), queue.missed) {
            self.ready.notify_one();
        }
    }
}

impl Queue {
    fn add(&mut self, change: FollowedJob, bytes: usize) {
        let full = self.changes.len() >= CHANGES_MAX || (bytes > 0 && self.bytes > 0 && self.bytes + bytes > BYTES_MAX);
        if full {
            // Keep the newest changes, so that the subscriber catches up sooner.
            self.changes.clear();
            (self.bytes, self.missed) = (0, true);
        }
        self.bytes += bytes;
        self.changes.push_back(change);
    }
}

/// A subscription to changes of a tenant's jobs, starting from the time at which it was created.
#[derive(Debug)]
pub struct JobFeed {
    feed: Arc<Feed>,
    feeds: Arc<JobFeeds>,
}

impl JobFeed {
    /// Waits for the next changes and returns up to 500 of them, or `None` when the node stops. Cancel safe.
    pub async fn next(&mut self) -> Option<JobChanges> {
        loop {
            let ready = self.feed.ready.notified();
            {
                let mut queue = self.feed.queue.lock();
                if !queue.changes.is_empty() || queue.missed {
                    let count = queue.changes.len().min(BATCH_MAX);
                    let jobs = queue.changes.drain(..count).collect();
                    if queue.changes.is_empty() {
                        queue.bytes = 0;
                    }
                    let missed = std::mem::take(&mut queue.missed);
                    return Some(JobChanges { jobs, missed });
                }
                if queue.closed {
                    return None;
                }
            }
            ready.await;
        }
    }
}

impl Drop for JobFeed {
    fn drop(&mut self) {
        let mut feeds = self.feeds.feeds.lock();
        feeds.retain(|feed| !Arc::ptr_eq(feed, &self.feed));
        self.feeds.open.store(feeds.len(), Ordering::Release);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(accepted: std::ops::Range<u128>) -> AppliedEntry {
        AppliedEntry {
            index: 1,
            now: 1,
            events: vec![Event::ProgressMade { job: JobId(7) }],
            accepted: accepted.map(JobId).collect(),
            next_due: None,
        }
    }

    #[tokio::test]
    async fn slow_subscriber_is_notified_of_gap() {
        let feeds = Arc::new(JobFeeds::default());
        assert!(feeds.is_idle());
        let mut feed = feeds.follow(TenantId(1), JobFilter::default());
        feeds.on_applied(&entry(0..2));
        let changes = feed.next().await.unwrap();
        assert_eq!((changes.jobs.len(), changes.missed), (3, false));
        for _ in 0..3 {
            feeds.on_applied(&entry(0..CHANGES_MAX as u128 / 2));
        }
        let (mut count, mut missed) = (0, 0);
        feeds.close();
        while let Some(changes) = feed.next().await {
            assert!(changes.jobs.len() <= BATCH_MAX);
            count += changes.jobs.len();
            missed += usize::from(changes.missed);
        }
        assert!(count <= CHANGES_MAX, "{count}");
        assert_eq!(missed, 1);
        drop(feed);
        assert!(feeds.is_idle());
    }
}
