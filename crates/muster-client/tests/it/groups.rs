//! Tests for handlers that process several jobs in one call.

use std::collections::BTreeMap;
use std::time::Duration;

use muster_client::{Client, Error, GroupedJob, Job, JobError, Worker, WorkerBuilder};
use muster_proto::v1;
use muster_proto::v1::attempt_report::Outcome;
use muster_proto::v1::stop_attempt::Reason;
use serde::{Deserialize, Serialize};
use tokio::sync::{mpsc, oneshot};

use crate::fake::{Act, Cluster, Fake, WorkerStream, leased, within};

/// A maximum wait for a group of jobs that is long enough for the group to fill up first.
const LONG: Duration = Duration::from_mins(1);

#[derive(Serialize, Deserialize)]
struct Row(u32);

impl Job for Row {
    const KIND: &'static str = "row";
    type Output = u32;
}

async fn node() -> Fake {
    Fake::start(&Cluster::default(), |_| Act::Accept).await
}

fn worker(node: &Fake) -> WorkerBuilder {
    let client = Client::builder().addresses([node.address.clone()]).connect_lazy();
    Worker::builder(&client.unwrap()).concurrency(4)
}

/// Runs the worker until the returned sender is dropped.
fn start(worker: WorkerBuilder) -> oneshot::Sender<()> {
    let (stop, stopped) = oneshot::channel::<()>();
    tokio::spawn(worker.build().unwrap().run_until(async {
        let _ = stopped.await;
    }));
    stop
}

/// Waits until the worker has reported the outcomes of `jobs` attempts, and returns them by fencing token.
async fn outcomes(session: &mut WorkerStream, jobs: usize) -> BTreeMap<u64, Outcome> {
    let mut outcomes = BTreeMap::new();
    while outcomes.len() < jobs {
        let reports = session.next().await.reports.into_iter();
        outcomes.extend(reports.filter_map(|report| Some((report.fence, report.outcome?))));
    }
    outcomes
}

