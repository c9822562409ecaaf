//! Activities that make a node reach a failpoint. Each runs until it is stopped and leaves no operation incomplete.

use std::sync::atomic::Ordering;
use std::time::Duration;

use muster_client::Client;
use rand::rngs::StdRng;
use tokio::sync::watch;
use tokio::time::Instant;

use super::plan::Trigger;
use crate::chaos::faults::{Fault, Injector, Operator, RECOVERY_TIMEOUT, trouble_workers};
use crate::chaos::load;
use crate::chaos::net::{Mode, Net};
use crate::damage;

/// The delay between two repetitions of the activity that triggers a failpoint.
const PAUSE: Duration = Duration::from_millis(200);
/// How long a follower stays down to trigger a failpoint. This is longer than a worker session survives without its
/// node.
const DOWNTIME: Duration = Duration::from_secs(5);
/// How long a leader stays partitioned. This is longer than an election takes.
const PARTITION_DURATION: Duration = Duration::from_millis(2_500);
/// How long an activity that triggers a failpoint, such as a restart or a leadership transfer, waits for its result.
const ROUND_TIMEOUT: Duration = Duration::from_secs(6);

/// Runs the trigger that makes a node reach its armed failpoints.
pub(super) struct TriggerRunner<'a> {
    pub(super) injector: &'a Injector,
    /// The node whose failpoints are armed.
    pub(super) node: u64,
    /// The sequence number of the failpoint trial within the campaign.
    pub(super) number: u32,
    pub(super) stop: watch::Receiver<bool>,
    pub(super) rng: StdRng,
}

