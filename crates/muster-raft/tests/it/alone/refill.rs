//! Tests that nodes recover safely from data loss.

#![allow(clippy::unwrap_used, clippy::expect_used)]

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use crate::common::{Cluster, Node, enqueue, eventually, has, header, soon, start_store};
use muster_core::NodeId;
use muster_proto::peer as wire;
use muster_raft::{Error, MemberConfig, wait_for_leader};
use muster_store::{DamagedStore, Store, StoreOptions};
use tonic::{Code, Request, Status};

/// Corrupts a data directory so that its log cannot be opened.
fn damage(dir: &Path) {
    std::fs::write(dir.join("log/CURRENT"), "nonsense").unwrap();
    let found = Store::open(StoreOptions::new(dir)).unwrap_err();
    assert!(found.is_damage(), "{found}");
}

/// Moves a node's corrupt data aside without waiting for a leader, and returns the empty store that is to be repaired
/// from the peers.
fn empty(dir: &Path) -> Store {
    let store = DamagedStore::open(StoreOptions::new(dir)).unwrap().empty().unwrap();
    assert!(store.refilling());
    store
}

/// Starts a corrupt node as the server does: waits for a leader, and then starts the repair from the peers.
async fn refill(cluster: &mut Cluster, id: NodeId) -> Node {
    let dir = cluster.data_dir(id);
    let held = DamagedStore::open(StoreOptions::new(&dir)).unwrap();
    let options = cluster.options(id);
    wait_for_leader(&options, held.identity().cluster, held.members(), "a test")
        .await
        .unwrap();
    start_store(options, cluster.listener(id), held.empty().unwrap())
        .await
        .unwrap()
}

