//! The workload that every system receives, and its measurements.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use muster_bench::{Clock, Quantiles, Times, process};
use serde::Serialize;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::args::{Args, BATCH, BATCH_CALLERS, PAYLOAD_BYTES, SLOTS};
use crate::crew::OnJobStart;
use crate::servers::disk_bytes;
use crate::system::{Queue, System};

/// How long a lagging replica may take to catch up with the majority.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(20);

/// A benchmark scenario.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Load {
    /// Workers drain a queue that was filled beforehand.
    Drain,
    /// The given number of producers, and as many worker slots, run concurrently and as fast as they can.
    EndToEnd(usize),
    /// Producers and workers run concurrently, at the given number of jobs per second.
    Paced(u32),
    /// The given number of callers enqueue single jobs. Each waits for the acknowledgement before its next call.
    Enqueue(usize),
    /// Callers enqueue batches. Each waits for the acknowledgement before its next call.
    Batch,
}

impl Load {
    pub fn name(self) -> String {
        match self {
            Self::Drain => "drain".into(),
            Self::EndToEnd(producers) => format!("end to end, {producers} producers"),
            Self::Paced(rate) => format!("end to end at {rate}/s"),
            Self::Enqueue(1) => "enqueue, 1 caller".into(),
            Self::Enqueue(callers) => format!("enqueue, {callers} callers"),
            Self::Batch => format!("batches of {BATCH}, {BATCH_CALLERS} callers"),
        }
    }
}

/// The throughput, latency and resource use of one system in one benchmark scenario.
#[derive(Clone, Debug, Serialize)]
pub struct Measured {
    pub load: String,
    pub jobs: u64,
    pub seconds: f64,
    /// Jobs per second.
    pub rate: f64,
    /// The enqueue latency. In a fixed-rate scenario, it is measured from the time at which the call was due.
    pub acknowledged_ms: Option<Quantiles>,
    /// The time from a job's enqueue call until a worker starts it. In a fixed-rate scenario, it is measured from the
    /// time at which the call was due.
    pub started_ms: Option<Quantiles>,
    /// CPU time of all servers per 100,000 jobs, in seconds.
    pub server_cpu_seconds_per_100k: Option<f64>,
    /// CPU time of the producers and workers per 100,000 jobs, in seconds.
    pub client_cpu_seconds_per_100k: Option<f64>,
    /// Bytes that the servers wrote to the disk, per job.
    pub written_bytes_per_job: Option<f64>,
    /// The servers' memory and disk use with a full queue. Set only for the scenario that drains a prefilled queue.
    pub filled: Option<Filled>,
}

/// The memory and disk space that the servers use with a full queue.
#[derive(Clone, Debug, Serialize)]
pub struct Filled {
    pub jobs: u64,
    /// The proportional set size of all servers, in MiB.
    pub memory_mib: Option<f64>,
    /// Disk usage of all servers, including their replication logs.
    pub disk_bytes: u64,
}

/// Runs one benchmark scenario on a new queue and returns its measurements.
pub async fn measure(system: &dyn System, load: Load, args: &Args) -> Result<Measured> {
    let name: String = load.name().chars().filter(char::is_ascii_alphanumeric).collect();
    let queue = system.queue(&name).await.context("making a queue")?;
    let run = Run {
        system,
        queue: Arc::clone(&queue),
        load,
        args,
        epoch: Instant::now(),
    };
    let measured = match load {
        Load::Drain => run.drain().await?,
        Load::EndToEnd(producers) => run.end_to_end(producers).await?,
        Load::Paced(rate) => run.paced(rate).await?,
        Load::Enqueue(callers) => run.enqueue(callers, 1).await?,
        Load::Batch => run.enqueue(BATCH_CALLERS, BATCH).await?,
    };
    queue.remove().await.context("removing the queue")?;
    Ok(measured)
}

struct Run<'a> {
    system: &'a dyn System,
    queue: Arc<dyn Queue>,
    load: Load,
    args: &'a Args,
    epoch: Instant,
}

