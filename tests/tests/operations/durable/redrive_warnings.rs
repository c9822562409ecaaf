//! Tests that every kind of redrive reports the state that it cannot restore.

use super::commands::{muster, muster_json};
use super::*;

const UNDO: &str = "job redrive --state cancelled --ended-after 2029-01-01T00:00:00Z";

/// Runs a command, and returns the reason and the number of jobs of each warning.
async fn warnings(node: &Node, line: &str) -> Vec<String> {
    let output = muster_json(node, line).await;
    let describe = |warning: &Value| format!("{} {}", warning["reason"].as_str().unwrap(), warning["jobs"]);
    output["warnings"].as_array().unwrap().iter().map(describe).collect()
}

fn event() -> Value {
    json!({ "name": "paid", "event": { "name": "order.paid", "key": "17" } })
}

/// Runs a debounced job with this unique key, and returns its id.
async fn index(node: &Node, key: &str, error: Option<&str>) -> String {
    let unique = json!({ "key": key, "onConflict": "ON_CONFLICT_DEBOUNCE" });
    let job = json!({ "kind": "index", "unique": unique, "maxAttempts": 1 });
    let id = node.enqueue([job]).await.remove(0);
    assert_eq!(node.run("index", error).await.len(), 1);
    id
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn older_payload_is_skipped_on_request_and_otherwise_reported() {
    let (server, node) = start().await;
    let mut dead = Vec::new();
    for key in ["a", "b", "c", "d"] {
        dead.push(index(&node, key, Some("Broken")).await);
    }
    for key in ["a", "b", "c"] {
        index(&node, key, None).await;
    }
    advance(&server, MINUTE).await;
    let groups = muster_json(&node, "dead groups").await;
    let by_group = format!("dead redrive --group {}", groups[0]["group"].as_str().unwrap());
    for (line, field, redriven) in [
        (by_group.as_str(), "revived", 1),
        ("job redrive --kind index", "redriven", 0),
    ] {
        let output = muster_json(&node, &format!("{line} --skip-superseded")).await;
        assert_eq!(output[field], redriven, "{output}");
        assert_eq!(output["skipped"][0]["jobs"], 3, "{output}");
    }
    assert_eq!(
        node.job(&dead[3]).await["redrivenAs"],
        Run::next(&node, "index").await.id()
    );

    let by_id = format!("job redrive {}", dead[0]);
    assert_eq!(warnings(&node, &by_id).await, ["OLDER_PAYLOAD 1"]);
    assert!(warnings(&node, &by_id).await.is_empty());
    let text = "warning for 2 jobs, for example: job";
    for line in [by_group.as_str(), "dead redrives"] {
        let output = muster(&node, line).await.assert_success();
        assert!(output.stderr.contains(text), "{output:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn older_payload_is_reported_after_the_newer_job_was_deleted() {
    let (server, node) = start().await;
    let line = "job redrive --kind index --skip-superseded";
    index(&node, "expired", Some("Broken")).await;
    index(&node, "expired", None).await;
    advance(&server, 2 * DAY).await;
    assert_eq!(warnings(&node, line).await, ["OLDER_PAYLOAD 1"]);
    assert_eq!(node.run("index", None).await.len(), 1);

    index(&node, "deleted", Some("Broken")).await;
    let newer = index(&node, "deleted", None).await;
    muster_json(&node, &format!("job delete {newer}")).await;
    assert_eq!(warnings(&node, line).await, ["OLDER_PAYLOAD 1"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn redrive_of_an_older_payload_does_not_supersede_a_newer_job() {
    let (_server, node) = start().await;
    let older = index(&node, "a", Some("Broken")).await;
    let newer = index(&node, "a", Some("Broken")).await;
    redrive(&node, json!({ "id": older })).await;
    Run::next(&node, "index").await.die(&[]).await;
    muster_json(&node, "job redrive --kind index --skip-superseded").await;
    assert_eq!(
        node.job(&newer).await["redrivenAs"],
        Run::next(&node, "index").await.id()
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn newer_job_is_found_before_the_period_of_the_filter() {
    let (server, node) = start().await;
    let older = index(&node, "a", Some("Broken")).await;
    index(&node, "a", None).await;
    advance(&server, HOUR).await;
    redrive(&node, json!({ "id": older })).await;
    Run::next(&node, "index").await.die(&[]).await;
    let line = "job redrive --ended-after 2030-01-01T00:30:00Z --skip-superseded";
    assert_eq!(muster_json(&node, line).await["skipped"][0]["reason"], "JOB_SUPERSEDED");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn undo_restores_a_replay_of_the_newest_payload() {
    let (_server, node) = start().await;
    for original in [index(&node, "a", None).await, index(&node, "b", None).await] {
        muster_json(&node, &format!("job replay {original}")).await;
    }
    muster_json(&node, "job cancel --kind index").await;
    index(&node, "b", None).await;
    let output = muster_json(&node, UNDO).await;
    assert_eq!([&output["redriven"], &output["not_redriven"]], [1, 1], "{output}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn skipped_job_that_blocks_its_ordering_key_is_reported() {
    let (_server, node) = start().await;
    let enqueue = "job enqueue index --unique a --ordering-key account --ordering strict";
    muster_json(&node, enqueue).await;
    Run::next(&node, "index").await.die(&[]).await;
    muster_json(&node, enqueue).await;
    muster_json(&node, "job cancel --kind index").await;
    let line = "job redrive --state dead,cancelled --skip-superseded";
    assert_eq!(warnings(&node, line).await, ["OLDER_PAYLOAD 1", "ORDER_BLOCKED 1"]);
    muster_json(&node, "queue release default account").await;
    assert!(warnings(&node, line).await.is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_payload_does_not_supersede_a_job_behind_it() {
    let (_server, node) = start().await;
    let enqueue = "job enqueue index --unique a --ordering-key account --ordering strict";
    muster_json(&node, enqueue).await;
    Run::next(&node, "index").await.die(&[]).await;
    muster_json(&node, enqueue).await;
    let groups = muster_json(&node, "dead groups").await;
    let group = groups[0]["group"].as_str().unwrap();
    muster_json(&node, &format!("dead redrive --group {group} --payload 1")).await;
    Run::next(&node, "index").await.succeed(Value::Null).await;
    let behind = Run::next(&node, "index").await;
    behind.die(&[]).await;
    let output = muster_json(&node, "job redrive --kind index --skip-superseded").await;
    assert_eq!(output["redriven"], 1, "{output}");
    assert_eq!(
        node.job(behind.id()).await["redrivenAs"],
        Run::next(&node, "index").await.id()
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_payload_is_older_than_a_later_job_only_if_that_job_waits_behind_it() {
    for is_behind in [false, true] {
        let (server, node) = start().await;
        let unordered = "job enqueue index --unique a --unique-until 2s";
        let ordered = format!("{unordered} --ordering-key account --ordering strict");
        muster_json(&node, &ordered).await;
        Run::next(&node, "index").await.die(&[]).await;
        muster_json(&node, if is_behind { &ordered } else { unordered }).await;
        assert_eq!(node.run("index", None).await.is_empty(), is_behind);
        // The later job loses the unique key.
        advance(&server, MINUTE).await;
        let groups = muster_json(&node, "dead groups").await;
        let group = groups[0]["group"].as_str().unwrap();
        muster_json(&node, &format!("dead redrive --group {group} --payload 1")).await;
        muster_json(&node, "job cancel --kind index").await;
        assert_eq!(muster_json(&node, UNDO).await["redriven"], 1);
        let has_new_payload = Run::next(&node, "index").await.job["payload"]["json"] == 1;
        assert_eq!(has_new_payload, !is_behind);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn undo_reports_that_a_superseded_child_starts_again() {
    let (_server, node) = start().await;
    let mut step = child("index");
    step["child"]["job"]["unique"] = json!({ "key": "a" });
    Run::begin(&node, "order").await.wait_for(&[step]).await;
    muster_json(&node, "job cancel --kind order").await;
    index(&node, "a", None).await;
    let output = muster_json(&node, UNDO).await;
    let message = output["skipped"][0]["message"].as_str().unwrap();
    assert!(message.contains("starts its descendant"), "{output}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follow_up_of_a_redrive_is_newer_only_after_an_enqueue_replaced_its_payload() {
    for is_replaced in [false, true] {
        let (_server, node) = start().await;
        let order = Run::begin(&node, "order").await;
        order.die(&[]).await;
        index(&node, "a", Some("Broken")).await;
        redrive(&node, json!({ "id": order.id() })).await;
        let children = json!([{ "kind": "index", "unique": { "key": "a" } }]);
        let order = Run::next(&node, "order").await;
        order.report(json!({ "succeeded": { "children": children } })).await;
        if is_replaced {
            muster_json(&node, "job enqueue index --unique a --on-conflict replace").await;
        }
        Run::next(&node, "index").await.succeed(Value::Null).await;
        let output = muster_json(&node, "job redrive --kind index --skip-superseded").await;
        assert_eq!(output["redriven"], u64::from(!is_replaced), "{output}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restarted_child_that_has_continued_is_reported() {
    let (_server, node) = start().await;
    Run::begin(&node, "order").await.wait_for(&[child("ship")]).await;
    // A continuation discards the steps that would show the child's own children.
    let continued = json!({ "continued": { "payload": { "json": 1 } } });
    Run::next(&node, "ship").await.report(continued).await;
    Run::next(&node, "ship").await.succeed(Value::Null).await;
    let order = Run::next(&node, "order").await;
    order.die(&[]).await;
    let line = format!("job redrive {} --from-step ship", order.id());
    assert_eq!(warnings(&node, &line).await, ["OLDER_PAYLOAD 1"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restarted_descendant_with_a_unique_key_is_reported() {
    let (_server, node) = start().await;
    let mut index = child("index");
    index["child"]["job"]["unique"] = json!({ "key": "a" });
    Run::begin(&node, "order").await.wait_for(&[child("ship")]).await;
    Run::next(&node, "ship").await.wait_for(&[index]).await;
    // The second redrive follows one that had not yet started the child again.
    for _ in 0..2 {
        muster_json(&node, "job cancel --kind order").await;
        assert_eq!(warnings(&node, UNDO).await, ["OLDER_PAYLOAD 1"]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn succeeded_child_with_a_unique_key_is_reported_only_if_it_restarts() {
    let (_server, node) = start().await;
    let mut index = child("index");
    index["child"]["job"]["unique"] = json!({ "key": "a" });
    Run::begin(&node, "order").await.wait_for(&[index]).await;
    Run::next(&node, "index").await.succeed(Value::Null).await;
    let run = Run::next(&node, "order").await;
    run.die(&[]).await;
    let line = format!("job redrive {}", run.id());
    assert!(warnings(&node, &line).await.is_empty());
    let line = format!("{line} --from-step index --new-id 0190a5d2-0000-7000-8000-000000000001");
    assert_eq!(warnings(&node, &line).await, ["OLDER_PAYLOAD 1"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn redrive_from_a_step_reports_a_discarded_event() {
    let (_server, node) = start().await;
    Run::begin(&node, "order").await.wait_for(&[event()]).await;
    muster_json(&node, "event publish order.paid --key 17").await;
    let run = Run::next(&node, "order").await;
    run.die(&[]).await;
    let line = format!("job redrive {} --from-step paid", run.id());
    assert_eq!(warnings(&node, &line).await, ["EVENT_MISSED 1"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn redrive_from_a_step_reports_discarded_signals() {
    let (_server, node) = start().await;
    let run = Run::begin(&node, "order").await;
    let signal = format!("job signal {} note", run.id());
    for step in ["reserve", "charge"] {
        muster_json(&node, &signal).await;
        run.keep(step).await;
    }
    run.die(&[]).await;
    let from_step = |step, number| {
        let new_id = format!("0190a5d2-0000-7000-8000-00000000000{number}");
        format!("job redrive {} --from-step {step} --new-id {new_id}", run.id())
    };
    assert!(warnings(&node, &from_step("charge", 1)).await.is_empty());
    let output = muster(&node, &from_step("reserve", 2)).await.assert_success();
    assert!(output.stderr.contains("without 1 of its 2 signal(s)"), "{output:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reopened_waits_for_events_are_reported() {
    let (_server, node) = start().await;
    Run::begin(&node, "order").await.wait_for(&[event()]).await;
    Run::begin(&node, "order").await.wait_for(&[timer("nap", "60s")]).await;
    node.enqueue([json!({ "kind": "order", "waitFor": { "name": "order.paid" } })])
        .await;
    muster_json(&node, "job cancel --kind order").await;
    assert_eq!(warnings(&node, UNDO).await, ["EVENT_MISSED 2"]);

    let members = json!([
        { "name": "ship", "job": { "kind": "ship" } },
        { "name": "bill", "job": { "kind": "bill", "waitFor": { "name": "order.shipped" } } },
    ]);
    let workflow = node
        .call("WorkflowService/RunWorkflow", json!({ "jobs": members }))
        .await;
    let id = workflow["id"].as_str().unwrap();
    Run::next(&node, "ship").await.wait_for(&[event()]).await;
    muster_json(&node, &format!("workflow cancel {id}")).await;
    let output = muster(&node, &format!("workflow retry {id}")).await.assert_success();
    for event in ["\"order.paid\"", "\"order.shipped\""] {
        assert!(output.stderr.contains(event), "{output:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn undo_reports_a_cancellation_that_a_parent_has_received() {
    let (_server, node) = start().await;
    let mut mail = child("mail");
    mail["child"]["detach"] = json!(true);
    Run::begin(&node, "order").await.wait_for(&[mail.clone()]).await;
    let finished = Run::begin(&node, "order").await;
    finished.open(&[mail]).await;
    finished.succeed(json!("done")).await;
    muster_json(&node, "job cancel --kind mail").await;
    assert_eq!(warnings(&node, UNDO).await, ["PARENT_NOTIFIED 1"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn undo_reports_a_child_that_loses_its_position() {
    let (_server, node) = start().await;
    let mut post = child("post");
    post["child"]["job"]["orderingKey"] = json!("account");
    Run::begin(&node, "order").await.wait_for(&[post, child("mail")]).await;
    muster_json(&node, "job cancel --queue default").await;
    assert_eq!(warnings(&node, UNDO).await, ["CHILD_REORDERED 1"]);
}

/// Redrives a new dead job, whose handler then enqueues `child`.
async fn enqueue_from_redrive(node: &Node, child: Value) {
    let dead = Run::begin(node, "edit").await;
    dead.die(&[]).await;
    redrive(node, json!({ "id": dead.id() })).await;
    let succeeded = json!({ "succeeded": { "children": [child] } });
    Run::next(node, "edit").await.report(succeeded).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn payload_that_a_child_supplied_to_an_ordered_redrive_is_not_skipped() {
    let (server, node) = start().await;
    let unique = json!({ "key": "a", "onConflict": "ON_CONFLICT_REPLACE" });
    let job = json!({ "kind": "index", "unique": unique, "orderingKey": "a" });
    node.enqueue([job.clone()]).await;
    let first = Run::next(&node, "index").await;
    first.die(&[]).await;
    index(&node, "a", None).await;
    redrive(&node, json!({ "id": first.id() })).await;
    enqueue_from_redrive(&node, job).await;
    Run::next(&node, "index").await.die(&[]).await;
    advance(&server, MINUTE).await;
    let output = muster_json(&node, "job redrive --kind index --skip-superseded").await;
    assert_eq!(output["redriven"], 1, "{output}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn undo_restores_the_job_behind_an_ordered_redrive_of_unknown_age() {
    let (server, node) = start().await;
    let unique = json!({ "key": "a", "onConflict": "ON_CONFLICT_REPLACE" });
    let job = json!({ "kind": "index", "unique": unique, "orderingKey": "a" });
    enqueue_from_redrive(&node, job.clone()).await;
    let child = Run::next(&node, "index").await;
    child.die(&[]).await;
    redrive(&node, json!({ "id": child.id() })).await;
    let older = Run::next(&node, "index").await;
    let newer = node.enqueue([job]).await.remove(0);
    muster_json(&node, "job cancel --kind index").await;
    older.report(json!({ "cancelled": {} })).await;
    advance(&server, MINUTE).await;
    muster_json(&node, UNDO).await;
    let restored = Run::next(&node, "index").await;
    assert_eq!(node.job(&newer).await["redrivenAs"], restored.id());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn older_payload_tag_is_listed_but_reaches_no_handler_or_copy() {
    let (server, node) = start().await;
    enqueue_from_redrive(
        &node,
        json!({ "kind": "index", "unique": { "key": "a" }, "tags": ["vip"] }),
    )
    .await;
    let tagged = Run::next(&node, "index").await;
    assert_eq!(tagged.job["metadata"]["tags"], "vip");
    tagged.die(&[]).await;
    advance(&server, MINUTE).await;
    node.call("ReplayService/CopyJob", json!({ "id": tagged.id() })).await;
    redrive(&node, json!({ "id": tagged.id() })).await;
    let listed = muster_json(&node, "job list --tag muster-older-payload").await;
    assert_eq!(column(&listed, "id"), [tagged.id()]);
    for job in [
        &listed[0],
        &muster_json(&node, &format!("job get {}", tagged.id())).await,
    ] {
        assert_eq!(job["tags"], json!(["vip", "muster-older-payload"]));
    }
}
