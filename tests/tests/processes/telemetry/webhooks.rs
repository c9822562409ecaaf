//! Tests that alerts reach webhooks.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use muster_client::{Client, Enqueue, JobId, RawJob};
use muster_tests::{Cluster, call_json, eventually};
use ring::hmac;
use serde_json::json;

use super::receiver::{Behavior, Receiver, Request};
use super::{LONG, set_rule};

const SECRET: &str = "signing-secret";
const PATH: &str = "/services/PRIVATE-TOKEN";

fn table(name: &str, receiver: &Receiver, more: &str) -> String {
    let url = &receiver.url;
    format!("[[server.webhook]]\nname = \"{name}\"\nurl = \"{url}{PATH}\"\nallow_private = true\n{more}\n")
}

fn job_of(request: &Request) -> JobId {
    request.headers["muster-job-id"].parse().unwrap()
}

fn verify_signature(request: &Request) {
    let headers = &request.headers;
    let signed = format!(
        "{}.{}.{}",
        headers["webhook-id"], headers["webhook-timestamp"], request.body
    );
    let signature = headers["webhook-signature"].strip_prefix("v1,").unwrap();
    let key = hmac::Key::new(hmac::HMAC_SHA256, SECRET.as_bytes());
    hmac::verify(&key, signed.as_bytes(), &BASE64_STANDARD.decode(signature).unwrap()).unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_alert_fires_once_and_resolves_once_across_a_failover() {
    let pager = Receiver::start(Behavior::Respond(200)).await;
    let chat = Receiver::start(Behavior::Respond(200)).await;
    let rejecting = Receiver::start(Behavior::Respond(404)).await;
    let closing = Receiver::start(Behavior::Close).await;
    let slack = "format = \"slack\"";
    let tables = [
        table("pager", &pager, &format!("secret = \"{SECRET}\"")),
        table("chat", &chat, slack),
        table("rejecting", &rejecting, slack),
        table("closing", &closing, slack),
        table("foreign", &pager, &format!("{slack}\ntenants = [\"shop\"]")),
    ];
    let mut cluster = Cluster::start_with(&tables.concat()).await;
    let client = cluster.client().await;
    let system = Client::builder().addresses(cluster.addresses()).tenant("_system");
    let system = system.connect().await.unwrap();
    let listed = call_json(&cluster.address(1), "AlertService/ListAlerts", json!({})).await;
    let names = listed["webhooks"].as_array().unwrap();
    assert!(names.len() == 4 && !names.contains(&json!("foreign")), "{listed}");

    let notify = ["pager", "chat", "rejecting", "closing"].map(|name| json!({ "webhook": name }));
    set_rule(&cluster, json!({ "name": "deep", "backlog": 1, "notify": notify })).await;
    // These rules would fire if failed notifications counted.
    set_rule(&cluster, json!({ "name": "dead", "deadJobs": 1, "notify": notify })).await;
    let rate = json!({ "percent": 1, "minAttempts": 1 });
    set_rule(
        &cluster,
        json!({ "name": "failing", "failureRate": rate, "notify": notify }),
    )
    .await;
    let mut jobs = Vec::new();
    for _ in 0..2 {
        jobs.push(
            client
                .enqueue_raw(RawJob::new("mail", ""), Enqueue::new())
                .await
                .unwrap()
                .id,
        );
    }

    // Delivery is at least once, so the leader is killed only after the deliveries have been recorded.
    for receiver in [&pager, &chat] {
        system.wait(job_of(&receiver.wait_for(1).await[0]), LONG).await.unwrap();
    }
    closing.wait_for(2).await;
    let rejected = rejecting.wait_for(2).await;
    assert_eq!(job_of(&rejected[0]), job_of(&rejected[1]), "a 404 is retried");
    let leader = cluster.leader().await;
    cluster.kill(leader);
    // The new leader evaluates the rule while its condition still holds.
    let witness = json!({ "name": "witness", "backlog": 1, "notify": [{ "webhook": "chat" }] });
    set_rule(&cluster, witness).await;
    chat.wait_for(2).await;
    for job in jobs {
        client.cancel(job).await.unwrap();
    }
    system.wait(job_of(&pager.wait_for(2).await[1]), LONG).await.unwrap();

    let messages = chat.wait_for(4).await;
    let text = |request: &Request| request.json()["text"].as_str().unwrap().to_owned();
    let mut texts: Vec<_> = messages.iter().map(text).collect();
    texts.sort();
    let starts: Vec<_> = texts.iter().map(|text| text.split(" (").next().unwrap()).collect();
    assert_eq!(
        starts,
        [
            "[FIRING] deep",
            "[FIRING] witness",
            "[RESOLVED] deep",
            "[RESOLVED] witness"
        ]
    );
    let requests = pager.requests();
    requests.iter().for_each(verify_signature);
    let summary = |request: &Request| ["status", "rule", "kind"].map(|key| request.json()[key].clone());
    assert_eq!(
        json!(requests.iter().map(summary).collect::<Vec<_>>()),
        json!([["firing", "deep", "mail"], ["resolved", "deep", "mail"]])
    );
    assert_eq!(requests[0].path, PATH);

    for (receiver, error) in [(&rejecting, "404"), (&closing, "error sending request")] {
        let command = format!("job get {} --tenant _system -o json", job_of(&receiver.requests()[0]));
        let shown = cluster.muster(&command).await.assert_success().stdout;
        assert!(shown.contains(error) && !shown.contains(PATH), "{shown}");
    }
    for id in cluster.ids() {
        assert!(!cluster.log(id).contains(PATH));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn alert_test_fails_if_a_webhook_rejects_the_notification() {
    let receiver = Receiver::start(Behavior::Respond(200)).await;
    let cluster = Cluster::start_with(&table("chat", &receiver, "format = \"slack\"")).await;
    // No worker handles the kind `page`, which must not make the command fail.
    let notify = json!([{ "kind": "page" }, { "webhook": "chat" }]);
    set_rule(&cluster, json!({ "name": "deep", "backlog": 100, "notify": notify })).await;
    let command = "alert test deep --timeout 1m";
    cluster.muster(command).await.assert_success();
    assert_eq!(receiver.requests().len(), 1);

    for status in [404, 500] {
        receiver.reset(Behavior::Respond(status));
        let expected = format!("returned {status}");
        let failed = cluster
            .muster(command)
            .await
            .assert_failure(&[expected.as_str(), "sent by node"]);
        assert_eq!((failed.code, failed.stdout.lines().count()), (Some(1), 2), "{failed:?}");
        let get = format!(
            "job get {} --tenant _system -o json",
            failed.stdout.lines().last().unwrap()
        );
        assert_eq!(cluster.muster(&get).await.assert_success().json()["state"], "dead");
    }
    let logged = async || {
        let mut logs = String::new();
        for id in cluster.ids() {
            logs.push_str(&cluster.log(id));
        }
        (logs.contains("a notification was not delivered") && logs.contains("http_404")).then_some(())
    };
    eventually("the failed delivery is logged", LONG, logged).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_webhook_is_notified_while_any_node_defines_it() {
    let receiver = Receiver::start(Behavior::Respond(200)).await;
    let mut cluster = Cluster::start().await;
    let follower = cluster.follower().await;
    let webhook = table("chat", &receiver, "format = \"slack\"");
    cluster.set_config(follower, &format!("{}\n{webhook}", cluster.config_of(follower)));
    cluster.kill(follower);
    cluster.start_node(follower);
    eventually("the follower responds", LONG, || cluster.status(follower)).await;
    cluster.agree().await;
    let rule = json!({ "rule": { "name": "deep", "backlog": 0, "notify": [{ "webhook": "chat" }] } });
    let response = call_json(&cluster.address(follower), "AlertService/SetAlertRule", rule).await;
    assert_eq!(response, json!({}));

    let client = cluster.client().await;
    client
        .enqueue_raw(RawJob::new("mail", ""), Enqueue::new())
        .await
        .unwrap();
    let message = receiver.wait_for(1).await[0].json();
    let text = message["text"].as_str().unwrap();
    assert!(text.starts_with("[FIRING] deep (tenant default, since "), "{text}");

    // This node does not define the webhook.
    let other = cluster.address(follower % 3 + 1);
    let set = async |name: &str| {
        let rule = json!({ "rule": { "name": name, "backlog": 100, "notify": [{ "webhook": "chat" }] } });
        call_json(&other, "AlertService/SetAlertRule", rule).await
    };
    assert_eq!(set("second").await, json!({}));

    assert_eq!(cluster.terminate(follower).await, Some(0));
    let failed = cluster.muster("alert test deep").await.assert_failure(&["webhook"]);
    assert_eq!(failed.code, Some(2), "{failed:?}");
    assert_eq!(set("second").await, json!({}), "the rule already has the webhook");
    let rejected = set("third").await.to_string();
    assert!(rejected.contains("rule.notify[0].webhook"), "{rejected}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_attempts_of_an_http_worker_record_its_build() {
    let receiver = Receiver::start(Behavior::Respond(200)).await;
    let worker = "name = \"web\"\nkinds = [\"call\"]\nsecret = \"s\"\nallow_private = true\nbuild = \"v42\"";
    let cluster = Cluster::start_with(&format!("[[server.http_worker]]\n{worker}\nurl = \"{}\"", receiver.url)).await;
    let client = cluster.client().await;
    let job = client
        .enqueue_raw(RawJob::new("call", ""), Enqueue::new())
        .await
        .unwrap()
        .id;
    client.wait(job, LONG).await.unwrap();
    let shown = call_json(
        &cluster.address(1),
        "JobService/GetJob",
        json!({ "id": job.to_string() }),
    )
    .await;
    assert!(shown.to_string().contains(r#""build":"v42""#), "{shown}");
}
