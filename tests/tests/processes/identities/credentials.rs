//! Tests credentials in the forms that proxies and identity providers send, and how the audit log records their
//! callers.

#![allow(clippy::unwrap_used, reason = "test helpers")]

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use muster_tests::{Cluster, IdentityProvider, eventually, muster};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

const LONG: Duration = Duration::from_secs(40);

/// Calls node 1 with JSON, and returns the whole HTTP response.
async fn post(cluster: &Cluster, call: &str, headers: &str, body: &str) -> String {
    let (address, length) = (cluster.api(1), body.len());
    let mut stream = tokio::net::TcpStream::connect(&address).await.unwrap();
    let request = format!(
        "POST /muster.v1.{call} HTTP/1.1\r\nhost: {address}\r\nconnection: close\r\ncontent-length: {length}\r\n{headers}\r\n\r\n{body}"
    );
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).await.unwrap();
    response
}

async fn caller(cluster: &Cluster, authorization: &str) -> String {
    post(
        cluster,
        "KeyService/GetCaller",
        &format!("authorization: {authorization}"),
        "{}",
    )
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn key_errors_are_accurate_and_totals_require_access_to_all_tenants() {
    let mut cluster = Cluster::start().await;
    cluster.muster("tenant create shop").await.assert_success();
    cluster.muster("job enqueue mail").await.assert_success();
    cluster
        .muster("limit set cluster --concurrency 5")
        .await
        .assert_success();
    let key = cluster
        .muster("key create --tenant shop --role producer --name ci")
        .await
        .assert_success()
        .stdout;
    let key = key.trim();
    assert!(
        caller(&cluster, &format!("bearer {key}"))
            .await
            .contains(r#""name":"ci""#)
    );
    assert!(caller(&cluster, "Basic YTpi").await.starts_with("HTTP/1.1 200"));
    for malformed in [key, &format!("Bearer {key}x")] {
        let response = caller(&cluster, malformed).await;
        assert!(
            response.contains("KEY_INVALID") && response.contains("www-authenticate: Bearer"),
            "{response}"
        );
    }

    let own = format!("authorization: Bearer {key}");
    for (call, body, count) in [
        ("ClusterService/GetStatus", "{}", r#""available":"1""#),
        (
            "LimitService/ExplainLimit",
            r#"{"level":"LIMIT_LEVEL_CLUSTER"}"#,
            r#""waiting":"1""#,
        ),
        ("LimitService/ListLimits", "{}", r#""waiting":"1""#),
    ] {
        let (all, one) = (
            post(&cluster, call, "accept: */*", body).await,
            post(&cluster, call, &own, body).await,
        );
        assert!(all.contains(count), "{all}");
        assert!(one.starts_with("HTTP/1.1 200") && !one.contains(count), "{one}");
    }

    // Without a leader, the node cannot tell a revoked key from one that was just created.
    cluster
        .muster(&format!("key revoke {}", &key[4..15]))
        .await
        .assert_success();
    let is_revoked = async || {
        caller(&cluster, &format!("Bearer {key}"))
            .await
            .contains("KEY_INVALID")
            .then_some(())
    };
    eventually("node 1 knows of the revocation", LONG, is_revoked).await;
    cluster.kill(2);
    cluster.kill(3);
    let is_unsure = async || {
        caller(&cluster, &format!("Bearer {key}"))
            .await
            .starts_with("HTTP/1.1 503")
            .then_some(())
    };
    eventually("node 1 cannot verify the key", LONG, is_unsure).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn service_tokens_of_several_issuers_are_accepted_and_audited() {
    let (cognito, kubernetes, down) = tokio::join!(
        IdentityProvider::start(),
        IdentityProvider::start(),
        IdentityProvider::start()
    );
    down.set_down(true);
    let provider = |provider: &IdentityProvider, claim: &str| {
        let roles = r#"[{ value = "jobs", role = "producer", tenants = ["default"] }]"#;
        format!(
            "[[identity.providers]]\nissuer = {:?}\naudience = 'muster'\nrole_claim = {claim:?}\nroles = {roles}\n",
            provider.issuer
        )
    };
    let providers = [
        provider(&cognito, "scope"),
        provider(&kubernetes, "kubernetes.io.namespace"),
        provider(&down, "groups"),
    ];
    let cluster = Cluster::start_with(&format!(
        "[identity]\ntrusted_proxies = ['127.0.0.0/8']\n{}",
        providers.concat()
    ))
    .await;
    let upgraded = async || (cluster.muster("key create --role application").await.code == Some(0)).then_some(());
    eventually("the cluster has its feature level", LONG, upgraded).await;

    let client = cognito.sign(
        json!({ "aud": null, "client_id": "muster", "scope": "mail jobs", "sub": "svc-1", "email": "ceo@example.com" }),
    );
    let pod = kubernetes
        .sign(json!({ "kubernetes.io": { "namespace": "jobs" }, "email": "a@example.com", "email_verified": true }));
    let es512 = format!(
        "{}.{}",
        URL_SAFE_NO_PAD.encode(r#"{"alg":"ES512"}"#),
        pod.split_once('.').unwrap().1
    );
    for (token, expected) in [
        (&client, r#""name":"svc-1""#),
        (&pod, r#""name":"a@example.com""#),
        (&es512, "is not supported"),
        (&down.sign(json!({ "groups": "jobs" })), "HTTP/1.1 503"),
    ] {
        let response = caller(&cluster, &format!("Bearer {token}")).await;
        assert!(response.contains(expected), "{response}");
    }

    // Two denied calls, over JSON and over gRPC.
    let headers = format!("authorization: Bearer {client}\r\nx-forwarded-for: 203.0.113.7");
    assert!(
        post(&cluster, "QueueService/PauseQueue", &headers, r#"{"queue":"mail"}"#)
            .await
            .contains("NOT_PERMITTED")
    );
    muster(
        &["kind", "pause", "scan"],
        &[("MUSTER_ADDRESS", &cluster.address(1)), ("MUSTER_KEY", &client)],
    )
    .await
    .assert_failure(&["operate"]);
    let recorded = async || {
        let records = cluster.muster("audit list --by svc-1 -o json").await.json();
        records.as_array().filter(|records| records.len() == 2).cloned()
    };
    let records = eventually("the denied calls are recorded", LONG, recorded).await;
    let of = |action: &str| records.iter().find(|record| record["action"] == action).unwrap();
    let facts = ["object", "address", "subject", "issuer"].map(|field| of("PauseQueue")[field].as_str().unwrap());
    assert_eq!(facts, ["mail", "203.0.113.7", "svc-1", &cognito.issuer]);
    assert_eq!(of("PauseKind")["object"], "scan");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_change_to_an_audit_export_is_detected() {
    let cluster = Cluster::start().await;
    let create =
        async || Some(cluster.muster("key create --role cluster-admin").await).filter(|ran| ran.code == Some(0));
    let key = eventually("a key is created", LONG, create).await.stdout;
    let address = cluster.address(1);
    let environment = [("MUSTER_ADDRESS", &*address), ("MUSTER_KEY", key.trim())];
    for line in [
        "schedule pause none",
        "queue pause mail --note Zoë",
        "queue resume mail",
    ] {
        muster(&line.split(' ').collect::<Vec<_>>(), &environment).await;
    }
    let export = cluster.muster("audit export").await.assert_success().stdout;
    let records: Vec<Value> = export.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let at = records
        .iter()
        .position(|record| record["refused"] == "SCHEDULE_NOT_FOUND")
        .unwrap();
    assert_eq!(records[at]["key_id"], key[4..15]);
    let file = cluster.path().join("export.jsonl").display().to_string();
    let verify = async |records: &[Value], options: &[&str]| {
        std::fs::write(
            &file,
            records.iter().map(Value::to_string).collect::<Vec<_>>().join("\r\n"),
        )
        .unwrap();
        muster(&[&["audit", "verify", &file], options].concat(), &[]).await
    };
    verify(&records, &[]).await.assert_success();
    for (field, value) in records[at].as_object().unwrap() {
        let mut altered = records.clone();
        altered[at][field] = match value.as_u64() {
            Some(number) => json!(number + 1),
            None if field == "at" => json!("2020-01-01T00:00:00Z"),
            None => json!(format!("{}0", value.as_str().unwrap())),
        };
        verify(&altered, &["--allow-gaps"])
            .await
            .assert_failure(&["was altered"]);
    }
    let mut shorter = records.clone();
    shorter.remove(at);
    verify(&shorter, &[]).await.assert_failure(&["records are missing"]);
    verify(&shorter, &["--allow-gaps"]).await.assert_success();
    let last = records.last().unwrap();
    let known = format!("{}:{}", last["number"], last["hash"].as_str().unwrap());
    verify(&records, &["--known", &known]).await.assert_success();
    verify(&records[..records.len() - 1], &["--known", &known])
        .await
        .assert_failure(&["does not contain"]);
}
