//! The test fixture: a cluster, a database with an outbox table, and the relay processes that turn its rows into jobs.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use muster_bench::Postgres;
use muster_client::{Client, JobInfo, ListJobs};
use muster_outbox::Connection;
use muster_tests::{Cluster, CommandOutput, binary, eventually, free_ports, muster};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

pub const WAIT: Duration = Duration::from_mins(1);

pub struct Outbox {
    pub cluster: Cluster,
    pub postgres: Postgres,
    pub database: Connection,
}

impl Outbox {
    pub async fn start() -> Self {
        Self::start_with(Cluster::prepare(""), &[]).await
    }

    /// Starts a prepared cluster, and a PostgreSQL server with `files` (names and contents) in its data directory. Then
    /// creates the outbox tables.
    pub async fn start_with(mut cluster: Cluster, files: &[(&str, &str)]) -> Self {
        cluster.start_all();
        let mut postgres = Postgres::create(&std::env::temp_dir(), free_ports(1)[0]).unwrap();
        for (name, text) in files {
            postgres.write_file(name, text).unwrap();
        }
        postgres.start().await.unwrap();
        let outbox = Self {
            database: postgres.connect().await.unwrap(),
            cluster,
            postgres,
        };
        let schema = muster(&["outbox", "schema"], &[]).await.assert_success().stdout;
        outbox.sql(&schema).await;
        outbox
    }

    pub async fn sql(&self, statements: &str) {
        self.database.client.batch_execute(statements).await.unwrap();
    }

    pub async fn count(&self, from: &str) -> i64 {
        let sql = format!("SELECT count(*) FROM {from}");
        self.database.client.query_one(&sql, &[]).await.unwrap().get(0)
    }

    /// Waits until the relay has sent, or set aside as failed, every outbox row that matches the SQL `condition`.
    pub async fn relayed(&self, condition: &str) {
        self.emptied(&format!("muster_outbox WHERE error_reason IS NULL AND {condition}"))
            .await;
    }

    /// Waits until `SELECT count(*) FROM {from}` returns 0.
    pub async fn emptied(&self, from: &str) {
        let is_empty = || async { (self.count(from).await == 0).then_some(()) };
        eventually(&format!("no rows in {from}"), WAIT, is_empty).await;
    }

    /// Inserts outbox rows for jobs of the kind `step`, numbered from `first` to `last` in their `n` metadata entry and
    /// spread over `keys` ordering keys.
    pub async fn insert_ordered(&self, tenant: &str, first: u32, last: u32, keys: u32) {
        self.sql(&format!(
            "INSERT INTO muster_outbox (tenant, kind, ordering_key, options)
            SELECT '{tenant}', 'step', n % {keys}, jsonb_build_object('metadata', jsonb_build_object('n', n::text))
            FROM generate_series({first}, {last}) n"
        ))
        .await;
    }

    /// Runs a `muster outbox` command.
    pub async fn command(&self, line: &str) -> CommandOutput {
        let words: Vec<_> = ["outbox"].into_iter().chain(line.split(' ')).collect();
        muster(&words, &[("MUSTER_OUTBOX_DATABASE", &self.postgres.url("postgres"))]).await
    }

    pub fn relay(&self) -> Relay {
        self.relay_to(&self.postgres.url("postgres"), &[])
    }

    /// Starts a `muster outbox relay` process for the database at `url`, with additional command-line options.
    pub fn relay_to(&self, url: &str, options: &[&str]) -> Relay {
        let addresses = self.cluster.addresses().join(",");
        self.spawn_relay(url, options, &[("MUSTER_ADDRESS", &addresses)])
    }

    pub fn relay_with(&self, url: &str, environment: &[(&str, &str)]) -> Relay {
        self.spawn_relay(url, &[], environment)
    }

    fn spawn_relay(&self, url: &str, options: &[&str], environment: &[(&str, &str)]) -> Relay {
        let port = free_ports(1)[0];
        let log = self.cluster.path().join(format!("relay-{port}.log"));
        let process = Command::new(binary())
            .args(["outbox", "relay", "--database", url])
            .args(["--metrics", &format!("127.0.0.1:{port}")])
            .args(options)
            .env_clear()
            .envs(environment.iter().copied())
            .stdin(Stdio::null())
            .stderr(File::create(&log).unwrap())
            .spawn()
            .unwrap();
        Relay { process, port, log }
    }
}

/// A `muster outbox relay` process, which turns outbox rows into jobs. Dropping it sends SIGKILL.
pub struct Relay {
    process: Child,
    port: u16,
    log: PathBuf,
}

impl Relay {
    pub fn signal(&self, name: &str) {
        assert!(signal(name, self.process.id()));
    }

    pub async fn exit_code(&mut self) -> Option<i32> {
        let exited = || std::future::ready(self.process.try_wait().unwrap());
        eventually("the relay exits", WAIT, exited).await.code()
    }

    pub fn log(&self) -> String {
        std::fs::read_to_string(&self.log).unwrap()
    }

    pub async fn logged(&self, text: &str) {
        eventually(text, WAIT, || async { self.log().contains(text).then_some(()) }).await;
    }

    pub async fn metric(&self, name: &str) -> Option<f64> {
        let mut stream = tokio::net::TcpStream::connect(("127.0.0.1", self.port)).await.ok()?;
        stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").await.ok()?;
        let mut text = String::new();
        stream.read_to_string(&mut text).await.ok()?;
        let value = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        value?.parse().ok()
    }

    pub async fn metric_reaches(&self, name: &str, expected: impl Fn(f64) -> bool) {
        let reached = || async { self.metric(name).await.filter(|value| expected(*value)) };
        eventually(name, WAIT, reached).await;
    }

    pub async fn is_active(&self) -> bool {
        self.metric("muster_outbox_active")
            .await
            .is_some_and(|value| value > 0.0)
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
        if std::thread::panicking() {
            eprintln!("{}:\n{}", self.log.display(), self.log());
        }
    }
}

/// Sends a signal, and returns false if the process no longer exists.
pub fn signal(name: &str, pid: u32) -> bool {
    let command = format!("kill -{name} {pid}");
    Command::new("sh").args(["-c", &command]).status().unwrap().success()
}

pub async fn all_jobs(client: &Client) -> Vec<JobInfo> {
    let mut filter = ListJobs {
        page_size: 1_000,
        ..ListJobs::default()
    };
    let mut jobs = Vec::new();
    loop {
        let page = client.list(&filter).await.unwrap();
        jobs.extend(page.jobs);
        filter.page = page.next;
        if filter.page.is_none() {
            return jobs;
        }
    }
}

/// Checks that the cluster runs the jobs of each ordering key in the order of their `n` metadata entry, and returns all
/// those numbers, sorted.
pub fn assert_ordered(jobs: &[JobInfo]) -> Vec<u32> {
    let mut keys: BTreeMap<_, BTreeMap<u64, u32>> = BTreeMap::new();
    for job in jobs {
        let positions = keys.entry(job.ordering_key.clone().unwrap()).or_default();
        assert_eq!(positions.insert(job.sequence, job.metadata["n"].parse().unwrap()), None);
    }
    for (key, positions) in &keys {
        assert!(positions.values().is_sorted(), "key {key}: {:?}", positions.values());
    }
    let mut numbers: Vec<_> = keys.into_values().flat_map(BTreeMap::into_values).collect();
    numbers.sort_unstable();
    numbers
}
