//! Streams the changes of many jobs.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use muster_core::{JobFilter, JobId, JobRow, LogIndex, Lookup, TenantId, Timestamp};
use muster_node::{FollowedJob, JobChanges, JobFeed};
use muster_proto::v1;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::api::Api;
use crate::bounds::STREAM_SILENCE_MAX;
use crate::caller::{CallContext, ResponseStream};
use crate::convert;
use crate::errors::{Error, StreamError};
use crate::services::jobs::selection::job_filter;

/// The maximum number of job updates buffered for one client.
const PENDING_MAX: usize = 1_000;

/// The log index of a job's last change and the time of its last progress report, as last sent to a watching client.
/// Used to skip updates that contain nothing new.
type JobRevision = (LogIndex, Timestamp);

/// The job updates that have not been sent to a `WatchJobs` client yet.
#[derive(Default)]
struct PendingUpdates {
    jobs: HashMap<JobId, v1::Job>,
    order: VecDeque<JobId>,
    missed: bool,
    error: Option<Error>,
}

/// The buffer between the task that receives job changes and a `WatchJobs` response stream, which advances at the
/// client's pace.
#[derive(Default)]
struct Outbox {
    pending: Mutex<PendingUpdates>,
    ready: Notify,
}

impl PendingUpdates {
    /// Adds an update. A newer update of a buffered job replaces the older one and keeps its position. If the buffer is
    /// full, the oldest update is dropped.
    fn add(&mut self, id: JobId, job: v1::Job) {
        if self.jobs.insert(id, job).is_some() {
            return;
        }
        self.order.push_back(id);
        if self.order.len() > PENDING_MAX
            && let Some(oldest) = self.order.pop_front()
        {
            self.jobs.remove(&oldest);
            self.missed = true;
        }
    }

    fn take(&mut self) -> Option<v1::WatchJobsResponse> {
        let missed = std::mem::take(&mut self.missed);
        let job = self.order.pop_front().and_then(|id| self.jobs.remove(&id));
        (missed || job.is_some()).then_some(v1::WatchJobsResponse { job, missed })
    }
}

impl Outbox {
    fn modify(&self, change: impl FnOnce(&mut PendingUpdates)) {
        change(&mut self.pending.lock());
        self.ready.notify_one();
    }

    /// Waits for the next update, or for the error that ends the stream. Returns an empty response after
    /// [`STREAM_SILENCE_MAX`].
    async fn next(&self) -> Result<v1::WatchJobsResponse, StreamError> {
        let until = Instant::now() + STREAM_SILENCE_MAX;
        loop {
            let ready = self.ready.notified();
            {
                let mut pending = self.pending.lock();
                if let Some(update) = pending.take() {
                    return Ok(update);
                }
                if let Some(error) = pending.error.take() {
                    return Err(error.into());
                }
            }
            if tokio::time::timeout_at(until, ready).await.is_err() {
                return Ok(v1::WatchJobsResponse::default());
            }
        }
    }
}

impl Api {
    pub(crate) async fn watch_jobs(
        &self,
        context: CallContext,
        request: v1::WatchJobsRequest,
    ) -> Result<ResponseStream<v1::WatchJobsResponse>, Error> {
        let caller = self.caller(context)?;
        let permit = self.follows().enter(&caller.tenant)?;
        let filter = job_filter(&request.filter.unwrap_or_default())?;
        self.linearize(caller.deadline).await?;
        let tenant = self.tenant_id(&caller.tenant, caller.deadline).await?;
        // No change after this point is missed.
        let feed = self.node().follow_jobs(tenant, filter.clone());
        let outbox = Arc::<Outbox>::default();
        let stop = CancellationToken::new();
        let (api, own, stopped) = (self.clone(), Arc::clone(&outbox), stop.clone());
        tokio::spawn(async move {
            tokio::select! {
                () = api.forward_changes(feed, tenant, &filter, &own) => {}
                () = stopped.cancelled() => {}
            }
        });
        // Dropping the stream releases the permit and stops the forwarding task.
        let held = (permit, stop.drop_guard());
        let responses = futures::stream::unfold((outbox, held), |(outbox, held)| async move {
            let update = outbox.next().await;
            Some((update, (outbox, held)))
        });
        // An immediate empty response notifies the caller that the subscription is active.
        let first = futures::stream::once(async { Ok(v1::WatchJobsResponse::default()) });
        Ok(caller.access.while_authorized(first.chain(responses)))
    }

    /// Adds each changed job that matches the filter to `outbox`, the client's buffer, without waiting for the client
    /// to read it.
    async fn forward_changes(&self, mut feed: JobFeed, tenant: TenantId, filter: &JobFilter, outbox: &Outbox) {
        let mut before: HashMap<JobId, JobRevision> = HashMap::new();
        while let Some(JobChanges { jobs, missed }) = feed.next().await {
            let rows = match self.rows_of(jobs).await {
                Ok(rows) => rows,
                Err(error) => return outbox.modify(|pending| pending.error = Some(error)),
            };
            let fits = |row: &&Arc<JobRow>| row.tenant == tenant && filter.fits(&row.spec, row.state);
            let mut now = HashMap::new();
            outbox.modify(|pending| {
                pending.missed |= missed;
                for row in rows.iter().filter(fits) {
                    let (id, revision) = (row.spec.id, (row.changed_index, row.progress_at));
                    if now.insert(id, revision) != Some(revision) && before.get(&id) != Some(&revision) {
                        pending.add(id, convert::job_without_data(row));
                    }
                }
            });
            before = now;
        }
        outbox.modify(|pending| pending.error = Some(Error::Stopping));
    }

    /// Returns the current rows of the followed jobs.
    async fn rows_of(&self, jobs: Vec<FollowedJob>) -> Result<Vec<Arc<JobRow>>, Error> {
        const TIMEOUT: Duration = Duration::from_secs(30);
        let rows = self.look_up(Instant::now() + TIMEOUT, |core| {
            let row = |job| match job {
                FollowedJob::Changed(id) => core.job(id),
                FollowedJob::Ended(row) => Lookup::Ready(Some(row)),
            };
            jobs.into_iter().map(row).collect::<Lookup<Vec<_>>>()
        });
        Ok(rows.await?.into_iter().flatten().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn quiet_stream_gets_empty_response() {
        let outbox = Outbox::default();
        let started = Instant::now();
        assert_eq!(outbox.next().await.ok(), Some(v1::WatchJobsResponse::default()));
        assert_eq!(started.elapsed().as_secs(), STREAM_SILENCE_MAX.as_secs());
    }

    #[test]
    fn slow_client_gets_latest_state_and_missed_flag() {
        let mut pending = PendingUpdates::default();
        let job = |attempts| v1::Job {
            attempts,
            ..v1::Job::default()
        };
        let update = |pending: &mut PendingUpdates| {
            let update = pending.take()?;
            Some((update.job?.attempts, update.missed))
        };
        pending.add(JobId(1), job(1));
        pending.add(JobId(2), job(2));
        pending.add(JobId(1), job(3));
        assert_eq!(update(&mut pending), Some((3, false)));
        assert_eq!(update(&mut pending), Some((2, false)));
        assert_eq!(update(&mut pending), None);
        for id in 0..=PENDING_MAX {
            pending.add(JobId(id as u128), job(id as u32));
        }
        assert_eq!((pending.jobs.len(), pending.order.len()), (PENDING_MAX, PENDING_MAX));
        assert_eq!(update(&mut pending), Some((1, true)), "the oldest is gone");
        assert_eq!(update(&mut pending), Some((2, false)));
    }
}
