//! Tests continuations and signal-with-start, which carry unread signals over to a later run.

use muster_tests::Cluster;

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn continuation_drops_steps_and_keeps_unread_signals() {
    let (_server, node) = start().await;
    let first = Run::begin(&node, "account").await;
    first.keep("open").await;
    for amount in [10, 20] {
        let signal = json!({ "id": first.id(), "name": "deposit", "payload": { "json": amount } });
        node.call("JobService/SignalJob", signal).await;
    }
    first.open(&[receive("deposit", 1)]).await;
    let continued = json!({ "payload": { "json": 10 }, "readSignals": read_first("deposit") });
    first.report(json!({ "continued": continued })).await;

    let second = Run::next(&node, "account").await;
    assert_eq!(second.id(), first.id());
    assert_eq!(second.job["generation"], 1);
    assert_eq!(second.job["payload"]["json"], 10);
    assert!(second.job.get("steps").is_none(), "{}", second.job);
    assert_eq!(second.open(&[receive("deposit", 1)]).await[0]["payload"]["json"], 20);
}

async fn deposit(node: &Node, amount: u32) -> Value {
    let request = json!({
        "job": { "kind": "account", "unique": { "key": "17" } },
        "name": "deposit",
        "payload": { "json": amount },
        "signalId": amount.to_string(),
    });
    node.call("JobService/SignalWithStart", request).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn successor_and_signal_ids_survive_a_restart() {
    let mut cluster = Cluster::start().await;
    let node = Node(cluster.address(cluster.leader().await));
    assert_eq!(deposit(&node, 10).await["started"], true);
    let first = Run::next_with_signals(&node, "account").await;
    assert_eq!(deposit(&node, 20).await, json!({ "jobId": first.id() }));
    first.open(&[receive("deposit", 1)]).await;
    let succeeded = json!({ "succeeded": { "readSignals": read_first("deposit") } });
    assert_eq!(first.report(succeeded).await, "JOB_STATE_SUCCEEDED");
    let successor = node.job(first.id()).await["successor"].take();

    cluster.kill_all();
    cluster.start_all();
    let node = Node(cluster.address(cluster.leader().await));
    for amount in [10, 20] {
        assert_eq!(deposit(&node, amount).await["existed"], true);
    }
    let second = Run::next_with_signals(&node, "account").await;
    assert_eq!(successor, second.id());
    assert_eq!(column(&second.job["timeline"], "messageId"), ["20"]);
}
