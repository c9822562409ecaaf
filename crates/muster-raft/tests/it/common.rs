//! Starts in-process clusters on loopback, with real stores in a temporary directory.

#![allow(clippy::unwrap_used, reason = "test helpers")]

use std::collections::{BTreeMap, BTreeSet};
use std::net::TcpListener;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use muster_core::{Command, Core, JobId, JobOptions, JobSpec, NodeId, Payload, Reply, SessionId};
use muster_proto::peer as wire;
use muster_proto::peer::peer_client::PeerClient;
use muster_raft::{AppliedEntry, ApplySink, Error, JoinToken, MemberConfig, ProposeError, Raft, RaftOptions, Role};
use muster_store::{Store, StoreOptions};
use tempfile::TempDir;
use tokio::time::Instant;
use tonic::transport::Channel;

pub const TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Default)]
pub struct Sink {
    pub vouched: Mutex<Vec<(NodeId, Vec<SessionId>)>>,
    pub restored: Mutex<u32>,
    pub applied: Mutex<Vec<u64>>,
    /// The new jobs of each entry that has any.
    pub accepted: Mutex<Vec<Vec<JobId>>>,
}

impl ApplySink for Sink {
    fn applied(&self, applied: &AppliedEntry) {
        self.applied.lock().unwrap().push(applied.index);
        if !applied.accepted.is_empty() {
            self.accepted.lock().unwrap().push(applied.accepted.clone());
        }
    }

    fn follows_jobs(&self) -> bool {
        true
    }

    fn restored(&self) {
        *self.restored.lock().unwrap() += 1;
    }

    fn vouched(&self, from: NodeId, sessions: &[SessionId]) {
        self.vouched.lock().unwrap().push((from, sessions.to_vec()));
    }
}

pub struct Node {
    pub raft: Raft,
    pub store: Store,
    pub sink: Arc<Sink>,
}

pub struct Cluster {
    dir: TempDir,
    pub members: Vec<MemberConfig>,
    listeners: BTreeMap<NodeId, TcpListener>,
    pub nodes: BTreeMap<NodeId, Node>,
    /// Modifies the options of each node that is started afterwards.
    pub change: fn(&mut RaftOptions),
    /// The directory with the nodes' TLS certificates, if TLS is used.
    pub certificates: Option<PathBuf>,
}

/// Listens on a port that remains free while its node is stopped.
fn listen_on_reserved_port() -> TcpListener {
    let port = muster_net::ports::free_ports(1).unwrap()[0];
    TcpListener::bind(("127.0.0.1", port)).unwrap()
}

impl Cluster {
    /// Allocates addresses for `size` nodes without starting them.
    pub fn new(size: u64) -> Self {
        let mut listeners = BTreeMap::new();
        let mut members = Vec::new();
        for id in 1..=size {
            let listener = listen_on_reserved_port();
            members.push(MemberConfig {
                id,
                peer: listener.local_addr().unwrap().to_string(),
                api: String::new(),
            });
            listeners.insert(id, listener);
        }
        Self {
            dir: TempDir::new().unwrap(),
            members,
            listeners,
            nodes: BTreeMap::new(),
            change: |_| (),
            certificates: None,
        }
    }

    /// Starts `size` nodes and waits until all of them know the leader. The election itself involves only a majority.
    pub async fn started(size: u64) -> Self {
        let mut cluster = Self::new(size);
        cluster.start_all().await;
        eventually("all nodes to know the leader", || {
            let leaders: BTreeSet<_> = cluster
                .nodes
                .values()
                .map(|node| node.raft.leader().map(|leader| leader.id))
                .collect();
            leaders.len() == 1 && !leaders.contains(&None)
        })
        .await;
        cluster
    }

    pub fn data_dir(&self, id: NodeId) -> PathBuf {
        self.dir.path().join(format!("node-{id}"))
    }

    pub async fn start_all(&mut self) {
        let ids: Vec<_> = self.members.iter().map(|member| member.id).collect();
        let mut starting = Vec::new();
        for id in ids {
            if !self.nodes.contains_key(&id) {
                let (options, listener, dir) = (self.options(id), self.listener(id), self.data_dir(id));
                starting.push(async move { (id, start(options, listener, dir).await) });
            }
        }
        for (id, node) in futures::future::join_all(starting).await {
            self.nodes.insert(id, node.unwrap());
        }
    }

    pub fn options(&self, id: NodeId) -> RaftOptions {
        let certificates = self.certificates.as_ref();
        RaftOptions {
            tls: certificates.map(|dir| crate::alone::tls::load(dir, id)),
            ..self.plain_options(id)
        }
    }

    /// Returns a node's options without TLS.
    pub fn plain_options(&self, id: NodeId) -> RaftOptions {
        let mut options = RaftOptions::new(id, self.members.clone());
        (self.change)(&mut options);
        options
    }

    pub fn listener(&mut self, id: NodeId) -> TcpListener {
        let address = self.members.iter().find(|member| member.id == id).unwrap().peer.clone();
        self.listeners
            .remove(&id)
            .unwrap_or_else(|| TcpListener::bind(address).unwrap())
    }

