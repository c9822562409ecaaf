//! Tests paused kinds, priority changes, worker labels, multi-slot jobs, queue weights and guaranteed slots.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "test helpers")]

use std::time::Duration;

use muster_client::{Client, Enqueue, JobId, JobState, NewTenant, Priority, PriorityOrder, RawJob, TenantChange};
use muster_tests::{BackgroundWorker, Cluster, Ledger, RawWorker, eventually};

const LONG: Duration = Duration::from_secs(40);
const TTL: Duration = Duration::from_secs(30);

async fn enqueue(client: &Client, kind: &str, options: Enqueue) -> JobId {
    let job = RawJob::new(kind, &b"payload"[..]);
    client.enqueue_raw(job, options).await.unwrap().id
}

async fn run_one(worker: &mut RawWorker) -> String {
    let leased = worker.job(LONG).await;
    worker.succeed(&leased.id, leased.fence, LONG).await;
    leased.id
}

/// Configures each scheduling setting in a separate tenant, kills all nodes, and checks that the settings still apply.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scheduling_settings_survive_kill_of_all_nodes() {
    let mut cluster = Cluster::start().await;
    let client = cluster.client().await;
    cluster.muster("kind pause send --note broken").await.assert_success();
    let held = enqueue(&client, "send", Enqueue::new()).await;
    let moved = change_priorities(&cluster, &client).await;
    let weighted = set_queue_weights(&cluster, &client).await;
    let (other, guaranteed) = set_slot_guarantee(&cluster, &client).await;

    cluster.kill_all();
    cluster.start_all();
    cluster.leader().await;
    check_paused_kind(&cluster, &client, held).await;
    check_priority_order(&cluster, &moved).await;
    check_queue_weights(&cluster, &weighted).await;
    check_slot_guarantee(&cluster, &other, &guaranteed).await;
    cluster.agree().await;
}

/// Opens a worker session on a follower.
async fn worker(cluster: &Cluster, tenant: &str, kind: &str) -> RawWorker {
    let node = cluster.follower().await;
    RawWorker::open(&cluster.address(node), tenant, kind, TTL).await
}

async fn check_paused_kind(cluster: &Cluster, client: &Client, held: JobId) {
    let mut worker = worker(cluster, "default", "send").await;
    worker.credit(5).await;
    let kinds = eventually("the worker is known", LONG, || async {
        let kinds = client.kinds().await.ok()?;
        kinds.iter().any(|kind| kind.workers == 1).then_some(kinds)
    })
    .await;
    let kind = &kinds[0];
    assert_eq!(
        (kind.name.as_str(), kind.paused, kind.note.as_str()),
        ("send", true, "broken")
    );
    assert_eq!((kind.available, kind.running), (1, 0));
    let ran = cluster.muster(&format!("job explain {held}")).await.assert_success();
    let words = "kind send, which is paused (broken); to resume it: muster kind resume send";
    assert!(ran.stdout.contains(words), "{ran:?}");
    let listed = cluster.muster("kind list -o json").await.json();
    assert_eq!(
        (&listed[0]["name"], &listed[0]["paused"]),
        (&"send".into(), &true.into())
    );
    assert_eq!(client.get(held).await.unwrap().state, JobState::Available);
    cluster.muster("kind resume send").await.assert_success();
    assert_eq!(run_one(&mut worker).await, held.to_string());
}

/// Enqueues four jobs for a tenant with strict priorities and changes their priorities. Returns the ids in the expected
/// start order.
async fn change_priorities(cluster: &Cluster, client: &Client) -> [JobId; 4] {
    let mut tenant = NewTenant::new("strict");
    tenant.priority_order = Some(PriorityOrder::Strict);
    let created = client.create_tenant(tenant).await.unwrap();
    assert_eq!(created.priority_order, PriorityOrder::Strict);
    let client = client.with_tenant("strict").unwrap();
    let mut jobs = Vec::new();
    for queue in ["a", "a", "b", "b"] {
        jobs.push(enqueue(&client, "send", Enqueue::new().queue(queue)).await);
    }
    let moved = cluster
        .muster("job -t strict set-priority high --queue b -o json")
        .await
        .json();
    assert_eq!(moved["changed"], 2);
    let changed = client
        .set_priority(&[jobs[1], JobId::default()], Priority::Critical)
        .await
        .unwrap();
    assert_eq!((changed.changed, changed.not_live.len()), (1, 1));
    [1, 2, 3, 0].map(|number: usize| jobs[number])
}

async fn check_priority_order(cluster: &Cluster, moved: &[JobId; 4]) {
    let mut worker = worker(cluster, "strict", "send").await;
    let mut order = Vec::new();
    for _ in moved {
        worker.credit(1).await;
        order.push(run_one(&mut worker).await);
    }
    assert_eq!(order, moved.map(|job| job.to_string()));
    let ended = cluster
        .muster(&format!("job -t strict set-priority low {} -o json", moved[3]))
        .await
        .json();
    assert_eq!(
        (&ended["changed"], &ended["not_live"][0]),
        (&0.into(), &moved[3].to_string().into())
    );
}

