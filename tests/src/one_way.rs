//! Cuts links in one direction. A cluster must make progress as long as some node has two-way links to a majority,
//! regardless of the previous leader.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use muster_client::{Client, Enqueue, RawJob};
use tempfile::TempDir;
use tokio::task::JoinSet;

use crate::chaos::net::{Mode, Net};
use crate::{Cluster, NodePorts, eventually, free_ports};

/// What goes from the first node to the second.
pub type Link = (u64, u64);

/// All links of three nodes.
const LINKS: [Link; 6] = [(1, 2), (1, 3), (2, 1), (2, 3), (3, 1), (3, 2)];
/// Clients that begin at each node.
const CLIENTS: usize = 2;
/// Longest time between two acknowledgements in a cluster that goes on.
const GAP: Duration = Duration::from_secs(1);
/// So long it must go on.
const STEADY: Duration = Duration::from_secs(4);
/// After this it will not.
const LIMIT: Duration = Duration::from_secs(30);

/// All sets of links, cut at once, with which two nodes still have links both ways.
pub fn survivable() -> Vec<Vec<Link>> {
    let sets = (0..1_u32 << LINKS.len()).map(|set| {
        let cut = LINKS.iter().enumerate().filter(|(at, _)| set >> at & 1 == 1);
        cut.map(|(_, link)| *link).collect::<Vec<_>>()
    });
    let whole = |cut: &[Link], (a, b): Link| !cut.contains(&(a, b)) && !cut.contains(&(b, a));
    sets.filter(|cut| LINKS.iter().any(|link| whole(cut, *link))).collect()
}

/// Three nodes, the links between them, and clients that enqueue all the time.
pub struct Links {
    cluster: Cluster,
    net: Net,
    /// Milliseconds since `began` of the last acknowledgement.
    last: Arc<AtomicU64>,
    began: Instant,
    _clients: JoinSet<()>,
    _dir: TempDir,
}

impl Links {
    /// Starts the nodes.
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

    /// Who leads.
    pub async fn leader(&self) -> u64 {
        self.cluster.leader().await
    }

    /// Cuts links until the cluster goes on without them, and heals them. Returns how long after the cut that was; `None`: it did not.
    pub async fn without(&self, cut: &[Link]) -> Option<Duration> {
        self.net.set(cut, Mode::held());
        let since = Instant::now();
        // Since when there is no gap.
        let mut steady = since;
        while steady.elapsed() < STEADY && since.elapsed() < LIMIT {
            tokio::time::sleep(Duration::from_millis(20)).await;
            let last = self.began + Duration::from_millis(self.last.load(Ordering::Relaxed));
            if last.elapsed() > GAP {
                steady = Instant::now();
            }
        }
        let took = (steady.elapsed() >= STEADY).then(|| steady - since);
        self.net.heal();
        eventually("acknowledgements after the links are whole", LIMIT, || async {
            let last = self.began + Duration::from_millis(self.last.load(Ordering::Relaxed));
            (last.elapsed() < GAP).then_some(())
        })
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
