//! Tests for the worker: running, failing and stopping jobs, draining and reconnecting.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use muster_client::{
    Client, Context, Error, Job, JobError, Run, StopReason, Worker, WorkerBuilder, WorkerStats, shutdown_signal,
};
use muster_proto::v1;
use muster_proto::v1::attempt_report::Outcome;
use muster_proto::v1::report_ack::Result as Ack;
use muster_proto::v1::stop_attempt::Reason;
use serde::{Deserialize, Serialize};
use tokio::sync::{Notify, oneshot};
use tokio::task::JoinHandle;
use tonic::Code;

use crate::fake::{Act, Cluster, Fake, foreign_server, leased, within};

#[derive(Serialize, Deserialize)]
struct Double(u32);

impl Job for Double {
    const KIND: &'static str = "double";
    type Output = u32;
}

#[derive(Serialize, Deserialize)]
struct Wait;

impl Job for Wait {
    const KIND: &'static str = "wait";
    type Output = ();
}

struct Running {
    stats: Box<dyn Fn() -> WorkerStats + Send>,
    task: JoinHandle<muster_client::Result<WorkerStats>>,
    stop: oneshot::Sender<()>,
}

impl Running {
    fn start(worker: WorkerBuilder) -> Self {
        let (stop, stopped) = oneshot::channel::<()>();
        let worker = worker.build().unwrap();
        let stats = Box::new(worker.stats_handle());
        let task = tokio::spawn(worker.run_until(async {
            let _ = stopped.await;
        }));
        Self { stats, task, stop }
    }

    async fn until_started(&self, jobs: u64) {
        within(async {
            while (self.stats)().started < jobs {
                tokio::task::yield_now().await;
            }
        })
        .await;
    }

    async fn end(self) -> WorkerStats {
        drop(self.stop);
        within(self.task).await.unwrap().unwrap()
    }
}

fn worker(nodes: &[&Fake]) -> WorkerBuilder {
    let client = Client::builder()
        .addresses(nodes.iter().map(|node| node.address.clone()))
        .attempt_timeout(Duration::from_secs(4))
        .connect_lazy()
        .unwrap();
    Worker::builder(&client)
        .concurrency(4)
        .handler(|job: Double, _: Context| async move {
            match job.0 {
                13 => panic!("unlucky"),
                14 => Err(JobError::permanent("never").with_class("Hopeless")),
                15 => Ok(std::str::FromStr::from_str("no number")?),
                16 => Err(JobError::snooze(Duration::from_secs(3))),
                number => Ok(2 * number),
            }
        })
        .handler(|_: Wait, context: Context| async move {
            match context.cancelled().await {
                StopReason::Cancel => Err(JobError::cancelled()),
                _ => std::future::pending().await,
            }
        })
}

/// Tracks attempts of the kind `stuck`, which never complete on their own.
#[derive(Default)]
struct Stuck {
    running: AtomicUsize,
    max_concurrent: AtomicUsize,
    changed: Notify,
}

struct StuckAttempt(Arc<Stuck>);

impl Drop for StuckAttempt {
    fn drop(&mut self) {
        self.0.running.fetch_sub(1, Ordering::SeqCst);
        self.0.changed.notify_one();
    }
}

impl Stuck {
    fn add_to(self: &Arc<Self>, worker: WorkerBuilder) -> WorkerBuilder {
        let stuck = Arc::clone(self);
        worker.raw_handler("stuck", move |_, _| {
            let running = stuck.running.fetch_add(1, Ordering::SeqCst) + 1;
            stuck.max_concurrent.fetch_max(running, Ordering::SeqCst);
            stuck.changed.notify_one();
            let attempt = StuckAttempt(Arc::clone(&stuck));
            async move {
                let _attempt = attempt;
                std::future::pending().await
            }
        })
    }

    async fn until(&self, running: usize) {
        within(async {
            while self.running.load(Ordering::SeqCst) != running {
                self.changed.notified().await;
            }
        })
        .await;
    }
}

async fn node() -> Fake {
    Fake::start(&Cluster::default(), |_| Act::Accept).await
}

