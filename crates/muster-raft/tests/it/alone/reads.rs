//! Tests linearizable reads and proposals on a leader whose messages are delayed.

#![allow(clippy::unwrap_used, reason = "test helpers")]

use std::collections::BTreeMap;
use std::time::Duration;

use muster_raft::ReadError;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::common::{Cluster, enqueue, eventually};

/// A TCP proxy in front of one node. Setting `requests` or `responses` to `false` holds back the bytes in that
/// direction.
struct Proxy {
    requests: watch::Sender<bool>,
    responses: watch::Sender<bool>,
}

impl Proxy {
    fn start(listener: TcpListener, node: String) -> Self {
        let (requests, responses) = (watch::Sender::new(true), watch::Sender::new(true));
        let gates = (requests.subscribe(), responses.subscribe());
        tokio::spawn(async move {
            while let Ok((caller, _)) = listener.accept().await {
                let Ok(node) = TcpStream::connect(&node).await else {
                    continue;
                };
                let [(from_caller, to_caller), (from_node, to_node)] = [caller, node].map(|stream| {
                    stream.set_nodelay(true).unwrap();
                    stream.into_split()
                });
                tokio::spawn(forward(from_caller, to_node, gates.0.clone()));
                tokio::spawn(forward(from_node, to_caller, gates.1.clone()));
            }
        });
        Self { requests, responses }
    }
}

async fn forward(mut from: OwnedReadHalf, mut to: OwnedWriteHalf, mut gate: watch::Receiver<bool>) {
    let mut buffer = vec![0; 64 << 10];
    while let Ok(count @ 1..) = from.read(&mut buffer).await {
        if gate.wait_for(|is_open| *is_open).await.is_err() || to.write_all(&buffer[..count]).await.is_err() {
            return;
        }
    }
}

async fn start_behind_proxies() -> (Cluster, BTreeMap<u64, Proxy>) {
    let mut cluster = Cluster::new(3);
    // No election may start while the test holds messages back.
    cluster.change = |options| {
        options.election_min = Duration::from_secs(3);
        options.election_max = Duration::from_secs(5);
    };
    let mut proxies = BTreeMap::new();
    for member in &mut cluster.members {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let node = std::mem::replace(&mut member.peer, listener.local_addr().unwrap().to_string());
        proxies.insert(member.id, Proxy::start(listener, node));
    }
    cluster.start_all().await;
    (cluster, proxies)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn small_entries_do_not_wait_for_slow_commits() {
    let (mut cluster, proxies) = start_behind_proxies().await;
    let leader = cluster.raft(cluster.leader().await).clone();
    let follower = cluster.raft(leader.node() % 3 + 1).clone();
    enqueue(&follower, 1).await.unwrap();
    for proxy in proxies.values() {
        proxy.responses.send_replace(false);
    }
    let mut calls = Vec::new();
    for job in 2..6 {
        let (before, follower) = (leader.status().last_log_index, follower.clone());
        calls.push(tokio::spawn(async move { enqueue(&follower, job).await }));
        eventually("the leader to append the job", || {
            leader.status().last_log_index > before
        })
        .await;
    }
    for proxy in proxies.values() {
        proxy.responses.send_replace(true);
    }
    for call in calls {
        call.await.unwrap().unwrap();
    }
    drop((leader, follower));
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn delayed_acknowledgements_do_not_confirm_a_later_read() {
    let (mut cluster, proxies) = start_behind_proxies().await;
    let leader = cluster.raft(cluster.leader().await).clone();
    let followers: Vec<_> = (1..=3).filter(|id| *id != leader.node()).collect();
    enqueue(&leader, 1).await.unwrap();
    let before = *leader.applied().borrow();
    eventually("both followers to acknowledge the first job", || {
        followers.iter().all(|id| leader.received_by(*id) >= before)
    })
    .await;

    // Both followers store the second job, but their acknowledgements are delayed, and then the network is partitioned.
    for follower in &followers {
        proxies[follower].responses.send_replace(false);
    }
    let enqueued = tokio::spawn({
        let leader = leader.clone();
        async move { enqueue(&leader, 2).await }
    });
    eventually("the followers to store the second job", || {
        followers
            .iter()
            .all(|id| cluster.raft(*id).status().last_log_index > before)
    })
    .await;
    for proxy in proxies.values() {
        proxy.requests.send_replace(false);
    }

    // The first acknowledgement commits the job, so the leader prepares a request with the commit index for the other follower.
    let (read, ()) = tokio::join!(leader.linearize(Instant::now() + Duration::from_secs(1)), async {
        proxies[&followers[0]].responses.send_replace(true);
        eventually("the commit", || *leader.applied().borrow() > before).await;
        proxies[&followers[1]].responses.send_replace(true);
    });
    assert!(matches!(read, Err(ReadError::Unconfirmed { .. })), "{read:?}");

    for proxy in proxies.values() {
        proxy.requests.send_replace(true);
    }
    enqueued.await.unwrap().unwrap();
    drop(leader);
    cluster.stop_all().await;
}
