//! Tests that rate and concurrency limits remain exact while leaders are killed and workers reconnect.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "test helpers")]

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use muster_client::{
    Client, Context, Enqueue, Enqueued, JobError, JobInfo, JobState, Limit, LimitLevel, LimitSelector, LimiterState,
    NewTenant, RateLimit, RawJob, RawPayload, Worker,
};
use muster_proto::v1::LeasedJob;
use muster_proto::v1::report_ack::Result as Ack;
use muster_tests::{BackgroundWorker, Cluster, Ledger, RawWorker, eventually, wait_for_finished_jobs};

const SECOND: Duration = Duration::from_secs(1);
const LONG: Duration = Duration::from_secs(40);

fn job(kind: &str) -> RawJob {
    RawJob::new(kind, &b"payload"[..])
}

fn rule(level: LimitLevel, names: &str) -> Limit {
    Limit::new(LimitSelector::new(level, names))
}

fn ms(time: Option<SystemTime>) -> u128 {
    let since = time.expect("the job has run").duration_since(UNIX_EPOCH);
    since.unwrap().as_millis()
}

async fn jobs_of(client: &Client, enqueued: Vec<Enqueued>) -> Vec<JobInfo> {
    let mut jobs = Vec::new();
    for enqueued in enqueued {
        jobs.push(client.get(enqueued.id).await.unwrap());
    }
    jobs
}

/// Follows an operator's use of the command line: sets, lists, explains and deletes a limit.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn limit_commands_set_list_explain_and_delete() {
    let cluster = Cluster::start().await;
    let client = cluster.client().await;
    let set = "limit set key stripe:* --concurrency 1 --note contract";
    let ran = cluster.muster(set).await.assert_success();
    assert!(
        ran.stdout.contains("1 at once") && ran.stderr.contains("the limit currently matches no jobs"),
        "{ran:?}"
    );
    let keyed = || Enqueue::new().limit_key("stripe:7");
    let first = client.enqueue_raw(job("charge"), keyed()).await.unwrap();
    let second = client.enqueue_raw(job("charge"), keyed()).await.unwrap();
    let ran = cluster.muster(set).await.assert_success();
    assert!(!ran.stderr.contains("no jobs"), "{ran:?}");
    let mut worker = RawWorker::open(&cluster.address(cluster.follower().await), "default", "charge", LONG).await;
    worker.credit(2).await;
    let leased = worker.job(LONG).await;
    assert_eq!(leased.id, first.id.to_string());
    let rules = cluster.muster("limit list -o json").await.json();
    let used = &rules[0]["use"];
    assert_eq!((&used["running"], &used["waiting"]), (&1.into(), &1.into()), "{rules}");
    let output = cluster
        .muster("limit explain key stripe:7")
        .await
        .assert_success()
        .stdout;
    for part in [
        "contract",
        "full: the next job starts",
        &leased.id,
        &second.id.to_string(),
    ] {
        assert!(output.contains(part), "{part}: {output}");
    }
    cluster.muster("limit delete key stripe:*").await.assert_success();
    assert_eq!(worker.job(LONG).await.id, second.id.to_string());
    cluster.muster("limit explain key stripe:7").await.assert_success();
    cluster
        .muster("limit delete key stripe:*")
        .await
        .assert_failure(&["there is no limit"]);
}

/// Asserts that the job starts, given as (time in ms, cost in tokens), do not exceed the rate limit in any time window.
/// Returns the time from the first start to the last.
fn check_rate(what: &str, rate: RateLimit, mut starts: Vec<(u128, u128)>) -> Duration {
    starts.sort_unstable();
    for first in 0..starts.len() {
        let mut tokens = 0;
        for (at, cost) in &starts[first..] {
            tokens += cost;
            let length = at - starts[first].0;
            let over = tokens.saturating_sub(u128::from(rate.burst));
            assert!(
                over * rate.period.as_millis() <= u128::from(rate.count) * length,
                "{what}: {tokens} tokens in {length} ms"
            );
        }
    }
    let length = starts[starts.len() - 1].0 - starts[0].0;
    Duration::from_millis(u64::try_from(length).unwrap())
}

