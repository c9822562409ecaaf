//! Tests polling workers that fetch and report jobs over plain HTTP.

#![allow(clippy::unwrap_used, reason = "test helpers")]

use std::process::Stdio;
use std::time::Duration;

use muster_client::{AttemptEnd, Enqueue, JobState, OrderingPolicy, RawJob};
use muster_tests::{Cluster, call_json, eventually};
use serde_json::{Value, json};
use tokio::io::AsyncReadExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::process::Command;
use tokio::time::timeout;

const LONG: Duration = Duration::from_secs(40);

async fn call(address: &str, name: &str, message: Value) -> Value {
    call_json(address, &format!("WorkerService/{name}"), message).await
}

/// Fetches jobs, asserts that exactly one is returned, and returns it.
async fn fetch(address: &str, lease_for: &str) -> Value {
    let wanted = json!({ "kinds": [{ "kind": "print" }], "leaseFor": lease_for, "name": "web-1" });
    let response = call(address, "FetchJobs", wanted).await;
    assert_eq!(response["jobs"].as_array().map(Vec::len), Some(1), "{response}");
    response["jobs"][0].clone()
}

fn lease(job: &Value) -> Value {
    json!({ "jobId": job["id"], "fence": job["fence"] })
}

fn done(job: &Value) -> Value {
    let mut report = lease(job);
    report["succeeded"] = json!({ "resultJson": { "pages": 3 } });
    json!({ "report": report })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fetch_with_reports_receives_the_unblocked_job_and_can_be_repeated() {
    let cluster = Cluster::start().await;
    let (client, follower) = (cluster.client().await, cluster.address(cluster.leader().await % 3 + 1));
    let options = Enqueue::new().ordered("account", OrderingPolicy::Strict);
    let print = || client.enqueue_raw(RawJob::new("print", "{}"), options.clone());
    let (_, second) = (print().await.unwrap(), print().await.unwrap());
    let first = fetch(&follower, "60s").await;
    let reports = [lease(&first), done(&first)["report"].take()];
    let request = json!({ "kinds": [{ "kind": "print" }], "wait": "60s", "reports": reports });

    let response = call(&follower, "FetchJobs", request.clone()).await;
    assert_eq!(response["reports"][0]["error"]["field"], "report.outcome", "{response}");
    assert_eq!(response["reports"][1], json!({ "state": "JOB_STATE_SUCCEEDED" }));
    assert_eq!(response["jobs"][0]["id"], json!(second.id));
    let repeated = call(&follower, "FetchJobs", request).await;
    assert_eq!((&repeated["reports"][1], &repeated["jobs"]), (&json!({}), &Value::Null));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lease_is_valid_on_any_node_and_expires_without_heartbeats() {
    let mut cluster = Cluster::start().await;
    let client = cluster.client().await;
    // Fetch from a follower, so that killing that node causes no leader change.
    let leader = cluster.leader().await;
    let fetched_at = cluster.ids().into_iter().find(|id| *id != leader).unwrap();
    let others: Vec<_> = cluster.ids().into_iter().filter(|id| *id != fetched_at).collect();
    let addresses = [fetched_at, others[0], others[1]].map(|id| cluster.address(id));
    let print = |options| client.enqueue_raw(RawJob::new("print", "{\"of\":7}"), options);

    // The job is fetched from one node, which is then killed. The other nodes handle the heartbeat and the report.
    let first = print(Enqueue::new()).await.unwrap();
    let job = fetch(&addresses[0], "60s").await;
    assert_eq!(
        (&job["id"], &job["heartbeatTimeout"]),
        (&json!(first.id), &json!("60s"))
    );
    cluster.kill(fetched_at);
    let mut note = lease(&job);
    note["progress"] = json!({ "done": 1, "total": 3 });
    let response = call(&addresses[1], "Heartbeat", json!({ "note": note })).await;
    let left = response["timeLeft"].as_str().unwrap_or_default().trim_end_matches('s');
    assert!((30.0..=61.0).contains(&left.parse().unwrap()), "{response}");
    let workers = cluster.muster("worker list").await.assert_success().stdout;
    assert!(workers.contains("web-1"), "{workers}");
    for state in [Some("JOB_STATE_SUCCEEDED"), None] {
        let response = call(&addresses[2], "ReportAttempt", done(&job)).await;
        assert_eq!(
            response["state"].as_str(),
            state,
            "a duplicate report counts once: {response}"
        );
    }
    let ended = client.get(first.id).await.unwrap();
    assert_eq!(
        (ended.state, &ended.result[..]),
        (JobState::Succeeded, &br#"{"pages":3}"#[..])
    );

    // Without heartbeats, the lease expires: the next worker receives the job, and the first worker's report is
    // rejected.
    let second = print(Enqueue::new()).await.unwrap();
    let lost = fetch(&addresses[1], "1s").await;
    let again = fetch(&addresses[2], "60s").await;
    assert_eq!((&again["id"], &again["attempt"]), (&lost["id"], &json!(2)));
    let late = call(&addresses[1], "ReportAttempt", done(&lost)).await;
    assert!(late.to_string().contains("LEASE_LOST"), "{late}");

    // Rejected requests change nothing.
    let mut large = lease(&again);
    large["succeeded"] = json!({ "resultJson": "x".repeat(270_000) });
    for (name, message, field) in [
        ("FetchJobs", json!({}), "kinds"),
        (
            "FetchJobs",
            json!({ "kinds": [{ "kind": "print" }], "slots": 101 }),
            "slots is 101",
        ),
        (
            "FetchJobs",
            json!({ "kinds": [{ "kind": "print" }], "wait": "61s" }),
            "wait is 61000 ms",
        ),
        (
            "FetchJobs",
            json!({ "kinds": [{ "kind": "print" }], "leaseFor": "0.5s" }),
            "lease_for is 500 ms",
        ),
        (
            "FetchJobs",
            json!({ "kinds": [{ "kind": "print" }], "reports": vec![done(&again)["report"].take(); 101] }),
            "reports is 101",
        ),
        ("ReportAttempt", json!({}), "report.fence"),
        ("ReportAttempt", json!({ "report": lease(&again) }), "report.outcome"),
        ("ReportAttempt", json!({ "report": large }), "report.succeeded.result"),
    ] {
        let response = call(&addresses[1], name, message).await;
        assert_eq!(response["code"], "invalid_argument", "{response}");
        assert!(response["message"].as_str().unwrap().contains(field), "{response}");
    }
    let running = client.get(second.id).await.unwrap();
    let ends: Vec<_> = running.attempt_history.iter().map(|attempt| attempt.end).collect();
    assert_eq!(
        (running.state, ends),
        (JobState::Running, vec![Some(AttemptEnd::Crashed), None])
    );
    assert!(running.lease_until.is_some() && !running.suspected_stuck);

    // If no job arrives, the response is empty and the poll leaves no free slots behind.
    let none = json!({ "kinds": [{ "kind": "print" }], "wait": "0.1s" });
    assert_eq!(call(&addresses[1], "FetchJobs", none).await, json!({}));

    // A fetch with a wait of zero returns the jobs that are already available.
    let waiting = print(Enqueue::new()).await.unwrap().id;
    let no_wait = json!({ "kinds": [{ "kind": "print" }], "wait": "0s" });
    let response = call(&addresses[1], "FetchJobs", no_wait.clone()).await;
    assert_eq!(response["jobs"][0]["id"], json!(waiting), "{response}");
    assert_eq!(call(&addresses[2], "FetchJobs", no_wait).await, json!({}));

    // The worker's jobs are not reported as unroutable between two fetches.
    let cli_job = print(Enqueue::new()).await.unwrap().id;
    for job in [&again, &response["jobs"][0]] {
        call(&addresses[1], "ReportAttempt", done(job)).await;
    }
    assert_eq!(client.unroutable().await.unwrap(), []);

    // Fetch and report a job from the command line.
    let fetched = cluster.muster("worker fetch print --lease-for 1m -o json").await.json();
    assert_eq!(
        (&fetched[0]["id"], &fetched[0]["payload"]),
        (&json!(cli_job), &json!({ "of": 7 }))
    );
    let line = format!(
        "worker report {cli_job} --fence {} --error jam --dead",
        fetched[0]["fence"]
    );
    let output = cluster.muster(&line).await.assert_success().stdout;
    assert!(output.contains("dead"), "{output}");
    cluster
        .muster(&line.replace("--error jam --dead", "--result 1"))
        .await
        .assert_failure(&["fence"]);

    // No worker fetches this job, so it expires at its deadline.
    let deadline = Enqueue::new().job_deadline(Duration::from_secs(1));
    let third = print(deadline).await.unwrap();
    let ended = client.wait(third.id, LONG).await.unwrap();
    assert_eq!(ended.state, JobState::Expired);
    assert_eq!(ended.failure.map(|failure| failure.class), Some("deadline".to_owned()));
}

/// Forwards connections to a node, but loses the response on the first one and the request on the third. For a worker that
/// opens one connection per call, those are its first fetch and its first report. Returns the proxy's address.
async fn lossy_proxy(node: String) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        for number in 1..=u32::MAX {
            let (mut worker, _) = listener.accept().await.unwrap();
            let mut node = TcpStream::connect(&node).await.unwrap();
            tokio::spawn(async move {
                if number == 1 {
                    let (mut response, mut request) = node.split();
                    tokio::select! {
                        _ = tokio::io::copy(&mut worker, &mut request) => {}
                        _ = response.read_u8() => {}
                    }
                } else if number != 3 {
                    let _ = tokio::io::copy_bidirectional(&mut worker, &mut node).await;
                }
            });
        }
    });
    address
}

