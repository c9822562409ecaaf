//! Tests the expiry, purging and searching of finished jobs.

#![allow(clippy::unwrap_used, reason = "test helpers")]

use std::time::Duration;

use bytes::Bytes;
use muster_client::{Client, Context, Enqueue, JobError, JobId, JobSearch, JobState, RawJob, RawPayload, Worker};
use muster_tests::{BackgroundWorker, Clock, Cluster, eventually, wait_for_finished_jobs};

const LONG: Duration = Duration::from_secs(20);

/// Enqueues a job, cancels it immediately, and returns its id.
async fn cancelled_job(client: &Client, kind: &str, options: Enqueue) -> JobId {
    let job = client.enqueue_raw(RawJob::new(kind, ""), options).await.unwrap();
    assert_eq!(client.cancel(job.id).await.unwrap(), JobState::Cancelled);
    job.id
}

async fn search_ids(client: &Client, search: &JobSearch) -> Vec<JobId> {
    let mut search = search.clone();
    let mut found = Vec::new();
    loop {
        let page = client.search(&search).await.unwrap();
        found.extend(page.jobs.into_iter().map(|job| job.id.parse::<JobId>().unwrap()));
        search.page = page.next;
        if search.page.is_none() {
            return found;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn duplicates_are_detected_after_finished_job_is_removed() {
    let mut cluster = Cluster::start().await;
    let client = cluster.client().await;
    let new = cluster.muster("history show -o json").await.json();
    assert_eq!(new["keep"][3], "dead=14d");
    assert_eq!(new["disk_percent"], 25);
    let set = cluster
        .muster("history set --keep any=1s,kept:any=forever -o json")
        .await;
    assert_eq!(set.json()["keep"][0], "any=1s");

    let key = || Enqueue::new().idempotency_key("order-1");
    let gone = cancelled_job(&client, "short", key()).await;
    let kept = cancelled_job(&client, "kept", Enqueue::new()).await;
    eventually("the job is removed while the cluster is idle", 3 * LONG, || async {
        client.get(gone).await.is_err().then_some(())
    })
    .await;
    for id in cluster.ids() {
        let at = cluster.client_at(id).await;
        assert!(at.get(gone).await.is_err() && at.get(kept).await.is_ok());
        let again = at.enqueue_raw(RawJob::new("short", ""), key()).await.unwrap();
        assert_eq!(
            (again.id, again.state, again.existed),
            (gone, JobState::Cancelled, true)
        );
        let again = at
            .enqueue_raw(RawJob::new("short", ""), Enqueue::new().id(gone))
            .await
            .unwrap();
        assert_eq!((again.id, again.existed), (gone, true));
    }
    let waited = cluster.muster("job enqueue short --key order-1 --wait").await;
    waited.assert_failure(&["cancelled", "is no longer in the history"]);
    cluster.kill_all();
    cluster.start_all();
    let client = cluster.client().await;
    assert!(client.get(gone).await.is_err() && client.get(kept).await.is_ok());
    cluster.agree().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn finished_jobs_can_be_searched_and_purged() {
    let cluster = Cluster::start().await;
    let client = cluster.client().await;
    let tagged = cancelled_job(
        &client,
        "a",
        Enqueue::new().tag("vip").tag("eu").correlation_id("order-7"),
    )
    .await;
    let related = cancelled_job(&client, "b", Enqueue::new().correlation_id("order-7")).await;
    let other = cancelled_job(&client, "b", Enqueue::new()).await;
    let mut search = JobSearch::default();
    search.correlation_id = Some("order-7".to_owned());
    assert_eq!(search_ids(&client, &search).await, [related, tagged]);
    search.tag = Some("eu".to_owned());
    assert_eq!(search_ids(&client, &search).await, [tagged]);
    let line = "job list --kind b --ended-after 1h -o json";
    assert_eq!(cluster.muster(line).await.json().as_array().unwrap().len(), 2);

    let purge = "history purge --correlation-id order-7 -o json";
    let counted = cluster.muster(&format!("{purge} --dry-run")).await.json();
    assert_eq!(
        (counted["jobs"].as_u64(), counted["purged"].as_bool()),
        (Some(2), Some(false))
    );
    assert!(client.get(tagged).await.is_ok());
    assert_eq!(cluster.muster(purge).await.json()["jobs"], 2);
    for id in cluster.ids() {
        let at = cluster.client_at(id).await;
        assert_eq!(search_ids(&at, &JobSearch::default()).await, [other]);
        let again = at
            .enqueue_raw(RawJob::new("a", ""), Enqueue::new().id(tagged))
            .await
            .unwrap();
        assert!(again.existed);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(target_os = "linux"), ignore = "needs LD_PRELOAD")]
async fn successful_redrive_is_not_repeated_after_its_record_expires() {
    let mut cluster = Cluster::prepare("");
    let clocks = [1, 2, 3].map(|id| Clock::of(&mut cluster, id).unwrap());
    cluster.start_all();
    cluster.leader().await;
    let client = cluster.client().await;
    let failing = Worker::builder(&client).raw_handler("pay", |_: RawPayload, _: Context| async {
        Err::<Bytes, _>(JobError::permanent("no"))
    });
    let worker = BackgroundWorker::run(failing.build().unwrap());
    let job = client
        .enqueue_raw(RawJob::new("pay", ""), Enqueue::new())
        .await
        .unwrap()
        .id;
    let file = cluster.path().join("flow.toml");
    std::fs::write(&file, "[job.pay]\nkind = \"pay\"").unwrap();
    let flow = cluster
        .muster(&format!("workflow run {}", file.display()))
        .await
        .assert_success();
    let flow = flow.stdout.trim();
    wait_for_finished_jobs(&client, 2).await;
    worker.stop().await;
    let paying = Worker::builder(&client).raw_handler("pay", |_: RawPayload, _: Context| async {
        Ok::<_, JobError>(Bytes::new())
    });
    let worker = BackgroundWorker::run(paying.build().unwrap());
    let redriven = client.redrive(job).await.unwrap().id;
    cluster.muster(&format!("workflow retry {flow}")).await.assert_success();
    wait_for_finished_jobs(&client, 4).await;
    worker.stop().await;

    // Succeeded jobs are retained for a day, and dead jobs for two weeks.
    cluster.kill_all();
    for clock in clocks {
        clock.set(3 * 24 * 3_600).unwrap();
    }
    cluster.start_all();
    cluster.leader().await;
    eventually("the succeeded job is removed", LONG, || async {
        let gone = cluster.muster(&format!("job get {redriven}")).await;
        (gone.code == Some(3)).then_some(())
    })
    .await;
    let again = client.redrive(job).await.unwrap();
    assert_eq!(
        (again.id, again.existed, again.state),
        (redriven, true, JobState::Succeeded)
    );
    // The retention of a finished workflow's steps changes with the next checkpoint.
    eventually("the last run of the step has expired", LONG, || async {
        let shown = client.workflow(flow.parse().unwrap()).await.unwrap();
        shown.members[0].state.is_none().then_some(())
    })
    .await;
    let retry = cluster.muster(&format!("workflow retry {flow}")).await;
    retry.assert_failure(&["no failed jobs"]);
}
