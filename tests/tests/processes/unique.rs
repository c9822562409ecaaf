//! Tests unique keys, which only one job of a kind can hold at a time, and their conflict policies.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "test helpers")]

use std::collections::HashSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use muster_client::{
    Batch, Context, Enqueue, Enqueued, Error, JobError, JobId, JobState, NewJob, OnConflict, RawJob, RawPayload,
    Unique, UniqueUntil, WaitReason, Worker,
};
use muster_tests::{BackgroundWorker, Cluster, eventually, wait_for_finished_jobs};
use tokio::sync::Semaphore;

const LONG: Duration = Duration::from_secs(40);

fn index(payload: &'static str) -> RawJob {
    RawJob::new("index", payload)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unique_key_has_one_holder_across_leader_kill() {
    let mut cluster = Cluster::start().await;
    let client = cluster.client().await;
    let runs: Arc<Mutex<Vec<Bytes>>> = Arc::default();
    let finish_permits = Arc::new(Semaphore::new(0));
    let handler = {
        let (runs, finish_permits) = (Arc::clone(&runs), Arc::clone(&finish_permits));
        move |payload: RawPayload, _: Context| {
            let (runs, finish_permits) = (Arc::clone(&runs), Arc::clone(&finish_permits));
            async move {
                runs.lock().unwrap().push(payload.data);
                finish_permits.acquire().await.expect("never closed").forget();
                Ok::<_, JobError>(Bytes::new())
            }
        }
    };
    // Connect the worker to a follower so that its session survives when the leader is killed.
    let follower = cluster.follower().await;
    let worker = Worker::builder(&cluster.client_at(follower).await)
        .concurrency(8)
        .raw_handler("index", handler);
    let worker = BackgroundWorker::run(worker.build().unwrap());
    let document = |policy| Enqueue::new().unique("document:17").on_conflict(policy);
    let first = client
        .enqueue_raw(index("1"), document(OnConflict::Reject))
        .await
        .unwrap();
    eventually("the first one runs", LONG, || async {
        (!runs.lock().unwrap().is_empty()).then_some(())
    })
    .await;
    let rejected = client.enqueue_raw(index("2"), document(OnConflict::Reject)).await;
    let Err(Error::NotDone(why)) = rejected else {
        panic!("{rejected:?}")
    };
    assert_eq!(
        (why.reason.as_str(), &why.facts["holder"]),
        ("UNIQUE_CONFLICT", &first.id.to_string())
    );

    let next = client
        .enqueue_raw(index("3"), document(OnConflict::Replace))
        .await
        .unwrap();
    assert_eq!((next.existed, next.state), (false, JobState::Blocked));
    let call = JobId::new();
    let replace = || client.enqueue_raw(index("4"), document(OnConflict::Replace).id(call));
    let changed = Enqueued { existed: true, ..next };
    assert_eq!(replace().await.unwrap(), changed);
    let leader = cluster.leader().await;
    cluster.kill(leader);
    // During the election, retry the last call, and concurrently enqueue 20 jobs with the same unique key.
    let report = |_| {
        let once = Enqueue::new().unique("report").on_conflict(OnConflict::ReturnExisting);
        client.enqueue_raw(index("report"), once)
    };
    let (again, reports) = tokio::join!(replace(), futures::future::join_all((0..20).map(report)));
    assert_eq!(again.unwrap(), changed);
    let reports: Vec<Enqueued> = reports.into_iter().map(Result::unwrap).collect();
    assert!(reports.iter().all(|job| job.id == reports[0].id), "{reports:?}");

    let explained = client.explain(next.id).await.unwrap();
    let [WaitReason::UniqueKey(wait)] = &explained.reasons[..] else {
        panic!("{explained:?}")
    };
    assert_eq!(
        (&wait.holder, wait.holder_state),
        (&first.id.to_string(), Some(JobState::Running))
    );
    let unique = Unique {
        key: "document:17".into(),
        until: UniqueUntil::Finished,
        on_conflict: OnConflict::Replace,
    };
    assert_eq!(explained.job.unique, Some(unique));

    finish_permits.add_permits(3);
    wait_for_finished_jobs(&client, 3).await;
    worker.stop().await;
    let mut runs = std::mem::take(&mut *runs.lock().unwrap());
    runs.sort_unstable();
    assert_eq!(runs, ["1", "4", "report"]);
    cluster.start_node(leader);
    cluster.agree().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn run_at_beyond_the_max_wait_or_deadline_is_rejected() {
    let cluster = Cluster::start().await;
    let client = cluster.client().await;
    let (minute, hour) = (Duration::from_mins(1), Duration::from_hours(1));
    let later = || Enqueue::new().run_at(SystemTime::now() + hour);
    let debounced = |max_wait| {
        later()
            .unique("k")
            .on_conflict(OnConflict::Debounce)
            .debounce_max_wait(max_wait)
    };
    let rejected_field = |error: Error| match error {
        Error::NotDone(reason) if reason.reason == "OUT_OF_RANGE" => reason.field.unwrap(),
        other => panic!("{other:?}"),
    };
    for (options, field) in [
        (debounced(minute), "unique.max_wait"),
        (later().job_deadline(minute), "deadline"),
    ] {
        let single = client.enqueue_raw(index("1"), options.clone()).await;
        assert_eq!(rejected_field(single.unwrap_err()), field);
        let atomic = client
            .enqueue_all([(index("2"), Enqueue::new()), (index("3"), options)])
            .await;
        assert_eq!(rejected_field(atomic.unwrap_err()), format!("jobs[1].{field}"));
    }
    let accepted = client
        .enqueue_raw(index("4"), debounced(hour * 2).job_deadline(hour * 2))
        .await;
    assert!(!accepted.unwrap().existed);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn payloads_from_the_children_of_a_redrive_are_tagged_logged_and_counted() {
    let cluster = Cluster::start().await;
    let client = cluster.client().await;
    let replace = |key| {
        Enqueue::new()
            .unique(key)
            .on_conflict(OnConflict::Replace)
            .delay(LONG * 100)
    };
    let is_fixed = Arc::new(AtomicBool::new(false));
    let edit = move |_: RawPayload, context: Context| {
        let is_fixed = is_fixed.swap(true, Ordering::SeqCst);
        async move {
            if !is_fixed {
                return Err(JobError::permanent("on purpose"));
            }
            context.enqueue_on_success_with(NewJob::raw(index("old"), replace("child"))?)?;
            let added = NewJob::raw(index("old"), replace("added to the batch"))?;
            context.extend_batch([added]).await?;
            Ok(Bytes::new())
        }
    };
    let worker = BackgroundWorker::run(Worker::builder(&client).raw_handler("edit", edit).build().unwrap());
    let in_batch = Enqueue::new().batch(client.open_batch(Batch::new("edits")).await.unwrap());
    let dead = client.enqueue_raw(RawJob::new("edit", ""), in_batch).await.unwrap().id;
    assert_eq!(client.wait(dead, LONG).await.unwrap().state, JobState::Dead);
    let mut waiting = Vec::new();
    for key in ["child", "added to the batch"] {
        waiting.push(client.enqueue_raw(index("new"), replace(key)).await.unwrap().id);
    }

    let redriven = client.redrive(dead).await.unwrap().id;
    assert_eq!(client.wait(redriven, LONG).await.unwrap().state, JobState::Succeeded);
    let tagged = async || {
        let jobs = cluster
            .muster("job list --tag muster-older-payload -o json")
            .await
            .json();
        let ids = jobs
            .as_array()
            .unwrap()
            .iter()
            .map(|job| job["id"].as_str().unwrap().parse().unwrap());
        ids.collect::<HashSet<JobId>>()
    };
    assert_eq!(tagged().await, waiting.iter().copied().collect());
    let leader = cluster.leader().await;
    eventually("the leader has counted both payloads", LONG, || async {
        let metrics = cluster.metrics(leader).await?;
        metrics.contains("muster_older_payload_total 2\n").then_some(())
    })
    .await;
    eventually("the leader has logged both jobs", LONG, || async {
        let log = cluster.log(leader);
        let warnings: String = log
            .lines()
            .filter(|line| line.contains("muster-older-payload"))
            .collect();
        waiting
            .iter()
            .all(|id| warnings.contains(&id.to_string()))
            .then_some(())
    })
    .await;

    client.enqueue_raw(index("current"), replace("child")).await.unwrap();
    assert_eq!(tagged().await, HashSet::from([waiting[1]]));
    worker.stop().await;
}