/// Returns the source of the manual's polling worker in this language.
fn example_worker(language: &str) -> &'static str {
    let page = include_str!("../../../docs/guides/http-workers.md");
    let (_, section) = page.split_once("## Fetch jobs yourself").unwrap();
    let (_, rest) = section.split_once(&format!("```{language}\n")).unwrap();
    rest.split("\n```").next().unwrap()
}

/// Runs the Ruby, PHP and shell workers from the manual. Skips any language that is not installed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn example_workers_in_manual_run_jobs() {
    let cluster = Cluster::start().await;
    let client = cluster.client().await;
    // Each worker is changed to return an oversized result for a text of one word.
    for (language, result, oversized) in [
        (
            "ruby",
            ".split.size",
            ".split.size.then { |words| words == 1 ? 'x' * 270_000 : words }",
        ),
        (
            "php",
            "str_word_count(",
            "(fn($text) => $text == 'large' ? str_repeat('x', 270_000) : str_word_count($text))(",
        ),
        (
            "bash",
            "wc -w)",
            r#"wc -w | jq 'if . == 1 then "x" * 270000 else . end')"#,
        ),
    ] {
        let program = example_worker(language);
        // Each language uses its own kind, because the previous worker's last poll may still be open and would take a
        // job.
        let program = program.replace("count-words", language).replace(result, oversized);
        let address = lossy_proxy(cluster.addresses()[0].trim_start_matches("http://").to_owned()).await;
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), program.replace("127.0.0.1:7001", &address)).unwrap();
        // The Bash worker's last `sleep` and `curl` exit after it, and must not keep the test's own output open.
        let log = tempfile::NamedTempFile::new().unwrap();
        let output = || std::fs::read_to_string(log.path()).unwrap();
        let worker = Command::new(language)
            .arg(file.path())
            .stdin(Stdio::null())
            .stdout(log.as_file().try_clone().unwrap())
            .stderr(log.as_file().try_clone().unwrap())
            .kill_on_drop(true)
            .spawn();
        let Ok(mut worker) = worker else {
            println!("{language} is not installed: its worker was not tried");
            continue;
        };
        let jobs = [r#"{"text":"one \"two\" three\nfour"}"#, "{}", r#"{"text":"large"}"#];
        let jobs = jobs.map(|payload| RawJob {
            content_type: "application/json".to_owned(),
            ..RawJob::new(language, payload)
        });
        let mut ends = Vec::new();
        for job in jobs {
            let job = client.enqueue_raw(job, Enqueue::new().max_attempts(1)).await.unwrap();
            let ended = client.wait(job.id, LONG).await;
            ends.push(ended.unwrap_or_else(|error| panic!("{language}: {error}\n{}", output())));
        }
        assert_eq!(&ends[0].result[..], b"4", "{language}: {:?}", ends[0]);
        assert_eq!(ends[0].crashes, 0, "{language}");
        assert_eq!(ends[1].state, JobState::Dead, "{language}");
        let class = ends[2].failure.as_ref().map(|failure| &*failure.class);
        assert_eq!(class, Some("ReportInvalid"), "{language}");
        assert!(
            worker.try_wait().unwrap().is_none(),
            "the {language} worker is still running"
        );
    }
}

