//! Tests the status that a leader reports.

use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use tokio::runtime::Runtime;

use crate::common::{Cluster, TIMEOUT, enqueue, eventually, soon};

#[test]
fn progress_requests_do_not_deadlock_a_committing_leader() {
    let (done, finished) = mpsc::channel();
    // A deadlock would also stop the runtime's timers, so the deadline is outside the runtime.
    thread::spawn(move || {
        Runtime::new().unwrap().block_on(async {
            let mut cluster = Cluster::started(1).await;
            let leader = cluster.raft(cluster.leader().await).clone();
            let producer = leader.clone();
            let commits = tokio::spawn(async move {
                for id in 1..=200 {
                    enqueue(&producer, id).await.unwrap();
                }
            });
            while !commits.is_finished() {
                leader.progress(soon()).await.unwrap();
            }
            commits.await.unwrap();
            drop(leader);
            cluster.stop_all().await;
        });
        done.send(()).unwrap();
    });
    finished.recv_timeout(TIMEOUT * 3).expect("the leader commits all jobs");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stalled_disks_of_majority_count_as_outage() {
    let mut cluster = Cluster::new(3);
    // The leader must not change on a busy machine.
    cluster.change =
        |options| (options.election_min, options.election_max) = (Duration::from_secs(3), Duration::from_secs(5));
    cluster.start_all().await;
    let leader = cluster.raft(cluster.leader().await).clone();
    enqueue(&leader, 1).await.unwrap();
    eventually("the cluster is available", || leader.available_since().is_some()).await;
    let mut stalls = Vec::new();
    for node in cluster.nodes.values().filter(|node| node.raft.node() != leader.node()) {
        // The callback blocks the thread that writes the log until its channel closes.
        let (stall, released) = mpsc::channel::<()>();
        node.store
            .log()
            .append(Vec::new(), Box::new(move |_| released.iter().for_each(drop)));
        stalls.push(stall);
    }
    let (_unknown, ()) = tokio::join!(enqueue(&leader, 2), async {
        eventually("the outage is detected", || leader.available_since().is_none()).await;
        drop(stalls);
    });
    eventually("the outage ends", || leader.available_since().is_some()).await;
    drop(leader);
    cluster.stop_all().await;
}