#[tokio::test]
async fn worker_announces_its_kinds_and_offers_concurrency_as_credits() {
    let mut node = node().await;
    let running = Running::start(
        worker(&[&node])
            .name("w")
            .queue("mail")
            .queue("images*")
            .label("gpu", "1"),
    );
    let mut session = node.worker().await;
    let hello = &session.hello;
    assert_eq!(
        (hello.name.as_str(), &hello.queues[..]),
        ("w", &["mail".to_owned(), "images*".to_owned()][..])
    );
    let kinds: Vec<_> = hello
        .kinds
        .iter()
        .map(|kind| (kind.kind.as_str(), kind.max_version))
        .collect();
    assert_eq!(kinds, [("double", 1), ("wait", 1)]);
    assert_eq!(session.next().await.credits, 4);
    running.end().await;
}

#[tokio::test]
async fn prefetched_jobs_wait_for_slot_and_can_be_withdrawn() {
    let mut node = node().await;
    let running = Running::start(worker(&[&node]).concurrency(1).prefetch(4));
    let mut session = node.worker().await;
    // The announced slots exclude the prefetch, so that the worker never receives a job that is too large to run.
    assert_eq!((session.hello.slots, session.next().await.credits), (1, 5));
    session.job(1, "wait", "null").await;
    running.until_started(1).await;
    for (fence, number) in [(2, 1), (3, 2), (4, 3), (5, 4)] {
        session.job(fence, "double", &number.to_string()).await;
    }
    // Of the jobs that have not started, one is cancelled, one loses its lease, and the others start after the first
    // job finishes.
    session.stop(2, Reason::Cancel).await;
    let frame = session.next().await;
    assert_eq!((frame.reports[0].fence, frame.credits), (2, 1));
    assert!(matches!(frame.reports[0].outcome, Some(Outcome::Cancelled(_))));
    session.stop(3, Reason::LeaseLost).await;
    assert_eq!(session.next().await.credits, 1);
    assert_eq!((running.stats)().started, 1);
    session.stop(1, Reason::Cancel).await;
    let mut finished = Vec::new();
    while finished.len() < 3 {
        finished.extend(session.next().await.reports.into_iter().map(|report| report.fence));
    }
    assert_eq!(finished, [1, 4, 5]);
    // A shutdown immediately hands back jobs that have not started.
    session.job(6, "wait", "null").await;
    running.until_started(4).await;
    session.job(7, "double", "1").await;
    session.job(8, "double", "1").await;
    session.stop(8, Reason::Cancel).await;
    assert_eq!(
        session.report().await.fence,
        8,
        "job 8 is reported, so job 7 has also arrived"
    );
    let shutdown = tokio::spawn(running.end());
    let report = session.report().await;
    assert_eq!(report.fence, 7);
    assert!(matches!(report.outcome, Some(Outcome::Preempted(_))));
    shutdown.abort();
}

#[tokio::test]
async fn every_handler_outcome_is_reported() {
    let mut node = node().await;
    let running = Running::start(worker(&[&node]));
    let mut session = node.worker().await;
    assert_eq!(session.next().await.credits, 4);
    for (fence, number) in [(1, 21), (2, 13), (3, 14), (4, 15), (5, 16)] {
        session.job(fence, "double", &number.to_string()).await;
        let frame = session.next().await;
        assert_eq!((frame.reports.len(), frame.credits), (1, 1), "a report frees its slot");
        let report = &frame.reports[0];
        assert_eq!(report.fence, fence);
        let failure = |failed: &v1::Failed| (failed.error.clone().unwrap().class, failed.not_retryable);
        match (fence, report.outcome.clone().unwrap()) {
            (1, Outcome::Succeeded(succeeded)) => assert_eq!(&succeeded.result[..], b"42"),
            (2, Outcome::Failed(failed)) => assert_eq!(failure(&failed), ("Panic".into(), false)),
            (3, Outcome::Failed(failed)) => assert_eq!(failure(&failed), ("Hopeless".into(), true)),
            (4, Outcome::Failed(failed)) => assert_eq!(failure(&failed), ("ParseIntError".into(), false)),
            (5, Outcome::Snoozed(snoozed)) => assert_eq!(snoozed.delay.unwrap().seconds, 3),
            (_, outcome) => panic!("{fence}: {outcome:?}"),
        }
        session.ack(report, Ack::Accepted).await;
    }
    let stats = running.end().await;
    assert_eq!(
        (
            stats.started,
            stats.succeeded,
            stats.failed,
            stats.panicked,
            stats.snoozed
        ),
        (5, 1, 3, 1, 1)
    );
}

