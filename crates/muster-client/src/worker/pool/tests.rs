use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::jobs::definition::Job;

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
    pool.session_opened(1);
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
    pool.on_frame(
        pool.session,
        v1::NodeFrame {
            jobs: vec![job],
            ..v1::NodeFrame::default()
        },
    );
}

async fn finish_next(pool: &mut Pool) {
    tokio::time::timeout(TTL, pool.wait_for_finished())
        .await
        .expect("an attempt ends");
    pool.take_finished();
}

#[tokio::test]
async fn leases_expire_without_new_session() {
    let (mut pool, ..) = pool();
    deliver(&mut pool, "stuck", JobId::new(), 1);
    assert!(!pool.is_idle());
    pool.lose_leases(1);
    finish_next(&mut pool).await;
    assert_eq!((pool.running(), pool.has_leases()), (0, false));
    assert!(pool.is_settled(), "an expired lease needs no report");
}

#[tokio::test]
async fn only_leases_of_closed_session_expire() {
    let (mut pool, ..) = pool();
    deliver(&mut pool, "stuck", JobId::new(), 1);
    pool.session_opened(2);
    deliver(&mut pool, "stuck", JobId::new(), 2);
    pool.lose_leases(1);
    finish_next(&mut pool).await;
    assert_eq!(pool.attempts.keys().copied().collect::<Vec<_>>(), [2]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn redelivered_job_waits_for_its_blocked_handler() {
    let (mut pool, started, go) = pool();
    let job = JobId::new();
    deliver(&mut pool, "block", job, 1);
    assert_eq!(started.recv(), Ok(1));
    pool.session_opened(2);
    deliver(&mut pool, "block", job, 2);
    let context = pool.attempts[&1].context.clone();
    assert_eq!(context.stop_reason(), Some(StopReason::LeaseLost));
    // A different job does not wait for the blocked handler.
    deliver(&mut pool, "block", JobId::new(), 3);
    assert_eq!(started.recv(), Ok(3));
    go.send(()).unwrap();
    go.send(()).unwrap();
    while pool.attempts.contains_key(&1) {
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
        pool.lose(fence);
        assert!(pool.describe_overdue(Duration::ZERO).unwrap().contains("of kind block"));
        assert_eq!(pool.is_stuck(Duration::ZERO), is_stuck);
    }
    assert_eq!(
        (pool.describe_overdue(Duration::MAX), pool.is_stuck(Duration::MAX)),
        (None, false)
    );
}

/// Sends the pool's next frame to a node that acknowledges every report, and returns the frame's credits.
fn exchange(pool: &mut Pool) -> u32 {
    let frame = pool.take_frame();
    let ack = |report: &v1::AttemptReport| v1::ReportAck {
        fence: report.fence,
        ..v1::ReportAck::default()
    };
    let response = v1::NodeFrame {
        acks: frame.reports.iter().map(ack).collect(),
        ..v1::NodeFrame::default()
    };
    pool.on_frame(pool.session, response);
    frame.credits
}

#[tokio::test]
async fn prefetching_resumes_with_a_job_that_arrives_a_minute_after_the_last_shared_limit() {
    let (mut pool, ..) = pool();
    pool.prefetch = Prefetch::new(8);
    pool.session_opened(1);
    let start = Instant::now();
    assert_eq!(exchange(&mut pool), 12);
    for (fence, seconds, holds_shared_limit, credits) in [(1, 0, true, -8), (2, 59, false, -8), (3, 60, false, 0)] {
        let job = v1::LeasedJob {
            id: JobId::new().to_string(),
            fence,
            holds_shared_limit,
            ..v1::LeasedJob::default()
        };
        pool.arrive(1, job, start + Duration::from_secs(seconds));
        assert_eq!(pool.credits, credits, "after {seconds} s");
    }
}

#[tokio::test]
async fn random_events_end_each_lease_once_and_leak_no_slot() {
    // This node never responds, so a suspect stays in `Confirming`.
    let node = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let client = Client::builder()
        .addresses([node.local_addr().unwrap().to_string()])
        .connect_lazy()
        .unwrap();
    let jobs = [(); 8].map(|()| JobId::new());
    for seed in 0..200 {
        let mut rng = StdRng::seed_from_u64(seed);
        let worker = Worker::builder(&client)
            .concurrency(4)
            .prefetch(4)
            .raw_handler("stuck", |_, _| std::future::pending())
            .raw_handler("quick", |_, _| std::future::ready(Ok(Bytes::new())));
        let mut pool = Pool::new(&worker.build().unwrap(), Handle::current());
        pool.session_opened(1);
        let (mut leased, mut credits) = (0_u64, 0_u32);
        for _ in 0..200 {
            let recent = leased.saturating_sub(rng.random_range(0..6));
            match rng.random_range(0..24_u8) {
                0..8 if credits > 0 => {
                    leased += 1;
                    let job = v1::LeasedJob {
                        id: jobs[rng.random_range(0..jobs.len())].to_string(),
                        tenant: "default".into(),
                        kind: ["stuck", "quick", "unknown"][rng.random_range(0..3_usize)].into(),
                        fence: leased,
                        slots: rng.random_range(1..=credits.min(2)),
                        suspect: rng.random_bool(0.1),
                        isolation: i32::from(rng.random_bool(0.05)),
                        ..v1::LeasedJob::default()
                    };
                    credits -= job.slots;
                    pool.arrive(pool.session, job, Instant::now());
                }
                8 => pool.stop(recent, StopReason::Cancel),
                9 => pool.lose(recent),
                10 => pool.give_up(recent, StopReason::Shutdown, None),
                11 => pool.return_waiting(),
                12 => pool.set_blocked(rng.random_bool(0.2)),
                13 => pool.lose_leases(pool.session - 1),
                14 => {
                    // The stream breaks with a frame in flight.
                    pool.take_frame();
                    let listed = pool.held_leases();
                    pool.lose(recent);
                    pool.session_opened(pool.session + 1);
                    if rng.random_bool(0.5) {
                        pool.move_leases(pool.session - 1);
                        pool.release_given_up(listed);
                    }
                    credits = 0;
                }
                15..19 => {
                    tokio::task::yield_now().await;
                    pool.take_finished();
                }
                _ => credits += exchange(&mut pool),
            }
            assert!(pool.busy <= 4 && credits <= 8, "seed {seed}");
        }
        pool.set_blocked(false);
        pool.preempt_all();
        while pool.running() > 0 {
            finish_next(&mut pool).await;
        }
        while pool.has_data_to_send() {
            credits += exchange(&mut pool);
        }
        let stats = pool.counters.snapshot();
        let ended = stats.succeeded + stats.failed + stats.cancelled + stats.preempted + stats.leases_lost;
        assert_eq!(
            (ended, credits, pool.busy, stats.running),
            (leased, 8, 0, 0),
            "seed {seed}"
        );
        assert!(pool.attempts.is_empty() && pool.is_idle(), "seed {seed}");
    }
}
