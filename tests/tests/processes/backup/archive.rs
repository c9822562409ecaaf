//! Tests the entries that were applied after the last periodic upload.

use super::*;

/// Returns a cluster with ten jobs that its archive lacks, and its `[backup]` table.
async fn cluster_with_unarchived_jobs(dir: &Path, nodes: usize) -> (Cluster, String) {
    let table = table(dir, &text(&dir.join("backups")), "").await.replace("200ms", "5m");
    let mut cluster = Cluster::prepare_in(dir, &NodePorts::choose(nodes), &table, |_| Vec::new());
    let client = start_and_back_up(&mut cluster).await;
    for _ in 0..10 {
        client.enqueue_raw(job("late"), Enqueue::new()).await.unwrap();
    }
    (cluster, table)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn status_counts_entries_since_last_upload() {
    let dir = tempfile::tempdir().unwrap();
    let (cluster, _) = cluster_with_unarchived_jobs(dir.path(), 1).await;
    let leader = cluster.client().await;
    let archive = leader.backup_status().await.unwrap().archive.unwrap();
    assert!(archive.lag_entries >= 10, "{archive:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn graceful_stop_archives_all_acknowledged_jobs() {
    let dir = tempfile::tempdir().unwrap();
    let (mut old, table) = cluster_with_unarchived_jobs(dir.path(), 3).await;
    // The leader's successor stops before its first periodic upload.
    let (mut ids, leader) = (old.ids(), old.leader().await);
    ids.sort_by_key(|id| *id != leader);
    for id in ids {
        assert_eq!(old.terminate(id).await, Some(0));
    }
    let mut new = single_node(dir.path(), "new", &table);
    restore_into(&new, &[]).await.assert_success();
    new.start_all();
    new.leader().await;
    assert_eq!(states(&new.client().await).await.len(), 10);
}