#[tokio::test]
async fn multi_slot_job_returns_all_its_credits() {
    let mut node = node().await;
    let running = Running::start(worker(&[&node]));
    let mut session = node.worker().await;
    assert_eq!((session.hello.slots, session.next().await.credits), (4, 4));
    session.wide_job(1, "double", "21", 3).await;
    let frame = session.next().await;
    assert_eq!((frame.reports.len(), frame.credits), (1, 3));
    session.ack(&frame.reports[0], Ack::Accepted).await;
    running.end().await;
}

#[tokio::test]
async fn jobs_that_finish_together_are_reported_together() {
    let mut node = node().await;
    let running = Running::start(worker(&[&node]).concurrency(100));
    let mut session = node.worker().await;
    session.next().await;
    let jobs = (1..=100).map(|fence| leased(fence, "double", "1")).collect();
    session
        .send(v1::NodeFrame {
            jobs,
            ..v1::NodeFrame::default()
        })
        .await;
    let (mut frames, mut reports) = (0, 0);
    while reports < 100 {
        frames += 1;
        let frame = session.next().await;
        for report in &frame.reports {
            session.ack(report, Ack::Accepted).await;
        }
        reports += frame.reports.len();
    }
    assert!(frames <= 5, "100 reports came in {frames} frames");
    assert_eq!(running.end().await.succeeded, 100);
}

#[tokio::test]
async fn cancellation_reaches_handler() {
    let mut node = node().await;
    let running = Running::start(worker(&[&node]));
    let mut session = node.worker().await;
    session.job(7, "wait", "null").await;
    session.stop(7, Reason::Cancel).await;
    let report = session.report().await;
    assert!(matches!(report.outcome, Some(Outcome::Cancelled(_))));
    session.ack(&report, Ack::Accepted).await;
    assert_eq!(running.end().await.cancelled, 1);
}

#[tokio::test]
async fn lost_lease_drops_handler_without_report() {
    let mut node = node().await;
    let stuck = Arc::new(Stuck::default());
    let running = Running::start(stuck.add_to(worker(&[&node])));
    let mut session = node.worker().await;
    session.next().await;
    session.job(9, "stuck", "").await;
    stuck.until(1).await;
    session.stop(9, Reason::LeaseLost).await;
    stuck.until(0).await;
    let frame = session.next().await;
    assert_eq!(
        (frame.reports.len(), frame.credits),
        (0, 1),
        "the slot is free, nothing is reported"
    );
    assert_eq!(running.end().await.leases_lost, 1);
}

#[tokio::test]
async fn lease_expiry_stops_attempt_without_reconnect() {
    let away = Arc::new(AtomicBool::new(false));
    let is_away = Arc::clone(&away);
    let mut node = Fake::start_with_ttl(&Cluster::default(), Duration::from_millis(300), move |_| {
        if is_away.load(Ordering::SeqCst) {
            Act::Reject(Code::Unavailable, "NO_LEADER", None)
        } else {
            Act::Accept
        }
    })
    .await;
    let stuck = Arc::new(Stuck::default());
    let running = Running::start(stuck.add_to(worker(&[&node])));
    let mut session = node.worker().await;
    session.next().await;
    session.job(1, "stuck", "").await;
    stuck.until(1).await;
    away.store(true, Ordering::SeqCst);
    drop(session);
    stuck.until(0).await;
    away.store(false, Ordering::SeqCst);
    assert_eq!(node.worker().await.next().await.credits, 4);
    assert_eq!(running.end().await.leases_lost, 1);
}

#[tokio::test]
async fn redelivered_job_stops_earlier_attempt_first() {
    let mut node = node().await;
    let stuck = Arc::new(Stuck::default());
    let running = Running::start(stuck.add_to(worker(&[&node])));
    let session = node.worker().await;
    let job = leased(1, "stuck", "");
    session.lease(job.clone()).await;
    stuck.until(1).await;
    // The node is still running and closes the session immediately, long before its TTL elapses.
    drop(session);
    let session = node.worker().await;
    session.lease(v1::LeasedJob { fence: 2, ..job }).await;
    running.until_started(2).await;
    assert_eq!(stuck.max_concurrent.load(Ordering::SeqCst), 1);
}

#[tokio::test]
async fn session_closed_by_node_stops_its_attempts() {
    let mut node = node().await;
    let stuck = Arc::new(Stuck::default());
    let running = Running::start(stuck.add_to(worker(&[&node])));
    let session = node.worker().await;
    session.job(1, "stuck", "").await;
    stuck.until(1).await;
    session.close("NODE_STOPPING").await;
    stuck.until(0).await;
    running.end().await;
}

