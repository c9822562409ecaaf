//! Tests the metrics port with TLS. Like Kubernetes probes and Prometheus, curl prefers HTTP/2 if the handshake offers it.

use muster_tests::{Cluster, eventually};
use tokio::process::Command;

use super::LONG;

/// Starts a single node of a cluster, which is enough to serve the metrics port.
async fn start(tls: &str) -> Cluster {
    let mut cluster = Cluster::prepare(&format!("[tls]\nmetrics = true\n{tls}"));
    for line in [
        "tls init",
        "tls issue 1 --host 127.0.0.1",
        "tls issue --client prometheus",
    ] {
        cluster
            .muster_in_dir(&line.split(' ').collect::<Vec<_>>())
            .await
            .assert_success();
    }
    cluster.start_node(1);
    eventually("the port responds to a probe", LONG, || async {
        (status(&cluster, "/live", &[]).await == "200").then_some(())
    })
    .await;
    cluster
}

/// Requests `path` from node 1's metrics port over TLS, and returns the HTTP status, or `000` if there was no response.
async fn status(cluster: &Cluster, path: &str, arguments: &[&str]) -> String {
    let url = format!("https://127.0.0.1:{}{path}", cluster.ports(1).metrics);
    let mut curl = Command::new("curl");
    curl.current_dir(cluster.path().join("tls"))
        .args([
            "--silent",
            "--http2",
            "--noproxy",
            "*",
            "--max-time",
            "30",
            "--cacert",
            "ca.pem",
        ])
        .args(["--output", "/dev/null", "--write-out", "%{http_code}", &url])
        .args(arguments);
    String::from_utf8(curl.output().await.unwrap().stdout).unwrap()
}

#[tokio::test]
async fn clients_that_prefer_http2_can_probe_and_scrape() {
    let cluster = start("").await;
    assert_eq!(status(&cluster, "/metrics", &[]).await, "200");
}

#[tokio::test]
async fn scrapes_need_a_client_certificate_but_probes_do_not() {
    let cluster = start("client_certificates = true").await;
    assert_eq!(status(&cluster, "/ready", &[]).await, "503");
    assert_eq!(status(&cluster, "/metrics", &[]).await, "403");
    let trusted = ["--cert", "client-prometheus.pem", "--key", "client-prometheus.key"];
    assert_eq!(status(&cluster, "/metrics", &trusted).await, "200");

    let other = Cluster::prepare("");
    other.muster_in_dir(&["tls", "init"]).await.assert_success();
    other
        .muster_in_dir(&["tls", "issue", "--client", "prometheus"])
        .await
        .assert_success();
    let file = |name: &str| other.path().join("tls").join(name).display().to_string();
    let untrusted = ["--cert", &file(trusted[1]), "--key", &file(trusted[3])];
    assert_eq!(status(&cluster, "/metrics", &untrusted).await, "000");
}
