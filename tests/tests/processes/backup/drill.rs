//! Tests restored copies that run next to their source.

use super::*;

/// Runs a restored cluster until it has a backup and an archive.
async fn run_briefly(copy: &mut Cluster) {
    let client = start_and_back_up(copy).await;
    archived(&client, settled(copy).await.0).await;
    copy.kill_all();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restore_requires_choice_if_source_of_copy_continued() {
    let dir = tempfile::tempdir().unwrap();
    let table = table(dir.path(), &text(&dir.path().join("backups")), "").await;
    let [mut production, mut copy, mut real, next] =
        ["production", "copy", "real", "next"].map(|name| single_node(dir.path(), name, &table));
    let client = start_and_back_up(&mut production).await;
    let id = client.cluster_status().await.unwrap().cluster_id;
    restore_into(&copy, &[]).await.assert_success();
    client.enqueue_raw(job("newer"), Enqueue::new()).await.unwrap();
    archived(&client, settled(&production).await.0).await;
    production.kill_all();
    run_briefly(&mut copy).await;

    restore_into(&real, &[])
        .await
        .assert_failure(&[&id, "continued to run", "--from-cluster"]);
    let restored = restore_into(&real, &["--from-cluster", &id]).await.json();
    run_briefly(&mut real).await;
    // This cluster has replaced both others.
    let chosen = restore_into(&next, &[]).await.json();
    assert_eq!(chosen["from_cluster"].as_str().unwrap(), restored["cluster"]);
}
