//! Tests rollouts, which send a share of the jobs to a new worker build, using polling workers.

use muster_tests::{CommandOutput, muster};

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

impl Node {
    async fn muster(&self, line: &str) -> CommandOutput {
        let arguments: Vec<_> = line.split(' ').collect();
        muster(&arguments, &[("MUSTER_ADDRESS", &self.0)])
            .await
            .assert_success()
    }
}

#[track_caller]
fn assert_contains(text: &str, words: &[&str]) {
    assert!(
        words.iter().all(|word| text.contains(word)),
        "{words:?} are missing from: {text}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restarting_promoted_rollout_strands_no_jobs() {
    let (_server, node) = start().await;
    node.fetch("mail", "v2").await;
    node.muster("rollout start --kind mail --build v2 --percent 10").await;
    assert_eq!(node.muster("rollout promote --kind mail").await.stderr, "");
    let again = node.muster("rollout start --kind mail --build v2 --percent 10").await;
    node.enqueue(mails(100)).await;
    assert_eq!(node.fetch("mail", "v2").await.len(), 100);
    assert_contains(&again.stderr, &["already promoted"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stranded_jobs_are_reported_with_a_remedy_that_works() {
    let (server, node) = start().await;
    node.fetch("mail", "v2").await;
    let started = node
        .muster("rollout start --queue default --build v2 --fallback-after 5s")
        .await;
    let remedy = "rollout set --queue default --stable-fallback";
    assert_contains(
        &started.stderr,
        &["warning", "only the new build v2 can run mail", remedy],
    );
    let id = node.enqueue(mails(1)).await.remove(0);
    assert_contains(
        &node.muster(&format!("job explain {id}")).await.stdout,
        &["only the new build v2", remedy],
    );
    assert_contains(&node.muster("job unroutable").await.stderr, &[remedy]);

    assert_eq!(node.muster(remedy).await.stderr, "");
    let explained = node.muster(&format!("job explain {id} --stale -o json")).await.stdout;
    assert_contains(&explained, &["other_build", "awaiting_fallback", "2030-01-01T00:00:05"]);
    assert!(node.fetch("mail", "v2").await.is_empty());
    advance(&server, 5 * SECOND).await;
    assert_eq!(node.fetch("mail", "v2").await.len(), 1);

    let remedy = "rollout delete --queue default";
    assert_contains(
        &node.muster("rollout rollback --queue default").await.stderr,
        &["warning", "v2, which was rolled back", remedy],
    );
    assert_contains(&node.muster("rollout list").await.stderr, &[remedy]);
    node.enqueue(mails(1)).await;
    advance(&server, 5 * SECOND).await;
    assert!(node.fetch("mail", "v2").await.is_empty());
    node.muster(remedy).await;
    assert_eq!(node.fetch("mail", "v2").await.len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_export_contains_only_the_rollouts_of_its_tenant() {
    let (_server, node) = start().await;
    node.fetch("mail", "v2").await;
    node.muster("rollout start --kind mail --build v2").await;
    node.muster("rollout start --queue default --build v2 --all-tenants")
        .await;
    let export = node.muster("tenant export default -").await.stdout;
    let rollouts: Vec<_> = export
        .lines()
        .filter(|line| line.starts_with(r#"{"rollout""#))
        .collect();
    assert_eq!(rollouts.len(), 1, "{export}");
    assert_contains(rollouts[0], &[r#""kind":"mail""#, r#""build":"v2""#]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_job_survives_a_broken_canary() {
    let (_server, node) = start().await;
    node.fetch("mail", "v1").await;
    node.fetch("mail", "v2").await;
    node.muster("rollout start --kind mail --build v2 --percent 100").await;
    node.enqueue(mails(1)).await;
    node.finish(&node.fetch("mail", "v2").await[0], Some("Bug")).await;
    assert!(node.fetch("mail", "v2").await.is_empty());
    assert_eq!(node.run("mail", None).await.len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_mistyped_queue_is_not_blamed_on_a_missing_handler() {
    let (_server, node) = start().await;
    node.fetch("other", "v1").await;
    let fetch = json!({ "queues": ["checks"], "kinds": [{ "kind": "ping" }], "wait": "0s" });
    node.call("WorkerService/FetchJobs", fetch).await;
    let ids = node
        .enqueue(["ping", "pong"].map(|kind| json!({ "kind": kind, "queue": "chekcs" })))
        .await;
    let explained = node.muster(&format!("job explain {}", ids[0])).await.stdout;
    assert_contains(
        &explained,
        &[
            "the workers for ping do not serve the queue chekcs",
            "they serve: checks",
        ],
    );
    let explained = node.muster(&format!("job explain {}", ids[1])).await.stdout;
    assert_contains(&explained, &["a worker that accepts kind pong"]);
    let groups = node.muster("job unroutable").await.stdout;
    let unmet: Vec<_> = groups
        .lines()
        .skip(1)
        .filter_map(|line| line.split_whitespace().last())
        .collect();
    assert_eq!(unmet, ["queue", "kind"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn starting_a_rolled_back_build_again_warns() {
    let (_server, node) = start().await;
    node.fetch("mail", "v1").await;
    node.fetch("mail", "v2").await;
    let line = "rollout start --kind mail --build v2 --percent 100 --max-failure-percent 1 --min-attempts 1";
    assert_eq!(node.muster(line).await.stderr, "");
    node.enqueue(mails(1)).await;
    node.finish(&node.fetch("mail", "v2").await[0], Some("Bug")).await;
    let warning = "v2 was rolled back automatically for kind mail";
    assert_contains(&node.muster(line).await.stderr, &["warning", warning]);
    assert_eq!(node.muster(line).await.stderr, "");

    node.muster("rollout rollback --kind mail").await;
    let restarted = node.muster(&format!("{line} -o json")).await.json();
    assert_eq!(restarted["state"], "active");
    assert_contains(
        &restarted["warnings"].to_string(),
        &["v2 was rolled back for kind mail"],
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn promotion_warns_about_a_rollout_that_keeps_jobs_from_the_build() {
    let (_server, node) = start().await;
    node.fetch("mail", "v1").await;
    node.fetch("mail", "v2").await;
    node.muster("rollout start --kind mail --build v2").await;
    node.muster("rollout start --queue default --build v2").await;
    let promoted = node.muster("rollout promote --kind mail").await;
    assert_contains(&promoted.stderr, &["warning", "active rollout for queue default"]);
    node.muster("rollout rollback --queue default").await;
    let promoted = node.muster("rollout promote --kind mail").await;
    assert_contains(&promoted.stderr, &["warning", "v2 was rolled back for queue default"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn promotion_and_rollback_reject_another_build() {
    let (_server, node) = start().await;
    node.fetch("mail", "v3").await;
    node.muster("rollout start --kind mail --build v3").await;
    for verb in ["promote", "rollback"] {
        let arguments = ["rollout", verb, "--kind", "mail", "--build", "v2"];
        muster(&arguments, &[("MUSTER_ADDRESS", &node.0)])
            .await
            .assert_failure(&["--build is v2", "has the build v3"]);
    }
    assert_eq!(node.muster("rollout list -o json").await.json()[0]["state"], "active");
    let promoted = node.muster("rollout promote --kind mail --build v3 -o json").await;
    assert_eq!(promoted.json()["state"], "promoted");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn set_keeps_the_settings_of_a_finished_rollout() {
    let (_server, node) = start().await;
    node.fetch("mail", "v2").await;
    node.fetch("mail", "v3").await;
    let change = async |line: &str| {
        node.muster(&format!("rollout {line} --kind mail --all-tenants -o json"))
            .await
            .json()
    };
    let settings = |rollout: Value| {
        let keys = [
            "percent",
            "max_failure_percent",
            "min_attempts",
            "fallback_after_ms",
            "stable_fallback",
            "tenants",
        ];
        json!(keys.map(|key| rollout[key].clone()))
    };
    change("start --build v2 --max-failure-percent 5 --min-attempts 7 --fallback-after 9s --stable-fallback --for-tenant default").await;
    change("rollback").await;
    let restarted = settings(change("set --build v2 --percent 90").await);
    assert_eq!(restarted, json!([90, 5, 7, 9_000, true, ["default"]]));

    change("promote").await;
    let next = settings(change("set --build v3 --max-failure-percent 0").await);
    assert_eq!(next, json!([0, 0, 7, 9_000, true, ["default"]]));

    change("rollback").await;
    let started = settings(change("start --build v3").await);
    assert_eq!(started, json!([0, 0, 20, 60_000, false, []]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn list_marks_the_results_of_a_finished_rollout() {
    let (_server, node) = start().await;
    node.fetch("mail", "v2").await;
    node.muster("rollout start --kind mail --build v2").await;
    node.muster("rollout promote --kind mail").await;
    let listed = node.muster("rollout list").await;
    assert!(!listed.stdout.contains("0.0%"), "{}", listed.stdout);
    assert_contains(&listed.stderr, &["results for kind mail end at the promotion"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn set_warns_if_its_threshold_causes_a_rollback() {
    let (_server, node) = start().await;
    node.fetch("mail", "v2").await;
    node.muster("rollout start --kind mail --build v2 --percent 100").await;
    node.enqueue(mails(1)).await;
    node.finish(&node.fetch("mail", "v2").await[0], Some("Bug")).await;
    let changed = node
        .muster("rollout set --kind mail --max-failure-percent 5 --min-attempts 1")
        .await;
    assert_contains(&changed.stderr, &["v2 was rolled back automatically", "above 5%"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn start_warns_if_an_overlap_bypasses_a_threshold() {
    let (_server, node) = start().await;
    node.fetch("mail", "v1").await;
    node.fetch("mail", "v2").await;
    let queue = "rollout start --queue default --build v2 --max-failure-percent 5";
    let kind = "rollout start --kind mail --build v2";
    let warning = ["--max-failure-percent of queue default does not protect", "kind mail"];
    node.muster(queue).await;
    assert_contains(&node.muster(kind).await.stderr, &warning);
    node.muster("rollout delete --queue default").await;
    assert_contains(&node.muster(queue).await.stderr, &warning);

    node.muster("rollout delete --kind mail").await;
    assert_eq!(node.muster(&format!("{kind} --max-failure-percent 9")).await.stderr, "");

    node.muster("rollout delete --kind mail").await;
    node.muster("rollout rollback --queue default").await;
    assert_contains(
        &node.muster(kind).await.stderr,
        &["rolled back for queue default", "if both rollouts cover a job"],
    );
}
