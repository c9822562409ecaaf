//! Generates histories in which ordinary jobs and the descendants of durable functions share a unique key. Checks that
//! a redrive reports every descendant that it starts again, and that such a descendant supersedes no newer job.
//!
//! Every enqueue has a higher revision, and every unique key has its own kinds.

use rand::prelude::*;

use super::commands::muster_json;
use super::*;

const KEYS: u64 = 12;
const ROUNDS: usize = 4;
const STEPS_PER_ROUND: usize = 5;

/// A dead durable function whose only child or grandchild has the unique key.
struct Function {
    id: String,
    revision: u64,
    /// The kinds of the function and its descendants, from the top.
    kinds: Vec<String>,
    has_failed_child: bool,
}

struct Descendant {
    id: String,
    /// The revision of a job with the unique key that was started for the first time.
    new_revision: Option<u64>,
}

struct History<'a> {
    node: &'a Node,
    key: String,
    random: StdRng,
    revision: u64,
    functions: Vec<Function>,
    /// The finished descendants that have not been deleted.
    descendants: Vec<Descendant>,
    /// The id and revision of each ordinary job that is dead and has not been redriven.
    dead: Vec<(String, u64)>,
    newest_ordinary: u64,
    /// The steps so far, for the message of a failed assertion.
    trace: Vec<String>,
}

impl<'a> History<'a> {
    fn new(node: &'a Node, seed: u64) -> Self {
        Self {
            node,
            key: format!("key-{seed}"),
            random: StdRng::seed_from_u64(seed),
            revision: 0,
            functions: Vec::new(),
            descendants: Vec::new(),
            dead: Vec::new(),
            newest_ordinary: 0,
            trace: Vec::new(),
        }
    }

    async fn step(&mut self) {
        match self.random.random_range(0..8) {
            0..3 if !self.functions.is_empty() => self.redrive_function().await,
            3 if !self.descendants.is_empty() => self.delete_descendants().await,
            0..5 => self.enqueue_function().await,
            _ => self.enqueue_ordinary().await,
        }
    }

    fn job(&self, kind: &str, revision: u64) -> Value {
        let unique = (kind == self.key).then(|| json!({ "key": self.key }));
        json!({ "kind": kind, "payload": { "json": revision }, "unique": unique })
    }

    async fn enqueue_ordinary(&mut self) {
        self.revision += 1;
        self.newest_ordinary = self.revision;
        self.node.enqueue([self.job(&self.key, self.revision)]).await;
        self.run_ordinary(self.revision).await;
    }

    async fn run_ordinary(&mut self, revision: u64) {
        let run = Run::next(self.node, &self.key).await;
        run.die(&[]).await;
        self.dead.push((run.id().to_owned(), revision));
        self.trace.push(format!("ordinary job {revision} died"));
    }

    async fn enqueue_function(&mut self) {
        self.revision += 1;
        let ancestors = (0..self.random.random_range(1..=2)).map(|depth| format!("{}-{depth}", self.key));
        let kinds: Vec<String> = ancestors.chain([self.key.clone()]).collect();
        self.node.enqueue([self.job(&kinds[0], self.revision)]).await;
        self.run_function(kinds, self.revision, true).await;
    }

    /// Runs a function and its descendants until the function is dead.
    async fn run_function(&mut self, kinds: Vec<String>, revision: u64, is_new: bool) {
        for (parent, child) in kinds.iter().zip(&kinds[1..]) {
            let step = json!({ "name": "call", "child": { "job": self.job(child, revision) } });
            Run::next(self.node, parent).await.wait_for(&[step]).await;
        }
        let has_failed_child = self.random.random_bool(0.7);
        let failed_steps: &[&str] = if has_failed_child { &["call"] } else { &[] };
        for kind in kinds.iter().rev() {
            let (run, is_unique) = (Run::next(self.node, kind).await, *kind == self.key);
            match (is_unique, has_failed_child) {
                (true, true) => run.die(&[]).await,
                (true, false) => run.succeed(Value::Null).await,
                (false, _) => run.die(failed_steps).await,
            }
            let (id, new_revision) = (run.id().to_owned(), (is_unique && is_new).then_some(revision));
            self.descendants.push(Descendant { id, new_revision });
        }
        let id = self.descendants.pop().unwrap().id;
        self.trace.push(format!("{kinds:?} {revision} died"));
        self.functions.push(Function {
            id,
            revision,
            kinds,
            has_failed_child,
        });
    }

    async fn redrive_function(&mut self) {
        let at = self.random.random_range(0..self.functions.len());
        let function = self.functions.remove(at);
        // A plain redrive would keep the result of a child that succeeded.
        let from_step = (!function.has_failed_child || self.random.random_bool(0.3)).then_some("call");
        let request = json!({ "id": function.id, "fromStep": from_step });
        self.trace.push(format!("redrive {request}"));
        let response = self.node.call("JobService/RedriveJob", request).await;
        let reasons = column(&response["warnings"], "reason");
        assert_eq!(reasons, ["OLDER_PAYLOAD"], "{:#?}", self.trace);
        self.run_function(function.kinds, function.revision, false).await;
    }

    async fn delete_descendants(&mut self) {
        let deleted = self.descendants.extract_if(.., |_| self.random.random_bool(0.7));
        for Descendant { id, .. } in deleted.collect::<Vec<_>>() {
            let response = self.node.call("JobService/DeleteJobs", json!({ "ids": [id] })).await;
            assert_eq!(response["deleted"], 1, "{response}");
            self.trace.push(format!("delete {id}"));
        }
    }

    /// Checks that a bulk redrive runs the newest ordinary job, unless a retained descendant is newer. Returns whether
    /// it ran that job.
    async fn check_bulk_redrive(&mut self) -> bool {
        muster_json(self.node, &format!("job redrive --kind {} --skip-superseded", self.key)).await;
        let mut redriven = Vec::new();
        for (id, revision) in std::mem::take(&mut self.dead) {
            if self.node.job(&id).await["redrivenAs"].is_null() {
                self.dead.push((id, revision));
            } else {
                redriven.push(revision);
            }
        }
        let newest_child = self.descendants.iter().filter_map(|job| job.new_revision).max();
        let expected = Some(self.newest_ordinary).filter(|newest| *newest > newest_child.unwrap_or(0));
        assert_eq!(redriven, expected.as_slice(), "{:#?}", self.trace);
        if let Some(revision) = expected {
            self.run_ordinary(revision).await;
        }
        expected.is_some()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restarted_descendants_are_reported_and_supersede_no_newer_job() {
    let (server, node) = start().await;
    let mut histories: Vec<History> = (0..KEYS).map(|seed| History::new(&node, seed)).collect();
    let mut results = Vec::new();
    for _ in 0..ROUNDS {
        futures::future::join_all(histories.iter_mut().map(async |history| {
            for _ in 0..STEPS_PER_ROUND {
                history.step().await;
            }
        }))
        .await;
        advance(&server, MINUTE).await;
        results.extend(futures::future::join_all(histories.iter_mut().map(History::check_bulk_redrive)).await);
    }
    assert!(results.contains(&true) && results.contains(&false), "{results:?}");
}
