//! Tests a tenant purge whose calls have short deadlines.

use muster_client::{Client, Enqueue, RawJob};
use muster_tests::Cluster;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn purge_counts_finished_jobs_across_calls() {
    let cluster = Cluster::start().await;
    cluster.muster("tenant create shop").await.assert_success();
    let builder = Client::builder().addresses(cluster.addresses()).tenant("shop");
    let client = builder.connect().await.unwrap();
    let enqueues = (0..1_001).map(|_| client.enqueue_raw(RawJob::new("mail", "{}"), Enqueue::new()));
    let jobs = futures::future::try_join_all(enqueues).await.unwrap();
    client.cancel(jobs[0].id).await.unwrap();
    cluster.muster("tenant suspend shop").await.assert_success();
    // With this timeout, each call counts one page.
    let receipt = cluster
        .muster("tenant purge shop --yes --timeout 2s -o json")
        .await
        .json();
    let counts = ["live_jobs", "ended_jobs"].map(|count| receipt[count].as_u64());
    assert_eq!(counts, [1_000, 1].map(Some), "{receipt}");
}
