//! Graphile Worker on PostgreSQL. Producers call the library's SQL function `add_jobs`, and the library runs the jobs in a Node.js process.

use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::{Context, Result, anyhow, bail};
use async_trait::async_trait;
use base64::prelude::{BASE64_STANDARD, Engine};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};
use tokio::sync::{Mutex, mpsc, oneshot};
use tokio::task::JoinSet;
use tokio_postgres::{Client, Statement};

use super::{Queue, System};
use crate::args::Args;
use crate::crew::{OnJobStart, WorkerPool};
use crate::postgres::{Postgres, connect, wait_until};

/// The number of producer connections to PostgreSQL: one inserts jobs while the other commits.
const CONNECTIONS: usize = 2;
/// The maximum number of enqueue calls that are combined into one SQL statement.
const MAX_CALLS: usize = 1_024;
/// The SQL statement that enqueues an array of payloads in Graphile Worker. Payloads must be JSON, so they are encoded
/// in Base64.
const ADD_JOBS: &str = "select id from graphile_worker.add_jobs(array(
    select ('bench', json_build_object('data', data), null, null, null, null, null, null)::graphile_worker.job_spec
    from unnest($1::text[]) as data))";

pub struct Graphile {
    // Declared first so that the worker is killed before its database stops.
    worker: Child,
    jobs: Arc<Jobs>,
    postgres: Postgres,
    version: String,
}

impl Graphile {
    pub async fn start(args: &Args) -> Result<Self> {
        let postgres = Postgres::start(args).await?;
        let mut worker = Command::new("node")
            .arg(args.sdks.join("graphile.mjs"))
            .arg(&postgres.url)
            .env("NODE_ENV", "production")
            .env("NO_LOG_SUCCESS", "1")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .context("starting Node.js")?;
        let mut pipes = Pipes {
            input: worker.stdin.take().context("the worker has no input pipe")?,
            output: BufReader::new(worker.stdout.take().context("the worker has no output pipe")?).lines(),
        };
        pipes.read_until("ready", |_| {}).await?;
        let (calls, receiver) = mpsc::channel(MAX_CALLS);
        let receiver = Arc::new(Mutex::new(receiver));
        for _ in 0..CONNECTIONS {
            let client = connect(&postgres.url).await?;
            let add_jobs = client.prepare(ADD_JOBS).await?;
            tokio::spawn(produce(client, add_jobs, Arc::clone(&receiver)));
        }
        let jobs = Jobs {
            admin: connect(&postgres.url).await?,
            calls,
            pipes: Arc::new(Mutex::new(pipes)),
        };
        let query = "select split_part(current_setting('server_version'), ' ', 1)";
        let server: String = jobs.admin.query_one(query, &[]).await?.try_get(0)?;
        Ok(Self {
            worker,
            jobs: Arc::new(jobs),
            postgres,
            version: format!("{}, PostgreSQL {server}", library_version(&args.sdks)?),
        })
    }
}

fn library_version(dir: &Path) -> Result<String> {
    let path = dir.join("node_modules/graphile-worker/package.json");
    let text = std::fs::read_to_string(&path).with_context(|| format!("reading {}", path.display()))?;
    let package: serde_json::Value = serde_json::from_str(&text)?;
    Ok(package["version"].as_str().unwrap_or("?").to_owned())
}

#[async_trait]
impl System for Graphile {
    fn version(&self) -> String {
        self.version.clone()
    }

    fn pids(&self) -> Vec<u32> {
        self.pids_by_node().concat()
    }

    fn pids_by_node(&self) -> Vec<Vec<u32>> {
        self.postgres.pids_by_node()
    }

    fn client_pids(&self) -> Vec<u32> {
        self.worker.id().into_iter().collect()
    }

    fn path(&self) -> &Path {
        self.postgres.path()
    }

    /// Returns Graphile Worker's unnamed queue, regardless of the requested name, because the jobs of a named queue run
    /// serially.
    async fn queue(&self, _name: &str) -> Result<Arc<dyn Queue>> {
        Ok(self.jobs.clone())
    }
}

