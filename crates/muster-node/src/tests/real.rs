//! Tests the node with a real single-member Raft cluster.

use std::net::TcpListener;
use std::time::Duration;

use muster_core::{Command, JobState, Reply, ReportReply};
use muster_raft::{MemberConfig, Raft, RaftOptions};
use muster_store::{Store, StoreOptions};
use tokio::time::Instant;

use super::lifecycle::succeed;
use crate::testing::{TEST_TIMEOUT, open, options, output, spec};
use crate::{HandlerRegistry, Node, NodeHub, SessionEnd};

#[tokio::test(flavor = "multi_thread")]
async fn job_runs_on_real_raft_and_reaches_history() {
    let folder = tempfile::tempdir().unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let member = MemberConfig {
        id: 1,
        peer: listener.local_addr().unwrap().to_string(),
        api: "127.0.0.1:1".to_owned(),
    };
    let store = Store::open(StoreOptions::new(folder.path())).unwrap();
    let hub = NodeHub::new();
    let raft = Raft::start(RaftOptions::new(1, vec![member]), store, hub.clone(), listener);
    let raft = tokio::time::timeout(TEST_TIMEOUT, raft).await.unwrap().unwrap();
    let node = Node::start(options(), raft.clone(), hub, HandlerRegistry::default())
        .await
        .unwrap();
    let mut session = open(&node, 10_000, 1).await;
    let deadline = Instant::now() + TEST_TIMEOUT;
    let mut later = spec(1, "work");
    later.available_at = crate::clock::wall_clock() + 200;
    let reply = raft.propose(Command::Enqueue(Box::new(later)), deadline).await.unwrap();
    assert!(matches!(reply, Reply::Enqueued(_)), "{reply:?}");
    let job = output(&mut session).await.jobs.remove(0);
    succeed(&session, &job, 1).await;
    let acks = output(&mut session).await.acks;
    assert_eq!(acks[0].reply, ReportReply::Accepted(JobState::Succeeded));
    // The job is readable from the history whether or not the checkpointer has written it yet.
    let history = node.raft().store().state().history_job(job.spec.id).unwrap();
    assert_eq!(history.map(|row| row.state), Some(JobState::Succeeded));
    tokio::time::timeout(Duration::from_secs(5), node.shutdown())
        .await
        .unwrap();
    assert_eq!(session.end(), Some(SessionEnd::Shutdown));
    raft.shutdown().await;
}
