//! Tests that `muster worker run` keeps working while nothing reads its standard error.

use std::io::Write;
use std::net::TcpListener;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;

use muster_client::{Enqueue, JobState};
use muster_tests::{Cluster, binary};
use tokio::process::{Child, Command};

use super::{LONG, enqueue};

/// Starts a worker whose standard error is already full. Writes to it block as long as the returned reader is open.
fn start_stalled(cluster: &Cluster, arguments: &[&str]) -> (Child, UnixStream) {
    let (reader, mut writer) = UnixStream::pair().unwrap();
    writer.set_nonblocking(true).unwrap();
    while writer.write_all(b"\n").is_ok() {}
    writer.set_nonblocking(false).unwrap();
    let worker = Command::new(binary())
        .args(["worker", "run", "script"])
        .args(arguments)
        .env("MUSTER_ADDRESS", cluster.addresses().join(","))
        .env("XDG_CONFIG_HOME", "/nonexistent")
        .env("RUST_LOG", "info")
        .stderr(OwnedFd::from(writer))
        .kill_on_drop(true)
        .spawn();
    (worker.unwrap(), reader)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stalled_log_reader_blocks_neither_jobs_nor_exit() {
    let cluster = Cluster::start().await;
    let client = cluster.client().await;
    let (mut worker, _reader) = start_stalled(&cluster, &["--", "sh"]);
    // Each payload is a script. The second one shuts the worker down.
    for script in ["echo working >&2", "kill -TERM $PPID"] {
        let job = enqueue(&client, script, Enqueue::new()).await;
        assert_eq!(client.wait(job, LONG).await.unwrap().state, JobState::Succeeded);
    }
    let exited = tokio::time::timeout(LONG, worker.wait()).await;
    assert_eq!(exited.unwrap().unwrap().code(), Some(0));

    // The final error message does not block the exit either.
    let occupied = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = occupied.local_addr().unwrap().to_string();
    let (mut failing, _second_reader) = start_stalled(&cluster, &["--health-address", &address, "--", "sh"]);
    let failed = tokio::time::timeout(LONG, failing.wait()).await;
    assert!(failed.unwrap().unwrap().code().is_some_and(|code| code != 0));
}
