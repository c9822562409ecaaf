//! Tests the outbox relay and the other outbox commands behind PgBouncer.

use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::process::{Child, Command, Stdio};

use muster_outbox::{Connection, Database};
use muster_tests::{eventually, free_ports, muster};
use tempfile::TempDir;

use crate::harness::{Outbox, WAIT, all_jobs, assert_ordered, signal};

/// A PgBouncer process. Dropping it sends SIGKILL.
struct Pooler {
    process: Child,
    url: String,
    dir: TempDir,
}

impl Pooler {
    async fn start(outbox: &Outbox, settings: &str) -> Self {
        let (dir, port) = (tempfile::tempdir().unwrap(), free_ports(1)[0]);
        std::fs::set_permissions(&dir, PermissionsExt::from_mode(0o755)).unwrap();
        let config = format!(
            "[databases]\npostgres = host=127.0.0.1 port={0} user=postgres\n\
            dropped = host=127.0.0.1 port={0} user=postgres\n\
            [pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {port}\nunix_socket_dir =\nauth_type = any\n{settings}\n",
            outbox.postgres.port()
        );
        let file = dir.path().join("pgbouncer.ini");
        let users = dir.path().join("users.txt");
        std::fs::write(&users, "\"postgres\" \"secret\"\n").unwrap();
        let config = format!("{config}auth_file = {}\n", users.display());
        std::fs::write(&file, config).unwrap();
        let mut command = Command::new("pgbouncer");
        // Debian installs PgBouncer outside the PATH of ordinary users. PgBouncer does not run as root.
        command.env("PATH", std::env::var("PATH").unwrap() + ":/usr/sbin");
        if file.metadata().unwrap().uid() == 0 {
            command.args(["--user", "nobody"]);
        }
        let process = command.arg("--quiet").arg(file).stdin(Stdio::null()).spawn();
        let pooler = Self {
            process: process.expect("pgbouncer is installed"),
            url: format!("postgres://postgres:secret@127.0.0.1:{port}/postgres"),
            dir,
        };
        eventually("PgBouncer starts", WAIT, || pooler.connect()).await;
        pooler
    }

    /// Reloads PgBouncer from session mode into transaction mode, and waits until two clients share a session.
    async fn reload_in_transaction_mode(&self) {
        let file = self.dir.path().join("pgbouncer.ini");
        let config = std::fs::read_to_string(&file).unwrap();
        std::fs::write(file, config.replace("pool_mode = session", "pool_mode = transaction")).unwrap();
        assert!(signal("HUP", self.process.id()));
        eventually("PgBouncer shares sessions", WAIT, || async {
            let (first, second) = (self.connect().await?, self.connect().await?);
            (backend(&first).await == backend(&second).await).then_some(())
        })
        .await;
    }

    async fn connect(&self) -> Option<Connection> {
        let url = format!("{}?application_name=shop", self.url);
        Database::parse(&url).unwrap().connect().await.ok()
    }

    /// Occupies `count` of PgBouncer's PostgreSQL sessions at once, and returns each session's process id, settings,
    /// prepared statements and notification channels.
    async fn sessions(&self, count: usize) -> Vec<String> {
        let state = "SELECT pg_backend_pid(), ARRAY(SELECT name || setting FROM pg_settings ORDER BY name)::text,
            ARRAY(SELECT name FROM pg_prepared_statements)::text, ARRAY(SELECT pg_listening_channels())::text";
        let (mut connections, mut states) = (Vec::new(), Vec::new());
        for _ in 0..count {
            let connection = self.connect().await.unwrap();
            if count > 1 {
                connection.client.batch_execute("BEGIN").await.unwrap();
            }
            let row = connection.client.query_typed_one(state, &[]).await.unwrap();
            let texts = [1, 2, 3].map(|column| row.get::<_, &str>(column));
            states.push(format!("{} {texts:?}", row.get::<_, i32>(0)));
            connections.push(connection);
        }
        for connection in connections {
            connection.client.batch_execute("COMMIT").await.unwrap();
        }
        states.sort();
        states
    }
}

/// Returns the id of the PostgreSQL process that runs the connection's next query.
async fn backend(connection: &Connection) -> i32 {
    let row = connection.client.query_typed_one("SELECT pg_backend_pid()", &[]).await;
    row.unwrap().get(0)
}

