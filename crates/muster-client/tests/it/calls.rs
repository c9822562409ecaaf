//! Tests for unary calls: node rotation, deadlines, waiting and watching.

use std::time::{Duration, Instant};

use futures::StreamExt;
use muster_client::{
    Cancelled, Client, Code, Enqueue, Error, Job, JobEvent, JobId, JobSearch, JobState, ListJobs, NewRedrive,
};
use serde::{Deserialize, Serialize};
use tokio::io::AsyncWriteExt;
use tonic::transport::Endpoint;

use crate::fake::{Act, Cluster, Fake, foreign_server, within};

fn client(nodes: &[&Fake]) -> Client {
    Client::builder()
        .addresses(nodes.iter().map(|node| node.address.clone()))
        .attempt_timeout(Duration::from_millis(300))
        .deadline(Duration::from_secs(5))
        .connect_lazy()
        .unwrap()
}

#[derive(Serialize, Deserialize)]
struct Count;

impl Job for Count {
    const KIND: &'static str = "count";
    type Output = u32;
}

#[tokio::test]
async fn unresponsive_node_is_tried_only_once() {
    let cluster = Cluster::default();
    let unresponsive = Fake::start(&cluster, |_| Act::Silent).await;
    let other = Fake::start(&cluster, |_| Act::Accept).await;
    let client = client(&[&unresponsive, &other]);
    assert_eq!(within(client.cancel(JobId::new())).await.unwrap(), JobState::Cancelled);
    assert_eq!(within(client.cancel(JobId::new())).await.unwrap(), JobState::Cancelled);
    assert_eq!(unresponsive.log.lock().unwrap().calls, 1);
}

#[tokio::test]
async fn leaderless_node_is_skipped_and_rejection_is_final() {
    let cluster = Cluster::default();
    let lost = Fake::start(&cluster, |_| Act::Reject(Code::Unavailable, "NO_LEADER", None)).await;
    let rejecting = Fake::start(&cluster, |_| Act::Reject(Code::NotFound, "UNKNOWN_JOB", None)).await;
    let error = within(client(&[&lost, &rejecting]).cancel(JobId::new()))
        .await
        .unwrap_err();
    assert!(error.is_not_found() && !error.is_unknown(), "{error}");
}

#[tokio::test]
async fn proxy_error_makes_outcome_unknown() {
    // The first attempt may have taken effect. After that, a proxy responds because it has no route to the node.
    let node = Fake::start(&Cluster::default(), |number| match number {
        0 => Act::Break,
        _ => Act::Intercept(Code::Unimplemented),
    })
    .await;
    for _ in 0..2 {
        let error = within(client(&[&node]).cancel(JobId::new())).await.unwrap_err();
        assert!(error.is_unknown(), "{error}");
        assert_eq!(error.code(), Some(Code::Unimplemented));
    }
    assert_eq!(node.log.lock().unwrap().calls, 3);
}

#[tokio::test]
async fn read_without_cluster_response_is_not_done() {
    let node = Fake::start(&Cluster::default(), |_| Act::Intercept(Code::Unimplemented)).await;
    let error = within(client(&[&node]).unroutable()).await.unwrap_err();
    assert!(matches!(error, Error::NotDone(_)), "{error}");
}

#[tokio::test]
async fn non_muster_grpc_server_is_reported_immediately() {
    let address = foreign_server().await;
    let started = Instant::now();
    let connected = within(Client::connect([address.clone()])).await.unwrap_err();
    let client = Client::builder().addresses([address.clone()]).connect_lazy().unwrap();
    let called = within(client.cancel(JobId::new())).await.unwrap_err();
    let enqueued = within(client.enqueue(Count)).await.unwrap_err();
    assert!(started.elapsed() < Duration::from_secs(5), "{:?}", started.elapsed());
    let expected = format!("http://{address} is not the API address of a Muster node");
    for error in [connected, called, enqueued] {
        let Error::NotDone(reason) = error else {
            panic!("{error}")
        };
        assert!(reason.message.starts_with(&expected), "{reason}");
    }
}

#[tokio::test]
async fn non_grpc_server_is_described_in_error() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let response = b"HTTP/1.1 400 Bad Request\r\nContent-Length: 0\r\n\r\n";
            let _ = stream.write_all(response).await;
        }
    });
    let connecting = Client::builder()
        .addresses([address.clone()])
        .deadline(Duration::from_millis(300))
        .connect();
    let error = within(connecting).await.unwrap_err().to_string();
    let expected = format!("http://{address} accepts connections but does not respond like a Muster node");
    assert!(error.contains(&expected), "{error}");
}

