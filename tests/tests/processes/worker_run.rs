//! Tests `muster worker run`, which runs a command for each job.

#![allow(clippy::unwrap_used, reason = "test helpers")]

mod culprit;
mod signals;
mod stalled_log;

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Duration;

use muster_client::{Client, Enqueue, JobId, JobState, RawJob};
use muster_tests::{Cluster, Running, eventually};

const LONG: Duration = Duration::from_mins(1);

/// A shell script for `muster worker run`, whose behaviour is selected by the job's payload. `hang` starts a child
/// process and writes its PID to a file named after the job.
const SCRIPT: &str = r#"
payload=$(cat)
case $payload in
  retry) [ "$MUSTER_JOB_ATTEMPT" = 2 ] || exit 1 ;;
  reject) printf 'line 1 of the trace\nno such order\n' >&2; exit 65 ;;
  version) printf %s "$MUSTER_JOB_SCHEMA_VERSION" ;;
  filtered) exec bash -c 'exec > >(while kill -0 $$ 2> /dev/null; do sleep 0.1; done; cat); printf done' ;;
  unfinished) printf part; tail -f /dev/null & ;;
  flood) head -c 300000 /dev/zero ;;
  hang) tail -f /dev/null & echo $! > "$1/$MUSTER_JOB_ID"; wait ;;
  gate) echo started >&2; cat "$1/gate" ;;
  *) echo "working on $MUSTER_JOB_KIND" >&2; printf '%s' "$payload" ;;
esac
"#;

fn start_worker(cluster: &Cluster) -> Running {
    let dir = cluster.path().display();
    std::fs::write(cluster.path().join("job.sh"), SCRIPT).unwrap();
    cluster.begin(&format!("worker run script --concurrency 4 -- sh {dir}/job.sh {dir}"))
}

async fn enqueue(client: &Client, payload: &'static str, options: Enqueue) -> JobId {
    let job = RawJob::new("script", payload);
    client.enqueue_raw(job, options).await.unwrap().id
}

async fn grandchild(dir: &Path, job: JobId) -> u32 {
    let read = async || {
        std::fs::read_to_string(dir.join(job.to_string()))
            .ok()?
            .trim()
            .parse()
            .ok()
    };
    eventually("the command has started a process", LONG, read).await
}

