//! Tests API keys, identity provider tokens and client certificates through the command line.

mod credentials;

use std::os::unix::fs::PermissionsExt;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use muster_tests::{Cluster, CommandOutput, IdentityProvider, eventually, muster};
use serde_json::json;

/// Runs a command with an API key.
async fn with_key(cluster: &Cluster, key: &str, line: &str) -> CommandOutput {
    let addresses = cluster.addresses().join(",");
    let words: Vec<&str> = line.split(' ').collect();
    muster(&words, &[("MUSTER_ADDRESS", &addresses), ("MUSTER_KEY", key)]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn admin_init_creates_key_that_manages_other_keys() {
    let cluster = Cluster::start().await;
    let config = cluster.config_file(1).display().to_string();
    let first = muster(&["admin", "init", "--config", &config], &[])
        .await
        .assert_success();
    let admin = first.stdout.trim();
    assert!(admin.starts_with("mst_"), "{first:?}");
    with_key(&cluster, admin, "tenant create shop").await.assert_success();
    let line = "key create --tenant shop --role producer --name ci --expires 90d";
    let created = with_key(&cluster, admin, line).await.assert_success();
    let producer = created.stdout.trim();

    // A key with only one tenant does not need `--tenant`.
    with_key(&cluster, producer, "job enqueue mail").await.assert_success();
    let jobs = with_key(&cluster, admin, "job list --tenant shop -o json").await.json();
    assert_eq!(jobs.as_array().map(Vec::len), Some(1), "{jobs}");
    with_key(&cluster, producer, "queue pause mail")
        .await
        .assert_failure(&["operate", "producer"]);
    with_key(&cluster, producer, "job list --tenant docs")
        .await
        .assert_failure(&["docs", "does not exist"]);

    let id = &producer[4..15];
    with_key(&cluster, admin, &format!("key revoke {id}"))
        .await
        .assert_success();
    // This read is linearizable, so the node has applied the revocation afterwards.
    with_key(&cluster, admin, "job list --tenant shop")
        .await
        .assert_success();
    with_key(&cluster, producer, "job enqueue mail")
        .await
        .assert_failure(&["revoked"]);
    let listed = with_key(&cluster, admin, "key list --tenant shop")
        .await
        .assert_success();
    assert!(
        !listed.stdout.contains(id) && listed.stdout.contains("cluster-admin"),
        "{listed:?}"
    );
}

/// Runs a `muster` command as a user whose contexts (saved connection settings) are stored in the configuration
/// directory `home`.
async fn with_config_home(home: &str, line: &str) -> CommandOutput {
    muster(&line.split(' ').collect::<Vec<_>>(), &[("XDG_CONFIG_HOME", home)]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn provider_tokens_and_client_certificates_authenticate_callers() {
    let company = IdentityProvider::start().await;
    let mut cluster = Cluster::prepare(&format!(
        r#"
        [tls]
        client_certificates = true
        [identity]
        required = true
        certificates = [{{ subject = "billing", role = "viewer", tenants = ["shop"] }}]
        [identity.provider]
        issuer = "{}"
        audience = "muster"
        tenant_claim = "shops"
        roles = [
            {{ value = "platform", role = "cluster-admin", tenants = ["*"] }},
            {{ value = "buyers", role = "producer" }},
        ]
        "#,
        company.issuer
    ));
    cluster.muster_in_dir(&["tls", "init"]).await.assert_success();
    for line in [
        "1 --host 127.0.0.1",
        "2 --host 127.0.0.1",
        "3 --host 127.0.0.1",
        "--client billing",
        "--client laptop",
    ] {
        let words = ["tls", "issue"].into_iter().chain(line.split(' '));
        cluster.muster_in_dir(&words.collect::<Vec<_>>()).await.assert_success();
    }
    cluster.start_all();

    let home = cluster.path().join("home").display().to_string();
    let tls = cluster.path().join("tls").display().to_string();
    let address = cluster
        .ids()
        .iter()
        .map(|id| format!("https://{}", cluster.api(*id)))
        .collect::<Vec<_>>()
        .join(",");
    for who in ["billing", "laptop"] {
        let own = format!("--certificate {tls}/client-{who}.pem --certificate-key {tls}/client-{who}.key");
        with_config_home(
            &home,
            &format!("context set {who} --address {address} --ca {tls}/ca.pem {own}"),
        )
        .await
        .assert_success();
    }
    let with = async |claims, line: &str| {
        let token = company.sign(claims);
        let words: Vec<_> = line.split(' ').chain(["--context", "laptop"]).collect();
        muster(&words, &[("XDG_CONFIG_HOME", &home), ("MUSTER_KEY", &token)]).await
    };

    // A token's claims determine the caller's roles and tenants.
    let platform = json!({ "groups": ["staff", "platform"] });
    let starts = async || (with(platform.clone(), "tenant create shop").await.code == Some(0)).then_some(());
    eventually("the cluster takes calls", Duration::from_secs(40), starts).await;
    let buyer = json!({ "groups": ["buyers"], "shops": ["shop"] });
    with(buyer.clone(), "job enqueue mail").await.assert_success();
    with(buyer.clone(), "queue pause mail")
        .await
        .assert_failure(&["operate", "producer"]);
    with(buyer.clone(), "job list --tenant docs")
        .await
        .assert_failure(&["docs", "does not exist"]);
    with(json!({ "groups": ["platform"], "exp": 1_700_000_000 }), "job list")
        .await
        .assert_failure(&["TOKEN_EXPIRED"]);
    with(json!({ "groups": ["staff"] }), "job list")
        .await
        .assert_failure(&["TOKEN_REFUSED", "groups"]);

    // The `billing` certificate has a role, and the `laptop` certificate has none.
    with_config_home(&home, "job list --context billing")
        .await
        .assert_success();
    with_config_home(&home, "job enqueue mail --context billing")
        .await
        .assert_failure(&["enqueue", "viewer"]);
    with_config_home(&home, "job list --context laptop")
        .await
        .assert_failure(&["KEY_REQUIRED"]);

    // A login's token is refreshed when it is about to expire.
    with_config_home(&home, "context use laptop").await.assert_success();
    let soon = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs() + 30;
    company.approve(json!({ "groups": ["buyers"], "shops": "shop", "exp": soon }));
    let login = with_config_home(&home, "login --oidc").await.assert_success();
    assert!(login.stderr.contains("ABCD-EFGH"), "{login:?}");
    company.approve(buyer);
    // Concurrent commands refresh the token only once.
    for ran in futures::future::join_all([(); 4].map(|()| with_config_home(&home, "job enqueue mail"))).await {
        ran.assert_success();
    }
    assert_eq!(company.calls("/token"), 2);
    let login_file = std::fs::metadata(format!("{home}/muster/logins/laptop")).unwrap();
    assert_eq!(login_file.permissions().mode() & 0o777, 0o600);

    // An outage of the provider does not end a login whose token has expired; `invalid_grant` does.
    let expired = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs() - 1;
    company.approve(json!({ "groups": ["buyers"], "shops": "shop", "exp": expired }));
    with_config_home(&home, "login --oidc").await.assert_success();
    company.set_down(true);
    assert_eq!(
        with_config_home(&home, "job enqueue mail")
            .await
            .assert_failure(&["503", "try again"])
            .code,
        Some(4)
    );
    company.set_down(false);
    with_config_home(&home, "job enqueue mail")
        .await
        .assert_failure(&["muster login --oidc"]);
    with_config_home(&home, "logout").await.assert_success();
    assert_eq!(company.calls("/revoke"), 1);
    assert!(!std::path::Path::new(&format!("{home}/muster/logins/laptop")).exists());
    with_config_home(&home, "job list")
        .await
        .assert_failure(&["KEY_REQUIRED"]);
    let again = with_config_home(&home, "logout").await.assert_success();
    assert!(again.stdout.contains("were not logged in"), "{again:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn application_role_requires_upgrade_and_can_enqueue_fetch_and_cancel() {
    let mut cluster = Cluster::prepare("");
    cluster.start_node_with(1, &["--level-max", "3"]);
    cluster.start_node(2);
    cluster.start_node(3);
    cluster.leader().await;
    let create = "key create --role application";
    cluster.muster(create).await.assert_failure(&["muster cluster upgrade"]);
    cluster.kill(1);
    cluster.start_node(1);
    // Without a level, the command also succeeds while the leader still remembers the level of the old process.
    let upgrade = format!("cluster upgrade --to {}", muster_core::LEVEL_MAX);
    let upgraded = async || (cluster.muster(&upgrade).await.code == Some(0)).then_some(());
    eventually("the cluster is upgraded", Duration::from_secs(40), upgraded).await;

    let key = cluster.muster(create).await.assert_success().stdout;
    let run = async |line: &str| with_key(&cluster, key.trim(), line).await;
    let id = run("job enqueue mail").await.assert_success().stdout;
    assert!(
        run("worker fetch mail")
            .await
            .assert_success()
            .stdout
            .contains(id.trim())
    );
    run(&format!("job cancel {}", id.trim())).await.assert_success();
    run("job list").await.assert_success();
    run("queue pause mail")
        .await
        .assert_failure(&["operate", "application"]);
}

/// Prepares a cluster with TLS whose nodes also have names like `node-1.example.com`.
async fn with_certificates() -> Cluster {
    let cluster = Cluster::prepare("[tls]");
    cluster.muster_in_dir(&["tls", "init"]).await.assert_success();
    for node in ["1", "2", "3"] {
        let hosts = format!("127.0.0.1,node-{node}.example.com");
        cluster
            .muster_in_dir(&["tls", "issue", node, "--host", &hosts])
            .await
            .assert_success();
    }
    cluster
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn expiring_certificate_is_renewed_with_all_host_names() {
    let mut cluster = with_certificates().await;
    let tls = cluster.path().join("tls");
    let read = |name: &str| muster_tls::Certificate::read(&tls.join(name)).unwrap().remove(0);
    let key = |name: &str| rcgen::KeyPair::from_pem(&std::fs::read_to_string(tls.join(name)).unwrap()).unwrap();
    let mut authority = rcgen::CertificateParams::default();
    authority
        .distinguished_name
        .push(rcgen::DnType::CommonName, read("ca.pem").subject);
    let names = read("node-3.pem").names;
    let mut aged = rcgen::CertificateParams::new([&names[..], &["127.0.0.1".to_owned()]].concat()).unwrap();
    aged.not_before = (SystemTime::now() - Duration::from_hours(300 * 24)).into();
    aged.not_after = (SystemTime::now() + Duration::from_hours(65 * 24)).into();
    let aged = aged
        .signed_by(&key("node-3.key"), &rcgen::Issuer::new(authority, key("ca.key")))
        .unwrap();
    cluster.start_all();
    let (address, ca) = (
        format!("https://{}", cluster.api(1)),
        tls.join("ca.pem").display().to_string(),
    );
    let is_up =
        async || (muster(&["job", "list", "-a", &address, "--ca", &ca], &[]).await.code == Some(0)).then_some(());
    eventually("the cluster has a leader", Duration::from_secs(40), is_up).await;

    cluster.kill(3);
    std::fs::write(tls.join("node-3.pem"), aged.pem()).unwrap();
    let before = read("node-3.pem");
    cluster.start_node(3);
    let renewed = async || Some(read("node-3.pem")).filter(|now| now.until > before.until);
    let renewed = eventually("the certificate is renewed", Duration::from_secs(40), renewed).await;
    assert_eq!((renewed.names, renewed.addresses), (names, before.addresses));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_object_store_client_uses_its_ca_bundle_and_needs_no_system_roots() {
    // A node stands in for an object store with a private authority: only the TLS handshake matters.
    let mut cluster = with_certificates().await;
    cluster.start_all();
    let (endpoint, ca) = (
        format!("https://{}", cluster.api(1)),
        cluster.path().join("tls/ca.pem").display().to_string(),
    );
    let list = async |bundle: &str| {
        let environment = [
            ("AWS_ENDPOINT", &*endpoint),
            ("AWS_ACCESS_KEY_ID", "id"),
            ("AWS_SECRET_ACCESS_KEY", "secret"),
            ("AWS_CA_BUNDLE", bundle),
            ("NO_PROXY", "127.0.0.1"),
            ("SSL_CERT_FILE", "/dev/null"),
            ("SSL_CERT_DIR", "/nonexistent"),
        ];
        muster(&["backup", "list", "--url", "s3://bucket", "--unsigned"], &environment).await
    };
    let is_reached = async || list(&ca).await.stderr.contains("status code").then_some(());
    eventually("the server responds", Duration::from_secs(40), is_reached).await;
    list("").await.assert_failure(&["untrusted authority"]);
    list("/nonexistent")
        .await
        .assert_failure(&["AWS_CA_BUNDLE", "cannot be read"]);
}
