//! Tests durable functions that run in the Rust worker.

#![allow(clippy::unwrap_used, reason = "test helpers")]

use std::time::Duration;

use muster_client::{Client, Context, Event, Job, JobError, JobState, Keyring, Signal, WaitFor, Worker};
use muster_tests::{BackgroundWorker, Cluster, eventually};
use serde::{Deserialize, Serialize};

const LONG: Duration = Duration::from_mins(3);

#[derive(Serialize, Deserialize)]
struct Parent(u32);

impl Job for Parent {
    const KIND: &'static str = "parent";
    type Output = u32;
}

#[derive(Serialize, Deserialize)]
struct Double(u32);

impl Job for Double {
    const KIND: &'static str = "double";
    type Output = u32;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn thousand_parents_and_their_children_share_one_slot() {
    const PARENTS: u32 = 1_000;
    let cluster = Cluster::start().await;
    let client = cluster.client().await;
    let parents = client.enqueue_many((0..PARENTS).map(Parent)).await.unwrap();
    let worker = Worker::builder(&client)
        .concurrency(1)
        .handler(|job: Parent, context: Context| async move { context.call("double", Double(job.0)).await })
        .handler(|job: Double, _: Context| async move { Ok::<_, JobError>(2 * job.0) });
    let worker = BackgroundWorker::run(worker.build().unwrap());
    for (number, parent) in (0..PARENTS).zip(parents) {
        assert_eq!(parent.unwrap().wait(LONG).await.unwrap(), 2 * number);
    }
    let stats = worker.stop().await;
    assert_eq!((stats.succeeded, stats.failed), (2 * u64::from(PARENTS), 0));
    assert!(stats.suspended + stats.snoozed >= u64::from(PARENTS), "{stats:?}");
}

#[derive(Serialize, Deserialize)]
struct Order;

impl Job for Order {
    const KIND: &'static str = "order";
    type Output = Vec<String>;
}

#[derive(Serialize, Deserialize)]
struct Charge(String);

impl Job for Charge {
    const KIND: &'static str = "charge";
    type Output = String;
}

async fn order(_: Order, context: Context) -> Result<Vec<String>, JobError> {
    let shipped = context.expect("shipped", WaitFor::new("order.shipped", "7")).await?;
    let card: String = context.receive("card", None).await?.unwrap().json()?;
    let receipt = context.call("charge", Charge(card)).await?;
    let declined = context.call("tip", Charge(String::new())).await.unwrap_err();
    let offline = async || Err::<(), _>(JobError::retry("secret printer"));
    let unprinted = context.step_recording_errors("print", offline).await.unwrap_err();
    context.sleep_for("pause", Duration::from_millis(50)).await?;
    let address: String = shipped.result().await?.unwrap().json()?;
    let message = |error: &JobError| error.step_failure().unwrap().message.clone();
    Ok(vec![receipt, message(&declined), message(&unprinted), address])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn encrypted_function_receives_signal_event_and_child_outcomes() {
    let cluster = Cluster::start().await;
    let keys = cluster.path().join("keyring");
    Keyring::create(&keys).unwrap();
    let builder = Client::builder().addresses(cluster.addresses());
    let client = builder.keyring(Keyring::read(&keys).unwrap()).connect().await.unwrap();
    let worker = Worker::builder(&client)
        .handler(order)
        .handler(|Charge(card): Charge, _: Context| async move {
            if card.is_empty() {
                return Err(JobError::permanent("secret refusal"));
            }
            Ok(format!("charged {card}"))
        });
    let worker = BackgroundWorker::run(worker.build().unwrap());

    let job = client.enqueue(Order).await.unwrap();
    eventually("the job is suspended", LONG, || async {
        job.get().await.ok().filter(|job| job.state == JobState::Blocked)
    })
    .await;
    let card = Signal::new("card").json(&"secret card").unwrap();
    client.signal(job.id(), card).await.unwrap();

    // The job cannot finish before the event, so a client without the keyring sees everything that it has stored.
    let outsider = cluster.client().await;
    let timeline = eventually("the handler has reached its timer", LONG, || async {
        let timeline = outsider.get_details(job.id()).await.ok()?.timeline;
        timeline.iter().any(|step| step.name == "pause").then_some(timeline)
    })
    .await;
    let encrypted = timeline.iter().filter(|step| step.result_key().is_some());
    let encrypted: Vec<&str> = encrypted.map(|step| step.name.as_str()).collect();
    assert_eq!(encrypted, ["card", "charge"]);
    assert!(!format!("{timeline:?}").contains("secret"), "{timeline:?}");

    let shipped = Event::new("order.shipped").key("7").json(&"secret street").unwrap();
    client.publish(shipped).await.unwrap();
    let expected = [
        "charged secret card",
        "secret refusal",
        "secret printer",
        "secret street",
    ];
    assert_eq!(job.wait(LONG).await.unwrap(), expected);
    assert_eq!(worker.stop().await.panicked, 0);
}
