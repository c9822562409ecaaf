//! The benchmark scenarios. Each uses its own queue and leaves it empty.

pub(crate) mod background_tenants;
pub(crate) mod batch;
pub(crate) mod deep;
pub(crate) mod drain;
pub(crate) mod end_to_end;
pub(crate) mod enqueue;
pub(crate) mod history;
pub(crate) mod idle;
pub(crate) mod leader_kill;
mod leftover;
pub(crate) mod neighbour;
pub(crate) mod noisy_tenant;
pub(crate) mod outbox;
mod pace;
pub(crate) mod read;
pub(crate) mod start;
mod target;
pub(crate) mod upkeep;
pub(crate) mod worker_kill;

use std::io::IsTerminal;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use indicatif::{ProgressBar, ProgressStyle};
use muster_client::{
    Client, ClientBuilder, Context, Enqueue, JobError, JobId, RawJob, RawPayload, Worker, WorkerStats,
};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use self::target::Target;
use crate::args::BenchArgs;
use crate::cluster::Environment;
use crate::measure::{Quantiles, Times};
use crate::process;
use crate::report::Figures;

/// The kind of all benchmark jobs.
const KIND: &str = "muster-bench";
/// The worker concurrency for draining a queue outside a measurement.
const CLEANUP_CONCURRENCY: u32 = 512;
/// How long a benchmark waits for the next job to succeed before the scenario fails.
const STALL_TIMEOUT: Duration = Duration::from_secs(15);

/// State shared by all scenarios.
pub(crate) struct Bench {
    pub client: Client,
    /// The connection settings for additional clients, such as those of workers.
    client_builder: ClientBuilder,
    /// The environment variables with which another process connects to the cluster.
    environment: Environment,
    pids: Vec<u32>,
    pub args: BenchArgs,
    run: String,
    queues: u32,
    /// The number of the background tenant that receives the next job, in round-robin order.
    next_tenant: Arc<AtomicU32>,
}

impl Bench {
    pub(crate) fn new(
        client: Client,
        clients: ClientBuilder,
        environment: Environment,
        pids: Vec<u32>,
        args: &BenchArgs,
    ) -> Self {
        let run = JobId::new().as_uuid().simple().to_string();
        Self {
            client,
            client_builder: clients,
            environment,
            pids,
            args: args.clone(),
            run,
            queues: 0,
            next_tenant: Arc::default(),
        }
    }

    /// Reconnects the client after nodes have been restarted.
    async fn reconnect(&mut self, pids: Vec<u32>) -> Result<()> {
        self.client = self.other_client().await?;
        self.pids = pids;
        Ok(())
    }

    /// Returns the name of a new, unused queue.
    fn queue(&mut self) -> String {
        self.queues += 1;
        self.queue_name(self.queues)
    }

    /// Returns the name of this run's queue with the given number. Numbers start at 1.
    fn queue_name(&self, number: u32) -> String {
        format!("bench-{}-{number}", self.run)
    }

    /// Returns a destination for jobs that spreads them over `queue` in each background tenant, or uses the client's
    /// tenant if there are no background tenants.
    fn target(&self, queue: &str) -> Target {
        Target::spread(queue, self.args.tenants, Arc::clone(&self.next_tenant))
    }

    fn budget(&self) -> Arc<Budget> {
        let time = Duration::from_secs(self.args.seconds);
        Arc::new(Budget {
            left: AtomicU64::new(self.args.jobs),
            until: Instant::now() + time,
        })
    }

    /// Returns limits for a measurement that ends after `jobs` jobs, with effectively no time limit.
    fn budget_of(jobs: u64) -> Arc<Budget> {
        Arc::new(Budget {
            left: AtomicU64::new(jobs),
            until: Instant::now() + Duration::from_hours(1),
        })
    }

    /// Opens a separate connection, as a worker in another process would.
    async fn other_client(&self) -> Result<Client> {
        self.client_builder
            .clone()
            .connect()
            .await
            .context("connecting the worker")
    }

    async fn meter(&self, name: String) -> Result<Meter> {
        Ok(Meter {
            log_index: log_index(&self.client).await?,
            client: self.client.clone(),
            name,
            begin: Instant::now(),
            server_cpu: process::cpu_seconds_of_each(&self.pids),
            client_cpu: process::own_cpu_seconds(),
            written: process::written_bytes(&self.pids),
            pids: self.pids.clone(),
        })
    }

    /// Drains the queue without measuring it.
    async fn empty(&self, queue: &str, jobs: u64) -> Result<()> {
        let bar = bar(&format!("emptying {queue}"), jobs);
        let runner = Runner::start(self, queue, CLEANUP_CONCURRENCY, |_, _| {}).await?;
        runner.until_succeeded(jobs, &bar).await?;
        runner.stop().await?;
        bar.finish_and_clear();
        Ok(())
    }
}

