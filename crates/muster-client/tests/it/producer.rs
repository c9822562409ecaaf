//! Tests for enqueueing: batching, retries with the same ID, the three call outcomes and leader discovery.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::future::join_all;
use muster_client::{Client, Code, Enqueue, Error, JobId, RawJob};
use tokio::sync::Notify;

use crate::fake::{Act, Cluster, Fake, within};

fn client(nodes: &[&Fake]) -> Client {
    Client::builder()
        .addresses(nodes.iter().map(|node| node.address.clone()))
        .attempt_timeout(Duration::from_secs(4))
        .deadline(Duration::from_secs(8))
        .connect_lazy()
        .unwrap()
}

async fn enqueue(client: &Client) -> Result<muster_client::Enqueued, Error> {
    within(client.enqueue_raw(RawJob::new("k", "x"), Enqueue::new())).await
}

/// Returns a script for a fake node that responds to the first request with `act` and accepts all later requests.
fn first(act: Act) -> impl Fn(usize) -> Act + Send + Sync + 'static {
    move |number| if number == 0 { act.clone() } else { Act::Accept }
}

#[tokio::test]
async fn concurrent_calls_share_frames() {
    let cluster = Cluster::default();
    let go = Arc::new(Notify::new());
    let gate = Arc::clone(&go);
    let node = Fake::start(&cluster, move |number| {
        if number < 2 {
            Act::AcceptAfter(Arc::clone(&gate))
        } else {
            Act::Accept
        }
    })
    .await;
    let client = client(&[&node]);
    let calls: Vec<_> = (0..1_000)
        .map(|_| {
            let client = client.clone();
            tokio::spawn(async move { enqueue(&client).await.unwrap().id })
        })
        .collect();
    // The first frames wait for the gate, and jobs that arrive in the meantime share the following frames.
    within(async {
        while node.frames().is_empty() {
            tokio::task::yield_now().await;
        }
    })
    .await;
    go.notify_one();
    go.notify_one();
    let ids: Vec<_> = join_all(calls)
        .await
        .into_iter()
        .map(|id| id.unwrap().to_string())
        .collect();
    let frames = node.frames();
    assert!(frames.len() <= 8, "1,000 calls made {} frames", frames.len());
    assert_eq!(frames.iter().map(Vec::len).sum::<usize>(), 1_000);
    // Each caller received its own ID.
    let accepted = cluster.accepted.lock().unwrap();
    assert!(ids.iter().all(|id| accepted.contains(id)) && accepted.len() == 1_000);
}

#[tokio::test]
async fn job_does_not_wait_for_slow_response_to_earlier_job() {
    let cluster = Cluster::default();
    let node = Fake::start(&cluster, first(Act::Silent)).await;
    let client = client(&[&node]);
    let second = async {
        while node.frames().is_empty() {
            tokio::task::yield_now().await;
        }
        enqueue(&client).await.unwrap()
    };
    let second = tokio::select! {
        first = enqueue(&client) => panic!("the first job was resent before the second was accepted: {first:?}"),
        second = second => second,
    };
    assert_eq!(node.frames()[1], [second.id.to_string()]);
}

#[tokio::test]
async fn broken_stream_resends_same_id_and_returns_one_result() {
    let cluster = Cluster::default();
    let node = Fake::start(&cluster, first(Act::AcceptAndBreak)).await;
    let enqueued = enqueue(&client(&[&node])).await.unwrap();
    assert!(enqueued.existed, "the first attempt had been accepted");
    let frames = node.frames();
    assert_eq!(frames.len(), 2);
    assert_eq!(frames[0], frames[1]);
    assert_eq!(frames[0], [enqueued.id.to_string()]);
    assert_eq!(cluster.accepted.lock().unwrap().len(), 1);
}

#[tokio::test]
async fn no_response_by_deadline_is_unknown_outcome() {
    let cluster = Cluster::default();
    let node = Fake::start(&cluster, |_| Act::Silent).await;
    let options = Enqueue::new().deadline(Duration::from_secs(3));
    let error = within(client(&[&node]).enqueue_raw(RawJob::new("k", "x"), options))
        .await
        .unwrap_err();
    assert!(error.is_unknown(), "{error}");
    assert!(cluster.accepted.lock().unwrap().is_empty());
}