async fn complete(node: &Node) {
    eventually("the refill is complete", || !node.store.refilling()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn corrupt_follower_and_corrupt_leader_are_refilled() {
    let mut cluster = Cluster::started(3).await;
    let mut next = 1;
    for corrupts_leader in [false, true] {
        let leader = cluster.leader().await;
        let victim = if corrupts_leader {
            leader
        } else {
            cluster.follower().await
        };
        for id in next..next + 20 {
            enqueue(cluster.raft(leader), id).await.unwrap();
        }
        next += 20;
        cluster.stop(victim).await;
        damage(&cluster.data_dir(victim));
        // Commit another job while the node is down.
        let leader = cluster.leader().await;
        enqueue(cluster.raft(leader), next).await.unwrap();
        next += 1;
        let node = refill(&mut cluster, victim).await;
        cluster.nodes.insert(victim, node);
        complete(&cluster.nodes[&victim]).await;
        let raft = cluster.raft(victim);
        raft.linearize(soon()).await.unwrap();
        assert!(raft.read(|core| (1..next).all(|id| has(core, id))));
        let aside = cluster.data_dir(victim).join("damaged");
        eventually("the corrupt data is removed", || !aside.exists()).await;
        // The node is a full voter again: with another node stopped, it is needed for a majority.
        let leader = cluster.leader().await;
        let third = *cluster
            .nodes
            .keys()
            .find(|id| ![leader, victim].contains(id))
            .unwrap_or(&victim);
        cluster.stop(third).await;
        let leader = cluster.leader().await;
        enqueue(cluster.raft(leader), next).await.unwrap();
        next += 1;
        cluster.start_one(third).await.unwrap();
    }
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn corrupt_node_with_outdated_configuration_finds_members() {
    let mut cluster = Cluster::started(3).await;
    cluster.leader().await;
    let dir = cluster.data_dir(3);
    let noted = dir.join("members.json");
    eventually("the members are noted", || noted.exists()).await;
    cluster.stop(3).await;
    damage(&dir);
    let held = DamagedStore::open(StoreOptions::new(&dir)).unwrap();
    let id = held.identity().cluster;
    // All other nodes in its configuration are gone. Unused ports stand in for them.
    let mut options = cluster.options(3);
    options.members.retain(|member| member.id == 3);
    for gone in [8, 9] {
        let address = format!("127.0.0.1:{gone}");
        options.members.push(MemberConfig {
            id: gone,
            peer: address.clone(),
            api: address,
        });
    }
    let waiting = wait_for_leader(&options, id, BTreeMap::new(), "a test");
    let waited = tokio::time::timeout(Duration::from_secs(2), waiting).await;
    assert!(
        waited.is_err(),
        "the configuration alone must not reveal a leader: {waited:?}"
    );
    let found = wait_for_leader(&options, id, held.members(), "a test").await.unwrap();
    assert_eq!(found, cluster.leader().await);
    let node = start_store(options, cluster.listener(3), held.empty().unwrap())
        .await
        .unwrap();
    cluster.nodes.insert(3, node);
    complete(&cluster.nodes[&3]).await;
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn corrupt_node_that_knows_only_a_follower_is_refilled() {
    let mut cluster = Cluster::started(3).await;
    let victim = cluster.follower().await;
    let dir = cluster.data_dir(victim);
    eventually("the members are saved", || dir.join("members.json").exists()).await;
    cluster.stop(victim).await;
    damage(&dir);
    // A new node does not have this file until it has received a membership.
    std::fs::remove_file(dir.join("members.json")).unwrap();
    let leader = cluster.leader().await;
    let mut options = cluster.options(victim);
    options.members.retain(|member| member.id != leader);

    let held = DamagedStore::open(StoreOptions::new(&dir)).unwrap();
    let waiting = wait_for_leader(&options, held.identity().cluster, held.members(), "a test");
    let found = tokio::time::timeout(Duration::from_secs(20), waiting).await;
    assert_eq!(found.expect("the leader is found").unwrap(), cluster.leader().await);
    let node = start_store(options, cluster.listener(victim), held.empty().unwrap()).await;
    cluster.nodes.insert(victim, node.unwrap());
    complete(&cluster.nodes[&victim]).await;
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refill_after_purge_uses_snapshot() {
    let mut cluster = Cluster::started(3).await;
    let leader = cluster.leader().await;
    for id in 1..=50 {
        enqueue(cluster.raft(leader), id).await.unwrap();
    }
    for node in cluster.nodes.values() {
        let raft = node.raft.clone();
        eventually("all applied", || raft.read(|core| has(core, 50))).await;
        raft.snapshot().await.unwrap();
        let applied = *raft.applied().borrow();
        eventually("a snapshot", || raft.status().snapshot_index >= applied).await;
        raft.purge_log(applied).await.unwrap();
        eventually("a purge", || raft.status().purged_index >= applied).await;
    }
    let victim = cluster.follower().await;
    cluster.stop(victim).await;
    damage(&cluster.data_dir(victim));
    let node = refill(&mut cluster, victim).await;
    cluster.nodes.insert(victim, node);
    complete(&cluster.nodes[&victim]).await;
    let raft = cluster.raft(victim);
    raft.linearize(soon()).await.unwrap();
    assert!(raft.read(|core| (1..=50).all(|id| has(core, id))));
    assert!(raft.status().purged_index > 0);
    cluster.stop_all().await;
}

/// Sends a vote, a pre-vote and a leadership transfer request to a node that is being repaired from its peers, and
/// returns the errors.
async fn send_election_requests(cluster: &Cluster, to: NodeId, id: u128) -> Vec<Status> {
    let mut client = cluster.peer_client(to).await;
    let header = Some(header(id, 1, to));
    let vote = Some(wire::Vote {
        term: 1_000,
        node: 1,
        committed: false,
    });
    let last_log = Some(wire::LogId {
        term: 1_000,
        node: 1,
        index: 1_000,
    });
    let request = wire::VoteRequest {
        header,
        vote,
        last_log,
        leadership_transfer: true,
    };
    let transfer = wire::TransferLeaderRequest {
        header,
        from_leader: vote,
        to_node: to,
        last_log,
    };
    vec![
        client.vote(Request::new(request)).await.unwrap_err(),
        client.pre_vote(Request::new(request)).await.unwrap_err(),
        client.transfer_leader(Request::new(transfer)).await.unwrap_err(),
    ]
}

/// An acknowledged entry was stored on two of three nodes, one of which then becomes corrupt. The corrupt node must not
/// help to elect the third node, which lacks the entry.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn corrupt_node_does_not_elect_leader_that_lacks_acknowledged_entry() {
    let mut cluster = Cluster::started(3).await;
    let behind = cluster.follower().await;
    cluster.stop(behind).await;
    let leader = cluster.leader().await;
    let damaged = *cluster.nodes.keys().find(|id| **id != leader).unwrap();
    enqueue(cluster.raft(leader), 7).await.unwrap();
    let id = cluster.raft(leader).status().cluster;
    cluster.stop(damaged).await;
    cluster.stop(leader).await;
    damage(&cluster.data_dir(damaged));

    // The two nodes that lack the entry form a majority, but must not elect a leader.
    let (options, listener) = (cluster.options(damaged), cluster.listener(damaged));
    let node = start_store(options, listener, empty(&cluster.data_dir(damaged)))
        .await
        .unwrap();
    cluster.nodes.insert(damaged, node);
    cluster.start_one(behind).await.unwrap();
    let raft = cluster.raft(behind).clone();
    let term = raft.status().term;
    for status in send_election_requests(&cluster, damaged, id).await {
        assert_eq!(status.code(), Code::FailedPrecondition);
        assert!(status.message().contains("does not vote"), "{}", status.message());
    }
    // Wait long enough for several elections.
    let mut role = raft.role();
    let elected = tokio::time::timeout(Duration::from_secs(3), role.wait_for(|role| role.is_leader())).await;
    assert!(elected.is_err(), "elected without a majority of intact nodes");
    assert_eq!(raft.status().term, term, "pre-votes must also be rejected");
    assert!(cluster.nodes[&damaged].store.refilling());

    cluster.start_one(leader).await.unwrap();
    assert_eq!(cluster.leader().await, leader, "only it has the entry");
    complete(&cluster.nodes[&damaged]).await;
    for node in cluster.nodes.values() {
        node.raft.linearize(soon()).await.unwrap();
        assert!(node.raft.read(|core| has(core, 7)));
    }
    cluster.stop_all().await;
}

/// With two of three nodes corrupt, the intact node cannot become the leader, so the corrupt nodes wait without
/// discarding any data.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn corrupt_majority_waits_and_keeps_its_data() {
    let mut cluster = Cluster::started(3).await;
    let leader = cluster.leader().await;
    enqueue(cluster.raft(leader), 1).await.unwrap();
    let id = cluster.raft(1).status().cluster;
    cluster.stop_all().await;
    for victim in [2, 3] {
        damage(&cluster.data_dir(victim));
    }
    cluster.start_one(1).await.unwrap();
    let (second, third) = (cluster.options(2), cluster.options(3));
    let waiting = async {
        tokio::select! {
            found = wait_for_leader(&second, id, BTreeMap::new(), "a test") => found,
            found = wait_for_leader(&third, id, BTreeMap::new(), "a test") => found,
        }
    };
    let waited = tokio::time::timeout(Duration::from_secs(3), waiting).await;
    assert!(waited.is_err(), "no node can become the leader: {waited:?}");
    for victim in [2, 3] {
        assert!(cluster.data_dir(victim).join("log/CURRENT").exists());
        assert!(!cluster.data_dir(victim).join("damaged").exists());
    }
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn interrupted_refill_resumes_and_single_node_cannot_be_refilled() {
    let mut cluster = Cluster::started(3).await;
    let leader = cluster.leader().await;
    for id in 1..=30 {
        enqueue(cluster.raft(leader), id).await.unwrap();
    }
    let victim = cluster.follower().await;
    cluster.stop(victim).await;
    damage(&cluster.data_dir(victim));
    // Simulate a crash just after the corrupt data was moved aside.
    empty(&cluster.data_dir(victim)).close().unwrap();
    cluster.start_one(victim).await.unwrap();
    complete(&cluster.nodes[&victim]).await;
    cluster.raft(victim).linearize(soon()).await.unwrap();
    assert!(cluster.raft(victim).read(|core| (1..=30).all(|id| has(core, id))));
    cluster.stop_all().await;

    let alone = Cluster::new(1);
    let refused = wait_for_leader(&alone.options(1), 7, BTreeMap::new(), "its log is gone").await;
    assert!(
        matches!(refused, Err(Error::NoRefillSource { node: 1, .. })),
        "{refused:?}"
    );
}

fn copy(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let place = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy(&entry.path(), &place);
        } else {
            std::fs::copy(entry.path(), place).unwrap();
        }
    }
}

/// A data directory that was replaced by an older copy does not show that it is outdated, so only the peers can detect
/// the rollback.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn older_copy_of_data_directory_is_rejected() {
    let mut cluster = Cluster::started(3).await;
    let leader = cluster.leader().await;
    enqueue(cluster.raft(leader), 1).await.unwrap();
    for victim in [cluster.follower().await, leader] {
        cluster.stop(victim).await;
        let (dir, older) = (cluster.data_dir(victim), cluster.data_dir(victim + 100));
        copy(&dir, &older);
        cluster.start_one(victim).await.unwrap();
        let leader = cluster.leader().await;
        enqueue(cluster.raft(leader), u128::from(victim) + 10).await.unwrap();
        cluster.raft(victim).linearize(soon()).await.unwrap();
        // A read on the victim proves that it has the entry, but not that the leader received its acknowledgement.
        // Without the acknowledgement, the cluster never relied on the victim's copy, and the older directory would
        // correctly be accepted.
        eventually("the leader knows what the victim has", || {
            let status = cluster.raft(leader).status();
            let matched = status.matched.iter().find(|(node, _)| *node == victim);
            matched.is_some_and(|(_, index)| *index == status.last_log_index)
        })
        .await;
        cluster.stop(victim).await;
        let leader = cluster.leader().await;
        enqueue(cluster.raft(leader), u128::from(victim) + 20).await.unwrap();

        let newer = cluster.data_dir(victim + 200);
        std::fs::rename(&dir, &newer).unwrap();
        std::fs::rename(&older, &dir).unwrap();
        let known: Vec<_> = cluster.nodes.values().map(|node| node.raft.status()).collect();
        let refused = cluster.start_one(victim).await;
        assert!(
            matches!(&refused, Err(Error::RolledBack { node, .. }) if *node == victim),
            "{victim}: {refused:?}, {known:?}"
        );
        std::fs::remove_dir_all(&dir).unwrap();
        std::fs::rename(&newer, &dir).unwrap();
        cluster.start_one(victim).await.unwrap();
        cluster.raft(victim).linearize(soon()).await.unwrap();
    }
    cluster.stop_all().await;
}
