//! Tests batches and child jobs.

#![allow(clippy::unwrap_used, reason = "test helpers")]

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use muster_client::{
    Batch, BatchState, Client, Context, Enqueue, FetchJobs, FetchedJob, JobError, JobId, JobState, Need, NewJob,
    RawJob, RawPayload, Worker, Workflow,
};
use muster_tests::{BackgroundWorker, Cluster};

const LONG: Duration = Duration::from_secs(40);

fn job(kind: &str, payload: impl Into<Bytes>) -> NewJob {
    NewJob::raw(RawJob::new(kind, payload), Enqueue::new()).unwrap()
}

/// Runs a `muster` command that lists jobs, and returns their kinds, sorted.
async fn kinds(cluster: &Cluster, line: &str) -> Vec<String> {
    let jobs = cluster.muster(&format!("{line} -o json")).await.json();
    let mut kinds: Vec<_> = jobs
        .as_array()
        .unwrap()
        .iter()
        .map(|job| job["kind"].as_str().unwrap().to_owned())
        .collect();
    kinds.sort();
    kinds
}

async fn fetch(client: &Client, kind: &str) -> FetchedJob {
    let wanted = FetchJobs {
        kinds: vec![kind.to_owned()],
        ..FetchJobs::default()
    };
    client.fetch_jobs(&wanted).await.unwrap().remove(0)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batch_extended_by_workers_fails_then_succeeds_after_retry() {
    let mut cluster = Cluster::start().await;
    let client = cluster.client().await;
    let opened = cluster
        .muster("batch open import --on-success good --on-complete over --on-failure bad")
        .await
        .assert_success();
    let id = opened.stdout.trim();
    let file = cluster.path().join("files.jsonl");
    std::fs::write(&file, "\u{feff}1\r\n2\r\n").unwrap();
    let add = format!(
        "batch add {id} split --payloads {} --seal --id {id} -o json",
        file.display()
    );
    assert_eq!(cluster.muster(&add).await.json()["added"], 2);
    let leader = cluster.leader().await;
    cluster.kill(leader);
    assert_eq!(cluster.muster(&add).await.json()["existed"], 2);
    cluster
        .muster(&format!("job enqueue late --batch {id}"))
        .await
        .assert_failure(&["is sealed"]);

    let key = cluster
        .muster("key create --tenant default --role worker --name w")
        .await
        .assert_success();
    let as_worker = Client::builder()
        .addresses(cluster.addresses())
        .key(key.stdout.trim())
        .connect()
        .await
        .unwrap();
    // The two loaders fill the quota.
    cluster.muster("tenant set default --jobs-max 2").await.assert_success();
    let split = |payload: RawPayload, context: Context| async move {
        let once = Enqueue::new().idempotency_key(context.job_id().to_string());
        context
            .extend_batch([NewJob::raw(RawJob::new("row", "0"), once)?])
            .await?;
        context.enqueue_on_success_with(job("row", payload.data))?;
        Ok::<_, JobError>(Bytes::new())
    };
    let fixed = Arc::new(AtomicBool::new(false));
    let seen = Arc::clone(&fixed);
    let row = move |payload: RawPayload, context: Context| {
        // `a b` is not a valid kind name, so the child job is rejected.
        let wrong = payload.data == "2" && !seen.load(Ordering::SeqCst);
        let done = if wrong {
            context.enqueue_on_success_with(job("a b", ""))
        } else {
            Ok(())
        };
        std::future::ready(done.map(|()| Bytes::new()))
    };
    let worker = BackgroundWorker::run(
        Worker::builder(&as_worker)
            .raw_handler("split", split)
            .raw_handler("row", row)
            .build()
            .unwrap(),
    );
    let failed = client.wait_batch(id.parse().unwrap(), LONG).await.unwrap();
    assert_eq!(
        (failed.state, failed.succeeded, failed.dead),
        (BatchState::Failed, 5, 1)
    );
    let dead = cluster
        .muster(&format!("batch jobs {id} --failed -o json"))
        .await
        .json();
    assert_eq!(dead[0]["error"]["class"], "ChildRefused");
    cluster
        .muster("tenant set default --jobs-max none")
        .await
        .assert_success();
    assert_eq!(kinds(&cluster, "job list --origin callback").await, ["bad", "over"]);

    fixed.store(true, Ordering::SeqCst);
    cluster.muster(&format!("batch retry {id}")).await.assert_success();
    cluster
        .muster(&format!("batch wait {id} --timeout 40s"))
        .await
        .assert_success();
    assert_eq!(
        kinds(&cluster, "job list --origin callback").await,
        ["bad", "good", "over"]
    );
    assert_eq!(kinds(&cluster, &format!("batch jobs {id}")).await.len(), 6);
    let unknown = cluster.muster(&format!("batch jobs {}", JobId::new())).await;
    assert_eq!(unknown.code, Some(3));
    worker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn callbacks_children_and_dependants_are_as_durable_as_report() {
    let payload_dir = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start_with(&format!(
        "[payloads]\nurl = {:?}",
        payload_dir.path().display().to_string()
    ))
    .await;
    let client = cluster.client().await;
    let large = Bytes::from(vec![7; (1 << 20) + 1]);
    let batch = client
        .open_batch(Batch::new("").on_success(job("callback", "")))
        .await
        .unwrap();
    client
        .enqueue_raw(RawJob::new("member", ""), Enqueue::new().batch(batch))
        .await
        .unwrap();
    client.seal_batch(batch).await.unwrap();
    let workflow = Workflow::new("")
        .raw("first", RawJob::new("first", ""), Enqueue::new())
        .unwrap();
    let workflow = workflow
        .raw("second", RawJob::new("dependant", large.clone()), Enqueue::new())
        .unwrap();
    client
        .run_workflow(workflow.after("first", Need::Succeeded))
        .await
        .unwrap();

    let (member, first) = (fetch(&client, "member").await, fetch(&client, "first").await);
    let stale = FetchedJob {
        fence: first.fence - 1,
        ..first.clone()
    };
    let rejected = client
        .report_with_children(&stale, "", [job("stale", "")])
        .await
        .unwrap_err();
    assert_eq!(rejected.reason().unwrap().reason, "LEASE_LOST");
    let report = async || {
        client.report(&member, Ok("")).await.unwrap();
        client
            .report_with_children(&first, "rows", [job("child", large.clone())])
            .await
            .unwrap()
    };
    report().await;
    cluster.kill_all();
    cluster.start_all();
    assert_eq!(report().await, None, "a repeat");
    assert_eq!(
        kinds(&cluster, "job list --state available").await,
        ["callback", "child", "dependant"]
    );
    let dependant = fetch(&client, "dependant").await;
    assert_eq!(
        (dependant.parents[0].state, &dependant.parents[0].result[..]),
        (JobState::Succeeded, &b"rows"[..])
    );
    assert!(dependant.payload == large && fetch(&client, "child").await.payload == large);
    cluster.agree().await;
}
