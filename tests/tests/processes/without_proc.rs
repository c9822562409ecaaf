//! Hides `/proc` in a mount namespace, to test the code that runs on systems without it, such as macOS.

use std::time::Duration;

use muster_client::{Enqueue, JobState, RawJob};
use muster_tests::{Cluster, binary};
use tokio::process::Command;
use tokio::time::timeout;

const LONG: Duration = Duration::from_mins(1);

/// Returns a command that runs `muster` without `/proc`, and with SIGHUP ignored as under `nohup`.
fn muster(arguments: &[&str]) -> Command {
    const SCRIPT: &str = r#"trap '' HUP; mount -t tmpfs none /proc && exec "$0" "$@""#;
    let mut command = Command::new("unshare");
    command
        .args(["--user", "--map-root-user", "--mount", "sh", "-c", SCRIPT])
        .arg(binary())
        .args(arguments)
        .env("XDG_CONFIG_HOME", "/nonexistent")
        .kill_on_drop(true);
    command
}

#[tokio::test]
async fn memory_is_limited() {
    let config = concat!(env!("CARGO_MANIFEST_DIR"), "/../cluster.toml");
    let checked = muster(&["server", "--config", config, "--node", "1", "--check"]).output();
    let checked = timeout(LONG, checked).await.unwrap().unwrap();
    let plan = String::from_utf8_lossy(&checked.stdout);
    assert!(plan.contains("MemoryPlan {\n    limit: 2147483648,"), "{checked:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn worker_runs_commands_and_respects_nohup() {
    let cluster = Cluster::start().await;
    let client = cluster.client().await;
    let _worker = muster(&["worker", "run", "hangup", "--", "sh", "-c", "kill -HUP $PPID $$"])
        .env("MUSTER_ADDRESS", cluster.addresses().join(","))
        .spawn()
        .unwrap();
    for _ in 0..2 {
        let job = client.enqueue_raw(RawJob::new("hangup", ""), Enqueue::new().max_attempts(1));
        let job = job.await.unwrap().id;
        assert_eq!(client.wait(job, LONG).await.unwrap().state, JobState::Succeeded);
    }
}
