//! Tests queue and kind defaults across a leader failure.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "test helpers")]

use std::time::Duration;

use muster_client::{Backoff, Enqueue, Error, JobDefaults, JobId, JobOption, JobSearch, Priority, RawJob};
use muster_tests::Cluster;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn jobs_inherit_kind_and_queue_defaults() {
    let mut cluster = Cluster::start().await;
    let client = cluster.client().await;
    let queue_defaults = JobDefaults {
        max_attempts: Some(7),
        priority: Some(Priority::Low),
        ..JobDefaults::default()
    };
    let kind_defaults = JobDefaults {
        max_attempts: Some(5),
        backoff: Some(Backoff::Fixed(Duration::from_secs(9))),
        ..JobDefaults::default()
    };
    let set = client.set_queue_defaults("imports", &queue_defaults, &[]).await;
    assert_eq!(set.unwrap(), queue_defaults);
    client.set_kind_defaults("read", &kind_defaults, &[]).await.unwrap();
    let wrong = JobDefaults {
        slots: Some(257),
        ..JobDefaults::default()
    };
    let Err(Error::NotDone(why)) = client.set_kind_defaults("read", &wrong, &[]).await else {
        panic!("accepted")
    };
    assert_eq!(
        (why.reason.as_str(), why.field.as_deref()),
        ("OUT_OF_RANGE", Some("set.slots"))
    );

    let call = JobId::new();
    let enqueue = |options: Enqueue| client.enqueue_raw(RawJob::new("read", "x"), options.queue("imports"));
    let first = enqueue(Enqueue::new().id(call).tag("urgent")).await.unwrap();
    let job = client.get(first.id).await.unwrap();
    assert_eq!(
        (job.max_attempts, job.priority, job.backoff),
        (5, Priority::Low, kind_defaults.backoff)
    );
    assert_eq!(job.tags(), ["urgent"]);
    let explicit = enqueue(Enqueue::new().max_attempts(20).priority(Priority::Normal));
    let explicit = client.get(explicit.await.unwrap().id).await.unwrap();
    assert_eq!(
        (explicit.max_attempts, explicit.priority, explicit.backoff),
        (20, Priority::Normal, kind_defaults.backoff)
    );

    let leader = cluster.leader().await;
    cluster.kill(leader);
    let cleared = client
        .set_kind_defaults("read", &JobDefaults::default(), &[JobOption::MaxAttempts])
        .await;
    assert_eq!(cleared.unwrap().max_attempts, None);
    let again = enqueue(Enqueue::new().id(call).tag("urgent")).await.unwrap();
    assert!(again.existed && again.id == call);
    let later = client.get(enqueue(Enqueue::new()).await.unwrap().id).await.unwrap();
    assert_eq!((later.max_attempts, later.backoff), (7, kind_defaults.backoff));
    assert_eq!(client.get_queue("imports").await.unwrap().defaults, queue_defaults);
    let mut tagged = JobSearch::default();
    tagged.tag = Some("urgent".to_owned());
    let found = client.search(&tagged).await.unwrap().jobs;
    assert_eq!(found.iter().map(|job| &job.id).collect::<Vec<_>>(), [&call.to_string()]);
    cluster.start_node(leader);
    cluster.agree().await;
}
