//! Tests overload: memory stays within its limit, only the flooding tenant is rejected, workers keep reporting, and the
//! cluster recovers.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "test helpers")]

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use muster_client::{Client, Context, Enqueue, JobError, NewTenant, RawJob, RawPayload, Worker};
use muster_proto::v1;
use muster_proto::v1::job_service_client::JobServiceClient;
use muster_tests::{BackgroundWorker, Cluster, RawWorker, eventually};
use rand::rngs::StdRng;
use rand::{Rng, RngExt, SeedableRng};
use tonic::metadata::MetadataValue;
use tonic::transport::Channel;
use tonic::{Code, Request};
use tonic_types::StatusExt;

const LONG: Duration = Duration::from_mins(1);
/// The memory limit of each node process.
const MEMORY_LIMIT: u64 = 512 << 20;
/// The smallest payload size that prevents the eviction of a job.
const PAYLOAD: usize = (16 << 10) + 1;
/// The number of jobs in each enqueue call that floods the cluster. Their payloads total 1 MiB.
const JOBS_PER_CALL: usize = 64;
/// The number of producers per node that flood the cluster with the jobs of the tenant `greedy`. They send the next
/// call immediately, and ignore retry delays.
const PRODUCERS_PER_NODE: usize = 8;
/// The run time of each job on the slow worker of the flooding tenant. With `SLOW_CONCURRENCY` slots, the worker
/// completes at most 200 jobs per second.
const SLOW_RUN_TIME: Duration = Duration::from_millis(10);
const SLOW_CONCURRENCY: u32 = 2;
/// The overload test stops flooding the cluster once this many jobs have been rejected, and each follower's worker has
/// sent `MIN_REPORTS` reports since the first rejection.
const MIN_REJECTED: u64 = 50_000;
const MIN_REPORTS: u64 = 50;
/// The time within which other tenants must be served after the flood of enqueues stops, and the flooding tenant after
/// its backlog has drained.
const RECOVERY: Duration = Duration::from_secs(5);

/// Starts a cluster that neither pages payloads nor limits its backlog, so that large jobs fill its memory.
async fn limited_cluster() -> Cluster {
    let raft = format!("memory_limit = \"{}MiB\"\nbacklog_limit = \"0B\"", MEMORY_LIMIT >> 20);
    Cluster::start_with(&format!("\n[raft]\n{raft}\n[store]\npayloads = \"0B\"\n")).await
}

fn client_of(cluster: &Cluster, tenant: &str) -> Client {
    let client = Client::builder().addresses(cluster.addresses()).tenant(tenant);
    client.deadline(LONG).connect_lazy().unwrap()
}

/// Returns the peak resident memory of a process in bytes, as reported by the kernel.
fn peak_resident_bytes(pid: u32) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).expect("the node runs");
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let kib = line.and_then(|line| line.trim().trim_end_matches("kB").trim().parse::<u64>().ok());
    kib.expect("a number") * 1024
}

/// Starts a worker for the client's tenant. Each job takes `pause`.
fn work(client: &Client, concurrency: u32, pause: Duration) -> BackgroundWorker {
    let handler = move |_: RawPayload, _: Context| async move {
        tokio::time::sleep(pause).await;
        Ok::<_, JobError>(Bytes::new())
    };
    let worker = Worker::builder(client).concurrency(concurrency);
    BackgroundWorker::run(worker.raw_handler("load", handler).build().unwrap())
}

/// The outcomes of the flooding tenant's enqueues, counted in jobs.
#[derive(Default)]
struct Counts {
    offered: AtomicU64,
    accepted: AtomicU64,
    rejected: AtomicU64,
    unknown: AtomicU64,
    stop: AtomicBool,
}

impl Counts {
    fn get(count: &AtomicU64) -> u64 {
        count.load(Ordering::Relaxed)
    }
}

/// A producer that continuously enqueues jobs on one node, and checks that every rejection has the documented code and
/// details.
struct Flood {
    jobs: JobServiceClient<Channel>,
    /// The payload size of each job, in bytes.
    payload: usize,
    /// Incompressible data from which the payloads are sliced.
    noise: Bytes,
    random: StdRng,
    counts: Arc<Counts>,
}

