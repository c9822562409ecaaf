//! Tests the parsing and validation of the configuration.

use super::*;

const GOOD: &str = r#"
    cluster = "demo"
    [[node]]
    id = 1
    api = "127.0.0.1:7001"
    peer = "127.0.0.1:7101"
    metrics = "127.0.0.1:7201"
    data = "data/node-1"
    [[node]]
    id = 2
    api = "127.0.0.1:7002"
    peer = "127.0.0.1:7102"
    data = "data/node-2"
"#;

fn load(text: &str) -> Result<ServerConfig, String> {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("cluster.toml");
    std::fs::write(&file, text).unwrap();
    ServerConfig::load(&file).map_err(|error| error.to_string())
}

#[test]
fn defaults_apply_and_data_is_relative_to_file() {
    let config = load(GOOD).unwrap();
    assert_eq!(config.raft.heartbeat, Duration::from_millis(100));
    assert_eq!(config.store.log_tail, 16 << 20);
    assert!(config.nodes[0].data.is_absolute());
    assert!(config.nodes[0].data.ends_with("data/node-1"));
    assert_eq!(config.nodes[1].metrics, None);
    assert!(config.raft_options(1).dial.is_empty());
}

#[test]
fn memory_limits_derive_from_one_setting() {
    let config = load(&format!("{GOOD}\n[raft]\nmemory_limit = \"512MiB\"")).unwrap();
    let memory = config.memory();
    let raft = config.raft_options(1);
    assert_eq!(
        (raft.jobs_memory, raft.waiting_bytes_max as u64),
        (memory.jobs, memory.waiting)
    );
    assert_eq!(config.api_options().job_bytes_max as u64, memory.arriving);
    assert!(memory.jobs > 85 << 20 && memory.jobs < 95 << 20, "{memory:?}");
}

#[test]
fn dial_table_overrides_peer_addresses() {
    let config = load(&format!(
        "{GOOD}\n[dial]\n2 = \"127.0.0.1:9102\"\n7 = \"127.0.0.1:9107\""
    ))
    .unwrap();
    let dial = config.raft_options(1).dial;
    assert_eq!(dial.get(&2).map(String::as_str), Some("127.0.0.1:9102"));
    assert_eq!(dial.len(), 2, "also of nodes that join later");
}

#[test]
fn nodes_on_different_machines_may_use_same_directory() {
    let together = format!(
        "{}\n[tls]",
        GOOD.replace("node-2", "node-1").replace("127.0.0.", "10.0.0.")
    );
    assert!(load(&together).unwrap_err().contains("already used as data of node 1"));
    assert_eq!(load(&together.replace("10.0.0.1:7102", "10.0.0.2:7102")).err(), None);
}

#[test]
fn tls_permits_remote_addresses_and_requires_certificate() {
    let config = load(&format!("{}\n[tls]", GOOD.replace("127.0.0.", "10.0.0."))).unwrap();
    let error = config.read_certificates(&config.nodes[1]).unwrap_err();
    let message = error.to_string();
    assert!(
        message.contains("tls/node-2.pem: is missing") && message.contains("--host 10.0.0.1"),
        "{message}"
    );
    assert_eq!(error.exit_code(), 2);
    assert!(
        load(GOOD)
            .unwrap()
            .read_certificates(&config.nodes[1])
            .unwrap()
            .is_none()
    );
}

#[test]
fn file_may_be_utf_16_but_not_latin_1() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("cluster.toml");
    let units = GOOD.encode_utf16().flat_map(u16::to_le_bytes);
    std::fs::write(&file, [0xff, 0xfe].into_iter().chain(units).collect::<Vec<_>>()).unwrap();
    assert_eq!(ServerConfig::load(&file).unwrap().cluster, "demo");
    std::fs::write(&file, b"# Z\xfcrich\ncluster = \"demo\"\n").unwrap();
    let error = ServerConfig::load(&file).unwrap_err().to_string();
    assert!(
        error.contains("line 1") && error.contains("save the file as UTF-8"),
        "{error}"
    );
}

#[test]
fn exposed_api_requires_keys() {
    assert!(!load(GOOD).unwrap().api_options().key_required);
    let on = load(&format!("{GOOD}\n[identity]\nrequired = true")).unwrap();
    assert!(on.api_options().key_required);
    let mut open: ServerConfig = toml::from_str(GOOD).unwrap();
    open.nodes[1].api = "0.0.0.0:7002".parse().unwrap();
    assert!(open.api_options().key_required);
    open.identity.required = Some(false);
    let error = open.validate().unwrap_err();
    assert!(
        error.contains("node 2") && error.contains("muster admin init"),
        "{error}"
    );
}

