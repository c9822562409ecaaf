//! What the cluster gets to see of a program with a keyring, and what a worker makes of it.

use muster_client::{Client, Enqueue, JobError, Keyring, RawJob, Worker};
use muster_proto::v1;
use muster_proto::v1::attempt_report::Outcome;

use crate::fake::{Act, Cluster, Fake, leased, within};

const SECRET: &str = "card 4711";

/// The outcome that a worker reports of a job with this payload, whose handler fails with what it got.
async fn work(node: &mut Fake, client: &Client, payload: v1::Payload) -> v1::JobError {
    let handler = |payload: muster_client::RawPayload, _| async move {
        Err(JobError::permanent(String::from_utf8_lossy(&payload.data)))
    };
    let worker = Worker::builder(client).raw_handler("pay", handler).build().unwrap();
    let worker = tokio::spawn(worker.run_until(std::future::pending()));
    let mut session = node.worker().await;
    let job = v1::LeasedJob {
        payload: Some(payload),
        ..leased(1, "pay", "")
    };
    session.lease(job).await;
    let Some(Outcome::Failed(failed)) = session.report().await.outcome else {
        panic!("not failed")
    };
    worker.abort();
    failed.error.unwrap()
}

#[tokio::test]
async fn the_cluster_sees_nothing_and_a_worker_with_the_keyring_everything() {
    let dir = tempfile::tempdir().unwrap();
    let keys = dir.path().join("keys.json");
    Keyring::create(&keys).unwrap();
    let mut node = Fake::start(&Cluster::default(), |_| Act::Accept).await;
    let builder = Client::builder().addresses([node.address.clone()]);
    let without = builder.clone().connect_lazy().unwrap();
    let with = builder.keyring(Keyring::read(&keys).unwrap()).connect_lazy().unwrap();

    within(with.enqueue_raw(RawJob::new("pay", SECRET), Enqueue::new()))
        .await
        .unwrap();
    let payload = node.log.lock().unwrap().jobs[0].payload.clone().unwrap();
    assert!(
        payload.digest != 0 && !format!("{payload:?}").contains(SECRET),
        "{payload:?}"
    );

    let error = work(&mut node, &with, payload.clone()).await;
    assert!(error.message.starts_with("encrypted;key=1;"), "{error:?}");
    let error = work(&mut node, &without, payload).await;
    let expected = "the data is encrypted with key 1, but this client has no keyring";
    assert_eq!((&*error.class, &*error.message), ("Encrypted", expected));
    // Jobs from before there was a keyring.
    let plain = v1::Payload {
        data: SECRET.into(),
        ..v1::Payload::default()
    };
    assert_eq!(work(&mut node, &without, plain).await.message, SECRET);
}