fn class(outcome: &Outcome) -> &str {
    match outcome {
        Outcome::Failed(v1::Failed { error: Some(error), .. }) => &error.class,
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn each_job_in_group_has_own_outcome() {
    let mut node = node().await;
    let _stop = start(
        worker(&node).group_handler(3, LONG, |rows: Vec<GroupedJob<Row>>| async move {
            let rows_at_once = rows.len() as u32;
            for row in rows {
                match row.job.0 {
                    1 => row.end(Ok(rows_at_once)),
                    2 => row.end(Err(JobError::permanent("two").with_class("Two"))),
                    _ => {}
                }
            }
            Ok::<_, JobError>(())
        }),
    );
    let mut session = node.worker().await;
    for fence in 1..=3 {
        session.job(fence, "row", &fence.to_string()).await;
    }
    let outcomes = outcomes(&mut session, 3).await;
    let Outcome::Succeeded(first) = &outcomes[&1] else {
        panic!("{:?}", outcomes[&1]);
    };
    assert_eq!(&first.result[..], b"3");
    assert_eq!((class(&outcomes[&2]), class(&outcomes[&3])), ("Two", "NoOutcome"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 8)]
async fn groups_never_exceed_max_batch() {
    const JOBS: u64 = 4_000;
    let mut node = node().await;
    let handler = |rows: Vec<GroupedJob<Row>>| async move {
        let rows_at_once = rows.len() as u32;
        for row in rows {
            row.end(Ok(rows_at_once));
        }
        Ok::<_, JobError>(())
    };
    let linger = Duration::from_millis(100);
    let _stop = start(worker(&node).concurrency(JOBS as u32).group_handler(2, linger, handler));
    let mut session = node.worker().await;
    let frame = v1::NodeFrame {
        jobs: (1..=JOBS).map(|fence| leased(fence, "row", "0")).collect(),
        ..v1::NodeFrame::default()
    };
    session.send(frame).await;
    for outcome in outcomes(&mut session, JOBS as usize).await.values() {
        let fits = matches!(outcome, Outcome::Succeeded(done) if matches!(&done.result[..], b"1" | b"2"));
        assert!(fits, "{outcome:?}");
    }
}

#[tokio::test]
async fn cancellation_and_panic_affect_only_relevant_jobs() {
    let mut node = node().await;
    let (events_tx, mut group_sizes) = mpsc::unbounded_channel();
    let handler = move |mut rows: Vec<GroupedJob<Row>>| {
        events_tx.send(rows.len()).unwrap();
        async move {
            rows.sort_by_key(|row| row.context.fence());
            let mut rows = rows.into_iter();
            let (first, second) = (rows.next().unwrap(), rows.next().unwrap());
            first.context.cancelled().await;
            assert_eq!(second.context.stop_reason(), None);
            first.end(Err(JobError::cancelled()));
            second.end(Ok(0));
            panic!("no room for the third")
        }
    };
    let _stop = start(worker(&node).group_handler(3, LONG, handler));
    let mut session = node.worker().await;
    for fence in 1..=3 {
        session.job(fence, "row", "0").await;
    }
    assert_eq!(within(group_sizes.recv()).await, Some(3));
    session.stop(1, Reason::Cancel).await;
    let outcomes = outcomes(&mut session, 3).await;
    assert!(matches!(outcomes[&1], Outcome::Cancelled(_)));
    assert!(matches!(outcomes[&2], Outcome::Succeeded(_)));
    assert_eq!(class(&outcomes[&3]), "Panic");
}

struct DropNotifier(mpsc::UnboundedSender<&'static str>);

impl Drop for DropNotifier {
    fn drop(&mut self) {
        let _ = self.0.send("dropped");
    }
}

#[tokio::test]
async fn redelivered_job_waits_until_handler_is_dropped() {
    let mut node = node().await;
    let (events_tx, mut events) = mpsc::unbounded_channel();
    let linger = Duration::from_millis(1);
    let _stop = start(worker(&node).group_handler(1, linger, move |_: Vec<GroupedJob<Row>>| {
        let _ = events_tx.send("begun");
        let call = DropNotifier(events_tx.clone());
        async move {
            let _call = call;
            std::future::pending().await
        }
    }));
    let session = node.worker().await;
    let first = leased(1, "row", "0");
    let again = v1::LeasedJob {
        fence: 2,
        ..first.clone()
    };
    session.lease(first).await;
    assert_eq!(within(events.recv()).await, Some("begun"));
    // The new lease implies that the previous lease is lost.
    session.lease(again).await;
    assert_eq!(within(events.recv()).await, Some("dropped"));
    assert_eq!(within(events.recv()).await, Some("begun"));
}

#[tokio::test]
async fn shutdown_hands_back_jobs_waiting_for_group() {
    let mut node = node().await;
    let worker = worker(&node).group_handler(3, LONG, |_: Vec<GroupedJob<Row>>| async move {
        Err::<(), _>(JobError::permanent("it was to wait"))
    });
    let worker = worker.build().unwrap();
    let (stats, stop) = (worker.stats_handle(), oneshot::channel::<()>());
    let stopped = stop.1;
    tokio::spawn(worker.run_until(async {
        let _ = stopped.await;
    }));
    let mut session = node.worker().await;
    session.job(1, "row", "0").await;
    session.job(2, "row", "0").await;
    // A job that is cancelled while it waits for its group finishes immediately.
    session.stop(1, Reason::Cancel).await;
    assert!(matches!(outcomes(&mut session, 1).await[&1], Outcome::Cancelled(_)));
    within(async {
        while stats().started < 2 {
            tokio::task::yield_now().await;
        }
    })
    .await;
    drop(stop.0);
    assert!(matches!(outcomes(&mut session, 1).await[&2], Outcome::Preempted(_)));
}

#[tokio::test]
async fn invalid_group_settings_are_rejected() {
    let node = node().await;
    let assert_rejected = |max_batch, linger, expected: &str| {
        let handler = |_: Vec<GroupedJob<Row>>| async { Ok::<_, JobError>(()) };
        match worker(&node).group_handler(max_batch, linger, handler).build() {
            Err(Error::Invalid { field, message }) => assert_eq!(format!("{field}: {message}"), expected),
            other => panic!("{other:?}"),
        }
    };
    let concurrency = "must be 1 to 4 (the worker's concurrency)";
    assert_rejected(0, LONG, &format!("max_batch: {concurrency}, got 0"));
    assert_rejected(5, LONG, &format!("max_batch: {concurrency}, got 5"));
    assert_rejected(4, 2 * LONG, "linger: must be at most 1 min, got 120s");
}
