//! Tests grouping and bulk redrives of dead jobs across leader changes.

#![allow(clippy::unwrap_used, reason = "test helpers")]

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use muster_client::{Client, Context, Enqueue, JobError, JobSearch, JobState, RawJob, RawPayload, Worker};
use muster_tests::{BackgroundWorker, Cluster, eventually};
use serde_json::Value;

const LONG: Duration = Duration::from_mins(1);

/// Starts a worker that fails every job permanently until `healed` is set. The error message contains the order number.
fn worker(client: &Client, healed: &Arc<AtomicBool>) -> BackgroundWorker {
    let healed = Arc::clone(healed);
    let handler = move |payload: RawPayload, _: Context| {
        let healed = healed.load(Ordering::Relaxed);
        async move {
            let order = String::from_utf8_lossy(&payload.data).into_owned();
            match &*order {
                _ if healed => Ok(payload.data),
                "{}" => Err(JobError::permanent("no order").with_class("Empty")),
                order => Err(JobError::permanent(format!("order {order} is unknown")).with_class("Unknown")),
            }
        }
    };
    let builder = Worker::builder(client).concurrency(32).raw_handler("bill", handler);
    BackgroundWorker::run(builder.build().unwrap())
}

async fn groups(cluster: &Cluster) -> Vec<Value> {
    let groups = cluster.muster("dead groups -o json").await.json();
    groups.as_array().unwrap().clone()
}

async fn succeeded(client: &Client) -> usize {
    let mut search = JobSearch::default();
    (search.states, search.page_size) = (vec![JobState::Succeeded], 1_000);
    client.search(&search).await.unwrap().jobs.len()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dead_jobs_are_grouped_and_redriven_once_across_failover() {
    const JOBS: usize = 300;
    let mut cluster = Cluster::start().await;
    let client = cluster.client().await;
    let healed = Arc::<AtomicBool>::default();
    let working = worker(&client, &healed);
    let jobs = (0..JOBS).map(|order| (RawJob::new("bill", Bytes::from(order.to_string())), Enqueue::new()));
    client.enqueue_all(jobs).await.unwrap();
    client
        .enqueue_all([(RawJob::new("bill", "{}"), Enqueue::new())])
        .await
        .unwrap();
    let found = eventually("all are dead", LONG, || async {
        let found = groups(&cluster).await;
        let jobs: Vec<_> = found.iter().map(|group| group["jobs"].as_u64()).collect();
        (jobs == [Some(JOBS as u64), Some(1)]).then_some(found)
    })
    .await;
    let (large, small) = (found[0]["group"].as_str().unwrap(), found[1]["group"].as_str().unwrap());
    assert_eq!(found[0]["common_message"], "order # is unknown");
    let listed = cluster
        .muster(&format!("dead list --group {small} -o json"))
        .await
        .json();
    assert_eq!(
        (listed[0]["error"]["class"].as_str(), listed.as_array().unwrap().len()),
        (Some("Empty"), 1)
    );

    let counted = cluster
        .muster(&format!("dead redrive --group {large} --dry-run -o json"))
        .await;
    assert_eq!(counted.json()["jobs"], JOBS);
    healed.store(true, Ordering::Relaxed);
    let started = cluster
        .muster(&format!("dead redrive --group {large} --rate 60/s --no-wait -o json"))
        .await
        .json();
    assert_eq!(started["state"], "under_way");
    // The new leader continues the redrive.
    let leader = cluster.leader().await;
    cluster.kill(leader);
    cluster.start_node(leader);
    eventually("the redrive is complete", LONG, || async {
        let redrives = cluster.muster("dead redrives -o json").await.json();
        (redrives[0]["state"] == "done").then(|| assert_eq!(redrives[0]["revived"], JOBS))
    })
    .await;
    let client = cluster.client().await;
    eventually("all have succeeded", LONG, || async {
        (succeeded(&client).await == JOBS).then_some(())
    })
    .await;
    let left = groups(&cluster).await;
    assert_eq!((left.len(), left[0]["group"].as_str()), (1, Some(small)));

    let id = listed[0]["id"].as_str().unwrap();
    let discarded = cluster
        .muster(&format!("dead discard --group {small} -o json"))
        .await
        .json();
    assert_eq!(discarded["jobs"], 1);
    assert!(groups(&cluster).await.is_empty() && client.get(id.parse().unwrap()).await.is_err());
    drop(working);
}
