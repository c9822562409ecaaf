//! Tests payloads that are too large for the Raft log and are kept in object storage.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "test helpers")]

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use muster_client::{Context, Enqueue, FetchJobs, JobError, RawJob, RawPayload, Worker};
use muster_tests::{BackgroundWorker, Cluster, eventually};

const LONG: Duration = Duration::from_secs(40);

/// Returns the paths of all files under `dir`, recursively.
fn objects(dir: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(dir)
        .into_iter()
        .flatten()
        .map(|entry| entry.unwrap().path());
    let (dirs, mut files): (Vec<_>, Vec<_>) = entries.partition(|path| path.is_dir());
    files.extend(dirs.iter().flat_map(|dir| objects(dir)));
    files
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_payload_reaches_worker_unchanged() {
    let dir = tempfile::tempdir().unwrap();
    let store_dir = dir.path().join("payloads");
    std::fs::create_dir(&store_dir).unwrap();
    let cluster = Cluster::start_with(&format!("[payloads]\nurl = {:?}", store_dir.display().to_string())).await;
    let client = cluster.client().await;
    let large: Bytes = (0..5_u32 << 18).flat_map(u32::to_le_bytes).collect();
    let file = dir.path().join("large");
    std::fs::write(&file, &large).unwrap();
    let enqueue = format!("job enqueue scan --payload @{} --max-attempts 1", file.display());
    let enqueued = eventually("the cluster takes large payloads", LONG, || async {
        let ran = cluster.muster(&enqueue).await;
        (ran.code == Some(0)).then_some(ran)
    })
    .await;
    let id = enqueued.stdout.trim();
    // A retried call may have stored more than one object.
    let stored = objects(&store_dir).len();
    assert!(stored > 0);
    let shown = cluster.muster(&format!("job get {id} -o json")).await.json();
    assert_eq!(shown["payload"]["stored_bytes"], large.len());

    let healed = Arc::new(AtomicBool::new(false));
    let handler = {
        let (healed, large) = (Arc::clone(&healed), large.clone());
        move |payload: RawPayload, _: Context| {
            let outcome = match payload.data == large {
                true if healed.load(Ordering::Relaxed) => Ok(Bytes::from_static(b"as it was sent")),
                true => Err(JobError::permanent("not yet")),
                false => Err(JobError::permanent("something else")),
            };
            async move { outcome }
        }
    };
    let worker = BackgroundWorker::run(Worker::builder(&client).raw_handler("scan", handler).build().unwrap());
    cluster
        .muster(&format!("job wait {id}"))
        .await
        .assert_failure(&["not yet"]);

    // The redriven job has its own copy of the payload.
    healed.store(true, Ordering::Relaxed);
    let redriven = cluster.muster(&format!("job redrive {id}")).await.assert_success();
    let redriven = redriven.stdout.trim();
    cluster.muster(&format!("job wait {redriven}")).await.assert_success();
    assert!(objects(&store_dir).len() > stored);

    // While the object store is unavailable, jobs with large payloads are rejected, but small jobs are still accepted.
    std::fs::rename(&store_dir, dir.path().join("elsewhere")).unwrap();
    std::fs::write(&store_dir, "no folder").unwrap();
    cluster
        .muster(&format!("{enqueue} --timeout 2s"))
        .await
        .assert_failure(&["could not store the payload"]);
    cluster
        .muster(&format!("job get {id} --payload"))
        .await
        .assert_failure(&["object store"]);
    cluster.muster("job enqueue other").await.assert_success();
    worker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_job_is_not_starved_and_waiting_redrive_copies_it_once() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = Cluster::start_with(&format!("[payloads]\nurl = {:?}", dir.path().display().to_string())).await;
    let client = cluster.client().await;
    let enqueue = |bytes| client.enqueue_raw(RawJob::new("scan", vec![b'1'; bytes]), Enqueue::new());
    let large = eventually("the cluster takes large payloads", LONG, || async {
        enqueue(2 << 20).await.ok()
    });
    let large = large.await.id;
    enqueue(1).await.unwrap();
    let wanted = FetchJobs {
        kinds: vec!["scan".to_owned()],
        slots: 2,
        ..FetchJobs::default()
    };
    let first = client.fetch_jobs(&wanted).await.unwrap().remove(0);
    assert_eq!(first.id, large.to_string());

    let report = format!("worker report {large} --fence {} --error no --dead", first.fence);
    cluster.muster(&report).await.assert_success();
    cluster.muster("tenant set default --jobs-max 1").await.assert_success();
    let group = &client.dead_groups().await.unwrap().groups[0].id;
    let stored = objects(dir.path()).len();
    cluster
        .muster(&format!("dead redrive --group {group} --no-wait"))
        .await
        .assert_success();
    eventually("the redrive waits", LONG, || async {
        let redrives = client.redrives().await.ok()?;
        (!redrives[0].waits.is_empty()).then_some(())
    })
    .await;
    cluster.muster("tenant set default --jobs-max 9").await.assert_success();
    eventually("the job is redriven", LONG, || async {
        client.get(large).await.ok()?.redriven_as
    })
    .await;
    assert_eq!(objects(dir.path()).len(), stored + 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn temporarily_missing_payload_does_not_kill_job() {
    let dir = tempfile::tempdir().unwrap();
    let (store_dir, away) = (dir.path().join("payloads"), dir.path().join("away"));
    std::fs::create_dir(&store_dir).unwrap();
    let cluster = Cluster::start_with(&format!("[payloads]\nurl = {:?}", store_dir.display().to_string())).await;
    let client = cluster.client().await;
    let enqueue = async || {
        client
            .enqueue_raw(RawJob::new("scan", vec![b'1'; 2 << 20]), Enqueue::new())
            .await
            .ok()
    };
    let id = eventually("the cluster takes large payloads", LONG, enqueue).await.id;

    // Like a gateway without a route, an empty mount point reports every object as not found.
    std::fs::rename(&store_dir, &away).unwrap();
    std::fs::create_dir(&store_dir).unwrap();
    let handler = |_: RawPayload, _: Context| async { Ok(Bytes::new()) };
    let worker = BackgroundWorker::run(Worker::builder(&client).raw_handler("scan", handler).build().unwrap());
    let has_failed = async || {
        client
            .get(id)
            .await
            .ok()
            .filter(|job| job.attempt_failure.is_some() || job.failure.is_some())
    };
    let job = eventually("the payload is not found", LONG, has_failed).await;
    assert!(!job.state.is_terminal(), "{job:?}");
    std::fs::rename(&away, &store_dir).unwrap();
    assert_eq!(
        client.wait(id, LONG).await.unwrap().state,
        muster_client::JobState::Succeeded
    );
    worker.stop().await;
}