#[tokio::test]
async fn connection_rejection_reason_is_reported() {
    const WHY: &[u8] = b"this node has 3 connections and takes no more";
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            // An empty SETTINGS frame, then a GOAWAY frame with last stream ID 0, the code `ENHANCE_YOUR_CALM` and a
            // message.
            let mut frames = vec![0, 0, 0, 4, 0, 0, 0, 0, 0];
            frames.extend([0, 0, 8 + WHY.len() as u8, 7, 0, 0, 0, 0, 0]);
            frames.extend([0, 0, 0, 0, 0, 0, 0, 11]);
            frames.extend(WHY);
            stream.write_all(&frames).await.unwrap();
            stream.shutdown().await.unwrap();
            tokio::spawn(async move { tokio::io::copy(&mut stream, &mut tokio::io::sink()).await });
        }
    });
    let client = Client::builder()
        .addresses([address.clone()])
        .deadline(Duration::from_secs(2));
    let expected = format!(
        "not done: NO_NODE_REACHABLE: http://{address} refused the connection: {}",
        String::from_utf8_lossy(WHY)
    );
    let connected = within(client.clone().connect()).await.unwrap_err().to_string();
    let called = within(client.connect_lazy().unwrap().cancel(JobId::new())).await;
    assert_eq!(
        [connected, called.unwrap_err().to_string()],
        [expected.clone(), expected]
    );
}

#[tokio::test]
async fn maximum_timeouts_do_not_overflow() {
    let node = Fake::start(&Cluster::default(), |_| Act::Accept).await;
    let client = Client::builder()
        .addresses([node.address.clone()])
        .deadline(Duration::MAX)
        .attempt_timeout(Duration::MAX)
        .connect_timeout(Duration::MAX)
        .connect();
    let client = within(client).await.unwrap();
    assert_eq!(within(client.cancel(JobId::new())).await.unwrap(), JobState::Cancelled);
    let options = Enqueue::new().deadline(Duration::MAX);
    let job = within(client.enqueue_with(Count, options)).await.unwrap();
    assert_eq!(within(job.wait(Duration::MAX)).await.unwrap(), 7);
}

#[tokio::test]
async fn retries_of_admin_call_share_request_id() {
    let cluster = Cluster::default();
    let unresponsive = Fake::start(&cluster, |_| Act::Silent).await;
    let other = Fake::start(&cluster, |_| Act::Accept).await;
    let client = client(&[&unresponsive, &other]);
    within(client.drain_node(4, "disk")).await.unwrap();
    within(client.drain_node(4, "disk")).await.unwrap();
    let requests = cluster.requests.lock().unwrap().clone();
    assert_eq!(requests.len(), 3, "{requests:?}");
    assert!(requests[0].len() == 36 && requests[0] == requests[1], "{requests:?}");
    assert_ne!(requests[1], requests[2]);
}

#[tokio::test]
async fn call_fails_at_its_deadline() {
    let unresponsive = Fake::start(&Cluster::default(), |_| Act::Silent).await;
    let client = Client::builder()
        .addresses([unresponsive.address.clone()])
        .attempt_timeout(Duration::from_millis(100))
        .deadline(Duration::from_millis(400))
        .connect_lazy()
        .unwrap();
    let error = within(client.cancel(JobId::new())).await.unwrap_err();
    assert!(error.is_unknown(), "{error}");
}

#[tokio::test]
async fn wait_polls_until_finished_and_returns_typed_output() {
    // Frames and calls are counted separately, and the first two of each are rejected.
    let node = Fake::start(&Cluster::default(), |number| {
        if number < 2 {
            Act::Reject(Code::Aborted, "LIVE", None)
        } else {
            Act::Accept
        }
    })
    .await;
    let client = client(&[&node]);
    let job = within(client.enqueue(Count)).await.unwrap();
    assert_eq!(within(job.wait(Duration::from_secs(5))).await.unwrap(), 7);
    assert_eq!(node.log.lock().unwrap().calls, 3);
}

#[tokio::test]
async fn wait_timeout_reports_current_job_state() {
    let node = Fake::start(&Cluster::default(), |_| Act::Reject(Code::Aborted, "LIVE", None)).await;
    let error = within(client(&[&node]).wait(JobId::new(), Duration::from_millis(200)))
        .await
        .unwrap_err();
    assert!(
        matches!(
            error,
            Error::StillLive {
                state: JobState::Running,
                ..
            }
        ),
        "{error}"
    );
}

#[tokio::test]
async fn watch_resumes_after_broken_stream_without_duplicates() {
    let node = Fake::start(
        &Cluster::default(),
        |number| if number == 0 { Act::Break } else { Act::Accept },
    )
    .await;
    let states: Vec<_> = within(
        client(&[&node])
            .watch(JobId::new())
            .map(|job| job.unwrap().state)
            .collect(),
    )
    .await;
    assert_eq!(states, [JobState::Available, JobState::Running, JobState::Succeeded]);
}

