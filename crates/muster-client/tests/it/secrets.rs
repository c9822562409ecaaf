//! Tests for the data that the cluster receives from a client with a keyring, and for how a worker decrypts it.

use muster_client::{Client, Enqueue, JobError, Keyring, RawJob, Worker};
use muster_proto::v1;
use muster_proto::v1::attempt_report::Outcome;

use crate::fake::{Act, Cluster, Fake, leased, within};

const SECRET: &str = "card 4711";

/// Runs a job with this payload, and returns the error that the worker reports. The handler fails with the payload that
/// it received as its message.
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
async fn cluster_sees_ciphertext_and_worker_needs_keyring() {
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
    // A job that was enqueued without a keyring is not encrypted.
    let plain = v1::Payload {
        data: SECRET.into(),
        ..v1::Payload::default()
    };
    assert_eq!(work(&mut node, &without, plain).await.message, SECRET);
}
