//! Tracks the cluster's nodes and which of them may be down.

use std::collections::{HashMap, HashSet};
use std::process::ExitStatus;
use std::sync::{MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

use super::schedule::Injector;
use crate::chaos::applied::AppliedLogs;
use crate::chaos::{residency, sqs};
use crate::{Cluster, NodePorts};

/// The maximum time for a node to start on a busy machine, including the replay of its log.
pub(in crate::chaos) const RECOVERY_TIMEOUT: Duration = Duration::from_mins(1);
/// The maximum time for a refill, which late in a long run copies hundreds of megabytes over faulty links.
pub(super) const REFILL_TIMEOUT: Duration = Duration::from_mins(5);
/// The exit code of a node that the cluster rejects, for example because the node was removed.
pub(in crate::chaos) const EXIT_REJECTED: i32 = 4;

/// The nodes of a chaos run that are down on purpose, being removed or without their data, so that their exit is not
/// reported as a failure.
#[derive(Default)]
pub(crate) struct Exceptions {
    /// Nodes that are down on purpose, until they are restarted.
    down: HashSet<u64>,
    /// Nodes whose removal from the cluster has been requested.
    leaving: HashMap<u64, Leaving>,
    /// Nodes whose data was deleted. They are never restarted.
    lost: HashSet<u64>,
}

impl Exceptions {
    /// Returns whether the node was removed or lost its data, and must therefore not be restarted.
    fn is_gone(&self, id: u64) -> bool {
        self.lost.contains(&id) || self.leaving.get(&id).is_some_and(|leaving| leaving.ended)
    }

    /// Records that a node's process exited because the node was removed from the cluster. Returns `false` if it exited
    /// for another reason.
    fn note_removal(&mut self, id: u64, status: ExitStatus) -> bool {
        match self.leaving.get_mut(&id) {
            Some(leaving) if status.code() == Some(EXIT_REJECTED) => {
                leaving.ended = true;
                true
            }
            _ => false,
        }
    }
}

#[derive(Clone, Copy, Default)]
struct Leaving {
    /// Whether the cluster reports that the node was removed.
    left: bool,
    /// Whether the process exited with the code that indicates its removal.
    ended: bool,
}

impl Injector {
    fn exceptions(&self) -> MutexGuard<'_, Exceptions> {
        self.exceptions.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(in crate::chaos) fn cluster(&self) -> MutexGuard<'_, Cluster> {
        self.cluster.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Marks a node as down on purpose, so that its exit is not reported as a failure until `start` is called for it.
    pub(in crate::chaos) fn expect_down(&self, id: u64) {
        self.exceptions().down.insert(id);
    }

    /// Sends SIGKILL to a node. Returns `false` if it was not running.
    pub(in crate::chaos) fn kill(&self, id: u64) -> bool {
        self.expect_down(id);
        let mut cluster = self.cluster();
        if !cluster.has(id) {
            return false;
        }
        let ran = cluster.ended(id).is_none() && cluster.pid(id).is_some();
        cluster.kill(id);
        ran
    }

    /// Starts a node that is not running, unless it was removed or lost its data.
    pub(in crate::chaos) fn start(&self, id: u64) {
        let mut cluster = self.cluster();
        let mut exceptions = self.exceptions();
        if cluster.has(id) && cluster.pid(id).is_none() && !exceptions.is_gone(id) {
            cluster.start_node(id);
        }
        exceptions.down.remove(&id);
    }

    /// Restarts a node that has exited, as a supervisor would, unless it exited because it was removed. Returns whether
    /// the node was restarted.
    pub(in crate::chaos) fn supervise(&self, id: u64) -> bool {
        let status = {
            let mut cluster = self.cluster();
            if cluster.has(id) { cluster.ended(id) } else { None }
        };
        let restart = status.is_some_and(|status| !self.exceptions().note_removal(id, status));
        if restart {
            self.start(id);
            self.expect_down(id);
        }
        restart
    }

    /// Returns the disk space status that a node reports, such as `enough` or `out`.
    pub(in crate::chaos) async fn room(&self, id: u64) -> Option<&'static str> {
        Some(self.observer.fetch_status(id).await?.storage.room)
    }

    /// Waits until a node responds. The process has just been started or resumed, so any response is fresh. Returns
    /// `false` after a timeout, or immediately if the node will not return.
    pub(in crate::chaos) async fn wait_for(&self, id: u64) -> bool {
        let end = Instant::now() + RECOVERY_TIMEOUT;
        while Instant::now() < end && self.stays(id) {
            if self.observer.fetch_status(id).await.is_some() {
                return true;
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        false
    }

    /// Returns whether the node is still part of the run, meaning that it was not removed and did not lose its data.
    pub(in crate::chaos) fn stays(&self, id: u64) -> bool {
        !self.exceptions().is_gone(id) && self.net.ids().contains(&id)
    }

    /// Sets up a new node's network proxies, configuration, and the disk and clock controls for injecting faults,
    /// without starting it.
    pub(in crate::chaos) async fn prepare(&self, own: NodePorts, members: &[u64]) -> std::io::Result<()> {
        self.net.open(own.id, own.peer).await?;
        let mut cluster = self.cluster();
        let members: Vec<_> = members
            .iter()
            .filter(|id| cluster.has(**id))
            .map(|id| cluster.ports(*id))
            .collect();
        cluster.prepare_node_with(own, &members, &self.net.addresses(own.id));
        AppliedLogs::ask(&mut cluster, own.id);
        residency::configure(&cluster, own.id);
        self.world.sqs_addresses.add(own.id, sqs::configure(&cluster, own.id));
        self.machines.prepare(&mut cluster, own.id)
    }

    /// Registers a node that has joined, so that clients, workers and the observer connect to it.
    pub(in crate::chaos) fn register_member(&self, id: u64) {
        let address = self.cluster().address(id);
        self.world.addresses.add(id, address.clone());
        self.observer.watch(id, address);
    }

    /// Records that a node's removal from the cluster was requested, so that its exit is not reported as a failure.
    pub(in crate::chaos) fn expect_removal(&self, id: u64) {
        self.exceptions().leaving.entry(id).or_default();
    }

    /// Records that a node's removal has completed. Its process must notice the removal and exit.
    pub(in crate::chaos) fn confirm_removal(&self, id: u64) {
        self.exceptions().leaving.entry(id).or_default().left = true;
    }

    /// Records that a node's removal did not happen. If the node exited as if it had been removed, reports that and
    /// restarts it.
    pub(in crate::chaos) fn cancel_removal(&self, id: u64) {
        let leaving = self.exceptions().leaving.remove(&id);
        if leaving.is_some_and(|leaving| leaving.ended) {
            let message = format!("node {id} ended as if it had been removed, which it was not; see node-{id}.log");
            self.world.complaints.add(message);
            self.start(id);
        }
    }

    /// Returns the nodes whose removal from the cluster was requested and that the harness still tracks.
    pub(in crate::chaos) fn leaving(&self) -> Vec<u64> {
        self.exceptions().leaving.keys().copied().collect()
    }

    /// Simulates the loss of a node's disk: kills the node and deletes its data permanently.
    pub(in crate::chaos) fn lose(&self, id: u64) {
        // Mark the node first, so that no other task restarts it.
        self.exceptions().lost.insert(id);
        self.kill(id);
        let cluster = self.cluster();
        if cluster.has(id) {
            cluster.wipe(id);
        }
    }

    /// Starts a node that lost its data under its old id, and returns whether the cluster rejected it. Returns `None`
    /// if the node did not exit within `limit`, because it may not have reached a member.
    pub(in crate::chaos) async fn is_rejected_after_wipe(&self, id: u64, limit: Duration) -> Option<bool> {
        self.cluster().start_node(id);
        let end = Instant::now() + limit;
        while Instant::now() < end {
            if let Some(status) = self.cluster().ended(id) {
                return Some(status.code() == Some(EXIT_REJECTED));
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        self.kill(id);
        None
    }

    /// Removes a node from the harness: its address, its proxies and its process entry. This is idempotent, because
    /// several tasks can notice the same exit.
    pub(in crate::chaos) fn retire(&self, id: u64) {
        self.world.addresses.remove(id);
        self.observer.unwatch(id);
        self.net.close(id);
        let mut cluster = self.cluster();
        if cluster.has(id) {
            cluster.forget(id);
        }
        let mut exceptions = self.exceptions();
        exceptions.down.remove(&id);
        exceptions.leaving.remove(&id);
    }

    /// Reports and restarts nodes that exited unexpectedly, and stops tracking nodes that exited after their removal
    /// from the cluster.
    pub(crate) fn check_exits(&self) {
        for id in self.net.ids() {
            let Some(status) = self.ended(id) else { continue };
            if self.exceptions().note_removal(id, status) {
                continue;
            }
            self.world
                .complaints
                .add(format!("node {id} ended by itself: {status}; see node-{id}.log"));
            self.start(id);
        }
        let gone: Vec<_> = {
            let exceptions = self.exceptions();
            let gone = exceptions
                .leaving
                .iter()
                .filter(|(_, leaving)| leaving.left && leaving.ended);
            gone.map(|(id, _)| *id).collect()
        };
        for id in gone {
            self.retire(id);
        }
    }

    /// Returns the exit status of a node that exited unexpectedly.
    fn ended(&self, id: u64) -> Option<ExitStatus> {
        let mut cluster = self.cluster();
        let exceptions = self.exceptions();
        let expected = exceptions.down.contains(&id) || exceptions.lost.contains(&id);
        if expected || !cluster.has(id) {
            return None;
        }
        cluster.ended(id)
    }

    /// Returns the nodes that remain in the cluster: they have not lost their data, and their removal has not been
    /// requested.
    pub(crate) fn staying(&self) -> Vec<u64> {
        let leaving = self.leaving();
        let mut ids = self.net.ids();
        ids.retain(|id| !leaving.contains(id) && self.stays(*id));
        ids
    }

    /// Searches the nodes' logs for panics, which are otherwise invisible if the process survives them.
    pub(crate) fn check_logs_for_panics(&self) {
        for id in self.staying() {
            let log = self.cluster().log(id);
            if let Some(line) = unexpected_panic(&log) {
                self.world
                    .complaints
                    .add(format!("node {id}: {line}; see node-{id}.log"));
            }
        }
    }

    /// Heals all links, starts all nodes that should be running, and waits until they respond.
    pub(crate) async fn heal(&self) {
        self.net.heal();
        for id in self.net.ids() {
            self.start(id);
        }
        for id in self.staying() {
            if !self.wait_for(id).await {
                self.world.complaints.add(format!(
                    "node {id} does not answer {RECOVERY_TIMEOUT:?} after the last fault"
                ));
            }
        }
    }
}

/// Returns the first panic in a node's log. Ignores the intended panic of a node whose disk fails during a cold read.
fn unexpected_panic(log: &str) -> Option<&str> {
    let is_disk_failure =
        |text: &str| text.starts_with("could not read the cold jobs") && text.ends_with("Input/output error");
    let mut lines = log.lines().zip(log.lines().skip(1).chain([""]));
    lines.find_map(|(line, message)| (line.contains("panicked at") && !is_disk_failure(message)).then_some(line))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_panic_of_a_cold_read_from_a_failed_disk_is_expected() {
        let log = |cause| format!("panicked at a\ncould not read the cold jobs: {cause}\npanicked at b");
        assert_eq!(unexpected_panic(&log("Input/output error")), Some("panicked at b"));
        assert_eq!(unexpected_panic(&log("a record is missing")), Some("panicked at a"));
    }
}
