//! Tests the commands for durable functions, with a worker that uses the JSON API.

use muster_tests::{Cluster, call_json};
use serde_json::{Value, json};

/// One attempt of a job of the kind `order`.
struct Attempt {
    address: String,
    job: Value,
}

impl Attempt {
    async fn fetch(cluster: &Cluster) -> Self {
        let address = cluster.address(1);
        let wanted = json!({ "kinds": [{ "kind": "order" }], "leaseFor": "60s" });
        let response = call_json(&address, "WorkerService/FetchJobs", wanted).await;
        let job = response["jobs"][0].clone();
        assert!(job.is_object(), "{response}");
        Self { address, job }
    }

    fn with_lease(&self, mut message: Value) -> Value {
        message["jobId"] = self.job["id"].clone();
        message["fence"] = self.job["fence"].clone();
        message
    }

    async fn call(&self, rpc: &str, message: Value) {
        let response = call_json(&self.address, &format!("WorkerService/{rpc}"), message).await;
        assert!(response["code"].is_null(), "{rpc}: {response}");
    }

    async fn keep_step(&self, name: &str) {
        // The result is `7`, in base64.
        let step = json!({ "step": { "name": name, "result": "Nw==" } });
        self.call("KeepStep", self.with_lease(step)).await;
    }

    async fn report(self, outcome: Value) {
        let report = json!({ "report": self.with_lease(outcome) });
        self.call("ReportAttempt", report).await;
    }
}

fn step_names(job: &Value) -> Vec<&str> {
    let timeline = job["timeline"].as_array().unwrap();
    timeline.iter().map(|step| step["name"].as_str().unwrap()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn suspended_job_is_explained_signalled_and_redriven_from_step() {
    let cluster = Cluster::start().await;
    let text = async |line: &str| cluster.muster(line).await.assert_success().stdout;
    let get = async |id: &str| cluster.muster(&format!("job get {id} -o json")).await.json();
    let id = text("job enqueue order").await;
    let id = id.trim_end();

    let attempt = Attempt::fetch(&cluster).await;
    attempt.keep_step("ask").await;
    let wait = json!({ "steps": [{ "name": "approval", "signal": { "number": 1 } }] });
    attempt.call("OpenSteps", attempt.with_lease(wait)).await;
    let suspended = json!({ "suspended": { "steps": [{ "name": "approval", "signalNumber": 1 }] } });
    attempt.report(suspended).await;

    let explained = text(&format!("job explain {id}")).await;
    assert!(
        explained.contains("waiting for   signal \"approval\" #1\n"),
        "{explained}"
    );
    assert!(
        explained.contains(&format!("muster job signal {id} approval")),
        "{explained}"
    );
    let list = text("job list").await;
    assert!(list.contains("blocked, suspended"), "{list}");
    let page = text(&format!("job get {id}")).await;
    for words in [
        ": suspended",
        "function \"ask\": succeeded: 7",
        "signal \"approval\" #1: awaited",
    ] {
        assert!(page.contains(words), "{words}: {page}");
    }
    let job = get(id).await;
    let history = &job["attempt_history"][0];
    assert_eq!(
        json!([
            job["state"],
            job["suspended"],
            job["suspensions"],
            job["steps"],
            history["end"],
            history["suspended"]
        ]),
        json!(["blocked", true, 1, ["ask"], "snoozed", true])
    );

    // A retry is stored once, and its id cannot be reused for another payload.
    let signal = format!("job signal {id} approval --signal-id review-17");
    for existed in [false, true] {
        let sent = cluster.muster(&format!("{signal} -p [1] -o json")).await.json();
        let expected = json!({ "job_id": id, "signal_id": "review-17", "signal_number": 1, "existed": existed });
        assert_eq!(sent, expected);
    }
    let conflict = cluster.muster(&format!("{signal} -p [2]")).await;
    conflict.assert_failure(&["SIGNAL_CONFLICT", "--signal-id"]);

    let attempt = Attempt::fetch(&cluster).await;
    attempt.keep_step("charge").await;
    attempt.keep_step("ship").await;
    attempt.report(json!({ "failed": { "notRetryable": true } })).await;
    assert_eq!(step_names(&get(id).await), ["ask", "approval", "charge", "ship"]);
    let late = cluster.muster(&format!("job signal {id} approval")).await;
    late.assert_failure(&["JOB_FINISHED"]);

    let unknown = cluster.muster(&format!("job redrive {id} --from-step refund")).await;
    unknown.assert_failure(&["from_step", "refund"]);
    let new_id = text(&format!("job redrive {id} --from-step charge")).await;
    let new_id = new_id.trim_end();
    let job = get(new_id).await;
    assert_eq!(step_names(&job), ["ask", "approval"]);
    assert_eq!(job["timeline"][1]["result"], json!([1]));

    let sent = cluster
        .muster(&format!("job signal {id} approval -o json"))
        .await
        .json();
    assert_eq!(json!([sent["job_id"], sent["signal_number"]]), json!([new_id, 2]));
}