#[tokio::test]
async fn unresponsive_open_connection_loses_its_leases() {
    let cluster = Cluster::default();
    let mut node = Fake::start_with_ttl(&cluster, Duration::from_millis(300), |_| Act::Accept).await;
    let stuck = Arc::new(Stuck::default());
    let running = Running::start(stuck.add_to(worker(&[&node])));
    let mut session = node.worker().await;
    session.job(1, "stuck", "").await;
    stuck.until(1).await;
    // A long job keeps running as long as the node responds to probes.
    for _ in 0..6 {
        session.next().await;
    }
    assert_eq!(stuck.running.load(Ordering::SeqCst), 1);
    cluster.mute.store(true, Ordering::SeqCst);
    stuck.until(0).await;
    drop(running);
}

#[tokio::test]
async fn worker_leaves_node_partitioned_from_leader() {
    let cluster = Cluster::default();
    let alone = Cluster {
        leader: Arc::default(),
        ..cluster.clone()
    };
    let mut cut_off = Fake::start_with_ttl(&alone, Duration::from_millis(300), |_| Act::Accept).await;
    let mut other = Fake::start(&cluster, |_| Act::Accept).await;
    let stuck = Arc::new(Stuck::default());
    let running = Running::start(stuck.add_to(worker(&[&cut_off, &other])));
    let session = cut_off.worker().await;
    session.job(1, "stuck", "").await;
    stuck.until(1).await;
    *cluster.leader.lock().unwrap() = other.address.clone();
    stuck.until(0).await;
    other.worker().await;
    running.end().await;
}

#[tokio::test]
async fn dropping_worker_future_aborts_attempts() {
    let mut node = node().await;
    let stuck = Arc::new(Stuck::default());
    let running = Running::start(stuck.add_to(worker(&[&node])));
    let session = node.worker().await;
    session.job(1, "stuck", "").await;
    stuck.until(1).await;
    running.task.abort();
    stuck.until(0).await;
}

#[tokio::test]
async fn shutdown_lets_jobs_finish_then_closes_session() {
    let mut node = node().await;
    let go = Arc::new(Notify::new());
    let gate = Arc::clone(&go);
    let running = Running::start(worker(&[&node]).raw_handler("gated", move |_, _| {
        let gate = Arc::clone(&gate);
        async move {
            gate.notified().await;
            Ok(Bytes::from_static(b"done"))
        }
    }));
    let mut session = node.worker().await;
    session.next().await;
    session.job(1, "gated", "").await;
    running.until_started(1).await;
    let shutdown = tokio::spawn(running.end());
    assert!(session.next().await.quiet, "the worker must request no more jobs");
    go.notify_one();
    let report = session.report().await;
    assert!(matches!(report.outcome, Some(Outcome::Succeeded(_))));
    session.ack(&report, Ack::Accepted).await;
    while !session.next().await.bye {}
    drop(session);
    assert_eq!(within(shutdown).await.unwrap().succeeded, 1);
}

#[tokio::test]
async fn jobs_that_outlast_drain_period_are_handed_back() {
    let mut node = node().await;
    let running = Running::start(worker(&[&node]).drain(Duration::from_millis(50)));
    let mut session = node.worker().await;
    session.job(3, "wait", "null").await;
    running.until_started(1).await;
    let shutdown = tokio::spawn(running.end());
    let report = session.report().await;
    assert_eq!(report.fence, 3);
    assert!(matches!(report.outcome, Some(Outcome::Preempted(_))));
    session.ack(&report, Ack::Accepted).await;
    while !session.next().await.bye {}
    drop(session);
    assert_eq!(within(shutdown).await.unwrap().preempted, 1);
}

#[tokio::test]
async fn second_signal_hands_jobs_back_immediately() {
    let signal = || {
        let sent = std::process::Command::new("kill")
            .args(["-TERM", &std::process::id().to_string()])
            .status();
        assert!(sent.unwrap().success());
    };
    let mut node = node().await;
    let worker = worker(&[&node]).drain(Duration::MAX).build().unwrap();
    let task = tokio::spawn(worker.run_until(shutdown_signal()));
    let mut session = node.worker().await;
    session.job(3, "wait", "null").await;
    while session.next().await.credits == 0 {}
    signal();
    while !session.next().await.quiet {}
    signal();
    let report = within(session.report()).await;
    assert!(matches!(report.outcome, Some(Outcome::Preempted(_))), "{report:?}");
    session.ack(&report, Ack::Accepted).await;
    while !session.next().await.bye {}
    drop(session);
    assert_eq!(within(task).await.unwrap().unwrap().preempted, 1);
}

