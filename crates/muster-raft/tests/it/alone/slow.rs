//! Tests with low-bandwidth links.

#![allow(clippy::unwrap_used, reason = "tests")]

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use muster_core::{Command, JobSpec, NodeId, Payload};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};

use crate::common::{Cluster, enqueue, eventually, has, job, soon, start};

/// The rate of a slow link in bytes per second: 1.6 Mbit/s.
const SLOW: u32 = 200_000;
/// The rate of a typical link in bytes per second: 40 Mbit/s.
const USUAL: u32 = 5_000_000;
/// A payload of this size takes ten seconds on a slow link, which is longer than any liveness timeout.
const PAYLOAD_BYTES: usize = 2_000_000;

/// Starts a proxy to `to` that limits each connection to `rate` bytes per second in that direction, and returns the
/// proxy's address.
async fn throttled_proxy(to: String, rate: u32) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((near, _)) = listener.accept().await {
            let Ok(far) = TcpStream::connect(&to).await else {
                continue;
            };
            let ((near_in, near_out), (far_in, far_out)) = (near.into_split(), far.into_split());
            tokio::spawn(forward(near_in, far_out, Some(rate)));
            tokio::spawn(forward(far_in, near_out, None));
        }
    });
    address
}

async fn forward(mut from: OwnedReadHalf, mut to: OwnedWriteHalf, rate: Option<u32>) {
    let mut bytes = [0; 4_096];
    while let Ok(count @ 1..) = from.read(&mut bytes).await {
        if let Some(rate) = rate {
            tokio::time::sleep(Duration::from_secs(1) * count as u32 / rate).await;
        }
        if to.write_all(&bytes[..count]).await.is_err() {
            return;
        }
    }
}

async fn started_over_links(rate: u32) -> Cluster {
    let mut cluster = Cluster::new(3);
    let mut starting = Vec::new();
    for id in 1..=3 {
        let mut dial = BTreeMap::new();
        for member in cluster.members.iter().filter(|member| member.id != id) {
            dial.insert(member.id, throttled_proxy(member.peer.clone(), rate).await.to_string());
        }
        let mut options = cluster.options(id);
        options.dial = dial;
        let (listener, dir) = (cluster.listener(id), cluster.data_dir(id));
        starting.push(async move { (id, start(options, listener, dir).await) });
    }
    for (id, node) in futures::future::join_all(starting).await {
        cluster.nodes.insert(id, node.unwrap());
    }
    cluster
}

/// Returns a job with an incompressible payload.
fn large(id: u128, bytes: usize) -> JobSpec {
    let mut noise = vec![0; bytes];
    StdRng::seed_from_u64(id as u64).fill_bytes(&mut noise);
    let payload = Payload {
        data: noise.into(),
        ..Payload::default()
    };
    JobSpec { payload, ..job(id) }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_job_replicates_over_slow_links_without_election() {
    let mut cluster = started_over_links(SLOW).await;
    let leader = cluster.leader().await;
    let term = cluster.raft(leader).status().term;
    cluster
        .raft(leader)
        .propose(Command::Enqueue(large(1, PAYLOAD_BYTES).into()), soon())
        .await
        .unwrap();
    enqueue(cluster.raft(leader), 2).await.unwrap();
    let everywhere = |node: &NodeId| cluster.raft(*node).read(|core| has(core, 1) && has(core, 2));
    eventually("all have both jobs", || cluster.nodes.keys().all(everywhere)).await;
    let status = cluster.raft(leader).status();
    assert_eq!(
        (status.term, status.leader),
        (term, Some(leader)),
        "leadership must not change"
    );
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn largest_call_causes_no_election() {
    let mut cluster = started_over_links(USUAL).await;
    let leader = cluster.leader().await;
    let term = cluster.raft(leader).status().term;
    let call = Command::EnqueueMany {
        jobs: (1..=1_000).map(|id| large(id, 15_000)).collect(),
        all_or_nothing: true,
    };
    cluster.raft(leader).propose(call, soon()).await.unwrap();
    let everywhere = |node: &NodeId| cluster.raft(*node).read(|core| has(core, 1_000));
    eventually("all have the jobs", || cluster.nodes.keys().all(everywhere)).await;
    assert_eq!(cluster.raft(leader).status().term, term);
    cluster.stop_all().await;
}