/// The standard input and output of the Node.js worker process. Its script, `graphile.mjs`, documents the protocol.
struct Pipes {
    input: ChildStdin,
    output: Lines<BufReader<ChildStdout>>,
}

impl Pipes {
    /// Reads the worker process's output up to the line `response`, and calls `on_job` with the payload of each job
    /// that starts before it.
    async fn read_until(&mut self, response: &str, on_job: impl Fn(&[u8])) -> Result<()> {
        while let Some(line) = self.output.next_line().await? {
            if line == response {
                return Ok(());
            }
            let payload = BASE64_STANDARD.decode(&line);
            on_job(&payload.with_context(|| format!("unexpected output from the worker: {line}"))?);
        }
        bail!("the Node.js worker exited")
    }
}

/// The payloads of an enqueue call, and the channel for its result.
type Call = (Vec<Vec<u8>>, oneshot::Sender<Result<()>>);

/// Combines the waiting calls into one `add_jobs` statement, as Muster's client combines them into one request.
///
/// The library leaves this to the application. Every statement sends a `NOTIFY`, and PostgreSQL commits notifying transactions one at a
/// time, so separate `add_job` calls would be limited to one job per sync regardless of the number of callers.
async fn produce(client: Client, add_jobs: Statement, receiver: Arc<Mutex<mpsc::Receiver<Call>>>) {
    let mut calls = Vec::new();
    while receiver.lock().await.recv_many(&mut calls, MAX_CALLS).await > 0 {
        let payloads = calls.iter().flat_map(|(payloads, _)| payloads);
        let payloads: Vec<_> = payloads.map(|payload| BASE64_STANDARD.encode(payload)).collect();
        let result = client.execute(&add_jobs, &[&payloads]).await;
        for (_, caller) in calls.drain(..) {
            let result = result.as_ref().map_err(|error| anyhow!("add_jobs failed: {error:?}"));
            // The caller is gone if its load was cancelled.
            let _ = caller.send(result.map(drop));
        }
    }
}

struct Jobs {
    admin: Client,
    calls: mpsc::Sender<Call>,
    pipes: Arc<Mutex<Pipes>>,
}

#[async_trait]
impl Queue for Jobs {
    async fn enqueue(&self, payload: Vec<u8>) -> Result<()> {
        self.enqueue_batch(vec![payload]).await
    }

    async fn enqueue_batch(&self, payloads: Vec<Vec<u8>>) -> Result<()> {
        let (caller, result) = oneshot::channel();
        self.calls.send((payloads, caller)).await?;
        result.await?
    }

    /// Updates the planner's statistics, as autovacuum would have done for a real backlog.
    async fn prepare_drain(&self) -> Result<()> {
        Ok(self
            .admin
            .batch_execute("vacuum analyze graphile_worker._private_jobs")
            .await?)
    }

    async fn work(&self, slots: usize, on_start: OnJobStart) -> Result<WorkerPool> {
        let started = Arc::new(AtomicU64::new(0));
        let count = Arc::clone(&started);
        let on_job = move |payload: &[u8]| {
            on_start(payload);
            count.fetch_add(1, Ordering::Relaxed);
        };
        let mut pipes = Arc::clone(&self.pipes).lock_owned().await;
        pipes.input.write_all(format!("start {slots}\n").as_bytes()).await?;
        pipes.read_until("started", &on_job).await?;
        let mut tasks = JoinSet::new();
        tasks.spawn(async move { pipes.read_until("stopped", on_job).await });
        Ok(WorkerPool::counting(started, tasks))
    }

    /// Waits until the jobs table is empty. Completions are batched, so a job's row is deleted some time after its
    /// handler returns.
    async fn settled(&self) -> Result<()> {
        wait_until(&self.admin, "select not exists (select from graphile_worker.jobs)").await
    }

    async fn remove(&self) -> Result<()> {
        let mut pipes = self.pipes.lock().await;
        pipes.input.write_all(b"stop\n").await?;
        pipes.read_until("stopped", |_| {}).await?;
        Ok(self
            .admin
            .batch_execute("truncate graphile_worker._private_jobs")
            .await?)
    }
}