/// The limits that end a benchmark measurement: the number of jobs still to enqueue, and a deadline.
pub(crate) struct Budget {
    left: AtomicU64,
    until: Instant,
}

impl Budget {
    /// Reserves `count` of the measurement's remaining jobs. Returns `false` if too few jobs remain or the time limit
    /// has passed.
    fn take(&self, count: u64) -> bool {
        Instant::now() < self.until
            && self
                .left
                .try_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(count))
                .is_ok()
    }

    /// Sets the number of remaining jobs to zero, which stops the measurement's callers.
    fn end(&self) {
        self.left.store(0, Ordering::Relaxed);
    }
}

/// A benchmark measurement in progress, with the time, log index, CPU time and disk writes at its start.
struct Meter {
    client: Client,
    name: String,
    log_index: u64,
    begin: Instant,
    server_cpu: Option<Vec<f64>>,
    client_cpu: Option<f64>,
    written: Option<u64>,
    pids: Vec<u32>,
}

impl Meter {
    /// Returns the seconds elapsed since the measurement started.
    fn seconds(&self) -> f64 {
        self.begin.elapsed().as_secs_f64()
    }

    async fn end(
        self,
        jobs: u64,
        errors: u64,
        acknowledged_ms: Option<Quantiles>,
        started_ms: Option<Quantiles>,
    ) -> Result<Figures> {
        let seconds = self.seconds();
        let entries = log_index(&self.client).await?.saturating_sub(self.log_index);
        let jobs_per_log_entry = (entries > 0).then(|| jobs as f64 / entries as f64);
        let written = process::written_bytes(&self.pids).zip(self.written);
        let per_100k = |(before, after): (f64, f64)| (after - before) * 100_000.0 / jobs as f64;
        let cpu = self.server_cpu.zip(process::cpu_seconds_of_each(&self.pids));
        let cpu = cpu.filter(|_| jobs > 0);
        let cpu: Option<Vec<f64>> = cpu.map(|(before, after)| before.into_iter().zip(after).map(per_100k).collect());
        let client_cpu = self.client_cpu.zip(process::own_cpu_seconds());
        Ok(Figures {
            name: self.name,
            jobs,
            seconds,
            rate: jobs as f64 / seconds,
            errors,
            acknowledged_ms,
            started_ms,
            server_cpu_seconds_per_100k: cpu.as_ref().map(|cpu| cpu.iter().sum()),
            each_server_cpu_seconds_per_100k: cpu.unwrap_or_default(),
            client_cpu_seconds_per_100k: client_cpu.filter(|_| jobs > 0).map(per_100k),
            server_written_bytes_per_job: written
                .filter(|_| jobs > 0)
                .map(|(after, before)| after.saturating_sub(before) as f64 / jobs as f64),
            server_memory_mib: process::memory_mib(&self.pids),
            jobs_per_log_entry,
        })
    }
}

/// Returns the last log index, as reported by the leader if it is reachable.
async fn log_index(client: &Client) -> Result<u64> {
    Ok(client
        .cluster_status()
        .await
        .context("getting the last log index")?
        .last_log_index)
}

/// Returns incompressible bytes that differ on each call, so that compression cannot reduce the amount of data sent and
/// stored.
pub fn random_bytes(bytes: u32) -> Vec<u8> {
    static NEXT: AtomicU64 = AtomicU64::new(1);
    // Marsaglia, *Xorshift RNGs*, 2003.
    let mut state = NEXT.fetch_add(1, Ordering::Relaxed).wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
    let mut data = Vec::with_capacity(bytes as usize + 8);
    while data.len() < bytes as usize {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        data.extend_from_slice(&state.to_le_bytes());
    }
    data.truncate(bytes as usize);
    data
}

/// Builds a benchmark job whose payload starts with the time at which its enqueue was due, in microseconds since
/// `epoch`.
fn payload(bytes: u32, epoch: Instant, due: Instant) -> RawJob {
    let mut data = random_bytes(bytes);
    let stamp = (due.saturating_duration_since(epoch).as_micros() as u64).to_le_bytes();
    for (to, from) in data.iter_mut().zip(stamp) {
        *to = from;
    }
    RawJob::new(KIND, data)
}

/// Collects start latencies: the time from when each job was due until its handler started.
#[derive(Clone)]
struct StartLatencies {
    epoch: Instant,
    times: Arc<Mutex<Times>>,
}

impl StartLatencies {
    /// Creates a collector for jobs whose payload timestamps are relative to `epoch`.
    fn new(epoch: Instant) -> Result<Self> {
        let times = Arc::new(Mutex::new(Times::new()?));
        Ok(Self { epoch, times })
    }