/// Enqueues jobs in two weighted queues, and returns their ids. The jobs of the queue with the lower weight come first.
async fn set_queue_weights(cluster: &Cluster, client: &Client) -> Vec<String> {
    for line in [
        "tenant create weighted",
        "queue weight mail 300 --tenant weighted",
        "queue weight imports 100 --tenant weighted",
    ] {
        cluster.muster(line).await.assert_success();
    }
    let client = client.with_tenant("weighted").unwrap();
    let rejected = client.set_queue_weight("mail", Some(10_001)).await.unwrap_err();
    assert!(rejected.to_string().contains("weight"), "{rejected}");
    let mut jobs = Vec::new();
    for queue in ["imports", "imports", "imports", "mail", "mail", "mail"] {
        jobs.push(enqueue(&client, "send", Enqueue::new().queue(queue)).await.to_string());
    }
    jobs
}

async fn check_queue_weights(cluster: &Cluster, jobs: &[String]) {
    let list = "queue list --tenant weighted -o json";
    let listed = cluster.muster(list).await.json();
    assert_eq!((&listed[0]["weight"], &listed[1]["weight"]), (&100.into(), &300.into()));
    let mut worker = worker(cluster, "weighted", "send").await;
    // Queues share run time, so the jobs must be assigned before any of them has run.
    worker.credit(4).await;
    let mut leased = Vec::new();
    for _ in 0..4 {
        leased.push(worker.job(LONG).await);
    }
    let mut first = Vec::new();
    for job in leased {
        worker.succeed(&job.id, job.fence, LONG).await;
        first.push(job.id);
    }
    let mails = first.iter().filter(|job| jobs[3..].contains(job)).count();
    assert!(mails >= 2, "{first:?} of {jobs:?}");
    cluster
        .muster("queue weight mail --none --tenant weighted")
        .await
        .assert_success();
    let listed = cluster.muster(list).await.json();
    assert_eq!(listed[1]["weight"], serde_json::Value::Null);
}

/// Guarantees one worker slot to a tenant with a low weight. Enqueues a job for another tenant and then one for this
/// tenant, and returns both ids.
async fn set_slot_guarantee(cluster: &Cluster, client: &Client) -> (String, String) {
    let created = cluster
        .muster("tenant create sure --weight 1 --guaranteed-slots 1")
        .await
        .assert_success();
    assert!(created.stdout.contains("GUARANTEED"), "{created:?}");
    let change = TenantChange {
        guaranteed_slots: Some(1_000_001),
        ..TenantChange::default()
    };
    let rejected = client.update_tenant("sure", change).await.unwrap_err().to_string();
    assert!(
        rejected.contains("guaranteed_slots") && rejected.contains("1000000"),
        "{rejected}"
    );
    cluster.muster("tenant create other").await.assert_success();
    let enqueue = async |tenant: &str| {
        let ran = cluster
            .muster(&format!("job enqueue call --tenant {tenant}"))
            .await
            .assert_success();
        ran.stdout.trim().to_owned()
    };
    (enqueue("other").await, enqueue("sure").await)
}

/// Checks that the job of the tenant with a guaranteed worker slot starts first, and that `job explain` gives this as
/// the reason why the other tenant's job waits.
async fn check_slot_guarantee(cluster: &Cluster, other: &str, guaranteed: &str) {
    let mut worker = worker(cluster, "*", "call").await;
    let explain = format!("job explain {other} --tenant other");
    let explained = eventually("the worker is known", LONG, || async {
        let explained = cluster.muster(&explain).await.assert_success().stdout;
        explained
            .contains("1 of them because of unmet slot guarantees")
            .then_some(explained)
    })
    .await;
    assert!(
        explained.contains("1 of 2 tenants are ahead of this one"),
        "{explained}"
    );
    worker.credit(1).await;
    assert_eq!(worker.job(LONG).await.id, guaranteed);
    let shown = cluster.muster("tenant show sure -o json").await.json();
    assert_eq!(
        (&shown["guaranteed_slots"], &shown["running_slots"]),
        (&1.into(), &1.into())
    );
    // Once the guarantee is met, both tenants are scheduled by their fair shares.
    worker.credit(1).await;
    assert_eq!(worker.job(LONG).await.id, other);
    let unset = cluster
        .muster("tenant set sure --guaranteed-slots 0 -o json")
        .await
        .json();
    assert_eq!(unset["guaranteed_slots"], 0);
}