#[tokio::test]
async fn watch_jobs_reports_missed_updates() {
    let node = Fake::start(
        &Cluster::default(),
        |number| if number == 0 { Act::Break } else { Act::Accept },
    )
    .await;
    let mut filter = JobSearch::default();
    filter.queue = Some("mail".into());
    let events = within(client(&[&node]).watch_jobs(&filter)).await.unwrap();
    let events = events.take(5).map(|event| match event.unwrap() {
        JobEvent::Changed(job) => format!("{} {}", job.queue, job.id),
        _ => "missed".to_owned(),
    });
    let events: Vec<_> = Box::pin(within(events.collect())).await;
    assert_eq!(events, ["mail 1", "missed", "mail 2", "missed", "mail 3"]);
}

#[tokio::test]
async fn connect_discovers_members() {
    let cluster = Cluster::default();
    let first = Fake::start(&cluster, |_| Act::Accept).await;
    let second = Fake::start(&cluster, |_| Act::Accept).await;
    let client = within(Client::connect([first.address.clone()])).await.unwrap();
    assert_eq!(client.addresses(), [first.address.clone(), second.address.clone()]);
}

#[tokio::test]
async fn custom_connector_is_used() {
    let node = Fake::start(&Cluster::default(), |_| Act::Accept).await;
    let address = node.address.clone();
    let client = Client::builder()
        .addresses(["only-behind-the-tunnel:7200"])
        .connector(move |endpoint| {
            assert_eq!(endpoint.uri().host(), Some("only-behind-the-tunnel"));
            let there = Endpoint::from_shared(address.clone());
            async move { there?.connect().await }
        })
        .connect_lazy()
        .unwrap();
    assert_eq!(within(client.cancel(JobId::new())).await.unwrap(), JobState::Cancelled);
    assert_eq!(node.log.lock().unwrap().calls, 1);
}

#[test]
fn invalid_settings_are_rejected() {
    let check = |builder: muster_client::ClientBuilder, expected: &str| match builder.connect_lazy() {
        Err(Error::Invalid { field, .. }) => assert_eq!(field, expected),
        other => panic!("{other:?}"),
    };
    check(Client::builder(), "addresses");
    check(Client::builder().addresses(["not an address"]), "addresses");
    check(Client::builder().addresses(["127.0.0.1:1"]).tenant("a b"), "tenant");
}

#[tokio::test]
async fn empty_filter_value_is_rejected() {
    let client = Client::builder().addresses(["127.0.0.1:1"]).connect_lazy().unwrap();
    let filter = ListJobs {
        queue: Some(String::new()),
        ..ListJobs::default()
    };
    let invalid = client.list(&filter).await.unwrap_err();
    assert!(matches!(invalid, Error::Invalid { field: "queue", .. }), "{invalid}");
}

#[tokio::test]
async fn bulk_calls_reject_unsupported_filters_and_empty_patch() {
    let node = Fake::start(&Cluster::default(), |_| Act::Accept).await;
    let client = client(&[&node]);
    let invalid = |error| match error {
        Error::Invalid { field, .. } => field,
        other => panic!("it was sent: {other}"),
    };
    let (mut stuck, mut group) = (JobSearch::default(), JobSearch::default());
    stuck.suspected_stuck = true;
    group.group = Some("other".to_owned());
    for (filter, field) in [(&stuck, "suspected_stuck"), (&group, "group")] {
        let cancelled = client.cancel_where(filter, None, &mut Cancelled::default()).await;
        assert_eq!(cancelled.map_err(invalid), Err(field));
    }
    assert_eq!(
        client.purge_history(&stuck).await.map_err(invalid),
        Err("suspected_stuck")
    );
    let redrive = NewRedrive {
        merge_json: Some(String::new()),
        ..NewRedrive::default()
    };
    assert_eq!(client.start_redrive(&redrive).await.map_err(invalid), Err("merge_json"));
}

#[tokio::test]
async fn connection_attempt_cut_short_by_deadline_does_not_hide_earlier_failure() {
    const DEADLINE: Duration = Duration::from_secs(3);
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    // The server rejects connections with a TLS alert for the first half of the call, and then stops responding.
    tokio::spawn(async move {
        let mut first_connection = None;
        while let Ok((mut stream, _)) = listener.accept().await {
            if first_connection.get_or_insert_with(Instant::now).elapsed() < DEADLINE / 2 {
                let _ = stream.write_all(&[21, 3, 3, 0, 2, 2, 50]).await;
                let _ = stream.shutdown().await;
            }
            tokio::spawn(async move { tokio::io::copy(&mut stream, &mut tokio::io::sink()).await });
        }
    });
    let client = Client::builder().addresses([address]).deadline(DEADLINE);
    let error = within(client.connect_lazy().unwrap().cancel(JobId::new())).await;
    let error = error.unwrap_err().to_string();
    assert!(error.contains("this port requires TLS"), "{error}");
}
