//! Tests the scaling advice in a closed loop: a pool of polling workers follows it while the test server's clock advances.

use super::*;

/// The interval at which the simulated autoscaler applies the scaling advice. The target for how long jobs wait is the
/// default of 30 seconds.
const STEP: Duration = Duration::from_secs(10);

/// A simulated pool of workers for the kind `mail`, with one slot each, whose size follows the cluster's scaling
/// advice.
struct Pool {
    server: TestServer,
    node: Node,
    labels: Value,
    run_time: Duration,
    now: Duration,
    /// The running attempts, each with the time at which it finishes.
    running: Vec<(Value, Duration)>,
    succeeded: usize,
}

impl Pool {
    /// Creates an empty pool on a new cluster that has learned `run_time` by running one job. The clock is then
    /// advanced, so that this job no longer counts as recent activity.
    async fn trained(run_time: Duration) -> Self {
        let (server, node) = start().await;
        node.enqueue([json!({ "kind": "mail" })]).await;
        let job = node.fetch("mail", "v1").await.remove(0);
        advance(&server, run_time).await;
        node.finish(&job, None).await;
        advance(&server, 3 * MINUTE).await;
        Self {
            server,
            node,
            labels: json!({}),
            run_time,
            now: Duration::ZERO,
            running: Vec::new(),
            succeeded: 0,
        }
    }

    async fn enqueue(&self, count: usize, mut job: Value) {
        job["kind"] = json!("mail");
        self.node.enqueue(vec![job; count]).await;
    }

    async fn advice(&self) -> usize {
        let request = json!({ "kind": "mail", "slotsPerWorker": 1 });
        number(&self.node.call("MonitoringService/GetScalingAdvice", request).await["workers"]) as usize
    }

    /// Fetches a job for each idle worker, assuming that the pool has `workers` workers.
    async fn fill(&mut self, workers: usize) {
        let idle = workers.saturating_sub(self.running.len()).min(100);
        if idle > 0 {
            let request = json!({ "kinds": [{ "kind": "mail" }], "labels": self.labels, "name": "pool", "slots": idle, "wait": "0s" });
            let jobs = list(&self.node.call("WorkerService/FetchJobs", request).await["jobs"]);
            (self.running).extend(jobs.into_iter().map(|job| (job, self.now + self.run_time)));
        }
    }

    async fn pass_time(&mut self) {
        advance(&self.server, STEP).await;
        self.now += STEP;
        let finished: Vec<_> = self.running.extract_if(.., |(_, end)| *end <= self.now).collect();
        for (job, _) in finished {
            self.node.finish(&job, None).await;
            self.succeeded += 1;
        }
    }

    /// Sizes the pool as the cluster's scaling advice recommends, runs it for one interval, and returns the advised
    /// number of workers.
    async fn step(&mut self) -> usize {
        let workers = self.advice().await;
        self.fill(workers).await;
        self.pass_time().await;
        workers
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slowdown_adds_workers_before_any_slow_job_has_finished() {
    let mut pool = Pool::trained(Duration::from_millis(50)).await;
    pool.run_time = 5 * MINUTE;
    pool.enqueue(110, json!({})).await;
    pool.fill(10).await;
    for _ in 0..4 {
        pool.pass_time().await;
    }
    let mut history = Vec::new();
    while pool.running.len() < 110 {
        let busy = pool.running.len();
        let workers = pool.step().await;
        history.push(workers);
        assert!((busy..=2 * busy).contains(&workers), "{busy} are busy: {history:?}");
        assert!(pool.now <= 2 * MINUTE, "{history:?}");
    }
    pool.pass_time().await;
    assert_eq!(
        pool.advice().await,
        110,
        "the backlog is gone, but every worker is still busy"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn future_jobs_need_no_workers_until_they_are_due() {
    let mut pool = Pool::trained(STEP).await;
    pool.enqueue(500, json!({ "delay": "86400s" })).await;
    assert_eq!(pool.step().await, 0);
    pool.enqueue(1, json!({})).await;
    let workers = pool.step().await;
    assert!((1..=3).contains(&workers), "{workers}");
    assert_eq!(pool.succeeded, 1);

    // The 500 due jobs take 10 s each, and must be processed within half of the target wait.
    advance(&pool.server, DAY).await;
    assert_eq!(pool.advice().await, 334);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_limit_caps_the_pool_during_a_slowdown() {
    let mut pool = Pool::trained(Duration::from_millis(50)).await;
    let limit = json!({ "level": "LIMIT_LEVEL_KIND", "tenants": "default", "names": "mail", "concurrency": 6 });
    pool.node.call("LimitService/SetLimit", json!({ "limit": limit })).await;
    pool.run_time = 5 * MINUTE;
    pool.enqueue(50, json!({})).await;
    let mut history = Vec::new();
    for _ in 0..10 {
        history.push(pool.step().await);
    }
    assert!(history.is_sorted(), "{history:?}");
    assert_eq!((history[9], pool.running.len()), (6, 6), "{history:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unroutable_jobs_start_one_worker_and_the_pool_grows_only_if_it_accepts_them() {
    let mut pool = Pool::trained(STEP).await;
    pool.enqueue(90, json!({ "requiredLabels": { "gpu": "yes" } })).await;
    assert_eq!(pool.step().await, 1);
    pool.enqueue(1, json!({})).await;
    for _ in 0..3 {
        let workers = pool.step().await;
        assert!(workers <= 3, "{workers}");
    }
    assert_eq!(pool.succeeded, 1);

    pool.labels = json!({ "gpu": "yes" });
    pool.fill(1).await;
    assert!(pool.advice().await >= 60);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn jobs_that_need_more_slots_than_a_worker_has_start_no_workers() {
    let pool = Pool::trained(STEP).await;
    pool.enqueue(90, json!({ "slots": 2 })).await;
    assert_eq!(pool.advice().await, 0);
    let rpc = "MonitoringService/GetScalingAdvice";
    let large_enough = pool
        .node
        .call(rpc, json!({ "kind": "mail", "slotsPerWorker": 2 }))
        .await;
    assert!(number(&large_enough["workers"]) >= 60, "{large_enough}");
    let unknown_size = pool.node.call(rpc, json!({ "kind": "mail" })).await;
    assert_eq!(number(&unknown_size["workers"]), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_worker_of_a_rolled_back_build_does_not_keep_the_pool_at_zero() {
    let mut pool = Pool::trained(STEP).await;
    let target = json!({ "kind": "mail" });
    pool.node.fetch("mail", "v2").await;
    pool.node
        .call("RolloutService/SetRollout", json!({ "target": target, "build": "v2" }))
        .await;
    pool.node
        .call("RolloutService/RollBackRollout", json!({ "target": target }))
        .await;
    pool.enqueue(90, json!({})).await;
    assert_eq!(pool.advice().await, 1);

    pool.fill(1).await;
    assert!(pool.advice().await >= 60);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_empty_queue_still_uses_the_slots_of_the_connected_workers() {
    let (server, node) = start().await;
    node.enqueue(vec![json!({ "kind": "mail" }); 20]).await;
    let jobs = node.fetch("mail", "v1").await;
    advance(&server, 5 * SECOND).await;
    for job in &jobs {
        node.finish(job, None).await;
    }
    let advice = node
        .call("MonitoringService/GetScalingAdvice", json!({ "kind": "mail" }))
        .await;
    assert_eq!(
        (number(&advice["slotsPerWorker"]), number(&advice["workers"])),
        (100, 1),
        "{advice}"
    );
}
