use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;

use super::*;
use crate::jobs::definition::Job;
use crate::worker::failure::JobError;

const TTL: Duration = Duration::from_secs(10);

#[derive(serde::Serialize, serde::Deserialize)]
struct Block;

impl Job for Block {
    const KIND: &'static str = "block";
    type Output = ();
}

/// Creates a worker's pool of attempts with two handlers: `stuck` never completes, and `block` blocks its thread until
/// the test releases it.
fn pool() -> (Pool, Receiver<u64>, Sender<()>) {
    let (started_tx, started) = channel();
    let (go, gate) = channel::<()>();
    let (started_tx, gate) = (Mutex::new(started_tx), Mutex::new(gate));
    let block = move |_: Block, context: Context| {
        started_tx.lock().send(context.fence())?;
        gate.lock().recv()?;
        Ok(())
    };
    let client = Client::builder()
        .addresses(["http://127.0.0.1:1"])
        .connect_lazy()
        .unwrap();
    let worker = Worker::builder(&client)
        .concurrency(4)
        .raw_handler("stuck", |_, _| std::future::pending())
        .blocking_handler(block);
    let mut pool = Pool::new(&worker.build().unwrap(), Handle::current());
    pool.session_opened();
    (pool, started, go)
}

fn deliver(pool: &mut Pool, kind: &str, job: JobId, fence: u64) {
    let job = v1::LeasedJob {
        id: job.to_string(),
        kind: kind.into(),
        payload: Some(v1::Payload {
            data: "null".into(),
            ..v1::Payload::default()
        }),
        fence,
        ..v1::LeasedJob::default()
    };
    pool.on_frame(v1::NodeFrame {
        jobs: vec![job],
        ..v1::NodeFrame::default()
    });
}

async fn finish_next(pool: &mut Pool) {
    tokio::time::timeout(TTL, pool.wait_for_finished())
        .await
        .expect("an attempt ends");
    pool.take_finished();
}

#[tokio::test]
async fn leases_expire_on_time_without_new_session() {
    let (mut pool, ..) = pool();
    deliver(&mut pool, "stuck", JobId::new(), 1);
    let expires_at = Instant::now() + TTL;
    pool.session_closed(1, expires_at);
    pool.expire_leases(expires_at - Duration::from_millis(1));
    assert!(!pool.is_idle());
    pool.expire_leases(expires_at);
    finish_next(&mut pool).await;
    assert_eq!((pool.running(), pool.leases_end()), (0, None));
    assert!(pool.is_settled(), "an expired lease needs no report");
}

#[tokio::test]
async fn only_leases_of_closed_session_expire() {
    let (mut pool, ..) = pool();
    deliver(&mut pool, "stuck", JobId::new(), 1);
    let expires_at = Instant::now() + TTL;
    pool.session_closed(1, expires_at);
    pool.session_opened();
    deliver(&mut pool, "stuck", JobId::new(), 2);
    pool.expire_leases(expires_at);
    finish_next(&mut pool).await;
    assert_eq!(pool.running.keys().copied().collect::<Vec<_>>(), [2]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn redelivered_job_waits_for_its_blocked_handler() {
    let (mut pool, started, go) = pool();
    let job = JobId::new();
    deliver(&mut pool, "block", job, 1);
    assert_eq!(started.recv(), Ok(1));
    pool.session_closed(1, Instant::now() + TTL);
    pool.session_opened();
    deliver(&mut pool, "block", job, 2);
    let context = pool.running[&1].context.clone();
    assert_eq!(context.stop_reason(), Some(StopReason::LeaseLost));
    // A different job does not wait for the blocked handler.
    deliver(&mut pool, "block", JobId::new(), 3);
    assert_eq!(started.recv(), Ok(3));
    go.send(()).unwrap();
    go.send(()).unwrap();
    while pool.running.contains_key(&1) {
        finish_next(&mut pool).await;
    }
    assert_eq!(started.recv(), Ok(2));
    go.send(()).unwrap();
    while pool.running() > 0 {
        finish_next(&mut pool).await;
    }
    // The two handlers can be released in either order.
    let mut reported: Vec<_> = pool.reports.iter().map(|report| report.fence).collect();
    reported.sort_unstable();
    assert_eq!(reported, [2, 3], "the result of the first is of no effect");
}

#[tokio::test]
async fn large_results_are_split_across_frames() {
    let (mut pool, _started, _go) = pool();
    let result = Bytes::from(vec![7; 64 << 10]);
    let report = |fence| v1::AttemptReport {
        fence,
        outcome: Some(Outcome::Succeeded(v1::Succeeded {
            result: result.clone(),
            ..v1::Succeeded::default()
        })),
        ..v1::AttemptReport::default()
    };
    pool.reports.extend((0..400).map(report));
    let mut fences = Vec::new();
    while pool.has_data_to_send() {
        let reports = pool.take_frame().reports;
        assert!(reports.len() * (64 << 10) < 20 << 20, "{} results", reports.len());
        fences.extend(reports.iter().map(|report| report.fence));
    }
    assert_eq!(fences, (0..400).collect::<Vec<_>>());
}

#[test]
fn report_size_estimate_includes_stack_trace() {
    let error = JobError::retry("m".repeat(9_000)).with_details("d".repeat(90_000));
    let report = v1::AttemptReport {
        outcome: Some(error.into_outcome(&[])),
        ..v1::AttemptReport::default()
    };
    assert!(report_bytes(&report) > (4 + 16) << 10);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn worker_is_stuck_once_overdue_handlers_hold_half_of_its_slots() {
    let (mut pool, started, _go) = pool();
    for (fence, is_stuck) in [(1, false), (2, true)] {
        deliver(&mut pool, "block", JobId::new(), fence);
        assert_eq!(started.recv(), Ok(fence));
        pool.lease_lost(fence);
        assert!(pool.describe_overdue(Duration::ZERO).unwrap().contains("of kind block"));
        assert_eq!(pool.is_stuck(Duration::ZERO), is_stuck);
    }
    assert_eq!(
        (pool.describe_overdue(Duration::MAX), pool.is_stuck(Duration::MAX)),
        (None, false)
    );
}
