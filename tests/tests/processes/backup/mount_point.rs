//! Tests restores onto dedicated disks. Mounting them requires root.

use muster_tests::SmallDisk;

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restore_fills_empty_mount_points() {
    if let Some(need) = SmallDisk::missing_requirement() {
        panic!("this test needs {need}");
    }
    let dir = tempfile::tempdir().unwrap();
    let store = "[store]\ndisk_reserve = \"64MiB\"\n";
    let table = table(dir.path(), &text(&dir.path().join("backups")), store).await;
    let mut old = single_node(dir.path(), "old", &table);
    let client = start_and_back_up(&mut old).await;
    client.enqueue_raw(job("mail"), Enqueue::new()).await.unwrap();
    let jobs = states(&client).await;
    assert_eq!(old.terminate(1).await, Some(0));

    let mut new = old.prepare_nested("new", &table);
    let _disks = [1, 2].map(|id| SmallDisk::mount(&new.data(id), 640 << 20));
    std::fs::create_dir(new.data(1).join("lost+found")).unwrap();
    restore_into(&new, &[]).await.assert_success();
    new.start_all();
    new.leader().await;
    assert_eq!(states(&new.client().await).await, jobs);
    new.agree().await;
    new.kill_all();
}