impl Drop for Pooler {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

#[tokio::test]
async fn a_pooler_that_shares_sessions_is_rejected_before_any_session_changes() {
    let outbox = Outbox::start().await;
    outbox.insert_ordered("default", 1, 1, 1).await;
    let serializable = "ALTER DATABASE postgres SET default_transaction_isolation = serializable";
    outbox.sql(serializable).await;
    for (mode, size, round_robin) in [
        ("transaction", 1, 0),
        ("transaction", 3, 0),
        ("transaction", 2, 1),
        ("transaction", 3, 1),
        ("statement", 1, 0),
    ] {
        let settings = format!("pool_mode = {mode}\ndefault_pool_size = {size}\nserver_round_robin = {round_robin}");
        let pooler = Pooler::start(&outbox, &settings).await;
        let before = pooler.sessions(size).await;
        let mut relay = outbox.relay_to(&pooler.url, &[]);
        assert_eq!(relay.exit_code().await, Some(1), "{settings}");
        assert!(relay.log().contains("pool_mode = session"));
        // The other commands do not need a dedicated session.
        for line in ["outbox list", "outbox retry --all", "outbox discard --all"] {
            let words: Vec<_> = line.split(' ').collect();
            muster(&words, &[("MUSTER_OUTBOX_DATABASE", &pooler.url)])
                .await
                .assert_success();
        }
        assert_eq!(pooler.sessions(size).await, before, "{settings}");
        assert_eq!(outbox.count("pg_locks WHERE locktype = 'advisory'").await, 0);
    }
    assert_eq!(outbox.count("muster_outbox").await, 1);
}

#[tokio::test]
async fn the_relay_works_in_session_mode_and_with_a_single_connection() {
    let outbox = Outbox::start().await;
    outbox
        .sql("CREATE USER single CONNECTION LIMIT 1 IN ROLE postgres")
        .await;
    let large = Pooler::start(&outbox, "pool_mode = session").await;
    let small = Pooler::start(&outbox, "pool_mode = session\ndefault_pool_size = 1").await;
    for (number, url) in (1..).zip([&large.url, &small.url, &outbox.postgres.url("single")]) {
        outbox.insert_ordered("default", number, number, 1).await;
        let _relay = outbox.relay_to(url, &[]);
        outbox.relayed("true").await;
    }
    assert_eq!(
        assert_ordered(&all_jobs(&outbox.cluster.client().await).await),
        [1, 2, 3]
    );
}

#[tokio::test]
async fn the_relay_exits_if_the_pooler_rejects_its_login() {
    let outbox = Outbox::start().await;
    let pooler = Pooler::start(&outbox, "auth_type = scram-sha-256").await;
    let server = pooler.url.strip_suffix("/postgres").unwrap();
    for (url, error) in [
        (pooler.url.replace(":secret", ":wrong"), "authentication failed"),
        (pooler.url.replace("//postgres", "//unknown"), "authentication failed"),
        (format!("{server}/unknown"), "no such database"),
        (format!("{server}/dropped"), "does not exist"),
    ] {
        let mut relay = outbox.relay_to(&url, &[]);
        assert_eq!(relay.exit_code().await, Some(1), "{url}");
        assert!(relay.log().contains(error), "{url}");
    }
}

#[tokio::test]
async fn a_reload_into_transaction_mode_stops_the_relay_and_changes_no_transaction() {
    let outbox = Outbox::start().await;
    let pooler = Pooler::start(&outbox, "pool_mode = session\ndefault_pool_size = 3").await;
    outbox.insert_ordered("default", 1, 1, 1).await;
    let mut relay = outbox.relay_to(&pooler.url, &[]);
    outbox.relayed("true").await;
    let lock = "SELECT pid FROM pg_locks WHERE locktype = 'advisory'";
    let relay_backend: i32 = outbox.database.client.query_one(lock, &[]).await.unwrap().get(0);
    pooler.reload_in_transaction_mode().await;

    // The application occupies the relay's session, so the relay's next statement runs in another one.
    let mut others: Vec<Connection> = Vec::new();
    let application = loop {
        let connection = pooler.connect().await.unwrap();
        connection.client.batch_execute("BEGIN").await.unwrap();
        if backend(&connection).await == relay_backend {
            break connection;
        }
        others.push(connection);
    };
    for connection in others {
        connection.client.batch_execute("COMMIT").await.unwrap();
    }
    let leaked = "SELECT ARRAY(SELECT name FROM pg_settings WHERE source = 'session'
        AND name NOT IN ('application_name', 'client_encoding') AND name NOT LIKE 'transaction%'
        UNION SELECT name FROM pg_prepared_statements ORDER BY name)";
    let leaked: Vec<String> = application.client.query_typed_one(leaked, &[]).await.unwrap().get(0);
    assert_eq!(leaked, ["idle_session_timeout", "tcp_user_timeout"]);
    assert_eq!(relay.exit_code().await, Some(1));
    assert!(relay.log().contains("RECONNECT") && relay.log().contains("pool_mode = session"));
}
