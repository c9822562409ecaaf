//! Tests that a full disk causes clear write errors, that reads continue, and that the cluster recovers when space is
//! freed.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "test helpers")]

use std::path::Path;
use std::time::{Duration, Instant};

use muster_client::{Client, Code, Enqueue, JobId, JobState, RawJob};
use muster_store::{Checkpoint, Store, StoreOptions};
use muster_tests::{Cluster, SmallDisk, eventually};

const LONG: Duration = Duration::from_secs(40);
const SIZE: u64 = 640 << 20;
const TABLES: &str = "\n[store]\ndisk_reserve = \"64MiB\"\nflush_interval = \"2s\"\n";

/// A cluster in which each node has its own small disk.
struct SmallDiskCluster {
    // Declared first so that the nodes stop before their disks are unmounted.
    cluster: Cluster,
    disks: Vec<SmallDisk>,
}

impl SmallDiskCluster {
    async fn start() -> Self {
        if let Some(need) = SmallDisk::missing_requirement() {
            panic!("this test needs {need}");
        }
        let mut cluster = Cluster::prepare(TABLES);
        let disks = cluster
            .ids()
            .iter()
            .map(|id| SmallDisk::mount(&cluster.data(*id), SIZE))
            .collect();
        cluster.start_all();
        cluster.leader().await;
        Self { cluster, disks }
    }

    fn fill(&self, ids: &[u64]) {
        for id in ids {
            self.disks[*id as usize - 1].fill();
        }
    }

    fn free(&self, ids: &[u64]) {
        for id in ids {
            self.disks[*id as usize - 1].free();
        }
    }

    async fn wait_for_disk_state(&self, id: u64, expected: &str) {
        eventually("the node reports the expected disk state", LONG, || async {
            (self.cluster.status(id).await?.storage.room == expected).then_some(())
        })
        .await;
    }

    fn assert_all_running(&mut self) {
        for id in self.cluster.ids() {
            assert_eq!(
                self.cluster.ended(id),
                None,
                "node {id} ended: {}",
                self.cluster.log(id)
            );
        }
    }
}

async fn enqueue(client: &Client, deadline: Duration) -> muster_client::Result<JobId> {
    let job = RawJob::new("echo", vec![7_u8; 1_000]);
    let enqueued = client.enqueue_raw(job, Enqueue::new().deadline(deadline)).await?;
    Ok(enqueued.id)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_full_disk_does_not_stop_cluster() {
    let mut fixture = SmallDiskCluster::start().await;
    let client = fixture.cluster.client().await;
    let mut ids = vec![enqueue(&client, LONG).await.unwrap()];
    for leads in [true, false] {
        let leader = fixture.cluster.leader().await;
        let victim = if leads {
            leader
        } else {
            fixture.cluster.follower().await
        };
        fixture.fill(&[victim]);
        fixture.wait_for_disk_state(victim, "out").await;
        // A leader with a full disk transfers leadership, and the other nodes continue to accept jobs.
        eventually("another node is the leader", LONG, || async {
            let status = fixture.cluster.status(victim).await?;
            (status.leader_id.is_some() && status.leader_id != Some(victim)).then_some(())
        })
        .await;
        for _ in 0..50 {
            ids.push(enqueue(&client, LONG).await.unwrap());
        }
        fixture.assert_all_running();
        fixture.free(&[victim]);
        let freed_at = Instant::now();
        fixture.cluster.agree().await;
        println!(
            "node {victim} takes part again {:?} after there was room",
            freed_at.elapsed()
        );
        fixture.assert_all_running();
    }
    for id in ids {
        client.get(id).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn majority_with_full_disks_rejects_writes_serves_reads_and_recovers() {
    let mut fixture = SmallDiskCluster::start().await;
    let client = fixture.cluster.client().await;
    let mut ids = Vec::new();
    for round in 0..3 {
        for _ in 0..20 {
            ids.push(enqueue(&client, LONG).await.unwrap());
        }
        let leader = fixture.cluster.leader().await;
        let mut full = fixture.cluster.ids();
        full.retain(|id| *id != leader);
        if round == 1 {
            full.pop();
        }
        // The leader's disk fills last. Otherwise it could transfer leadership just as the majority fills up, and a
        // new leader serves no reads until it has committed an entry.
        if round > 0 {
            full.push(leader);
        }
        for id in &full {
            fixture.fill(&[*id]);
            fixture.wait_for_disk_state(*id, "out").await;
        }
        // A leader reports its full disk just before it starts to reject commands.
        eventually("the leader rejects all commands", LONG, || async {
            let metrics = fixture.cluster.metrics(leader).await?;
            metrics
                .lines()
                .any(|line| line == "muster_disk_refusing 2")
                .then_some(())
        })
        .await;
        let rejection = eventually("an enqueue is rejected with DISK_FULL", LONG, || async {
            match enqueue(&client, Duration::from_millis(300)).await {
                Ok(id) => panic!("{id} was accepted although the disks of {full:?} are full"),
                Err(error) => error.reason().filter(|reason| reason.reason == "DISK_FULL").cloned(),
            }
        })
        .await;
        assert_eq!(rejection.code, Code::ResourceExhausted);
        assert!(
            rejection.retry_after.is_some() && rejection.message.contains("disks"),
            "{rejection:?}"
        );
        for id in ids.iter().rev().take(5) {
            assert_eq!(client.get(*id).await.unwrap().state, JobState::Available);
        }
        // Wait for longer than the flush interval: no flush may crash a node while its disk is full.
        tokio::time::sleep(Duration::from_secs(3)).await;
        fixture.assert_all_running();
        fixture.free(&full);
        let freed_at = Instant::now();
        ids.push(enqueue(&client, LONG).await.unwrap());
        println!(
            "full {full:?}: the first job is accepted {:?} after there was room",
            freed_at.elapsed()
        );
        fixture.assert_all_running();
        fixture.cluster.agree().await;
    }
    for id in ids {
        client.get(id).await.unwrap();
    }
}

/// Opens a store that has one table file and one unflushed checkpoint, and then fills its disk.
fn store_on_full_disk(dir: &Path) -> (SmallDisk, Store) {
    let disk = SmallDisk::mount(dir, SIZE);
    let options = StoreOptions {
        flush_interval: Duration::from_hours(1),
        ..StoreOptions::new(dir)
    };
    let store = Store::open(options).unwrap();
    store.state().write(Checkpoint::default()).unwrap();
    store.state().flush().unwrap();
    store.state().write(Checkpoint::default()).unwrap();
    disk.fill();
    (disk, store)
}

#[tokio::test]
async fn flush_succeeds_after_a_compaction_ran_out_of_space() {
    let dir = tempfile::tempdir().unwrap();
    let (disk, store) = store_on_full_disk(dir.path());
    // RocksDB compacts the table file when the verification releases its snapshot.
    store.state().verify().unwrap();
    eventually("a compaction fails", LONG, async || {
        (store.state().properties().background_errors > 0).then_some(())
    })
    .await;
    disk.free();
    store.state().flush().unwrap();
}

#[test]
fn flush_is_fatal_if_the_disk_stays_full() {
    let dir = tempfile::tempdir().unwrap();
    let (_disk, store) = store_on_full_disk(dir.path());
    let error = store.state().flush().unwrap_err();
    assert!(error.to_string().contains("No space left on device"), "{error}");
    assert!(store.state().write(Checkpoint::default()).is_err());
}
