//! Rollouts with polling workers.

use super::*;

const SET: &str = "RolloutService/SetRollout";

fn mails(count: usize) -> impl Iterator<Item = Value> {
    (0..count).map(|_| json!({ "kind": "mail", "backoff": { "fixed": { "delay": "0s" } } }))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failing_canary_is_rolled_back_and_its_successor_is_promoted() {
    let (_server, node) = start().await;
    let target = json!({ "kind": "mail" });
    node.rejects(SET, json!({ "target": target, "build": "v2" }), "build is")
        .await;
    node.fetch("mail", "v2").await;
    node.rejects(
        SET,
        json!({ "target": target, "build": "v2", "percent": 101 }),
        "percent is 101",
    )
    .await;
    node.call(
        SET,
        json!({ "target": target, "build": "v2", "percent": 50, "maxFailurePercent": 20, "minAttempts": 3 }),
    )
    .await;

    node.enqueue(mails(60)).await;
    let canary = node.fetch("mail", "v2").await;
    assert_eq!(node.run("mail", None).await.len(), 60 - canary.len());
    assert!((10..=50).contains(&canary.len()), "{}", canary.len());
    for job in &canary {
        node.finish(job, Some("Bug")).await;
    }
    let rollout = node.call("RolloutService/ListRollouts", json!({})).await["rollouts"][0].take();
    assert_eq!(
        (&rollout["state"], &rollout["automatic"]),
        (&json!("ROLLOUT_STATE_ROLLED_BACK"), &json!(true))
    );
    let builds = list(&rollout["builds"]);
    let results: Vec<_> = builds
        .iter()
        .map(|build| (build["build"].as_str().unwrap(), number(&build["failed"])))
        .collect();
    assert_eq!(results, [("v2", 3), ("v1", 0)]);
    assert!(node.fetch("mail", "v2").await.is_empty());
    assert_eq!(node.run("mail", None).await.len(), canary.len());
    let attempts = list(&node.job(canary[0]["id"].as_str().unwrap()).await["attemptHistory"]);
    assert_eq!(
        attempts
            .iter()
            .map(|attempt| attempt["build"].clone())
            .collect::<Vec<_>>(),
        ["v2", "v1"]
    );

    node.fetch("mail", "v3").await;
    node.call(SET, json!({ "target": target, "build": "v3" })).await;
    node.enqueue(mails(5)).await;
    node.call("RolloutService/PromoteRollout", json!({ "target": target }))
        .await;
    assert!(node.fetch("mail", "v1").await.is_empty());
    assert_eq!(node.fetch("mail", "v3").await.len(), 5);
}
