//! Generates histories of unique keys, and checks that no redrive silently runs an older payload after a newer one.
//!
//! Every enqueue has a higher revision as its payload, and every unique key has its own kind and ordering key.

use std::collections::HashSet;

use rand::prelude::*;

use super::commands::muster_json;
use super::*;

/// A tenant can have this many bulk redrives in progress.
const KEYS: usize = 16;
const ROUNDS: usize = 8;
const STEPS_PER_ROUND: usize = 8;
const POLICIES: [&str; 5] = ["REJECT", "RETURN_EXISTING", "REPLACE", "DEBOUNCE", "SUPERSEDE"];

/// A finished job that has not been deleted.
#[derive(Debug)]
struct Finished {
    id: String,
    revision: u64,
    is_dead: bool,
}

struct History<'a> {
    node: &'a Node,
    key: String,
    random: StdRng,
    is_ordered: bool,
    revision: u64,
    finished: Vec<Finished>,
    /// The steps so far, for the message of a failed assertion.
    trace: Vec<String>,
    accepted_calls: HashSet<&'static str>,
}

impl<'a> History<'a> {
    fn new(node: &'a Node, seed: usize) -> Self {
        Self {
            node,
            key: format!("key-{seed}"),
            random: StdRng::seed_from_u64(seed as u64),
            is_ordered: seed.is_multiple_of(2),
            revision: 0,
            finished: Vec::new(),
            trace: Vec::new(),
            accepted_calls: HashSet::new(),
        }
    }

    /// Makes a call that the state of the key may reject.
    async fn call(&mut self, rpc: &'static str, request: Value) -> Option<Value> {
        let response = call_json(&self.node.0, rpc, request.clone()).await;
        self.trace.push(format!("{rpc} {request}: {}", response["message"]));
        let code = response["code"].as_str();
        assert!(
            matches!(
                code,
                None | Some("already_exists" | "failed_precondition" | "not_found")
            ),
            "{rpc}: {response}"
        );
        self.accepted_calls.extend(code.is_none().then_some(rpc));
        code.is_none().then_some(response)
    }

    async fn step(&mut self) {
        let chosen = self.finished.choose(&mut self.random).map(|job| job.id.clone());
        match (self.random.random_range(0..17), chosen) {
            (0..6, _) => _ = self.run_next().await,
            (6..9, Some(id)) => self.redrive(&id).await,
            (9, Some(id)) => _ = self.call("ReplayService/ReplayJobs", json!({ "ids": [id] })).await,
            (10, Some(id)) => {
                let response = self.call("JobService/DeleteJobs", json!({ "ids": [id] })).await;
                if response.is_some_and(|response| response["deleted"] == 1) {
                    self.finished.retain(|job| job.id != id);
                }
            }
            (11, _) => self.release().await,
            (12, Some(id)) => self.redrive_with_new_payload(&id).await,
            _ => self.enqueue().await,
        }
    }

    async fn enqueue(&mut self) {
        self.revision += 1;
        let unique = json!({
            "key": self.key,
            "onConflict": format!("ON_CONFLICT_{}", POLICIES.choose(&mut self.random).unwrap()),
        });
        let mut job = json!({ "kind": self.key, "payload": { "json": self.revision }, "unique": unique });
        if self.is_ordered {
            job["orderingKey"] = json!(self.key);
            job["orderingPolicy"] = json!("ORDERING_POLICY_STRICT");
        }
        self.call("JobService/Enqueue", json!({ "job": job })).await;
    }

    async fn release(&mut self) {
        let request = json!({ "queue": "default", "orderingKey": self.key });
        self.call("QueueService/ReleaseOrder", request).await;
    }

    /// Runs the next job, and returns whether there was one.
    async fn run_next(&mut self) -> bool {
        let Some(job) = self.node.fetch(&self.key, "v1").await.pop() else {
            return false;
        };
        let (run, is_dead) = (Run { node: self.node, job }, self.random.random_bool(0.75));
        if is_dead {
            run.die(&[]).await;
        } else {
            run.succeed(Value::Null).await;
        }
        let (id, revision) = (run.id().to_owned(), number(&run.job["payload"]["json"]));
        self.finished.push(Finished { id, revision, is_dead });
        self.trace.push(format!("{:?}", self.finished.last()));
        true
    }

    /// Runs all live jobs, so that none holds the unique key.
    async fn drain(&mut self) {
        self.release().await;
        while self.run_next().await {
            self.release().await;
        }
    }

    async fn redrive(&mut self, id: &str) {
        let response = self.call("JobService/RedriveJob", json!({ "id": id })).await;
        if let Some(response) = response.filter(|response| response["job"]["existed"] != true) {
            let reasons = column(&response["warnings"], "reason");
            assert_eq!(reasons, ["OLDER_PAYLOAD"], "{:#?}", self.trace);
        }
    }

    /// Redrives one job from the dead-job group of `id`.
    async fn redrive_with_new_payload(&mut self, id: &str) {
        // The payload is the newest only if no job waits behind it.
        if self.is_ordered {
            self.drain().await;
        }
        self.revision += 1;
        let job = muster_json(self.node, &format!("job get {id}")).await;
        if let Some(group) = job["group"].as_str() {
            let line = format!("dead redrive --group {group} --limit 1 --payload {}", self.revision);
            muster_json(self.node, &line).await;
            self.trace.push(line);
        }
    }

    /// Returns the ids of the dead jobs that have not been redriven.
    async fn dead(&self) -> HashSet<String> {
        let mut dead = HashSet::new();
        for job in self.finished.iter().filter(|job| job.is_dead) {
            if self.node.job(&job.id).await["redrivenAs"].is_null() {
                dead.insert(job.id.clone());
            }
        }
        dead
    }

    /// Checks that a bulk redrive of `candidates` has redriven the newest payload if it was among them, and no other.
    async fn check_choice(&self, candidates: &HashSet<String>) {
        let revisions = |ids: &HashSet<String>| -> HashSet<u64> {
            let jobs = self.finished.iter().filter(|job| ids.contains(&job.id));
            jobs.map(|job| job.revision).collect()
        };
        let newest = self.finished.iter().map(|job| job.revision).max();
        let mut expected = revisions(candidates);
        expected.retain(|revision| Some(*revision) == newest);
        let redriven = candidates - &self.dead().await;
        assert_eq!(revisions(&redriven), expected, "{:#?}", self.trace);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn redrives_report_every_older_payload_and_skip_only_older_ones() {
    let (server, node) = start().await;
    let mut histories: Vec<History> = (0..KEYS).map(|seed| History::new(&node, seed)).collect();
    for _ in 0..ROUNDS {
        let candidates = futures::future::join_all(histories.iter_mut().map(async |history| {
            for _ in 0..STEPS_PER_ROUND {
                history.step().await;
            }
            history.drain().await;
            history.dead().await
        }))
        .await;
        advance(&server, MINUTE).await;
        let output = muster_json(&node, "job redrive --queue default --skip-superseded").await;
        assert_eq!(column(&output["warnings"], "reason"), ["OLDER_PAYLOAD"], "{output}");
        assert_eq!(output["warnings"][0]["jobs"], output["redriven"], "{output}");
        for (history, candidates) in histories.iter().zip(&candidates) {
            history.check_choice(candidates).await;
        }
    }
    let accepted: HashSet<_> = histories.iter().flat_map(|history| &history.accepted_calls).collect();
    assert_eq!(accepted.len(), 5, "a call never succeeded: {accepted:?}");
}