/// The heartbeat subshell of the manual's Bash worker must exit when the worker is killed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn example_workers_in_manual_stop_heartbeats_when_killed() {
    let cluster = Cluster::start().await;
    let client = cluster.client().await;
    let job = RawJob::new("count-words", "");
    let id = client.enqueue_raw(job, Enqueue::new()).await.unwrap().id;
    // The handler writes one byte when it starts, and then runs until its input is closed.
    let program = example_worker("bash")
        .replace("http://127.0.0.1:7001", &cluster.address(1))
        .replace("sleep 10", "sleep 0.2")
        .replace("| wc -w", "; echo >&3; cat");
    let mut worker = Command::new("bash")
        .args(["-c", &format!("exec 3>&1; {program}")])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    let (input, mut output) = (worker.stdin.take(), worker.stdout.take().unwrap());
    timeout(LONG, output.read_u8()).await.unwrap().unwrap();
    let lease_end = || async { client.get(id).await.unwrap().lease_until };
    let first = lease_end().await;
    eventually("a heartbeat", LONG, || async {
        (lease_end().await > first).then_some(())
    })
    .await;

    worker.kill().await.unwrap();
    drop(input);
    // Every subshell inherits the output, so it closes only when all of them have exited.
    let closed = timeout(LONG, output.read_to_end(&mut Vec::new())).await.is_ok();
    assert!(closed, "a subshell outlived the worker");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_without_majority_does_not_renew_leases() {
    let mut cluster = Cluster::start().await;
    let client = cluster.client().await;
    client
        .enqueue_raw(RawJob::new("print", ""), Enqueue::new())
        .await
        .unwrap();
    let wanted = muster_client::FetchJobs {
        kinds: vec!["print".to_owned()],
        ..Default::default()
    };
    let job = client.fetch_jobs(&wanted).await.unwrap().remove(0);
    cluster.agree().await;
    cluster.kill(2);
    cluster.kill(3);
    let note = json!({ "jobId": job.id, "fence": job.fence.to_string() });
    let response = call(&cluster.address(1), "Heartbeat", json!({ "note": note })).await;
    assert!(response["timeLeft"].is_null(), "{response}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn polling_takes_two_log_entries_per_job_and_none_when_idle() {
    const JOBS: u64 = 10;
    let cluster = Cluster::start().await;
    let (client, leader) = (cluster.client().await, cluster.leader().await);
    let address = cluster.address(leader);
    let entries = || async { cluster.status(leader).await.unwrap().last_log_index };
    let poll = || {
        call(
            &address,
            "FetchJobs",
            json!({ "kinds": [{ "kind": "print" }], "name": "web-1", "wait": "0s" }),
        )
    };
    // The first poll registers the worker.
    poll().await;
    let before = entries().await;
    for _ in 0..10 {
        assert_eq!(poll().await, json!({}));
    }
    // Allow for a few entries that the cluster writes on its own.
    assert!(entries().await - before < 5);

    let print = || client.enqueue_raw(RawJob::new("print", ""), Enqueue::new());
    for _ in 0..JOBS {
        print().await.unwrap();
    }
    let before = entries().await;
    for _ in 0..JOBS {
        call(&address, "ReportAttempt", done(&poll().await["jobs"][0])).await;
    }
    assert!(entries().await - before < 2 * JOBS + 5);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn polling_worker_is_listed_once_and_cannot_be_drained() {
    let cluster = Cluster::start().await;
    let (client, address) = (cluster.client().await, cluster.address(1));
    let print = || client.enqueue_raw(RawJob::new("print", ""), Enqueue::new());
    let mut held = Vec::new();
    for _ in 0..2 {
        let (job, enqueued) = tokio::join!(fetch(&address, "60s"), print());
        assert_eq!(job["id"], json!(enqueued.unwrap().id));
        held.push(job);
    }
    let workers = client.workers().await.unwrap();
    assert_eq!((workers.len(), workers[0].running, workers[0].quiet), (1, 2, false));
    let drain = format!("worker drain {}", workers[0].session_id);
    cluster.muster(&drain).await.assert_failure(&["polls with FetchJobs"]);

    for job in &held {
        call(&address, "ReportAttempt", done(job)).await;
    }
    let waiting = print().await.unwrap().id;
    let explained = call_json(&address, "JobService/ExplainJob", json!({ "id": waiting })).await;
    assert_eq!(explained["reasons"], json!([{ "noSlot": {} }]), "{explained}");
}
