//! Cuts network links between nodes in one direction. A cluster must make progress as long as some node has two-way
//! links to a majority, regardless of the previous leader.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use muster_client::{Client, Enqueue, RawJob};
use tempfile::TempDir;
use tokio::task::JoinSet;

use crate::chaos::net::{Mode, Net};
use crate::{Cluster, NodePorts, eventually, free_ports};

/// A one-way link from the first node to the second.
pub type Link = (u64, u64);

/// All one-way network links between the nodes of a three-node cluster.
const LINKS: [Link; 6] = [(1, 2), (1, 3), (2, 1), (2, 3), (3, 1), (3, 2)];
/// The number of clients that initially connect to each node.
const CLIENTS: usize = 2;
/// The maximum time between two acknowledged enqueues for the cluster to count as making progress.
const MAX_GAP: Duration = Duration::from_secs(1);
/// How long the cluster must make progress to count as recovered.
const STEADY_PERIOD: Duration = Duration::from_secs(4);
/// How long to wait for the cluster to recover.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns every set of links whose failure leaves at least two nodes connected in both directions.
pub fn survivable() -> Vec<Vec<Link>> {
    let sets = (0..1_u32 << LINKS.len()).map(|set| {
        let cut = LINKS.iter().enumerate().filter(|(at, _)| set >> at & 1 == 1);
        cut.map(|(_, link)| *link).collect::<Vec<_>>()
    });
    let is_connected = |cut: &[Link], (a, b): Link| !cut.contains(&(a, b)) && !cut.contains(&(b, a));
    sets.filter(|cut| LINKS.iter().any(|link| is_connected(cut, *link)))
        .collect()
}

/// A three-node cluster with proxied links, and clients that enqueue continuously.
pub struct Links {
    cluster: Cluster,
    net: Net,
    /// The time of the last acknowledged enqueue, in milliseconds since `began`.
    last: Arc<AtomicU64>,
    began: Instant,
    _clients: JoinSet<()>,
    _dir: TempDir,
}

impl Links {
    /// Starts the nodes and the clients.
    pub async fn start() -> Self {
        let dir = tempfile::Builder::new()
            .prefix("muster-test-")
            .tempdir()
            .expect("a directory");
        let nodes = NodePorts::choose(3);
        let peers: Vec<_> = nodes.iter().map(|node| (node.id, node.peer)).collect();
        let net = Net::start(free_ports(1)[0], &peers).await.expect("ports for proxies");
        let mut cluster = Cluster::prepare_in(dir.path(), &nodes, "", |own| net.addresses(own));
        cluster.start_all();
        cluster.leader().await;
        let (last, began) = (Arc::new(AtomicU64::new(0)), Instant::now());
        let mut clients = JoinSet::new();
        for id in (0..CLIENTS).flat_map(|_| cluster.ids()) {
            clients.spawn(enqueue(cluster.client_at(id).await, Arc::clone(&last), began));
        }
        Self {
            cluster,
            net,
            last,
            began,
            _clients: clients,
            _dir: dir,
        }
    }

    /// Returns the id of the leader.
    pub async fn leader(&self) -> u64 {
        self.cluster.leader().await
    }

    /// Cuts the links, waits until the cluster makes progress without them, and heals them. Returns the time from the
    /// cut until progress resumed, or `None` if it did not.
    pub async fn without(&self, cut: &[Link]) -> Option<Duration> {
        self.net.set(cut, Mode::held());
        let since = Instant::now();
        // The start of the current period without a gap.
        let mut steady = since;
        while steady.elapsed() < STEADY_PERIOD && since.elapsed() < RECOVERY_TIMEOUT {
            tokio::time::sleep(Duration::from_millis(20)).await;
            let last = self.began + Duration::from_millis(self.last.load(Ordering::Relaxed));
            if last.elapsed() > MAX_GAP {
                steady = Instant::now();
            }
        }
        let took = (steady.elapsed() >= STEADY_PERIOD).then(|| steady - since);
        self.net.heal();
        eventually(
            "acknowledgements after the links are healed",
            RECOVERY_TIMEOUT,
            || async {
                let last = self.began + Duration::from_millis(self.last.load(Ordering::Relaxed));
                (last.elapsed() < MAX_GAP).then_some(())
            },
        )
        .await;
        took
    }
}

async fn enqueue(client: Client, last: Arc<AtomicU64>, began: Instant) {
    loop {
        let options = Enqueue::new().deadline(Duration::from_secs(10));
        if client.enqueue_raw(RawJob::new("echo", vec![1]), options).await.is_ok() {
            last.fetch_max(began.elapsed().as_millis() as u64, Ordering::Relaxed);
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}
