//! Polls all nodes for the current leader, and checks that nodes at the same applied log index have the same state.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use muster_client::{Client, ClusterStatus};
use muster_sim::history::{Leader, Record, Recorder};
use tokio::task::JoinHandle;

use crate::chaos::world::Complaints;

/// The interval between two status requests to a node.
const POLL_INTERVAL: Duration = Duration::from_millis(150);
/// The timeout of a status request.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Polls the status of all nodes to track the leader and compare their state hashes. Clones share their observations.
#[derive(Clone)]
pub(crate) struct Observer {
    watched: Arc<Mutex<BTreeMap<u64, Watched>>>,
    recorder: Recorder,
    complaints: Complaints,
    seen: Arc<Mutex<Seen>>,
}

struct Watched {
    address: String,
    poller: JoinHandle<()>,
}

#[derive(Default)]
struct Seen {
    /// The term and id of each node that reported itself as the leader. The pairs sort chronologically, because a
    /// second leader in the same term has a greater id.
    leaders: BTreeSet<(u64, u64)>,
    /// The state hash at each applied index, and the node that last reported it.
    hashes: HashMap<u64, (u64, u64)>,
    compared: u64,
}

impl Observer {
    pub(crate) fn new(recorder: &Recorder, complaints: &Complaints) -> Self {
        Self {
            watched: Arc::default(),
            recorder: recorder.clone(),
            complaints: complaints.clone(),
            seen: Arc::default(),
        }
    }

    fn watched(&self) -> MutexGuard<'_, BTreeMap<u64, Watched>> {
        self.watched.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Starts polling a node.
    pub(crate) fn watch(&self, id: u64, address: String) {
        let (observer, client, own) = (self.clone(), client(&address), address.clone());
        let poller = tokio::spawn(async move {
            loop {
                if let Ok(status) = client.node_status(&own).await {
                    observer.take(id, &status);
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        });
        self.watched().insert(id, Watched { address, poller });
    }

    /// Stops polling a node that has left the cluster.
    pub(crate) fn unwatch(&self, id: u64) {
        if let Some(watched) = self.watched().remove(&id) {
            watched.poller.abort();
        }
    }

    /// Stops polling all nodes.
    pub(crate) fn end(&self) {
        self.watched().values().for_each(|watched| watched.poller.abort());
    }

    /// Requests a node's current status over a new connection.
    pub(crate) async fn fetch_status(&self, id: u64) -> Option<ClusterStatus> {
        let address = self.watched().get(&id)?.address.clone();
        let status = client(&address).node_status(&address).await.ok()?;
        self.take(id, &status);
        Some(status)
    }

    fn take(&self, id: u64, status: &ClusterStatus) {
        let mut seen = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
        if status.leader_id == Some(id) && seen.leaders.insert((status.term, id)) {
            self.recorder.record(&Record::Leader(Leader {
                at: self.recorder.now(),
                node: id,
                term: status.term,
            }));
        }
        let (index, hash) = (status.applied_index, status.state_hash);
        if index == 0 {
            // Index 0 is ambiguous: a node that is joining or being repaired from its peers also reports it before it
            // has applied anything.
            return;
        }
        match seen.hashes.insert(index, (hash, id)) {
            Some((other, node)) if node != id => {
                seen.compared += 1;
                if other != hash {
                    self.complaints.add(format!(
                        "at index {index} node {node} has hash {other:016x}, node {id} has {hash:016x}"
                    ));
                }
            }
            _ => {}
        }
    }

    /// Returns the most recent leader that was observed.
    pub(crate) fn leader(&self) -> Option<u64> {
        let seen = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
        seen.leaders.last().map(|(_, id)| *id)
    }

    /// Returns the number of leaders that were observed.
    pub(crate) fn leaders(&self) -> usize {
        self.seen.lock().unwrap_or_else(PoisonError::into_inner).leaders.len()
    }

    /// Returns how often the state hashes of two nodes were compared at the same applied log index.
    pub(crate) fn compared(&self) -> u64 {
        self.seen.lock().unwrap_or_else(PoisonError::into_inner).compared
    }
}

fn client(address: &str) -> Client {
    let client = Client::builder()
        .addresses([address])
        .connect_timeout(RESPONSE_TIMEOUT)
        .attempt_timeout(RESPONSE_TIMEOUT)
        .deadline(RESPONSE_TIMEOUT);
    client.connect_lazy().expect("a good address")
}
