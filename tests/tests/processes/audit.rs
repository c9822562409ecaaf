//! Tests recording, searching and verifying the audit log.

use std::time::Duration;

use muster_tests::{Cluster, CommandOutput, eventually, muster};
use serde_json::Value;

const LONG: Duration = Duration::from_secs(20);

async fn with_key(addresses: &str, key: &str, line: &str) -> CommandOutput {
    let words: Vec<&str> = line.split(' ').collect();
    muster(&words, &[("MUSTER_ADDRESS", addresses), ("MUSTER_KEY", key)]).await
}

/// Returns the caller, action, tenant, object and rejection reason of each audit record.
fn summaries(records: &Value) -> Vec<[&str; 5]> {
    let fields = ["caller", "action", "tenant", "object", "refused"];
    let records = records.as_array().into_iter().flatten();
    records
        .map(|record| fields.map(|field| record[field].as_str().unwrap_or("?")))
        .collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn actions_are_recorded_and_verified_on_every_node() {
    let mut cluster = Cluster::start().await;
    let all = cluster.addresses().join(",");
    // These two calls are unauthenticated, so their caller is recorded as `local`.
    cluster.muster("tenant create shop").await.assert_success();
    let created = cluster
        .muster("key create --role cluster-admin --name root")
        .await
        .assert_success();
    let root = created.stdout.trim().to_owned();
    let key = async |role: &str| {
        let line = format!("key create --tenant shop --role {role} --name {role}");
        with_key(&all, &root, &line)
            .await
            .assert_success()
            .stdout
            .trim()
            .to_owned()
    };
    let (operator, producer, owner) = (key("operator").await, key("producer").await, key("tenant-admin").await);
    with_key(&all, &operator, "queue pause mail --note stop")
        .await
        .assert_success();
    let id = with_key(&all, &producer, "job enqueue send --payload {\"to\":\"ada\"}")
        .await
        .assert_success();
    let id = id.stdout.trim().to_owned();
    with_key(&all, &operator, &format!("job get {id}"))
        .await
        .assert_success();
    with_key(&all, &operator, &format!("job cancel {id}"))
        .await
        .assert_success();
    for rule in ["mail --tenants shop", "sms --tenants s*"] {
        with_key(&all, &root, &format!("limit set queue {rule} --concurrency 1"))
            .await
            .assert_success();
    }
    with_key(&all, &producer, "queue resume mail")
        .await
        .assert_failure(&["operate"]);
    with_key(&all, &producer, "audit list")
        .await
        .assert_failure(&["audit log"]);

    // Nodes record payload reads and denied calls asynchronously, within about a second.
    let seen = eventually("payloads shown and denied calls are recorded", LONG, || async {
        let listed = with_key(&all, &owner, "audit list -o json").await.json();
        let found = summaries(&listed);
        let recorded = ["GetJob", "ResumeQueue", "ListAudit"].map(|action| found.iter().any(|fact| fact[1] == action));
        (recorded == [true; 3]).then_some(listed)
    })
    .await;
    let found = summaries(&seen);
    for expected in [
        ["operator", "PauseQueue", "shop", "mail", ""],
        ["operator", "CancelJob", "shop", &id, ""],
        ["operator", "GetJob", "shop", &id, ""],
        ["producer", "ResumeQueue", "shop", "mail", "NOT_PERMITTED"],
        ["root", "SetLimit", "shop", "mail", ""],
        ["root", "SetLimit", "*", "sms", ""],
        ["local", "CreateTenant", "shop", "shop", ""],
    ] {
        let is_of_tenant = expected[2] == "shop";
        assert_eq!(found.contains(&expected), is_of_tenant, "{expected:?} in {found:#?}");
    }
    assert_eq!(
        found.iter().filter(|fact| fact[1] == "CreateKey").count(),
        3,
        "{found:#?}"
    );
    let root_sees = with_key(&all, &root, "audit list --action CreateKey --by root -o json")
        .await
        .json();
    assert_eq!(summaries(&root_sees).len(), 3, "{root_sees}");
    with_key(&all, &owner, "audit verify")
        .await
        .assert_failure(&["audit log"]);

    // The API key determines the tenant, and the keyring binds the encrypted payload to that tenant.
    let keyring = cluster.path().join("keyring");
    muster_client::Keyring::create(&keyring).unwrap();
    let secret = format!("--keyring {}", keyring.display());
    let id = with_key(
        &all,
        &producer,
        &format!("job enqueue send --payload \"card\" {secret}"),
    )
    .await;
    let id = id.assert_success().stdout.trim().to_owned();
    let shown = with_key(&all, &operator, &format!("job get {id} --payload {secret}")).await;
    assert_eq!(shown.assert_success().stdout.trim(), "\"card\"");

    // A repeated read is buffered for 10 s before it is recorded. A node that shuts down earlier writes the record
    // first.
    let follower = cluster.follower().await;
    let reads = async |address: &str| {
        let listed = with_key(address, &root, "audit list --action GetJob --by tenant-admin -o json").await;
        summaries(&listed.json()).len()
    };
    let at = cluster.address(follower);
    // This read is linearizable, so the follower has the job afterwards.
    assert_eq!(reads(&at).await, 0);
    with_key(&at, &owner, &format!("job get {id} --stale"))
        .await
        .assert_success();
    eventually("the first read is recorded", LONG, || async {
        (reads(&all).await > 0).then_some(())
    })
    .await;
    with_key(&at, &owner, &format!("job get {id} --stale"))
        .await
        .assert_success();
    cluster.terminate(follower).await;
    assert_eq!(reads(&all).await, 2);
    cluster.start_node(follower);

    // The hash chain is identical on all nodes, and survives a restart.
    let first = cluster.muster("audit verify -o json").await.json();
    let known = format!("{}:{}", first["last"], first["hash"].as_str().unwrap_or_default());
    cluster.kill_all();
    cluster.start_all();
    cluster.client().await;
    for address in cluster.addresses() {
        let line = format!("audit verify --known {known}");
        with_key(&address, &root, &line).await.assert_success();
    }
    let listed = cluster.muster("audit export --format csv").await.assert_success();
    assert!(listed.stdout.starts_with("number,at,caller,"), "{listed:?}");
    let count = listed.stdout.lines().count() as u64 - 1;
    assert!(
        first["last"].as_u64().is_some_and(|last| last <= count),
        "{first}, {listed:?}"
    );
    cluster.agree().await;
}