    /// Allocates a new address for node `id`, adds it to the configured members, and returns the address.
    pub fn allocate_address(&mut self, id: NodeId) -> String {
        let listener = listen_on_reserved_port();
        let address = listener.local_addr().unwrap().to_string();
        self.listeners.insert(id, listener);
        self.members.retain(|member| member.id != id);
        self.members.push(MemberConfig {
            id,
            peer: address.clone(),
            api: address.clone(),
        });
        address
    }

    /// Starts a node with a join token.
    pub async fn start_with(&mut self, id: NodeId, token: JoinToken) -> Result<(), Error> {
        let options = RaftOptions {
            join: Some(token),
            ..self.options(id)
        };
        let node = start(options, self.listener(id), self.data_dir(id)).await?;
        self.nodes.insert(id, node);
        Ok(())
    }

    pub async fn start_one(&mut self, id: NodeId) -> Result<(), Error> {
        let (options, listener, dir) = (self.options(id), self.listener(id), self.data_dir(id));
        let node = start(options, listener, dir).await?;
        self.nodes.insert(id, node);
        Ok(())
    }

    /// Shuts a node down gracefully and closes its store.
    pub async fn stop(&mut self, id: NodeId) {
        let node = self.nodes.remove(&id).unwrap();
        node.raft.shutdown().await;
        drop(node.raft);
        node.store.close().unwrap();
    }

    pub async fn stop_all(&mut self) {
        let ids: Vec<_> = self.nodes.keys().copied().collect();
        for id in ids {
            self.stop(id).await;
        }
    }

    pub fn raft(&self, id: NodeId) -> &Raft {
        &self.nodes[&id].raft
    }

    /// Returns a client for a node's peer service.
    pub async fn peer_client(&self, to: NodeId) -> PeerClient<Channel> {
        let peer = &self.members.iter().find(|member| member.id == to).unwrap().peer;
        PeerClient::connect(format!("http://{peer}")).await.unwrap()
    }

    /// Waits until a node has the role `Role::Leader`, and returns its id.
    pub async fn leader(&self) -> NodeId {
        let mut found = 0;
        eventually("a leader", || {
            let leads = |node: &Node| matches!(*node.raft.role().borrow(), Role::Leader { .. });
            found = self.nodes.iter().find(|(_, node)| leads(node)).map_or(0, |(id, _)| *id);
            found != 0
        })
        .await;
        found
    }

    pub async fn follower(&self) -> NodeId {
        let leader = self.leader().await;
        *self.nodes.keys().find(|id| **id != leader).unwrap()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // Stop the writer threads before the directory is deleted.
        for (_, node) in std::mem::take(&mut self.nodes) {
            drop(node.raft);
            let _closed = node.store.close();
        }
    }
}

pub async fn start(options: RaftOptions, listener: TcpListener, dir: PathBuf) -> Result<Node, Error> {
    start_store(options, listener, Store::open(StoreOptions::new(dir)).unwrap()).await
}

pub async fn start_store(options: RaftOptions, listener: TcpListener, store: Store) -> Result<Node, Error> {
    let sink = Arc::new(Sink::default());
    match Raft::start(options, store.clone(), sink.clone(), listener).await {
        Ok(raft) => Ok(Node { raft, store, sink }),
        Err(error) => {
            let _closed = store.close();
            Err(error)
        }
    }
}

/// Returns the header of a peer message.
pub fn header(cluster: u128, from: NodeId, to: NodeId) -> wire::Header {
    wire::Header {
        cluster: Some(wire::ClusterId {
            high: (cluster >> 64) as u64,
            low: cluster as u64,
        }),
        group: 1,
        from,
        to,
    }
}

/// Waits for a condition, with a deadline.
pub async fn eventually(what: &str, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !condition() {
        assert!(Instant::now() < deadline, "waited {TIMEOUT:?} for {what}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

pub fn soon() -> Instant {
    Instant::now() + TIMEOUT
}

pub fn job(id: u128) -> JobSpec {
    JobSpec {
        id: JobId(id),
        tenant: "default".into(),
        queue: "q".into(),
        kind: "k".into(),
        schema_version: 1,
        payload: Payload {
            data: vec![b'x'; 100].into(),
            ..Payload::default()
        },
        priority: Default::default(),
        available_at: 0,
        idempotency_key: None,
        ordering: None,
        options: JobOptions::default().into(),
        metadata: Vec::new(),
        seed: 7,
        origin: Default::default(),
        history_searched: u64::MAX,
        start: Default::default(),
        extras: None,
    }
}

pub fn enqueue_command(id: u128) -> Command {
    Command::Enqueue(job(id).into())
}

pub async fn enqueue(raft: &Raft, id: u128) -> Result<(), ProposeError> {
    match raft.propose(enqueue_command(id), soon()).await? {
        Reply::Enqueued(enqueued) if enqueued.job == JobId(id) => Ok(()),
        other => panic!("unexpected reply {other:?}"),
    }
}

pub fn has(core: &Core, id: u128) -> bool {
    core.resident_job(JobId(id)).is_some()
}
