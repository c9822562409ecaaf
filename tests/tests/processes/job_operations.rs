//! Tests manual operations on jobs and workers.

#![allow(clippy::unwrap_used, reason = "test helpers")]

use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use muster_client::{Enqueue, JobEvent, JobId, JobSearch, JobState, RawJob, Worker};
use muster_tests::Cluster;

const LONG: Duration = Duration::from_secs(30);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn operators_run_delete_redrive_and_watch_jobs_and_drain_workers() {
    let cluster = Cluster::start().await;
    let client = cluster.client().await;
    // The fallback handler accepts every kind.
    let worker = Worker::builder(&client).name("press").end_when_drained();
    let worker = worker.fallback_handler(|_, context| async move { Ok(Bytes::from(context.kind().to_owned())) });
    let worker = tokio::spawn(worker.build().unwrap().run_until(std::future::pending()));
    let mut mail = JobSearch::default();
    mail.queue = Some("mail".into());
    let mut events = Box::pin(client.watch_jobs(&mail).await.unwrap());
    let later = |queue: &str| Enqueue::new().queue(queue).delay(Duration::from_hours(1));
    let enqueue = async |id: JobId, queue: &str| {
        let job = RawJob::new("letter", "{}");
        client.enqueue_raw(job, later(queue).id(id)).await.unwrap()
    };
    let run = async |line: String| cluster.muster(&line).await;
    let id = JobId::new();

    // Run a scheduled job early.
    enqueue(id, "mail").await;
    assert_eq!(
        run("job run-now --queue mail --dry-run -o json".into()).await.json()["changed"],
        1
    );
    let ran = run(format!("job run-now {id} -o json")).await.json();
    assert_eq!((&ran["changed"], &ran["refused"]), (&1.into(), &serde_json::json!([])));
    let job = client.wait(id, LONG).await.unwrap();
    assert_eq!((job.state, &*job.result), (JobState::Succeeded, &b"letter"[..]));
    run(format!("job run-now {id}"))
        .await
        .assert_failure(&["is succeeded", "only a waiting job"]);
    let mut states = Vec::new();
    while states.last() != Some(&JobState::Succeeded) {
        match tokio::time::timeout(LONG, events.next())
            .await
            .unwrap()
            .unwrap()
            .unwrap()
        {
            JobEvent::Changed(job) if job.id == id.to_string() => states.push(job.state),
            JobEvent::Changed(job) => assert_eq!(job.queue, "mail"),
            other => panic!("{other:?}"),
        }
    }

    assert_eq!(states[0], JobState::Scheduled);

    // A finished job is deleted immediately, but its id still deduplicates enqueues.
    run(format!("job delete {id}")).await.assert_success();
    assert_eq!(run(format!("job get {id}")).await.code, Some(3));
    run(format!("job delete {id}")).await.assert_success();
    assert!(enqueue(id, "mail").await.existed);
    let unknown = JobId::new();
    assert_eq!(run(format!("job delete {unknown}")).await.code, Some(3));

    // Cancelled jobs can be redriven by id or by filter, and each records the id of its new job.
    let [one, other] = [JobId::new(), JobId::new()];
    enqueue(one, "post").await;
    enqueue(other, "post").await;
    run(format!("job delete {one}"))
        .await
        .assert_failure(&["is scheduled", "cancel it first"]);
    run(format!("job cancel {one} {other}")).await.assert_success();
    let redriven = run(format!("job redrive {one}")).await.assert_success().stdout;
    let filter = "job redrive --queue post --state cancelled,expired -o json".to_owned();
    let many = run(filter).await.json();
    assert_eq!((&many["redriven"], &many["redriven_before"]), (&1.into(), &1.into()));
    assert_eq!(
        client.get(one).await.unwrap().redriven_as.as_deref(),
        Some(redriven.trim())
    );
    assert!(client.get(other).await.unwrap().redriven_as.is_some());

    // A drained worker receives no more jobs and exits.
    run("worker drain nobody".into())
        .await
        .assert_failure(&["no connected worker"]);
    run("worker drain press".into()).await.assert_success();
    let stats = tokio::time::timeout(LONG, worker).await.unwrap().unwrap().unwrap();
    assert_eq!(stats.preempted, 0);
    enqueue(JobId::new(), "post").await;
    run("job run-now --queue post".into()).await.assert_success();
    let waits = run("job list --queue post --state available -o json".into())
        .await
        .json();
    assert!(!waits.as_array().unwrap().is_empty(), "{waits}");
}
