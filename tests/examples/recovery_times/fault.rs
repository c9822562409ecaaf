//! The faults whose recovery time is measured, the operator's response to each, and the condition for full recovery.

use std::time::{Duration, Instant};

use clap::ValueEnum;
use muster_client::{Client, NewNode};
use muster_tests::{Cluster, SmallDisk, damage, eventually};

const TIMEOUT: Duration = Duration::from_mins(1);
/// How long the leader stays frozen. This is longer than any leader lease.
const FREEZE_DURATION: Duration = Duration::from_secs(3);
const DISK_BYTES: u64 = 640 << 20;
const SMALL_DISK_CONFIG: &str = "\n[store]\ndisk_reserve = \"64MiB\"\nflush_interval = \"2s\"\n";

/// What can happen to a cluster of three nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Fault {
    /// SIGKILL of a follower, which is started again at once
    FollowerKilled,
    /// SIGKILL of the leader, which is started again at once
    LeaderKilled,
    /// SIGKILL of two of three, which are started again at once
    MajorityKilled,
    /// SIGKILL of all, which are started again at once
    AllKilled,
    /// SIGTERM of each node in turn, as an upgrade does
    RollingRestart,
    /// SIGSTOP of the leader for three seconds
    LeaderFrozen,
    /// Bits flipped in the log of a killed follower: it refills itself
    LogDamaged,
    /// Bits flipped in the state of a killed leader: it refills itself
    StateDamaged,
    /// The disk of a node is gone: another node replaces it
    DiskLost,
    /// The leader's file system is full until another leads, then there is room again
    DiskFull,
}

/// The timestamps of one injection of a fault.
pub struct Injection {
    /// When the fault was injected.
    pub injected: Instant,
    /// When recovery could start, because the node was restarted or the fault ended.
    pub repaired: Instant,
    /// When every node had applied all log entries that were committed before the node was restarted or the fault
    /// ended.
    pub recovered: Instant,
}

/// The cluster under test and its disks.
pub struct Testbed {
    // Declared first, so that the nodes stop before their disks are unmounted.
    pub cluster: Cluster,
    disks: Vec<SmallDisk>,
    newest: u64,
}

impl Testbed {
    pub async fn new(fault: Fault) -> Self {
        let small = fault == Fault::DiskFull;
        let mut cluster = Cluster::prepare(if small { SMALL_DISK_CONFIG } else { "" });
        let ids = cluster.ids();
        let mount = |id: &u64| SmallDisk::mount(&cluster.data(*id), DISK_BYTES);
        let disks = if small {
            ids.iter().map(mount).collect()
        } else {
            Vec::new()
        };
        cluster.start_all();
        cluster.leader().await;
        Self {
            cluster,
            disks,
            newest: 3,
        }
    }

    /// Waits until every node has applied all entries that were committed at the time of the call.
    async fn wait_until_recovered(&self, client: &Client) -> Instant {
        let target = eventually("the cluster answers", TIMEOUT, || async {
            Some(client.cluster_status().await.ok()?.applied_index)
        })
        .await;
        for id in self.cluster.ids() {
            eventually("the node has caught up", TIMEOUT, || async {
                let status = self.cluster.status(id).await?;
                (status.applied_index >= target && !status.storage.refilling).then_some(())
            })
            .await;
        }
        Instant::now()
    }

    fn kill(&mut self, ids: &[u64]) -> Instant {
        let injected = Instant::now();
        for id in ids {
            self.cluster.kill(*id);
        }
        injected
    }

    fn start(&mut self, ids: &[u64]) -> Instant {
        for id in ids {
            self.cluster.start_node(*id);
        }
        Instant::now()
    }
}

impl Fault {
    pub fn name(self) -> String {
        let value = self.to_possible_value().expect("no variant is hidden");
        value.get_help().map_or_else(String::new, ToString::to_string)
    }