#[tokio::test]
async fn handlers_share_state_and_hooks_wrap_each_run() {
    struct Greeting(&'static str);
    let mut node = node().await;
    let seen = Arc::new(std::sync::Mutex::new(Vec::new()));
    let hook = |name: &'static str| {
        let seen = Arc::clone(&seen);
        move |context: Context, run: Run| {
            let seen = Arc::clone(&seen);
            async move {
                let result = run.await;
                let class = result.as_ref().err().map(|error| error.class().to_owned());
                seen.lock().unwrap().push((name, context.attempt(), class));
                result
            }
        }
    };
    let worker = worker(&[&node])
        .state(Greeting("hello"))
        .around(hook("outer"))
        .around(hook("inner"))
        .raw_handler("greet", |_, context| async move {
            Ok(Bytes::from_static(context.state::<Greeting>()?.0.as_bytes()))
        })
        .raw_handler("count", |_, context| async move {
            context.state::<u32>()?;
            Ok(Bytes::new())
        });
    let running = Running::start(worker);
    let mut session = node.worker().await;
    session.job(1, "greet", "").await;
    let report = session.report().await;
    let Some(Outcome::Succeeded(succeeded)) = &report.outcome else {
        panic!("{report:?}")
    };
    assert_eq!(&succeeded.result[..], b"hello");
    session.ack(&report, Ack::Accepted).await;
    for (fence, kind, payload) in [(2, "count", ""), (3, "double", "13")] {
        session.job(fence, kind, payload).await;
        let report = session.report().await;
        session.ack(&report, Ack::Accepted).await;
    }
    let expected = [None, Some("NoState"), Some("Panic")];
    let expected = expected
        .into_iter()
        .flat_map(|class| ["inner", "outer"].map(|name| (name, 1, class.map(str::to_owned))));
    assert_eq!(*seen.lock().unwrap(), expected.collect::<Vec<_>>());
    assert_eq!(running.end().await.panicked, 1);
}

#[tokio::test]
async fn job_that_arrives_during_shutdown_is_handed_back() {
    let mut node = node().await;
    let running = Running::start(worker(&[&node]));
    let mut session = node.worker().await;
    session.next().await;
    session.job(1, "double", "1").await;
    let report = session.report().await;
    // The `bye` frame waits for the acknowledgement of that report, and another job arrives in the meantime.
    let shutdown = tokio::spawn(running.end());
    while !session.next().await.quiet {}
    session.job(2, "wait", "null").await;
    let handed_back = session.report().await;
    assert_eq!(handed_back.fence, 2);
    assert!(matches!(handed_back.outcome, Some(Outcome::Preempted(_))));
    session.ack(&handed_back, Ack::Accepted).await;
    session.ack(&report, Ack::Accepted).await;
    while !session.next().await.bye {}
    drop(session);
    assert_eq!(within(shutdown).await.unwrap().preempted, 1);
}

#[tokio::test]
async fn broken_stream_reconnects_and_resends_unacknowledged_reports() {
    let cluster = Cluster::default();
    let mut first = Fake::start(&cluster, |_| Act::Accept).await;
    let mut second = Fake::start(&cluster, |_| Act::Accept).await;
    *cluster.leader.lock().unwrap() = first.address.clone();
    let running = Running::start(worker(&[&first, &second]));
    let mut session = first.worker().await;
    session.next().await;
    session.job(1, "double", "4").await;
    let unacknowledged = session.report().await;
    session.job(2, "wait", "null").await;
    drop(session);
    drop(first);
    let mut session = second.worker().await;
    let mut frame = session.next().await;
    assert_eq!(frame.credits, 3, "one slot is still taken");
    let report = frame.reports.pop().expect("the unacknowledged report is resent");
    assert_eq!((report.fence, report.outcome.clone()), (1, unacknowledged.outcome));
    session.ack(&report, Ack::LeaseLost).await;
    // The old session's attempt keeps running, and its report is checked against its lease.
    session.stop(2, Reason::Cancel).await;
    let report = session.report().await;
    session.ack(&report, Ack::Accepted).await;
    let stats = running.end().await;
    assert_eq!(
        (stats.reconnects, stats.leases_lost, stats.cancelled, stats.succeeded),
        (1, 1, 1, 0)
    );
}

