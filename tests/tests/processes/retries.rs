//! Tests that redrives and workflow retries preserve the guarantees of the original enqueue.

#![allow(clippy::unwrap_used, reason = "test helpers")]

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use muster_client::{Client, Context, JobError, JobId, JobSearch, JobState, RawPayload, Worker, WorkflowState};
use muster_tests::{BackgroundWorker, Cluster, eventually};
use serde_json::{Value, json};

const LONG: Duration = Duration::from_mins(1);

/// A cluster with a worker for the kind `work`. Each job's payload is its name.
struct Fixture {
    cluster: Cluster,
    client: Client,
    log: Arc<Mutex<Log>>,
    _worker: BackgroundWorker,
}

#[derive(Default)]
struct Log {
    /// The names of the jobs that the test's worker fails permanently.
    failing: BTreeSet<String>,
    ran: Vec<String>,
}

impl Fixture {
    async fn start() -> Self {
        let cluster = Cluster::start().await;
        let (client, log) = (cluster.client().await, Arc::<Mutex<Log>>::default());
        eventually("the cluster has its feature level", LONG, || async {
            client.upgrade(None).await.ok()
        })
        .await;
        let shared = Arc::clone(&log);
        let handler = move |payload: RawPayload, _: Context| {
            let name = String::from_utf8_lossy(&payload.data).trim_matches('"').to_owned();
            let mut log = shared.lock().unwrap();
            let result = (!log.failing.contains(&name)).then(Bytes::new);
            log.ran.push(name);
            async move { result.ok_or_else(|| JobError::permanent("down")) }
        };
        let worker = Worker::builder(&client).concurrency(8).raw_handler("work", handler);
        Self {
            cluster,
            client,
            log,
            _worker: BackgroundWorker::run(worker.build().unwrap()),
        }
    }

    fn fail(&self, names: &str) {
        self.log.lock().unwrap().failing = names.split_whitespace().map(str::to_owned).collect();
    }

    /// Runs a `muster` command and returns its JSON output.
    async fn json(&self, line: &str) -> Value {
        self.cluster
            .muster(&format!("{line} --timeout 1m -o json"))
            .await
            .json()
    }

    async fn id(&self, line: &str) -> JobId {
        self.json(line).await["id"].as_str().unwrap().parse().unwrap()
    }

    /// Waits until no job is available or running, and returns the names of the jobs that ran since the last call.
    async fn ran(&self) -> String {
        let mut busy = JobSearch::default();
        busy.states = vec![JobState::Available, JobState::Running];
        eventually("no job can run", LONG, || async {
            self.client.search(&busy).await.ok()?.jobs.is_empty().then_some(())
        })
        .await;
        std::mem::take(&mut self.log.lock().unwrap().ran).join(" ")
    }

    /// Runs a workflow. Each step is given as a name and additional lines of TOML.
    async fn workflow(&self, steps: &[(&str, &str)]) -> JobId {
        let step =
            |(name, more): &(&str, &str)| format!("[job.{name}]\nkind = 'work'\npayload = '\"{name}\"'\n{more}\n");
        let file = self.cluster.path().join("workflow.toml");
        std::fs::write(&file, steps.iter().map(step).collect::<String>()).unwrap();
        self.id(&format!("workflow run {}", file.display())).await
    }

    async fn step(&self, workflow: JobId, position: usize) -> JobId {
        let members = self.client.workflow(workflow).await.unwrap().members;
        members[position].job.parse().unwrap()
    }