impl Run<'_> {
    async fn enqueue(&self, callers: usize, batch: usize) -> Result<Measured> {
        // Warm up, so that lazily opened connections and streams are not measured.
        self.queue.enqueue(payload(self.epoch, self.epoch)).await?;
        let meter = self.meter();
        let (jobs, times) = self.call(callers, batch, self.budget()).await?;
        Ok(meter.end(jobs, times.quantiles(), None))
    }

    async fn drain(&self) -> Result<Measured> {
        let before = self.written_bytes_by_node();
        let budget = Budget {
            left: AtomicU64::new(self.args.queued),
            // Filling the queue is limited only by the overall timeout for this system's run.
            until: None,
        };
        let (jobs, _) = self
            .call(BATCH_CALLERS, BATCH, budget)
            .await
            .context("filling the queue")?;
        let filled = Filled {
            jobs,
            memory_mib: process::proportional_memory_mib(&self.system.pids()),
            disk_bytes: disk_bytes(self.system.path()),
        };
        self.check_replicas(jobs, &before).await?;
        self.queue.prepare_drain().await?;
        let meter = self.meter();
        let mut workers = self.queue.work(SLOTS, Arc::new(|_| {})).await?;
        workers.until_done(jobs).await?;
        self.queue.settled().await?;
        let mut measured = meter.end(jobs, None, None);
        measured.filled = Some(filled);
        Ok(measured)
    }

    async fn end_to_end(&self, producers: usize) -> Result<Measured> {
        let (seen, started) = self.seen()?;
        let mut workers = self.queue.work(producers, seen).await?;
        let meter = self.meter();
        let (jobs, times) = self.call(producers, 1, self.budget()).await?;
        workers.until_done(jobs).await?;
        self.queue.settled().await?;
        Ok(meter.end(jobs, times.quantiles(), started()))
    }

    async fn paced(&self, rate: u32) -> Result<Measured> {
        let (seen, started) = self.seen()?;
        let mut workers = self.queue.work(SLOTS, seen).await?;
        let meter = self.meter();
        let mut clock = Clock::start(rate)?;
        let mut calls = JoinSet::new();
        for _ in 0..u64::from(rate) * self.args.seconds {
            // Measure latency from the time at which the call was due, to avoid coordinated omission.
            let due = clock.tick().await;
            let (queue, job) = (Arc::clone(&self.queue), payload(self.epoch, due));
            calls.spawn(async move { queue.enqueue(job).await.map(|()| due.elapsed()) });
        }
        let (mut jobs, mut times) = (0, Times::new()?);
        while let Some(call) = calls.join_next().await {
            times.add(call??);
            jobs += 1;
        }
        workers.until_done(jobs).await?;
        self.queue.settled().await?;
        Ok(meter.end(jobs, times.quantiles(), started()))
    }

    /// Enqueues from `callers` concurrent tasks until the budget is exhausted. Returns the number of jobs and the
    /// latencies of the calls.
    async fn call(&self, callers: usize, batch: usize, budget: Budget) -> Result<(u64, Times)> {
        let budget = Arc::new(budget);
        let mut tasks: JoinSet<Result<Vec<Duration>>> = JoinSet::new();
        for _ in 0..callers {
            let (queue, budget, epoch) = (Arc::clone(&self.queue), Arc::clone(&budget), self.epoch);
            tasks.spawn(async move {
                let mut times = Vec::new();
                while budget.take(batch as u64) {
                    let begin = Instant::now();
                    if batch == 1 {
                        queue.enqueue(payload(epoch, begin)).await?;
                    } else {
                        let jobs = (0..batch).map(|_| payload(epoch, begin)).collect();
                        queue.enqueue_batch(jobs).await?;
                    }
                    times.push(begin.elapsed());
                }
                Ok(times)
            });
        }
        let (mut calls, mut all) = (0, Times::new()?);
        while let Some(done) = tasks.join_next().await {
            for time in done?? {
                all.add(time);
                calls += 1;
            }
        }
        Ok((calls * batch as u64, all))
    }

    /// Returns a callback that records the start latency of each job, and a function that returns the quantiles of
    /// those latencies.
    fn seen(&self) -> Result<(OnJobStart, impl Fn() -> Option<Quantiles>)> {
        let started = Arc::new(Mutex::new(Times::new()?));
        let (times, epoch) = (Arc::clone(&started), self.epoch);
        let seen = Arc::new(move |payload: &[u8]| {
            if let Some(age) = age(payload, epoch) {
                times.lock().unwrap_or_else(PoisonError::into_inner).add(age);
            }
        });
        Ok((seen, move || {
            started.lock().unwrap_or_else(PoisonError::into_inner).quantiles()
        }))
    }

    fn budget(&self) -> Budget {
        Budget {
            left: AtomicU64::new(self.args.jobs),
            until: Some(Instant::now() + Duration::from_secs(self.args.seconds)),
        }
    }

    fn meter(&self) -> Meter {
        let pids = self.system.pids();
        let mut client_pids = self.system.client_pids();
        client_pids.push(std::process::id());
        Meter {
            load: self.load,
            begin: Instant::now(),
            server_cpu: process::cpu_seconds(&pids),
            client_cpu: process::cpu_seconds(&client_pids),
            written: process::written_bytes(&pids),
            pids,
            client_pids,
        }
    }

    fn written_bytes_by_node(&self) -> Vec<Option<u64>> {
        let nodes = self.system.pids_by_node();
        nodes.iter().map(|pids| process::written_bytes(pids)).collect()
    }

    /// Checks that every server wrote at least as many bytes as the payloads contain. A server that wrote less is not a
    /// replica, which would make the comparison unfair. A lagging server is given time to catch up.
    async fn check_replicas(&self, jobs: u64, before: &[Option<u64>]) -> Result<()> {
        let payloads = jobs * PAYLOAD_BYTES as u64;
        let deadline = Instant::now() + CATCH_UP_TIMEOUT;
        for (at, before) in before.iter().enumerate() {
            loop {
                let after = self.written_bytes_by_node().get(at).copied().flatten();
                let (Some(before), Some(after)) = (before, after) else {
                    break;
                };
                let written = after.saturating_sub(*before);
                if written >= payloads {
                    break;
                }
                if Instant::now() > deadline {
                    bail!(
                        "server {} wrote {written} bytes for payloads of {payloads}: it is no replica",
                        at + 1
                    );
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
        Ok(())
    }
}

/// Limits the number of jobs that one benchmark scenario enqueues, and for how long.
struct Budget {
    left: AtomicU64,
    until: Option<Instant>,
}

impl Budget {
    /// Takes `count` jobs from the budget. Returns `false` if too few jobs are left or the deadline has passed.
    fn take(&self, count: u64) -> bool {
        let take = |left: u64| left.checked_sub(count);
        self.until.is_none_or(|until| Instant::now() < until)
            && self.left.try_update(Ordering::Relaxed, Ordering::Relaxed, take).is_ok()
    }
}

struct Meter {
    load: Load,
    begin: Instant,
    server_cpu: Option<f64>,
    client_cpu: Option<f64>,
    written: Option<u64>,
    pids: Vec<u32>,
    client_pids: Vec<u32>,
}

impl Meter {
    fn end(self, jobs: u64, acknowledged_ms: Option<Quantiles>, started_ms: Option<Quantiles>) -> Measured {
        let seconds = self.begin.elapsed().as_secs_f64();
        let per_100k = |before: Option<f64>, after: Option<f64>| Some((after? - before?) * 100_000.0 / jobs as f64);
        let written = process::written_bytes(&self.pids);
        Measured {
            load: self.load.name(),
            jobs,
            seconds,
            rate: jobs as f64 / seconds,
            acknowledged_ms,
            started_ms,
            server_cpu_seconds_per_100k: per_100k(self.server_cpu, process::cpu_seconds(&self.pids)),
            client_cpu_seconds_per_100k: per_100k(self.client_cpu, process::cpu_seconds(&self.client_pids)),
            written_bytes_per_job: written
                .zip(self.written)
                .map(|(after, before)| (after - before) as f64 / jobs as f64),
            filled: None,
        }
    }
}

/// Builds a payload: the time at which the job was due, in microseconds since `epoch`, followed by incompressible
/// bytes.
fn payload(epoch: Instant, due: Instant) -> Vec<u8> {
    static SEED: AtomicU64 = AtomicU64::new(0x9e37_79b9_7f4a_7c15);
    let mut state = SEED.fetch_add(0x9e37_79b9_7f4a_7c15, Ordering::Relaxed) | 1;
    let mut data = Vec::with_capacity(PAYLOAD_BYTES);
    data.extend_from_slice(&(due.saturating_duration_since(epoch).as_micros() as u64).to_le_bytes());
    while data.len() < PAYLOAD_BYTES {
        // Marsaglia's xorshift.
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        data.extend_from_slice(&state.to_le_bytes());
    }
    data
}

/// Returns the time elapsed since the payload's job was due.
fn age(payload: &[u8], epoch: Instant) -> Option<Duration> {
    let stamp: [u8; 8] = payload.get(..8)?.try_into().ok()?;
    let due = Duration::from_micros(u64::from_le_bytes(stamp));
    Some(epoch.elapsed().saturating_sub(due))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn payloads_differ_and_carry_their_age() {
        let epoch = Instant::now();
        let (one, other) = (payload(epoch, epoch), payload(epoch, epoch));
        assert_eq!((one.len(), other.len()), (PAYLOAD_BYTES, PAYLOAD_BYTES));
        assert_ne!(one, other);
        let late = payload(epoch, epoch + Duration::from_secs(3_600));
        assert_eq!(age(&late, epoch), Some(Duration::ZERO), "not yet due");
        assert!(age(&one, epoch).unwrap() < Duration::from_secs(3_600));
        assert_eq!(age(&[0; 7], epoch), None);
    }

    #[test]
    fn budget_limits_job_count_and_duration() {
        let budget = |left, until| Budget {
            left: AtomicU64::new(left),
            until,
        };
        let jobs = budget(250, None);
        assert!(jobs.take(100) && jobs.take(100) && !jobs.take(100));
        assert!(!budget(250, Some(Instant::now())).take(1));
    }
}