    /// Returns the requirement of this fault that the machine does not meet, if any.
    pub fn missing_requirement(self) -> Option<&'static str> {
        if self == Self::DiskFull {
            SmallDisk::missing_requirement()
        } else {
            None
        }
    }

    /// Injects the fault once and waits until the cluster has recovered.
    pub async fn inject(self, testbed: &mut Testbed, client: &Client) -> Injection {
        let leader = testbed.cluster.leader().await;
        let follower = testbed.cluster.follower().await;
        let (injected, repaired) = match self {
            Self::FollowerKilled => (testbed.kill(&[follower]), testbed.start(&[follower])),
            Self::LeaderKilled => (testbed.kill(&[leader]), testbed.start(&[leader])),
            Self::MajorityKilled => {
                let ids = [leader, follower];
                (testbed.kill(&ids), testbed.start(&ids))
            }
            Self::AllKilled => {
                let injected = Instant::now();
                testbed.cluster.kill_all();
                (injected, testbed.start(&testbed.cluster.ids()))
            }
            Self::RollingRestart => {
                let injected = Instant::now();
                for id in testbed.cluster.ids() {
                    let code = testbed.cluster.terminate(id).await;
                    assert_eq!(code, Some(0), "node {id} ends well");
                    testbed.start(&[id]);
                    testbed.wait_until_recovered(client).await;
                }
                (injected, injected)
            }
            Self::LeaderFrozen => {
                let injected = Instant::now();
                testbed.cluster.pause(leader);
                tokio::time::sleep(FREEZE_DURATION).await;
                testbed.cluster.resume(leader);
                (injected, Instant::now())
            }
            Self::LogDamaged => {
                let injected = testbed.kill(&[follower]);
                damage::corrupt_log(&testbed.cluster.data(follower));
                (injected, testbed.start(&[follower]))
            }
            Self::StateDamaged => {
                let injected = testbed.kill(&[leader]);
                damage::corrupt_state(&testbed.cluster.data(leader));
                (injected, testbed.start(&[leader]))
            }
            Self::DiskLost => replace(testbed, client, follower).await,
            Self::DiskFull => fill(testbed, leader).await,
        };
        let recovered = testbed.wait_until_recovered(client).await;
        Injection {
            injected,
            repaired,
            recovered,
        }
    }
}

/// Wipes a node's disk and replaces the node with a new one.
async fn replace(testbed: &mut Testbed, client: &Client, lost: u64) -> (Instant, Instant) {
    let injected = testbed.kill(&[lost]);
    let cluster = &mut testbed.cluster;
    cluster.wipe(lost);
    cluster.forget(lost);
    testbed.newest += 1;
    let node = testbed.newest;
    cluster.prepare_node(node);
    let new = NewNode {
        node_id: node,
        replaces: Some(lost),
        ..NewNode::default()
    };
    let token = client.create_join_token(&new).await.expect("a token");
    cluster.start_joining(node, &token.token);
    let repaired = Instant::now();
    eventually("the node votes", TIMEOUT, || async {
        let status = client.cluster_status().await.ok()?;
        let last = status.last_change.filter(|change| change.node_id == node)?;
        last.is_done().then_some(())
    })
    .await;
    (injected, repaired)
}

/// Fills the leader's disk, waits until it transfers leadership, and frees the space again.
async fn fill(testbed: &mut Testbed, leader: u64) -> (Instant, Instant) {
    let injected = Instant::now();
    let disk = &testbed.disks[leader as usize - 1];
    disk.fill();
    let cluster = &testbed.cluster;
    eventually("another leads", TIMEOUT, || async {
        let status = cluster.status(leader).await?;
        (status.leader_id.is_some() && status.leader_id != Some(leader)).then_some(())
    })
    .await;
    disk.free();
    let repaired = Instant::now();
    eventually("the node sees its room", TIMEOUT, || async {
        (cluster.status(leader).await?.storage.room != "out").then_some(())
    })
    .await;
    (injected, repaired)
}