    async fn until_gone(&self, job: JobId) {
        eventually("the job has left the history", LONG, || async {
            self.client.get(job).await.err().map(drop)
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_bulk_retry_keeps_the_order_of_an_ordering_key() {
    let fixture = Fixture::start().await;
    let batch = fixture.id("batch open import").await;
    fixture.fail("1 2 3 4 5");
    for name in 1..=5 {
        fixture
            .id(&format!(
                "job enqueue work -p {name} --ordering-key acct --batch {batch}"
            ))
            .await;
    }
    assert_eq!(fixture.ran().await, "1 2 3 4 5");
    let group = fixture.client.dead_groups().await.unwrap().groups[0].id.clone();
    // After a redrive with `--limit`, the first jobs in the key's order are the ones that died most recently.
    for (command, order) in [
        (format!("dead redrive --group {group}"), "1 2 3 4 5"),
        (format!("dead redrive --group {group} --limit 2"), "1 2"),
        ("job redrive --kind work".to_owned(), "1 2 3 4 5"),
        ("job redrive --kind work --limit 1".to_owned(), "1"),
    ] {
        fixture.json(&command).await;
        assert_eq!(fixture.ran().await, order, "{command}");
    }
    fixture.fail("");
    fixture.json(&format!("batch seal {batch}")).await;
    fixture.json(&format!("batch retry {batch}")).await;
    fixture.json(&format!("batch wait {batch}")).await;
    assert_eq!(fixture.ran().await, "1 2 3 4 5");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_redrive_by_filter_skips_conflicts_and_jobs_that_were_redriven() {
    let fixture = Fixture::start().await;
    fixture.fail("1 2 3");
    fixture.id("job enqueue work -p 1").await;
    let copied = fixture.id("job enqueue work -p 2").await;
    let conflicting = fixture.id("job enqueue work -p 3 --unique k").await;
    fixture.ran().await;
    fixture.fail("");
    fixture.id("job enqueue work -p 4 --unique k --delay 1h").await;
    let copy = fixture
        .id(&format!("job redrive {copied} --new-id {}", JobId::new()))
        .await;
    assert_eq!(fixture.ran().await, "2");

    let done = fixture.json("job redrive --kind work").await;
    assert_eq!((&done["redriven"], &done["redriven_before"]), (&json!(1), &json!(1)));
    let skipped = &done["skipped"][0];
    assert_eq!(
        json!([skipped["reason"], skipped["jobs"], skipped["job_id"]]),
        json!(["UNIQUE_CONFLICT", 1, conflicting])
    );
    assert_eq!(fixture.id(&format!("job redrive {copied}")).await, copy);
    assert_eq!(fixture.ran().await, "1");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn steps_are_retained_until_their_workflow_has_succeeded() {
    let fixture = Fixture::start().await;
    fixture
        .json("history set --keep succeeded=1s,cancelled=1s,dead=1h")
        .await;
    fixture.fail("b");
    let failed = fixture
        .workflow(&[("a", ""), ("b", "after = ['a']"), ("c", "after = ['b']")])
        .await;
    assert_eq!(fixture.ran().await, "a b");
    // The steps of a later, successful workflow are removed when their retention expires.
    let file = [("x", "delay = '2s'")];
    let succeeded = fixture.workflow(&file).await;
    fixture.until_gone(fixture.step(succeeded, 0).await).await;
    assert_eq!(fixture.ran().await, "x");
    let listed = fixture.json("job list --state succeeded").await;
    assert_eq!(listed.as_array().unwrap().len(), 1, "{listed}");

    fixture.fail("");
    fixture.json(&format!("workflow retry {failed}")).await;
    assert_eq!(fixture.ran().await, "b c");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_earlier_run_of_a_step_never_stands_in_for_a_deleted_one() {
    let fixture = Fixture::start().await;
    fixture.fail("a x");
    let id = fixture
        .workflow(&[("a", ""), ("pub", "after = ['a:ended']"), ("x", "")])
        .await;
    fixture.ran().await;
    fixture.fail("pub x");
    fixture.json(&format!("workflow retry {id}")).await;
    fixture.ran().await;
    let deleted = fixture.step(id, 1).await;
    assert_eq!(
        fixture.json(&format!("job delete {deleted} {deleted}")).await["changed"],
        1
    );
    assert_eq!(fixture.client.workflow(id).await.unwrap().members[1].state, None);
    let retry = fixture.cluster.muster(&format!("workflow retry {id}")).await;
    retry.assert_failure(&[&deleted.to_string()]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn steps_of_a_strict_key_run_in_file_order_and_can_be_retried() {
    const STRICT: &str = "ordering_key = 'k'\nordering = 'strict'";
    let fixture = Fixture::start().await;
    fixture.fail("second");
    let id = fixture
        .workflow(&[("zeroth", STRICT), ("second", STRICT), ("last", STRICT)])
        .await;
    fixture.id("job enqueue work -p 1 --ordering-key k").await;
    assert_eq!(fixture.ran().await, "zeroth second");
    fixture.fail("");
    fixture.json(&format!("workflow retry {id}")).await;
    assert_eq!(fixture.ran().await, "second last 1");
    assert_eq!(
        fixture.client.workflow(id).await.unwrap().state,
        WorkflowState::Succeeded
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_retry_keeps_the_start_time_of_a_cancelled_step() {
    let fixture = Fixture::start().await;
    let id = fixture.workflow(&[("later", "delay = '7d'")]).await;
    fixture.json(&format!("workflow cancel {id}")).await;
    fixture.json(&format!("workflow retry {id}")).await;
    let step = fixture.client.get(fixture.step(id, 0).await).await.unwrap();
    assert_eq!(step.state, JobState::Scheduled);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn conditional_steps_run_after_any_failure_and_finally() {
    let fixture = Fixture::start().await;
    fixture.fail("fetch clean");
    let (alert, clean) = (("alert", "when = 'any-failed'"), ("clean", "when = 'finally'"));
    let id = fixture
        .workflow(&[alert, clean, ("fetch", ""), ("load", "after = ['fetch']")])
        .await;
    assert_eq!(fixture.ran().await, "fetch alert clean");
    for (failing, order) in [("clean", "fetch load clean"), ("", "clean")] {
        fixture.fail(failing);
        fixture.json(&format!("workflow retry {id}")).await;
        assert_eq!(fixture.ran().await, order);
    }
    assert_eq!(
        fixture.client.workflow(id).await.unwrap().state,
        WorkflowState::Succeeded
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_workflow_whose_steps_received_large_events_can_be_retried() {
    const STEPS: usize = 26;
    let fixture = Fixture::start().await;
    let waits: Vec<_> = (0..STEPS)
        .map(|step| (format!("s{step:02}"), format!("wait_for = 'ready:{step}'")))
        .collect();
    let steps: Vec<_> = waits
        .iter()
        .map(|(name, wait)| (name.as_str(), wait.as_str()))
        .collect();
    fixture.fail(&steps.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(" "));
    let id = fixture.workflow(&steps).await;
    let file = fixture.cluster.path().join("event.json");
    std::fs::write(&file, format!("\"{}\"", "x".repeat(900_000))).unwrap();
    for step in 0..STEPS {
        let publish = format!(
            "event publish ready --key {step} --id e{step} --payload @{}",
            file.display()
        );
        fixture.json(&publish).await;
    }
    fixture.ran().await;
    fixture.fail("");
    assert_eq!(fixture.json(&format!("workflow retry {id}")).await["jobs"], STEPS);
    assert_eq!(fixture.ran().await.split(' ').count(), STEPS);
    let first = fixture.client.get(fixture.step(id, 0).await).await.unwrap();
    let event = first.event.unwrap();
    assert_eq!((event.id.as_str(), event.payload.len()), ("e0", 900_002));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_features_suggest_upgrade_at_old_feature_level() {
    let mut cluster = Cluster::prepare("");
    for node in cluster.ids() {
        cluster.set_arguments(node, &["--level-max", "3"]);
    }
    cluster.start_all();
    cluster.leader().await;
    let client = cluster.client().await;
    eventually("the cluster has level 3", LONG, || async {
        client.upgrade(Some(3)).await.ok()
    })
    .await;
    cluster
        .muster("schedule create s --every 1h work")
        .await
        .assert_success();
    let file = cluster.path().join("workflow.toml");
    std::fs::write(
        &file,
        "[job.a]\nkind = 'work'\n[job.b]\nkind = 'work'\nwhen = 'finally'",
    )
    .unwrap();
    for command in [
        "job enqueue work --unique k --on-conflict debounce --debounce-max-wait 1m",
        "schedule create t --every 1h work --unique k --on-conflict debounce --debounce-max-wait 1m",
        "schedule stop-backfill s",
        "event rule set r --on paid work --unique {key}",
        &format!("workflow run {}", file.display()),
    ] {
        cluster
            .muster(command)
            .await
            .assert_failure(&["muster cluster upgrade"]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_purge_deletes_only_the_jobs_that_were_counted() {
    let fixture = Fixture::start().await;
    let call = async |name: &str, body: Value| {
        let url = format!("{}/muster.v1.HistoryService/{name}", fixture.cluster.address(1));
        let mut curl = tokio::process::Command::new("curl");
        curl.args([
            "-sS",
            "--fail-with-body",
            "-H",
            "content-type: application/json",
            "-d",
            &body.to_string(),
            &url,
        ]);
        let output = curl.output().await.unwrap();
        assert!(output.status.success(), "{output:?}");
        serde_json::from_slice::<Value>(&output.stdout).unwrap()
    };
    fixture.id("job enqueue work -p 1").await;
    fixture.ran().await;
    let count = call("CountHistory", json!({})).await;
    let later = fixture.id("job enqueue work -p 2").await;
    fixture.ran().await;
    call("PurgeHistory", json!({ "jobs": { "asOf": count["asOf"] } })).await;
    let left = fixture.json("job list").await;
    assert_eq!(
        json!([count["jobs"], left[0]["id"], left[1]]),
        json!(["1", later, null])
    );
    assert_eq!(fixture.json("history purge --all").await["jobs"], 1);
    let missing = fixture.cluster.muster("schedule delete typo").await.assert_success();
    assert_eq!(
        missing.stdout.trim(),
        "schedule typo does not exist; nothing was deleted"
    );
}
