//! Tests command output: untrusted text is escaped, and scripts receive JSON.

use muster_client::{Context, Enqueue, JobError, RawJob, RawPayload, Worker};
use muster_tests::{BackgroundWorker, Cluster, eventually};
use serde_json::Value;

const HOSTILE: &str = "a\x1b]0;T\x07\u{9b}2J\u{202e}b";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn text_from_other_users_never_reaches_the_terminal_raw() {
    let cluster = Cluster::start().await;
    let client = cluster.client().await;
    let options = Enqueue::new().idempotency_key(format!("{HOSTILE}\nstate         succeeded"));
    let id = client
        .enqueue_raw(RawJob::new("mail", HOSTILE), options)
        .await
        .unwrap()
        .id;
    let handler = |_: RawPayload, _: Context| async { Err(JobError::permanent(HOSTILE)) };
    let worker = BackgroundWorker::run(
        Worker::builder(&client)
            .name(HOSTILE)
            .raw_handler("mail", handler)
            .build()
            .unwrap(),
    );
    client.wait(id, std::time::Duration::from_secs(30)).await.unwrap();
    client.pause_queue("default", HOSTILE).await.unwrap();

    let (get, wait) = (format!("job get {id}"), format!("job wait {id}"));
    for line in [&get, &wait, "job list", "dead groups", "queue list", "worker list"] {
        for format in ["table", "json"] {
            let ran = cluster.muster(&format!("{line} -o {format}")).await;
            let printed = format!("{}{}", ran.stdout, ran.stderr);
            assert!(
                !printed.contains(['\x1b', '\x07', '\u{9b}', '\u{202e}']),
                "{line}: {printed:?}"
            );
            assert!(printed.contains(r"\u001b]0;T\u0007"), "{line}: {printed}");
            assert!(!printed.contains("\nstate         succeeded"), "{line}: {printed}");
        }
    }
    assert_eq!(
        cluster.muster(&format!("{get} -o json")).await.json()["error"]["message"],
        HOSTILE
    );
    assert_eq!(
        cluster.muster(&format!("{get} --payload")).await.stdout,
        HOSTILE,
        "a pipe gets the bytes"
    );
    worker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn usage_errors_and_batch_timeouts_are_json_for_scripts() {
    let cluster = Cluster::start().await;
    let error = async |line: &str| {
        let ran = cluster.muster(line).await;
        (
            ran.code,
            serde_json::from_str::<Value>(&ran.stderr).unwrap()["error"].take(),
        )
    };
    let (code, usage) = error("job get nonsense -o json").await;
    assert!(
        code == Some(2) && usage["message"].as_str().unwrap().contains("nonsense"),
        "{usage}"
    );
    let batch = cluster.muster("batch open").await.assert_success().stdout;
    let (code, late) = error(&format!("batch wait {} --timeout 2s -o json", batch.trim())).await;
    assert_eq!(
        (code, &late["reason"], &late["id"]),
        (Some(7), &"BATCH_NOT_ENDED".into(), &batch.trim().into())
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn progress_is_at_most_100_percent() {
    let cluster = Cluster::start().await;
    let client = cluster.client().await;
    let id = client
        .enqueue_raw(RawJob::new("scan", ""), Enqueue::new())
        .await
        .unwrap()
        .id;
    let handler = |_: RawPayload, context: Context| async move {
        context.progress(15, 10, "", "");
        std::future::pending().await
    };
    let _worker = BackgroundWorker::run(Worker::builder(&client).raw_handler("scan", handler).build().unwrap());
    let shown =
        async || Some(cluster.muster(&format!("job get {id}")).await.stdout).filter(|page| page.contains("15 of 10"));
    let page = eventually("the progress is shown", std::time::Duration::from_secs(30), shown).await;
    assert!(page.contains("15 of 10 (100%)"), "{page}");
}
