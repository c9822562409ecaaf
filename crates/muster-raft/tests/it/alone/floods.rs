//! Tests that a flooding tenant's calls are spread over small log entries.

#![allow(clippy::unwrap_used, reason = "test helpers")]

use muster_core::{Command, JobId, JobSpec, NodeId, Reply};
use muster_raft::HandOver;

use crate::common::{Cluster, eventually, job, soon};

const JOBS: u128 = 2_000;

async fn cluster() -> (Cluster, NodeId) {
    let mut cluster = Cluster::new(3);
    cluster.change = |options| options.flood_jobs = 8;
    cluster.start_all().await;
    let leader = cluster.leader().await;
    (cluster, leader)
}

/// Makes a second tenant active. It does not exist, but its call goes through the log like any other.
async fn call_as_quiet_tenant(cluster: &Cluster, node: NodeId) {
    let quiet = JobSpec {
        tenant: "quiet".into(),
        ..job(0)
    };
    let reply = cluster.raft(node).propose(Command::Enqueue(quiet.into()), soon()).await;
    assert!(matches!(reply, Ok(Reply::Refused(_))), "{reply:?}");
}

/// Enqueues jobs in one call through `node`, and checks that they are accepted once and in order. Returns the number of
/// log entries that contain them, and whether the call was retried.
async fn flood(cluster: &Cluster, node: NodeId, first: u128, all_or_nothing: bool) -> (usize, bool) {
    let ids: Vec<_> = (first..first + JOBS).map(JobId).collect();
    let jobs = ids.iter().map(|id| job(id.0)).collect();
    let command = Command::EnqueueMany { jobs, all_or_nothing };
    let reply = cluster.raft(node).propose(command, soon()).await;
    let Ok(Reply::EnqueuedMany(results)) = reply else {
        panic!("{reply:?}")
    };
    let was_retried = results[0].as_ref().unwrap().existed;
    let replied: Vec<_> = results.into_iter().map(|result| result.unwrap().job).collect();
    assert_eq!(replied, ids);
    let accepted = &cluster.nodes[&node].sink.accepted;
    let has_last = || accepted.lock().unwrap().last().and_then(|entry| entry.last()) == ids.last();
    eventually("the node has applied the last job", has_last).await;
    let entries = std::mem::take(&mut *accepted.lock().unwrap());
    let entries: Vec<_> = entries.into_iter().filter(|entry| entry[0] >= ids[0]).collect();
    assert_eq!(entries.concat(), ids);
    (entries.len(), was_retried)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_call_is_divided_only_if_another_tenant_is_active_and_it_is_not_atomic() {
    let (mut cluster, leader) = cluster().await;
    assert_eq!(flood(&cluster, leader, 10_000, false).await.0, 1);
    call_as_quiet_tenant(&cluster, leader).await;
    assert_eq!(flood(&cluster, leader, 20_000, true).await.0, 1);
    assert!(flood(&cluster, leader, 30_000, false).await.0 > 1);
    assert!(flood(&cluster, cluster.follower().await, 40_000, false).await.0 > 1);
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn quiet_call_overtakes_flood_on_same_node() {
    let (mut cluster, leader) = cluster().await;
    for (node, first) in [(leader, 10_000), (cluster.follower().await, 20_000)] {
        call_as_quiet_tenant(&cluster, node).await;
        let accepted = || {
            let entries = cluster.nodes[&leader].sink.accepted.lock().unwrap();
            entries.iter().flatten().filter(|job| job.0 >= first).count() as u128
        };
        let quiet = async {
            eventually("the first slice is applied", || accepted() > 0).await;
            call_as_quiet_tenant(&cluster, node).await;
            assert!((1..JOBS).contains(&accepted()), "node {node}");
        };
        tokio::join!(flood(&cluster, node, first, false), quiet);
    }
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn divided_call_survives_change_of_leader_in_order() {
    let (mut cluster, leader) = cluster().await;
    let follower = cluster.follower().await;
    call_as_quiet_tenant(&cluster, leader).await;
    let transfer = async {
        let has_begun = || !cluster.nodes[&follower].sink.accepted.lock().unwrap().is_empty();
        eventually("the first slice is applied", has_begun).await;
        let handed = cluster.raft(leader).hand_over(follower, soon()).await;
        assert_eq!(handed.unwrap(), HandOver::Done);
    };
    let ((_, was_retried), ()) = tokio::join!(flood(&cluster, leader, 10_000, false), transfer);
    assert!(was_retried);
    cluster.stop_all().await;
}
