//! Tests statistics, usage, alerts, rollouts, replays and durable functions through the JSON API of real nodes.

#![allow(clippy::unwrap_used, reason = "test helpers")]

mod alerts;
mod durable;
mod jobs;
mod records;
mod replay;
mod retry_offers;
mod rollouts;
mod scaling;
mod statistics;
mod tenants;
mod watch;

use std::time::{Duration, UNIX_EPOCH};

use muster_client::testing::{TestServer, Wait};
use muster_tests::{binary, call_json};
use serde_json::{Value, json};

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_mins(1);
const DAY: Duration = Duration::from_hours(24);
const TIMEOUT: Duration = Duration::from_mins(1);

/// Starts a test server whose clock is stopped at 2030-01-01T00:00:00Z.
async fn start() -> (TestServer, Node) {
    let builder = TestServer::builder().binary(binary());
    let server = builder.start_time(UNIX_EPOCH + 21_915 * DAY).start().await.unwrap();
    let node = Node(server.addresses()[0].clone());
    (server, node)
}

/// Advances the clock without waiting for workers, because these tests fetch jobs themselves.
async fn advance(server: &TestServer, by: Duration) {
    server
        .advance_with(by, Wait::new().workers(0).patience(Duration::from_millis(1)))
        .await
        .unwrap();
}

/// Parses a 64-bit integer, which JSON represents as a string and may omit if it is 0.
fn number(value: &Value) -> u64 {
    value
        .as_u64()
        .or_else(|| value.as_str().map(|text| text.parse().unwrap()))
        .unwrap_or(0)
}

fn list(value: &Value) -> Vec<Value> {
    value.as_array().cloned().unwrap_or_default()
}

/// A node that the test calls through the JSON API, identified by its URL.
struct Node(String);

impl Node {
    async fn call(&self, rpc: &str, request: Value) -> Value {
        let response = call_json(&self.0, rpc, request).await;
        assert!(response.get("code").is_none(), "{rpc}: {response}");
        response
    }

    /// Asserts that the call fails with a message that contains `words`.
    async fn rejects(&self, rpc: &str, request: Value, words: &str) {
        let response = call_json(&self.0, rpc, request).await;
        assert!(
            response["message"]
                .as_str()
                .is_some_and(|message| message.contains(words)),
            "{rpc}: {response}"
        );
    }

    async fn enqueue(&self, jobs: impl IntoIterator<Item = Value>) -> Vec<String> {
        let request = json!({ "jobs": jobs.into_iter().collect::<Vec<_>>(), "allOrNothing": true });
        let results = list(&self.call("JobService/EnqueueMany", request).await["results"]);
        results
            .iter()
            .map(|result| {
                result["job"]["id"]
                    .as_str()
                    .unwrap_or_else(|| panic!("{result}"))
                    .to_owned()
            })
            .collect()
    }

    /// Fetches the available jobs of a kind as a polling worker that is labelled with `build`, the version of its code.
    async fn fetch(&self, kind: &str, build: &str) -> Vec<Value> {
        let request = json!({ "kinds": [{ "kind": kind }], "labels": { "muster.build": build }, "name": build, "slots": 100, "wait": "0s" });
        list(&self.call("WorkerService/FetchJobs", request).await["jobs"])
    }

    /// Reports that an attempt succeeded, or failed with this error class.
    async fn finish(&self, job: &Value, error: Option<&str>) {
        let mut report = json!({ "jobId": job["id"], "fence": job["fence"] });
        match error {
            None => report["succeeded"] = json!({}),
            Some(class) => report["failed"] = json!({ "error": { "class": class, "message": "secret" } }),
        }
        self.call("WorkerService/ReportAttempt", json!({ "report": report }))
            .await;
    }

    /// Fetches the available jobs of a kind, reports each as succeeded or as failed with the class `error`, and returns
    /// them.
    async fn run(&self, kind: &str, error: Option<&str>) -> Vec<Value> {
        let jobs = self.fetch(kind, "v1").await;
        for job in &jobs {
            self.finish(job, error).await;
        }
        jobs
    }

    async fn job(&self, id: &str) -> Value {
        self.call("JobService/GetJob", json!({ "id": id })).await["job"].take()
    }
}
