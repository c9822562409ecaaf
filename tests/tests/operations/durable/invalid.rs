//! Tests that invalid steps, reports and signals get a clear error and change nothing.

use muster_tests::Cluster;

use super::*;

const OPEN: &str = "WorkerService/OpenSteps";
const KEEP: &str = "WorkerService/KeepStep";
const REPORT: &str = "WorkerService/ReportAttempt";
const SIGNAL: &str = "JobService/SignalJob";

/// Returns more than this many KiB in base64.
fn more_than(kibibytes: usize) -> String {
    "AAAA".repeat(kibibytes * 1_024 / 3 + 1)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_step_rejects_the_whole_request() {
    let (_server, node) = start().await;
    node.enqueue([json!({ "kind": "order", "orderingKey": "17" })]).await;
    let run = Run::next(&node, "order").await;
    run.keep("ask").await;
    let with_job = |job: Value| json!({ "name": "b", "child": { "job": job } });
    let both = json!({ "name": "b", "timer": { "delay": "1s", "at": "2031-01-01T00:00:00Z" } });
    for (step, expected, words) in [
        (timer("", "1s"), "FIELD_REQUIRED", "steps[1].name"),
        (timer(&"x".repeat(129), "1s"), "TOO_LONG", "128"),
        (json!({ "name": "b" }), "FIELD_REQUIRED", "steps[1].wait"),
        (timer("b", "315360001s"), "OUT_OF_RANGE", "3650 days"),
        (both, "FIELDS_EXCLUSIVE", "steps[1].timer.delay"),
        (receive("b", 0), "FIELD_REQUIRED", "steps[1].signal.number"),
        (timer("pack", "1s"), "OUT_OF_RANGE", "twice"),
        (timer("ask", "1s"), "STEP_MISMATCH", "function"),
        (
            with_job(json!({ "kind": "k", "idempotencyKey": "k" })),
            "FIELDS_EXCLUSIVE",
            "steps[1].child.job",
        ),
        (
            with_job(json!({ "kind": "k", "orderingKey": "17" })),
            "DEADLOCK",
            run.id(),
        ),
    ] {
        let request = run.fenced(json!({ "steps": [child("pack"), step] }));
        assert_eq!(reason(&node, OPEN, request.clone()).await, expected, "{request}");
        node.rejects(OPEN, request, words).await;
    }
    assert_eq!(column(&node.job(run.id()).await["timeline"], "name"), ["ask"]);
    assert!(node.fetch("pack", "v1").await.is_empty());

    run.succeed(json!("done")).await;
    let late = run.fenced(json!({ "steps": [child("pack")] }));
    assert_eq!(reason(&node, OPEN, late).await, "LEASE_LOST");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn oversized_data_and_invalid_suspensions_are_rejected() {
    let (_server, node) = start().await;
    let run = Run::begin(&node, "order").await;
    let large = more_than(256);
    let report = |outcome: Value| json!({ "report": run.fenced(outcome) });
    for (rpc, request, words) in [
        (
            KEEP,
            run.fenced(json!({ "step": { "name": "a", "result": large } })),
            "262144",
        ),
        (
            SIGNAL,
            json!({ "id": run.id(), "name": "a", "payload": { "data": large } }),
            "262144",
        ),
        (SIGNAL, json!({ "id": run.id() }), "name is empty"),
        (REPORT, report(json!({ "succeeded": { "result": large } })), "262144"),
        (REPORT, report(json!({ "suspended": {} })), "suspended.steps"),
        (
            REPORT,
            report(json!({ "suspended": { "steps": [{ "name": "a" }], "count": 2 } })),
            "suspended.count",
        ),
    ] {
        node.rejects(rpc, request, words).await;
    }
    let unopened = json!({ "suspended": { "steps": [{ "name": "a" }] } });
    assert_eq!(run.report(unopened).await, "JOB_STATE_RETRYING");
    let job = node.job(run.id()).await;
    assert!(
        job["error"]["class"] == "ReportInvalid" && job.get("timeline").is_none(),
        "{job}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn durable_functions_need_the_feature_level() {
    const ADVICE: &str = "muster cluster upgrade";
    let mut cluster = Cluster::prepare("");
    for id in cluster.ids() {
        cluster.set_arguments(id, &["--level-max", "4"]);
    }
    cluster.start_all();
    let node = Node(cluster.address(cluster.leader().await));
    let client = cluster.client().await;
    muster_tests::eventually("the cluster has reached its level", TIMEOUT, async || {
        client.upgrade_info().await.ok().filter(|info| info.level == 4)
    })
    .await;

    let run = Run::begin(&node, "order").await;
    run.keep("ask").await;
    for (rpc, request) in [
        (OPEN, run.fenced(json!({ "steps": [timer("nap", "1s")] }))),
        (SIGNAL, json!({ "id": run.id(), "name": "approval" })),
        (
            KEEP,
            run.fenced(json!({ "step": { "name": "a" }, "error": { "class": "Broken" } })),
        ),
        (
            KEEP,
            run.fenced(json!({ "step": { "name": "a", "result": more_than(64) } })),
        ),
    ] {
        node.rejects(rpc, request, ADVICE).await;
    }
    run.report(json!({ "suspended": { "steps": [{ "name": "nap" }] } }))
        .await;
    let error = node.job(run.id()).await["error"].take();
    assert!(error["message"].as_str().unwrap().contains(ADVICE), "{error}");

    let run = Run::begin(&node, "other").await;
    let failed = json!({ "failed": { "failedSteps": ["a"] } });
    assert_eq!(run.report(failed).await, "JOB_STATE_DEAD");
}
