//! Adds nodes to a running cluster and removes them.

use std::time::Duration;

use super::{Cluster, Exit, NodePorts, START_TIMEOUT};
use crate::wait::eventually;

impl Cluster {
    /// Creates the configuration of an additional node, without starting it. As an operator would write it, the file
    /// lists only the node itself and one running member.
    pub fn prepare_node(&mut self, id: u64) {
        let member = self.processes.iter().find(|process| process.child.is_some());
        let member = member.expect("a node that runs").ports;
        self.prepare_node_with(NodePorts::of(id), &[member], &[]);
    }

    /// Creates the configuration of an additional node, without starting it. `members` are the nodes that it contacts,
    /// and `dial` overrides the addresses at which it reaches its peers.
    pub fn prepare_node_with(&mut self, own: NodePorts, members: &[NodePorts], dial: &[(u64, String)]) {
        let mut nodes = members.to_vec();
        nodes.push(own);
        self.add_process(own, &nodes, dial);
    }

    /// Starts a node that joins with a token. The token remains in its environment for later starts.
    pub fn start_joining(&mut self, id: u64, token: &str) {
        self.set_environment(id, "MUSTER_JOIN", token);
        self.start_node(id);
    }

    /// Removes a stopped node from this cluster's list of processes. Its files are kept.
    pub fn forget(&mut self, id: u64) {
        assert!(self.process(id).child.is_none(), "node {id} runs");
        self.processes.retain(|process| process.ports.id != id);
    }

    /// Changes a node's ports for its next start. The caller must update its configuration file.
    pub fn move_node(&mut self, own: NodePorts) {
        self.process_mut(own.id).ports = own;
    }

    /// Returns a node's ports.
    pub fn ports(&self, id: u64) -> NodePorts {
        self.process(id).ports
    }

    /// Deletes a stopped node's data, to simulate a lost disk. The directory itself is kept, because it may be a mount
    /// point.
    pub fn wipe(&self, id: u64) {
        assert!(self.process(id).child.is_none(), "node {id} runs");
        for entry in std::fs::read_dir(self.data(id)).expect("data that was there") {
            let path = entry.expect("a directory that can be read").path();
            let removed = if path.is_dir() {
                std::fs::remove_dir_all(&path)
            } else {
                std::fs::remove_file(&path)
            };
            removed.expect("data that can be deleted");
        }
    }

    /// Waits until a node exits on its own.
    pub async fn exit(&mut self, id: u64) -> Exit {
        self.exit_within(id, START_TIMEOUT).await
    }

    /// Waits up to `limit` until a node exits on its own, and returns its exit code and log output.
    pub async fn exit_within(&mut self, id: u64, limit: Duration) -> Exit {
        let what = format!("node {id} exits");
        let status = eventually(&what, limit, || {
            let ended = self.ended(id);
            async move { ended }
        })
        .await;
        let code = status.code();
        Exit {
            code,
            stderr: self.log(id),
        }
    }
}
