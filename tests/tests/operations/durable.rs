//! Tests durable functions with a polling worker: timers, events, child jobs, signals and redrives.

mod commands;
mod invalid;
mod level_5;
mod mailboxes;
mod older_payloads;
mod redrive_warnings;
mod redrives;
mod restarted_children;
mod signals;
mod suspensions;
mod waits;

use super::*;

const HOUR: Duration = Duration::from_hours(1);

/// Returns the error reason with which a call fails.
async fn reason(node: &Node, rpc: &str, request: Value) -> String {
    let response = call_json(&node.0, rpc, request).await;
    let details = list(&response["details"]);
    let reason = details.iter().find_map(|detail| detail["debug"]["reason"].as_str());
    reason.unwrap_or_else(|| panic!("{rpc}: {response}")).to_owned()
}

fn timer(name: &str, delay: &str) -> Value {
    json!({ "name": name, "timer": { "delay": delay } })
}

/// Returns a step that starts a child job whose kind is the step's name.
fn child(name: &str) -> Value {
    json!({ "name": name, "child": { "job": { "kind": name, "maxAttempts": 1 } } })
}

fn receive(name: &str, number: u32) -> Value {
    json!({ "name": name, "signal": { "number": number } })
}

/// Returns the `readSignals` of a run that has received the first signal with this name.
fn read_first(name: &str) -> Value {
    json!({ "signals": [{ "name": name, "signalNumber": 1 }] })
}

/// Returns one field of each object in a list.
fn column(objects: &Value, field: &str) -> Vec<Value> {
    list(objects).iter().map(|object| object[field].clone()).collect()
}

/// A running attempt, through which the test acts as the job's handler.
struct Run<'a> {
    node: &'a Node,
    job: Value,
}

impl<'a> Run<'a> {
    /// Enqueues a job of this kind and leases it.
    async fn begin(node: &'a Node, kind: &str) -> Self {
        node.enqueue([json!({ "kind": kind })]).await;
        Self::next(node, kind).await
    }

    /// Leases the only available job of this kind.
    async fn next(node: &'a Node, kind: &str) -> Self {
        Self::only(node, node.fetch(kind, "v1").await)
    }

    /// Leases a job of this kind as a worker that reports the signals that it has read. Waits until there is one.
    async fn next_with_signals(node: &'a Node, kind: &str) -> Self {
        let request = json!({ "kinds": [{ "kind": kind }], "reportsSignals": true, "slots": 100, "wait": "60s" });
        Self::only(node, list(&node.call("WorkerService/FetchJobs", request).await["jobs"]))
    }

    #[track_caller]
    fn only(node: &'a Node, mut jobs: Vec<Value>) -> Self {
        assert_eq!(jobs.len(), 1, "{jobs:?}");
        let job = jobs.remove(0);
        Self { node, job }
    }

    fn id(&self) -> &str {
        self.job["id"].as_str().unwrap()
    }

    /// Adds the attempt's job id and fencing token to a request.
    fn fenced(&self, mut request: Value) -> Value {
        request["jobId"] = self.job["id"].clone();
        request["fence"] = self.job["fence"].clone();
        request
    }

    async fn keep(&self, name: &str) {
        let request = self.fenced(json!({ "step": { "name": name, "result": "MTc=" } }));
        self.node.call("WorkerService/KeepStep", request).await;
    }

    /// Opens steps and returns their records.
    async fn open(&self, steps: &[Value]) -> Value {
        let request = self.fenced(json!({ "steps": steps }));
        self.node.call("WorkerService/OpenSteps", request).await["steps"].take()
    }

    /// Reports an outcome and returns the job's resulting state.
    async fn report(&self, outcome: Value) -> Value {
        let request = json!({ "report": self.fenced(outcome) });
        self.node.call("WorkerService/ReportAttempt", request).await["state"].take()
    }

    /// Opens steps, suspends the job until all of them have completed, and returns their records.
    async fn wait_for(&self, steps: &[Value]) -> Value {
        let records = self.open(steps).await;
        let id = |step: &Value| json!({ "name": step["name"], "signalNumber": number(&step["signal"]["number"]) });
        let ids: Vec<Value> = steps.iter().map(id).collect();
        let state = self.report(json!({ "suspended": { "steps": ids } })).await;
        assert_eq!(state, "JOB_STATE_BLOCKED");
        records
    }

    async fn succeed(&self, result: Value) {
        let state = self.report(json!({ "succeeded": { "resultJson": result } })).await;
        assert_eq!(state, "JOB_STATE_SUCCEEDED");
    }

    /// Fails the job permanently, because of these steps if there are any.
    async fn die(&self, failed_steps: &[&str]) {
        let failed = json!({ "error": { "class": "Broken" }, "notRetryable": true, "failedSteps": failed_steps });
        assert_eq!(self.report(json!({ "failed": failed })).await, "JOB_STATE_DEAD");
    }
}

/// Redrives a job and returns the id of the new job.
async fn redrive(node: &Node, request: Value) -> String {
    let response = node.call("JobService/RedriveJob", request).await;
    response["job"]["id"].as_str().unwrap().to_owned()
}