async fn wait_until_killed(pid: u32) {
    let is_gone = async || {
        let mut ps = tokio::process::Command::new("ps");
        let listed = ps
            .args(["-o", "state=", "-p", &pid.to_string()])
            .output()
            .await
            .unwrap();
        matches!(listed.stdout.trim_ascii(), [] | [b'Z', ..]).then_some(())
    };
    eventually("the process is killed", LONG, is_gone).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn streams_and_exit_codes_become_results_logs_and_failures() {
    let cluster = Cluster::start().await;
    let client = cluster.client().await;
    let missing = cluster.muster("worker run script -- no-such-program").await;
    missing.assert_failure(&["no-such-program", "not found"]);
    let _worker = start_worker(&cluster);
    let finish = async |payload| {
        let id = enqueue(&client, payload, Enqueue::new()).await;
        client.wait(id, LONG).await.unwrap()
    };

    let hostile = "$(exit 3); `exit 4` \"quoted\"";
    let echoed = finish(hostile).await;
    assert_eq!(
        (echoed.state, &echoed.result[..]),
        (JobState::Succeeded, hostile.as_bytes())
    );
    let logs = cluster
        .muster(&format!("job logs {}", echoed.id))
        .await
        .assert_success();
    assert!(logs.stdout.contains("working on script"), "{}", logs.stdout);

    let versioned = RawJob {
        schema_version: 7,
        ..RawJob::new("script", "version")
    };
    let versioned = client.enqueue_raw(versioned, Enqueue::new()).await.unwrap().id;
    assert_eq!(client.wait(versioned, LONG).await.unwrap().result, "7");

    // A filter writes the output only after the command has exited.
    assert_eq!(finish("filtered").await.result, "done");

    let unfinished = finish("unfinished").await;
    let logs = cluster.muster(&format!("job logs {}", unfinished.id)).await.stdout;
    assert!(
        unfinished.result == "part" && logs.contains("the result may be incomplete"),
        "{logs}"
    );

    let retried = finish("retry").await;
    assert_eq!((retried.state, retried.attempts), (JobState::Succeeded, 2));

    let rejected = finish("reject").await;
    assert_eq!((rejected.state, rejected.attempts), (JobState::Dead, 1));
    let error = rejected.failure.unwrap();
    assert_eq!((&*error.class, &*error.message), ("Exit65", "no such order"));
    let details = cluster.muster(&format!("job get {} --details", rejected.id)).await;
    assert_eq!(
        details.assert_success().stdout.trim(),
        "line 1 of the trace\nno such order"
    );

    let flooded = finish("flood").await;
    assert_eq!(flooded.state, JobState::Dead);
    assert!(flooded.failure.unwrap().message.contains("300000 bytes"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_timeout_or_a_cancellation_kills_the_process_group() {
    let cluster = Cluster::start().await;
    let client = cluster.client().await;
    let _worker = start_worker(&cluster);
    let limited = Enqueue::new().attempt_timeout(Duration::from_secs(3)).max_attempts(1);
    let timed_out = enqueue(&client, "hang", limited).await;
    let cancelled = enqueue(&client, "hang", Enqueue::new()).await;
    for (job, state) in [(cancelled, JobState::Cancelled), (timed_out, JobState::Dead)] {
        let pid = grandchild(cluster.path(), job).await;
        if job == cancelled {
            client.cancel(job).await.unwrap();
        }
        assert_eq!(client.wait(job, LONG).await.unwrap().state, state);
        wait_until_killed(pid).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_running_command_survives_a_leader_change_and_finishes_during_shutdown() {
    let cluster = Cluster::start().await;
    let client = cluster.client().await;
    let gate = cluster.path().join("gate");
    assert!(
        std::process::Command::new("mkfifo")
            .arg(&gate)
            .status()
            .unwrap()
            .success()
    );
    let worker = start_worker(&cluster);
    let job = enqueue(&client, "gate", Enqueue::new()).await;
    let logs = format!("job logs {job}");
    let has_started = async || cluster.muster(&logs).await.stdout.contains("started").then_some(());
    eventually("the command has started", LONG, has_started).await;

    let successor = cluster.follower().await;
    cluster
        .muster(&format!("cluster transfer-leader {successor}"))
        .await
        .assert_success();
    let later = enqueue(&client, "after the leader change", Enqueue::new()).await;
    assert_eq!(client.wait(later, LONG).await.unwrap().state, JobState::Succeeded);
    worker.interrupt();
    tokio::fs::write(&gate, "released").await.unwrap();
    worker.end().await.assert_success();
    let finished = client.get(job).await.unwrap();
    assert_eq!((&finished.result[..], finished.attempts), (&b"released"[..], 1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn command_that_cannot_start_uses_up_no_attempts() {
    let cluster = Cluster::start().await;
    let client = cluster.client().await;
    let script = cluster.path().join("job");
    let install = |text: &str| {
        std::fs::write(&script, text).unwrap();
        std::fs::set_permissions(&script, PermissionsExt::from_mode(0o755)).unwrap();
    };
    let line = format!("worker run script -- {}", script.display());
    install("#!/bin/sh\r\necho done\r\n");
    let rejected = tokio::time::timeout(LONG, cluster.muster(&line)).await;
    rejected.expect("the script is rejected").assert_failure(&["CRLF"]);

    install("#!/bin/sh\nrm \"$0\"\n");
    let _worker = cluster.begin(&line);
    let removing = enqueue(&client, "", Enqueue::new()).await;
    assert_eq!(client.wait(removing, LONG).await.unwrap().state, JobState::Succeeded);
    let job = enqueue(&client, "", Enqueue::new().max_attempts(1)).await;
    let show = format!("job get {job}");
    let has_error = async || {
        cluster
            .muster(&show)
            .await
            .stdout
            .contains("CommandNotRun")
            .then_some(())
    };
    eventually("the job shows its error", LONG, has_error).await;
    assert_ne!(client.get(job).await.unwrap().state, JobState::Dead);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn canary_that_cannot_start_its_command_exits_and_its_jobs_fall_back() {
    let cluster = Cluster::start().await;
    let client = cluster.client().await;
    let script = cluster.path().join("job");
    std::fs::write(&script, "#!/bin/sh\nchmod a-x \"$0\"\n").unwrap();
    std::fs::set_permissions(&script, PermissionsExt::from_mode(0o755)).unwrap();
    let canary = cluster.begin(&format!("worker run script --build v2 -- {}", script.display()));
    let breaking = enqueue(&client, "", Enqueue::new()).await;
    assert_eq!(client.wait(breaking, LONG).await.unwrap().state, JobState::Succeeded);
    cluster
        .muster("rollout start --kind script --build v2 --percent 100 --fallback-after 1s")
        .await
        .assert_success();
    let _stable = start_worker(&cluster);

    let job = enqueue(&client, "stable", Enqueue::new().max_attempts(1)).await;
    let finished = client.wait(job, LONG).await.unwrap();
    assert_eq!(
        (finished.state, &finished.result[..]),
        (JobState::Succeeded, &b"stable"[..])
    );
    canary
        .end()
        .await
        .assert_failure(&["cannot start its command", "Permission denied"]);
}
