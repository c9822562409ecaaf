//! Tests the log archive during long outages and with a concurrent writer.

use muster_object_storage::{At, Backups, Error};

use crate::harness::{Harness, Node, eventually, options};

const MIB: u64 = 1 << 20;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unarchived_log_is_retained_up_to_hold_limit() {
    let harness = Harness::start(options(), |raft| {
        raft.log_keep_bytes = MIB;
        raft.log_hold_bytes = 12 * MIB;
    })
    .await;
    harness.node.enqueue(0..10).await;
    harness.create().await;
    harness.archived().await;
    let purged = || harness.node.raft.status().purged_index;
    // Make the location unusable by replacing the folder with a file.
    let (log, aside) = (harness.objects("log"), harness.objects("aside"));
    std::fs::rename(&log, &aside).unwrap();
    std::fs::write(&log, "in the way").unwrap();
    let before = harness.node.point();
    harness.node.fill(1_000, 6).await;
    eventually("the failure is reported", || {
        let status = harness.backups.status().archive.unwrap();
        status.error.is_some() && status.lag_entries > 0
    })
    .await;
    // The log now exceeds `log_keep_bytes` but not `log_hold_bytes`, so only archived entries are purged. Mark one more
    // entry as archived, so that its purge proves that the whole log was considered.
    let archived = before.index + 1;
    harness.node.raft.archived(archived);
    eventually("the archived entries are purged", || purged() >= archived).await;
    assert_eq!(purged(), archived);
    harness.node.fill(2_000, 12).await;
    eventually("unarchived entries are purged", || purged() > archived).await;

    // Restore the folder atomically, so that the archive never appears empty.
    let link = harness.objects("link");
    std::os::unix::fs::symlink(&aside, &link).unwrap();
    std::fs::rename(&link, &log).unwrap();
    eventually("the gap is reported", || {
        harness.backups.status().archive.unwrap().gaps == 1
    })
    .await;
    eventually("a backup is created automatically", || {
        harness.files("backups").len() == 2
    })
    .await;
    harness.node.enqueue(5_000..5_010).await;
    let end = harness.archived().await;
    // Points before and after the gap can be restored, but points inside it cannot.
    let early = harness.restore("early", Some(At::Index(before.index))).await.unwrap();
    assert_eq!(early.state_hash, before.hash);
    let inside = harness.restore("inside", Some(At::Index(before.index + 2))).await;
    assert!(matches!(inside, Err(Error::Gap { .. })), "{inside:?}");
    assert!(!harness.data("inside").exists());
    let late = harness.restore("late", None).await.unwrap();
    assert_eq!((late.position.index, late.state_hash), (end, harness.node.point().hash));
}

/// Checks that a gap in the log archive is reported after a simulated unmounted disk, where later segments are written
/// to an empty folder.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn gap_is_reported_when_archive_returns_empty() {
    let harness = Harness::start(options(), |raft| {
        raft.log_keep_bytes = MIB;
        raft.log_hold_bytes = 2 * MIB;
    })
    .await;
    harness.node.enqueue(0..10).await;
    let archived = harness.archived().await;
    let log = harness.objects("log");
    std::fs::remove_dir_all(&log).unwrap();
    std::fs::write(&log, "in the way").unwrap();
    harness.node.fill(1_000, 12).await;
    eventually("log is purged that was not archived", || {
        harness.node.raft.status().purged_index > archived
    })
    .await;
    std::fs::remove_file(&log).unwrap();
    eventually("the gap is reported", || {
        harness.backups.status().archive.unwrap().gaps == 1
    })
    .await;
    eventually("a backup is created automatically", || {
        harness.files("backups").len() == 1
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn divergent_history_of_same_cluster_is_not_archived() {
    let harness = Harness::start(options(), |_| ()).await;
    harness.node.enqueue(0..10).await;
    harness.archived().await;
    drop(harness.backups.clone());
    // Simulate a rollback to a disk snapshot, after which the node continues from the old state.
    let copy = harness.data("copy");
    let Harness {
        dir,
        node,
        location,
        key,
        backups,
    } = harness;
    drop(backups);
    let raft = node.raft.clone();
    node.stop();
    drop(raft);
    muster_store::offline::copy(&dir.path().join("node"), &copy).unwrap();
    for (data, ids) in [(dir.path().join("node"), 100..120), (copy, 200..230)] {
        let node = Node::start(&data, |_| ()).await;
        node.enqueue(ids.clone()).await;
        let backups = Backups::start_at(options(), location.clone(), Some(key.clone()), node.raft.clone());
        let applied = node.point().index;
        if ids.start == 100 {
            // The first history adds entries in a term that the second history also uses.
            eventually("its log is archived", || {
                backups.status().archive.unwrap().archived_index >= applied
            })
            .await;
            node.enqueue(120..130).await;
            let applied = node.point().index;
            eventually("its log is archived", || {
                backups.status().archive.unwrap().archived_index >= applied
            })
            .await;
        } else {
            eventually("the other history is noticed", || {
                let error = backups.status().archive.unwrap().error;
                error.is_some_and(|error| error.contains("a different history"))
            })
            .await;
        }
        drop(backups);
        node.stop();
    }
}
