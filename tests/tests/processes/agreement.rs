//! Tests that a replica with a divergent state is detected and stopped.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "test helpers")]

use std::path::Path;
use std::time::Duration;

use muster_client::{Client, Enqueue, JobId, RawJob};
use muster_core::{Changes, LEVEL_MAX, Row};
use muster_store::{Checkpoint, Store, StoreOptions};
use muster_tests::{Cluster, eventually};

const LONG: Duration = Duration::from_secs(40);

async fn enqueue(client: &Client, count: usize) -> Vec<JobId> {
    let mut ids = Vec::new();
    for _ in 0..count {
        let job = RawJob::new("echo", &b"payload"[..]);
        ids.push(client.enqueue_raw(job, Enqueue::new()).await.unwrap().id);
    }
    ids
}

/// Waits until a new cluster has activated its highest feature level (the set of features that all nodes support) on
/// all nodes. State hashes are compared only from then on, and activation resets the hash, which would erase a
/// difference introduced earlier.
async fn wait_for_hash_comparison(cluster: &mut Cluster, client: &Client) {
    eventually("the level of the new cluster", LONG, || async {
        let info = client.upgrade_info().await.ok()?;
        (info.level == LEVEL_MAX).then_some(())
    })
    .await;
    cluster.agree().await;
}

/// Changes the state hash of a stopped node, as a bug in the state machine would. No checksum detects this change.
fn corrupt(dir: &Path) {
    let store = Store::open(StoreOptions::new(dir)).unwrap();
    let loaded = store.state().load().unwrap();
    let mut rows = loaded.rows.into_iter();
    let meta = rows.find_map(|row| match row {
        Row::Meta(meta) => Some(meta),
        _ => None,
    });
    let mut meta = meta.expect("a state has a meta row");
    meta.hash ^= 1;
    let checkpoint = Checkpoint {
        ahead: Vec::new(),
        changes: Changes {
            put: vec![Row::Meta(meta)],
            ..Changes::default()
        },
        ended: Vec::new(),
        removed: Vec::new(),
        audited: Vec::new(),
        applied: loaded.applied,
        membership: loaded.membership,
    };
    store.state().write(checkpoint).unwrap();
    store.close().unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn divergent_node_exits_and_can_be_rebuilt() {
    let tables = "\n[raft]\nstate_hash_every = 8\n[store]\nflush_interval = \"200ms\"\n";
    for leads in [false, true] {
        let mut cluster = Cluster::start_with(tables).await;
        let client = cluster.client().await;
        let mut ids = enqueue(&client, 50).await;
        wait_for_hash_comparison(&mut cluster, &client).await;
        let victim = if leads {
            cluster.leader().await
        } else {
            cluster.follower().await
        };
        cluster.terminate(victim).await;
        corrupt(&cluster.data(victim));
        cluster.start_node(victim);
        let code = eventually("the node exits", LONG, || {
            let ended = cluster.ended(victim);
            async move { ended.map(|status| status.code()) }
        })
        .await;
        let log = cluster.log(victim);
        assert_eq!(code, Some(5), "{log}");
        assert!(log.contains("has hash") && log.contains("the majority has"), "{log}");
        // The other nodes continue to accept jobs.
        ids.extend(enqueue(&client, 20).await);
        // The node must not restart with its divergent state.
        let exit = cluster.run_to_exit(&cluster.config(), victim).await;
        assert_eq!(exit.code, Some(4), "{exit:?}");
        assert!(
            exit.stderr.contains(&format!("muster node rebuild --node {victim}")),
            "{exit:?}"
        );
        let rebuilt = cluster
            .muster_in_dir(&[
                "node",
                "rebuild",
                "--config",
                "cluster-1.toml",
                "--node",
                &victim.to_string(),
            ])
            .await;
        assert_eq!(rebuilt.code, Some(0), "{rebuilt:?}");
        cluster.start_node(victim);
        eventually("the node is refilled", LONG, || async {
            cluster.log(victim).contains("refill complete").then_some(())
        })
        .await;
        cluster.agree().await;
        let at = cluster.client_at(victim).await;
        for id in ids {
            at.get(id).await.unwrap();
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn divergence_without_majority_is_logged_and_stops_no_node() {
    let mut cluster = Cluster::start_with("\n[store]\nflush_interval = \"200ms\"\n").await;
    let client = cluster.client().await;
    enqueue(&client, 20).await;
    wait_for_hash_comparison(&mut cluster, &client).await;
    let (victim, third) = {
        let leader = cluster.leader().await;
        let others: Vec<_> = cluster.ids().into_iter().filter(|id| *id != leader).collect();
        (others[0], others[1])
    };
    cluster.terminate(victim).await;
    cluster.kill(third);
    corrupt(&cluster.data(victim));
    cluster.start_node(victim);
    let leader = cluster.leader().await;
    for id in [victim, leader] {
        eventually("the node logs the divergence", LONG, || async {
            cluster.log(id).contains("no majority agrees on either").then_some(())
        })
        .await;
    }
    let ids = enqueue(&client, 5).await;
    for id in [victim, leader] {
        assert_eq!(cluster.ended(id), None);
    }
    // The third node completes a majority, which identifies the divergent node.
    cluster.start_node(third);
    eventually("the divergent node exits", LONG, || {
        let ended = cluster.ended(victim);
        async move { ended }
    })
    .await;
    for id in ids {
        client.get(id).await.unwrap();
    }
}
