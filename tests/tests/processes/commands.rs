//! Tests the output and exit codes of `muster` commands.

#![allow(clippy::unwrap_used, reason = "test helpers")]

mod output;
mod steps;

use std::process::{Command, Stdio};
use std::time::Duration;

use muster_client::{JobId, MemberInfo};
use muster_tests::{Cluster, binary, eventually, muster};

const LONG: Duration = Duration::from_secs(40);

/// Returns the exit code of a command that writes to a closed pipe, as in `muster … 2>&1 | head -0`.
fn without_reader(line: &str) -> Option<i32> {
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let mut command = Command::new(binary());
    command.args(line.split(' ')).stdin(Stdio::null());
    command.stdout(writer.try_clone().unwrap()).stderr(writer);
    command.status().unwrap().code()
}

#[test]
fn closed_pipe_does_not_change_exit_code() {
    let empty = tempfile::tempdir().unwrap();
    let empty = empty.path().display();
    let config = concat!(env!("CARGO_MANIFEST_DIR"), "/../cluster.toml");
    for (line, code) in [
        ("help", 0),
        ("completion bash", 0),
        (&format!("server --config {config} --node 1 --check"), 0),
        (&format!("server --config {config} --node 9 --check"), 2),
        (&format!("fsck --data {empty}/none"), 4),
        (&format!("log dump --data {empty}/none"), 4),
        ("bench --address http://", 1),
        ("job enqueue mail --payload {a", 2),
    ] {
        assert_eq!(without_reader(line), Some(code), "{line}");
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /dev/full")]
fn failure_to_write_output_is_an_error() {
    let full = std::fs::File::options().write(true).open("/dev/full").unwrap();
    let output = Command::new(binary())
        .args(["completion", "bash"])
        .stdout(full)
        .output()
        .unwrap();
    assert_eq!(output.status.code(), Some(5), "{output:?}");
    assert!(
        String::from_utf8_lossy(&output.stderr).contains("cannot write"),
        "{output:?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wait_timeout_is_distinguished_from_rejection() {
    let cluster = Cluster::start().await;
    let ran = cluster.muster("job enqueue mail --wait --timeout 8s").await;
    assert_eq!(ran.code, Some(7), "{ran:?}");
    let id = ran.stdout.trim_end();
    id.parse::<JobId>().unwrap();
    let why = format!("job {id} is waiting for a worker: no workers are connected");
    assert!(ran.stderr.contains(&why), "{ran:?}");
    let ran = cluster.muster(&format!("job wait {id} --timeout 1s -o json")).await;
    assert_eq!(ran.code, Some(7), "{ran:?}");
    let error = &serde_json::from_str::<serde_json::Value>(&ran.stderr).unwrap()["error"];
    assert_eq!(
        [&error["outcome"], &error["reason"], &error["id"], &error["state"]],
        ["accepted", "JOB_NOT_ENDED", id, "available"]
    );

    // A payload is returned exactly as it was sent, and a mistyped name produces suggestions of similar names.
    let address = cluster.address(1);
    let sent = r#"{"price": 12.10, "id":9007199254740993123, "b":1, "a":1, "a":2}"#;
    let ran = muster(&["job", "enqueue", "bill", "-p", sent], &[("MUSTER_ADDRESS", &address)]).await;
    let id = ran.assert_success().stdout;
    let payload = cluster
        .muster(&format!("job get --payload {}", id.trim_end()))
        .await
        .assert_success();
    assert_eq!(payload.stdout, sent);
    let json = cluster
        .muster(&format!("job get -o json {}", id.trim_end()))
        .await
        .assert_success();
    assert!(json.stdout.contains(sent), "{json:?}");
    let ran = cluster.muster("queue pause Default").await.assert_success();
    assert!(
        ran.stderr
            .contains("queue Default currently has no jobs; similar names: default"),
        "{ran:?}"
    );
}

#[tokio::test]
async fn config_check_detects_missing_backup_signing_key() {
    let cluster = Cluster::prepare("[backup]\nurl = \"backups\"\nsign_key = \"absent.key\"\n");
    let checked = cluster.run_to_exit_with(&cluster.config(), 1, &["--check"]).await;
    assert!(
        checked.code != Some(0) && checked.stderr.contains("absent.key"),
        "{checked:?}"
    );
}

/// Waits until node `observer` reports exactly the given members as unreachable, and returns all members.
async fn wait_until_unreachable(cluster: &Cluster, observer: u64, unreachable_ids: &[u64]) -> Vec<MemberInfo> {
    eventually("the node reports which members are reachable", LONG, || async {
        let members = cluster.status(observer).await?.members;
        let right = |member: &MemberInfo| member.reachable == Some(!unreachable_ids.contains(&member.node_id));
        members.iter().all(right).then_some(members)
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_report_cluster_state_as_nodes_fail_in_turn() {
    let mut cluster = Cluster::start().await;
    let first = cluster.leader().await;
    let metrics = cluster.metrics(first).await.unwrap();
    assert!(
        metrics.contains("\nmuster_backup_failures_total 0\n"),
        "the counter is missing before its first event"
    );
    wait_until_unreachable(&cluster, cluster.follower().await, &[]).await;

    cluster.kill(first);
    let last = cluster.leader().await;
    let members = wait_until_unreachable(&cluster, last, &[first]).await;
    let gone = members.iter().find(|member| member.node_id == first).unwrap();
    assert_eq!(
        gone.matched_index, None,
        "the new leader has no log position for the killed node"
    );

    let second = cluster
        .ids()
        .into_iter()
        .find(|id| ![first, last].contains(id))
        .unwrap();
    assert_eq!(cluster.terminate(second).await, Some(0));
    let log = cluster.log(second);
    let (_, stop) = log.split_once("stopping").unwrap();
    assert!(!stop.contains("ERROR"), "{stop}");
    wait_until_unreachable(&cluster, last, &[first, second]).await;
    let removed = cluster.muster(&format!("cluster remove {first}")).await;
    removed.assert_failure(&["muster cluster recover"]);

    cluster.kill(last);
    let status = cluster.spawn_muster_at(&cluster.address(last), "cluster status --timeout 3s");
    status.end().await.assert_failure(&["no response yet", "start a node"]);
    let file = cluster.config_file(last).display().to_string();
    let inspect = [
        "cluster",
        "recover",
        "--inspect",
        "--config",
        &file,
        "--node",
        &last.to_string(),
    ];
    let ran = muster(&inspect, &[]).await.assert_success();
    assert!(ran.stderr.contains("comparing the three numbers"), "{ran:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn interrupted_benchmark_leaves_no_jobs_behind() {
    let cluster = Cluster::start().await;
    let client = cluster.client().await;
    let live = async || client.get_tenant("default").await.unwrap().live();
    // Pause the kind so that the benchmark cannot finish on its own.
    cluster.muster("kind pause muster-bench").await.assert_success();
    let bench = cluster.begin("bench drain --jobs 100 --seconds 600");
    eventually("the queue is filled", LONG, || async {
        (live().await == 100).then_some(())
    })
    .await;
    bench.interrupt();
    bench.end().await.assert_failure(&["interrupted"]);
    assert_eq!(live().await, 0);
}

#[tokio::test]
async fn schedule_and_workflow_files_can_be_utf16_with_crlf() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let utf16 = "\u{feff}colour = 1\r\n".encode_utf16().flat_map(u16::to_le_bytes);
    std::fs::write(&file, utf16.collect::<Vec<_>>()).unwrap();
    for [noun, verb] in [["schedule", "apply"], ["workflow", "run"]] {
        let ran = muster(&[noun, verb, file.path().to_str().unwrap()], &[]).await;
        ran.assert_failure(&["unknown field `colour`"]);
    }
}