    fn epoch(&self) -> Instant {
        self.epoch
    }

    /// Records the latency of a job that is starting now.
    fn record(&self, payload: &RawPayload) {
        if let Some(age) = age(payload, self.epoch) {
            self.times.lock().unwrap_or_else(PoisonError::into_inner).add(age);
        }
    }

    fn quantiles(&self) -> Option<Quantiles> {
        self.times.lock().unwrap_or_else(PoisonError::into_inner).quantiles()
    }
}

/// Returns the time elapsed since a job's enqueue was due, using the timestamp at the start of its payload.
fn age(payload: &RawPayload, epoch: Instant) -> Option<Duration> {
    let stamp: [u8; 8] = payload.data.get(..8)?.try_into().ok()?;
    Some(
        epoch
            .elapsed()
            .saturating_sub(Duration::from_micros(u64::from_le_bytes(stamp))),
    )
}

fn to(queue: &str) -> Enqueue {
    Enqueue::new().queue(queue)
}

/// Reports the current step on standard error: as a progress bar on a terminal, and otherwise as a single line.
fn bar(name: &str, jobs: u64) -> ProgressBar {
    if jobs > 0 && !std::io::stderr().is_terminal() {
        muster_print::remark(name);
    }
    let bar = ProgressBar::new(jobs).with_message(name.to_owned());
    if let Ok(style) = ProgressStyle::with_template("{msg:32} {wide_bar} {human_pos} jobs {per_sec}") {
        bar.set_style(style);
    }
    bar
}

/// A benchmark worker that runs in a background task and completes each job immediately.
struct Runner {
    stats: Box<dyn Fn() -> WorkerStats + Send>,
    stop: oneshot::Sender<()>,
    task: JoinHandle<muster_client::Result<WorkerStats>>,
}

impl Runner {
    /// Starts a worker for `queue` in every tenant to which a [`Target`] can send jobs. It calls `on_job` when a job
    /// starts.
    async fn start(
        bench: &Bench,
        queue: &str,
        concurrency: u32,
        on_job: impl Fn(RawPayload, Context) + Send + Sync + 'static,
    ) -> Result<Self> {
        let all: &[&str] = if bench.args.tenants > 0 { &["*"] } else { &[] };
        Self::start_for_tenants(bench, all, queue, concurrency, on_job).await
    }

    /// Starts a worker for the given tenants, or for the client's tenant if `tenants` is empty.
    async fn start_for_tenants(
        bench: &Bench,
        tenants: &[&str],
        queue: &str,
        concurrency: u32,
        on_job: impl Fn(RawPayload, Context) + Send + Sync + 'static,
    ) -> Result<Self> {
        let client = bench.other_client().await?;
        let mut builder = Worker::builder(&client);
        for tenant in tenants {
            builder = builder.tenant(*tenant);
        }
        let worker = builder
            .name("muster-bench")
            .queue(queue)
            .concurrency(concurrency)
            .prefetch(bench.args.prefetch)
            .raw_handler(KIND, move |payload, context: Context| {
                on_job(payload, context);
                std::future::ready(Ok::<_, JobError>(Default::default()))
            })
            .build()?;
        let (stop, stopped) = oneshot::channel::<()>();
        let stats = Box::new(worker.stats_handle());
        let task = tokio::spawn(worker.run_until(async {
            // Dropping the sender also stops the worker.
            let _ = stopped.await;
        }));
        Ok(Self { stats, stop, task })
    }

    /// Waits until `jobs` jobs have succeeded.
    async fn until_succeeded(&self, jobs: u64, bar: &ProgressBar) -> Result<()> {
        self.succeeded_within(Duration::MAX, jobs, bar).await.map(drop)
    }

    /// Waits until `jobs` jobs have succeeded or `time` has elapsed, and returns the number of jobs that succeeded.
    async fn succeeded_within(&self, time: Duration, jobs: u64, bar: &ProgressBar) -> Result<u64> {
        let begin = Instant::now();
        let (mut last, mut progressed_at) = (0, begin);
        loop {
            let stats = (self.stats)();
            bar.set_position(stats.succeeded);
            if stats.succeeded >= jobs || begin.elapsed() >= time {
                return Ok(stats.succeeded);
            }
            if stats.succeeded > last {
                (last, progressed_at) = (stats.succeeded, Instant::now());
            } else if progressed_at.elapsed() > STALL_TIMEOUT {
                bail!("only {last} of {jobs} jobs succeeded, none in the last {STALL_TIMEOUT:?}: {stats:?}");
            }
            if self.task.is_finished() {
                bail!("the worker exited early: {stats:?}");
            }
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    }

    async fn stop(self) -> Result<WorkerStats> {
        drop(self.stop);
        Ok(self.task.await.context("joining the worker")??)
    }
}
