//! Tests for the events that a worker writes to its process log.

use std::io;
use std::process::Command;
use std::sync::{Arc, Mutex};

use muster_client::{Client, JobError, Keyring, Worker};
use muster_proto::v1;
use muster_proto::v1::report_ack::Result as Ack;
use muster_proto::v1::stop_attempt::Reason;
use tracing::subscriber::DefaultGuard;

use crate::fake::{Act, Cluster, Fake, leased, within};

#[derive(Clone, Default)]
struct Lines(Arc<Mutex<Vec<u8>>>);

impl io::Write for Lines {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap().extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Lines {
    /// Captures warnings and errors on this thread, on which a test's runtime runs all of its tasks.
    fn capture() -> (Self, DefaultGuard) {
        let lines = Self::default();
        let writer = lines.clone();
        let subscriber = tracing_subscriber::fmt()
            .with_max_level(tracing::Level::WARN)
            .with_ansi(false)
            .with_writer(move || writer.clone())
            .finish();
        (lines, tracing::subscriber::set_default(subscriber))
    }

    /// Waits for a captured log line that contains `words`, and returns it.
    async fn with(&self, words: &str) -> String {
        within(async {
            loop {
                let text = String::from_utf8(self.0.lock().unwrap().clone()).unwrap();
                if let Some(line) = text.lines().find(|line| line.contains(words)) {
                    return line.to_owned();
                }
                tokio::task::yield_now().await;
            }
        })
        .await
    }
}

#[tokio::test]
async fn failed_attempts_are_logged_with_job_fields() {
    let (lines, _guard) = Lines::capture();
    let mut node = Fake::start(&Cluster::default(), |_| Act::Accept).await;
    let client = Client::builder()
        .addresses([node.address.clone()])
        .connect_lazy()
        .unwrap();
    let worker = Worker::builder(&client)
        .raw_handler("fails", |_, _| async { Err(JobError::retry("disk full")) })
        .raw_handler("panics", |_, _| async { panic!("unlucky") })
        .raw_handler("hangs", |_, _| std::future::pending())
        .build()
        .unwrap();
    tokio::spawn(worker.run_until(std::future::pending()));
    let mut session = node.worker().await;
    let check = |line: String, job: &v1::LeasedJob, words: &str| {
        let kind = format!("kind=\"{}\"", job.kind);
        for part in [job.id.as_str(), &kind, "attempt=1", words] {
            assert!(line.contains(part), "{part} is missing in {line}");
        }
    };

    let fails = leased(1, "fails", "");
    session.lease(fails.clone()).await;
    check(lines.with("attempt failed").await, &fails, "disk full");
    let report = session.report().await;
    session.ack_as(&report, Ack::Accepted, v1::JobState::Dead).await;
    check(lines.with("job is dead").await, &fails, "ERROR");

    let panics = leased(2, "panics", "");
    session.lease(panics.clone()).await;
    check(lines.with("the handler panicked").await, &panics, "unlucky");

    let hangs = leased(3, "hangs", "");
    session.lease(hangs.clone()).await;
    session.stop(3, Reason::LeaseLost).await;
    check(lines.with("lease lost").await, &hangs, "WARN");

    let times_out = v1::LeasedJob {
        deadline: Some(std::time::SystemTime::now().into()),
        ..leased(4, "hangs", "")
    };
    session.lease(times_out.clone()).await;
    session.stop(4, Reason::LeaseLost).await;
    check(lines.with("timed out").await, &times_out, "WARN");
}

#[tokio::test]
async fn unreachable_cluster_is_logged() {
    let (lines, _guard) = Lines::capture();
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    drop(listener);
    let client = Client::builder().addresses([address.clone()]).connect_lazy().unwrap();
    tokio::spawn(async move { client.cluster_status().await });
    let line = lines.with("no node in the cluster is available").await;
    assert!(line.contains(&address) && line.contains("refused"), "{line}");
}

#[tokio::test]
async fn ignored_keyring_variable_is_logged() {
    if std::env::var_os("MUSTER_KEYRING").is_none_or(|path| path.is_empty()) {
        // Setting a variable in this process is unsafe, so the test runs again in a child process.
        let output = Command::new(std::env::current_exe().unwrap())
            .args(["--exact", "logs::ignored_keyring_variable_is_logged"])
            .env("MUSTER_KEYRING", "keyring.json")
            .output()
            .unwrap();
        let report = String::from_utf8_lossy(&output.stdout);
        assert!(report.contains(" 1 passed"), "{report}");
        return;
    }
    let (lines, _guard) = Lines::capture();
    let builder = || Client::builder().addresses(["127.0.0.1:1"]).tenant("acme");
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("keyring.json");
    Keyring::create(&path).unwrap();
    builder().keyring(Keyring::read(&path).unwrap()).connect_lazy().unwrap();
    assert!(lines.0.lock().unwrap().is_empty());
    builder().connect_lazy().unwrap();
    let line = lines.with("MUSTER_KEYRING is set").await;
    assert!(line.contains("WARN"), "{line}");
}
