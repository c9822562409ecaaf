//! Fails the disk sync of each kind of file once. The node must exit within a second, acknowledge nothing more, and
//! restart with all acknowledged data.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "test helpers")]

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use muster_client::{Client, Enqueue, JobId, RawJob};
use muster_tests::{Cluster, NodePorts, Syncs, eventually, sync_shim};
use rand::Rng;
use tempfile::TempDir;

const LONG: Duration = Duration::from_secs(40);
/// Settings for `cluster.toml` with short intervals and a small log, so that flushes, purges and snapshots all cause
/// disk syncs early in the test.
const TABLES: &str = "\n[store]\nflush_interval = \"300ms\"\n[raft]\nlog_keep_bytes = \"1MiB\"\n[server.checkpoint]\npause_max = \"100ms\"\n";

/// A single-node cluster with a preloaded library that records the node's disk syncs and makes selected ones fail.
struct Fixture {
    cluster: Cluster,
    log: PathBuf,
    armed: PathBuf,
    _dir: TempDir,
}

impl Fixture {
    fn new() -> Self {
        let dir = tempfile::Builder::new().prefix("muster-test-").tempdir().unwrap();
        let shim = sync_shim(dir.path()).expect("this test needs cc, a C compiler");
        let mut cluster = Cluster::prepare_in(dir.path(), &NodePorts::choose(1), TABLES, |_| Vec::new());
        let (log, armed) = (dir.path().join("syncs"), dir.path().join("armed"));
        cluster.set_environment(1, "LD_PRELOAD", shim.to_str().unwrap());
        cluster.set_environment(1, "SYNC_LOG", log.to_str().unwrap());
        cluster.set_environment(1, "SYNC_ARMED", armed.to_str().unwrap());
        Self {
            cluster,
            log,
            armed,
            _dir: dir,
        }
    }

    fn start(&mut self, fail: &str) {
        let _old = std::fs::remove_file(&self.log);
        self.cluster.set_environment(1, "SYNC_FAIL", fail);
        self.cluster.start_node(1);
    }

    fn arm(&self) {
        std::fs::write(&self.armed, "").unwrap();
    }

    fn disarm(&self) {
        let _gone = std::fs::remove_file(&self.armed);
    }

    /// Waits for the node to exit, and checks its exit code and that it exited within a second of the failed sync.
    async fn assert_exits(&mut self, what: &str) {
        let status = eventually("the node exits", LONG, || {
            let ended = self.cluster.ended(1);
            async move { ended }
        })
        .await;
        let ended = now();
        let (kind, failed) = Syncs::read(&self.log).failed.expect("a sync failed");
        let took = ended.saturating_sub(failed);
        println!(
            "{what}: {kind} failed, the node ended with {:?} after {took} ms",
            status.code()
        );
        assert!(
            matches!(status.code(), Some(4 | 5)),
            "{what}: {status:?}\n{}",
            self.cluster.log(1)
        );
        assert!(took < 1_000, "{what}: {took} ms");
    }
}

fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as u64
}

/// The id of each acknowledged job, with the time in Unix milliseconds at which its call started.
#[derive(Clone, Default)]
struct Acknowledgements(Arc<Mutex<Vec<(JobId, u64)>>>);

