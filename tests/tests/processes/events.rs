//! Tests that a published event triggers event rules and unblocks waiting jobs once, even across a leader failure.

use std::time::Duration;

use bytes::Bytes;
use muster_client::{Client, Context, Enqueue, Event, JobError, Keyring, RawJob, RawPayload, WaitFor, Worker};
use muster_tests::{BackgroundWorker, Cluster};

const LONG: Duration = Duration::from_secs(40);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn encrypted_event_is_delivered_once_across_failover() {
    let mut cluster = Cluster::start().await;
    let keys = cluster.path().join("keyring");
    Keyring::create(&keys).unwrap();
    let client = Client::builder()
        .addresses(cluster.addresses())
        .keyring(Keyring::read(&keys).unwrap())
        .connect()
        .await
        .unwrap();
    cluster
        .muster("event rule set receipt --on paid --filter region=eu-* mail")
        .await
        .assert_success();
    cluster
        .muster("event rule set tax --on paid --filter region=us mail")
        .await
        .assert_success();
    cluster
        .muster("event rule set own --on paid mail --payload 1")
        .await
        .assert_failure(&["payload", "inherits it from the event"]);
    let wait = async || {
        let options = Enqueue::new().wait_for(WaitFor::new("paid", "order-7"));
        client
            .enqueue_raw(RawJob::new("mail", "own+"), options)
            .await
            .unwrap()
            .id
    };
    let early = wait().await;
    let explained = cluster.muster(&format!("job explain {early}")).await.assert_success();
    assert!(
        explained.stdout.contains(r#"event paid with key "order-7""#),
        "{explained:?}"
    );

    let event = Event::new("paid")
        .id("payment-17")
        .key("order-7")
        .metadata("region", "eu-1")
        .payload("card 4242", "text/plain");
    let done = client.publish(event.clone()).await.unwrap();
    assert_eq!((done.jobs.len(), done.woken), (1, 1));
    let leader = cluster.leader().await;
    cluster.kill(leader);
    assert!(client.publish(event.clone()).await.unwrap().existed);
    let other_key = client.publish(event.clone().key("order-8")).await.unwrap_err();
    assert!(other_key.to_string().contains("name, key or payload"), "{other_key}");
    let other = client.publish(event.payload("another", "")).await.unwrap_err();
    assert_eq!(other.reason().unwrap().reason, "EVENT_CONFLICT");
    let late = wait().await;

    let mail = |payload: RawPayload, context: Context| async move {
        let event = context.event().map(|event| event.payload.clone());
        Ok::<_, JobError>(Bytes::from([payload.data, event.unwrap_or_default()].concat()))
    };
    let worker = BackgroundWorker::run(Worker::builder(&client).raw_handler("mail", mail).build().unwrap());
    for (job, got) in [
        (done.jobs["receipt"].parse().unwrap(), "card 4242"),
        (early, "own+card 4242"),
        (late, "own+card 4242"),
    ] {
        assert_eq!(client.wait(job, LONG).await.unwrap().result, got);
    }
    worker.stop().await;

    cluster
        .muster("schedule create nightly --every 24h report")
        .await
        .assert_success();
    let export = cluster.muster("tenant export default -").await.assert_success().stdout;
    let lines = |sort| {
        export
            .lines()
            .filter(|line| line.starts_with(&format!("{{\"{sort}\"")))
            .count()
    };
    assert_eq!(["event_rule", "schedule", "job"].map(lines), [2, 1, 3]);
    assert!(!export.contains("card 4242"), "without the keyring: {export}");
    let audit = cluster.muster("audit list").await.assert_success();
    assert!(audit.stdout.contains("SetEventRule"), "{audit:?}");
}