/// Cancels jobs by a filter whose matches span more than one page. A running job's worker is notified of the
/// cancellation, but can still report success.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn jobs_are_cancelled_by_filter() {
    const MANY: usize = 1_100;
    let cluster = Cluster::start().await;
    let client = cluster.client().await;
    let node = cluster.follower().await;
    let mut worker = RawWorker::open(&cluster.address(node), "default", "send", TTL).await;
    let runs = enqueue(&client, "send", Enqueue::new().queue("b")).await;
    worker.credit(1).await;
    let leased = worker.job(LONG).await;
    assert_eq!(leased.id, runs.to_string());
    let stays = enqueue(&client, "send", Enqueue::new().queue("a")).await;
    let many = (0..MANY).map(|_| (RawJob::new("send", &b"payload"[..]), Enqueue::new().queue("b")));
    client.enqueue_all(many).await.unwrap();
    // A filter for finished jobs cancels nothing. It must not be treated as an empty filter that matches every job.
    let none = cluster.muster("job cancel --state dead -o json").await.json();
    assert_eq!((&none["cancelled"], &none["running"]), (&0.into(), &0.into()));
    let done = cluster.muster("job cancel --queue b -o json").await.json();
    assert_eq!((&done["cancelled"], &done["running"]), (&MANY.into(), &1.into()));
    assert_eq!(client.get(stays).await.unwrap().state, JobState::Available);
    assert_eq!(client.get(runs).await.unwrap().state, JobState::Running);
    worker.succeed(&leased.id, leased.fence, LONG).await;
    assert_eq!(client.get(runs).await.unwrap().state, JobState::Succeeded);
    let output = cluster.muster("job cancel --kind send").await.assert_success();
    assert_eq!(output.stdout.trim(), "1 job(s) cancelled");
    cluster.agree().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unroutable_jobs_are_listed_with_unmet_requirement() {
    let cluster = Cluster::start().await;
    let client = cluster.client().await;
    let node = cluster.follower().await;
    let worker = RawWorker::open(&cluster.address(node), "default", "send", TTL).await;
    worker.credit(1).await;
    let line = "job enqueue send --require gpu=a100 --prefer zone=eu --queue media";
    let id = cluster.muster(line).await.assert_success().stdout.trim().to_owned();
    let job = client.get(id.parse().unwrap()).await.unwrap();
    assert_eq!(
        (&job.required_labels["gpu"], &job.preferred_labels["zone"]),
        (&"a100".into(), &"eu".into())
    );
    let groups = eventually("the worker is known", LONG, || async {
        let groups = client.unroutable().await.ok()?;
        groups
            .first()
            .is_some_and(|group| group.workers.open == 1)
            .then_some(groups)
    })
    .await;
    let group = &groups[0];
    assert_eq!(
        (group.kind.as_str(), group.queue.as_str(), group.jobs),
        ("send", "media", 1)
    );
    assert_eq!((group.workers.version, group.workers.accept), (1, 0));
    eventually("the metrics count the unroutable job", LONG, || async {
        let metrics = cluster.metrics(cluster.leader().await).await?;
        metrics
            .lines()
            .any(|line| line.starts_with("muster_unroutable") && line.ends_with(" 1"))
            .then_some(())
    })
    .await;
    let ran = cluster.muster("job unroutable").await.assert_success();
    let row = ran.stdout.lines().nth(1).unwrap();
    assert!(
        row.contains("gpu=a100") && row.trim_end().ends_with("labels"),
        "{ran:?}"
    );
}

/// Single-slot jobs keep a four-slot worker busy. A job that needs all four slots still runs, and a job that needs more
/// slots than any worker has is listed as unroutable.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn multi_slot_jobs_run_among_single_slot_jobs() {
    let cluster = Cluster::start().await;
    let client = cluster.client().await;
    let ledger = Ledger::default();
    let worker = BackgroundWorker::start(&client, "send", 4, Duration::from_millis(100), &ledger);
    let too_wide = enqueue(&client, "send", Enqueue::new().slots(5)).await;
    for _ in 0..40 {
        enqueue(&client, "send", Enqueue::new()).await;
    }
    let wide = cluster
        .muster("job enqueue send --slots 4 --priority critical")
        .await
        .assert_success();
    let wide: JobId = wide.stdout.trim().parse().unwrap();
    assert_eq!(client.get(wide).await.unwrap().slots, 4);
    for _ in 0..40 {
        enqueue(&client, "send", Enqueue::new()).await;
    }
    eventually("all routable jobs have run", LONG, || async {
        let queues = client.queues().await.ok()?;
        (queues[0].available == 1 && queues[0].running == 0).then_some(())
    })
    .await;
    assert_eq!(client.get(wide).await.unwrap().state, JobState::Succeeded);
    let groups = client.unroutable().await.unwrap();
    assert_eq!(
        (groups[0].slots, groups[0].workers.labels, groups[0].workers.accept),
        (5, 1, 0)
    );
    let ran = cluster
        .muster(&format!("job explain {too_wide}"))
        .await
        .assert_success();
    assert!(
        ran.stdout.contains("a worker that accepts jobs that use 5 slots"),
        "{ran:?}"
    );
    let workers = cluster.muster("worker list -o json").await.json();
    assert_eq!((&workers[0]["slots"], &workers[0]["credits"]), (&4.into(), &4.into()));
    let stats = worker.stop().await;
    assert_eq!(stats.succeeded, 81);
    cluster.agree().await;
}
