//! Generates load for a test cluster and collects the results.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use muster_client::{Client, Enqueue, JobState, ListJobs, RawJob};
use tokio::task::JoinHandle;

/// One acknowledged enqueue.
#[derive(Debug)]
pub struct Call {
    /// When the call started.
    pub begin: Instant,
    /// The call's latency, including retries by the client library.
    pub took: Duration,
    /// The job's id.
    pub id: String,
}

impl Call {
    /// Returns the time at which the call was acknowledged.
    pub fn end(&self) -> Instant {
        self.begin + self.took
    }
}

/// Concurrent callers that enqueue one job at a time, with a pause between calls. Unless they are stopped, they run
/// until the process exits.
pub struct PacedLoad {
    over: Arc<AtomicBool>,
    callers: Vec<JoinHandle<Vec<Call>>>,
}

impl PacedLoad {
    /// Starts the callers. A caller panics if a call is not acknowledged within the client's deadline, because no
    /// measured outage should last that long.
    pub fn start(client: &Client, callers: u32, pause: Duration, job: &RawJob) -> Self {
        let over = Arc::new(AtomicBool::new(false));
        let call = |_| {
            let (client, over, job) = (client.clone(), Arc::clone(&over), job.clone());
            tokio::spawn(async move {
                let mut calls = Vec::new();
                while !over.load(Ordering::Relaxed) {
                    let begin = Instant::now();
                    let enqueued = client.enqueue_raw(job.clone(), Enqueue::new()).await;
                    calls.push(Call {
                        begin,
                        took: begin.elapsed(),
                        id: enqueued.expect("done within the deadline").id.to_string(),
                    });
                    tokio::time::sleep(pause).await;
                }
                calls
            })
        };
        let callers = (0..callers).map(call).collect();
        Self { over, callers }
    }

    /// Stops the callers and returns all their calls, grouped by caller.
    pub async fn stop(self) -> Vec<Call> {
        self.over.store(true, Ordering::Relaxed);
        let mut all = Vec::new();
        for caller in self.callers {
            all.extend(caller.await.expect("a caller"));
        }
        all
    }
}

/// Returns the id and state of every live or finished job of the client's tenant.
pub async fn states(client: &Client) -> Vec<(String, JobState)> {
    let mut found = Vec::new();
    let mut filter = ListJobs {
        page_size: 1_000,
        ..ListJobs::default()
    };
    loop {
        let page = client.list(&filter).await.expect("a page");
        found.extend(page.jobs.into_iter().map(|job| (job.id, job.state)));
        match page.next {
            Some(next) => filter.page = Some(next),
            None => return found,
        }
    }
}

/// Asserts that `found` contains exactly the jobs in `ids`, without duplicates.
pub fn assert_same(found: &[(String, JobState)], ids: &BTreeSet<String>) {
    let seen: BTreeSet<_> = found.iter().map(|(id, _)| id.clone()).collect();
    let lost: Vec<_> = ids.difference(&seen).take(3).collect();
    let unexpected: Vec<_> = seen.difference(ids).take(3).collect();
    assert!(
        lost.is_empty() && unexpected.is_empty() && found.len() == ids.len(),
        "{} acknowledged, {} listed, {} distinct; missing e.g. {lost:?}, unexpected e.g. {unexpected:?}",
        ids.len(),
        found.len(),
        seen.len()
    );
}
