//! Runs a client library worker in a task.

use std::time::Duration;

use bytes::Bytes;
use muster_client::{Client, Context, JobError, RawPayload, Worker, WorkerStats};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use crate::ledger::Ledger;

/// A worker that runs in a background task until it is stopped.
pub struct BackgroundWorker {
    stop: oneshot::Sender<()>,
    task: JoinHandle<WorkerStats>,
}

impl BackgroundWorker {
    /// Starts a worker whose jobs each take `length` and then succeed. Every execution is recorded in `ledger`.
    pub fn start(client: &Client, kind: &str, concurrency: u32, length: Duration, ledger: &Ledger) -> Self {
        let ledger = ledger.clone();
        let handler = move |_: RawPayload, context: Context| {
            let ledger = ledger.clone();
            async move {
                let job = context.job_id().to_string();
                ledger.begin(&job, context.fence(), context.attempt());
                tokio::time::sleep(length).await;
                ledger.end(&job, context.fence());
                Ok::<_, JobError>(Bytes::new())
            }
        };
        let worker = Worker::builder(client)
            .concurrency(concurrency)
            .session_ttl(Duration::from_secs(2))
            .drain(Duration::from_secs(5))
            .raw_handler(kind, handler)
            .build();
        Self::run(worker.expect("a good worker"))
    }

    /// Runs the given worker in the background.
    pub fn run(worker: Worker) -> Self {
        let (stop, stopped) = oneshot::channel::<()>();
        let task = tokio::spawn(async move {
            let shutdown = async {
                let _ = stopped.await;
            };
            worker
                .run_until(shutdown)
                .await
                .expect("a worker runs until it is stopped")
        });
        Self { stop, task }
    }

    /// Drains the worker and returns its statistics.
    pub async fn stop(self) -> WorkerStats {
        let _ = self.stop.send(());
        self.task.await.expect("the worker did not panic")
    }
}
