//! Tests the test server's process lifetime, its isolation and its handling of invalid input.

use std::path::Path;
use std::process::Stdio;

use muster_client::testing::Wait;
use muster_tests::{Cluster, eventually, muster};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::process::{Child, ChildStdout, Command};

use super::*;

/// Starts `muster test-server` through a shell script in which `$0` is the `muster` binary. Returns the shell, its
/// output, and the JSON line that the server prints when it is ready.
async fn spawn(script: &str, temporary: &Path) -> (Child, BufReader<ChildStdout>, Value) {
    let mut shell = Command::new("sh");
    shell.args(["-c", script]).arg(binary()).env("TMPDIR", temporary);
    let mut shell = shell.stdout(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
    let (mut output, mut line) = (BufReader::new(shell.stdout.take().unwrap()), String::new());
    tokio::time::timeout(MINUTE, output.read_line(&mut line))
        .await
        .unwrap()
        .unwrap();
    let ready: Value = serde_json::from_str(&line).unwrap();
    assert!(Path::new(ready["data"].as_str().unwrap()).join("node-1").is_dir());
    (shell, output, ready)
}

/// Waits until the server exits and closes its output, and checks that it printed nothing more and left no files
/// behind.
async fn assert_exits(mut output: BufReader<ChildStdout>, temporary: &Path) {
    let mut rest = String::new();
    tokio::time::timeout(MINUTE, output.read_to_string(&mut rest))
        .await
        .unwrap()
        .unwrap();
    assert_eq!(rest, "");
    assert_eq!(std::fs::read_dir(temporary).unwrap().count(), 0);
}

/// Sends an HTTP request with `curl`, and returns the status code and the body of the response.
async fn request(method: &str, url: &str, media_type: &str, body: &str) -> (u16, String) {
    let mut curl = Command::new("curl");
    curl.args([
        "-sS",
        "-m",
        "60",
        "--noproxy",
        "*",
        "-w",
        "%{http_code}",
        "-X",
        method,
        "-d",
        body,
        url,
    ]);
    let output = curl
        .args(["-H", &format!("content-type: {media_type}")])
        .output()
        .await
        .unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    let (body, status) = text.split_at(text.len() - 3);
    (status.parse().unwrap(), body.to_owned())
}

#[tokio::test]
async fn the_server_exits_and_removes_its_data_when_its_parent_is_killed() {
    let temporary = tempfile::tempdir().unwrap();
    let (mut parent, output, ready) = spawn(r#""$0" test-server & wait"#, temporary.path()).await;
    assert_ne!(ready["pid"], parent.id().unwrap());
    parent.kill().await.unwrap();
    assert_exits(output, temporary.path()).await;
}

#[tokio::test]
async fn the_server_exits_and_removes_its_data_on_sigterm() {
    let temporary = tempfile::tempdir().unwrap();
    let (mut server, output, ready) = spawn(r#"exec "$0" test-server"#, temporary.path()).await;
    assert_eq!(ready["pid"], server.id().unwrap());
    Command::new("kill")
        .arg(ready["pid"].to_string())
        .status()
        .await
        .unwrap();
    assert_exits(output, temporary.path()).await;
    assert_eq!(server.wait().await.unwrap().code(), Some(0));
}

#[tokio::test]
async fn servers_share_neither_jobs_nor_time_and_stop_when_dropped() {
    let (first, second) = tokio::join!(start(), start());
    first.client().enqueue(Task(0)).await.unwrap();
    let status = first.advance_with(DAY, Wait::new().workers(0)).await.unwrap();
    assert_eq!((status.now, status.available), (start_time() + DAY, 1));
    let status = second.drain().await.unwrap();
    assert_eq!((status.now, status.available), (start_time(), 0));

    let address = first.control_url().trim_start_matches("http://").to_owned();
    drop(first);
    let is_closed = || async { tokio::net::TcpStream::connect(&address).await.err() };
    eventually("the control port closes", MINUTE, is_closed).await;
}

#[tokio::test]
async fn an_invalid_request_is_rejected_and_changes_nothing() {
    let server = start().await;
    let url = |path: &str| format!("{}{path}", server.control_url());
    let too_large = format!(r#"{{"by": "1s"{}}}"#, " ".repeat(20_000));
    for (path, body, expected) in [
        ("/advance", "{}", "exactly one of by and to"),
        (
            "/advance",
            r#"{"by": "1s", "to": "2131-01-01T00:00:00Z"}"#,
            "exactly one of by and to",
        ),
        ("/advance", r#"{"by": "-1s"}"#, r#"by: "-1s" is not a duration"#),
        ("/advance", r#"{"by": 5}"#, "by: invalid type"),
        ("/advance", r#"{"by": "3651d"}"#, r#"by is "3651d"; the limit is 3650d"#),
        (
            "/advance",
            r#"{"to": "2129-01-01T00:00:00Z"}"#,
            "expected 2130-01-01T00:00:00Z",
        ),
        (
            "/advance",
            r#"{"to": "9999-01-01T00:00:00Z"}"#,
            "between the years 2000 and 2200",
        ),
        ("/advance", r#"{"by": "1s", "workers": -1}"#, "workers: invalid value"),
        (
            "/advance",
            r#"{"by": "1s", "timeout": "2h"}"#,
            r#"timeout is "2h"; the limit is 1h"#,
        ),
        ("/advance", r#"{"by": "1s", "speed": 2}"#, "unknown field `speed`"),
        ("/advance", "[]", "not a JSON object"),
        ("/advance", &too_large, "exceeds 16384 bytes"),
        ("/drain", r#"{"by": "1s"}"#, "does not move the clock"),
        ("/faults", r#"{"type": "fire"}"#, "type: unknown variant `fire`"),
        ("/faults", r#"{"type": "worker_crash"}"#, "step is required"),
        (
            "/faults",
            r#"{"type": "lost_completion", "step": "a"}"#,
            "only for the type worker_crash",
        ),
        (
            "/faults",
            r#"{"type": "lost_completion", "times": 0}"#,
            "times is 0; expected 1 to 1000",
        ),
        (
            "/faults",
            r#"{"type": "lost_completion", "kind": ""}"#,
            "kind is 0 bytes long",
        ),
        ("/leader-change", r#"{"graceful": "yes"}"#, "graceful: invalid type"),
    ] {
        let (status, response) = request("POST", &url(path), "application/json", body).await;
        let error = &serde_json::from_str::<Value>(&response).unwrap()["error"];
        assert_eq!(
            (status, error["code"].as_str()),
            (400, Some("invalid_argument")),
            "{response}"
        );
        assert!(error["message"].as_str().unwrap().contains(expected), "{response}");
    }
    let valid = r#"{"by": "1s"}"#;
    assert_eq!(request("POST", &url("/advance"), "text/plain", valid).await.0, 400);
    assert_eq!(request("GET", &url("/advance"), "application/json", valid).await.0, 405);
    assert_eq!(request("POST", &url("/rewind"), "application/json", valid).await.0, 404);
    let status = server.status().await.unwrap();
    assert_eq!((status.now, status.faults.len()), (start_time(), 0));
}

#[tokio::test]
async fn a_failure_to_start_is_explained() {
    let missing = builder()
        .binary("/nonexistent/muster")
        .start()
        .await
        .unwrap_err()
        .to_string();
    assert!(
        missing.contains("/nonexistent/muster") && missing.contains("MUSTER_BIN"),
        "{missing}"
    );
    muster(&["test-server", "--start-time", "yesterday"], &[])
        .await
        .assert_failure(&["--start-time", "\"yesterday\" is not a time"]);
    muster(&["test-server"], &[("TMPDIR", "/nonexistent")])
        .await
        .assert_failure(&["/nonexistent", "TMPDIR"]);
}

#[tokio::test]
async fn a_production_node_rejects_all_test_controls() {
    let cluster = Cluster::start().await;
    let leader = cluster.leader().await;
    for (method, path, body) in [
        ("GET", "/status", ""),
        ("POST", "/drain", "{}"),
        ("POST", "/advance", r#"{"by": "30d"}"#),
        ("POST", "/faults", r#"{"type": "lost_completion"}"#),
        ("DELETE", "/faults", ""),
        ("POST", "/leader-change", "{}"),
    ] {
        let url = format!("{}{path}", cluster.address(leader));
        let (status, response) = request(method, &url, "application/json", body).await;
        assert_eq!(status, 404, "{method} {path}: {response}");
    }
    let job = cluster.client().await.enqueue(Task(0)).await.unwrap();
    assert!(job.get().await.unwrap().enqueued_at.unwrap() < SystemTime::now() + HOUR);

    let exit = cluster
        .run_to_exit(&format!("test_hooks = true\n{}", cluster.config()), leader)
        .await;
    assert!(exit.stderr.contains("unknown field `test_hooks`"), "{}", exit.stderr);
    muster(&["server", "--node", "1", "--start-time", "2030-01-01T00:00:00Z"], &[])
        .await
        .assert_failure(&["--start-time"]);
}