/// Asserts that at most `limit` of the jobs ran concurrently. A job may start in the same millisecond in which another
/// finishes.
fn check_concurrency(what: &str, limit: i32, jobs: &[&JobInfo]) {
    let ends = jobs.iter().map(|job| (ms(job.ended_at), false));
    let starts = jobs.iter().map(|job| (ms(job.started_at), true));
    let mut edges: Vec<_> = ends.chain(starts).collect();
    edges.sort_unstable();
    let mut running = 0;
    for (at, is_start) in edges {
        running += if is_start { 1 } else { -1 };
        assert!(running <= limit, "{what}: {running} ran at {at}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rate_and_concurrency_limits_hold_across_leader_kills() {
    const JOBS: usize = 240;
    const ACCOUNTS: usize = 4;
    let tenant_rate = RateLimit {
        count: 40,
        period: SECOND,
        burst: 10,
    };
    let api = RateLimit {
        count: 15,
        period: SECOND,
        burst: 5,
    };
    let mut cluster = Cluster::start().await;
    let client = cluster.client().await;
    client.create_tenant(NewTenant::new("limited")).await.unwrap();
    let limited = client.with_tenant("limited").unwrap();
    for rule in [
        rule(LimitLevel::Tenant, "*").rate(tenant_rate),
        rule(LimitLevel::Key, "api").rate(api),
        rule(LimitLevel::Key, "account:*").concurrency(2),
    ] {
        limited.set_limit(&rule).await.unwrap();
    }
    // Every third job uses the `api` key at a cost of one to three tokens. The other jobs use an account's key.
    let cost = |number: usize| 1 + number as u32 % 3;
    let options = |number: usize| match number % 3 {
        0 => Enqueue::new().limit_key_costing("api", cost(number / 3)),
        _ => Enqueue::new().limit_key(format!("account:{}", number % ACCOUNTS)),
    };
    let jobs = (0..JOBS).map(|number| (job("limited"), options(number)));
    let enqueued = limited.enqueue_all(jobs).await.unwrap();
    let ledger = Ledger::default();
    let worker = BackgroundWorker::start(&limited, "limited", 50, Duration::from_millis(40), &ledger);
    for part in [1, 2] {
        eventually("a part has run", LONG, || async {
            (ledger.all().len() > JOBS * part / 3).then_some(())
        })
        .await;
        let leader = cluster.leader().await;
        cluster.kill(leader);
        eventually("the cluster serves", LONG, || async {
            limited.limits(false).await.ok()
        })
        .await;
        cluster.start_node(leader);
    }
    wait_for_finished_jobs(&limited, JOBS).await;
    worker.stop().await;

    let jobs = jobs_of(&limited, enqueued).await;
    let starts = jobs.iter().map(|job| (ms(job.started_at), 1));
    check_rate("the tenant", tenant_rate, starts.collect());
    let calls = jobs.iter().step_by(3).enumerate();
    let calls = calls.map(|(number, job)| (ms(job.started_at), u128::from(cost(number))));
    let length = check_rate("api", api, calls.collect());
    for account in 0..ACCOUNTS {
        let of = |number: usize| !number.is_multiple_of(3) && number % ACCOUNTS == account;
        let jobs = jobs.iter().enumerate().filter(|(number, _)| of(*number));
        let jobs: Vec<_> = jobs.map(|(_, job)| job).collect();
        check_concurrency(&format!("account {account}"), 2, &jobs);
    }
    // The full rate is also used: 160 tokens take 10.3 s, plus about a second for each of the two elections.
    assert!(length < 20 * SECOND, "the last call started after {length:?}");
    cluster.agree().await;
}

/// The running attempts, job starts and rejected reports of all workers in the concurrency limit test.
#[derive(Default)]
struct WorkerActivity {
    /// The node id and fencing token of each running attempt.
    holders: Mutex<Vec<(u64, u64)>>,
    started: AtomicUsize,
    rejected: AtomicUsize,
}

impl WorkerActivity {
    fn record_start(&self, node: u64, job: &LeasedJob) {
        self.started.fetch_add(1, Ordering::Relaxed);
        self.holders.lock().unwrap().push((node, job.fence));
    }

    fn record_finish(&self, job: &LeasedJob) {
        self.holders.lock().unwrap().retain(|(_, fence)| *fence != job.fence);
    }

    fn record_ack(&self, ack: Ack) {
        self.rejected
            .fetch_add(usize::from(ack == Ack::LeaseLost), Ordering::Relaxed);
    }

    fn runs_at(&self, node: u64) -> bool {
        self.holders.lock().unwrap().iter().any(|(at, _)| *at == node)
    }

    async fn wait_for_more_starts(&self) {
        let before = self.started.load(Ordering::Relaxed);
        eventually("other workers start jobs", LONG, || async {
            (self.started.load(Ordering::Relaxed) > before + 2).then_some(())
        })
        .await;
    }
}

/// Runs one job at a time on one node, and opens a new session whenever the current one fails. A report that could not
/// be sent is retried in the next session.
async fn work_at(address: String, activity: Arc<WorkerActivity>) {
    let mut late: Option<LeasedJob> = None;
    loop {
        let Ok(mut worker) = RawWorker::try_open(&address, "default", "only", SECOND).await else {
            tokio::time::sleep(Duration::from_millis(50)).await;
            continue;
        };
        if let Some(job) = &late {
            let Ok(ack) = worker.try_succeed(&job.id, job.fence).await else {
                continue;
            };
            activity.record_ack(ack);
            late = None;
        }
        while worker.try_credit(1).await.is_ok() {
            let Ok(job) = worker.next_job().await else { break };
            activity.record_start(worker.node, &job);
            tokio::time::sleep(Duration::from_millis(250)).await;
            let response = worker.try_succeed(&job.id, job.fence).await;
            activity.record_finish(&job);
            let Ok(ack) = response else {
                late = Some(job);
                break;
            };
            activity.record_ack(ack);
        }
    }
}

/// Freezes a node for longer than the TTL of its sessions, so that their jobs are reassigned and their reports arrive
/// late. A limiter that released a permit on every report would let one extra job run after each late report.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn late_reports_do_not_break_concurrency_limit() {
    const JOBS: usize = 40;
    let mut cluster = Cluster::start().await;
    let client = cluster.client().await;
    client
        .set_limit(&rule(LimitLevel::Key, "only").concurrency(1))
        .await
        .unwrap();
    let activity = Arc::new(WorkerActivity::default());
    let workers: Vec<_> = (0..11)
        .map(|number| tokio::spawn(work_at(cluster.address(1 + number % 3), Arc::clone(&activity))))
        .collect();
    let jobs = (0..JOBS).map(|_| (job("only"), Enqueue::new().limit_key("only")));
    let enqueued = client.enqueue_all(jobs).await.unwrap();

    let max_running = Arc::new(AtomicU64::new(0));
    let sampler = tokio::spawn({
        let (client, max_running) = (client.clone(), Arc::clone(&max_running));
        async move {
            loop {
                if let Ok(limiter) = client.explain_limit(LimitLevel::Key, "only").await {
                    max_running.fetch_max(limiter.running, Ordering::Relaxed);
                }
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        }
    });
    for _ in 0..3 {
        let node = cluster.follower().await;
        eventually("a worker at the node has the job", LONG, || async {
            activity.runs_at(node).then_some(())
        })
        .await;
        cluster.pause(node);
        activity.wait_for_more_starts().await;
        cluster.resume(node);
        activity.wait_for_more_starts().await;
    }
    let leader = cluster.leader().await;
    cluster.kill(leader);
    activity.wait_for_more_starts().await;
    cluster.start_node(leader);
    wait_for_finished_jobs(&client, JOBS).await;
    sampler.abort();
    for worker in &workers {
        worker.abort();
    }

    let jobs = jobs_of(&client, enqueued).await;
    assert!(jobs.iter().all(|job| job.state == JobState::Succeeded));
    check_concurrency("the key", 1, &jobs.iter().collect::<Vec<_>>());
    assert_eq!(
        max_running.load(Ordering::Relaxed),
        1,
        "the limiter's highest count of running jobs"
    );
    let crashes: u32 = jobs.iter().map(|job| job.crashes).sum();
    let rejected = activity.rejected.load(Ordering::Relaxed);
    assert!(
        crashes > 0 && rejected > 0,
        "no lease was lost: {crashes} crashes, {rejected} rejected reports"
    );
    let limiter = client.explain_limit(LimitLevel::Key, "only").await.unwrap();
    assert_eq!(
        (limiter.running, limiter.waiting, limiter.state),
        (0, 0, LimiterState::Open)
    );
    cluster.agree().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn throttled_key_stays_throttled_across_leader_kill() {
    const WAIT: Duration = Duration::from_secs(10);
    let mut cluster = Cluster::start().await;
    let client = cluster.client().await;
    let throttled = Arc::new(AtomicBool::new(false));
    let handler = {
        let throttled = Arc::clone(&throttled);
        move |_: RawPayload, context: Context| {
            let first = context.limit_keys() == ["api"] && !throttled.swap(true, Ordering::Relaxed);
            async move {
                if first {
                    return Err(JobError::throttled("api", WAIT));
                }
                Ok(Bytes::new())
            }
        }
    };
    // Run one job at a time, so that no other job with the key has started when the first is throttled. If the session
    // is on the node that is killed, its free slot is discarded when the short TTL expires.
    let worker = Worker::builder(&client)
        .concurrency(1)
        .session_ttl(SECOND)
        .raw_handler("call", handler);
    let worker = BackgroundWorker::run(worker.build().unwrap());
    let calls = (0..10).map(|_| (job("call"), Enqueue::new().limit_key("api")));
    let calls = client.enqueue_all(calls).await.unwrap();
    let limiter = eventually("the key is throttled", LONG, || async {
        let limiter = client.explain_limit(LimitLevel::Key, "api").await.ok()?;
        (limiter.state == LimiterState::Throttled).then_some(limiter)
    })
    .await;
    let leader = cluster.leader().await;
    cluster.kill(leader);
    let others = (0..10).map(|_| (job("call"), Enqueue::new().limit_key("other")));
    let others = client.enqueue_all(others).await.unwrap();
    wait_for_finished_jobs(&client, 20).await;
    worker.stop().await;
    let opens = ms(limiter.opens_at);
    let calls = jobs_of(&client, calls).await;
    let first = calls.iter().map(|job| ms(job.started_at)).min().unwrap();
    assert!(first >= opens, "a call started {} ms early", opens - first);
    assert!(
        first < opens + 2_000,
        "the first call started {} ms late",
        first - opens
    );
    assert!(
        calls.iter().all(|job| job.attempts == 1),
        "throttled attempts do not count"
    );
    let others = jobs_of(&client, others).await;
    let last = others.iter().map(|job| ms(job.ended_at)).max().unwrap();
    assert!(last < opens, "jobs of another key were held up");
    cluster.start_node(leader);
    cluster.agree().await;
}