impl Flood {
    async fn new(address: String, seed: u64, counts: &Arc<Counts>) -> Self {
        let mut random = StdRng::seed_from_u64(seed);
        let mut noise = vec![0; 4 << 20];
        random.fill_bytes(&mut noise);
        Self {
            jobs: JobServiceClient::connect(address).await.expect("the node serves"),
            payload: PAYLOAD,
            noise: noise.into(),
            random,
            counts: Arc::clone(counts),
        }
    }

    fn job(&mut self) -> v1::JobSpec {
        let from = self.random.random_range(0..self.noise.len() - self.payload);
        let key: u128 = self.random.random();
        v1::JobSpec {
            kind: "load".into(),
            // Keys also use memory.
            idempotency_key: format!("call:{key:032x}"),
            ordering_key: format!("account:{key:032x}"),
            payload: Some(v1::Payload {
                data: self.noise.slice(from..from + self.payload),
                ..v1::Payload::default()
            }),
            ..v1::JobSpec::default()
        }
    }

    /// Enqueues `jobs` jobs in one call, and returns how many were accepted.
    async fn offer(&mut self, jobs: usize) -> u64 {
        let jobs: Vec<_> = (0..jobs).map(|_| self.job()).collect();
        let offered = jobs.len() as u64;
        let mut request = Request::new(v1::EnqueueManyRequest {
            jobs,
            ..v1::EnqueueManyRequest::default()
        });
        let tenant = MetadataValue::from_static("greedy");
        request.metadata_mut().insert("muster-tenant", tenant);
        let count = |count: &AtomicU64, jobs| count.fetch_add(jobs, Ordering::Relaxed);
        count(&self.counts.offered, offered);
        match self.jobs.enqueue_many(request).await {
            Ok(response) => {
                let mut accepted = 0;
                for result in response.into_inner().results {
                    match result.result.expect("a result") {
                        v1::enqueue_result::Result::Job(_) => accepted += 1,
                        v1::enqueue_result::Result::Error(error) => {
                            assert_eq!(error.code, Code::ResourceExhausted as i32, "{error:?}");
                            assert_eq!(error.reason, "MEMORY_FULL", "{error:?}");
                            assert!(error.retry_after.is_some(), "{error:?}");
                            assert!(error.message.contains("memory_limit"), "{error:?}");
                            count(&self.counts.rejected, 1);
                        }
                    }
                }
                count(&self.counts.accepted, accepted);
                accepted
            }
            Err(status) if status.code() == Code::ResourceExhausted => {
                let details = status.get_error_details();
                let info = details.error_info().expect("facts");
                assert!(
                    ["MEMORY_FULL", "OVERLOADED"].contains(&info.reason.as_str()),
                    "{status:?}"
                );
                for fact in ["value", "limit"] {
                    let number = info.metadata.get(fact).map(|number| number.parse::<u64>());
                    assert!(matches!(number, Some(Ok(_))), "{fact}: {status:?}");
                }
                let after = details.retry_info().and_then(|info| info.retry_delay);
                assert!(after.is_some_and(|after| !after.is_zero()), "{status:?}");
                count(&self.counts.rejected, offered);
                0
            }
            Err(status) => {
                // Only an exceeded deadline may leave the outcome unknown.
                assert_eq!(status.code(), Code::DeadlineExceeded, "{status:?}");
                count(&self.counts.unknown, offered);
                0
            }
        }
    }

    async fn run(mut self) {
        while !self.counts.stop.load(Ordering::Relaxed) {
            self.offer(JOBS_PER_CALL).await;
        }
    }
}

