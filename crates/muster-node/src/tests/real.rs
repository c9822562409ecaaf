//! Tests the node with a real single-member Raft cluster.

use std::net::TcpListener;
use std::path::Path;
use std::time::Duration;

use muster_core::{Command, JobState, Reply, ReportReply};
use muster_raft::{MemberConfig, Raft, RaftOptions};
use muster_store::{Store, StoreOptions};
use tokio::time::Instant;

use super::lifecycle::succeed;
use crate::clock::wall_clock;
use crate::testing::{TEST_TIMEOUT, eventually, open, options, output, spec};
use crate::{HandlerRegistry, Node, NodeHub, SessionEnd, SessionHandle, SessionInput};

async fn start(data: &Path) -> (Node, Raft) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let member = MemberConfig {
        id: 1,
        peer: listener.local_addr().unwrap().to_string(),
        api: "127.0.0.1:1".to_owned(),
    };
    let store = Store::open(StoreOptions::new(data)).unwrap();
    let hub = NodeHub::new();
    let raft = Raft::start(RaftOptions::new(1, vec![member]), store, hub.clone(), listener);
    let raft = tokio::time::timeout(TEST_TIMEOUT, raft).await.unwrap().unwrap();
    let node = Node::start(options(), raft.clone(), hub, HandlerRegistry::default())
        .await
        .unwrap();
    (node, raft)
}

#[tokio::test(flavor = "multi_thread")]
async fn job_runs_on_real_raft_and_reaches_history() {
    let folder = tempfile::tempdir().unwrap();
    let (node, raft) = start(folder.path()).await;
    let mut session = open(&node, 10_000, 1).await;
    let deadline = Instant::now() + TEST_TIMEOUT;
    let mut later = spec(1, "work");
    later.available_at = wall_clock() + 200;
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

/// Reads the state before each heartbeat, as the API does for a frame that reports an error.
async fn send_heartbeats(session: SessionHandle, raft: Raft) {
    let mut interval = tokio::time::interval(Duration::from_millis(100));
    while session.send(SessionInput::default()).await.is_ok() {
        interval.tick().await;
        raft.read(|_| {});
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn sessions_survive_while_the_state_is_locked_for_longer_than_their_ttl() {
    let folder = tempfile::tempdir().unwrap();
    let (node, raft) = start(folder.path()).await;
    let mut sessions = Vec::new();
    // With different TTLs, the node renews the sessions separately.
    for ttl in [3_000, 4_000] {
        let session = open(&node, ttl, 0).await;
        sessions.push(session.id);
        tokio::spawn(send_heartbeats(session, raft.clone()));
    }
    let are_renewed_after = |time| {
        raft.read(|core| {
            sessions.iter().all(|session| {
                let row = core.attached_sessions().find(|row| row.spec.session == *session);
                row.expect("the session is open").vouched_at > time
            })
        })
    };
    let opened = wall_clock();
    eventually("the sessions are renewed", || are_renewed_after(opened + 500)).await;

    // A new session makes the scheduler read the state. The delay stands for a slow disk.
    let _other = open(&node, 600_000, 0).await;
    raft.read(|_| std::thread::sleep(Duration::from_secs(5)));

    let unlocked = wall_clock();
    eventually("the renewals continue", || are_renewed_after(unlocked + 500)).await;
    node.shutdown().await;
    raft.shutdown().await;
}