#[tokio::test]
async fn unsent_job_is_not_done() {
    // Find a port on which nothing is listening.
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    drop(listener);
    let client = Client::builder()
        .addresses([address])
        .deadline(Duration::from_millis(300))
        .connect_lazy()
        .unwrap();
    let error = enqueue(&client).await.unwrap_err();
    assert!(
        matches!(&error, Error::NotDone(reason) if reason.reason == "NO_NODE_REACHABLE"),
        "{error}"
    );
    assert!(matches!(client.cancel(JobId::new()).await, Err(Error::NotDone(_))));
}

#[tokio::test]
async fn rejection_is_not_done_and_not_retried() {
    let node = Fake::start(&Cluster::default(), |_| {
        Act::Reject(Code::InvalidArgument, "PAYLOAD_TOO_LARGE", None)
    })
    .await;
    let error = enqueue(&client(&[&node])).await.unwrap_err();
    let Error::NotDone(reason) = error else {
        panic!("{error}")
    };
    assert_eq!(
        (reason.code, reason.reason.as_str()),
        (Code::InvalidArgument, "PAYLOAD_TOO_LARGE")
    );
    assert_eq!(node.frames().len(), 1);
}

#[tokio::test]
async fn rejection_after_unanswered_attempt_is_unknown() {
    let node = Fake::start(&Cluster::default(), |number| match number {
        0 => Act::AcceptAndBreak,
        _ => Act::Reject(Code::ResourceExhausted, "TENANT_FULL", None),
    })
    .await;
    let error = enqueue(&client(&[&node])).await.unwrap_err();
    assert!(error.is_unknown(), "{error}");
    assert_eq!(error.reason().unwrap().reason, "TENANT_FULL");
}

#[tokio::test]
async fn retryable_errors_resend_job_with_same_id() {
    for code in [Code::Unavailable, Code::DeadlineExceeded] {
        let node = Fake::start(&Cluster::default(), first(Act::Reject(code, "NO_LEADER", None))).await;
        let enqueued = enqueue(&client(&[&node])).await.unwrap();
        assert!(!enqueued.existed);
        let frames = node.frames();
        assert_eq!(frames.len(), 2);
        assert_eq!(frames[0], frames[1]);
    }
}

#[tokio::test]
async fn retry_after_is_honoured_or_returned_if_past_deadline() {
    let after = Duration::from_millis(150);
    let reject = Act::Reject(Code::ResourceExhausted, "RATE", Some(after));
    let node = Fake::start(&Cluster::default(), first(reject)).await;
    let start = std::time::Instant::now();
    enqueue(&client(&[&node])).await.unwrap();
    assert!(start.elapsed() >= after);

    let reject = Act::Reject(Code::ResourceExhausted, "RATE", Some(Duration::from_mins(1)));
    let node = Fake::start(&Cluster::default(), first(reject)).await;
    let error = enqueue(&client(&[&node])).await.unwrap_err();
    assert!(
        matches!(&error, Error::NotDone(reason) if reason.retry_after == Some(Duration::from_mins(1))),
        "{error}"
    );
}

#[tokio::test]
async fn unresponsive_leader_is_abandoned_and_not_retried() {
    let cluster = Cluster::default();
    let isolated = Fake::start(&cluster, |_| Act::Silent).await;
    let other = Fake::start(&cluster, |_| Act::Accept).await;
    // Both nodes report the isolated node as the leader.
    *cluster.leader.lock().unwrap() = isolated.address.clone();
    let client = client(&[&isolated]);
    let enqueued = enqueue(&client).await.unwrap();
    assert_eq!(isolated.frames(), [[enqueued.id.to_string()]]);
    assert_eq!(other.frames(), isolated.frames());
    enqueue(&client).await.unwrap();
    assert_eq!(isolated.frames().len(), 1, "the client retried the isolated leader");
}

#[tokio::test]
async fn producer_follows_leader_hint() {
    let cluster = Cluster::default();
    let follower = Fake::start(&cluster, |_| Act::Accept).await;
    let leader = Fake::start(&cluster, |_| Act::Accept).await;
    let client = client(&[&follower]);
    // No leader is known at first, so the client uses the follower, which would forward the jobs.
    enqueue(&client).await.unwrap();
    assert_eq!((follower.frames().len(), leader.frames().len()), (1, 0));
    *cluster.leader.lock().unwrap() = leader.address.clone();
    enqueue(&client).await.unwrap();
    assert_eq!(follower.frames().len(), 2, "the leader hint arrives with the response");
    enqueue(&client).await.unwrap();
    assert_eq!((follower.frames().len(), leader.frames().len()), (2, 1));
}

