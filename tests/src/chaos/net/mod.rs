//! The network between nodes, with an in-process TCP proxy for each ordered pair.
//!
//! Each node is configured to reach its peers through the proxies. All bytes from node `a` to node `b` pass through one
//! [`Flow`], regardless of which node opened the connection, so a one-way cut blocks both requests and responses from
//! `a`.
//!
//! A proxy's address in 127.0.0.0/8 is derived from its pair, so nodes can reach members that join later.

mod flow;
mod link;
mod own;
mod packets;

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::task::JoinHandle;

pub(crate) use flow::{Affected, Flow, Mode};
pub use own::enter_private_namespace;
pub(crate) use own::missing_requirement;
use packets::{LossyLinks, PacketLoss};

/// The highest node id for which a proxy address exists.
pub(crate) const MAX_NODE_ID: u64 = 250;

/// The network between a test cluster's nodes: a TCP proxy for each ordered pair of nodes, into which faults can be
/// injected.
pub(crate) struct Net {
    /// The port on which all proxies listen.
    port: u16,
    links: Mutex<Links>,
}

#[derive(Default)]
struct Links {
    /// The id of each current node, and the port on which the node itself listens for peers, behind the proxies.
    nodes: BTreeMap<u64, u16>,
    /// The fault state of the traffic from each node to each other node, including nodes that have been removed.
    flows: BTreeMap<(u64, u64), Arc<Flow>>,
    proxies: BTreeMap<(u64, u64), JoinHandle<()>>,
}

impl Net {
    /// Opens a proxy for each ordered pair of `nodes`, which are given as (id, real peer port). `port` must be free on
    /// all loopback addresses.
    pub(crate) async fn start(port: u16, nodes: &[(u64, u16)]) -> std::io::Result<Self> {
        let net = Self {
            port,
            links: Mutex::default(),
        };
        for (id, port) in nodes {
            net.open(*id, *port).await?;
        }
        Ok(net)
    }

    fn links(&self) -> MutexGuard<'_, Links> {
        self.links.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Opens the proxies between a new node and all current nodes.
    pub(crate) async fn open(&self, id: u64, port: u16) -> std::io::Result<()> {
        let others = self.links().nodes.clone();
        for (other, other_port) in others {
            for (from, to, port) in [(id, other, other_port), (other, id, port)] {
                let (there, back) = {
                    let mut links = self.links();
                    let mut flow = |pair| Arc::clone(links.flows.entry(pair).or_default());
                    (flow((from, to)), flow((to, from)))
                };
                let proxy = link::open(self.address(from, to), port, there, back).await?;
                self.links().proxies.insert((from, to), proxy);
            }
        }
        self.links().nodes.insert(id, port);
        Ok(())
    }

    /// Closes the proxies and connections of a node that has been removed.
    pub(crate) fn close(&self, id: u64) {
        let mut links = self.links();
        links.nodes.remove(&id);
        links.proxies.retain(|(from, to), proxy| {
            let stays = *from != id && *to != id;
            if !stays {
                proxy.abort();
            }
            stays
        });
        for ((from, to), flow) in &links.flows {
            if *from == id || *to == id {
                flow.cut();
            }
        }
    }

    /// Returns the address of the proxy through which node `from` reaches node `to`.
    pub(crate) fn address(&self, from: u64, to: u64) -> SocketAddr {
        let address = Ipv4Addr::new(127, 1, from as u8, to as u8);
        SocketAddr::new(IpAddr::V4(address), self.port)
    }

    /// Returns the proxy addresses through which node `from` reaches all other possible nodes.
    pub(crate) fn addresses(&self, from: u64) -> Vec<(u64, String)> {
        let others = (1..=MAX_NODE_ID).filter(|to| *to != from);
        others.map(|to| (to, self.address(from, to).to_string())).collect()
    }

    /// Returns the ids of the current nodes.
    pub(crate) fn ids(&self) -> Vec<u64> {
        self.links().nodes.keys().copied().collect()
    }

    /// Returns the fault controls for the traffic from one node to another.
    pub(crate) fn flow(&self, from: u64, to: u64) -> Arc<Flow> {
        Arc::clone(self.links().flows.entry((from, to)).or_default())
    }

    /// Returns all links between two groups of nodes, in both directions.
    pub(crate) fn between(one: &[u64], other: &[u64]) -> Vec<(u64, u64)> {
        let mut pairs = Vec::new();
        for a in one {
            for b in other.iter().filter(|b| *b != a) {
                pairs.extend([(*a, *b), (*b, *a)]);
            }
        }
        pairs
    }

    /// Sets the network faults for the traffic of each (sender, receiver) pair of nodes.
    pub(crate) fn set(&self, pairs: &[(u64, u64)], mode: Mode) {
        for (from, to) in pairs {
            self.flow(*from, *to).set(mode);
        }
    }

    /// Returns the total traffic that faults have affected between the given (sender, receiver) pairs of nodes.
    pub(crate) fn affected(&self, pairs: &[(u64, u64)]) -> Affected {
        pairs.iter().map(|(from, to)| self.flow(*from, *to).affected()).sum()
    }

    /// Makes the kernel drop `percent` percent of the packets between the given (sender, receiver) pairs of nodes,
    /// until the returned guard is dropped. Only one guard can exist at a time.
    pub(crate) fn lose(&self, pairs: &[(u64, u64)], percent: u32) -> std::io::Result<PacketLoss> {
        let lossy = LossyLinks {
            to: pairs.iter().map(|(from, to)| self.address(*from, *to).ip()).collect(),
            from: pairs.iter().map(|(from, to)| self.address(*to, *from).ip()).collect(),
        };
        PacketLoss::begin(self.port, &lossy, percent)
    }

    /// Removes all faults from the proxied links between nodes.
    pub(crate) fn heal(&self) {
        for flow in self.links().flows.values() {
            flow.set(Mode::default());
        }
    }
}
