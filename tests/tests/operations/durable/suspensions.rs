//! Tests provisional suspensions, and how a running handler learns of completed steps.

use super::*;

/// Suspends the job provisionally, for an hour, on a signal that is never sent.
async fn suspend_provisionally(run: &Run<'_>) {
    run.open(&[receive("approval", 1)]).await;
    let steps = json!([{ "name": "approval", "signalNumber": 1 }]);
    let suspended = json!({ "suspended": { "steps": steps, "recheckAfter": "3600s", "linger": "2s" } });
    assert_eq!(run.report(suspended).await, "JOB_STATE_BLOCKED");
}

async fn amend(run: &Run<'_>, amendment: Value) {
    let request = json!({ "amendments": [run.fenced(amendment)] });
    run.node.call("WorkerService/AmendSuspensions", request).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn provisional_suspension_is_rechecked_resumed_or_made_final() {
    let (server, node) = start().await;
    let first = Run::begin(&node, "order").await;
    suspend_provisionally(&first).await;
    advance(&server, HOUR).await;
    let second = Run::next(&node, "order").await;
    assert_eq!(second.job["rechecks"], 1);
    assert_eq!(second.job["linger"], "2s");

    suspend_provisionally(&second).await;
    amend(&first, json!({})).await;
    assert_eq!(node.job(first.id()).await["state"], "JOB_STATE_BLOCKED");
    amend(&second, json!({ "linger": "5s" })).await;
    let third = Run::next(&node, "order").await;
    assert_eq!(third.job["linger"], "5s");

    suspend_provisionally(&third).await;
    amend(&third, json!({ "isFinal": true })).await;
    advance(&server, 2 * HOUR).await;
    assert_eq!(node.job(first.id()).await["state"], "JOB_STATE_BLOCKED");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn running_handler_learns_of_completed_steps_in_order() {
    let (_server, node) = start().await;
    let run = Run::begin(&node, "order").await;
    run.open(&[child("pack"), child("bill")]).await;
    Run::next(&node, "pack").await.succeed(json!(1)).await;
    let request = run.fenced(json!({ "step": { "name": "ask" }, "afterPosition": 0 }));
    let kept = node.call("WorkerService/KeepStep", request).await;
    let mut steps = list(&kept["steps"]);
    steps.sort_by_key(|step| number(&step["position"]));
    assert_eq!(column(&json!(steps), "name"), ["pack", "ask"]);
    assert_eq!(steps[1]["position"], kept["position"]);

    let bill = Run::next(&node, "bill").await;
    let request = run.fenced(json!({ "afterPosition": kept["position"], "wait": "60s" }));
    let (polled, ()) = tokio::join!(node.call("WorkerService/OpenSteps", request), bill.succeed(json!(2)));
    assert_eq!(column(&polled["steps"], "resultJson"), [2]);
}