#[tokio::test]
async fn enqueue_many_returns_ordered_results_and_limits_frame_size() {
    let cluster = Cluster::default();
    let node = Fake::start(&cluster, |_| Act::Accept).await;
    let ids: Vec<_> = (0..2_500).map(|_| JobId::new()).collect();
    let jobs = ids.iter().map(|id| (RawJob::new("k", "x"), Enqueue::new().id(*id)));
    let results = within(client(&[&node]).enqueue_many_raw(jobs)).await;
    let accepted: Vec<_> = results.into_iter().map(|result| result.unwrap().id).collect();
    assert_eq!(accepted, ids);
    assert!(node.frames().iter().all(|frame| frame.len() <= 1_000));
}

#[tokio::test]
async fn invalid_job_does_not_block_other_jobs() {
    let cluster = Cluster::default();
    let node = Fake::start(&cluster, |_| Act::Accept).await;
    let jobs =
        [Enqueue::new(), Enqueue::new().slots(0), Enqueue::new()].map(|options| (RawJob::new("k", "x"), options));
    let results = within(client(&[&node]).enqueue_many_raw(jobs)).await;
    let rejected = matches!(results[1], Err(Error::Invalid { field: "slots", .. }));
    assert!(results.len() == 3 && results[0].is_ok() && rejected && results[2].is_ok());
    assert_eq!(cluster.accepted.lock().unwrap().len(), 2);
}

#[tokio::test]
async fn flush_waits_for_enqueues_in_progress() {
    let cluster = Cluster::default();
    let go = Arc::new(Notify::new());
    let node = Fake::start(&cluster, first(Act::AcceptAfter(Arc::clone(&go)))).await;
    let client = client(&[&node]);
    for _ in 0..10 {
        let client = client.clone();
        tokio::spawn(async move { enqueue(&client).await });
    }
    within(async {
        while node.frames().is_empty() {
            tokio::task::yield_now().await;
        }
    })
    .await;
    assert!(cluster.accepted.lock().unwrap().is_empty());
    go.notify_one();
    within(client.flush()).await;
    assert_eq!(cluster.accepted.lock().unwrap().len(), 10);
}

#[tokio::test]
async fn dropped_calls_are_harmless_and_tenants_use_separate_streams() {
    let node = Fake::start(&Cluster::default(), |_| Act::Accept).await;
    let client = client(&[&node]);
    let dropped = AtomicUsize::new(0);
    for _ in 0..10 {
        let call = client.enqueue_raw(RawJob::new("k", "x"), Enqueue::new());
        tokio::select! {
            biased;
            _ = call => {}
            () = std::future::ready(()) => { dropped.fetch_add(1, Ordering::Relaxed); }
        }
    }
    assert!(dropped.into_inner() > 0);
    enqueue(&client).await.unwrap();
    enqueue(&client.with_tenant("acme").unwrap()).await.unwrap();
    let tenants = node.log.lock().unwrap().tenants.clone();
    assert!(tenants.contains("default") && tenants.contains("acme"));
}

#[tokio::test]
async fn exceeded_quota_is_retried_on_same_node() {
    let cluster = Cluster::default();
    let full = Act::Reject(
        Code::ResourceExhausted,
        "QUOTA_EXCEEDED",
        Some(Duration::from_millis(30)),
    );
    let script = move |number| if number < 5 { full.clone() } else { Act::Accept };
    let node = Fake::start(&cluster, script.clone()).await;
    let other = Fake::start(&cluster, script).await;
    let start = std::time::Instant::now();
    enqueue(&client(&[&node, &other])).await.unwrap();
    assert!(start.elapsed() >= Duration::from_millis(150), "five times 30 ms");
    let mut frames = [node.frames().len(), other.frames().len()];
    frames.sort_unstable();
    assert_eq!(frames, [0, 6], "a quota error must not cause a switch to another node");
}