#[tokio::test]
async fn session_closed_during_handshake_is_retried() {
    let mut node = Fake::start(&Cluster::default(), |call| match call {
        0 => Act::Reject(Code::FailedPrecondition, "SESSION_CLOSED", None),
        _ => Act::Accept,
    })
    .await;
    let running = Running::start(worker(&[&node]));
    let mut session = node.worker().await;
    assert_eq!(session.next().await.credits, 4);
    running.end().await;
}

#[tokio::test]
async fn drained_worker_finishes_jobs_then_returns() {
    let mut node = Fake::start(&Cluster::default(), |_| Act::Accept).await;
    let worker = worker(&[&node]).end_when_drained().build().unwrap();
    let drained = worker.drained();
    let run = tokio::spawn(worker.run_until(std::future::pending()));
    let mut session = node.worker().await;
    session.next().await;
    session.job(1, "wait", "null").await;
    session
        .send(v1::NodeFrame {
            drained: true,
            ..v1::NodeFrame::default()
        })
        .await;
    within(drained).await;
    let quiet = session.next().await;
    assert!(quiet.quiet && !quiet.bye, "{quiet:?}");
    session.stop(1, Reason::Cancel).await;
    let report = session.report().await;
    assert!(matches!(report.outcome, Some(Outcome::Cancelled(_))), "{report:?}");
    session.ack(&report, Ack::Accepted).await;
    while !session.next().await.bye {}
    drop(session);
    let stats = within(run).await.unwrap().unwrap();
    assert_eq!((stats.cancelled, stats.preempted, stats.reconnects), (1, 0, 0));
}

#[tokio::test]
async fn fallback_handler_receives_unmatched_kinds_and_versions() {
    let mut node = Fake::start(&Cluster::default(), |_| Act::Accept).await;
    let worker = worker(&[&node]).fallback_handler(|payload, context| async move {
        let kind = format!("{} {}: ", context.kind(), context.schema_version());
        Ok([kind.as_bytes(), &payload.data].concat().into())
    });
    let running = Running::start(worker);
    let mut session = node.worker().await;
    session.next().await;
    for (fence, kind, schema_version, expected) in [
        (1, "double", 1, "6"),
        (2, "double", 2, "double 2: 3"),
        (3, "other", 1, "other 1: 3"),
    ] {
        let job = v1::LeasedJob {
            schema_version,
            ..leased(fence, kind, "3")
        };
        session.lease(job).await;
        let report = session.report().await;
        session.ack(&report, Ack::Accepted).await;
        let Some(Outcome::Succeeded(succeeded)) = report.outcome else {
            panic!("{report:?}")
        };
        assert_eq!(succeeded.result, expected);
    }
    let shutdown = tokio::spawn(running.end());
    while !session.next().await.bye {}
    drop(session);
    within(shutdown).await.unwrap();
}

#[tokio::test]
async fn worker_leaves_drained_node_without_losing_jobs() {
    let cluster = Cluster::default();
    let ttl = Duration::from_millis(600);
    let mut drained = Fake::start_with_ttl(&cluster, ttl, |_| Act::Accept).await;
    let mut other = Fake::start(&cluster, |_| Act::Accept).await;
    *cluster.leader.lock().unwrap() = drained.address.clone();
    let running = Running::start(worker(&[&drained, &other]));
    let mut old = drained.worker().await;
    old.next().await;
    old.job(1, "wait", "null").await;
    old.job(2, "wait", "null").await;
    running.until_started(2).await;
    old.send(v1::NodeFrame {
        go_elsewhere: true,
        ..v1::NodeFrame::default()
    })
    .await;
    // The worker immediately offers its free slots to the other node.
    let mut new = other.worker().await;
    assert_eq!(new.next().await.credits, 2);
    new.job(3, "double", "4").await;
    let report = new.report().await;
    new.ack(&report, Ack::Accepted).await;
    // The old session stays open for its jobs, and its frames are still processed. The jobs' reports use the new
    // session.
    for _ in 0..2 {
        let beat = old.next().await;
        assert!(beat.quiet && !beat.bye && beat.reports.is_empty(), "{beat:?}");
    }
    old.stop(1, Reason::LeaseLost).await;
    old.stop(2, Reason::Cancel).await;
    let report = new.report().await;
    assert_eq!(report.fence, 2);
    assert!(matches!(report.outcome, Some(Outcome::Cancelled(_))), "{report:?}");
    new.ack(&report, Ack::Accepted).await;
    while !old.next().await.bye {}
    drop(old);
    let shutdown = tokio::spawn(running.end());
    while !new.next().await.bye {}
    drop(new);
    let stats = within(shutdown).await.unwrap();
    assert_eq!(
        (
            stats.reconnects,
            stats.leases_lost,
            stats.cancelled,
            stats.succeeded,
            stats.preempted
        ),
        (1, 1, 1, 1, 0)
    );
}

