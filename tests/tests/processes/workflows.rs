//! Tests running, retrying and cancelling workflows, which are dependency graphs of jobs.

#![allow(clippy::unwrap_used, reason = "test helpers")]

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use muster_client::{Context, JobError, JobId, JobState, RawPayload, Worker, WorkflowInfo, WorkflowState};
use muster_tests::{BackgroundWorker, Cluster, RawWorker, eventually};
use serde_json::Value;

const LONG: Duration = Duration::from_secs(40);

const IMPORT: &str = r#"
name = "import"

[job.fetch]
kind = "fetch"
payload = { rows = 3 }

[job.check]
kind = "check"
after = ["fetch"]
max_attempts = 1

[job.load]
kind = "load"
after = ["fetch", "check"]

[job.alarm]
kind = "load"
after = ["check:failed"]
"#;

/// Returns the name and state of each job in a workflow, with dependencies before the jobs that wait for them.
fn states(workflow: &WorkflowInfo) -> Vec<(&str, JobState)> {
    let members = workflow.members.iter();
    members.map(|job| (job.name.as_str(), job.state.unwrap())).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn workflow_survives_failover_and_retries_from_failed_step() {
    let mut cluster = Cluster::start().await;
    let client = cluster.client().await;
    let file = cluster.path().join("import.toml");
    std::fs::write(&file, IMPORT).unwrap();
    let run = |id: JobId| format!("workflow run {} --id {id} -o json", file.display());
    let id = JobId::new();
    let started = cluster.muster(&run(id)).await.json();
    assert_eq!(started["existed"], Value::from(false));
    let blocked = client.workflow(id).await.unwrap();
    let load = blocked.members.iter().find(|job| job.name == "load").unwrap();
    let explained = cluster
        .muster(&format!("job explain {}", load.job))
        .await
        .assert_success();
    assert!(explained.stdout.contains("2 jobs in its workflow"), "{explained:?}");

    let leader = cluster.leader().await;
    cluster.kill(leader);
    let repeated = cluster.muster(&run(id)).await.json();
    assert_eq!(repeated["existed"], Value::from(true));
    let fixed = Arc::new(AtomicBool::new(false));
    let check = {
        let fixed = Arc::clone(&fixed);
        move |_: RawPayload, _: Context| {
            let good = fixed.load(Ordering::SeqCst);
            async move {
                let result = good.then(|| Bytes::from_static(b"fine"));
                result.ok_or_else(|| JobError::permanent("no such column"))
            }
        }
    };
    let fetch = |payload: RawPayload, _: Context| async move { Ok::<_, JobError>(payload.data) };
    // This handler returns the concatenated results of the job's parents.
    let load = |_: RawPayload, context: Context| async move {
        let results = context.parents().iter().map(|parent| parent.result.clone());
        Ok::<_, JobError>(Bytes::from(results.collect::<Vec<_>>().join(&b'+')))
    };
    let worker = Worker::builder(&client).concurrency(4);
    let worker = worker.raw_handler("fetch", fetch).raw_handler("check", check);
    let worker = BackgroundWorker::run(worker.raw_handler("load", load).build().unwrap());
    let ended = || {
        eventually("the workflow has finished", LONG, || async {
            let found = client.workflow(id).await.ok()?;
            (found.state != WorkflowState::Running).then_some(found)
        })
    };
    let failed = ended().await;
    assert_eq!(failed.state, WorkflowState::Failed);
    let (succeeded, dead, cancelled) = (JobState::Succeeded, JobState::Dead, JobState::Cancelled);
    let expected = [
        ("fetch", succeeded),
        ("check", dead),
        ("alarm", succeeded),
        ("load", cancelled),
    ];
    assert_eq!(states(&failed), expected);

    // A step cannot be redriven on its own: it would run without the result of `fetch`, and run again when the workflow
    // is retried.
    let alone = cluster.muster(&format!("job redrive {}", failed.members[1].job)).await;
    alone.assert_failure(&[&format!("workflow retry {id}")]);
    let all = cluster.muster("job redrive --kind check -o json").await.json();
    assert_eq!(all["redriven"], 0);
    let group = &client.dead_groups().await.unwrap().groups[0].id;
    let group = cluster
        .muster(&format!("dead redrive --group {group} -o json"))
        .await
        .json();
    assert_eq!((&group["revived"], &group["not_revived"]), (&0.into(), &1.into()));

    fixed.store(true, Ordering::SeqCst);
    let retried = cluster.muster(&format!("workflow retry {id}")).await.assert_success();
    assert_eq!(retried.stdout.trim(), "3 job(s) will run again");
    let good = ended().await;
    assert_eq!((good.state, good.retries), (WorkflowState::Succeeded, 1));
    let expected = [
        ("fetch", succeeded),
        ("check", succeeded),
        ("alarm", cancelled),
        ("load", succeeded),
    ];
    assert_eq!(states(&good), expected);
    let load = client.get(good.members[3].job.parse().unwrap()).await.unwrap();
    let expected = b"{\"rows\":3}+fine";
    assert_eq!(
        (&load.result[..], load.workflow_job.as_deref()),
        (&expected[..], Some("load"))
    );

    let shown = cluster.muster(&format!("workflow get {id}")).await.assert_success();
    for expected_text in ["state         succeeded", "└─ load", "if check fails", "1 skipped"] {
        assert!(
            shown.stdout.contains(expected_text),
            "{expected_text}: {}",
            shown.stdout
        );
    }
    let rejected = cluster.muster(&format!("workflow retry {id}")).await;
    rejected.assert_failure(&["no failed jobs"]);
    worker.stop().await;
    cluster.start_node(leader);
    cluster.agree().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_workflows_are_rejected_and_cancel_stops_all_jobs() {
    let cluster = Cluster::start().await;
    let file = cluster.path().join("flow.toml");
    let run = format!("workflow run {}", file.display());
    for (text, expected_text) in [
        (
            "[job.a]\nkind = \"k\"\nafter = [\"b\"]",
            &["\"b\"", "the name of a job in this workflow"][..],
        ),
        (
            "[job.a]\nkind = \"k\"\nafter = [\"b\"]\n[job.b]\nkind = \"k\"\nafter = [\"a\"]",
            &["a after b after a"],
        ),
        ("[job.a]\nkind = \"k\"\nunique = \"u\"", &["jobs[0].job.unique"]),
    ] {
        std::fs::write(&file, text).unwrap();
        cluster.muster(&run).await.assert_failure(expected_text);
    }
    std::fs::write(&file, IMPORT).unwrap();
    let id = cluster.muster(&run).await.assert_success().stdout.trim().to_owned();
    let other = format!("workflow get {}", JobId::new());
    cluster
        .muster(&other)
        .await
        .assert_failure(&["does not exist, or is no longer retained"]);
    cluster
        .muster(&format!("workflow retry {id}"))
        .await
        .assert_failure(&["has not finished"]);
    let cancelled = cluster.muster(&format!("workflow cancel {id} -o json")).await.json();
    assert_eq!((&cancelled["cancelled"], &cancelled["running"]), (&4.into(), &0.into()));
    let listed = cluster.muster("workflow list -o json").await.json();
    assert_eq!(
        (&listed[0]["id"], &listed[0]["state"]),
        (&id.into(), &"cancelled".into())
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn results_that_exceed_the_memory_reach_their_dependants() {
    const RESULT_BYTES: usize = 250_000;
    let cluster = Cluster::start_with("\n[raft]\nmemory_limit = \"420MiB\"\n").await;
    let client = cluster.client().await;
    let pair = |n| format!("[job.a{n}]\nkind = 'a'\n[job.b{n}]\nkind = 'b'\nafter = ['a{n}']\n");
    let (file, id) = (cluster.path().join("pairs.toml"), JobId::new());
    std::fs::write(&file, (0..80).map(pair).collect::<String>()).unwrap();
    cluster
        .muster(&format!("workflow run {} --id {id}", file.display()))
        .await
        .assert_success();
    let produce = |_: RawPayload, _: Context| async { Ok(Bytes::from(vec![7; RESULT_BYTES])) };
    let _producer = BackgroundWorker::run(Worker::builder(&client).raw_handler("a", produce).build().unwrap());
    eventually("all results are stored", LONG, || async {
        let workflow = client.workflow(id).await.ok()?;
        states(&workflow)
            .iter()
            .all(|(_, state)| *state != JobState::Blocked)
            .then_some(())
    })
    .await;
    // The history has the only copy of the later results, so its quota must delete only the earlier ones.
    let workflow = client.workflow(id).await.unwrap();
    let first = workflow.members.iter().find(|job| job.name == "a0").unwrap();
    cluster
        .muster("tenant history-quota default 64KiB")
        .await
        .assert_success();
    eventually("the quota has deleted the first job", LONG, || async {
        client.get(first.job.parse().unwrap()).await.is_err().then_some(())
    })
    .await;
    let mut consumer = RawWorker::open(&cluster.address(1), "default", "b", LONG).await;
    consumer.credit(80).await;
    for _ in 0..80 {
        assert_eq!(consumer.job(LONG).await.parents[0].result.len(), RESULT_BYTES);
    }
}
