//! Tests status requests on a busy leader.

use std::sync::mpsc;
use std::thread;

use tokio::runtime::Runtime;

use crate::common::{Cluster, TIMEOUT, enqueue, soon};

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
