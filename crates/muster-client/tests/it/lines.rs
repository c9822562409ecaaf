//! Tests for the log lines that handlers send to the cluster.

use std::sync::Arc;

use muster_client::{Client, Context, Job, JobError, JobLogFilter, LogLayer, Worker};
use muster_proto::v1;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::prelude::*;

use crate::fake::{Act, Cluster, Fake, WorkerStream, leased};

#[derive(Serialize, Deserialize)]
struct Import;

impl Job for Import {
    const KIND: &'static str = "import";
    type Output = ();
}

/// Waits for the worker's next batch of log lines. Returns the number of earlier lines, the lines, and whether the same
/// message reported an attempt's outcome.
async fn lines(session: &mut WorkerStream) -> (u64, Vec<String>, bool) {
    loop {
        let frame = session.next().await;
        let log = frame.notes.into_iter().find_map(|note: v1::JobNote| note.log);
        if let Some(log) = log {
            let texts = log.lines.into_iter().map(|line| line.text).collect();
            return (log.before.unwrap(), texts, !frame.reports.is_empty());
        }
    }
}

#[tokio::test]
async fn lines_are_sent_promptly_resent_on_reconnect_and_flushed_with_report() {
    let mut node = Fake::start(&Cluster::default(), |_| Act::Accept).await;
    let client = Client::builder()
        .addresses([node.address.clone()])
        .connect_lazy()
        .unwrap();
    let go = Arc::new(Notify::new());
    let gate = Arc::clone(&go);
    let handler = move |_: Import, context: Context| {
        let gate = Arc::clone(&gate);
        async move {
            context.log("reading\n7 rows");
            gate.notified().await;
            context.log(format!("{} done", 7));
            Ok::<_, JobError>(())
        }
    };
    let worker = Worker::builder(&client).handler(handler).build().unwrap();
    let worker = tokio::spawn(worker.run_until(std::future::pending()));
    let mut session = node.worker().await;
    session.job(1, "import", "null").await;
    let both = vec!["reading".to_owned(), "7 rows".to_owned()];
    assert_eq!(lines(&mut session).await, (0, both.clone(), false));
    // The stream breaks, so the worker cannot know whether the lines reached the cluster.
    drop(session);
    let mut session = node.worker().await;
    assert_eq!(lines(&mut session).await, (0, both, false));
    go.notify_one();
    assert_eq!(lines(&mut session).await, (2, vec!["7 done".to_owned()], true));
    worker.abort();
}

#[tokio::test]
async fn tracing_events_become_attempt_log_lines() {
    let layer = LogLayer::new().with_filter(LevelFilter::INFO);
    // The subscriber applies only to this thread, on which the test's runtime runs all of its tasks.
    let _guard = tracing_subscriber::registry().with(layer).set_default();
    let mut node = Fake::start(&Cluster::default(), |_| Act::Accept).await;
    let client = Client::builder()
        .addresses([node.address.clone()])
        .connect_lazy()
        .unwrap();
    let handler = |_: Import, _: Context| async {
        tracing::debug!("not asked for");
        let span = tracing::info_span!("inner");
        span.in_scope(|| tracing::warn!(rows = 7, file = "a.csv", "many {}", "rows"));
        Ok::<_, JobError>(())
    };
    let worker = Worker::builder(&client).handler(handler).build().unwrap();
    let worker = tokio::spawn(worker.run_until(std::future::pending()));
    let mut session = node.worker().await;
    session.job(1, "import", "null").await;
    let line = "WARN many rows rows=7 file=\"a.csv\"".to_owned();
    assert_eq!(lines(&mut session).await.1, [line]);
    worker.abort();
}

#[tokio::test]
async fn debug_events_are_stored_only_for_jobs_in_debug_mode() {
    let layer = LogLayer::new().with_filter(JobLogFilter::new());
    let _guard = tracing_subscriber::registry().with(layer).set_default();
    let mut node = Fake::start(&Cluster::default(), |_| Act::Accept).await;
    let client = Client::builder()
        .addresses([node.address.clone()])
        .connect_lazy()
        .unwrap();
    let handler = |_: Import, _: Context| async {
        tracing::trace!("never");
        tracing::debug!("detail");
        tracing::info!("done");
        Ok::<_, JobError>(())
    };
    let worker = Worker::builder(&client).handler(handler).build().unwrap();
    let worker = tokio::spawn(worker.run_until(std::future::pending()));
    let mut session = node.worker().await;
    session.job(1, "import", "null").await;
    assert_eq!(lines(&mut session).await.1, ["INFO done"]);
    let mut job = leased(2, "import", "null");
    job.metadata.insert("muster-debug".to_owned(), "true".to_owned());
    session.lease(job).await;
    assert_eq!(lines(&mut session).await.1, ["DEBUG detail", "INFO done"]);
    worker.abort();
}
