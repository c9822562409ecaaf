//! Tests the commands for failure hooks, signal-with-start and retained steps, and the views of durable functions.

use muster_tests::CommandOutput;

use super::*;

pub(super) async fn muster(node: &Node, line: &str) -> CommandOutput {
    let arguments: Vec<&str> = line.split(' ').collect();
    muster_tests::muster(&arguments, &[("MUSTER_ADDRESS", node.0.as_str())]).await
}

pub(super) async fn muster_json(node: &Node, line: &str) -> Value {
    muster(node, &format!("{line} -o json")).await.json()
}

/// Asserts that a command succeeds and prints each of `texts`.
async fn prints(node: &Node, line: &str, texts: &[&str]) {
    let output = muster(node, line).await.assert_success().stdout;
    for text in texts {
        assert!(output.contains(text), "{text:?} is missing:\n{output}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn job_with_a_failure_hook_is_redriven_only_with_keep_steps() {
    let (_server, node) = start().await;
    muster_json(&node, "job enqueue order --payload 17 --on-failure refund").await;
    let order = Run::next(&node, "order").await;
    let id = order.id();
    let error = json!({ "class": "Busy" });
    let failed_try = json!({ "step": { "name": "try" }, "error": error, "retried": true, "duration": "2s" });
    node.call("WorkerService/KeepStep", order.fenced(failed_try)).await;
    order.keep("charge").await;
    order.wait_for(&[child("pack")]).await;
    Run::next(&node, "pack").await.die(&[]).await;
    Run::next(&node, "order").await.die(&["pack"]).await;

    let refund = Run::next(&node, "refund").await;
    assert_eq!(refund.job["payload"]["json"], 17);
    let hook = format!("failure hook  {}", refund.id());
    let texts = [
        "on failure    refund in queue default: 17",
        &hook,
        "run 2 (attempt 1)",
        "try failed after 2s: Busy",
    ];
    prints(&node, &format!("job get {id}"), &texts).await;
    let origin = format!("because {id} did not succeed");
    prints(&node, &format!("job get {}", refund.id()), &[&origin]).await;
    prints(&node, "dead groups", &["pack (children)"]).await;

    let rejected = muster(&node, &format!("job redrive {id}")).await;
    rejected.assert_failure(&["--keep-steps"]);
    refund.die(&[]).await;
    muster_json(&node, &format!("job redrive {id} --keep-steps")).await;
    let second = Run::next(&node, "order").await;
    assert_eq!(column(&second.job["steps"], "name"), ["charge"]);
    second.die(&[]).await;
    let group = muster_json(&node, &format!("job get {}", second.id())).await["group"].take();
    let line = format!("dead redrive --group {}", group.as_str().unwrap());
    assert_eq!(muster_json(&node, &line).await["revived"], 0);
    let keeping = format!("{line} --keep-steps");
    assert_eq!(muster_json(&node, &keeping).await["revived"], 0, "the hook is live");
    Run::next(&node, "refund").await.die(&[]).await;
    assert_eq!(muster_json(&node, &keeping).await["revived"], 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn signal_starts_a_job_whose_waits_and_unread_signals_are_shown() {
    const SEND: &str = "job signal-with-start account deposit --unique 17 --signal-payload 950 --signal-id a";
    let (_server, node) = start().await;
    let keyless = muster(&node, "job signal-with-start account deposit").await;
    keyless.assert_failure(&["--unique"]);
    let sent = muster_json(&node, SEND).await;
    assert_eq!(sent["started"], true);
    assert_eq!(muster_json(&node, SEND).await["existed"], true);

    let run = Run::next_with_signals(&node, "account").await;
    let id = run.id();
    assert_eq!(sent["job_id"], id);
    run.open(&[timer("nap", "7200s")]).await;
    let suspended = json!({ "steps": [{ "name": "nap" }], "recheckAfter": "60s", "linger": "2s", "busy": "upload" });
    run.report(json!({ "suspended": suspended })).await;
    let texts = ["the job runs again", "keeps its slot for 2s", "outside steps: upload"];
    prints(&node, &format!("job explain {id}"), &texts).await;

    muster_json(&node, &format!("job cancel {id}")).await;
    muster_json(&node, "job enqueue other").await;
    let listed = muster_json(&node, "job list --unread-signals").await;
    assert_eq!(column(&listed, "id"), [id]);
    let texts = ["unread        1 signal(s)", "#1: unread: 950"];
    prints(&node, &format!("job get {id}"), &texts).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retain_steps_is_set_shown_and_cleared() {
    let (_server, node) = start().await;
    for noun in ["kind", "queue"] {
        let set = muster_json(&node, &format!("{noun} set order --retain-steps true")).await;
        assert_eq!(set["defaults"]["retain_steps"], true);
        prints(&node, &format!("{noun} get order"), &["retain-steps true"]).await;
        let clear = format!("{noun} set order --retain-steps none");
        prints(&node, &clear, &["has no defaults"]).await;
    }
}
