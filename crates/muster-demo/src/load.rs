//! Generates the demo's load: an indexing workflow for each group of files, and a steady stream of small probe jobs
//! (pulses).

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context, Result};
use futures::{StreamExt, TryStreamExt};
use muster_client::{Client, Enqueue, Error, Job, JobId, Need, Workflow};
use tokio_util::sync::CancellationToken;

use crate::corpus::Group;
use crate::jobs::{FileIndex, FolderIndex, IndexFile, MergeFolder, Pulse};
use crate::record::Record;
use crate::run_timeout::RunTimeout;
use crate::tenants::PULSES;

/// Maximum numbers of concurrent workflow submissions and of concurrent waits, per tenant. All workflows are submitted
/// first; the waits then follow in the order in which the jobs were accepted.
const WORKFLOWS_AT_ONCE: usize = 16;
const WAITS_AT_ONCE: usize = 128;
const PULSE_EVERY: Duration = Duration::from_millis(10);
const PULSES_AT_ONCE: usize = 1_000;

/// Generates the demo's load for one tenant: enqueues its jobs and waits for their results.
#[derive(Clone)]
pub struct Load {
    pub client: Client,
    pub record: Record,
    pub run_timeout: RunTimeout,
    /// The number of files whose indexing job has returned its result, across all tenants.
    pub results: Arc<AtomicU64>,
}

/// The file and folder statistics that one tenant's indexing and merge jobs returned.
#[derive(Debug, Default)]
pub struct Results {
    pub files: BTreeMap<PathBuf, FileIndex>,
    /// For each job that merged a folder's statistics, the paths of its input files in order, and its output.
    pub folders: Vec<(Vec<PathBuf>, FolderIndex)>,
}

impl Load {
    fn time_left(&self) -> Duration {
        self.run_timeout.time_left(self.client.tenant() == PULSES)
    }

    /// Retries a call while its outcome is unknown or the cluster is unavailable, until the run times out. The call
    /// must use the same id each time.
    async fn with_retries<T, F: Future<Output = Result<T, Error>>>(&self, call: impl Fn() -> F) -> Result<T, Error> {
        loop {
            match call().await {
                Err(Error::Unknown(_)) if !self.time_left().is_zero() => {}
                Err(Error::NotDone(reason))
                    if reason.code == muster_client::Code::Unavailable && !self.time_left().is_zero() => {}
                answer => return answer,
            }
            self.record.record_retry();
        }
    }

    async fn wait<J: Job>(&self, id: JobId) -> Result<J::Output> {
        loop {
            match self.client.wait_output::<J>(id, self.time_left()).await {
                // Other jobs have made progress in the meantime, so keep waiting.
                Err(Error::StillLive { .. }) if !self.time_left().is_zero() => {}
                Err(error @ Error::StillLive { .. }) => return Err(error).context(self.run_timeout.expiry_reason()),
                ended => return ended.with_context(|| format!("waiting for job {id} of kind {}", J::KIND)),
            }
        }
    }

    /// Submits a group of files as a workflow: one indexing job per file, and a merge job that receives their results.
    /// Returns the ids of the indexing jobs and of the merge job.
    async fn run_group(&self, group: &Group) -> Result<(Vec<JobId>, JobId)> {
        let mut workflow = Workflow::new("index");
        for (at, path) in group.files.iter().enumerate() {
            let path = path.to_str().context("a path is not UTF-8")?.to_owned();
            workflow = workflow.job(&format!("file-{at}"), &IndexFile { path }, Enqueue::new())?;
        }
        let folder = group.name.clone();
        workflow = workflow.job("merge", &MergeFolder { folder }, Enqueue::new())?;
        for at in 0..group.files.len() {
            workflow = workflow.after(format!("file-{at}"), Need::Succeeded);
        }
        let run = self.with_retries(|| self.client.run_workflow(workflow.clone())).await;
        let id = run
            .with_context(|| format!("running the workflow of {}", group.name))?
            .id;
        let members = self.with_retries(|| self.client.workflow(id)).await?.members;
        let mut jobs = members
            .iter()
            .map(|member| member.job.parse())
            .collect::<Result<Vec<JobId>, _>>()?;
        for job in &jobs {
            self.record.acknowledged(*job, self.client.tenant());
        }
        let merge = jobs.pop().context("a workflow without jobs")?;
        Ok((jobs, merge))
    }

    /// Submits the indexing workflow of each group of files, and collects the results of all jobs.
    pub async fn index(&self, groups: Vec<Group>) -> Result<Results> {
        let accepted: Vec<_> = futures::stream::iter(groups)
            .map(|group| async move { anyhow::Ok((self.run_group(&group).await?, group.files)) })
            .buffered(WORKFLOWS_AT_ONCE)
            .try_collect()
            .await?;
        let (mut files, mut merges) = (Vec::new(), Vec::new());
        for ((jobs, merge), paths) in accepted {
            files.extend(paths.iter().cloned().zip(jobs));
            merges.push((paths, merge));
        }
        let files = futures::stream::iter(files).map(|(path, job)| async move {
            let index = self.wait::<IndexFile>(job).await?;
            self.results.fetch_add(1, Ordering::Relaxed);
            anyhow::Ok((path, index))
        });
        let folders = futures::stream::iter(merges)
            .map(|(paths, job)| async move { anyhow::Ok((paths, self.wait::<MergeFolder>(job).await?)) });
        Ok(Results {
            files: files.buffer_unordered(WAITS_AT_ONCE).try_collect().await?,
            folders: folders.buffer_unordered(WAITS_AT_ONCE).try_collect().await?,
        })
    }

    /// Enqueues a small probe job (a pulse) every 10 ms until `stop` is cancelled, then waits for all of them. Returns
    /// the number of wrong results.
    pub async fn pulses(&self, stop: CancellationToken) -> Result<u64> {
        let mut every = tokio::time::interval(PULSE_EVERY);
        // Do not catch up after a stall: a burst of probe jobs would hide how the cluster recovers.
        every.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let numbers = futures::stream::unfold((every, 0), |(mut every, number)| async move {
            every.tick().await;
            Some((number, (every, number + 1)))
        });
        numbers
            .take_until(stop.cancelled_owned())
            .map(|number| async move {
                let pulse = Pulse { number };
                let id = JobId::new();
                let enqueued = self.with_retries(|| self.client.enqueue_with(pulse.clone(), Enqueue::new().id(id)));
                enqueued.await.context("enqueueing a pulse")?;
                self.record.acknowledged(id, self.client.tenant());
                anyhow::Ok(u64::from(self.wait::<Pulse>(id).await? != pulse.answer()))
            })
            .buffer_unordered(PULSES_AT_ONCE)
            .try_fold(0, |wrong, one| async move { Ok(wrong + one) })
            .await
    }
}
