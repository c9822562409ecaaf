//! Tests host names, listen addresses and health probes. Names that change their IP address are tested with the
//! deployment files, in network namespaces (`scripts/test-packages`).

#![allow(clippy::unwrap_used, reason = "test helpers")]

use std::os::unix::net::UnixDatagram;
use std::time::Duration;

use muster_client::{Client, Enqueue, RawJob};
use muster_tests::{Cluster, eventually, free_ports};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const LONG: Duration = Duration::from_mins(1);

/// Returns the status code of a GET request to a loopback port.
async fn status(port: u16, host: &str, path: &str) -> Option<u16> {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).await.ok()?;
    let request = format!("GET {path} HTTP/1.1\r\nhost: {host}\r\nconnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await.ok()?;
    let mut start = [0; 12];
    stream.read_exact(&mut start).await.ok()?;
    std::str::from_utf8(&start[9..]).ok()?.parse().ok()
}

async fn wait_for_probe(cluster: &Cluster, node: u64, path: &str, expected: u16) {
    let port = cluster.ports(node).metrics;
    let matches = async || (status(port, "localhost", path).await == Some(expected)).then_some(());
    eventually(&format!("{path} of node {node} returns {expected}"), LONG, matches).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_starts_before_its_peers_and_is_ready_only_with_a_quorum() {
    let mut cluster = Cluster::prepare("");
    let path = cluster.path().join("notify");
    let systemd = UnixDatagram::bind(&path).unwrap();
    systemd.set_read_timeout(Some(LONG)).unwrap();
    cluster.set_environment(1, "NOTIFY_SOCKET", path.to_str().unwrap());
    cluster.start_node(1);
    let mut message = [0; 64];
    let length = systemd.recv(&mut message).unwrap();
    assert_eq!(message[..length].trim_ascii(), b"READY=1");
    wait_for_probe(&cluster, 1, "/live", 200).await;
    assert_eq!(status(cluster.ports(1).metrics, "localhost", "/ready").await, Some(503));

    cluster.start_node(2);
    cluster.start_node(3);
    wait_for_probe(&cluster, 1, "/ready", 200).await;
    cluster.kill(2);
    cluster.kill(3);
    wait_for_probe(&cluster, 1, "/ready", 503).await;
    wait_for_probe(&cluster, 1, "/live", 200).await;
    cluster.start_node(2);
    wait_for_probe(&cluster, 1, "/ready", 200).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_work_when_the_advertised_addresses_are_unreachable() {
    let mut cluster = Cluster::prepare("");
    let closed = free_ports(3);
    for own in cluster.ids() {
        let mut config = cluster
            .config_of(own)
            .replace("peer = \"127.0.0.1", "peer = \"localhost");
        for (id, port) in cluster.ids().into_iter().zip(&closed) {
            let bound = format!("\"{}\"", cluster.api(id));
            config = config.replace(&bound, &format!("\"localhost:{port}\"\napi_listen = {bound}"));
        }
        cluster.set_config(own, &config);
    }
    cluster.start_all();
    wait_for_probe(&cluster, 1, "/ready", 200).await;

    for discovery in [true, false] {
        let builder = Client::builder().addresses([cluster.address(1)]).discovery(discovery);
        let client = builder.connect().await.unwrap();
        let job = client
            .enqueue_raw(RawJob::new("mail", "{}"), Enqueue::new())
            .await
            .unwrap();
        assert_eq!(client.get(job.id).await.unwrap().kind, "mail");
        assert_eq!(client.addresses().len(), if discovery { 4 } else { 1 });
    }
    let status = cluster.muster("cluster status --no-discovery").await.assert_success();
    assert!(
        status.stdout.contains(&format!("localhost:{}", closed[2])),
        "{}",
        status.stdout
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn address_errors_name_the_setting_and_the_fix() {
    let cluster = Cluster::prepare("[tls]\n");
    cluster.muster_in_dir(&["tls", "init"]).await.assert_success();
    cluster
        .muster_in_dir(&["tls", "issue", "1", "--host", "127.0.0.1"])
        .await
        .assert_success();
    let check = async |config: String| {
        std::fs::write(cluster.path().join("check.toml"), config).unwrap();
        cluster
            .muster_in_dir(&["server", "--config", "check.toml", "--node", "1", "--check"])
            .await
    };
    let config = cluster.config_of(1);
    check(config.clone()).await.assert_success();

    let named = config.replace("api = \"127.0.0.1", "api = \"localhost");
    check(named)
        .await
        .assert_failure(&["api of node 1", "muster tls issue 1 --host localhost"]);
    let mistyped = config.replace(&cluster.peer(2), "node 2:7101");
    check(mistyped)
        .await
        .assert_failure(&["peer", "node 2:7101", "a host and port"]);

    let _taken = std::net::TcpListener::bind(cluster.peer(1)).unwrap();
    let start = ["server", "--config", "cluster-1.toml", "--node", "1"];
    cluster
        .muster_in_dir(&start)
        .await
        .assert_failure(&["in use", "change peer"]);
}