impl TriggerRunner<'_> {
    /// Performs the activity that makes the node reach its failpoints. Most activities repeat until `stop` is set.
    pub(super) async fn push(mut self, trigger: Trigger) {
        // These triggers run once, to completion.
        match trigger {
            Trigger::Start => return self.restart().await,
            Trigger::Refill => return self.refill(self.node).await,
            Trigger::Join => return self.join(None).await,
            Trigger::Members => return self.join(Some(self.node)).await,
            _ => {}
        }
        while !*self.stop.borrow() {
            match trigger {
                Trigger::SendSnapshot => {
                    if let Some(other) = self.other_follower() {
                        self.refill(other).await;
                    }
                }
                Trigger::HandOver => self.hand_over().await,
                Trigger::KillLeader => self.kill_leader().await,
                Trigger::Down => self.down().await,
                Trigger::CutOff => self.cut_off().await,
                Trigger::Drain => self.drain().await,
                Trigger::Workers => {
                    trouble_workers(self.injector, Fault::WorkerDrop, &mut self.rng).await;
                    trouble_workers(self.injector, Fault::WorkerKill, &mut self.rng).await;
                }
                Trigger::Backup => self.back_up().await,
                Trigger::Purge => self.fill_log().await,
                Trigger::Load | Trigger::Start | Trigger::Refill | Trigger::Join | Trigger::Members => {}
            }
            self.pause(PAUSE).await;
        }
    }

    /// Sleeps for `time`, or until `stop` is set.
    async fn pause(&mut self, time: Duration) {
        let _ = tokio::time::timeout(time, self.stop.wait_for(|stop| *stop)).await;
    }

    /// Returns a follower other than the node whose failpoints are armed.
    fn other_follower(&self) -> Option<u64> {
        let leader = self.injector.observer.leader();
        let ids = self.injector.net.ids();
        ids.into_iter().find(|id| *id != self.node && Some(*id) != leader)
    }

    fn operator(&self) -> Operator<'_> {
        Operator::new(self.injector)
    }

    /// Kills and restarts the node.
    async fn restart(&mut self) {
        self.injector.kill(self.node);
        self.injector.start(self.node);
        self.injector.expect_down(self.node);
        self.pause(ROUND_TIMEOUT).await;
    }

    /// Corrupts a node's Raft log, and waits until the node has repaired itself with data from its peers.
    async fn refill(&mut self, id: u64) {
        let injector = self.injector;
        injector.kill(id);
        damage::corrupt_log(&injector.cluster().data(id));
        injector.start(id);
        let since = Instant::now();
        let mut refilled = false;
        while !refilled && since.elapsed() < RECOVERY_TIMEOUT {
            injector.expect_down(id);
            // The trial supervises the armed node itself.
            if id != self.node {
                injector.supervise(id);
            }
            refilled = (injector.observer.fetch_status(id).await).is_some_and(|status| !status.storage.refilling);
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        if id != self.node {
            injector.start(id);
        }
        if !refilled {
            let complaint = format!("node {id} with a damaged log is not whole {RECOVERY_TIMEOUT:?} later");
            injector.world.complaints.add(complaint);
        }
    }

    /// Transfers leadership to the armed node, or away from it if it is the leader.
    async fn hand_over(&mut self) {
        let to = match self.injector.observer.leader() {
            Some(leader) if leader == self.node => self.other_follower(),
            _ => Some(self.node),
        };
        if let Some(to) = to {
            // Send the request to a follower, which forwards it.
            let through = self.injector.cluster().address(self.other_follower().unwrap_or(to));
            let client = Client::builder().addresses([through]).deadline(ROUND_TIMEOUT);
            let client = client.connect_lazy().expect("a good address");
            // The transfer may fail, or crash the node.
            tokio::select! {
                _ = client.transfer_leader(to) => {}
                _ = self.stop.wait_for(|stop| *stop) => {}
            }
        }
    }

    /// Kills and restarts the leader. If the armed node is the leader, transfers leadership instead.
    async fn kill_leader(&mut self) {
        match self.injector.observer.leader() {
            Some(leader) if leader != self.node => {
                self.injector.kill(leader);
                self.pause(Duration::from_millis(1_500)).await;
                self.injector.start(leader);
                self.injector.wait_for(leader).await;
            }
            _ => self.hand_over().await,
        }
    }

    async fn down(&mut self) {
        let Some(other) = self.other_follower() else { return };
        self.injector.kill(other);
        self.pause(DOWNTIME).await;
        self.injector.start(other);
        self.injector.wait_for(other).await;
    }

    /// Holds all traffic to and from the armed node for a while. If it is not the leader, transfers leadership to it
    /// instead.
    async fn cut_off(&mut self) {
        if self.injector.observer.leader() != Some(self.node) {
            return self.hand_over().await;
        }
        let net = &self.injector.net;
        let others: Vec<u64> = net.ids().into_iter().filter(|id| *id != self.node).collect();
        let pairs = Net::between(&[self.node], &others);
        net.set(&pairs, Mode::held());
        tokio::time::sleep(PARTITION_DURATION).await;
        net.set(&pairs, Mode::default());
        self.pause(Duration::from_secs(1)).await;
    }

    /// Grows the Raft log with large jobs, so that its old entries are purged.
    async fn fill_log(&mut self) {
        let world = &self.injector.world;
        tokio::select! {
            () = load::fill_log(world, self.number) => {}
            _ = self.stop.wait_for(|stop| *stop) => {}
        }
    }

    async fn drain(&mut self) {
        let client = self.operator().client;
        let _ = client.drain_node(self.node, "failpoints").await;
        self.pause(Duration::from_secs(2)).await;
        let _ = client.undrain_node(self.node).await;
    }

    /// Requests a backup from the node.
    async fn back_up(&mut self) {
        let running = {
            let cluster = self.injector.cluster();
            cluster.spawn_muster_at(&cluster.address(self.node), "backup create")
        };
        tokio::select! {
            _ = running.end() => {}
            _ = self.stop.wait_for(|stop| *stop) => {}
        }
    }

    /// Adds a node and removes it again. The node presents its join token to `member`, or to any member if that is
    /// `None`.
    async fn join(&mut self, member: Option<u64>) {
        let injector = self.injector;
        let id = injector.next_id.load(Ordering::Relaxed);
        let mut operator = Operator::new(injector);
        operator.member = member;
        let done = match operator.grow(0, &mut self.rng).await {
            Ok(_) => operator.remove_member(id).await,
            failed => failed,
        };
        if let Err(reason) = done {
            let complaint = format!("node {id} was to join and to be removed: {reason}");
            injector.world.complaints.add(complaint);
        }
        // Wait until the removed node learns of its removal and exits.
        let since = Instant::now();
        while injector.net.ids().contains(&id) && since.elapsed() < RECOVERY_TIMEOUT {
            injector.check_exits();
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        if injector.net.ids().contains(&id) {
            let complaint = format!("node {id} was removed and is still there {RECOVERY_TIMEOUT:?} later");
            injector.world.complaints.add(complaint);
        }
    }
}