#[test]
fn exposed_sqs_listener_requires_tls_keys_and_a_secret() {
    let with = |address: &str, tables: &str| load(&format!("{GOOD}sqs = \"{address}\"\n{tables}"));
    assert!(!with("127.0.0.1:7302", "").unwrap().api_options().key_required);
    assert!(with("127.0.0.1:7001", "").unwrap_err().contains("already used as api"));
    assert!(with("0.0.0.0:7302", "").unwrap_err().contains("no [tls] table"));
    assert!(with("0.0.0.0:7302", "[tls]").unwrap_err().contains("secret_file"));
    let config = with("0.0.0.0:7302", "[tls]\n[sqs]\nsecret_file = \"absent\"").unwrap();
    assert!(config.api_options().key_required);
    assert!(config.check_files().unwrap_err().contains("[sqs] secret_file /"));
    assert_eq!(config.files().clients, load(GOOD).unwrap().files().clients / 2);
}

#[test]
fn file_paths_are_relative_to_configuration() {
    let worker = "[[server.http_worker]]\nname = \"a\"\nkinds = [\"a\"]\nurl = \"https://a.example/\"\nsecret = \"s\"";
    let config = load(&format!("{GOOD}\n{worker}\nca = \"ca.pem\"")).unwrap();
    let ca = config.server.http_workers[0].ca.clone().unwrap();
    assert!(ca.is_absolute() && ca.ends_with("ca.pem"), "{}", ca.display());
    let error = config.check_files().unwrap_err();
    assert!(
        error.contains("http_worker.ca") && error.contains("cannot be read"),
        "{error}"
    );
}

#[test]
fn errors_name_invalid_setting() {
    let check = |from: &str, to: &str, expected: &str| {
        let error = load(&GOOD.replacen(from, to, 1)).unwrap_err();
        assert!(error.contains(expected), "{to:?}: {error}");
        assert!(error.contains("cluster.toml"), "{error}");
    };
    check(
        "cluster = \"demo\"",
        "cluster = \"demo\"\ncolour = 1",
        "unknown field `colour`",
    );
    check("id = 1", "id = 1\ncolour = 1", "unknown field `colour`");
    check("id = 1", "id = 0", "id of a [[node]] is 0");
    check("id = 2", "id = 1", "already used as id of node 1");
    check("127.0.0.1:7002", "127.0.0.1:7101", "already used as peer of node 1");
    check("data/node-2", "data/node-1", "already used as data of node 1");
    check("127.0.0.1:7001", "127.0.0.1", "is not a valid address");
    check("127.0.0.1:7001", "127.0.0.1:0", "expected a port");
    check("127.0.0.1:7001", "0.0.0.0:7001", "expected an address at which");
    check("127.0.0.1:7001", "10.0.0.1:7001", "muster tls issue 1 --host 10.0.0.1");
    check("127.0.0.1:7102", "10.0.0.2:7102", "peer of node 2 is 10.0.0.2:7102");
    check("\"demo\"", "\"\"", "expected a name");
    let check = |table: &str, expected: &str| {
        let error = load(&format!("{GOOD}\n{table}")).unwrap_err();
        assert!(error.contains(expected), "{table:?}: {error}");
    };
    check("[raft]\nheartbeat = \"0ms\"", "heartbeat is 0ns; expected at least 1ms");
    check(
        "[raft]\nheartbeat = \"400ms\"",
        "election_min is 500ms; expected at least three times the heartbeat of 400ms",
    );
    check("[raft]\nheartbeat = 100", "expected a quoted duration such as 500ms");
    check("[raft]\nheartbeat = \"100\"", "\"100\" is not a duration such as 500ms");
    check("[store]\ncache = 64", "expected a quoted size such as 512KiB");
    check(
        "[store]\nflush_interval = \"0s\"",
        "flush_interval is 0s; expected more than 0s",
    );
    check(
        "[server]\npropose_timeout = \"0s\"",
        "propose_timeout is 0s: must be greater than 0s",
    );
    check("[server.restart]\nwindow = \"0s\"", "restart.window is 0s");
    check("[server.checkpoint]\npause_min = \"0s\"", "checkpoint.pause_min is 0s");
    check(
        "[server.checkpoint]\nlock_target = \"0s\"",
        "checkpoint.lock_target is 0s",
    );
    check(
        "[raft]\nstate_hash_every = 0",
        "state_hash_every is 0; expected at least 1",
    );
    check("[store]\ncache = \"64\"", "is not a size");
    check("[store]\ndisk_reserve = \"much\"", "is not a size");
    check(
        "[raft]\nmemory_limit = \"1MiB\"",
        "memory_limit is 1048576 bytes; expected 0 or at least",
    );
    check(
        "[raft]\nmemory_limit = \"1GiB\"\n[store]\nresident = \"200MiB\"",
        "resident is 209715200 bytes; expected at most 110729620",
    );
    check("[raft]\nlag_max = \"1ms\"", "lag_max is 1ms; expected at least 100ms");
    check("[raft]\nflood_jobs = 0", "flood_jobs is 0; expected at least 1");
    check("[server]\nsessions_max = 0", "sessions_max");
    check("[server]\nbeat = 0", "unknown field `beat`");
    check("[backup]\nurl = \"/backups\"", "keygen");
    check("[backup]\nurl = \"/backups\"\nunsigned = true\nkeep = 0", "keep is 0");
    check("[backup]\narchive_bytes = \"4\"", "is not a size");
    check(
        "[backup]\nurl = \"/backups\"\nunsigned = true\narchive_hold_bytes = \"1MiB\"",
        "log_hold_bytes is 1048576 bytes; expected 0 or at least log_keep_bytes",
    );
    check("[payloads]\nurl = \"ftp://a/b\"", "[payloads] url is \"ftp://a/b\"");
    check("[identity]\nrequire = true", "unknown field `require`");
    check("[dial]\n2 = \"10.0.0.2:7102\"", "[dial] 2 is 10.0.0.2:7102");
    check("[tls]\napi_key = \"a.key\"", "requires api_certificate");
    check("[tls]\nkeys = 1", "unknown field `keys`");
    check("[dial]\ntwo = \"127.0.0.1:7102\"", "two");
}

