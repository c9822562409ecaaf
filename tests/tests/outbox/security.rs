//! Tests the outbox relay with TLS, passwords, database privileges and API keys.

use muster_tests::{Cluster, eventually, muster};

use crate::harness::{Outbox, WAIT};

const PASSWORD: &str = "correct-horse";

/// The contents of `pg_hba.conf`: the database user `relay` needs TLS, a client certificate and a password.
const ACCESS: &str = "host all postgres 127.0.0.1/32 trust
hostssl all relay 127.0.0.1/32 scram-sha-256 clientcert=verify-ca";

async fn administrator_key(outbox: &Outbox) -> String {
    eventually("an administrator key", WAIT, || async {
        let arguments = ["admin", "init", "--config", outbox.cluster.config_file(1).to_str()?];
        let ran = outbox.cluster.muster_in_dir(&arguments).await;
        (ran.code == Some(0)).then_some(ran.stdout)
    })
    .await
}

#[tokio::test]
async fn the_relay_uses_tls_and_least_privilege_and_never_prints_secrets() {
    let cluster = Cluster::prepare("[tls]\n[identity]\nrequired = true\n");
    for line in [
        "tls init",
        "tls init --dir other",
        "tls issue 1 --host 127.0.0.1",
        "tls issue 2 --host 127.0.0.1",
        "tls issue 3 --host 127.0.0.1",
        "tls issue --client relay",
    ] {
        cluster
            .muster_in_dir(&line.split(' ').collect::<Vec<_>>())
            .await
            .assert_success();
    }
    let dir = cluster.path().to_owned();
    let path = |name: &str| dir.join(name).display().to_string();
    let read = |name: &str| std::fs::read_to_string(path(name)).unwrap();
    let files = [
        ("postgresql.auto.conf", "ssl = on\nssl_ca_file = 'ca.pem'"),
        ("pg_hba.conf", ACCESS),
        ("server.crt", &read("tls/node-1.pem")),
        ("server.key", &read("tls/node-1.key")),
        ("ca.pem", &read("tls/ca.pem")),
    ];
    let outbox = Outbox::start_with(cluster, &files).await;
    outbox
        .sql(&format!(
            "CREATE USER relay PASSWORD '{PASSWORD}';
            GRANT SELECT, UPDATE, DELETE ON muster_outbox TO relay;
            GRANT SELECT, INSERT, DELETE ON muster_outbox_claims TO relay;
            CREATE USER app;
            GRANT INSERT ON muster_outbox TO app;
            SET ROLE app;
            INSERT INTO muster_outbox (kind, tenant) VALUES ('mail', 'default'), ('mail', 'other');
            RESET ROLE"
        ))
        .await;
    let admin = administrator_key(&outbox).await;
    let (address, ca) = (format!("https://{}", outbox.cluster.api(1)), path("tls/ca.pem"));
    let environment = |key| [("MUSTER_ADDRESS", &*address), ("MUSTER_CA", &*ca), ("MUSTER_KEY", key)];
    let as_admin = async |line: &str| muster(&line.split(' ').collect::<Vec<_>>(), &environment(admin.trim())).await;
    as_admin("tenant create other").await.assert_success();
    let key = as_admin("key create --tenant default --role producer")
        .await
        .assert_success()
        .stdout;
    let url = |user: &str, ca: &str| {
        let (certificate, key) = (path("tls/client-relay.pem"), path("tls/client-relay.key"));
        let base = outbox.postgres.url(user);
        format!(
            "{base}?sslmode=verify-full&sslrootcert={}&sslcert={certificate}&sslkey={key}",
            path(ca)
        )
    };

    let user = format!("relay:{PASSWORD}");
    let plain_text = outbox.postgres.url(&user);
    let wrong_name = url(&user, "tls/ca.pem").replace("@127.0.0.1", "@db.invalid") + "&hostaddr=127.0.0.1";
    for (url, error) in [
        (
            url(&format!("{user}-wrong"), "tls/ca.pem"),
            "password authentication failed",
        ),
        (url(&user, "other/ca.pem"), "invalid peer certificate"),
        (wrong_name, "not valid for name"),
        (plain_text.clone(), "no encryption"),
    ] {
        let ran = muster(&["outbox", "list", "--database", &url], &[])
            .await
            .assert_failure(&[error]);
        assert!(!ran.stderr.contains(PASSWORD), "{ran:?}");
    }
    let help = muster(
        &["outbox", "relay", "--help"],
        &[("MUSTER_OUTBOX_DATABASE", &plain_text)],
    )
    .await;
    assert!(!help.assert_success().stdout.contains(PASSWORD));
    let mut misconfigured = outbox.relay_with(&plain_text, &environment(key.trim()));
    assert_eq!(misconfigured.exit_code().await, Some(1));
    let missing = as_admin(&format!(
        "outbox relay --table missing --database {}",
        outbox.postgres.url("postgres")
    ))
    .await;
    missing.assert_failure(&["missing", "muster outbox schema"]);

    // Rows wait, and are not set aside, while the relay's key is invalid. That relay does not block another one.
    let invalid = outbox.relay_with(&url(&user, "tls/ca.pem"), &environment("mst_invalid"));
    invalid.logged("API key").await;
    assert!(!invalid.is_active().await);
    let variables = [
        &environment(key.trim())[..],
        &[("PGPASSWORD", PASSWORD), ("RUST_LOG", "debug")],
    ]
    .concat();
    let relay = outbox.relay_with(&url("relay", "tls/ca.pem"), &variables);
    outbox.relayed("true").await;
    assert_eq!(
        as_admin("job list -o json")
            .await
            .assert_success()
            .stdout
            .matches("\"mail\"")
            .count(),
        1
    );
    // The cluster does not reveal the existence of a tenant in which the key has no role.
    let hidden = "muster_outbox WHERE tenant = 'other' AND error_reason = 'TENANT_NOT_FOUND'";
    assert_eq!(outbox.count(hidden).await, 1);
    assert!(!relay.log().contains(PASSWORD) && !relay.log().contains(key.trim()));
}

#[tokio::test]
async fn relay_without_the_producer_role_yields_to_its_standby() {
    let outbox = Outbox::start_with(Cluster::prepare("[identity]\nrequired = true\n"), &[]).await;
    let admin = administrator_key(&outbox).await;
    let (address, url) = (outbox.cluster.addresses().join(","), outbox.postgres.url("postgres"));
    let environment = |key| [("MUSTER_ADDRESS", &*address), ("MUSTER_KEY", key)];
    let create = ["key", "create", "--tenant", "default", "--role", "viewer"];
    let viewer = muster(&create, &environment(admin.trim()))
        .await
        .assert_success()
        .stdout;
    let denied = outbox.relay_with(&url, &environment(viewer.trim()));
    denied.logged("this relay is active").await;
    let standby = outbox.relay_with(&url, &environment(admin.trim()));
    standby.logged("standing by").await;
    outbox.sql("INSERT INTO muster_outbox (kind) VALUES ('mail')").await;
    outbox.emptied("muster_outbox").await;
}
