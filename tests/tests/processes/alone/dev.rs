//! Tests how `muster dev` stops.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "test helpers")]

use std::process::Stdio;
use std::time::Duration;

use muster_client::{Client, Enqueue, JobState, RawJob};
use muster_net::ports::free_base_port;
use muster_tests::{RawWorker, binary};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::net::TcpStream;
use tokio::process::{Child, Command};
use tokio::time::timeout;

const LONG: Duration = Duration::from_mins(1);

/// Reserves the twelve ports of `muster dev`, and returns the first.
pub(crate) fn free_dev_port() -> u16 {
    let offsets = [0, 100, 200, 400].map(|first| [first, first + 1, first + 2]);
    free_base_port(offsets.as_flattened()).unwrap()
}

/// Starts `muster dev`, and returns the process and its banner once it is ready.
pub(crate) async fn start_dev(port: u16, options: &[&str], stderr: Stdio) -> (Child, Vec<String>) {
    let mut dev = Command::new(binary())
        .args(["dev", "--port", &port.to_string()])
        .args(options)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(stderr)
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(dev.stdout.take().unwrap()).lines();
    let mut screen = Vec::new();
    while !screen.last().is_some_and(|line: &String| line.contains("Ctrl-C")) {
        let line = timeout(LONG, lines.next_line()).await.expect("a banner").unwrap();
        screen.push(line.unwrap_or_else(|| panic!("`muster dev` exited after {screen:#?}")));
    }
    (dev, screen)
}

/// Sends SIGINT, and asserts that the process exits successfully.
pub(crate) async fn stop_dev(mut dev: Child) {
    let stop = format!("kill -INT {}", dev.id().unwrap());
    assert!(Command::new("sh").args(["-c", &stop]).status().await.unwrap().success());
    let status = timeout(LONG, dev.wait()).await.expect("Ctrl-C stops it").unwrap();
    assert_eq!(status.code(), Some(0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ctrl_c_hands_jobs_back_without_warnings_or_waiting_for_clients() {
    let dir = tempfile::tempdir().unwrap();
    let log = tempfile::NamedTempFile::new().unwrap();
    let port = free_dev_port();
    let address = format!("http://127.0.0.1:{port}");
    let keep = ["--keep", dir.path().to_str().unwrap()];
    let connect = || {
        Client::builder()
            .addresses([address.clone()])
            .deadline(LONG)
            .connect_lazy()
            .unwrap()
    };

    let (dev, _) = start_dev(port, &keep, log.reopen().unwrap().into()).await;
    let client = connect();
    let job = client.enqueue_raw(RawJob::new("mail", ""), Enqueue::new().max_attempts(1));
    let job = job.await.unwrap().id;
    // A graceful shutdown would wait for this connection, and then warn about it.
    let _idle = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
    let mut worker = RawWorker::open(&address, "default", "mail", LONG).await;
    worker.credit(1).await;
    worker.job(LONG).await;
    let before = std::fs::read_to_string(&log).unwrap();
    stop_dev(dev).await;
    assert_eq!(std::fs::read_to_string(&log).unwrap(), before);

    let (dev, _) = start_dev(port, &keep, Stdio::inherit()).await;
    let job = connect().get(job).await.unwrap();
    assert_eq!((job.state, job.crashes), (JobState::Available, 0));
    stop_dev(dev).await;
}
