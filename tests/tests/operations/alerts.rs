//! Tests alert rules whose notifications are delivered as jobs.

use std::collections::BTreeSet;

use muster_proto::v1::TestAlertRuleRequest;
use muster_proto::v1::alert_service_client::AlertServiceClient;
use muster_tests::eventually;

use super::*;

async fn set(node: &Node, name: &str, mut rule: Value) {
    rule["name"] = json!(name);
    rule["notify"] = json!([{ "kind": "page" }]);
    node.call("AlertService/SetAlertRule", json!({ "rule": rule })).await;
}

/// Waits until the firing alerts are exactly `expected`. Each element is a rule name and the alert's subject, such as a
/// kind or queue, separated by a space.
async fn until_firing(node: &Node, expected: &[&str]) {
    let firing = async || {
        let rules = list(&node.call("AlertService/ListAlerts", json!({})).await["rules"]);
        let alerts = rules.iter().flat_map(|rule| {
            let named = |alert: Value| {
                format!(
                    "{} {}",
                    rule["rule"]["name"].as_str().unwrap(),
                    alert["subject"].as_str().unwrap()
                )
            };
            list(&rule["firing"]).into_iter().map(named)
        });
        (alerts.collect::<Vec<_>>() == expected).then_some(())
    };
    eventually(&format!("{expected:?} are firing"), TIMEOUT, firing).await;
}