#[test]
fn errors_in_webhooks_and_tracing_name_the_key_and_hide_secrets() {
    let slack = "[[server.webhook]]\nname = \"ops\"\nformat = \"slack\"\nurl = \"https://chat.example/TOKEN\"\n";
    let tracing = "[tracing]\nendpoint = \"http://localhost:4318\"\nheaders = { key = \"TOKEN\" }\n";
    for (tables, expected) in [
        (
            slack.replace("slack", "json"),
            "webhook.secret is missing in webhook \"ops\"",
        ),
        (slack.replace("slack", "xml"), "expected `json` or `slack`"),
        (slack.replace("ops", "o p"), "webhook.name is \"o p\""),
        (
            slack.replace("https", "ftp"),
            "webhook.url is invalid in webhook \"ops\"",
        ),
        (slack.replace("chat.example", "127.0.0.1"), "private address"),
        (slack.replace("url", "uri"), "line 18: unknown field `uri`"),
        (format!("{slack}tenants = [\"*\"]"), "webhook.tenants is \"*\""),
        (slack.repeat(2), "must be unique"),
        (
            tracing.replace("http://", ""),
            "[tracing] endpoint must be an http or https URL",
        ),
        (tracing.replace("TOKEN", "TOKEN\\n"), "the entry \"key\" in headers"),
        (format!("{tracing}timeout = \"0s\""), "[tracing] timeout is 0s"),
    ] {
        let error = load(&format!("{GOOD}\n{tables}")).unwrap_err();
        assert!(
            error.contains(expected) && !error.contains("TOKEN"),
            "{tables}: {error}"
        );
    }
    let config = load(&format!("{GOOD}\n{slack}{tracing}")).unwrap();
    assert!(!format!("{config:?}").contains("TOKEN"));
}

#[test]
fn errors_name_missing_file_and_missing_node() {
    let error = ServerConfig::load(Path::new("no/such/cluster.toml")).unwrap_err();
    assert!(
        error.to_string().contains("no/such/cluster.toml: cannot be read"),
        "{error}"
    );
    assert_eq!(error.exit_code(), 2);
    let error = load(GOOD).unwrap().node(7).unwrap_err();
    assert!(error.contains("id = 7") && error.contains("1, 2"), "{error}");
}
