//! Tests adding, removing and draining nodes under load.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "test helpers")]

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use muster_client::{Client, ClusterStatus, Enqueue, JobState, RawJob};
use muster_tests::{
    BackgroundWorker, Cluster, Ledger, RawWorker, Running, assert_same, eventually, states, wait_for_finished_jobs,
};
use tokio::task::JoinHandle;

const SECOND: Duration = Duration::from_secs(1);
const LONG: Duration = Duration::from_mins(1);

fn job(kind: &str) -> RawJob {
    RawJob::new(kind, &b"payload"[..])
}

async fn token_of(command: &Running) -> String {
    eventually("a token", LONG, || async {
        let output = command.stderr_so_far();
        let (_, rest) = output.split_once("MUSTER_JOIN=")?;
        rest.split_whitespace().next().map(str::to_owned)
    })
    .await
}

/// Producers that enqueue jobs until they are stopped.
struct Load {
    stopped: Arc<AtomicBool>,
    acknowledged: Arc<AtomicUsize>,
    callers: Vec<JoinHandle<Vec<String>>>,
}

impl Load {
    async fn start(cluster: &Cluster) -> Self {
        let stopped = Arc::new(AtomicBool::new(false));
        let acknowledged = Arc::new(AtomicUsize::new(0));
        let mut callers = Vec::new();
        for caller in 0..6 {
            // The producers connect to the original three nodes, two of which are removed later.
            let client = cluster.client_at(1 + caller % 3).await;
            let (stopped, acknowledged) = (stopped.clone(), acknowledged.clone());
            callers.push(tokio::spawn(async move {
                let mut ids = Vec::new();
                while !stopped.load(Ordering::Relaxed) {
                    // Three nodes are killed during the test, and the same job may be running on each of them, so raise
                    // the crash limit.
                    let enqueued = client.enqueue_raw(job("load"), Enqueue::new().max_crashes(100)).await;
                    ids.push(enqueued.expect("done within 30 s").id.to_string());
                    acknowledged.fetch_add(1, Ordering::Relaxed);
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
                ids
            }));
        }
        Self {
            stopped,
            acknowledged,
            callers,
        }
    }

    /// Waits until more than 50 further enqueues have been acknowledged, which shows that the cluster is available.
    async fn wait_for_progress(&self) {
        let before = self.acknowledged.load(Ordering::Relaxed);
        eventually("calls are acknowledged", LONG, || async {
            (self.acknowledged.load(Ordering::Relaxed) > before + 50).then_some(())
        })
        .await;
    }

    async fn stop(self) -> BTreeSet<String> {
        self.stopped.store(true, Ordering::Relaxed);
        let mut ids = BTreeSet::new();
        for caller in self.callers {
            ids.extend(caller.await.expect("all calls were done"));
        }
        ids
    }
}

/// Kills and restarts the leader as soon as it reports a membership change for `node`. A fast change may have completed
/// by then.
async fn kill_leader_during_change(cluster: &mut Cluster, node: u64) {
    let leader = eventually("the change", LONG, || async {
        for id in cluster.ids() {
            let Some(status) = cluster.status(id).await else {
                continue;
            };
            let mut changes = status.change.iter().chain(&status.last_change);
            if status.leader_id == Some(id) && changes.any(|change| change.node_id == node) {
                return Some(id);
            }
        }
        None
    })
    .await;
    cluster.kill(leader);
    cluster.start_node(leader);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn growing_to_five_nodes_and_shrinking_loses_no_jobs() {
    let mut cluster = Cluster::start().await;
    let client = cluster.client().await;
    let ledger = Ledger::default();
    let workers = [1, 2].map(|_| BackgroundWorker::start(&client, "load", 16, Duration::from_millis(5), &ledger));
    let load = Load::start(&cluster).await;
    load.wait_for_progress().await;

    for id in [4, 5] {
        cluster.prepare_node(id);
        let line = format!("cluster add {id} --api {} --peer {}", cluster.api(id), cluster.peer(id));
        let adding = cluster.begin(&line);
        let token = token_of(&adding).await;
        cluster.start_joining(id, &token);
        kill_leader_during_change(&mut cluster, id).await;
        adding.end().await.assert_success();
        load.wait_for_progress().await;
    }
    let five = cluster.status(cluster.leader().await).await.unwrap();
    assert_eq!(five.members.len(), 5);
    // Round 0 removes the leader. Round 1 removes a follower and kills the leader, so that a new leader completes the
    // removal.
    for round in 0..2 {
        let leader = cluster.leader().await;
        let node = if round == 0 {
            leader
        } else {
            *cluster.ids().iter().find(|id| **id < 4 && **id != leader).unwrap()
        };
        let removing = cluster.begin(&format!("cluster remove {node}"));
        if round == 1 {
            kill_leader_during_change(&mut cluster, node).await;
        }
        removing.end().await.assert_success();
        let exit = cluster.exit(node).await;
        assert_eq!(exit.code, Some(4), "{}", exit.stderr);
        cluster.forget(node);
        load.wait_for_progress().await;
    }

    let ids = load.stop().await;
    wait_for_finished_jobs(&client, ids.len()).await;
    let found = states(&client).await;
    assert_same(&found, &ids);
    assert!(found.iter().all(|(_, state)| *state == JobState::Succeeded));
    let runs = ledger.all();
    assert_eq!(runs.len(), ids.len(), "every job ran");
    for (id, runs) in &runs {
        let grow = runs.windows(2).all(|pair| pair[0].fence < pair[1].fence);
        assert!(grow, "{id}: fencing tokens increase: {runs:?}");
    }
    for worker in workers {
        worker.stop().await;
    }
    cluster.agree().await;
    let three = agreed_members(&cluster).await;
    assert_eq!(three.len(), 3);
}

/// Returns the member ids, after asserting that all nodes agree on them and that no membership change is in progress.
async fn agreed_members(cluster: &Cluster) -> Vec<u64> {
    let mut views = Vec::new();
    for id in cluster.ids() {
        let status = cluster.status(id).await.unwrap();
        assert!(!status.joint && status.change.is_none(), "{status:?}");
        assert!(
            status.members.iter().all(|member| member.role != "learner"),
            "{status:?}"
        );
        views.push(status.members.iter().map(|member| member.node_id).collect::<Vec<_>>());
    }
    views.dedup();
    assert_eq!(views.len(), 1, "{views:?}");
    assert_eq!(views[0], {
        let mut ids = cluster.ids();
        ids.sort_unstable();
        ids
    });
    views.remove(0)
}

async fn leaders_view(cluster: &Cluster) -> ClusterStatus {
    let leader = cluster.leader().await;
    cluster.status(leader).await.unwrap()
}

fn sessions(status: &ClusterStatus, node: u64) -> u32 {
    let member = status.members.iter().find(|member| member.node_id == node);
    member.map_or(0, |member| member.worker_sessions)
}

async fn enqueue_jobs(client: &Client, kind: &str, count: usize) -> BTreeSet<String> {
    let mut ids = BTreeSet::new();
    for _ in 0..count {
        ids.insert(
            client
                .enqueue_raw(job(kind), Enqueue::new())
                .await
                .unwrap()
                .id
                .to_string(),
        );
    }
    ids
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn drain_moves_leadership_and_workers_without_losing_attempts() {
    const JOBS: usize = 60;
    let mut cluster = Cluster::start().await;
    let client = cluster.client().await;
    let leader = cluster.leader().await;
    let ledger = Ledger::default();
    let ids = enqueue_jobs(&client, "slow", JOBS).await;
    // Connect the workers to the leader so that it has sessions.
    let at_leader = cluster.client_at(leader).await;
    let workers =
        [1, 2, 3].map(|_| BackgroundWorker::start(&at_leader, "slow", 4, Duration::from_millis(400), &ledger));
    let busy = eventually("a node with sessions and work", LONG, || async {
        let status = leaders_view(&cluster).await;
        let busy = status.members.iter().find(|member| member.worker_sessions > 0)?;
        (status.running >= 8).then_some(busy.node_id)
    })
    .await;

    let drained = cluster
        .muster(&format!("cluster drain {busy} --note \"new kernel\""))
        .await
        .assert_success();
    assert!(
        drained.stdout.contains(&format!("muster cluster undrain {busy}")),
        "{drained:?}"
    );
    let status = leaders_view(&cluster).await;
    assert_ne!(status.leader_id, Some(busy));
    assert_eq!(sessions(&status, busy), 0);
    let shown = cluster.muster("cluster status").await.assert_success();
    assert!(shown.stdout.contains("new kernel"), "{shown:?}");
    wait_for_finished_jobs(&client, JOBS).await;
    assert_same(&states(&client).await, &ids);
    for (id, runs) in ledger.all() {
        assert_eq!(runs.len(), 1, "{id} ran more than once: {runs:?}");
        assert_eq!(
            (runs[0].attempt, client.get(id.parse().unwrap()).await.unwrap().attempts),
            (1, 1)
        );
    }

    // The node remains drained after a restart: it accepts no workers and does not become the leader.
    cluster.terminate(busy).await;
    cluster.start_node(busy);
    cluster.agree().await;
    let rejected = RawWorker::try_open(&cluster.address(busy), "default", "slow", 2 * SECOND).await;
    let rejected = rejected.err().expect("a drained node takes no sessions");
    assert!(rejected.contains("drained"), "{rejected}");
    cluster
        .muster(&format!("cluster transfer-leader {busy}"))
        .await
        .assert_failure(&["CANNOT_LEAD", "drained"]);
    let leader = cluster.leader().await;
    cluster.kill(leader);
    let next = eventually("another leader", LONG, || async {
        let mut leaders = Vec::new();
        for id in cluster.ids().into_iter().filter(|id| *id != leader) {
            leaders.push(cluster.status(id).await?.leader_id?);
        }
        leaders.dedup();
        (leaders.len() == 1 && leaders[0] != leader).then_some(leaders[0])
    })
    .await;
    assert_ne!(next, busy, "a drained node leads only if no other node can");
    cluster.start_node(leader);
    cluster.agree().await;

    cluster
        .muster(&format!("cluster undrain {busy}"))
        .await
        .assert_success();
    cluster.agree().await;
    let worker = RawWorker::open(&cluster.address(busy), "default", "slow", 2 * SECOND).await;
    assert_eq!(worker.node, busy);
    cluster
        .muster(&format!("cluster transfer-leader {busy}"))
        .await
        .assert_success();
    for worker in workers {
        worker.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_removal_moves_its_workers_first() {
    const JOBS: usize = 40;
    let mut cluster = Cluster::start().await;
    let client = cluster.client().await;
    let node = cluster.follower().await;
    let ledger = Ledger::default();
    let at_node = cluster.client_at(node).await;
    let worker = BackgroundWorker::start(&at_node, "slow", 8, Duration::from_millis(400), &ledger);
    let busy = eventually("a node with a session", LONG, || async {
        let status = leaders_view(&cluster).await;
        Some(status.members.iter().find(|member| member.worker_sessions > 0)?.node_id)
    })
    .await;
    let ids = enqueue_jobs(&client, "slow", JOBS).await;
    eventually("started jobs", LONG, || async {
        (ledger.all().len() >= 4).then_some(())
    })
    .await;
    cluster.muster(&format!("cluster remove {busy}")).await.assert_success();
    assert_eq!(cluster.exit(busy).await.code, Some(4));
    cluster.forget(busy);
    wait_for_finished_jobs(&client, JOBS).await;
    assert_same(&states(&client).await, &ids);
    for (id, runs) in ledger.all() {
        assert_eq!(runs.len(), 1, "{id} ran more than once: {runs:?}");
    }
    worker.stop().await;
    cluster.agree().await;
}
