//! Large payloads stay as long as their jobs are known.

use bytes::Bytes;
use muster_backup::{PayloadOptions, Payloads};
use muster_core::{Command, JobId, Reply, TenantId};

use crate::bed::{Node, job};

#[tokio::test(flavor = "multi_thread")]
async fn payloads_stay_until_their_jobs_are_forgotten() {
    let dir = tempfile::TempDir::new().unwrap();
    let node = Node::start(&dir.path().join("node"), |_| ()).await;
    let url = Some(dir.path().display().to_string());
    let payloads = Payloads::open(&PayloadOptions { url }).unwrap().unwrap();
    // First: the cluster's time is 0 until a command is applied.
    node.work(1, 2).await;
    let (cluster, now) = (node.raft.status().cluster, node.point().time_ms);
    // 1 runs, 2 ends, 3 never comes to be, and 4 may be on its way.
    for (id, stored_at) in [(1, now - 10), (2, now - 10), (3, now - 10), (4, now + 3_600_000)] {
        let mut spec = job(id, 100);
        Payloads::plan(&mut spec, cluster, TenantId(1), stored_at);
        let data = std::mem::take(&mut spec.payload.data);
        payloads.put(spec.blob().unwrap(), data).await.unwrap();
        if id < 3 {
            let reply = node.propose(Command::Enqueue(Box::new(spec))).await;
            assert!(matches!(reply, Reply::Enqueued(_)), "{reply:?}");
        }
    }
    node.finish(1, 2..3).await;
    assert_eq!(payloads.sweep(&node.raft, 0).await.unwrap(), 1);
    let mut left = payloads.stored(cluster).next(10).await.unwrap();
    left.sort_by_key(|payload| payload.job);
    let left: Vec<_> = left.iter().map(|payload| payload.job).collect();
    assert_eq!(left, [JobId(1), JobId(2), JobId(4)]);

    // The job that runs is as it was described.
    let row = node.raft.read(|core| core.job(JobId(1))).unwrap();
    let data = payloads.get(row.spec.blob().unwrap()).await.unwrap();
    assert_eq!(data, job(1, 100).payload.data);
    assert_ne!(data, Bytes::new());
    node.stop();
}
