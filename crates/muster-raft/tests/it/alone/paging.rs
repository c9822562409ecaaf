//! Tests that moving job payloads from memory to files does not change them, including after a restart.

#![allow(clippy::unwrap_used, reason = "test helpers")]

use std::path::Path;

use bytes::Bytes;
use muster_core::{Command, Core, JobId, JobSpec};
use muster_raft::{MemberConfig, RaftOptions};
use muster_store::{Store, StoreOptions};

use crate::common::{Node, has, job, soon, start_store};

const JOBS: u128 = 10_000;

fn payload(id: u128) -> Bytes {
    vec![id as u8; 1_000 + (id % 7) as usize].into()
}

async fn node(dir: &Path) -> Node {
    let options = StoreOptions {
        // About a tenth of the total payload size.
        payloads_max: 1 << 20,
        ..StoreOptions::new(dir)
    };
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let member = MemberConfig {
        id: 1,
        peer: listener.local_addr().unwrap().to_string(),
        ..MemberConfig::default()
    };
    let store = Store::open(options).unwrap();
    let options = RaftOptions {
        // The node has a different port after the restart.
        moved: true,
        ..RaftOptions::new(1, vec![member])
    };
    start_store(options, listener, store).await.unwrap()
}

async fn propose(node: &Node, ids: std::ops::Range<u128>) {
    let command = |id| {
        let mut spec = job(id);
        spec.payload.data = payload(id);
        Command::Enqueue(Box::new(spec))
    };
    node.raft
        .propose_many(ids.map(command).collect(), soon())
        .await
        .unwrap();
}

fn assert_payloads_intact(core: &Core) {
    for id in 1..=JOBS {
        let spec: std::sync::Arc<JobSpec> = core.resident_job(JobId(id)).unwrap().spec.clone();
        assert_eq!(spec.payload.data, payload(id), "job {id}");
    }
}

async fn stop(node: Node) {
    node.raft.shutdown().await;
    drop(node.raft);
    node.store.close().unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backlog_payloads_are_paged_out_even_after_restart() {
    let dir = tempfile::tempdir().unwrap();
    let first = node(dir.path()).await;
    for from in (1..=JOBS).step_by(1_000) {
        propose(&first, from..from + 1_000).await;
        first.raft.checkpoint().await.unwrap();
        assert_eq!(first.raft.memory().used, first.raft.read(Core::memory));
    }
    let (paged, in_memory) = first.raft.read(|core| (core.paged(), core.in_memory()));
    assert!(
        paged > 4 << 20 && in_memory < 6 << 20,
        "{paged} in files, {in_memory} in memory"
    );
    first.raft.read(assert_payloads_intact);
    stop(first).await;

    let second = node(dir.path()).await;
    assert!(second.raft.read(|core| core.paged() > 4 << 20));
    second.raft.read(assert_payloads_intact);
    let cancel = |id| Command::Cancel {
        tenant: "default".into(),
        job: JobId(id),
    };
    second
        .raft
        .propose_many((1..=JOBS).map(cancel).collect(), soon())
        .await
        .unwrap();
    second.raft.read(|core| {
        assert!(!has(core, JOBS));
        assert_eq!((core.paged(), core.in_memory()), (0, 0));
        core.check_invariants().unwrap();
    });
    stop(second).await;
}