/// Runs the available alert notification jobs, failing them with `error` if it is given. Returns each one's rule name
/// and alert status, sorted.
async fn notifications(node: &Node, error: Option<&str>) -> Vec<String> {
    let jobs = node.run("page", error).await;
    let text = |job: &Value, field: &str| job["payload"]["json"][field].as_str().unwrap().to_owned();
    let mut texts: Vec<_> = jobs
        .iter()
        .map(|job| format!("{} {}", text(job, "rule"), text(job, "status")))
        .collect();
    texts.sort();
    texts
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_condition_fires_once_and_resolves_once_across_a_leader_change() {
    let (server, node) = start().await;
    let rules = [
        ("backlog", json!({ "backlog": 1, "kind": "report" })),
        ("dead", json!({ "deadJobs": 1 })),
        (
            "failures",
            json!({ "failureRate": { "percent": 50, "minAttempts": 1 } }),
        ),
        (
            "latency",
            json!({ "latency": "30s", "grouping": "ALERT_GROUPING_QUEUE" }),
        ),
        ("schedule", json!({ "schedule": {} })),
        ("workers", json!({ "noWorkers": "30s" })),
    ];
    for (name, rule) in rules.clone() {
        set(&node, name, rule).await;
    }
    let schedule = json!({ "name": "nightly", "cron": "0 3 * * *", "job": { "kind": "sync", "maxAttempts": 1 } });
    node.call("ScheduleService/CreateSchedule", json!({ "schedule": schedule }))
        .await;
    let run_schedule = async |error| {
        node.call("ScheduleService/TriggerSchedule", json!({ "name": "nightly" }))
            .await;
        assert_eq!(node.run("sync", error).await.len(), 1);
    };
    run_schedule(Some("Boom")).await;
    node.enqueue((0..2).map(|_| json!({ "kind": "report", "queue": "slow" })))
        .await;
    advance(&server, MINUTE).await;
    until_firing(
        &node,
        &[
            "backlog report",
            "dead sync",
            "failures sync",
            "latency slow",
            "schedule nightly",
            "workers report",
        ],
    )
    .await;
    let each = |status| {
        rules
            .iter()
            .map(|(name, _)| format!("{name} {status}"))
            .collect::<Vec<_>>()
    };
    assert_eq!(notifications(&node, None).await, each("firing"));

    server.change_leader_gracefully().await.unwrap();
    node.run("report", None).await;
    run_schedule(None).await;
    advance(&server, 6 * MINUTE).await;
    until_firing(&node, &[]).await;
    assert_eq!(notifications(&node, None).await, each("resolved"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn neither_a_failing_notification_nor_a_silenced_rule_fires() {
    let (server, node) = start().await;
    set(
        &node,
        "failures",
        json!({ "failureRate": { "percent": 0, "minAttempts": 1 } }),
    )
    .await;
    set(&node, "silenced", json!({ "backlog": 0 })).await;
    set(&node, "witness", json!({ "backlog": 0 })).await;
    node.call(
        "AlertService/SilenceAlertRule",
        json!({ "name": "silenced", "duration": "60s" }),
    )
    .await;
    node.call("AlertService/TestAlertRule", json!({ "name": "failures" }))
        .await;
    assert_eq!(notifications(&node, Some("PagerDown")).await, ["failures test"]);

    // The rule `witness` is evaluated after the other two, so its alert shows that they have been evaluated.
    node.enqueue([json!({ "kind": "report" })]).await;
    until_firing(&node, &["witness report"]).await;
    advance(&server, MINUTE).await;
    until_firing(&node, &["silenced report", "witness report"]).await;
    let sent: BTreeSet<_> = notifications(&node, None).await.into_iter().collect();
    assert_eq!(
        sent,
        ["failures test", "silenced firing", "witness firing"]
            .map(String::from)
            .into()
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_invalid_rule_is_rejected_with_its_field() {
    let (_server, node) = start().await;
    for (rule, words) in [
        (json!({ "name": "a" }), "rule.condition"),
        (json!({ "name": "a b", "backlog": 1 }), "rule.name"),
        (
            json!({ "name": "a", "failureRate": { "percent": 150 } }),
            "rule.failure_rate.percent is 150",
        ),
        (json!({ "name": "a", "deadJobs": 1, "window": "1s" }), "rule.window"),
        (json!({ "name": "a", "expiredJobs": 0 }), "rule.expired_jobs"),
        (
            json!({ "name": "a", "backlog": 1, "minDuration": "86401s" }),
            "rule.min_duration",
        ),
        (
            json!({ "name": "a", "backlog": 1, "notify": [{ "webhook": "pager" }] }),
            "rule.notify[0].webhook",
        ),
    ] {
        node.rejects("AlertService/SetAlertRule", json!({ "rule": rule }), words)
            .await;
    }
    node.rejects("AlertService/DeleteAlertRule", json!({ "name": "a" }), "does not exist")
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn schedule_rule_fires_when_consecutive_ticks_are_skipped() {
    let (server, node) = start().await;
    set(&node, "schedule", json!({ "schedule": {} })).await;
    let schedule = json!({ "name": "minutely", "cron": "* * * * *", "job": { "kind": "sync" } });
    node.call("ScheduleService/CreateSchedule", json!({ "schedule": schedule }))
        .await;
    // No worker runs the job of the first tick, so the later ticks are skipped.
    for _ in 0..4 {
        advance(&server, MINUTE).await;
    }
    until_firing(&node, &["schedule minutely"]).await;
    let rules = node.call("AlertService/ListAlerts", json!({})).await;
    let summary = rules["rules"][0]["firing"][0]["summary"].as_str().unwrap();
    assert!(summary.contains("ticks in a row"), "{summary}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn application_jobs_of_a_notification_kind_are_monitored() {
    let (_server, node) = start().await;
    let rule = json!({ "name": "dead", "deadJobs": 1, "notify": [{ "kind": "send-email", "queue": "default" }] });
    node.call("AlertService/SetAlertRule", json!({ "rule": rule })).await;
    node.enqueue([json!({ "kind": "send-email", "maxAttempts": 1 })]).await;
    assert_eq!(node.run("send-email", Some("SmtpError")).await.len(), 1);
    until_firing(&node, &["dead send-email"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn notifications_in_an_application_queue_cause_no_alerts() {
    let (server, node) = start().await;
    let failure_rate = json!({ "failureRate": { "percent": 0, "minAttempts": 1 } });
    for (name, mut rule) in [
        ("backlog", json!({ "backlog": 0 })),
        ("expired", json!({ "expiredJobs": 1 })),
        ("failures", failure_rate),
        ("latency", json!({ "latency": "30s" })),
    ] {
        rule["name"] = json!(name);
        rule["notify"] = json!([{ "kind": "page", "queue": "default" }]);
        node.call("AlertService/SetAlertRule", json!({ "rule": rule })).await;
    }
    let on_firing = json!({ "name": "chat", "event": "muster.alert.firing", "job": { "kind": "chat" } });
    node.call("EventService/SetEventRule", json!({ "rule": on_firing }))
        .await;

    node.enqueue([json!({ "kind": "page" })]).await;
    advance(&server, MINUTE).await;
    until_firing(&node, &["backlog page", "latency page"]).await;
    assert_eq!(node.run("page", None).await.len(), 3);

    // Only notifications remain. They wait, fail, wait again and finally expire.
    advance(&server, MINUTE).await;
    until_firing(&node, &[]).await;
    assert_eq!(
        notifications(&node, Some("PagerDown")).await,
        ["backlog resolved", "latency resolved"]
    );
    advance(&server, MINUTE).await;
    until_firing(&node, &[]).await;
    advance(&server, 2 * DAY).await;
    assert!(node.run("page", None).await.is_empty());
    assert_eq!(node.run("chat", None).await.len(), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retried_test_call_sends_one_notification() {
    let (server, node) = start().await;
    set(&node, "backlog", json!({ "backlog": 9 })).await;
    let service = AlertServiceClient::connect(node.0.clone()).await.unwrap();
    let call = async || {
        let mut request = tonic::Request::new(TestAlertRuleRequest { name: "backlog".into() });
        let id = "0190f5f0-7e6b-7000-8000-000000000001".parse().unwrap();
        request.metadata_mut().insert("muster-request-id", id);
        let response = service.clone().test_alert_rule(request).await.unwrap();
        response.into_inner().job_ids
    };
    let first = call().await;
    advance(&server, SECOND).await;
    assert_eq!(call().await, first);
    assert_eq!(notifications(&node, None).await, ["backlog test"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn resolution_goes_to_the_destination_that_was_notified() {
    let (_server, node) = start().await;
    set(&node, "backlog", json!({ "backlog": 0, "kind": "report" })).await;
    node.enqueue([json!({ "kind": "report" })]).await;
    until_firing(&node, &["backlog report"]).await;
    assert_eq!(notifications(&node, None).await, ["backlog firing"]);

    let rule = json!({ "name": "backlog", "backlog": 0, "kind": "report", "notify": [{ "kind": "chat" }] });
    node.call("AlertService/SetAlertRule", json!({ "rule": rule })).await;
    node.run("report", None).await;
    until_firing(&node, &[]).await;
    assert_eq!(notifications(&node, None).await, ["backlog resolved"]);
    assert!(node.run("chat", None).await.is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rules_fire_for_expired_jobs_and_blocked_ordering_keys() {
    let (server, node) = start().await;
    set(&node, "blocked", json!({ "blockedKeys": 1 })).await;
    set(&node, "expired", json!({ "expiredJobs": 1 })).await;
    let ordered = |kind: &str| json!({ "kind": kind, "maxAttempts": 1, "orderingKey": "account", "orderingPolicy": "ORDERING_POLICY_STRICT" });
    let expiring = json!({ "kind": "remind", "expiresIn": "1s" });
    node.enqueue([ordered("charge"), ordered("refund"), expiring]).await;
    assert_eq!(node.run("charge", Some("Declined")).await.len(), 1);
    advance(&server, MINUTE).await;
    until_firing(&node, &["blocked refund", "expired remind"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn alerts_fire_and_resolve_during_a_jump_of_the_clock() {
    let (server, node) = start().await;
    set(&node, "brief", json!({ "backlog": 0, "minDuration": "300s" })).await;
    set(&node, "expired", json!({ "expiredJobs": 1 })).await;
    set(&node, "lasting", json!({ "backlog": 0, "minDuration": "900s" })).await;
    node.enqueue([json!({ "kind": "report", "expiresIn": "600s" })]).await;
    advance(&server, 60 * MINUTE).await;

    // An alert's resolution becomes available only after its firing has been delivered.
    let mut times = BTreeSet::new();
    for job in [node.run("page", None).await, node.run("page", None).await].concat() {
        let text = |field: &str| job["payload"]["json"][field].as_str().unwrap().to_owned();
        times.insert(format!("{} {} {}", &text("at")[11..19], text("rule"), text("status")));
    }
    assert_eq!(
        Vec::from_iter(times),
        [
            "00:05:00 brief firing",
            "00:10:00 brief resolved",
            "00:10:00 expired firing",
            "00:16:00 expired resolved"
        ]
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changed_grouping_or_condition_resolves_the_alert_as_it_fired() {
    let (server, node) = start().await;
    node.enqueue([json!({ "kind": "report", "queue": "slow" })]).await;
    // Sets the rule, and returns the status, condition, queue and kind of each resulting notification, sorted.
    let change = async |rule: Value| {
        set(&node, "rule", rule).await;
        advance(&server, MINUTE).await;
        // Notifications with the same subject become available one at a time.
        let jobs = [node.run("page", None).await, node.run("page", None).await].concat();
        let describe = |job: &Value| {
            let fields = ["status", "condition", "queue", "kind"];
            fields
                .map(|field| job["payload"]["json"][field].as_str().unwrap_or("-"))
                .join(" ")
        };
        let mut sent: Vec<String> = jobs.iter().map(describe).collect();
        sent.sort();
        sent
    };
    assert_eq!(change(json!({ "backlog": 0 })).await, ["firing backlog - report"]);
    assert_eq!(
        change(json!({ "latency": "1s" })).await,
        ["firing latency - report", "resolved backlog - report"]
    );
    assert_eq!(change(json!({ "latency": "2s" })).await, Vec::<String>::new());
    assert_eq!(
        change(json!({ "latency": "2s", "grouping": "ALERT_GROUPING_QUEUE" })).await,
        ["firing latency slow -", "resolved latency - report"]
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_workers_rule_gives_workers_time_to_reconnect_to_a_new_leader() {
    let (server, node) = start().await;
    node.enqueue([json!({ "kind": "report" })]).await;
    advance(&server, MINUTE).await;
    server.change_leader_gracefully().await.unwrap();
    set(&node, "workers", json!({ "noWorkers": "1s" })).await;
    advance(&server, 29 * SECOND).await;
    assert_eq!(notifications(&node, None).await, Vec::<String>::new());
    advance(&server, SECOND).await;
    assert_eq!(notifications(&node, None).await, ["workers firing"]);
}
