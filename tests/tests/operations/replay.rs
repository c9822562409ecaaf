//! Tests replays, which run finished jobs again as new jobs, selected by id or by filter.

use muster_tests::{eventually, muster};

use super::*;

/// Runs `count` jobs one at a time. Returns for each the id of the original job that it replays, or an empty string if
/// it is not a replay.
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
async fn replays_create_new_jobs_in_key_order_and_are_audited() {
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

/// Replays the only job of a kind by its id or with a filter, and returns the new job.
async fn replay(node: &Node, original: &str, in_bulk: bool) -> Value {
    let original = node.job(original).await;
    if in_bulk {
        let jobs = json!({ "kind": original["kind"], "states": [original["state"]] });
        node.call("ReplayService/StartReplay", json!({ "jobs": jobs })).await;
    } else {
        node.call("ReplayService/ReplayJobs", json!({ "ids": [original["id"]] }))
            .await;
    }
    eventually("the replay exists", TIMEOUT, async || {
        let jobs = jobs_of(node, original["kind"].as_str().unwrap()).await;
        jobs.into_iter().find(|job| job["id"] != original["id"])
    })
    .await
}

async fn jobs_of(node: &Node, kind: &str) -> Vec<Value> {
    list(&node.call("JobService/ListJobs", json!({ "kind": kind })).await["jobs"])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replay_yields_its_unique_key_to_a_new_job_without_compensation() {
    let (_server, node) = start().await;
    for (kind, in_bulk) in [("single", false), ("bulk", true)] {
        let unique = json!({ "key": "doc", "onConflict": "ON_CONFLICT_RETURN_EXISTING" });
        let job = json!({ "kind": kind, "unique": unique, "onCancel": { "kind": "refund" } });
        let original = node.enqueue([job.clone()]).await.remove(0);
        node.run(kind, None).await;
        let copy = replay(&node, &original, in_bulk).await;
        let copy = copy["id"].as_str().unwrap();

        let live = node.enqueue([job]).await.remove(0);
        assert_ne!(live, copy);
        let ran: Vec<_> = node.run(kind, None).await.iter().map(|job| job["id"].clone()).collect();
        assert_eq!(ran, [json!(live)]);
        let copy = node.job(copy).await;
        assert_eq!(copy["state"], "JOB_STATE_CANCELLED");
        assert!(copy.get("onCancel").is_none(), "{copy}");
        assert_eq!(jobs_of(&node, "refund").await, [] as [Value; 0]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replay_waits_for_an_unmet_event_and_marks_its_children() {
    let (server, node) = start().await;
    for (kind, in_bulk) in [("single", false), ("bulk", true)] {
        let job = json!({ "kind": kind, "waitFor": { "name": kind, "timeout": "600s" } });
        let original = node.enqueue([job]).await.remove(0);
        advance(&server, 11 * MINUTE).await;
        assert_eq!(node.job(&original).await["state"], "JOB_STATE_EXPIRED");
        assert_eq!(replay(&node, &original, in_bulk).await["state"], "JOB_STATE_BLOCKED");

        node.call("EventService/PublishEvent", json!({ "name": kind })).await;
        let job = node.fetch(kind, "v1").await.remove(0);
        let report =
            json!({ "jobId": job["id"], "fence": job["fence"], "succeeded": { "children": [{ "kind": "notify" }] } });
        node.call("WorkerService/ReportAttempt", json!({ "report": report }))
            .await;
        assert_eq!(
            node.run("notify", None).await[0]["metadata"]["muster-replay-of"],
            original
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replay_command_fails_if_jobs_are_purged_before_replay() {
    let (server, node) = start().await;
    node.enqueue(vec![json!({ "kind": "post" }); 5]).await;
    node.run("post", None).await;
    let environment = [("MUSTER_ADDRESS", &*node.0)];
    let command = muster(
        &["job", "replay", "--kind", "post", "--rate", "1/h", "--yes"],
        &environment,
    );
    let purge = async {
        eventually("the first job is replayed", TIMEOUT, async || {
            (jobs_of(&node, "post").await.len() > 5).then_some(())
        })
        .await;
        node.call("HistoryService/PurgeHistory", json!({ "jobs": { "kind": "post" } }))
            .await;
        advance(&server, 60 * MINUTE).await;
    };
    let (ran, ()) = tokio::join!(command, purge);
    ran.assert_failure(&["4 of 5 counted job(s) left the history"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn redrive_command_reports_jobs_that_are_purged_before_their_turn() {
    let (server, node) = start().await;
    node.enqueue(vec![json!({ "kind": "post", "maxAttempts": 1 }); 5]).await;
    node.run("post", Some("Broken")).await;
    let environment = [("MUSTER_ADDRESS", &*node.0)];
    let groups = muster(&["dead", "groups", "-o", "json"], &environment).await.json();
    let arguments = [
        "dead",
        "redrive",
        "--group",
        groups[0]["group"].as_str().unwrap(),
        "--rate",
        "1/h",
    ];
    let purge = async {
        eventually("the first job is redriven", TIMEOUT, async || {
            (jobs_of(&node, "post").await.len() > 5).then_some(())
        })
        .await;
        node.call("HistoryService/PurgeHistory", json!({ "jobs": { "kind": "post" } }))
            .await;
        advance(&server, 60 * MINUTE).await;
    };
    let (ran, ()) = tokio::join!(muster(&arguments, &environment), purge);
    assert!(
        ran.stderr.contains("4 of 5 counted job(s) were not redriven"),
        "{}",
        ran.stderr
    );
}

/// Replays the jobs of a kind that are in these states, and asserts that only the job `latest` runs again and that
/// `superseded` jobs are reported as skipped, with a message that contains `rule`.
async fn assert_replays_only(node: &Node, kind: &str, states: &str, latest: &str, superseded: u64, rule: &str) {
    let arguments = [
        "job", "replay", "--kind", kind, "--state", states, "--yes", "-o", "json",
    ];
    let replay = muster(&arguments, &[("MUSTER_ADDRESS", node.0.as_str())]).await.json();
    let ran = node.run(kind, None).await;
    let originals: Vec<Value> = ran
        .iter()
        .map(|job| job["metadata"]["muster-replay-of"].clone())
        .collect();
    assert_eq!(originals, [json!(latest)], "{kind}: {replay}");
    assert_eq!(replay["revived"], 1, "{kind}: {replay}");
    assert_eq!(replay["skipped"][0]["reason"], "JOB_SUPERSEDED", "{kind}: {replay}");
    assert_eq!(replay["skipped"][0]["jobs"], superseded, "{kind}: {replay}");
    let message = replay["skipped"][0]["message"].as_str().unwrap();
    assert!(message.contains(rule), "{kind}: {message}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bulk_replay_runs_only_the_newest_job_of_a_unique_key() {
    let (_server, node) = start().await;
    for (kind, ordering_key) in [("plain", ""), ("ordered", "account")] {
        let job = json!({ "kind": kind, "orderingKey": ordering_key, "unique": { "key": "doc" } });
        let mut ids: Vec<String> = Vec::new();
        for _ in 0..3 {
            ids.extend(node.enqueue([job.clone()]).await);
            node.run(kind, None).await;
        }
        assert_replays_only(&node, kind, "succeeded", &ids[2], 2, "has the same unique key").await;

        // A replay of the oldest job is enqueued last, but has the oldest payload.
        node.call("ReplayService/ReplayJobs", json!({ "ids": [ids[0]] })).await;
        node.run(kind, None).await;
        assert_replays_only(&node, kind, "succeeded", &ids[2], 4, "has the same unique key").await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bulk_replay_skips_a_child_that_its_parent_creates_again() {
    let (_server, node) = start().await;
    let parent = node.enqueue([json!({ "kind": "post" })]).await.remove(0);
    let leased = node.fetch("post", "v1").await.remove(0);
    let succeeded = json!({ "children": [{ "kind": "post" }] });
    let report = json!({ "jobId": parent, "fence": leased["fence"], "succeeded": succeeded });
    node.call("WorkerService/ReportAttempt", json!({ "report": report }))
        .await;
    assert_eq!(node.run("post", None).await.len(), 1);
    assert_replays_only(&node, "post", "succeeded", &parent, 1, "creates its child").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bulk_replay_runs_only_the_latest_matching_run_of_a_job() {
    let (_server, node) = start().await;
    for (kind, ordering_key) in [("plain", ""), ("ordered", "account"), ("unique", "")] {
        let mut job = json!({ "kind": kind, "orderingKey": ordering_key, "maxAttempts": 1 });
        if kind == "unique" {
            job["unique"] = json!({ "key": "doc" });
        }
        let mut runs = node.enqueue([job]).await;
        for _ in 0..2 {
            node.run(kind, Some("Broken")).await;
            let redriven = node.call("JobService/RedriveJob", json!({ "id": runs.last() })).await;
            runs.push(redriven["job"]["id"].as_str().unwrap().to_owned());
        }
        node.run(kind, None).await;
        assert_replays_only(&node, kind, "dead,succeeded", &runs[2], 2, "is a later run").await;
        assert_replays_only(&node, kind, "dead", &runs[1], 1, "is a later run").await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn redrive_continues_one_job_at_a_time_on_a_full_quota() {
    let (_server, node) = start().await;
    node.enqueue(vec![json!({ "kind": "post", "maxAttempts": 1 }); 2]).await;
    node.run("post", Some("Broken")).await;
    let environment = [("MUSTER_ADDRESS", node.0.as_str())];
    node.enqueue([json!({ "kind": "post", "queue": "paused" })]).await;
    muster(&["queue", "pause", "paused"], &environment)
        .await
        .assert_success();
    muster(&["tenant", "set", "default", "--jobs-max", "1"], &environment)
        .await
        .assert_success();
    muster(&["job", "redrive", "--kind", "post", "--timeout", "3s"], &environment)
        .await
        .assert_failure(&["is waiting: ", "quota"]);
    assert_eq!(node.run("post", None).await.len(), 1);
    muster(&["job", "redrive", "--kind", "post"], &environment)
        .await
        .assert_success();
    assert_eq!(node.run("post", None).await.len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bulk_replay_skips_a_job_if_a_newer_one_runs_during_the_replay() {
    let (server, node) = start().await;
    for (kind, changes_leader) in [("steady", false), ("failover", true)] {
        let job = |key: &str| json!({ "kind": kind, "unique": { "key": key } });
        let originals = node.enqueue(["first", "updated", "cancelled"].map(job)).await;
        node.run(kind, None).await;
        let request = json!({ "jobs": { "kind": kind }, "rate": { "count": 1, "period": "600s" } });
        let id = node.call("ReplayService/StartReplay", request).await["id"].take();
        let progress = async || {
            let all = list(&node.call("DeadJobService/ListRedrives", json!({})).await["redrives"]);
            all.into_iter().find(|replay| replay["id"] == id)
        };
        eventually("the first job is replayed", TIMEOUT, async || {
            progress().await.filter(|replay| number(&replay["revived"]) == 1)
        })
        .await;

        // A job that finishes with the same timestamp as the start of the replay would belong to the replay.
        advance(&server, SECOND).await;
        let newer = node.enqueue(["updated", "cancelled"].map(job)).await;
        node.call("JobService/CancelJob", json!({ "id": newer[1] })).await;
        assert_eq!(node.run(kind, None).await.len(), 2);
        // These jobs push the newer job beyond the first read of the history.
        for _ in 0..2 {
            node.enqueue(vec![json!({ "kind": kind }); 60]).await;
            node.run(kind, None).await;
        }
        if changes_leader {
            server.change_leader_gracefully().await.unwrap();
        }
        advance(&server, 11 * MINUTE).await;

        let copy = eventually("another job is replayed", TIMEOUT, async || {
            node.run(kind, None).await.pop()
        })
        .await;
        assert_eq!(copy["metadata"]["muster-replay-of"], originals[2], "{kind}");
        let replay = eventually("the replay finishes", TIMEOUT, async || {
            progress().await.filter(|replay| replay.get("endedAt").is_some())
        })
        .await;
        let skipped = &replay["skipped"][0];
        assert_eq!(skipped["reason"], "JOB_SUPERSEDED", "{replay}");
        assert_eq!(skipped["jobId"], originals[1], "{replay}");
        assert!(skipped["message"].as_str().unwrap().contains(&newer[0]), "{replay}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bulk_replay_can_include_the_older_jobs_of_a_unique_key() {
    let (server, node) = start().await;
    let mut ids: Vec<String> = Vec::new();
    for _ in 0..2 {
        ids.extend(
            node.enqueue([json!({ "kind": "post", "unique": { "key": "doc" } })])
                .await,
        );
        node.run("post", None).await;
    }
    let line = "job replay --kind post --include-older --rate 1/m --yes --no-wait";
    let arguments: Vec<_> = line.split(' ').collect();
    muster(&arguments, &[("MUSTER_ADDRESS", node.0.as_str())])
        .await
        .assert_success();
    assert_eq!(run_in_order(&node, 1).await[0], ids[1]);
    let older = eventually("the older job is replayed", TIMEOUT, async || {
        advance(&server, MINUTE).await;
        node.run("post", None).await.pop()
    })
    .await;
    assert_eq!(older["metadata"]["muster-replay-of"], ids[0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn copy_keeps_the_cleanup_job_event_wait_and_unset_fields() {
    let (_server, node) = start().await;
    let job = json!({
        "kind": "post",
        "payload": { "json": { "name": "A", "email": null } },
        "metadata": { "muster-unset": "email", "user": "7" },
        "unique": { "key": "doc" },
        "onCancel": { "kind": "refund", "payload": { "json": 1 } },
        "waitFor": { "name": "paid" },
    });
    let id = node.enqueue([job]).await.remove(0);
    let new_id = "0190a5d2-0000-7000-8000-000000000001";
    for _ in 0..2 {
        let request = json!({ "id": id, "newId": new_id, "queue": "other" });
        node.call("ReplayService/CopyJob", request).await;
    }
    let (original, copy) = (node.job(&id).await, node.job(new_id).await);
    for field in ["kind", "payload", "metadata", "onCancelJob", "waitFor"] {
        assert!(
            !copy[field].is_null() && copy[field] == original[field],
            "{field}: {copy}"
        );
    }
    assert_eq!(copy["queue"], "other");
}
