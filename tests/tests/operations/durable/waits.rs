//! Tests timers, events and child jobs, and how a suspended job is shown and operated.

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn timer_resumes_the_job_with_its_steps() {
    let (server, node) = start().await;
    let first = Run::begin(&node, "order").await;
    first.keep("ask").await;
    let opened = first.wait_for(&[timer("nap", "7200s")]).await;
    assert_eq!(opened[0]["until"], "2030-01-01T02:00:00Z");

    let job = node.job(first.id()).await;
    assert_eq!((&job["suspended"], &job["suspensions"]), (&json!(true), &json!(1)));
    assert_eq!(
        column(&job["timeline"], "type"),
        ["STEP_TYPE_FUNCTION", "STEP_TYPE_TIMER"]
    );
    let attempt = &job["attemptHistory"][0];
    assert_eq!(attempt["end"], "ATTEMPT_END_SNOOZED");
    assert_eq!(attempt["suspended"], true);
    assert!(job.get("attemptError").is_none(), "{job}");
    let listed = node.call("JobService/ListJobs", json!({})).await["jobs"][0].take();
    assert!(
        listed["suspended"] == true && listed.get("timeline").is_none(),
        "{listed}"
    );
    let explained = node.call("JobService/ExplainJob", json!({ "id": first.id() })).await;
    let wait = &explained["reasons"][0]["steps"];
    assert_eq!(wait["remaining"], 1, "{explained}");
    assert_eq!(column(&wait["first"], "name"), ["nap"]);

    advance(&server, HOUR).await;
    assert_eq!(node.job(first.id()).await["state"], "JOB_STATE_BLOCKED");
    advance(&server, HOUR).await;
    let second = Run::next(&node, "order").await;
    assert_eq!(second.job["attempt"], 1);
    assert_eq!(
        second.job["steps"],
        json!([{ "name": "ask", "result": "MTc=", "position": 1 }])
    );
    assert_eq!(column(&second.job["timeline"], "state"), ["STEP_STATE_SUCCEEDED"]);
    assert_eq!(second.job["timeline"][0]["awaited"], true);

    second.succeed(json!("done")).await;
    let job = node.job(first.id()).await;
    assert_eq!(column(&job["timeline"], "name"), ["ask", "nap"]);
    assert!(job.get("steps").is_none(), "{job}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn event_that_arrives_before_the_suspension_is_not_lost() {
    let (_server, node) = start().await;
    let first = Run::begin(&node, "order").await;
    let wait = json!({ "name": "shipped", "event": { "name": "order.shipped", "key": "17" } });
    first.open(&[wait]).await;
    let event = json!({ "name": "order.shipped", "key": "17", "id": "e1", "payload": { "json": { "by": "ship" } } });
    node.call("EventService/PublishEvent", event).await;
    let outcome = json!({ "suspended": { "steps": [{ "name": "shipped" }] } });
    assert_eq!(first.report(outcome).await, "JOB_STATE_AVAILABLE");

    let record = Run::next(&node, "order").await.job["timeline"][0].take();
    assert_eq!(record["messageId"], "e1");
    assert_eq!(record["payload"]["json"], json!({ "by": "ship" }));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn child_starts_once_and_may_exceed_the_quota() {
    let (_server, node) = start().await;
    let environment = [("MUSTER_ADDRESS", node.0.as_str())];
    muster_tests::muster(&["tenant", "set", "default", "--jobs-max", "1"], &environment)
        .await
        .assert_success();
    let parent = Run::begin(&node, "order").await;
    let opened = parent.open(&[child("pack")]).await;
    assert_eq!(parent.wait_for(&[child("pack")]).await, opened);

    let pack = Run::next(&node, "pack").await;
    assert_eq!(opened[0]["childId"], pack.id());
    let job = node.job(pack.id()).await;
    assert_eq!(
        (&job["parent"], &job["parentStep"]),
        (&parent.job["id"], &json!("pack"))
    );
    let result = json!("x".repeat(200 << 10));
    pack.succeed(result.clone()).await;
    let record = Run::next(&node, "order").await.job["timeline"][0].take();
    assert_eq!(record["childState"], "JOB_STATE_SUCCEEDED");
    assert_eq!(record["resultJson"], result);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn run_now_completes_one_timer_per_request() {
    let (_server, node) = start().await;
    let run = Run::begin(&node, "order").await;
    run.wait_for(&[timer("late", "7200s"), timer("early", "3600s")]).await;
    let states = async || column(&node.job(run.id()).await["timeline"], "state");
    let run_now = async |dry_run: bool| {
        let request = json!({ "ids": [run.id(), run.id()], "dryRun": dry_run });
        number(&node.call("JobService/RunJobsNow", request).await["changed"])
    };
    assert_eq!(run_now(true).await, 1);
    assert_eq!(states().await, ["STEP_STATE_PENDING", "STEP_STATE_PENDING"]);
    assert_eq!(run_now(false).await, 1);
    assert_eq!(states().await, ["STEP_STATE_PENDING", "STEP_STATE_SUCCEEDED"]);
    assert_eq!(run_now(false).await, 1);

    Run::next(&node, "order")
        .await
        .wait_for(&[receive("approval", 1)])
        .await;
    assert_eq!([run_now(true).await, run_now(false).await], [0, 0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn recorded_error_replaces_the_result() {
    let (_server, node) = start().await;
    let first = Run::begin(&node, "order").await;
    let step = json!({ "name": "pay", "result": "AAAA".repeat(100_000) });
    let error = json!({ "class": "Declined", "message": "no funds", "details": "line 17" });
    let request = first.fenced(json!({ "step": step, "error": error }));
    node.call("WorkerService/KeepStep", request).await;
    first.report(json!({ "preempted": {} })).await;

    let second = Run::next(&node, "order").await;
    assert!(second.job.get("steps").is_none(), "{}", second.job);
    let record = &second.job["timeline"][0];
    assert_eq!(record["state"], "STEP_STATE_FAILED");
    assert_eq!(record["error"], json!({ "class": "Declined", "message": "no funds" }));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn opening_a_wait_returns_a_large_signal() {
    let (_server, node) = start().await;
    let run = Run::begin(&node, "order").await;
    let text = "x".repeat(100_000);
    let signal = json!({ "id": run.id(), "name": "report", "payload": { "json": text } });
    node.call("JobService/SignalJob", signal).await;
    assert_eq!(run.open(&[receive("report", 1)]).await[0]["payload"]["json"], text);
}