#[tokio::test]
async fn attempts_of_lost_session_are_dropped_after_ttl() {
    let mut node = Fake::start_with_ttl(&Cluster::default(), Duration::from_millis(300), |_| Act::Accept).await;
    let running = Running::start(worker(&[&node]));
    let mut session = node.worker().await;
    session.next().await;
    session.job(1, "wait", "null").await;
    // Heartbeats continue while the session is idle.
    for _ in 0..3 {
        assert!(session.next().await.reports.is_empty());
    }
    drop(session);
    let mut session = node.worker().await;
    let mut credits = 0;
    while credits < 4 {
        let frame = session.next().await;
        assert!(frame.reports.is_empty());
        credits += frame.credits;
    }
    assert_eq!(running.end().await.leases_lost, 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn blocking_handlers_run_on_threads_and_panics_are_failures() {
    let mut node = node().await;
    let seen = Arc::new(AtomicBool::new(false));
    let flag = Arc::clone(&seen);
    #[derive(Serialize, Deserialize)]
    struct Block(bool);
    impl Job for Block {
        const KIND: &'static str = "block";
        type Output = String;
    }
    let running = Running::start(worker(&[&node]).blocking_handler(move |job: Block, context: Context| {
        assert!(job.0, "told to panic");
        flag.store(true, Ordering::Relaxed);
        Ok(format!("attempt {} fence {}", context.attempt(), context.fence()))
    }));
    let mut session = node.worker().await;
    session.job(5, "block", "true").await;
    let report = session.report().await;
    let Some(Outcome::Succeeded(succeeded)) = &report.outcome else {
        panic!("{report:?}")
    };
    assert_eq!(&succeeded.result[..], b"\"attempt 1 fence 5\"");
    session.ack(&report, Ack::Accepted).await;
    session.job(6, "block", "false").await;
    let report = session.report().await;
    assert!(
        matches!(&report.outcome, Some(Outcome::Failed(failed)) if failed.error.as_ref().unwrap().class == "Panic")
    );
    session.ack(&report, Ack::Accepted).await;
    assert!(seen.load(Ordering::Relaxed));
    assert_eq!(running.end().await.panicked, 1);
}

#[tokio::test]
async fn invalid_settings_are_rejected() {
    let node = node().await;
    assert!(worker(&[&node]).concurrency(0).build().is_err());
    assert!(worker(&[&node]).session_ttl(Duration::from_millis(1)).build().is_err());
    assert!(
        worker(&[&node]).handler(|_: Wait, _| async { Ok(()) }).build().is_err(),
        "two handlers for one kind"
    );
    let check = |worker: WorkerBuilder, expected: &str| match worker.build() {
        Err(Error::Invalid { field, .. }) => assert_eq!(field, expected),
        other => panic!("{expected}: {other:?}"),
    };
    let new = || worker(&[&node]);
    check(new().name(""), "name");
    check(new().tenant(""), "tenant");
    check(new().queue("a b"), "queue");
    check(new().raw_handler("", |_, _| std::future::pending()), "kind");
    check(new().state(1_u8).state(2_u8), "state");
    assert!(
        new()
            .tenant("*")
            .queue("*")
            .queue("mail.*")
            .state(1_u8)
            .state(2_u16)
            .build()
            .is_ok()
    );
}

#[tokio::test]
async fn worker_fails_if_no_address_is_muster_node() {
    let client = Client::builder()
        .addresses([foreign_server().await])
        .connect_lazy()
        .unwrap();
    let worker = Worker::builder(&client)
        .handler(|_: Wait, _| async { Ok(()) })
        .build()
        .unwrap();
    let error = within(worker.run_until(std::future::pending())).await.unwrap_err();
    assert!(matches!(error, Error::NotDone(_)), "{error}");
}
