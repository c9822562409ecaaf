//! Tests that stale reads work on any node without a leader, and are never older than their reported age.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "test helpers")]

use std::time::{Duration, Instant};

use muster_client::{Client, Enqueue, JobId, JobState, ListJobs, RawJob};
use muster_tests::{Cluster, eventually};

const LONG: Duration = Duration::from_secs(40);
/// How long the test samples the nodes' stale reads. The period extends from before the leader is frozen until after it
/// resumes.
const SAMPLING_PERIOD: Duration = Duration::from_secs(7);

fn job() -> RawJob {
    RawJob::new("echo", &b"payload"[..])
}

/// Returns a client with a short deadline.
fn short_deadline_client(address: &str) -> Client {
    let client = Client::builder().addresses([address]).deadline(Duration::from_secs(2));
    client.connect_lazy().unwrap()
}

async fn is_known(client: &Client, id: JobId) -> bool {
    client.stale().get(id).await.is_ok()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stale_reads_work_without_leader() {
    let mut cluster = Cluster::start().await;
    let client = cluster.client().await;
    let id = client
        .enqueue_raw(job(), Enqueue::new().queue("mail"))
        .await
        .unwrap()
        .id;
    cluster.agree().await;
    let alone = cluster.follower().await;
    for node in cluster.ids() {
        if node != alone {
            cluster.kill(node);
        }
    }
    let client = short_deadline_client(&cluster.address(alone));
    let rejected = client.get(id).await.unwrap_err();
    assert!(!rejected.is_unknown() && !rejected.is_not_found(), "{rejected}");

    let stale = client.stale();
    let (found, freshness) = stale.get(id).await.unwrap().split();
    assert_eq!((found.state, freshness.node_id), (JobState::Available, alone));
    assert!(freshness.applied_index > 0 && freshness.applied_at.is_some());
    let jobs = stale.list(&ListJobs::default()).await.unwrap();
    assert_eq!(jobs.value.jobs.len(), 1);
    let queues = stale.queues().await.unwrap().value;
    assert!(queues.iter().any(|queue| queue.name == "mail"), "{queues:?}");
    let tenants = stale.tenants().await.unwrap().value;
    assert!(tenants.iter().any(|tenant| tenant.name == "default"), "{tenants:?}");
    assert_eq!(stale.workers().await.unwrap().value, Vec::new());

    // The reported age increases over time.
    let first = stale.get(id).await.unwrap();
    eventually("the response is older than two seconds", LONG, || async {
        let age = client.stale().get(id).await.unwrap().age?;
        (age > Duration::from_secs(2)).then_some(())
    })
    .await;
    assert!(first.is_older_than(&freshness) || first.age == freshness.age);

    // Repeat the reads from the command line.
    let address = cluster.address(alone);
    let ran = |line: String| cluster.spawn_muster_at(&address, &line).end();
    ran(format!("job get {id} --timeout 2s"))
        .await
        .assert_failure(&["NOT_DONE"]);
    let shown = ran(format!("job get {id} --stale")).await.assert_success();
    assert!(
        shown.stdout.contains("mail") && shown.stderr.contains("at most"),
        "{shown:?}"
    );
    let shown = ran(format!("job get {id} --stale -o json"))
        .await
        .assert_success()
        .json();
    assert_eq!(shown["freshness"]["node_id"], alone);
    assert!(shown["freshness"]["age_ms"].as_u64().unwrap() >= 2_000, "{shown}");
    assert_eq!(shown["answer"]["queue"], "mail");
    for list in ["job", "queue", "tenant", "worker"] {
        ran(format!("{list} list --stale")).await.assert_success();
    }
    let status = ran("cluster status".to_owned()).await.assert_success();
    assert!(status.stdout.contains("WRITES ARE UNAVAILABLE"), "{status:?}");
    // No leader has accepted the request, so its outcome is definitely "not done".
    ran("job enqueue mail --timeout 5s".to_owned())
        .await
        .assert_failure(&["NOT_DONE"]);
}

/// Checks each stale read against the acknowledged jobs: it must include every job that was acknowledged longer ago
/// than the age that the read reports.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stale_read_is_never_older_than_reported() {
    let cluster = Cluster::start().await;
    let leader = cluster.leader().await;
    let writer = cluster.client().await;
    let writing = tokio::spawn(async move {
        let mut acknowledged = Vec::new();
        let end = Instant::now() + SAMPLING_PERIOD;
        while Instant::now() < end {
            if let Ok(enqueued) = writer.enqueue_raw(job(), Enqueue::new()).await {
                acknowledged.push((enqueued.id, Instant::now()));
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        acknowledged
    });
    let readers: Vec<_> = cluster
        .ids()
        .into_iter()
        .map(|node| {
            let client = short_deadline_client(&cluster.address(node));
            tokio::spawn(async move {
                let mut samples = Vec::new();
                let end = Instant::now() + SAMPLING_PERIOD;
                while Instant::now() < end {
                    let requested_at = Instant::now();
                    if let Ok(page) = client.stale().queues().await {
                        let count = page.value.iter().map(|queue| queue.available).sum::<u64>();
                        if let Some(age) = page.age {
                            samples.push((node, requested_at.checked_sub(age).unwrap(), count));
                        }
                    }
                    tokio::time::sleep(Duration::from_millis(40)).await;
                }
                samples
            })
        })
        .collect();
    // Freeze the leader for longer than an election takes. After it resumes, it must not report its state as fresh.
    tokio::time::sleep(Duration::from_secs(1)).await;
    cluster.pause(leader);
    tokio::time::sleep(Duration::from_secs(3)).await;
    cluster.resume(leader);

    let acknowledged = writing.await.unwrap();
    assert!(acknowledged.len() > 100, "{} were acknowledged", acknowledged.len());
    let mut compared = 0;
    for reader in readers {
        for (node, no_older_than, count) in reader.await.unwrap() {
            let due = acknowledged.iter().filter(|(_, at)| *at <= no_older_than).count() as u64;
            assert!(
                count >= due,
                "node {node} showed {count} of the {due} jobs that are older than its reported age"
            );
            compared += 1;
        }
    }
    assert!(compared > 100, "{compared} responses");
    let first = acknowledged.first().unwrap().0;
    let client = short_deadline_client(&cluster.address(leader));
    eventually("the old leader serves stale reads again", LONG, || async {
        is_known(&client, first).await.then_some(())
    })
    .await;
}
