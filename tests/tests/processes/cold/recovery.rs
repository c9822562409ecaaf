//! Tests that cold jobs survive crashes, snapshots, restores and corrupt files.

use std::time::Duration;

use muster_client::{Client, Enqueue, JobId, JobState, RawJob};
use muster_proto::v1;
use muster_proto::v1::job_service_client::JobServiceClient;
use muster_tests::{BackgroundWorker, Cluster, Ledger, damage, eventually};
use tonic::Code;
use tonic::transport::Endpoint;

use super::{EVICT_ALL, LONG, enqueue, scheduled, stop_and_check, wait_for_cold_jobs};

const JOBS: usize = 600;

/// Makes the jobs due, and asserts that all of them succeed and that no other job runs.
async fn run_all(cluster: &Cluster, ids: &[JobId]) {
    let (client, ledger) = (cluster.client().await, Ledger::default());
    assert_eq!(client.run_now(ids).await.unwrap().changed, ids.len() as u64);
    // The jobs are evicted again, except for the first one, so that the worker drains a cold lane.
    wait_for_cold_jobs(cluster, ids.len() - 1).await;
    let worker = BackgroundWorker::start(&client, "mail", 64, Duration::ZERO, &ledger);
    for id in ids {
        assert_eq!(client.wait(*id, LONG).await.unwrap().state, JobState::Succeeded);
    }
    worker.stop().await;
    assert_eq!(ledger.all().len(), ids.len());
    cluster.agree().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cold_jobs_survive_crash_of_all_nodes() {
    let mut cluster = Cluster::start_with(EVICT_ALL).await;
    let client = cluster.client().await;
    let mut ids = enqueue(&client, JOBS, |_| scheduled()).await;
    // The shutdown flushes this node's cold jobs, so it replays the cancellations against them after the crash.
    let follower = cluster.follower().await;
    stop_and_check(&mut cluster, follower, JOBS).await;
    cluster.start_node(follower);
    client.cancel_many(&ids.split_off(JOBS / 2), None).await.unwrap();
    ids.extend(enqueue(&client, 10, |_| scheduled()).await);
    wait_for_cold_jobs(&cluster, ids.len()).await;

    cluster.kill_all();
    cluster.start_all();
    wait_for_cold_jobs(&cluster, ids.len()).await;
    run_all(&cluster, &ids).await;
    stop_and_check(&mut cluster, follower, 0).await;
}

/// Adds a large entry to the log without leaving a live job.
async fn grow_log(client: &Client) {
    let payload: Vec<u8> = rand::random_iter().take(200_000).collect();
    let job = client.enqueue_raw(RawJob::new("filler", payload), Enqueue::new()).await;
    client.cancel(job.unwrap().id).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lagging_node_receives_cold_jobs_in_snapshot() {
    let mut cluster = Cluster::start_with(&format!("{EVICT_ALL}[raft]\nlog_keep_bytes = \"1MiB\"\n")).await;
    let (client, leader) = (cluster.client().await, cluster.leader().await);
    let lagging = cluster.follower().await;
    cluster.kill(lagging);
    // This node evicts nothing itself, so its cold jobs can only come from a snapshot.
    cluster.set_config(lagging, &cluster.config().replace("resident = \"0B\"\n", ""));
    let ids = enqueue(&client, JOBS, |_| scheduled()).await;
    wait_for_cold_jobs(&cluster, JOBS).await;
    // The first purge may still retain the entries that the node needs.
    eventually("the leader purges its log twice", LONG, || async {
        grow_log(&client).await;
        cluster.log(leader).matches("purged the log").nth(1).map(drop)
    })
    .await;

    cluster.start_node(lagging);
    wait_for_cold_jobs(&cluster, JOBS).await;
    assert_eq!(client.cancel_many(&ids[..100], None).await.unwrap().cancelled, 100);
    cluster.agree().await;
    stop_and_check(&mut cluster, lagging, JOBS - 100).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn point_in_time_restore_replays_changes_to_cold_jobs() {
    let dir = tempfile::tempdir().unwrap();
    let tables = format!(
        "{EVICT_ALL}[backup]\nurl = \"{}\"\nunsigned = true\ninterval = \"0s\"\narchive_interval = \"200ms\"\n",
        dir.path().display()
    );
    let mut old = Cluster::start_with(&tables).await;
    let client = old.client().await;
    let mut ids = enqueue(&client, JOBS, |_| scheduled()).await;
    wait_for_cold_jobs(&old, JOBS).await;
    old.muster("backup create").await.assert_success();
    client.cancel_many(&ids.split_off(JOBS / 2), None).await.unwrap();
    ids.extend(enqueue(&client, 10, |_| scheduled()).await);
    old.agree().await;
    let point = old.status(1).await.unwrap();
    // The restore must undo this cancellation.
    client.cancel_many(&ids, None).await.unwrap();
    eventually("the log is archived", LONG, || async {
        let archive = client.backup_status().await.ok()?.archive?;
        (archive.archived_index > point.applied_index).then_some(())
    })
    .await;
    let verify = format!("backup verify --config {}", old.config_file(1).display());
    old.muster(&verify).await.assert_success();

    let mut new = old.prepare_nested("new", &tables);
    let (config, index) = (new.config_file(1).display(), point.applied_index);
    let restore = format!("backup restore --all-nodes --config {config} --at {index} -o json");
    let restored = old.muster(&restore).await.json();
    assert_eq!(restored["state_hash"], format!("{:016x}", point.state_hash));
    old.kill_all();
    new.start_all();
    wait_for_cold_jobs(&new, ids.len()).await;
    run_all(&new, &ids).await;
}

/// Restarts a follower to flush its cold jobs and empty its cache, and then corrupts the table files of one column
/// family. Returns the node's id.
async fn corrupt_follower(cluster: &mut Cluster, family: &str) -> u64 {
    let node = cluster.follower().await;
    cluster.terminate(node).await;
    cluster.start_node(node);
    cluster.agree().await;
    let mut tables = damage::files(&damage::state(&cluster.data(node)), &["sst"]);
    // The properties of a table file include the name of its family.
    tables.retain(|table| String::from_utf8_lossy(&std::fs::read(table).unwrap()).contains(family));
    assert!(!tables.is_empty(), "{family} has no table files");
    for table in tables {
        damage::flip(&table);
    }
    node
}

async fn assert_stops_and_refills(cluster: &mut Cluster, node: u64) {
    let exit = cluster.exit(node).await;
    assert_eq!(exit.code, Some(5), "{}", exit.stderr);
    // A background compaction can read the corrupt block before the test's request does.
    assert!(exit.stderr.contains("stored data is corrupt"), "{}", exit.stderr);
    cluster.start_node(node);
    eventually("the node is refilled", LONG, || async {
        cluster.log(node)[exit.stderr.len()..]
            .contains("refill complete")
            .then_some(())
    })
    .await;
    cluster.agree().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn query_of_corrupt_cold_job_stops_node() {
    for family in ["cold_ordered", "cold_records"] {
        let mut cluster = Cluster::start_with(EVICT_ALL).await;
        let ids = enqueue(&cluster.client().await, JOBS, |_| scheduled()).await;
        wait_for_cold_jobs(&cluster, JOBS).await;
        let node = corrupt_follower(&mut cluster, family).await;

        // The client library would hide the error by trying another node.
        let mut jobs = JobServiceClient::new(Endpoint::new(cluster.address(node)).unwrap().connect_lazy());
        for id in &ids {
            let request = v1::GetJobRequest {
                id: id.to_string(),
                ..v1::GetJobRequest::default()
            };
            if let Err(status) = jobs.get_job(request).await {
                assert_ne!(status.code(), Code::NotFound, "{family}: {status}");
            }
        }
        assert_stops_and_refills(&mut cluster, node).await;
        wait_for_cold_jobs(&cluster, JOBS).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn change_to_corrupt_cold_job_stops_node() {
    let mut cluster = Cluster::start_with(EVICT_ALL).await;
    let client = cluster.client().await;
    let ids = enqueue(&client, JOBS, |_| scheduled()).await;
    wait_for_cold_jobs(&cluster, JOBS).await;
    let node = corrupt_follower(&mut cluster, "cold_ordered").await;

    assert_eq!(client.cancel_many(&ids, None).await.unwrap().cancelled, JOBS as u64);
    assert_stops_and_refills(&mut cluster, node).await;
}
