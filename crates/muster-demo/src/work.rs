//! The demo's workers. They run in this process so that every execution can be recorded.

use std::future::Future;
use std::time::Duration;

use anyhow::{Context as _, Result};
use muster_client::{Client, JobError, ParentResult, Worker, WorkerStats};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::jobs::{FileIndex, FolderIndex, IndexFile, MergeFolder, Pulse};
use crate::record::Record;
use crate::tenants::{DOCS, LIBRARY, PULSES};

/// How long a worker can be silent before the cluster reassigns its jobs. This is shorter than the default of 10 s, so
/// that jobs that the killed node leased just before it died run again soon.
const SESSION_TTL: Duration = Duration::from_secs(3);
const WORKERS: u32 = 3;

/// The demo's workers, which run as tasks in this process.
pub struct Workers {
    stop: CancellationToken,
    running: Vec<JoinHandle<muster_client::Result<WorkerStats>>>,
}

impl Workers {
    /// Starts three workers, and divides `slots` concurrent jobs among them.
    pub fn start(client: &Client, record: &Record, slots: u32, think: Duration) -> Result<Self> {
        let stop = CancellationToken::new();
        let mut running = Vec::new();
        for number in 0..WORKERS {
            let share = slots / WORKERS + u32::from(number < slots % WORKERS);
            let worker = worker(client, record, think)
                .name(format!("demo-{}", number + 1))
                .concurrency(share.max(1))
                .build()
                .context("building a worker")?;
            running.push(tokio::spawn(worker.run_until(stop.clone().cancelled_owned())));
        }
        Ok(Self { stop, running })
    }

    /// Lets running jobs finish and waits for the workers to stop.
    pub async fn stop(self) -> Result<()> {
        self.stop.cancel();
        for worker in self.running {
            worker.await.context("a worker panicked")?.context("running a worker")?;
        }
        Ok(())
    }
}

fn worker(client: &Client, record: &Record, think: Duration) -> muster_client::WorkerBuilder {
    let (files, merges, pulses) = (record.clone(), record.clone(), record.clone());
    Worker::builder(client)
        .tenant(LIBRARY)
        .tenant(DOCS)
        .tenant(PULSES)
        .session_ttl(SESSION_TTL)
        .handler(move |job: IndexFile, context| recorded(files.clone(), &context, index(job, think)))
        .handler(move |_: MergeFolder, context| recorded(merges.clone(), &context, std::future::ready(merge(&context))))
        .handler(move |job: Pulse, context| recorded(pulses.clone(), &context, async move { Ok(job.answer()) }))
}

/// Runs `work` and records its start and end.
fn recorded<T, W>(
    record: Record,
    context: &muster_client::Context,
    work: W,
) -> impl Future<Output = Result<T, JobError>> + Send + use<T, W>
where
    W: Future<Output = Result<T, JobError>> + Send,
{
    let number = record.record_start(context);
    async move {
        let result = work.await;
        record.record_end(number);
        result
    }
}

async fn index(job: IndexFile, think: Duration) -> Result<FileIndex, JobError> {
    let index = tokio::task::spawn_blocking(move || std::fs::read_to_string(job.path).map(|text| FileIndex::of(&text)));
    let index = index.await??;
    tokio::time::sleep(think).await;
    Ok(index)
}

/// Combines the per-file statistics that a merge job's parent jobs returned. Parents arrive in workflow order, which is
/// the order of the file names.
fn merge(context: &muster_client::Context) -> Result<FolderIndex, JobError> {
    let files = context.parents().iter().map(ParentResult::output::<IndexFile>);
    Ok(FolderIndex::of(&files.collect::<Result<Vec<_>, _>>()?))
}
