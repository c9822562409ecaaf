//! Tests the memory use of the commands that read a backup.

use super::*;

/// The smallest `memory_limit` that a node accepts with the default cache.
const LIMIT_MIB: u64 = 420;

/// Runs a command, and returns the last value of its peak resident memory, in MiB.
async fn peak_memory(arguments: &[&str]) -> u64 {
    let mut command = Command::new(muster_tests::binary());
    let mut child = command.args(arguments).kill_on_drop(true).spawn().unwrap();
    let file = format!("/proc/{}/status", child.id().unwrap());
    let mut peak = None;
    let exit = eventually("the command exits", 3 * LONG, || {
        let status = std::fs::read_to_string(&file).unwrap_or_default();
        let mut words = status.split_whitespace().skip_while(|word| *word != "VmHWM:");
        peak = peak.max(words.nth(1).map(|kib| kib.parse::<u64>().unwrap() >> 10));
        std::future::ready(child.try_wait().unwrap())
    });
    assert!(exit.await.success(), "{arguments:?}");
    peak.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replay_of_large_jobs_fits_smallest_memory_limit() {
    let dir = tempfile::tempdir().unwrap();
    let table = table(dir.path(), &text(&dir.path().join("backups")), "").await;
    let mut old = single_node(dir.path(), "old", &table);
    let client = start_and_back_up(&mut old).await;
    for _ in 0..1_000 {
        let job = RawJob::new("large", vec![7; 200 << 10]);
        client.enqueue_raw(job, Enqueue::new()).await.unwrap();
    }
    archived(&client, settled(&old).await.0).await;
    old.kill_all();

    let mut new = single_node(dir.path(), "new", &table);
    let file = text(new.config_file(1));
    let verify = peak_memory(&["backup", "verify", "--config", &file]).await;
    let restore = peak_memory(&["backup", "restore", "--all-nodes", "--config", &file]).await;
    assert!(
        verify.max(restore) < LIMIT_MIB,
        "verify used {verify} MiB, and restore {restore} MiB"
    );
    new.start_all();
    new.leader().await;
    let client = new.client().await;
    let jobs = states(&client).await;
    assert_eq!(jobs.len(), 1_000);
    let job = client.get(jobs[500].0.parse().unwrap()).await.unwrap();
    assert!(job.payload == vec![7; 200 << 10]);
}
