//! Tests of proposals, elections, restarts and reads with three nodes on loopback.

#![allow(clippy::unwrap_used, clippy::expect_used)]

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::common::{Cluster, TIMEOUT, enqueue, enqueue_command, eventually, has, job, soon};
use muster_core::{Command, LEVEL_MAX, Reply, SessionId};
use muster_raft::{Error, ProposeError, Role};
use muster_store::{Store, StoreOptions};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tokio::time::Instant;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_node_accepts_and_applies_commands() {
    let mut cluster = Cluster::started(3).await;
    cluster.leader().await;
    for id in 1..=3 {
        enqueue(cluster.raft(id), u128::from(id)).await.unwrap();
    }
    for (id, node) in &cluster.nodes {
        eventually(&format!("all jobs on node {id}"), || {
            node.raft.read(|core| (1..=3).all(|job| has(core, job)))
        })
        .await;
        assert_eq!(node.raft.members().len(), 3);
    }
    let ids: Vec<_> = cluster
        .nodes
        .values()
        .map(|node| node.raft.read(|core| core.meta().cluster))
        .collect();
    assert!(ids[0] != 0 && ids.iter().all(|id| *id == ids[0]), "{ids:?}");
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_commands_share_entries_and_each_gets_its_reply() {
    let mut cluster = Cluster::started(3).await;
    let leader = cluster.leader().await;
    let before = cluster.raft(leader).status().last_log_index;
    for (start, node) in [(0, leader), (10_000, cluster.follower().await)] {
        let commands = (start..start + 2_000).map(enqueue_command).collect();
        let replies = cluster.raft(node).propose_many(commands, soon()).await.unwrap();
        for (id, reply) in (start..).zip(&replies) {
            assert!(
                matches!(reply, Reply::Enqueued(enqueued) if enqueued.job.0 == id),
                "{reply:?} for {id}"
            );
        }
        assert_eq!(replies.len(), 2_000);
    }
    let entries = cluster.raft(leader).status().last_log_index - before;
    assert!(entries < 100, "{entries} entries for 4,000 commands");
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn duplicate_command_takes_effect_once() {
    let mut cluster = Cluster::started(3).await;
    let node = cluster.raft(cluster.follower().await).clone();
    enqueue(&node, 5).await.unwrap();
    let again = node.propose(enqueue_command(5), soon()).await.unwrap();
    assert!(
        matches!(again, Reply::Enqueued(enqueued) if enqueued.existed),
        "{again:?}"
    );
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_failover_loses_no_acknowledged_write() {
    let mut cluster = Cluster::started(3).await;
    let leader = cluster.leader().await;
    let stop = Arc::new(AtomicBool::new(false));
    // Run a writer on each of the two surviving nodes, and record the acknowledged jobs.
    let writers: Vec<_> = cluster
        .nodes
        .iter()
        .filter(|(id, _)| **id != leader)
        .map(|(id, node)| {
            let (raft, stop, start) = (node.raft.clone(), stop.clone(), u128::from(*id) << 64);
            tokio::spawn(async move {
                let (mut acknowledged, mut gap, mut last) = (Vec::new(), Duration::ZERO, Instant::now());
                for id in start.. {
                    if stop.load(Ordering::Relaxed) {
                        break;
                    }
                    enqueue(&raft, id).await.unwrap();
                    acknowledged.push(id);
                    gap = gap.max(last.elapsed());
                    last = Instant::now();
                }
                (acknowledged, gap)
            })
        })
        .collect();
    let applied = cluster.raft(leader).applied();
    eventually("some load", || *applied.borrow() > 50).await;
    cluster.stop(leader).await;
    let next = cluster.leader().await;
    assert_ne!(next, leader);
    let applied = cluster.raft(next).applied();
    let reached = *applied.borrow();
    eventually("load under the next leader", || *applied.borrow() > reached + 50).await;
    stop.store(true, Ordering::Relaxed);
    for writer in writers {
        let (acknowledged, gap) = writer.await.unwrap();
        println!("{} acknowledged, longest gap {gap:?}", acknowledged.len());
        assert!(gap < Duration::from_secs(3), "writes stalled for {gap:?}");
        for node in cluster.nodes.values() {
            node.raft.linearize(soon()).await.unwrap();
            let lost = node
                .raft
                .read(|core| acknowledged.iter().filter(|id| !has(core, **id)).count());
            assert_eq!(lost, 0);
        }
    }
    cluster.start_one(leader).await.unwrap();
    cluster.raft(leader).linearize(soon()).await.unwrap();
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restart_recovers_from_checkpoint_and_log() {
    let mut cluster = Cluster::started(3).await;
    let leader = cluster.leader().await;
    for id in 0..20 {
        enqueue(cluster.raft(leader), id).await.unwrap();
    }
    let stats = cluster.raft(leader).checkpoint().await.unwrap();
    assert!(stats.applied > 0 && stats.written.put > 0, "{stats:?}");
    for id in 20..40 {
        enqueue(cluster.raft(leader), id).await.unwrap();
    }
    let before = cluster.raft(leader).read(|core| core.meta().clone());
    cluster.stop_all().await;
    cluster.start_all().await;
    for node in cluster.nodes.values() {
        node.raft.linearize(soon()).await.unwrap();
        let (all, meta) = node
            .raft
            .read(|core| ((0..40).all(|id| has(core, id)), core.meta().clone()));
        assert!(all);
        assert_eq!(meta.cluster, before.cluster);
        assert!(meta.now >= before.now && meta.applied >= before.applied);
    }
    enqueue(cluster.raft(1), 40).await.unwrap();
    cluster.stop_all().await;
}

/// Checks that a restarted leader is elected again. A leader that resumed its old term would serve reads before it
/// knows the commit index.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restarted_leader_is_elected_in_new_term() {
    let mut cluster = Cluster::started(1).await;
    let mut terms = Vec::new();
    for _ in 0..2 {
        cluster.leader().await;
        let Role::Leader { term, .. } = *cluster.raft(1).role().borrow() else {
            panic!("the only node leads");
        };
        terms.push(term);
        cluster.stop(1).await;
        cluster.start_one(1).await.unwrap();
    }
    assert!(terms[1] > terms[0], "{terms:?}");
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn linearizable_read_on_any_node_sees_acknowledged_writes() {
    let mut cluster = Cluster::started(3).await;
    cluster.leader().await;
    for round in 0..30_u64 {
        let (writer, reader) = (round % 3 + 1, (round + 1) % 3 + 1);
        enqueue(cluster.raft(writer), u128::from(round)).await.unwrap();
        cluster.raft(reader).linearize(soon()).await.unwrap();
        assert!(
            cluster.raft(reader).read(|core| has(core, u128::from(round))),
            "round {round}"
        );
    }
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_and_reads_fail_without_majority() {
    let mut cluster = Cluster::started(3).await;
    cluster.leader().await;
    enqueue(cluster.raft(1), 1).await.unwrap();
    cluster.stop(2).await;
    cluster.stop(3).await;
    let deadline = || Instant::now() + Duration::from_millis(1_500);
    let done = cluster.raft(1).propose(enqueue_command(2), deadline()).await;
    assert!(
        matches!(done, Err(ProposeError::NotDone { .. } | ProposeError::Unknown { .. })),
        "{done:?}"
    );
    assert!(cluster.raft(1).linearize(deadline()).await.is_err());
    cluster.start_one(2).await.unwrap();
    enqueue(cluster.raft(1), 3).await.unwrap();
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_transfers_leadership_on_request() {
    let mut cluster = Cluster::started(3).await;
    let (leader, next) = (cluster.leader().await, cluster.follower().await);
    enqueue(cluster.raft(leader), 1).await.unwrap();
    eventually("a response from the successor", || {
        cluster.raft(leader).status().answered.get(&next) == Some(&true)
    })
    .await;
    let handed = cluster
        .raft(leader)
        .hand_over(next, Instant::now() + Duration::from_secs(10))
        .await
        .unwrap();
    assert_eq!(handed, muster_raft::HandOver::Done);
    let role = cluster.raft(next).role();
    eventually("the new leader", || matches!(*role.borrow(), Role::Leader { .. })).await;
    enqueue(cluster.raft(leader), 2).await.unwrap();
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sessions_are_renewed_only_by_a_leader_with_a_majority() {
    let mut cluster = Cluster::started(3).await;
    let (leader, follower) = (cluster.leader().await, cluster.follower().await);
    // Wait until the follower knows the leader. The leader may learn of its election first, and a follower without a
    // leader cannot renew sessions.
    cluster.raft(follower).linearize(soon()).await.unwrap();
    for node in [leader, follower] {
        cluster.raft(node).vouch(vec![SessionId(u128::MAX - 5)]).await.unwrap();
    }
    let renewals = cluster.nodes[&leader].sink.vouched.lock().unwrap().clone();
    assert_eq!(
        renewals,
        [leader, follower].map(|node| (node, vec![SessionId(u128::MAX - 5)]))
    );
    for node in (1..=3).filter(|node| *node != leader) {
        cluster.stop(node).await;
    }
    let isolated = cluster.raft(leader);
    eventually("the leader notices the loss", || isolated.live_leader().is_none()).await;
    assert!(isolated.vouch(vec![SessionId(1)]).await.is_err());
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_that_missed_purged_entries_receives_snapshot() {
    let mut cluster = Cluster::started(3).await;
    let (leader, behind) = (cluster.leader().await, cluster.follower().await);
    cluster.stop(behind).await;
    for id in 0..50 {
        enqueue(cluster.raft(leader), id).await.unwrap();
    }
    let raft = cluster.raft(leader).clone();
    raft.snapshot().await.unwrap();
    eventually("the snapshot", || raft.status().snapshot_index >= 50).await;
    let covered = raft.status().snapshot_index;
    raft.purge_log(covered).await.unwrap();
    eventually("the purge", || raft.status().purged_index == covered).await;
    for id in 50..60 {
        enqueue(&raft, id).await.unwrap();
    }
    cluster.start_one(behind).await.unwrap();
    cluster.raft(behind).linearize(soon()).await.unwrap();
    assert!(cluster.raft(behind).read(|core| (0..60).all(|id| has(core, id))));
    assert_eq!(*cluster.nodes[&behind].sink.restored.lock().unwrap(), 1);
    drop(raft);
    cluster.stop(behind).await;
    cluster.start_one(behind).await.unwrap();
    cluster.raft(behind).linearize(soon()).await.unwrap();
    assert!(cluster.raft(behind).read(|core| (0..60).all(|id| has(core, id))));
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn snapshot_with_unsupported_feature_level_is_not_installed() {
    let mut cluster = Cluster::new(3);
    cluster.change = |options| options.level_max = 1;
    cluster.start_all().await;
    let first = cluster.leader().await;
    // After this write, the cluster is no longer new, so it keeps its feature level.
    enqueue(cluster.raft(first), 50).await.unwrap();
    let behind = cluster.follower().await;
    cluster.stop_all().await;
    cluster.change = |_| ();
    for id in (1..=3).filter(|id| *id != behind) {
        cluster.start_one(id).await.unwrap();
    }
    let raft = cluster.raft(cluster.leader().await).clone();
    let level = LEVEL_MAX;
    let raised = raft.propose(Command::SetLevel { level }, soon()).await.unwrap();
    assert_eq!(raised, Reply::Done);
    for id in 0..50 {
        enqueue(&raft, id).await.unwrap();
    }
    raft.snapshot().await.unwrap();
    eventually("the snapshot", || raft.status().snapshot_index >= 50).await;
    let covered = raft.status().snapshot_index;
    raft.purge_log(covered).await.unwrap();
    eventually("the purge", || raft.status().purged_index == covered).await;

    cluster.change = |options| options.level_max = 1;
    cluster.start_one(behind).await.unwrap();
    let refused = tokio::time::timeout(TIMEOUT, cluster.raft(behind).fatal()).await;
    let refused = refused.expect("the older version stops");
    assert!(
        matches!(
            refused,
            Error::LevelTooHigh {
                needed: LEVEL_MAX,
                newest: 1,
                ..
            }
        ),
        "{refused}"
    );
    assert_eq!(*cluster.nodes[&behind].sink.restored.lock().unwrap(), 0);
    cluster.stop(behind).await;
    // No part of the snapshot was installed, so the older version can still open its data.
    let mut options = StoreOptions::new(cluster.data_dir(behind));
    options.level_max = 1;
    Store::open(options).unwrap().close().unwrap();
    cluster.change = |_| ();
    cluster.start_one(behind).await.unwrap();
    cluster.raft(behind).linearize(soon()).await.unwrap();
    assert!(cluster.raft(behind).read(|core| (0..50).all(|id| has(core, id))));
    drop(raft);
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn log_is_purged_automatically_and_offline_node_receives_snapshot() {
    let mut cluster = Cluster::new(3);
    cluster.change = |options| options.log_keep_bytes = 1 << 20;
    cluster.start_all().await;
    let (leader, offline) = (cluster.leader().await, cluster.follower().await);
    cluster.stop(offline).await;
    let raft = cluster.raft(leader).clone();
    // The payloads are incompressible and total 4 MiB.
    for id in 0..64 {
        let mut spec = job(id);
        let mut noise = vec![0; 64 << 10];
        StdRng::seed_from_u64(id as u64).fill_bytes(&mut noise);
        spec.payload.data = noise.into();
        let reply = raft.propose(Command::Enqueue(spec.into()), soon()).await.unwrap();
        assert!(matches!(reply, Reply::Enqueued(_)), "{reply:?}");
    }
    let running: Vec<_> = cluster.nodes.values().map(|node| node.raft.clone()).collect();
    eventually("both nodes purge", || {
        running
            .iter()
            .all(|raft| raft.status().purged_index > 20 && raft.store().log().bytes() < 3 << 20)
    })
    .await;
    drop((raft, running));
    // Restart the leader, because it may still hold entries in memory that it read for the offline node.
    cluster.stop(leader).await;
    cluster.start_one(leader).await.unwrap();
    cluster.start_one(offline).await.unwrap();
    cluster.raft(offline).linearize(soon()).await.unwrap();
    assert!(cluster.raft(offline).read(|core| (0..64).all(|id| has(core, id))));
    assert_eq!(*cluster.nodes[&offline].sink.restored.lock().unwrap(), 1);
    // All nodes restart from their saved states and the remainder of their logs.
    cluster.stop_all().await;
    cluster.start_all().await;
    cluster.raft(offline).linearize(soon()).await.unwrap();
    assert!(cluster.raft(offline).read(|core| (0..64).all(|id| has(core, id))));
    cluster.stop_all().await;
}