/// Spawns a task that enqueues jobs until it is aborted.
fn load(client: &Client) -> (Acknowledgements, tokio::task::JoinHandle<()>) {
    let acks = Acknowledgements::default();
    let (recorded, client) = (acks.clone(), client.clone());
    let task = tokio::spawn(async move {
        loop {
            let started_at = now();
            // Random data does not compress, so the log grows by the full payload size.
            let mut payload = vec![0; 100_000];
            rand::rng().fill_bytes(&mut payload);
            let job = RawJob::new("echo", payload);
            match client
                .enqueue_raw(job, Enqueue::new().deadline(Duration::from_secs(1)))
                .await
            {
                Ok(enqueued) => recorded.0.lock().unwrap().push((enqueued.id, started_at)),
                Err(_) => tokio::time::sleep(Duration::from_millis(5)).await,
            }
        }
    });
    (acks, task)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_kind_of_sync_fails_once_under_load() {
    let mut fixture = Fixture::new();
    // Discover which kinds of sync a running node performs.
    fixture.start("");
    fixture.cluster.leader().await;
    let client = fixture.cluster.client().await;
    let startup_syncs = Syncs::read(&fixture.log).kinds.len();
    let (acks, loading) = load(&client);
    eventually("flushes and a purge", LONG, || async {
        let kinds = Syncs::read(&fixture.log).kinds;
        let kinds: BTreeSet<_> = kinds[startup_syncs..].iter().cloned().collect();
        let all = [
            "log:table",
            "log:write-ahead-file",
            "log:manifest",
            "state:table",
            "state:manifest",
            "top:mark-a",
            "top:mark-b",
        ];
        (all.iter().all(|kind| kinds.contains(*kind)) && fixture.cluster.log(1).contains("purged the log"))
            .then_some(())
    })
    .await;
    loading.abort();
    let kinds: BTreeSet<_> = Syncs::read(&fixture.log).kinds[startup_syncs..]
        .iter()
        .cloned()
        .collect();
    fixture.cluster.kill(1);
    println!("synced while running: {kinds:?}");
    let mut acknowledged: Vec<JobId> = acks.0.lock().unwrap().iter().map(|(id, _)| *id).collect();

    for kind in &kinds {
        fixture.disarm();
        fixture.start(kind);
        fixture.cluster.leader().await;
        let client = fixture.cluster.client().await;
        let (acks, loading) = load(&client);
        fixture.arm();
        fixture.assert_exits(kind).await;
        loading.abort();
        let (_, failed) = Syncs::read(&fixture.log).failed.unwrap();
        let acks = acks.0.lock().unwrap().clone();
        if kind.starts_with("log:write") || kind.starts_with("top:mark") {
            let late: Vec<_> = acks.iter().filter(|(_, started_at)| *started_at > failed).collect();
            assert!(late.is_empty(), "{kind}: acknowledged after the failure: {late:?}");
        }
        acknowledged.extend(acks.iter().map(|(id, _)| *id));
    }
    fixture.start("");
    fixture.cluster.leader().await;
    let client = fixture.cluster.client().await;
    println!("{} acknowledged", acknowledged.len());
    for id in acknowledged {
        client.get(id).await.expect("an acknowledged job is there");
    }
}

/// Restarts a node so that the n-th disk sync of its startup fails, once for each n that `pick` selects. Checks that
/// the node exits each time and loses no job.
async fn failing_starts(pick: impl Fn(usize) -> bool) {
    let mut fixture = Fixture::new();
    fixture.start("");
    fixture.cluster.leader().await;
    let client = fixture.cluster.client().await;
    let fresh = Syncs::read(&fixture.log).kinds.len();
    let mut ids = Vec::new();
    for _ in 0..20 {
        let job = RawJob::new("echo", vec![7_u8; 8_000]);
        ids.push(client.enqueue_raw(job, Enqueue::new()).await.unwrap().id);
    }
    fixture.cluster.kill(1);
    fixture.start("");
    fixture.cluster.leader().await;
    let again = Syncs::read(&fixture.log).kinds.len();
    fixture.cluster.kill(1);
    println!("{fresh} syncs in the start of a new node, {again} in that of an old one");
    for number in (1..=again).filter(|number| pick(*number)) {
        fixture.arm();
        fixture.start(&format!("#{number}"));
        fixture.assert_exits(&format!("sync {number} of a start")).await;
    }
    fixture.start("");
    fixture.cluster.leader().await;
    let client = fixture.cluster.client().await;
    for id in ids {
        client.get(id).await.expect("an acknowledged job is there");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failed_sync_during_startup_stops_node() {
    let offset = (muster_tests::seed() % 4) as usize;
    failing_starts(|number| number % 4 == offset).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "takes long"]
async fn every_startup_sync_fails_in_turn() {
    failing_starts(|_| true).await;
}

/// Covers the disk syncs that a node performs while it repairs itself from a peer's snapshot and log. A node with
/// corrupt data is started repeatedly, and a different sync fails each time.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refill_resumes_after_any_failed_sync() {
    let dir = tempfile::Builder::new().prefix("muster-test-").tempdir().unwrap();
    let shim = sync_shim(dir.path()).expect("this test needs cc, a C compiler");
    let mut cluster = Cluster::start_with(TABLES).await;
    let client = cluster.client().await;
    let (acks, loading) = load(&client);
    let victim = cluster.follower().await;
    // Wait until the other nodes have purged the log entries that the victim would need.
    let others: Vec<_> = cluster.ids().into_iter().filter(|id| *id != victim).collect();
    eventually("purges", LONG, || async {
        let purged = |id: &u64| cluster.log(*id).contains("purged the log");
        others.iter().all(purged).then_some(())
    })
    .await;
    loading.abort();
    cluster.kill(victim);
    let log = dir.path().join("syncs");
    cluster.set_environment(victim, "LD_PRELOAD", shim.to_str().unwrap());
    cluster.set_environment(victim, "SYNC_LOG", log.to_str().unwrap());
    let armed = dir.path().join("armed");
    cluster.set_environment(victim, "SYNC_ARMED", armed.to_str().unwrap());
    let (mut failed, mut kinds) = (0, BTreeSet::new());
    for number in (muster_tests::seed() % 5 + 1..).step_by(5) {
        if cluster.data(victim).join("log").is_dir() {
            muster_tests::damage::corrupt_log(&cluster.data(victim));
        }
        let _old = std::fs::remove_file(&log);
        std::fs::write(&armed, "").unwrap();
        cluster.set_environment(victim, "SYNC_FAIL", &format!("#{number}"));
        let completed = cluster.log(victim).matches("refill complete").count();
        cluster.start_node(victim);
        let outcome = eventually("the node exits or is refilled", LONG, || {
            let ended = cluster.ended(victim);
            let refilled = cluster.log(victim).matches("refill complete").count() > completed;
            async move {
                match ended {
                    Some(status) => Some(Some(status)),
                    None => refilled.then_some(None),
                }
            }
        })
        .await;
        let Some(status) = outcome else {
            let _gone = std::fs::remove_file(&armed);
            if Syncs::read(&log).failed.is_none() {
                break;
            }
            // The sync failed while the node was inspecting data that is already corrupt, so the node continued.
            cluster.kill(victim);
            continue;
        };
        let (kind, _) = Syncs::read(&log).failed.expect("a sync failed");
        assert!(
            matches!(status.code(), Some(4 | 5)),
            "{number}: {status:?}\n{}",
            cluster.log(victim)
        );
        failed += 1;
        kinds.insert(kind);
    }
    println!("{failed} failed syncs of a refill, of these kinds: {kinds:?}");
    assert!(kinds.iter().any(|kind| kind.starts_with("state:")), "{kinds:?}");
    cluster.agree().await;
    let acks = acks.0.lock().unwrap().clone();
    assert!(failed > 5 && !acks.is_empty(), "{failed} {}", acks.len());
    for (id, _) in acks {
        client.get(id).await.expect("an acknowledged job is there");
    }
}
