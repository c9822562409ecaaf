//! Replays by id and by filter.

use muster_tests::eventually;

use super::*;

/// Runs `count` jobs one at a time, and returns the ids of the jobs that they replay.
async fn run_in_order(node: &Node, count: usize) -> Vec<String> {
    let mut originals = Vec::new();
    for _ in 0..count {
        let job = eventually("a job is available", TIMEOUT, async || {
            node.run("post", None).await.pop()
        })
        .await;
        originals.push(
            job["metadata"]["muster-replay-of"]
                .as_str()
                .unwrap_or_default()
                .to_owned(),
        );
    }
    originals
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replays_are_new_jobs_that_keep_the_order_of_their_key_and_are_audited() {
    let (server, node) = start().await;
    let ids = node
        .enqueue((0..4).map(|_| json!({ "kind": "post", "orderingKey": "account" })))
        .await;
    node.rejects(
        "ReplayService/ReplayJobs",
        json!({ "ids": ids }),
        "a job that has finished",
    )
    .await;
    run_in_order(&node, 4).await;

    let reversed: Vec<_> = ids.iter().rev().collect();
    let replayed = list(&node.call("ReplayService/ReplayJobs", json!({ "ids": reversed })).await["jobs"]);
    assert_eq!(run_in_order(&node, 4).await, ids);
    let copy = node.job(replayed[0]["id"].as_str().unwrap()).await;
    assert_eq!(
        (&copy["origin"], &copy["metadata"]["muster-replay-of"]),
        (&json!("JOB_ORIGIN_REPLAY"), &json!(ids[3]))
    );

    let request =
        json!({ "jobs": { "origin": "JOB_ORIGIN_API" }, "rate": { "count": 2, "period": "60s", "burst": 2 } });
    node.call("ReplayService/StartReplay", request).await;
    assert_eq!(run_in_order(&node, 2).await, ids[..2]);
    let replay = node.call("DeadJobService/ListRedrives", json!({})).await["redrives"][0].take();
    assert_eq!(
        (&replay["replay"], number(&replay["revived"])),
        (&json!(true), 2),
        "the rate holds back the rest"
    );
    server.change_leader_gracefully().await.unwrap();
    advance(&server, 2 * MINUTE).await;
    assert_eq!(run_in_order(&node, 2).await, ids[2..]);

    let audit = node.call("AuditService/ListAudit", json!({})).await.to_string();
    assert!(audit.contains("ReplayJobs") && audit.contains("StartReplay"), "{audit}");
}
