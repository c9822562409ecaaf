//! Tests records: messages that callers broadcast through the history.

use muster_tests::{call_json_as, eventually};

use super::*;

const WRITE: &str = "HistoryService/WriteRecord";
const READ: &str = "HistoryService/ReadRecords";
const LIST: &str = "JobService/ListJobs";

fn command(key: &str) -> Value {
    json!({ "record": { "kind": "command", "key": key, "payload": { "json": "12345678" } } })
}

fn keys(response: &Value) -> Vec<Value> {
    let records = list(&response["records"]);
    records.iter().map(|record| record["key"].clone()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn readers_receive_each_later_record_once_and_in_order() {
    let (server, node) = start().await;
    node.call(WRITE, command("old")).await;
    let first = node.call(READ, json!({ "kind": "command" })).await;
    assert!(keys(&first).is_empty(), "{first}");

    let waiting = json!({ "kind": "command", "cursor": first["cursor"], "wait": "60s" });
    let (second, _) = tokio::join!(node.call(READ, waiting), node.call(WRITE, command("a")));
    assert_eq!(keys(&second), ["a"]);
    for key in ["b", "c"] {
        node.call(WRITE, command(key)).await;
    }
    let after = async |response: &Value| {
        node.call(READ, json!({ "kind": "command", "cursor": response["cursor"] }))
            .await
    };
    let third = after(&second).await;
    assert_eq!(keys(&third), ["b", "c"]);
    assert!(keys(&after(&third).await).is_empty());
    assert!(keys(&after(&json!({ "cursor": "1.0.0.0" })).await).is_empty());

    let recent = json!({ "kind": "command", "key": "b", "since": "60s" });
    assert_eq!(keys(&node.call(READ, recent.clone()).await), ["b"]);
    advance(&server, 2 * MINUTE).await;
    assert!(keys(&node.call(READ, recent).await).is_empty());
    assert_eq!(keys(&after(&first).await), ["a", "b", "c"]);
    advance(&server, 4 * MINUTE).await;
    assert!(keys(&after(&first).await).is_empty());

    node.rejects(READ, json!({ "kind": "command", "cursor": "x" }), "cursor is")
        .await;
    node.rejects(READ, json!({ "kind": "command", "wait": "61s" }), "wait is")
        .await;
    node.rejects(WRITE, json!({ "record": {} }), "record.kind").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_are_returned_in_order_across_responses() {
    let (_server, node) = start().await;
    let mut response = node.call(READ, json!({ "kind": "event" })).await;
    for key in 0..9 {
        let record = json!({ "kind": "event", "key": key.to_string(), "payload": { "json": "x".repeat(1_000_000) } });
        node.call(WRITE, json!({ "record": record })).await;
    }
    for expected in [&["0", "1", "2", "3", "4", "5", "6", "7"][..], &["8"]] {
        response = node
            .call(READ, json!({ "kind": "event", "cursor": response["cursor"] }))
            .await;
        assert_eq!(keys(&response), expected);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_workers_and_operators_write_restricted_records() {
    let (_server, node) = start().await;
    let start = node.call(READ, json!({ "kind": "command" })).await;
    for (role, restricted, code) in [
        ("ROLE_VIEWER", false, json!("permission_denied")),
        ("ROLE_PRODUCER", false, Value::Null),
        ("ROLE_PRODUCER", true, json!("permission_denied")),
        ("ROLE_OPERATOR", true, Value::Null),
        ("ROLE_APPLICATION", true, Value::Null),
    ] {
        let grants = json!({ "name": "caller", "grants": [{ "tenant": "default", "role": role }] });
        let key = node.call("KeyService/CreateKey", grants).await;
        let record = json!({ "record": { "kind": "command", "key": role, "restricted": restricted } });
        let response = call_json_as(&node.0, key["secret"].as_str(), WRITE, record).await;
        assert_eq!(response["code"], code, "{role}: {response}");
    }

    // Neither an ordinary job with the same fields nor the replay of a record is a record.
    let listed = list(&node.call(LIST, json!({ "kind": "command" })).await["jobs"]);
    node.call("ReplayService/ReplayJobs", json!({ "ids": [listed[0]["id"]] }))
        .await;
    node.enqueue([json!({ "kind": "command", "queue": listed[0]["queue"], "metadata": listed[0]["metadata"] })])
        .await;
    assert_eq!(node.run("command", None).await.len(), 2);

    let read = node
        .call(READ, json!({ "kind": "command", "cursor": start["cursor"] }))
        .await;
    assert_eq!(keys(&read), ["ROLE_PRODUCER", "ROLE_OPERATOR", "ROLE_APPLICATION"]);
    let records = list(&read["records"]);
    let marks: Vec<_> = records.iter().map(|record| record["restricted"] == true).collect();
    assert_eq!(marks, [false, true, true]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_are_hidden_unless_named_and_count_towards_storage() {
    let (_server, node) = start().await;
    node.call(WRITE, command("a")).await;
    for (filter, count) in [
        (json!({}), 0),
        (json!({ "kind": "command" }), 1),
        (json!({ "queue": "muster.records" }), 1),
    ] {
        assert_eq!(list(&node.call(LIST, filter.clone()).await["jobs"]).len(), count);
        let counted = node
            .call("HistoryService/CountHistory", json!({ "jobs": filter }))
            .await;
        let stats = node.call("MonitoringService/QueryStats", filter).await;
        let counts = [&counted["jobs"], &stats["groups"][0]["total"]["succeeded"]].map(number);
        assert_eq!(counts, [count as u64; 2], "{stats}");
    }
    assert!(list(&node.call("QueueService/ListQueues", json!({})).await["queues"]).is_empty());
    let usage = node.call("UsageService/GetUsage", json!({})).await;
    let row = &usage["rows"][0];
    assert!(
        number(&row["jobs"]) == 0 && row["storedByteDays"].as_f64() > Some(0.0),
        "{usage}"
    );

    let large = json!({ "record": { "kind": "command", "key": "large", "payload": { "json": "x".repeat(70_000) } } });
    node.call(WRITE, large).await;
    let quota = json!({ "name": "default", "bytesMax": 65_536 });
    node.call("UsageService/SetHistoryQuota", quota).await;
    eventually("the quota has deleted the large record", TIMEOUT, async || {
        let read = node.call(READ, json!({ "kind": "command", "since": "60s" })).await;
        (keys(&read) == ["a"]).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn full_quota_admits_records_and_suspension_rejects_them() {
    let (server, node) = start().await;
    let run = async |line: &str| {
        let words: Vec<&str> = line.split(' ').collect();
        let output = muster_tests::muster(&words, &[("MUSTER_ADDRESS", &server.addresses()[0])]).await;
        output.assert_success();
    };
    run("tenant set default --jobs-max 1").await;
    node.enqueue([json!({ "kind": "mail" })]).await;
    node.rejects("JobService/Enqueue", json!({ "job": { "kind": "mail" } }), "quota")
        .await;
    node.call(WRITE, command("a")).await;
    run("tenant suspend default").await;
    node.rejects(WRITE, command("b"), "suspended").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stored_records_are_stored_once_and_can_outlive_the_retention() {
    const STORE: &str = "HistoryService/StoreRecords";
    let (server, node) = start().await;
    let retention = json!([{ "time": "60s" }, { "kind": "task", "time": "7200s" }]);
    node.call(
        "HistoryService/SetHistory",
        json!({ "retention": { "rules": retention } }),
    )
    .await;
    node.enqueue([json!({ "kind": "task", "metadata": { "correlation_id": "task" } })])
        .await;
    node.run("task", None).await;
    let record = |id: u8, correlation: &str| {
        let id = format!("01900000-0000-7000-8000-00000000000{id}");
        json!([{ "id": id, "kind": "state", "metadata": { "correlation_id": correlation } }])
    };
    for request in [
        json!({ "records": record(1, "plain") }),
        json!({ "records": record(1, "plain") }),
        json!({ "records": record(2, "revoked"), "minRetention": "3600s" }),
        json!({ "records": record(3, "task"), "outliveCorrelated": true }),
    ] {
        node.call(STORE, request).await;
    }
    let stored = node.call(LIST, json!({ "kind": "state" })).await["jobs"][0]["id"].take();
    let replayed = node.call("ReplayService/ReplayJobs", json!({ "ids": [stored] })).await;
    assert!(replayed.to_string().contains("a stored record"), "{replayed}");
    node.call("ReplayService/StartReplay", json!({ "jobs": { "kind": "state" } }))
        .await;
    eventually("the bulk replay has skipped the records", TIMEOUT, async || {
        let replay = node.call("DeadJobService/ListRedrives", json!({})).await["redrives"][0].take();
        (number(&replay["notRevived"]) == 3).then_some(())
    })
    .await;
    for (minutes, expected) in [(0, 3), (30, 2), (60, 1), (60, 0)] {
        advance(&server, minutes * MINUTE).await;
        eventually("only the expired records are deleted", TIMEOUT, async || {
            let jobs = list(&node.call(LIST, json!({ "kind": "state" })).await["jobs"]);
            (jobs.len() == expected).then_some(())
        })
        .await;
    }
    let with_payload = json!({ "records": [{ "kind": "state", "payload": { "json": 1 } }], "minRetention": "1s" });
    node.rejects(STORE, with_payload, "records[0].payload").await;
    node.rejects(STORE, json!({}), "records").await;
}