/// Runs one job at a time until the flood of enqueues stops. Once the cluster has started rejecting jobs, counts the
/// worker's reports in `reports` and measures their latency. Returns the highest latency.
async fn report(mut worker: RawWorker, counts: Arc<Counts>, reports: Arc<AtomicU64>) -> Duration {
    let mut slowest = Duration::ZERO;
    while !counts.stop.load(Ordering::Relaxed) {
        worker.credit(1).await;
        let job = worker.job(LONG).await;
        let sent_at = Instant::now();
        let result = worker.succeed(&job.id, job.fence, LONG).await;
        assert_eq!(result, v1::report_ack::Result::Accepted);
        if Counts::get(&counts.rejected) > 0 {
            slowest = slowest.max(sent_at.elapsed());
            reports.fetch_add(1, Ordering::Relaxed);
        }
    }
    slowest
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn flood_is_rejected_and_cluster_recovers() {
    let cluster = limited_cluster().await;
    let admin = cluster.client().await;
    for tenant in ["greedy", "modest"] {
        admin.create_tenant(NewTenant::new(tenant)).await.unwrap();
    }
    let leader = cluster.leader().await;
    let followers: Vec<_> = cluster.ids().into_iter().filter(|id| *id != leader).collect();
    let slow = work(&client_of(&cluster, "greedy"), SLOW_CONCURRENCY, SLOW_RUN_TIME);
    let counts = Arc::new(Counts::default());
    let mut reporting = Vec::new();
    for follower in &followers {
        let worker = RawWorker::open(&cluster.address(*follower), "modest", "load", LONG).await;
        let reports = Arc::new(AtomicU64::new(0));
        let task = tokio::spawn(report(worker, Arc::clone(&counts), Arc::clone(&reports)));
        reporting.push((reports, task));
    }
    let mut floods = Vec::new();
    for id in cluster.ids() {
        for at in 0..PRODUCERS_PER_NODE {
            let flood = Flood::new(cluster.address(id), id * 100 + at as u64, &counts).await;
            floods.push(tokio::spawn(flood.run()));
        }
    }

    // The modest tenant enqueues one job at a time, and every enqueue eventually succeeds.
    let modest = client_of(&cluster, "modest");
    let started = Instant::now();
    let (mut enqueued, mut slowest, mut peak_used, mut limit) = (0, Duration::ZERO, 0, 0);
    let enough = |reports: &Arc<AtomicU64>| Counts::get(reports) >= MIN_REPORTS;
    while Counts::get(&counts.rejected) < MIN_REJECTED || !reporting.iter().all(|(reports, _)| enough(reports)) {
        assert!(started.elapsed() < 3 * LONG, "the flood did not finish in time");
        let sent_at = Instant::now();
        let job = RawJob::new("load", &b"x"[..]);
        modest.enqueue_raw(job, Enqueue::new()).await.unwrap();
        enqueued += 1;
        slowest = slowest.max(sent_at.elapsed());
        let status = cluster.status(followers[0]).await.expect("the node responds");
        limit = status.memory.limit_bytes;
        peak_used = peak_used.max(status.memory.used_bytes);
    }
    let length = started.elapsed();
    let done = admin.get_tenant("greedy").await.unwrap().totals.succeeded;
    counts.stop.store(true, Ordering::Relaxed);
    for flood in floods {
        flood.await.unwrap();
    }
    let stopped_at = Instant::now();
    // Each of the modest tenant's workers is waiting for one more job.
    for _ in &followers {
        let job = RawJob::new("load", &b"x"[..]);
        modest.enqueue_raw(job, Enqueue::new()).await.unwrap();
    }
    println!(
        "the modest tenant was answered {:?} after the flood",
        stopped_at.elapsed()
    );
    assert!(
        stopped_at.elapsed() < RECOVERY,
        "others still wait {:?} after the flood",
        stopped_at.elapsed()
    );
    let mut acknowledged = Vec::new();
    for (reports, task) in reporting {
        acknowledged.push((Counts::get(&reports), task.await.unwrap()));
    }
    let resident: Vec<_> = cluster
        .ids()
        .into_iter()
        .map(|id| peak_resident_bytes(cluster.pid(id).unwrap()))
        .collect();
    let offered = Counts::get(&counts.offered);
    println!(
        "{length:?}: offered {offered} jobs, accepted {}, refused {}, unknown {}, done {done}; live jobs took up to {} KiB of {}; resident at most \
         {:?} MiB of {}; the modest tenant brought {enqueued}, the slowest in {slowest:?}; reports and slowest answer on followers {acknowledged:?}",
        Counts::get(&counts.accepted),
        Counts::get(&counts.rejected),
        Counts::get(&counts.unknown),
        peak_used >> 10,
        limit >> 10,
        resident.iter().map(|bytes| bytes >> 20).collect::<Vec<_>>(),
        MEMORY_LIMIT >> 20,
    );
    for (id, bytes) in cluster.ids().into_iter().zip(&resident) {
        assert!(*bytes < MEMORY_LIMIT, "node {id} had {bytes} bytes resident");
    }
    // The greedy tenant may use four fifths of the limit, and must have come close to that.
    assert!(peak_used > limit / 4 * 3, "live jobs took {peak_used} of {limit}");
    assert!(offered > 10 * done, "it was offered ten times what it can do");

    // Recovery: a faster worker drains the backlog, and every node accepts the greedy tenant's jobs again.
    let fast = work(&client_of(&cluster, "greedy"), 200, Duration::from_millis(1));
    eventually("the backlog is gone", LONG, || async {
        let tenant = admin.get_tenant("greedy").await.ok()?;
        (tenant.live() == 0).then_some(())
    })
    .await;
    let drained = Instant::now();
    let mut more = 0;
    for id in cluster.ids() {
        let mut flood = Flood::new(cluster.address(id), id, &counts).await;
        while flood.offer(1).await == 0 {
            assert!(
                drained.elapsed() < RECOVERY,
                "node {id} rejects jobs although there is no backlog"
            );
        }
        more += 1;
    }
    println!(
        "{more} nodes took jobs again {:?} after the backlog was gone",
        drained.elapsed()
    );

    // No accepted job was lost, and no rejected job was enqueued.
    eventually("all jobs are done", LONG, || async {
        let tenant = admin.get_tenant("greedy").await.ok()?;
        (tenant.live() == 0).then_some(())
    })
    .await;
    let greedy = admin.get_tenant("greedy").await.unwrap();
    let (accepted, unknown) = (Counts::get(&counts.accepted), Counts::get(&counts.unknown));
    assert_eq!(greedy.totals.succeeded, greedy.totals.enqueued);
    assert!(
        (accepted..=accepted + unknown).contains(&greedy.totals.enqueued),
        "{accepted} acknowledged, {unknown} unknown, {} there",
        greedy.totals.enqueued
    );
    slow.stop().await;
    fast.stop().await;
    cluster.agree().await;
}

/// The number of concurrent enqueue calls in the test of large requests. Each is close to the maximum size, and
/// together they would exceed the node's memory limit.
const LARGE_CALLS: u64 = 40;
const LARGE_PAYLOAD: usize = 1 << 20;
const LARGE_JOBS: usize = 15;
/// The number of large enqueue calls that each producer makes.
const ROUNDS: usize = 5;
/// The HTTP/2 flow-control window of a stream: data that a client has sent but the node has not yet read. It does not
/// count towards the memory limit.
const WINDOW: u64 = 4 << 20;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_large_calls_stay_within_memory_limit() {
    let cluster = limited_cluster().await;
    let admin = cluster.client().await;
    admin.create_tenant(NewTenant::new("greedy")).await.unwrap();
    let leader = cluster.leader().await;
    let counts = Arc::new(Counts::default());
    let mut floods = Vec::new();
    for seed in 0..LARGE_CALLS {
        let mut flood = Flood::new(cluster.address(leader), seed, &counts).await;
        flood.payload = LARGE_PAYLOAD;
        floods.push(flood);
    }
    let calls = floods.into_iter().map(|mut flood| {
        tokio::spawn(async move {
            for _ in 0..ROUNDS {
                flood.offer(LARGE_JOBS).await;
            }
        })
    });
    for call in calls.collect::<Vec<_>>() {
        call.await.unwrap();
    }
    let resident: Vec<_> = cluster
        .ids()
        .into_iter()
        .map(|id| peak_resident_bytes(cluster.pid(id).unwrap()))
        .collect();
    println!(
        "{LARGE_CALLS} producers offered {} jobs of 1 MiB, accepted {}, refused {}, unknown {}; resident at most {:?} MiB of {}, node {leader} leads",
        Counts::get(&counts.offered),
        Counts::get(&counts.accepted),
        Counts::get(&counts.rejected),
        Counts::get(&counts.unknown),
        resident.iter().map(|bytes| bytes >> 20).collect::<Vec<_>>(),
        MEMORY_LIMIT >> 20,
    );
    for (id, bytes) in cluster.ids().into_iter().zip(&resident) {
        let windows = if id == leader { LARGE_CALLS * WINDOW } else { 0 };
        assert!(*bytes < MEMORY_LIMIT + windows, "node {id} had {bytes} bytes resident");
    }
    assert!(Counts::get(&counts.accepted) > 0 && Counts::get(&counts.rejected) > 0);
}
