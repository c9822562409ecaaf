//! Divides one tenant's outbox rows into enqueue calls that preserve the order of jobs with the same ordering, unique
//! or idempotency key.

use std::collections::HashSet;
use std::time::{Duration, Instant};

use futures::future::join_all;
use muster_proto::v1;

use crate::batch::{ClaimTime, Entry, Failure, Outcome};
use crate::cluster::Node;

/// The number of jobs per enqueue call if their order does not matter. Several such calls are in flight at once.
const CALL_JOBS: usize = 1_000;
/// The API's limit on the total size of the jobs in one enqueue call, in bytes.
const CALL_BYTES_MAX: usize = 16 << 20;
/// A job above this size exceeds the payload limit, and a node may reject its request without reading it.
const JOB_BYTES_MAX: usize = 17 << 20;
/// How long the relay keeps making enqueue calls for one tenant's outbox rows before it leaves the rest for a later
/// batch, so that other tenants do not wait.
const TIME_SLICE: Duration = Duration::from_secs(1);
/// The kind of a row that seals the batch in its options. It is not a valid kind for a job. `claim.sql` withholds such a
/// row until the batch's earlier rows have left the table.
const SEAL_KIND: &str = "muster:seal";
/// The number of calls that seal batches concurrently.
const SEALS_IN_FLIGHT: usize = 64;

/// Sends the outbox rows of one tenant, and returns an outcome for each row.
pub(crate) async fn send(node: &Node, claimed_at: ClaimTime, entries: &[Entry]) -> Vec<Outcome> {
    let Some(first) = entries.first() else {
        return Vec::new();
    };
    let sender = Sender {
        node,
        claimed_at,
        tenant: &first.tenant,
    };
    let valid = entries.iter().filter_map(|entry| entry.job.as_ref().ok());
    let (seals, jobs): (Vec<_>, Vec<_>) = valid.partition(|job| job.kind == SEAL_KIND);
    let mut outcomes = if has_repeated_key(&jobs) {
        sender.in_order(&jobs).await
    } else {
        let calls = jobs.chunks(CALL_JOBS).map(|jobs| sender.in_order(jobs));
        join_all(calls).await.into_iter().flatten().collect()
    }
    .into_iter();
    let mut seal_outcomes = sender.seal(&seals).await.into_iter();
    let outcome = |entry: &Entry| match &entry.job {
        Ok(job) if job.kind == SEAL_KIND => seal_outcomes.next().unwrap_or(Outcome::Skipped),
        Ok(_) => outcomes.next().unwrap_or(Outcome::Skipped),
        Err(failure) => Outcome::Rejected(failure.clone()),
    };
    entries.iter().map(outcome).collect()
}

struct Sender<'a> {
    node: &'a Node,
    claimed_at: ClaimTime,
    tenant: &'a str,
}

impl Sender<'_> {
    /// Seals the batches that the rows name, and returns the outcomes of as many rows as fit into the time slice.
    async fn seal(&self, rows: &[&v1::JobSpec]) -> Vec<Outcome> {
        let (mut outcomes, started) = (Vec::new(), Instant::now());
        for part in rows.chunks(SEALS_IN_FLIGHT) {
            if self.node.has_failed() || started.elapsed() >= TIME_SLICE {
                break;
            }
            let results = join_all(part.iter().map(|row| self.node.seal(self.tenant, &row.batch))).await;
            outcomes.extend(
                results
                    .into_iter()
                    .map(|result| result.err().unwrap_or(Outcome::Confirmed)),
            );
        }
        outcomes
    }

    /// Enqueues the jobs in order: in one call if possible, and otherwise in ever smaller parts. It stops at the first
    /// temporary error.
    async fn in_order(&self, jobs: &[&v1::JobSpec]) -> Vec<Outcome> {
        let mut outcomes = Vec::with_capacity(jobs.len());
        let mut parts = vec![jobs];
        let started = Instant::now();
        while let Some(part) = parts.pop().filter(|_| !self.claimed_at.has_expired()) {
            let Some(results) = self.call(part).await else {
                let (earlier, later) = part.split_at(part.len() / 2);
                parts.extend([later, earlier]);
                continue;
            };
            let may_continue = results.iter().all(Outcome::is_final) && started.elapsed() < TIME_SLICE;
            outcomes.extend(results);
            if !may_continue {
                break;
            }
        }
        outcomes.resize(jobs.len(), Outcome::Skipped);
        outcomes
    }

    /// Enqueues the jobs in one call and returns an outcome for each. Returns `None` if the jobs must be split because
    /// they are too large or were rejected as a whole, which never applies to a single job.
    async fn call(&self, jobs: &[&v1::JobSpec]) -> Option<Vec<Outcome>> {
        let bytes: usize = jobs.iter().map(|job| muster_proto::encoded_len(*job)).sum();
        if jobs.len() > 1 && bytes > CALL_BYTES_MAX {
            return None;
        }
        if bytes > JOB_BYTES_MAX {
            let message = format!("the job has {bytes} bytes, and the limit for a payload is {CALL_BYTES_MAX}");
            return Some(vec![Outcome::Rejected(Failure::new("PAYLOAD_TOO_LARGE", message))]);
        }
        // Otherwise, a quota could reject one job and accept a later job with the same key.
        let all_or_nothing = has_repeated_key(jobs);
        let request = v1::EnqueueManyRequest {
            jobs: jobs.iter().copied().cloned().collect(),
            all_or_nothing,
        };
        let outcomes = match self.node.enqueue(self.tenant, request).await {
            Ok(outcomes) => outcomes,
            // An unknown tenant affects every job, so there is no need to look for the one at fault.
            Err(Outcome::Rejected(failure)) if jobs.len() > 1 && failure.reason != "TENANT_NOT_FOUND" => return None,
            Err(outcome @ Outcome::Rejected(_)) => return Some(vec![outcome; jobs.len()]),
            Err(outcome) => vec![outcome; jobs.len()],
        };
        if !all_or_nothing || outcomes.iter().all(|outcome| matches!(outcome, Outcome::Confirmed)) {
            return Some(outcomes);
        }
        // The errors of an atomic call do not describe the individual jobs.
        let unknown = outcomes.iter().find(|outcome| matches!(outcome, Outcome::Unknown(_)));
        let deferred = outcomes.iter().find(|outcome| matches!(outcome, Outcome::Deferred(_)));
        let outcome = unknown.or(deferred.filter(|_| self.node.has_failed()))?;
        Some(vec![outcome.clone(); jobs.len()])
    }
}

/// Returns true if two jobs share an ordering, unique or idempotency key, so that their order matters. With a unique or
/// idempotency key, the order decides which job is kept.
fn has_repeated_key(jobs: &[&v1::JobSpec]) -> bool {
    let (mut ordering, mut unique, mut idempotent) = (HashSet::new(), HashSet::new(), HashSet::new());
    jobs.iter().any(|job| {
        (!job.ordering_key.is_empty() && !ordering.insert(&job.ordering_key))
            || (!job.idempotency_key.is_empty() && !idempotent.insert(&job.idempotency_key))
            || job.unique.as_ref().is_some_and(|rule| !unique.insert(&rule.key))
    })
}
